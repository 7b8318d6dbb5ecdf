//! The sink of a watcher: a pipeline that only turns the failed messages of another application's
//! durable into dead letters. With it, no other code has to ask whether there is a sink.
//!
//! The sink is absent by design. For the sinks that a build leaves out, see `registry.rs`.

use std::future::ready;
use std::sync::Arc;

use jetsink_base::value::Checks;
use jetsink_delivery::{
    BoxFuture, Guarantee, Sink, SinkLimits, SinkProfile, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Fault, PartialOutages};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    DeliveryNeeds, DestinationKind, FactsContext, KeyOrder, LateWrite, OpenError, Sharing,
    SinkAddress, SinkFacts, SinkSettings,
};

/// The name of the sink in the dead letters of a watcher.
pub(crate) const NO_SINK: &str = "none";

/// The source of a watcher delivers only messages that are rejected already, so nothing is written.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NoSink;

impl SinkSettings for NoSink {
    fn check_values(&mut self, _checks: &mut Checks<'_>) {}

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: "into dead letters only".to_owned(),
            address: SinkAddress::new(NO_SINK, Vec::new()),
            kind: DestinationKind::Plain,
            sharing: Sharing::Shared,
            has_lasting_effects: false,
            key: None,
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: Vec::new(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::default(),
            delivery: DeliveryNeeds::default(),
        }
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(ready(Ok(Arc::new(Self) as Arc<dyn Sink>)))
    }
}

impl Sink for NoSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            limits: SinkLimits {
                max_records: usize::MAX,
                max_bytes: usize::MAX,
            },
            ..SinkProfile::new(NO_SINK, Guarantee::AtLeastOnce)
        }
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, _turn: Turn) -> BoxFuture<'a, WriteReport> {
        let fault = Fault::sink_down("a watcher has no sink");
        Box::pin(ready(WriteReport::all(batch, &fault)))
    }
}
