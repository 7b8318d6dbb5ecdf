//! Decides which delivered messages above the ack floor are unsettled and which are missing.
//!
//! The ack floor is the sequence up to which a durable has settled every message. A single
//! unsettled message holds it back, so most messages above it may be acknowledged. The server
//! reports how many are unsettled, but not which. If more messages than that lack a record, the
//! surplus must be missing.

use roaring::RoaringTreemap;

use super::tally::{AuditOutcome, AuditTally, UncheckedCause};

/// The messages above the ack floor of one durable whose outcome depends on their acknowledgement.
#[derive(Debug, Default)]
pub(super) struct MessagesAboveFloor {
    /// The messages that have neither their records nor a dead letter.
    pub(super) without_trace: RoaringTreemap,
    /// The messages with two records. That is normal for an unsettled message: a failed write can
    /// leave a record behind until the daemon truncates the file.
    pub(super) doubled: RoaringTreemap,
    /// The most messages in these two sets that can be unsettled, according to the server.
    pub(super) unsettled: u64,
}

impl MessagesAboveFloor {
    /// Tallies `without_trace` as unsettled and empties it, if the server's count covers the whole
    /// set. Otherwise the set is left for [`take_uncertain`](Self::take_uncertain).
    ///
    /// The `doubled` messages are tallied as unsettled if the rest of the count covers them, and
    /// otherwise as doubled.
    pub(super) fn count_unsettled(&mut self, tally: &mut AuditTally) {
        let spare = self.unsettled.saturating_sub(self.without_trace.len());
        let outcome = if self.doubled.len() <= spare {
            AuditOutcome::Unsettled
        } else {
            AuditOutcome::Doubled
        };
        for sequence in std::mem::take(&mut self.doubled) {
            tally.add(sequence, outcome);
        }
        if self.without_trace.len() <= self.unsettled {
            tally.add_unsettled(self.without_trace.len());
            self.without_trace.clear();
        }
    }

    /// Removes the messages that may be unsettled from `absent`, the set that the caller will
    /// report as missing. They are tallied as unsettled if the server's count covers them, and
    /// otherwise as unchecked.
    ///
    /// `unchecked_cause` is set if the audit has not seen all records. Then a surplus does not
    /// prove that any message is missing.
    pub(super) fn take_uncertain(
        &self,
        absent: &mut RoaringTreemap,
        unchecked_cause: Option<UncheckedCause>,
        tally: &mut AuditTally,
    ) {
        if self.unsettled == 0 {
            return;
        }
        let uncertain = &self.without_trace & &*absent;
        *absent -= &uncertain;
        if uncertain.len() <= self.unsettled {
            tally.add_unsettled(uncertain.len());
            return;
        }
        if unchecked_cause.is_none() {
            tally.missing_in_flight += uncertain.len() - self.unsettled;
        }
        tally.add_absent(
            &uncertain,
            Some(unchecked_cause.unwrap_or(UncheckedCause::InFlight)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::messages::sequences_between;

    /// The tally of the messages 1 to 5 without a trace. Later messages account for `superseded`.
    fn tally_of(
        unsettled: u64,
        superseded: u64,
        unchecked_cause: Option<UncheckedCause>,
    ) -> AuditTally {
        let mut in_flight = MessagesAboveFloor {
            without_trace: sequences_between(1, 5),
            unsettled,
            ..MessagesAboveFloor::default()
        };
        let mut tally = AuditTally::default();
        in_flight.count_unsettled(&mut tally);
        let mut absent = &in_flight.without_trace - sequences_between(1, superseded);
        in_flight.take_uncertain(&mut absent, unchecked_cause, &mut tally);
        tally.add_absent(&absent, unchecked_cause);
        tally
    }

    #[test]
    fn as_many_messages_as_the_server_counts_are_unsettled() {
        for (unsettled, superseded) in [(5, 0), (2, 3)] {
            let tally = tally_of(unsettled, superseded, None);
            assert_eq!(tally.count(AuditOutcome::Unsettled), unsettled);
            assert!(tally.is_complete() && !tally.has_faults());
        }
    }

    #[test]
    fn more_messages_prove_a_fault_but_none_is_known_to_be_missing() {
        let tally = tally_of(2, 0, None);
        assert_eq!(tally.unchecked[&UncheckedCause::InFlight].len(), 5);
        assert_eq!(tally.missing_in_flight, 3);
        assert!(tally.missing.is_empty() && tally.has_faults());
    }

    #[test]
    fn they_prove_nothing_if_another_daemon_may_have_them() {
        let tally = tally_of(2, 0, Some(UncheckedCause::OtherDaemon));
        assert_eq!(tally.unchecked[&UncheckedCause::OtherDaemon].len(), 5);
        assert!(!tally.has_faults());
    }

    #[test]
    fn they_are_missing_if_the_unsettled_message_is_another_one() {
        assert_eq!(tally_of(0, 0, None).missing.len(), 5);
    }

    #[test]
    fn doubled_records_count_unless_they_can_be_of_a_failed_write() {
        for (unsettled, outcome) in [(3, AuditOutcome::Unsettled), (2, AuditOutcome::Doubled)] {
            let mut in_flight = MessagesAboveFloor {
                without_trace: RoaringTreemap::from_iter([1]),
                doubled: sequences_between(2, 3),
                unsettled,
            };
            let mut tally = AuditTally::default();
            in_flight.count_unsettled(&mut tally);
            assert!(tally.count(outcome) >= 2, "{unsettled}");
            assert_eq!(tally.has_faults(), outcome == AuditOutcome::Doubled);
        }
    }
}
