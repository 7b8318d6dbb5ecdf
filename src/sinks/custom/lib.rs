//! The sink of a program that embeds jetsink: see docs/guides/writing-a-sink.md.
//!
//! | file | what it has |
//! |---|---|
//! | `api` | what that program implements |
//! | `opener` | its function that opens the sink |
//! | `settings`, `typed_settings` | `[sink.custom]`, and how it becomes the program's type |
//! | `thread` | where the open sink runs |

mod api;
mod opener;
mod settings;
#[cfg(test)]
mod tests;
mod thread;
mod typed_settings;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::timeout;

pub use self::api::{Message, Sink as CustomSink, SinkError};
use self::opener::Opener;
pub use self::opener::register;
pub use self::settings::CustomSettings;
use self::thread::SinkThread;

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// Gives the program's sink one write at a time.
struct Driver {
    opener: &'static dyn Opener,
    settings: Value,
    /// `None` during a write, and so also after one that has failed or was dropped: it can have left
    /// the sink in any state.
    sink: Mutex<Option<SinkThread>>,
    /// The thread of a sink holds this until it ends.
    turn: Arc<Mutex<()>>,
}

impl Driver {
    fn new(opener: &'static dyn Opener, settings: Value) -> Self {
        Self {
            opener,
            settings,
            sink: Mutex::default(),
            turn: Arc::default(),
        }
    }

    async fn open(&self) -> Result<SinkThread, Fault> {
        let down = |cause: &str| Fault::sink_down(format!("cannot open the custom sink: {cause}"));
        let turn = timeout(OPEN_TIMEOUT, Arc::clone(&self.turn).lock_owned()).await;
        let turn = turn.map_err(|_| down("a blocking call of the last one has not returned"))?;
        let opening = SinkThread::open(self.opener, self.settings.clone(), turn);
        let opened = timeout(OPEN_TIMEOUT, opening).await;
        let opened = opened.map_err(|_| down(&format!("that takes more than {OPEN_TIMEOUT:?}")))?;
        opened.map_err(|error| down(&chain(&*error)))
    }

    /// Returns the messages that the sink has seen, with their refusals.
    async fn send(&self, messages: Vec<Message>) -> (Vec<Message>, Result<(), Fault>) {
        let mut slot = self.sink.lock().await;
        let sink = match slot.take() {
            Some(sink) => sink,
            None => match self.open().await {
                Ok(sink) => sink,
                Err(fault) => return (Vec::new(), Err(fault)),
            },
        };
        let (messages, written) = sink.write(messages).await;
        *slot = written.is_ok().then_some(sink);
        (messages, written)
    }
}

impl Writer for Driver {
    type Request = ();

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn begin(&self, _messages: &[&Record]) {}

    fn encode(&self, (): &mut (), _record: &Record) -> Result<Destination, Refusal> {
        Ok(Destination::default())
    }

    fn store<'a>(&'a self, (): &'a mut (), call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let records = call.messages().iter().map(|record| (*record).clone());
            let (messages, written) = self.send(records.map(Message::new).collect()).await;
            for (position, message) in call.positions().zip(messages) {
                if let Some(reason) = message.into_refusal() {
                    call.report(position, Err(Fault::Refused(Refusal::by_sink(reason))));
                }
            }
            written
        })
    }
}

impl Sink for Driver {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("custom", Guarantee::AtLeastOnce)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(driver::write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let mut slot = self.sink.lock().await;
            if slot.is_none() {
                *slot = Some(self.open().await?);
            }
            Ok(())
        })
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        Destination::named(&record.subject).as_order_key()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            drop(self.sink.lock().await.take());
            // Everything that the sink has reported is stored, so it need not end in time.
            drop(timeout(deadline / 2, self.turn.lock()).await);
            Ok(())
        })
    }
}
