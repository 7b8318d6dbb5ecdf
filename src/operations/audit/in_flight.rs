//! Accounts for the delivered messages above the ack floor. One waiting message pins that floor, so
//! most of them can be acknowledged. The server says how many are not, but not which.

use roaring::RoaringTreemap;

use super::tally::{AuditOutcome, AuditTally, UncheckedCause};

/// The messages above the ack floor of one durable whose outcome depends on their acknowledgement.
#[derive(Debug, Default)]
pub(super) struct MessagesAboveFloor {
    /// The messages that have neither their records nor a dead letter.
    pub(super) without_trace: RoaringTreemap,
    /// The messages with two records. A failed write can cause that until the daemon cuts it off.
    pub(super) doubled: RoaringTreemap,
    /// How many of these messages can be unsettled.
    pub(super) unsettled: u64,
}

impl MessagesAboveFloor {
    /// Counts the messages as unsettled if the server's number allows it. Those that remain in
    /// `without_trace` are too many for that.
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

    /// Takes the messages out of `absent` that are not known to be acknowledged, and counts them.
    /// `absent` are the messages that no later message accounts for.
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
    use crate::operations::audit::messages::sequences_between;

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
