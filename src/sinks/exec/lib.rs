//! The exec sink: a child process, the plug-in, stores the records.
//! docs/reference/plug-in-protocol.md describes what the two say to each other.
//!
//! | file | what it does |
//! |---|---|
//! | `each_message` | instead of a plug-in, runs an ordinary command for each message |
//! | `supervisor` | keeps one process running, and replaces it after a failure |
//! | `process` | one run of the plug-in: its greeting, its requests, its end |
//! | `protocol` | parses what the plug-in prints |
//! | `launch` | finds the program, and builds its environment |
//! | `preview` | shows the command line and its input, without starting anything |
//! | `group` | ends the plug-in and its children, also when the daemon is killed |
//! | `stderr`, `redaction` | bring the plug-in's own texts into the log, within limits |
//! | `tester` | the cases of `jetsink plugin test` |

mod each_message;
mod error;
mod group;
mod launch;
mod preview;
mod process;
mod protocol;
mod redaction;
mod script_flaw;
mod settings;
mod shell_syntax;
mod shorthand;
mod stderr;
mod supervisor;
mod surroundings;
pub mod tester;

use std::time::Duration;

use jetsink_delivery::{BoxFuture, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::{Destination, Fault, Quote, Refusal};
use jetsink_message::record::{BYTES_PER_RECORD, Record, RecordEncoder};
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};

use self::protocol::{Failure, FailureKind, Response};
use self::supervisor::Supervisor;
pub use settings::ExecSettings;

struct ExecSink {
    settings: ExecSettings,
    supervisor: Supervisor,
}

impl ExecSink {
    /// The first probe or write starts the plug-in. A stop of the daemon can interrupt those, but
    /// not the opening of a sink.
    fn new(settings: &ExecSettings) -> Self {
        Self {
            settings: settings.clone(),
            supervisor: Supervisor::new(settings.clone()),
        }
    }

    async fn send(&self, lines: &[u8], call: &Call<'_>) -> Result<(), Fault> {
        let count = call.positions().len();
        match self.supervisor.request(count, lines).await? {
            Response::Results(failures) => report(failures, call),
            Response::Failed(failure) => {
                if let Some(quote) = Quote::new(failure.text.as_bytes()) {
                    call.quote(quote);
                }
                // This text can quote a record. That of a probe cannot, so it can be logged.
                if failure.kind == FailureKind::Down {
                    self.supervisor.probe().await?;
                }
                Err(failure.fault())
            }
        }
    }
}

/// Reports the verdicts of a batch. Only the first `retry` counts against its record, since a
/// plug-in also gives that verdict to the records that it has not tried after it. The result
/// applies to the records that were not reported.
fn report(verdicts: Vec<Option<Box<Failure>>>, call: &Call<'_>) -> Result<(), Fault> {
    let mut batch_result = Ok(());
    for (position, verdict) in call.positions().zip(verdicts) {
        let Some(failure) = verdict else {
            call.report(position, Ok(()));
            continue;
        };
        if failure.kind == FailureKind::Retry && batch_result.is_err() {
            continue;
        }
        if failure.kind != FailureKind::Refused && batch_result.is_ok() {
            batch_result = Err(failure.fault());
        }
        if let Some(quote) = Quote::new(failure.text.as_bytes()) {
            call.quote_for(position, quote);
        }
        call.report(position, Err(failure.fault()));
    }
    batch_result
}

impl Writer for ExecSink {
    type Request = (RecordEncoder, Vec<u8>);

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn begin(&self, messages: &[&Record]) -> Self::Request {
        let sizes = messages
            .iter()
            .map(|message| message.payload.len() + BYTES_PER_RECORD);
        (self.settings.encoder(), Vec::with_capacity(sizes.sum()))
    }

    fn encode(
        &self,
        (encoder, lines): &mut Self::Request,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        encoder
            .write_record(record, lines)
            .map(|()| Destination::default())
    }

    fn store<'a>(
        &'a self,
        (_, lines): &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.send(lines, call))
    }
}

impl Sink for ExecSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("exec", self.supervisor.guarantee())
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(driver::write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.supervisor.probe())
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            // The other half is for killing a plug-in that does not exit.
            self.supervisor.stop(deadline / 2).await;
            Ok(())
        })
    }
}
