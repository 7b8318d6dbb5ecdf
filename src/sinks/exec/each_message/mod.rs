//! The exec sink with `each_message = true`: runs an ordinary command once for each message
//! (docs/guides/exec-sink.md#a-command-for-each-message).

mod launcher;
mod output;

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use jetsink_delivery::{
    BoxFuture, Guarantee, Sink, SinkLimits, SinkProfile, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::payload::require_json;
use jetsink_message::record::{PayloadMode, Record};
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use tokio::sync::Mutex;
use tokio::time::timeout;

use self::launcher::Launcher;
use super::launch;
use super::settings::ExecSettings;

/// `EX_DATAERR` of sysexits.h: the input was wrong.
const EXIT_REFUSED: i32 = 65;
/// `env` exits with this code if it does not find the interpreter of a `#!` line.
const EXIT_NOT_FOUND: i32 = 127;

pub(super) struct CommandSink {
    settings: ExecSettings,
    launcher: Mutex<Launcher>,
}

impl CommandSink {
    pub(super) fn new(settings: &ExecSettings) -> Self {
        Self {
            settings: settings.clone(),
            launcher: Mutex::new(Launcher::new()),
        }
    }
}

/// Checks that a command can be given this message.
pub(super) fn check_message(record: &Record, payload_mode: PayloadMode) -> Result<(), Refusal> {
    if record.subject.contains('\0') {
        let detail =
            "the subject has a NUL character, which the variable MESSAGE_SUBJECT cannot hold";
        return Err(Refusal::by_sink(detail));
    }
    if payload_mode == PayloadMode::JsonOnly {
        require_json(record)?;
    }
    Ok(())
}

/// The variables that tell a command about its message.
pub(super) fn message_variables(message: &Envelope) -> [(&'static str, String); 4] {
    [
        ("MESSAGE_SUBJECT", message.subject.clone()),
        ("MESSAGE_STREAM", message.source.stream.clone()),
        ("MESSAGE_SEQUENCE", message.stream_sequence.to_string()),
        ("MESSAGE_TIMESTAMP", message.stored_at.rfc3339()),
    ]
}

/// What the end of a command means for its message.
fn result_of(status: ExitStatus) -> Result<(), Fault> {
    let detail = match status.code() {
        Some(0) => return Ok(()),
        Some(EXIT_REFUSED) => {
            let detail = format!("the command exited with {EXIT_REFUSED}");
            return Err(Fault::Refused(Refusal::by_sink(detail)));
        }
        Some(code) => {
            format!("the command exited with {code}; only {EXIT_REFUSED} refuses a bad message")
        }
        None => format!(
            "signal {} ended the command",
            status.signal().unwrap_or_default()
        ),
    };
    Err(Fault::transient(detail))
}

impl Writer for CommandSink {
    type Request = ();

    fn grouping(&self) -> Grouping {
        Grouping::Message
    }

    fn begin(&self, _messages: &[&Record]) {}

    fn encode(&self, (): &mut (), record: &Record) -> Result<Destination, Refusal> {
        check_message(record, self.settings.payload_mode).map(|()| Destination::default())
    }

    fn store<'a>(&'a self, (): &'a mut (), call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let mut launcher = self.launcher.lock().await;
            for message in call.messages() {
                let status = launcher.run(&self.settings, message).await?;
                if status.code() == Some(EXIT_NOT_FOUND) {
                    launch::check_script(&self.settings)?;
                }
                result_of(status)?;
            }
            Ok(())
        })
    }
}

impl Sink for CommandSink {
    /// With a batch of its own, a message is acknowledged as soon as its command has ended.
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            limits: SinkLimits {
                max_records: 1,
                ..SinkLimits::USUAL
            },
            ..SinkProfile::new("exec", Guarantee::AtLeastOnce)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        Destination::named(&record.subject).as_order_key()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(driver::write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move { Ok(launch::check_program(&self.settings)?) })
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            // A command that still runs is killed with its write.
            let closed = async { self.launcher.lock().await.close().await };
            let _in_time = timeout(deadline / 2, closed).await;
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exit_code_65_refuses_a_message() {
        let of_code = |code: i32| result_of(ExitStatus::from_raw(code << 8));
        assert!(of_code(0).is_ok());
        assert!(of_code(65).unwrap_err().is_refusal());
        let killed = result_of(ExitStatus::from_raw(9));
        for result in [of_code(1), of_code(64), of_code(127), killed] {
            assert!(result.unwrap_err().is_unclear());
        }
    }
}
