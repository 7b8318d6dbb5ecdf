//! What each kind of fault means for a record, for users of the library.
//!
//! The runner decides with `next_step.rs`, which also weighs chance, destinations and
//! `delivery.give_up_after`.

use crate::disposition::{Fault, Refusal};

/// What is known about the destination when a record fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// Another record was stored there since the previous try of this one.
    AnotherCommitted,
    /// The destination can be reached. That is no evidence against the record.
    ProbePassed,
    /// Nothing. The sink perhaps fails for all records.
    None,
}

/// One failure of one record.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The fault the sink reported.
    pub fault: Fault,
    /// Attempts of this record counted before this one.
    pub attempts: u32,
    /// What is known about the destination.
    pub witness: Witness,
    /// Has no effect: failures without a witness decide nothing, however many there are.
    pub uncounted_failures: u32,
    /// Has no effect: a passed probe is no evidence against a record.
    pub false_alarms: u32,
}

#[cfg(test)]
impl Failure {
    const fn new(fault: Fault, attempts: u32, witness: Witness) -> Self {
        Self {
            fault,
            attempts,
            witness,
            uncounted_failures: 0,
            false_alarms: 0,
        }
    }
}

/// The decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// Dead-letter it: the sink refused it.
    Refuse(Refusal),
    /// Dead-letter it: every attempt was used up.
    Exhausted,
    /// The record waits for its next try.
    Retry {
        /// Whether this try counted as an attempt.
        counted: bool,
        /// Whether the record can be the cause, so that it must be separated from the others of its batch.
        alone: bool,
    },
    /// The sink is down: stop pulling, probe, resume.
    Hold,
}

/// Decides what happens to the record. `max_attempts` is the number of counted attempts that make a dead letter, at least 1.
#[must_use]
pub fn decide(failure: &Failure, max_attempts: u32) -> Disposition {
    let has_witness = failure.witness == Witness::AnotherCommitted;
    match &failure.fault {
        Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal) => {
            Disposition::Refuse(refusal.clone())
        }
        Fault::SinkDown { .. } if failure.witness == Witness::None => Disposition::Hold,
        // The destination can be reached, so it perhaps answers like this only to some messages.
        Fault::SinkDown { .. } => Disposition::Retry {
            counted: false,
            alone: true,
        },
        Fault::Transient {
            retry_after: None, ..
        }
        | Fault::MissingReference { .. } => {
            if has_witness && failure.attempts.saturating_add(1) >= max_attempts {
                Disposition::Exhausted
            } else {
                Disposition::Retry {
                    counted: has_witness,
                    alone: true,
                }
            }
        }
        // Smaller batches mean more requests, which a busy destination needs least.
        Fault::Transient {
            retry_after: Some(_),
            ..
        }
        | Fault::Throttled { .. } => Disposition::Retry {
            counted: false,
            alone: has_witness,
        },
        Fault::PlaceDown { .. } | Fault::Deferred => Disposition::Retry {
            counted: false,
            alone: false,
        },
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::base::reason::ReasonCode;

    const WITNESSES: [Witness; 3] = [
        Witness::AnotherCommitted,
        Witness::ProbePassed,
        Witness::None,
    ];

    #[test]
    fn a_refused_record_is_dead_lettered_at_once() {
        let refusal = Refusal {
            reason: ReasonCode::SinkRefused,
            detail: "22003".into(),
        };
        let decision = decide(
            &Failure::new(Fault::Refused(refusal.clone()), 0, Witness::None),
            5,
        );
        assert_eq!(decision, Disposition::Refuse(refusal));
    }

    #[test]
    fn a_probe_is_no_evidence_against_a_record() {
        for witness in [Witness::ProbePassed, Witness::None] {
            let failure = Failure::new(Fault::transient("timeout"), 1_000, witness);
            assert_eq!(
                decide(&failure, 5),
                Disposition::Retry {
                    counted: false,
                    alone: true
                }
            );
        }
    }

    #[test]
    fn a_destination_that_is_down_or_busy_never_counts() {
        let faults = [
            Fault::sink_down("disk full"),
            Fault::PlaceDown {
                place: "a".into(),
                detail: "read-only".into(),
            },
            Fault::throttled("429"),
            Fault::Transient {
                detail: "500".into(),
                retry_after: Some(Duration::from_secs(1)),
            },
        ];
        for (fault, witness) in faults
            .iter()
            .flat_map(|fault| WITNESSES.map(|witness| (fault, witness)))
        {
            let decision = decide(&Failure::new(fault.clone(), 1_000, witness), 1);
            assert!(
                matches!(
                    decision,
                    Disposition::Hold | Disposition::Retry { counted: false, .. }
                ),
                "{fault:?}"
            );
        }
    }

    #[test]
    fn with_a_witness_attempts_run_out() {
        for (attempts, max_attempts, exhausted) in
            [(0, 5, false), (3, 5, false), (4, 5, true), (0, 1, true)]
        {
            let failure = Failure::new(
                Fault::transient("timeout"),
                attempts,
                Witness::AnotherCommitted,
            );
            let expected = if exhausted {
                Disposition::Exhausted
            } else {
                Disposition::Retry {
                    counted: true,
                    alone: true,
                }
            };
            assert_eq!(decide(&failure, max_attempts), expected);
        }
    }

    #[test]
    fn only_a_sink_that_cannot_be_reached_is_held() {
        let holds = WITNESSES.map(|witness| {
            decide(&Failure::new(Fault::sink_down("401"), 0, witness), 5) == Disposition::Hold
        });
        assert_eq!(holds, [false, false, true]);
    }
}
