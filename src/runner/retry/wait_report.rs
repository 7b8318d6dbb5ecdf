//! Tells the operator which messages wait for their next try, and why: in readiness, in the log and
//! in metrics.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Clock;
use jetsink_diagnostics::Detail;
use jetsink_disposition::backpressure::Pacer;
use jetsink_disposition::{Exemption, GiveUpAfter, Ground, RetryRules};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::context::RunnerContext;
use crate::settings::DeliverySettings;
use crate::waiting::WaitLogEntry;

/// How often the waiting messages are examined.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// What readiness says about the waiting messages.
pub(crate) struct WaitReport {
    text: Option<Detail>,
    refreshed: Instant,
    /// The last pause with its text, which would otherwise change with each reading of the clock.
    pause: Option<(PauseEnd, String)>,
    context: Arc<RunnerContext>,
}

/// What ends a pause of the flow, which waiting messages have caused by filling the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PauseEnd {
    /// `delivery.give_up_after`, at this time.
    Limit(Instant),
    /// Only the recovery of the destination, since the limit is not set for this failure, or cannot
    /// apply.
    NoLimit(Option<Exemption>),
}

impl WaitReport {
    pub(crate) fn new(context: &Arc<RunnerContext>, now: Instant) -> Self {
        Self {
            text: None,
            refreshed: now,
            pause: None,
            context: Arc::clone(context),
        }
    }

    pub(crate) fn text(&self) -> Option<Detail> {
        self.text.clone()
    }

    /// Updates the text, the log and the metrics. `is_outage` says that nothing is stored, which has a
    /// warning of its own, even if the sink can be reached.
    pub(crate) fn refresh(
        &mut self,
        pacer: &Pacer,
        is_sink_down: bool,
        is_outage: bool,
        pause: Option<PauseEnd>,
        exemption: impl Fn() -> Option<Exemption>,
    ) {
        let metrics = &self.context.metrics;
        let unacked = &self.context.unacked;
        let now = Instant::now();
        let count = unacked.with_waiting(|waiting| waiting.len());
        metrics.waiting_messages.set(count);
        let is_outdated = count == 0 && self.text.is_some();
        if !is_outdated && now.duration_since(self.refreshed) < REFRESH_INTERVAL {
            return;
        }
        metrics.request_rate_limit.set(pacer.rounded_rate());
        let is_paused = pacer.paused_until().is_some();
        let summary = unacked.with_waiting(|waiting| waiting.summarize(is_paused, now));
        let age = summary
            .oldest
            .map_or(0, |since| now.duration_since(since).as_secs());
        metrics.waiting_age.set(age);
        let has_cause = summary.text.is_some() || summary.has_partition_down;
        let mut parts = Vec::from_iter(summary.text);
        if has_cause {
            let full_room = unacked.waiting_room_if_full();
            if let Some(end) = pause {
                parts.push(self.describe(end).into());
            }
            if let Some(needed) = full_room.and_then(|room| room.needed_ack_pending) {
                parts.push(format!(
                    "the durable's max_ack_pending limits how many messages can wait: raise it to {needed}"
                ).into());
            }
        }
        // While the sink cannot be reached, every message waits for that one reason.
        self.text = (!parts.is_empty() && !is_sink_down).then(|| Detail::join(&parts));
        self.refreshed = now;
        for message in &summary.unlogged {
            let (stream_sequence, error) = (message.sequence, &*message.error);
            if is_outage {
                info!(
                    stream_sequence,
                    error, "the message waits while the sink is down"
                );
            } else if is_paused && !message.may_be_bad {
                info!(
                    stream_sequence,
                    error, "the message waits, since the destination has asked for a pause"
                );
            } else {
                log(message, exemption(), &self.context.settings);
            }
        }
    }

    /// Returns the text about a pause of the flow, which stays the same until its end changes.
    fn describe(&mut self, end: PauseEnd) -> String {
        if let Some((_, text)) = self.pause.as_ref().filter(|(known, _)| *known == end) {
            return text.clone();
        }
        let until = match end {
            PauseEnd::Limit(deadline) => {
                let time = format_deadline(deadline, &*self.context.clock);
                format!(
                    "until {time}, when delivery.give_up_after makes dead letters of them if the sink \
                     stores other messages"
                )
            }
            PauseEnd::NoLimit(exemption) => describe_no_limit(exemption).into(),
        };
        let text = format!("the waiting messages fill the memory, so the flow pauses {until}");
        self.pause = Some((end, text.clone()));
        text
    }
}

/// Says that the sink refuses nearly everything, and until when its messages wait.
pub(crate) fn describe_refusals(
    deadline: Option<Instant>,
    exemption: Option<Exemption>,
    refusal: &str,
    clock: &dyn Clock,
) -> String {
    let end = match (deadline, exemption) {
        (Some(deadline), _) => format!(
            "until {}, and then makes dead letters (delivery.give_up_after)",
            format_deadline(deadline, clock)
        ),
        (None, None) => describe_no_limit(None).to_owned(),
        (None, exemption) => format!(
            "{}; if the messages are wrong, set dead_letter.breaker",
            describe_no_limit(exemption)
        ),
    };
    format!(
        "the sink refuses nearly every message, so jetsink waits for a repair {end}; the last \
         refusal: {refusal}"
    )
}

/// The advice for readiness while records wait for their parent rows.
pub(crate) fn describe_parent_wait(rules: &RetryRules) -> String {
    let end = match rules.limit(Ground::MissingParent) {
        Some(_) => &format!(
            "until {} has passed, and then become dead letters",
            parent_setting(rules.strict)
        ),
        None => describe_no_limit(rules.exemption),
    };
    format!(
        "parent rows are missing: add them, or check the pipeline that writes them. The messages can wait {end}"
    )
}

/// Returns the name of the setting that limits the wait for a parent row.
pub(super) const fn parent_setting(strict: bool) -> &'static str {
    if strict {
        "delivery.retry.max"
    } else {
        "delivery.give_up_after"
    }
}

/// A deadline as a date and time.
fn format_deadline(deadline: Instant, clock: &dyn Clock) -> String {
    let time = clock.now().plus(deadline.duration_since(Instant::now()));
    time.strftime("%Y-%m-%dT%H:%M:%SZ").unwrap_or_default()
}

/// Says that a wait has no limit, and why.
const fn describe_no_limit(exemption: Option<Exemption>) -> &'static str {
    match exemption {
        None => "without a limit; set delivery.give_up_after to a duration to limit the pause",
        Some(Exemption::Strict) => {
            "without a limit: delivery.give_up_after does not apply with delivery.strict"
        }
        Some(Exemption::WouldLosePayload) => {
            "without a limit: delivery.give_up_after applies only if there is a dead-letter stream, \
             and that stream (with discard new) or the source keeps every payload"
        }
    }
}

/// Returns the advice for the limit that would end a wait, or nothing if no limit applies.
const fn advise_limit(
    counts_attempts: bool,
    exemption: Option<Exemption>,
    settings: &DeliverySettings,
) -> &'static str {
    match (counts_attempts, exemption) {
        (true, None | Some(Exemption::Strict)) if settings.retry.limit.is_some() => {
            ", or wait until its attempts reach delivery.retry.limit"
        }
        (true, None | Some(Exemption::Strict)) => ", or set delivery.retry.limit",
        (false, None) if matches!(settings.give_up_after, Some(GiveUpAfter::Limit(_))) => {
            ", or wait until delivery.give_up_after has passed"
        }
        (false, None) => ", or limit its wait with delivery.give_up_after",
        (_, Some(_)) => "",
    }
}

fn log(message: &WaitLogEntry, exemption: Option<Exemption>, settings: &DeliverySettings) {
    let stream_sequence = message.sequence;
    let error = &*message.error;
    if message.may_be_bad {
        let limit = advise_limit(message.counts_attempts, exemption, settings);
        warn!(
            stream_sequence,
            error,
            "the message waits: the sink has not stored it, and nothing shows yet that the message is to blame. To give up on it, \
             list it in delivery.dead_letter_sequences and send SIGHUP{limit}"
        );
    } else {
        warn!(
            stream_sequence,
            error, "the message waits, since its destination or its batch keeps failing"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_advised_only_while_it_is_not_set() {
        let unlimited = DeliverySettings::default();
        let mut limited = DeliverySettings {
            give_up_after: Some(GiveUpAfter::Limit(Duration::from_secs(60))),
            ..DeliverySettings::default()
        };
        limited.retry.limit = Some(3);
        for (counts_attempts, key) in [(true, "retry.limit"), (false, "give_up_after")] {
            for (settings, is_set) in [(&unlimited, false), (&limited, true)] {
                let advice = advise_limit(counts_attempts, None, settings);
                assert!(advice.contains(key), "{advice}");
                assert_eq!(advice.contains("wait until"), is_set, "{advice}");
            }
        }
    }
}
