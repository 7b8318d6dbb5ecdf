//! The debug lines that follow each batch from its pull to its acknowledgement
//! (docs/guides/troubleshooting.md#following-one-message).
//!
//! Each line lists exact ranges of stream sequences, such as `stored="41-56, 58-90"`, and nothing
//! of the messages' content. All lines are in this module, so that one log filter selects them.
//! Unless the debug level is on, nothing is collected or formatted: `debug!` then does not evaluate
//! its fields.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::clock::{Clock, Timestamp};
use jetsink_base::text::sequence_ranges;
use jetsink_delivery::{
    Committed, DeadLettered, InFlight, Received, Screened, Settled, Settlement, SettlementKind,
    WriteOutcome,
};
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use tokio::time::Instant;
use tracing::{Level, debug, enabled};

/// Logs deliveries that have just arrived from the server.
pub(super) fn pulled(deliveries: &[Received], clock: &dyn Clock) {
    let redelivered = deliveries
        .iter()
        .filter(|received| received.envelope().delivery_count > 1);
    debug!(
        sequences = ranges(deliveries.iter().map(Received::identity)),
        redelivered = ranges(redelivered.map(Received::identity)),
        age = ?age_of_oldest(deliveries, clock),
        "batch pulled"
    );
}

/// Returns how long ago the stream stored the oldest of these messages.
fn age_of_oldest(deliveries: &[Received], clock: &dyn Clock) -> Duration {
    let now = clock.now();
    let stored_at = deliveries
        .iter()
        .map(|received| received.identity().stored_at);
    let Timestamp(oldest) = stored_at.min().unwrap_or(now);
    Duration::from_nanos(u64::try_from(now.0.saturating_sub(oldest)).unwrap_or(0))
}

/// Collects the results of a batch's checks for one line.
#[derive(Debug, Default)]
pub(super) struct CheckLog {
    is_enabled: bool,
    passed: Vec<Identity>,
    skipped: Vec<Identity>,
    rejected: Vec<Identity>,
}

impl CheckLog {
    pub(super) fn begin() -> Self {
        Self {
            is_enabled: enabled!(Level::DEBUG),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, screened: &Screened) {
        if !self.is_enabled {
            return;
        }
        match screened {
            Screened::Admitted(record) => self.passed.push(record.identity()),
            Screened::Skipped(skipped) => self.skipped.push(skipped.proof().identity()),
            Screened::Rejected(rejected) => self.rejected.push(rejected.identity()),
        }
    }

    /// Logs the results. A batch of retries has none, because its records were checked before.
    pub(super) fn finish(self, began: Instant) {
        if self.passed.is_empty() && self.skipped.is_empty() && self.rejected.is_empty() {
            return;
        }
        debug!(
            passed = ranges(self.passed),
            skipped = ranges(self.skipped),
            rejected = ranges(self.rejected),
            elapsed = ?began.elapsed(),
            "batch checked"
        );
    }
}

/// Logs the result of a write. Each request that is still `in_flight` gets another line later.
pub(super) fn written(outcome: &WriteOutcome, in_flight: &[InFlight], began: Instant) {
    let unstored = |is_wanted: fn(&Fault) -> bool| {
        let wanted = outcome.failed.iter().filter(|(_, fault)| is_wanted(fault));
        ranges(wanted.map(|(record, _)| record.identity()))
    };
    debug!(
        stored = ranges(outcome.committed.iter().map(Committed::identity)),
        failed = unstored(|fault| *fault != Fault::Deferred),
        deferred = unstored(|fault| *fault == Fault::Deferred),
        in_flight = ranges(in_flight.iter().flat_map(InFlight::identities)),
        elapsed = ?began.elapsed(),
        "batch written"
    );
}

/// Logs a message that needs no write, because the sink says that it has the message already.
pub(super) fn found_in_sink(committed: &Committed) {
    debug!(
        stored = ranges([committed.identity()]),
        "message found in the sink"
    );
}

/// Logs the messages whose dead letters the dead-letter stream has confirmed.
pub(super) fn dead_lettered(confirmed: &[DeadLettered]) {
    debug!(
        sequences = ranges(confirmed.iter().map(DeadLettered::identity)),
        "batch dead-lettered"
    );
}

/// Logs the messages that are left to the server for redelivery.
pub(super) fn given_back(naks: &[Settlement]) {
    if !naks.is_empty() {
        debug!(
            sequences = ranges(naks.iter().map(Settlement::identity)),
            "batch given back"
        );
    }
}

/// Remembers the acks and terms of one attempt to send them, because sending consumes them.
#[derive(Debug, Default)]
pub(super) struct SettlementLog {
    acks: Vec<Identity>,
    terms: Vec<Identity>,
}

impl SettlementLog {
    pub(super) fn begin(settlements: &[Settlement]) -> Self {
        let mut log = Self::default();
        if !enabled!(Level::DEBUG) {
            return log;
        }
        for settlement in settlements {
            match settlement.kind() {
                SettlementKind::Ack => log.acks.push(settlement.identity()),
                SettlementKind::Term { .. } => log.terms.push(settlement.identity()),
                SettlementKind::Nak { .. } => {}
            }
        }
        log
    }

    /// Logs which of the settlements the server has confirmed, and which it has not.
    pub(super) fn finish(mut self, result: &Settled, began: Instant) {
        if !enabled!(Level::DEBUG) {
            return;
        }
        let unconfirmed: HashSet<_> = match result {
            Settled::Done => HashSet::new(),
            Settled::Unconfirmed(remaining) | Settled::Gone(remaining) => {
                remaining.iter().map(Settlement::identity).collect()
            }
        };
        self.acks.retain(|identity| !unconfirmed.contains(identity));
        self.terms
            .retain(|identity| !unconfirmed.contains(identity));
        debug!(
            acknowledged = ranges(self.acks),
            terminated = ranges(self.terms),
            unconfirmed = ranges(unconfirmed),
            elapsed = ?began.elapsed(),
            "batch settled"
        );
    }
}

/// Formats the stream sequences of the messages as ranges. Returns `None` if there are no messages,
/// which omits the field from its line.
fn ranges(messages: impl IntoIterator<Item = Identity>) -> Option<String> {
    let mut sequences: Vec<_> = messages
        .into_iter()
        .map(|identity| identity.sequence)
        .collect();
    if sequences.is_empty() {
        return None;
    }
    sequences.sort_unstable();
    sequences.dedup();
    Some(sequence_ranges(&sequences))
}
