//! What an audit or a repair has found.

use roaring::RoaringTreemap;

use super::auditor::Auditor;
use super::tally::Tally;

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) stream: String,
    pub(crate) durable: String,
    pub(crate) sink: &'static str,
    /// Where records go, as the end of a sentence.
    pub(crate) destination: String,
    pub(crate) sequences: RoaringTreemap,
    pub(crate) ack_floor: u64,
    pub(crate) tally: Tally,
    /// How many messages a repair has written; `None` for a plain audit.
    pub(crate) repaired: Option<u64>,
}

impl Report {
    pub(super) fn new(auditor: &Auditor<'_>, sequences: RoaringTreemap, tally: Tally) -> Self {
        Self {
            stream: auditor.source.stream.clone(),
            durable: auditor.source.consumer.clone(),
            sink: auditor.settings.sink.name(),
            destination: auditor.settings.sink.chosen().destination(),
            sequences,
            ack_floor: auditor.snapshot.ack_floor(),
            tally,
            repaired: None,
        }
    }

    /// Whether the operation has succeeded. A repair fails for a message that it cannot bring back,
    /// and has nothing to do with doubled messages.
    pub(crate) fn is_clean(&self) -> bool {
        let unresolved = match self.repaired {
            Some(_) => &self.tally.untraced,
            None => &self.tally.doubled,
        };
        self.tally.missing.is_empty() && unresolved.is_empty()
    }
}
