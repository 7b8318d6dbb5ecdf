//! Limits the log lines about rejected messages. For each event, stage and reason there is one line
//! a second. Further ones are counted, and the count is logged when the second is over.

use std::collections::HashMap;
use std::time::Duration;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, TraceParent};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{error, info, warn};

/// The time between two lines of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The last line of each kind. The number of reason codes bounds its size.
#[derive(Debug, Default)]
pub(super) struct RejectionLog {
    last: Mutex<HashMap<RejectionLineKind, LastLine>>,
}

type RejectionLineKind = (RejectionEvent, Stage, ReasonCode);

/// What happened to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RejectionEvent {
    /// A check rejected the message.
    Rejected,
    /// The sink refused the message.
    Refused,
    /// The sink kept failing for the message while it stored others.
    Exhausted,
    /// The policy would have rejected the message, but its mode is `warn`.
    Warned,
    /// jetsink can only publish a dead letter: the server gave up on the message, another client
    /// terminated it, its payload is gone, or it is too large for a pull.
    GivenUp,
}

#[derive(Clone, Copy, Debug)]
struct LastLine {
    time: Instant,
    left_out: u64,
}

impl RejectionLog {
    /// Logs an event, if no line of its kind was logged within the last second.
    pub(super) fn log(&self, event: RejectionEvent, envelope: &Envelope, rejection: &Rejection) {
        let Rejection {
            stage,
            reason,
            detail,
            ..
        } = rejection;
        let Some(left_out) = self.may_log((event, *stage, *reason), Instant::now()) else {
            return;
        };
        // The detail of a message that was given up can quote a text of another client.
        let detail = (event != RejectionEvent::GivenUp).then_some(detail.as_str());
        let trace_id = TraceParent::of(&envelope.headers).map(TraceParent::trace_id);
        macro_rules! line {
            ($level:ident, $text:literal) => {
                $level!(
                    stream_sequence = envelope.stream_sequence,
                    subject = envelope.subject,
                    stage = stage.as_str(),
                    reason = reason.as_str(),
                    error = detail,
                    delivery_count = envelope.delivery_count,
                    trace_id,
                    left_out,
                    $text
                )
            };
        }
        match event {
            RejectionEvent::Rejected => {
                line!(info, "the message is rejected, so it needs a dead letter")
            }
            RejectionEvent::Refused => line!(
                warn,
                "the sink refuses the message, so it needs a dead letter"
            ),
            RejectionEvent::Exhausted => line!(
                warn,
                "the sink keeps failing for this message, so it needs a dead letter"
            ),
            RejectionEvent::Warned => line!(
                warn,
                "the policy would reject the message, but its mode is warn: jetsink stores the message"
            ),
            RejectionEvent::GivenUp if *reason == ReasonCode::MessageLost => {
                line!(
                    error,
                    "a message is lost: its payload is gone from the stream. jetsink publishes a dead letter without the payload"
                );
            }
            RejectionEvent::GivenUp if *reason == ReasonCode::MessageTooLarge => {
                line!(
                    warn,
                    "the message is too large for a pull: jetsink dead-letters it"
                );
            }
            RejectionEvent::GivenUp => {
                line!(
                    warn,
                    "the server will not deliver the message again: jetsink dead-letters it"
                );
            }
        }
    }

    /// Logs how many lines were left out, if no later line has said so.
    pub(super) fn log_suppressed(&self) {
        for ((event, stage, reason), count) in self.overdue(Instant::now()) {
            let is_lost = reason == ReasonCode::MessageLost;
            let stage = stage.as_str();
            let reason = reason.as_str();
            match event {
                RejectionEvent::Rejected => info!(
                    stage,
                    reason,
                    count,
                    "jetsink rejected more messages for this reason, without a log line for each"
                ),
                RejectionEvent::Warned => {
                    warn!(
                        stage,
                        reason,
                        count,
                        "the policy would reject more messages, but its mode is warn"
                    )
                }
                RejectionEvent::GivenUp if is_lost => {
                    error!(stage, reason, count, "more messages are lost")
                }
                RejectionEvent::Refused | RejectionEvent::Exhausted | RejectionEvent::GivenUp => {
                    // The first of these messages has had its warning.
                    info!(
                        stage,
                        reason, count, "jetsink dead-letters more messages for this reason"
                    )
                }
            }
        }
    }

    /// Returns the number of omitted lines if a line of this kind is due. Otherwise counts the line
    /// as omitted, and returns `None`.
    fn may_log(&self, kind: RejectionLineKind, now: Instant) -> Option<u64> {
        let mut kinds = self.last.lock();
        let Some(line) = kinds.get_mut(&kind) else {
            kinds.insert(
                kind,
                LastLine {
                    time: now,
                    left_out: 0,
                },
            );
            return Some(0);
        };
        if now.duration_since(line.time) < LOG_INTERVAL {
            line.left_out = line.left_out.saturating_add(1);
            return None;
        }
        line.time = now;
        Some(std::mem::take(&mut line.left_out))
    }

    /// Takes the counts of omitted lines for each kind whose interval has passed.
    fn overdue(&self, now: Instant) -> Vec<(RejectionLineKind, u64)> {
        let mut kinds = self.last.lock();
        let is_overdue =
            |line: &LastLine| line.left_out > 0 && now.duration_since(line.time) >= LOG_INTERVAL;
        let overdue = kinds.iter_mut().filter(|(_, line)| is_overdue(line));
        let counts = overdue.map(|(kind, line)| {
            line.time = now;
            (*kind, std::mem::take(&mut line.left_out))
        });
        let mut counts: Vec<_> = counts.collect();
        counts.sort_unstable();
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REJECTED: RejectionLineKind = (
        RejectionEvent::Rejected,
        Stage::Size,
        ReasonCode::PayloadTooLarge,
    );

    #[tokio::test(start_paused = true)]
    async fn one_line_a_second_of_a_kind_and_a_count_of_the_rest() {
        let rejection_log = RejectionLog::default();
        let start = Instant::now();
        assert_eq!(rejection_log.may_log(REJECTED, start), Some(0));
        assert_eq!(
            rejection_log.may_log((RejectionEvent::Warned, REJECTED.1, REJECTED.2), start),
            Some(0)
        );
        assert_eq!(
            rejection_log.may_log((REJECTED.0, Stage::Policy, REJECTED.2), start),
            Some(0)
        );
        let soon = start + Duration::from_millis(999);
        assert_eq!(rejection_log.may_log(REJECTED, soon), None);
        assert_eq!(rejection_log.may_log(REJECTED, soon), None);
        assert!(rejection_log.overdue(soon).is_empty());
        assert_eq!(
            rejection_log.may_log(REJECTED, start + LOG_INTERVAL),
            Some(2)
        );
        assert_eq!(rejection_log.may_log(REJECTED, start + LOG_INTERVAL), None);
        assert!(rejection_log.overdue(start + LOG_INTERVAL).is_empty());
        assert_eq!(
            rejection_log.overdue(start + LOG_INTERVAL * 2),
            [(REJECTED, 1)]
        );
        assert!(rejection_log.overdue(start + LOG_INTERVAL * 3).is_empty());
        assert_eq!(
            rejection_log.may_log(REJECTED, start + LOG_INTERVAL * 3),
            Some(0)
        );
    }
}
