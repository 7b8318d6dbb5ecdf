//! What an audit or a repair has found.

use roaring::RoaringTreemap;

use super::auditor::Auditor;
use super::tally::{AuditOutcome, AuditTally};

#[derive(Debug)]
pub struct AuditReport {
    pub stream: String,
    /// The configured name of the durable. With partitions, it is the prefix of their durables.
    pub durable: String,
    /// The name and the ack floor of each audited durable.
    pub durables: Vec<(String, u64)>,
    pub sink: &'static str,
    /// A description of the sink's destination, worded to end a sentence.
    pub destination: String,
    /// The audited sequences.
    pub sequences: RoaringTreemap,
    pub tally: AuditTally,
    /// The missing messages that are older than all entries of the sink's ledger. They may have been
    /// applied without that ledger, so no repair is advised for them.
    pub before_ledger: RoaringTreemap,
    /// How many messages a repair has written; `None` for a plain audit.
    pub repaired: Option<u64>,
}

impl AuditReport {
    pub(super) fn new(auditor: &Auditor<'_>, sequences: RoaringTreemap, tally: AuditTally) -> Self {
        let durables = auditor.snapshot.durables.iter();
        Self {
            stream: auditor.snapshot.stream_name().to_owned(),
            durable: auditor.settings.consumer.durable.clone(),
            durables: durables
                .map(|durable| (durable.source.consumer.clone(), durable.ack_floor()))
                .collect(),
            sink: auditor.settings.sink.name(),
            destination: auditor.settings.sink_facts().destination,
            sequences,
            tally,
            before_ledger: RoaringTreemap::new(),
            repaired: None,
        }
    }

    /// Returns the sequence up to which all audited durables have settled every message.
    pub fn ack_floor(&self) -> u64 {
        let floors = self.durables.iter().map(|(_, floor)| *floor);
        floors.min().unwrap_or_default()
    }

    /// Whether the operation has succeeded. An audit fails on any fault. A repair fails if a
    /// message is still missing or could not be checked, and ignores doubled messages.
    pub fn has_succeeded(&self) -> bool {
        match self.repaired {
            Some(_) => self.unrepaired() == 0,
            None => !self.tally.has_faults(),
        }
    }

    /// How many messages have neither a record nor a reason to lack one.
    pub fn unrepaired(&self) -> u64 {
        let tally = &self.tally;
        tally.missing.len() + tally.untraced.len() + tally.count(AuditOutcome::Unchecked)
    }
}
