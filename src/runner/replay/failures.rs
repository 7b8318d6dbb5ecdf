//! Decides whether a replay goes on after a record has failed in a write of its own. Does no I/O.

use std::collections::BTreeMap;

use jetsink_disposition::{Destination, RetryCause};

/// With this many destinations given up, the whole sink counts as down.
const MAX_DESTINATIONS: usize = 100;
/// After this many failed records without a stored one, the whole sink counts as down.
const MAX_FAILURES_IN_A_ROW: usize = 2000;

/// The failures after which a replay goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailurePolicy {
    /// The first failure ends the replay.
    End,
    /// Any failure gives up the record's destination, since the order of its records matters.
    PassDestinations,
    /// A destination is given up only if it is down.
    PassRecords,
}

/// The failure of a record that was written alone.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoneFailure {
    pub(super) destination: Destination,
    /// `Throttled` means that the throttling has outlasted all pauses.
    pub(super) cause: RetryCause,
    pub(super) has_timed_out: bool,
}

impl LoneFailure {
    /// Whether the destination has said that it takes no record now, so that this record is not to
    /// blame.
    pub(super) fn is_outage(self) -> bool {
        matches!(self.cause, RetryCause::Throttled | RetryCause::SinkDown)
    }

    /// Whether the destination has responded, but not said whether the record is to blame.
    pub(super) fn is_unclear_response(self) -> bool {
        self.cause == RetryCause::Unclear && !self.has_timed_out
    }

    fn shows_destination_down(self) -> bool {
        match self.cause {
            RetryCause::Unclear => self.has_timed_out,
            RetryCause::Throttled | RetryCause::SinkDown => true,
            // The sink can write other places, even if it does not name them as destinations.
            RetryCause::PartitionDown => self.destination != Destination::default(),
        }
    }
}

/// Why a replay ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndCause {
    Sink,
    Destinations,
    FailuresInARow,
}

impl EndCause {
    /// Returns the text that follows the last error.
    pub(super) fn remark(self) -> String {
        match self {
            Self::Sink => String::new(),
            Self::Destinations => format!(" ({MAX_DESTINATIONS} destinations have failed)"),
            Self::FailuresInARow => {
                format!(" ({MAX_FAILURES_IN_A_ROW} messages have failed in a row)")
            }
        }
    }
}

/// What the records of a destination get after it was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemainingTries {
    /// One try in their batch, but none alone.
    InBatch,
    None,
}

/// The failures of one replay so far.
#[derive(Debug)]
pub(super) struct Failures {
    policy: FailurePolicy,
    given_up: BTreeMap<Destination, RemainingTries>,
    in_a_row: usize,
}

impl Failures {
    pub(super) const fn new(policy: FailurePolicy) -> Self {
        Self {
            policy,
            given_up: BTreeMap::new(),
            in_a_row: 0,
        }
    }

    /// Notes a failure. Returns an error if the replay must end.
    pub(super) fn note(&mut self, failure: LoneFailure) -> Result<(), EndCause> {
        let remaining = match (self.policy, failure.shows_destination_down()) {
            (FailurePolicy::End, _) => return Err(EndCause::Sink),
            (_, true) => Some(RemainingTries::None),
            (FailurePolicy::PassDestinations, false) => Some(RemainingTries::InBatch),
            (FailurePolicy::PassRecords, false) => None,
        };
        if let Some(remaining) = remaining {
            if failure.destination == Destination::default() {
                return Err(EndCause::Sink);
            }
            self.given_up.insert(failure.destination, remaining);
        }
        self.in_a_row += 1;
        if self.given_up.len() >= MAX_DESTINATIONS {
            Err(EndCause::Destinations)
        } else if self.in_a_row >= MAX_FAILURES_IN_A_ROW {
            Err(EndCause::FailuresInARow)
        } else {
            Ok(())
        }
    }

    pub(super) const fn note_stored(&mut self) {
        self.in_a_row = 0;
    }

    /// Whether the records of this destination get no try alone.
    pub(super) fn is_given_up(&self, destination: Destination) -> bool {
        self.given_up.contains_key(&destination)
    }

    pub(super) fn has_down_destinations(&self) -> bool {
        self.down().next().is_some()
    }

    /// Whether the destination with this order key is down, so that its records are not sent.
    pub(super) fn is_down(&self, order_key: u64) -> bool {
        self.down()
            .any(|down| down.as_order_key() == Some(order_key))
    }

    fn down(&self) -> impl Iterator<Item = Destination> {
        let all = self.given_up.iter();
        all.filter(|(_, remaining)| **remaining == RemainingTries::None)
            .map(|(destination, _)| *destination)
    }
}

#[cfg(test)]
mod tests {
    use jetsink_disposition::RetryCause::{SinkDown, Throttled, Unclear};

    use super::FailurePolicy::{End, PassDestinations, PassRecords};
    use super::*;

    const fn failure(destination: Destination, cause: RetryCause) -> LoneFailure {
        LoneFailure {
            destination,
            cause,
            has_timed_out: false,
        }
    }

    #[test]
    fn a_destination_is_down_after_a_timeout_an_outage_or_lasting_throttling() {
        let url = Destination::named("a");
        for (cause, has_timed_out, is_down) in [
            (Unclear, false, false),
            (Unclear, true, true),
            (SinkDown, false, true),
            (Throttled, false, true),
        ] {
            let at = |destination| LoneFailure {
                has_timed_out,
                ..failure(destination, cause)
            };
            let mut failures = Failures::new(PassRecords);
            assert_eq!(failures.note(at(url)), Ok(()));
            assert_eq!(failures.is_given_up(url), is_down, "{cause:?}");
            assert_eq!(failures.is_down(url.as_order_key().unwrap()), is_down);
            let of_only_destination = failures.note(at(Destination::default()));
            assert_eq!(of_only_destination.is_err(), is_down, "{cause:?}");
        }
    }

    #[test]
    fn where_the_order_matters_any_failure_gives_up_its_destination() {
        let url = Destination::named("a");
        let mut failures = Failures::new(PassDestinations);
        assert_eq!(failures.note(failure(url, Unclear)), Ok(()));
        assert!(failures.is_given_up(url) && !failures.has_down_destinations());
        let ended = Err(EndCause::Sink);
        assert_eq!(
            failures.note(failure(Destination::default(), Unclear)),
            ended
        );
        assert_eq!(Failures::new(End).note(failure(url, Unclear)), ended);
    }

    #[test]
    fn a_hundred_destinations_that_are_down_end_the_replay() {
        let mut failures = Failures::new(PassRecords);
        let mut note = |number: usize| {
            failures.note(failure(Destination::named(&number.to_string()), SinkDown))
        };
        assert!((1..100).all(|number| note(number).is_ok()));
        assert_eq!(note(100), Err(EndCause::Destinations));
    }

    #[test]
    fn two_thousand_failures_end_the_replay_only_in_a_row() {
        let mut failures = Failures::new(PassRecords);
        let unclear = failure(Destination::default(), Unclear);
        assert!((1..2000).all(|_| failures.note(unclear).is_ok()));
        failures.note_stored();
        assert!((1..2000).all(|_| failures.note(unclear).is_ok()));
        assert_eq!(failures.note(unclear), Err(EndCause::FailuresInARow));
    }
}
