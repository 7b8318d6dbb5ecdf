//! Decides whether to believe an advisory. Does no I/O.
//!
//! Everybody who may publish to `$JS.EVENT.…` can forge an advisory. An advisory can also be about
//! an earlier stream or durable with the same names and sequences. So jetsink compares it with what
//! the server says about the stream and the durable. In doubt jetsink believes the advisory: one
//! dead letter too many is better than a lost message.

use std::time::Duration;

use jetsink_base::clock::Timestamp;

use crate::advisories::advisory::{Advisory, Kind};

/// The clocks of the servers of a cluster can differ by this time.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

/// What the server says about the stream and the durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    /// When the stream was created, if it is known.
    pub(super) stream_created: Option<Timestamp>,
    /// When the durable was created. `None` if it does not exist.
    pub(super) durable_created: Option<Timestamp>,
    /// The highest stream sequence that the durable has delivered. Read after the advisory arrived.
    pub(super) delivered: u64,
    /// The stream is a work queue. A new durable delivers everything that is stored there.
    pub(super) is_work_queue: bool,
    /// There are several servers, each with its own clock.
    pub(super) is_clustered: bool,
    /// A deleted message counts as an overwritten value of a key.
    pub(super) only_overwrites: bool,
}

/// What follows from an advisory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdvisoryValidity {
    /// The server gave up on the message. jetsink reads it from the stream.
    Read {
        /// jetsink may settle the message afterwards, since the advisory is about the present
        /// durable.
        may_settle: bool,
    },
    /// The message is gone.
    Lost,
    /// The message is gone, and its key has a newer value.
    Overwritten,
    /// The message is settled.
    Settled,
    /// The present durable delivers the message again.
    Superseded,
    /// The advisory contradicts the state of the stream or the durable, and may be forged.
    NotBelieved,
}

/// Validates an advisory. `settled_here`: this process has settled this sequence for the present
/// durable.
pub(super) fn validate_advisory(
    advisory: &Advisory,
    facts: &Facts,
    settled_here: bool,
) -> AdvisoryValidity {
    if advisory.kind == Kind::TerminatedByUs {
        return AdvisoryValidity::Settled;
    }
    if facts
        .stream_created
        .is_some_and(|created| facts.is_before(advisory.at, created))
    {
        return AdvisoryValidity::Lost;
    }
    if settled_here {
        return AdvisoryValidity::Settled;
    }
    let Some(durable_created) = facts.durable_created else {
        return AdvisoryValidity::Read { may_settle: false };
    };
    let is_of_another_durable = facts.is_before(advisory.at, durable_created);
    if advisory.stream_sequence > facts.delivered {
        return if is_of_another_durable {
            AdvisoryValidity::Superseded
        } else {
            AdvisoryValidity::NotBelieved
        };
    }
    if is_of_another_durable && facts.is_work_queue {
        return AdvisoryValidity::Superseded;
    }
    if advisory.kind == Kind::Deleted && facts.only_overwrites {
        return AdvisoryValidity::Overwritten;
    }
    AdvisoryValidity::Read {
        may_settle: !is_of_another_durable,
    }
}

/// Checks the advisory against the message that has its sequence now, which was stored at
/// `stored_at`. Returns `None` if they agree.
pub(super) fn validate_against_message(
    advisory: &Advisory,
    facts: &Facts,
    stored_at: Timestamp,
) -> Option<AdvisoryValidity> {
    if facts.is_before(advisory.at, stored_at) {
        // Another message has the sequence now.
        return Some(AdvisoryValidity::Lost);
    }
    // The advisory says that the message was deleted, but the stream still has it.
    (advisory.kind == Kind::Deleted).then_some(AdvisoryValidity::NotBelieved)
}

impl Facts {
    fn is_before(&self, time: Timestamp, other: Timestamp) -> bool {
        let skew = if self.is_clustered {
            i64::try_from(MAX_CLOCK_SKEW.as_nanos()).unwrap_or(0)
        } else {
            0
        };
        time.0.saturating_add(skew) < other.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FACTS: Facts = Facts {
        stream_created: Some(Timestamp(1000)),
        durable_created: Some(Timestamp(2000)),
        delivered: 50,
        is_work_queue: false,
        is_clustered: false,
        only_overwrites: false,
    };

    fn advisory(kind: Kind, stream_sequence: u64, at: i64) -> Advisory {
        Advisory {
            kind,
            stream_sequence,
            deliveries: 3,
            at: Timestamp(at),
        }
    }

    #[test]
    fn the_table_of_beliefs() {
        let queue = Facts {
            is_work_queue: true,
            ..FACTS
        };
        let blind = Facts {
            stream_created: None,
            ..FACTS
        };
        let read = |may_settle| AdvisoryValidity::Read { may_settle };
        for (sequence, at, facts, settled, expected) in [
            (50, 3000, FACTS, false, read(true)),
            (50, 3000, queue, false, read(true)),
            (50, 3000, FACTS, true, AdvisoryValidity::Settled),
            (51, 3000, FACTS, false, AdvisoryValidity::NotBelieved),
            (50, 1500, FACTS, false, read(false)),
            (50, 1500, queue, false, AdvisoryValidity::Superseded),
            (51, 1500, FACTS, false, AdvisoryValidity::Superseded),
            (50, 500, FACTS, false, AdvisoryValidity::Lost),
            (50, 500, FACTS, true, AdvisoryValidity::Lost),
            (51, 500, FACTS, false, AdvisoryValidity::Lost),
            (50, 500, blind, false, read(false)),
        ] {
            let found =
                validate_advisory(&advisory(Kind::Exhausted, sequence, at), &facts, settled);
            assert_eq!(found, expected, "{sequence} {at} {facts:?}");
        }
        assert_eq!(
            validate_advisory(&advisory(Kind::TerminatedByUs, 99, 1), &FACTS, false),
            AdvisoryValidity::Settled
        );
    }

    #[test]
    fn only_a_deletion_from_the_present_stream_of_last_values_is_an_overwrite() {
        let bucket = Facts {
            only_overwrites: true,
            ..FACTS
        };
        let read = AdvisoryValidity::Read { may_settle: true };
        let terminated = Kind::Terminated {
            reason: String::new(),
        };
        for (kind, at, facts, expected) in [
            (Kind::Deleted, 3000, bucket, AdvisoryValidity::Overwritten),
            (Kind::Deleted, 500, bucket, AdvisoryValidity::Lost),
            (Kind::Deleted, 3000, FACTS, read),
            (Kind::Exhausted, 3000, bucket, read),
            (terminated, 3000, bucket, read),
        ] {
            let advisory = advisory(kind, 1, at);
            let found = validate_advisory(&advisory, &facts, false);
            assert_eq!(found, expected, "{advisory:?} {facts:?}");
        }
    }

    #[test]
    fn clocks_of_a_cluster_may_differ() {
        let skew = i64::try_from(MAX_CLOCK_SKEW.as_nanos()).unwrap();
        let facts = Facts {
            stream_created: None,
            durable_created: Some(Timestamp(skew)),
            is_clustered: true,
            ..FACTS
        };
        let at = |at| validate_advisory(&advisory(Kind::Exhausted, 1, at), &facts, false);
        assert_eq!(at(0), AdvisoryValidity::Read { may_settle: true });
        assert_eq!(at(-1), AdvisoryValidity::Read { may_settle: false });
    }

    #[test]
    fn the_message_itself_may_contradict() {
        let exhausted = advisory(Kind::Exhausted, 1, 3000);
        assert_eq!(
            validate_against_message(&exhausted, &FACTS, Timestamp(3000)),
            None
        );
        assert_eq!(
            validate_against_message(&exhausted, &FACTS, Timestamp(3001)),
            Some(AdvisoryValidity::Lost)
        );
        let deleted = advisory(Kind::Deleted, 1, 3000);
        assert_eq!(
            validate_against_message(&deleted, &FACTS, Timestamp(2999)),
            Some(AdvisoryValidity::NotBelieved)
        );
    }
}
