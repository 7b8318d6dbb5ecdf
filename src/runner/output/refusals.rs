//! A sink that refuses nearly everything is misconfigured: its table has a new column, or its
//! endpoint another format. Then the messages are not to blame, so they get no dead letters and
//! wait until the sink is repaired (adr/0015). But if the sink still stores what it has stored
//! before, the messages are wrong. So are those that it cannot even encode, once it has stored any.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tracing::warn;

use super::writer::Writer;
use crate::delivery::{Admitted, Committed, Origin};
use crate::disposition::{Fault, Refusal};
use crate::runner::dead_letters::Parking;

/// How many results count.
const LAST: usize = 20;
/// With this many refusals among the last results, the sink counts as misconfigured.
const MOST: usize = 16;

/// Records with their faults.
pub(super) type Failed = Vec<(Admitted, Fault)>;

/// The last results of the sink.
#[derive(Debug)]
pub(super) struct Refusals {
    /// `dead_letter.breaker` decides instead.
    is_off: bool,
    /// `true` = refused. The newest at the end.
    results: Mutex<VecDeque<bool>>,
    /// The sink has stored a message since the start, so its settings fit some messages.
    has_stored: AtomicBool,
}

impl Refusals {
    pub(super) fn new(has_breaker: bool) -> Self {
        Self {
            is_off: has_breaker,
            results: Mutex::default(),
            has_stored: AtomicBool::new(false),
        }
    }

    /// Rejects the records of one write that the sink has refused. Returns the other failures in
    /// the order of the write, and the records among which the sink refuses one without saying
    /// which.
    pub(super) async fn sort_out(
        &self,
        writer: &Writer,
        parking: &Parking,
        committed: &[Committed],
        failed: Failed,
        messages_are_wrong: &mut bool,
    ) -> (Failed, Vec<Admitted>) {
        if !committed.is_empty() {
            self.has_stored.store(true, Ordering::Relaxed);
        }
        let failed = self.reject_unencodable(writer, parking, failed);
        let refused = failed
            .iter()
            .filter(|(_, fault)| matches!(fault, Fault::Refused(_) | Fault::RefusedSomewhere(_)))
            .count();
        if !*messages_are_wrong && refused > 0 && self.would_blame_sink(refused) {
            *messages_are_wrong = writer.still_accepts().await;
        }
        if *messages_are_wrong {
            self.forget();
        }
        let somewhere = failed
            .iter()
            .filter(|(_, fault)| matches!(fault, Fault::RefusedSomewhere(_)))
            .count();
        let is_searched = somewhere > 1 && !self.is_misconfigured();
        let mut others = Vec::new();
        let mut undecided = Vec::new();
        let mut stored = committed
            .iter()
            .map(|record| record.identity().sequence)
            .peekable();
        for (record, fault) in failed {
            while stored
                .next_if(|sequence| *sequence < record.identity().sequence)
                .is_some()
            {
                self.note_stored();
            }
            match fault {
                Fault::RefusedSomewhere(_) if is_searched => undecided.push(record),
                // Another write can end the suspicion at any moment, and these records must not all
                // be rejected then.
                Fault::RefusedSomewhere(refusal) if somewhere > 1 => {
                    others.push((record, misconfigured(&refusal)))
                }
                Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) => {
                    if !*messages_are_wrong && self.blame_sink() {
                        others.push((record, misconfigured(&refusal)));
                    } else {
                        reject(parking, writer, record, refusal);
                    }
                }
                fault @ (Fault::Transient { .. }
                | Fault::Throttled { .. }
                | Fault::MissingReference { .. }
                | Fault::Deferred
                | Fault::PlaceDown { .. }
                | Fault::SinkDown { .. }) => others.push((record, fault)),
            }
        }
        stored.take(LAST).for_each(|_| self.note_stored());
        (others, undecided)
    }

    /// Rejects the records whose refusal does not depend on the destination. Returns the others.
    fn reject_unencodable(&self, writer: &Writer, parking: &Parking, failed: Failed) -> Failed {
        if failed.is_empty() || !self.has_stored.load(Ordering::Relaxed) {
            return failed;
        }
        let mut others = Vec::new();
        for (record, fault) in failed {
            if let (Fault::Refused(refusal), Origin::Encoding) = (&fault, record.failure_origin()) {
                reject(parking, writer, record, refusal.clone());
            } else {
                others.push((record, fault));
            }
        }
        others
    }

    /// Notes a message that the sink has stored.
    fn note_stored(&self) {
        self.note(false);
    }

    /// Whether the sink is to blame for a refusal. Otherwise the message is, and the refusal
    /// counts.
    fn blame_sink(&self) -> bool {
        let is_misconfigured = self.is_misconfigured();
        if !is_misconfigured {
            self.note(true);
        }
        is_misconfigured
    }

    /// Whether the sink counts as misconfigured after `more` further refusals.
    fn would_blame_sink(&self, more: usize) -> bool {
        let refused = self
            .results
            .lock()
            .iter()
            .filter(|is_refused| **is_refused)
            .count();
        !self.is_off && refused + more >= MOST
    }

    /// The sink is not to blame.
    fn forget(&self) {
        self.results.lock().clear();
    }

    /// Whether the sink has refused nearly everything.
    fn is_misconfigured(&self) -> bool {
        self.would_blame_sink(0)
    }

    fn note(&self, is_refused: bool) {
        if self.is_off {
            return;
        }
        let mut results = self.results.lock();
        if results.len() == LAST {
            results.pop_front();
        }
        results.push_back(is_refused);
    }
}

fn misconfigured(refusal: &Refusal) -> Fault {
    Fault::sink_down(format!(
        "the sink refuses nearly every message, so jetsink keeps the others and tries again; if the messages are wrong and not the sink, \
         set dead_letter.breaker; the last refusal: {}",
        refusal.detail
    ))
}

/// Rejects a record that the sink refuses.
pub(super) fn reject(parking: &Parking, writer: &Writer, record: Admitted, refusal: Refusal) {
    warn!(
        stream_sequence = record.identity().sequence,
        subject = record.envelope().subject,
        reason = %refusal.reason,
        error = refusal.detail,
        sink = writer.sink_name(),
        "the sink refuses the message, so it needs a dead letter"
    );
    parking.reject(record.refuse(refusal));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes results: `.` stored, `x` refused. Returns for how many refusals the sink is to blame.
    fn note(refusals: &Refusals, results: &str) -> usize {
        let blames = |result: char| {
            if result == 'x' {
                return refusals.blame_sink();
            }
            refusals.note_stored();
            false
        };
        results.chars().filter(|result| blames(*result)).count()
    }

    #[test]
    fn a_sink_that_refuses_nearly_everything_is_to_blame_until_it_stores_again() {
        let refusals = Refusals::new(false);
        assert_eq!(note(&refusals, &"x.xx".repeat(100)), 0);
        assert_eq!(note(&refusals, &"....".repeat(5)), 0);
        assert_eq!(note(&refusals, &"x".repeat(30)), 14);
        assert_eq!(note(&refusals, ".....xxx"), 0);
        assert_eq!(note(&Refusals::new(true), &"x".repeat(100)), 0);
    }
}
