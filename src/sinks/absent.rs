//! The sink of a watcher: a pipeline that only turns the failed messages of another application's
//! durable into dead letters. With it, no other code has to ask whether there is a sink.
//!
//! The sink is absent by design. For the sinks that a build leaves out, see `registry.rs`.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use super::{OpenError, SinkSettings};
use crate::base::value::Checks;
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkLimits, Turn, WriteBatch, WriteReport};
use crate::disposition::Fault;
use crate::message::envelope::SourceNames;

/// The name of the sink in the dead letters of a watcher.
pub(crate) const NO_SINK: &str = "none";

/// The source of a watcher delivers only messages that are rejected already, so nothing is written.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NoSink;

impl SinkSettings for NoSink {
    fn check_values(&mut self, _checks: &mut Checks<'_>) {}

    fn destination(&self) -> String {
        "into dead letters only".to_owned()
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(ready(Ok(Arc::new(Self) as Arc<dyn Sink>)))
    }
}

impl Sink for NoSink {
    fn name(&self) -> &'static str {
        NO_SINK
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits {
            max_records: usize::MAX,
            max_bytes: usize::MAX,
        }
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::AtLeastOnce
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, _turn: Turn) -> BoxFuture<'a, WriteReport> {
        let fault = Fault::sink_down("a watcher has no sink");
        Box::pin(ready(WriteReport::all(batch, &fault)))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(ready(Ok(())))
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(ready(Ok(())))
    }
}
