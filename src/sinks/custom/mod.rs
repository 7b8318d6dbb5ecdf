//! The sink of a program that embeds jetsink: see docs/guides/writing-a-sink.md.
//!
//! `api` is what that program implements, `opener` keeps the function that opens its sink, and this
//! file drives the open sink.

mod api;
mod opener;
mod settings;

use std::time::Duration;

use serde_json::Value;
use tokio::sync::Mutex;

pub use self::api::{Message, Sink as CustomSink, SinkError};
pub(crate) use self::opener::register;
use self::opener::{OpenSink, Opener};
pub use self::settings::CustomSettings;
use super::kit::driver::{self, Call, Grouping, Writer};
use crate::base::error::chain;
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use crate::disposition::{Destination, Fault, Refusal};
use crate::message::record::Record;

/// Gives the program's sink one write at a time.
struct Driver {
    opener: &'static dyn Opener,
    settings: Value,
    /// `None` during a write, and so also after one that has failed or was dropped: it can have left
    /// the sink in any state.
    sink: Mutex<Option<Box<dyn OpenSink>>>,
}

impl Driver {
    async fn open(&self) -> Result<Box<dyn OpenSink>, Fault> {
        let opened = self.opener.open(&self.settings).await;
        opened.map_err(|error| {
            Fault::sink_down(format!("cannot open the custom sink: {}", chain(&*error)))
        })
    }

    async fn send(&self, call: &Call<'_>) -> Result<(), Fault> {
        let mut slot = self.sink.lock().await;
        let mut sink = match slot.take() {
            Some(sink) => sink,
            None => self.open().await?,
        };
        let messages = Vec::from_iter(call.messages().iter().map(|record| Message::new(record)));
        let written = sink.write(&messages).await;
        for (position, message) in call.positions().zip(messages) {
            if let Some(reason) = message.into_refusal() {
                call.report(position, Err(Fault::Refused(Refusal::by_sink(reason))));
            }
        }
        written.map_err(|error| Fault::transient(chain(&*error)))?;
        *slot = Some(sink);
        Ok(())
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
        Box::pin(self.send(call))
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

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            drop(self.sink.lock().await.take());
            Ok(())
        })
    }
}
