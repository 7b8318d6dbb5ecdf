//! The one decision about a failed record (docs/internals/guarantees.md#faults).
//!
//! Three rules keep an outage from moving the whole stream into the dead-letter stream:
//! - A failure counts as an attempt only if something shows that the sink works for other records.
//! - A sink that fails for all records is *down*, and this counts as an attempt for none of them.
//! - A record is blamed for a sink that is down only if the probe passes and the record fails in the same way again.

use super::fault::{Fault, Refusal};

/// What shows that the sink works although this record failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// Another record was committed in the same round.
    AnotherCommitted,
    /// The record was written alone, and the probe passed right after.
    ProbePassed,
    /// Nothing. The sink perhaps fails for all records.
    None,
}

/// One failure of one record, with what is known about the round.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The fault the sink reported.
    pub fault: Fault,
    /// Attempts of this record counted before this round.
    pub attempts: u32,
    /// The witness of this round.
    pub witness: Witness,
    /// Failures of this record in a row, including this one, that did not count as attempts.
    pub uncounted_failures: u32,
    /// How many holds before this round began with a failure of this record and ended with a passed probe.
    pub false_alarms: u32,
}

/// The decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// Dead-letter it: the sink refused it.
    Refuse(Refusal),
    /// Dead-letter it: every attempt was used up.
    Exhausted,
    /// Try again after the backoff.
    Retry {
        /// Whether this round counted as an attempt.
        counted: bool,
        /// Whether it must be written alone from now on.
        alone: bool,
    },
    /// The sink is down: stop pulling, probe, resume.
    Hold,
}

/// After this many uncounted failures in a row jetsink treats a transient fault as a sink that is down.
const FAILURES_BEFORE_HOLD: u32 = 3;

/// Decides what happens to the record. `max_attempts` is `delivery.max_attempts`, at least 1.
#[must_use]
pub fn decide(failure: &Failure, max_attempts: u32) -> Disposition {
    match &failure.fault {
        Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) => Disposition::Refuse(refusal.clone()),
        Fault::Transient { .. } | Fault::MissingReference { .. } => match failure.witness {
            Witness::AnotherCommitted | Witness::ProbePassed => {
                count(failure.attempts, max_attempts, failure.witness == Witness::ProbePassed)
            }
            Witness::None if failure.uncounted_failures >= FAILURES_BEFORE_HOLD => Disposition::Hold,
            Witness::None => Disposition::Retry { counted: false, alone: false },
        },
        Fault::PlaceDown { .. } | Fault::Throttled { .. } | Fault::Deferred => {
            Disposition::Retry { counted: false, alone: false }
        }
        Fault::SinkDown { .. } => {
            if failure.false_alarms >= 1 && failure.witness != Witness::None {
                count(failure.attempts, max_attempts, true)
            } else {
                Disposition::Hold
            }
        }
    }
}

const fn count(attempts: u32, max_attempts: u32, alone: bool) -> Disposition {
    if attempts.saturating_add(1) >= max_attempts {
        Disposition::Exhausted
    } else {
        Disposition::Retry { counted: true, alone }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reason::ReasonCode;

    fn failure(fault: Fault, witness: Witness) -> Failure {
        Failure { fault, attempts: 0, witness, uncounted_failures: 1, false_alarms: 0 }
    }

    #[test]
    fn a_refused_record_is_dead_lettered_at_once() {
        let refusal = Refusal { reason: ReasonCode::SinkRefused, detail: "22003".into() };
        let decision = decide(&failure(Fault::Refused(refusal.clone()), Witness::None), 5);
        assert_eq!(decision, Disposition::Refuse(refusal));
    }

    #[test]
    fn without_a_witness_nothing_is_ever_counted() {
        for uncounted_failures in 1..50 {
            for attempts in [0, 4, 1_000] {
                let failure = Failure {
                    attempts,
                    uncounted_failures,
                    ..failure(Fault::transient("timeout"), Witness::None)
                };
                let expected = if uncounted_failures < 3 {
                    Disposition::Retry { counted: false, alone: false }
                } else {
                    Disposition::Hold
                };
                assert_eq!(decide(&failure, 5), expected);
            }
        }
    }

    #[test]
    fn a_record_waits_for_its_place_however_long_and_stops_nobody() {
        let fault = Fault::PlaceDown { place: "a".into(), detail: "read-only".into() };
        for witness in [Witness::AnotherCommitted, Witness::ProbePassed, Witness::None] {
            let failure =
                Failure { attempts: 100, uncounted_failures: 100, ..failure(fault.clone(), witness) };
            assert_eq!(decide(&failure, 5), Disposition::Retry { counted: false, alone: false });
        }
    }

    #[test]
    fn with_a_witness_attempts_run_out() {
        for (attempts, max_attempts, exhausted) in [(0, 5, false), (3, 5, false), (4, 5, true), (0, 1, true)]
        {
            let failure =
                Failure { attempts, ..failure(Fault::transient("timeout"), Witness::AnotherCommitted) };
            let expected = if exhausted {
                Disposition::Exhausted
            } else {
                Disposition::Retry { counted: true, alone: false }
            };
            assert_eq!(decide(&failure, max_attempts), expected);
        }
    }

    #[test]
    fn a_sink_that_is_down_is_held_until_the_record_is_proved_to_be_the_cause() {
        let down = failure(Fault::sink_down("disk full"), Witness::None);
        assert_eq!(decide(&down, 5), Disposition::Hold);
        let others_pass = Failure { witness: Witness::AnotherCommitted, ..down.clone() };
        assert_eq!(decide(&others_pass, 5), Disposition::Hold);
        let down_again = Failure { false_alarms: 1, witness: Witness::ProbePassed, ..down.clone() };
        assert_eq!(decide(&down_again, 5), Disposition::Retry { counted: true, alone: true });
        let probe_fails_now = Failure { false_alarms: 1, ..down };
        assert_eq!(decide(&probe_fails_now, 5), Disposition::Hold);
    }
}
