//! The state of the [`Output`], as the other parts of the loop and the operator see it.
//!
//! The output queues messages in ordered *lanes*, and writes each batch in a task called a *round*.
//! In a *hold* it writes nothing until a probe of the sink passes. If probes pass but writes fail,
//! it writes only *trials*, single messages that test the sink.

use std::sync::Arc;

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Ground, RetryCause};
use tokio::time::Instant;
use tracing::error;

use super::Output;
use crate::modes::ActiveModes;
use crate::retry::{HoldReason, describe_parent_wait};

/// What readiness says once jetsink has given up on a sink that refuses everything.
const PAST_LIMIT_TEXT: &str = "the sink refuses nearly every message, and delivery.give_up_after has passed: \
    refused messages become dead letters at once, until the sink or the producer is repaired";

/// Advice for readiness. Messages with unclear errors can fill the memory, and then no good message
/// can show that the sink works.
fn unclear_errors_advice(error: &Detail, has_retry_limit: bool) -> String {
    let with_limit = if has_retry_limit {
        ""
    } else {
        "with delivery.retry.limit, "
    };
    let as_refusal = if let Some(KnownCause::HttpStatus(status @ 400..600)) = error.cause() {
        format!(
            " or, for an HTTP endpoint, with their status as a refusal: statuses = {{ {status} = \"refused\" }}"
        )
    } else {
        String::new()
    };
    format!(
        "jetsink waits as in an outage. If the messages are wrong instead, restart it \
         {with_limit}with a policy that rejects them{as_refusal}"
    )
}

/// A snapshot of the output's state. A hold and the restriction to trials can overlap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutputStatus {
    /// Why no write can begin before a probe has passed.
    pub(crate) hold: Option<HoldReason>,
    /// Whether only single messages are written to test the sink, since new messages fail too.
    pub(crate) is_trials_only: bool,
    /// Whether a round is running.
    pub(crate) is_writing: bool,
    /// Whether messages in memory are about to be given back.
    pub(crate) is_giving_back: bool,
    /// Whether a batch is in a round or in a lane.
    pub(crate) has_batches: bool,
    /// Whether messages wait that may crash the process, and are written alone.
    pub(crate) has_suspects: bool,
    /// Whether the output has no message.
    pub(crate) is_idle: bool,
}

/// Why the output is not ready, in words for operators.
pub(crate) struct OutputProblems {
    pub(crate) sink_down: Option<Detail>,
    pub(crate) refusals: Option<Detail>,
    pub(crate) waiting_messages: Option<Detail>,
    pub(crate) slow_writes: Option<Arc<str>>,
}

impl OutputStatus {
    /// Returns whether new messages can be stored here, as far as jetsink knows.
    pub(crate) const fn can_write(self) -> bool {
        match self.hold {
            Some(HoldReason::RoutineProbe) => true,
            Some(HoldReason::Outage) => false,
            None => !self.is_trials_only,
        }
    }
}

impl Output {
    pub(crate) fn status(&self) -> OutputStatus {
        OutputStatus {
            hold: self.hold.reason(),
            is_trials_only: self.scheduler.health().is_trials_only,
            is_writing: self.running.is_writing(),
            is_giving_back: self.running.is_giving_back(),
            has_batches: self.running.is_writing() || !self.queues.lanes.is_empty(),
            has_suspects: !self.queues.suspects.is_empty(),
            is_idle: self.tasks.is_empty() && self.queues.is_empty(),
        }
    }

    /// Returns whether all writes fail here, so that another daemon should get the messages.
    pub(crate) fn nothing_succeeds(&self) -> bool {
        // A standby would get the same refusals and restart the wait.
        self.scheduler.nothing_succeeds()
            && !(self.handover.has_one_worker && self.waits_after_refusals())
    }

    /// Returns whether messages wait for the repair of a sink that responds, and refuses them.
    pub(crate) fn waits_after_refusals(&self) -> bool {
        let is_open = self.rounds.attribution.incidents.lock().refusals.is_open();
        is_open && self.hold.reason() != Some(HoldReason::Outage) && !self.has_given_up()
    }

    /// Returns whether the wait after refusals has ended, and the sink has stored nothing since.
    pub(crate) fn has_given_up(&self) -> bool {
        let incidents = *self.rounds.attribution.incidents.lock();
        if !incidents.refusals.is_open() {
            return false;
        }
        let (rules, now) = (self.rounds.attribution.rules(), Instant::now());
        let began = incidents.refusals_began(&rules, now);
        let deadline = began.and_then(|began| rules.deadline(Ground::RefusedRun, began));
        deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Returns the modes that the output itself enters and leaves.
    pub(crate) fn modes(&self, now: Instant) -> ActiveModes {
        let key_order = self.queues.key_order.as_ref();
        ActiveModes {
            hold: self.hold.is_active(),
            handover: self.nothing_succeeds() && self.handover.is_imminent(now),
            key_recall: key_order.is_some_and(|order| order.is_interrupted()),
            trials: match self.scheduler.wanted_for_trial(&self.queues) {
                Some(_) if self.running.is_writing() => Some(0),
                wanted => wanted,
            },
            ..ActiveModes::default()
        }
    }

    /// Returns whether the output is slow because of the destination, and not stuck: a long write
    /// makes progress, or the next try is not due yet.
    pub(crate) fn waits_for_destination(&self) -> bool {
        if self.running.is_writing() {
            self.rounds.writer.is_progressing()
        } else {
            self.running.late_requests() > 0
                || self.queues.has_failed()
                || !self.queues.doubted_deletes.is_empty()
                || self.queues.lanes.is_blocked()
        }
    }

    /// Returns how many waiting records have been in a round before.
    pub(crate) fn attempted_count(&self) -> usize {
        self.queues.pending_retries().count() + self.running.late_requests()
    }

    /// Returns whether records wait for an older message of their key.
    pub(crate) fn has_followers(&self) -> bool {
        self.followers() > 0
    }

    /// Returns how many records wait for an older message of their key, or behind such a record.
    pub(crate) fn followers(&self) -> usize {
        if self.is_held() {
            self.queues.lanes.len()
        } else {
            self.queues.followers.len()
        }
    }

    /// Returns whether, in strict order, everything waits behind such a record.
    pub(crate) fn is_held(&self) -> bool {
        self.queues.lanes.is_held()
    }

    /// Returns how many records queue behind an older record of their key. They use the
    /// *waiting room*, the extra memory for failed messages, so that one slow key does not
    /// take the memory of all others.
    pub(crate) fn followers_in_waiting_room(&self) -> usize {
        if self.context.settings.has_key_queues() {
            self.queues.followers.len()
        } else {
            0
        }
    }

    /// Returns a subject whose lane holds more than its share of `permits`, the number of messages
    /// that all batches may have together.
    pub(crate) fn subject_over_share(&self, permits: usize) -> Option<&str> {
        self.queues.lanes.subject_over_share(permits)
    }

    /// Updates the metrics, and what the log and readiness say about waiting messages.
    pub(crate) fn report(&mut self) {
        let status = self.status();
        self.context
            .metrics
            .hold_active
            .set(i64::from(status.hold == Some(HoldReason::Outage)));
        if self.has_given_up() && self.past_limit_log.is_due() {
            let sink = self.rounds.writer.sink_name();
            error!(
                sink,
                "{PAST_LIMIT_TEXT}; jetsink status shows how to redrive them"
            );
        }
        let is_sink_down = self.hold.sink_down().is_some();
        let pacer = self.rounds.writer.pacer();
        let pause = self.pause_end();
        let exemption = || self.rounds.attribution.rules().exemption;
        self.wait_report
            .refresh(pacer, is_sink_down, !status.can_write(), pause, exemption);
    }

    /// Updates what readiness says about slow writes.
    pub(crate) fn check_write_speed(&self) {
        self.rounds.writer.check_speed();
    }

    /// The texts for readiness.
    pub(crate) fn problems(&self) -> OutputProblems {
        let waiting = self.wait_report.text();
        OutputProblems {
            sink_down: self.sink_down(),
            refusals: self.refusals(),
            waiting_messages: waiting.map(|text| self.with_parent_advice(&text).unwrap_or(text)),
            slow_writes: self.rounds.writer.slow_writes(),
        }
    }

    /// Returns `text` with advice about missing parent rows, or `None` if no record lacks its
    /// parent.
    fn with_parent_advice(&self, text: &Detail) -> Option<Detail> {
        let mut retries = self.queues.pending_retries();
        retries.any(|retry| retry.history.lacks_parent).then(|| {
            let rules = self.rounds.attribution.rules();
            text.reworded(format!("{text}; {}", describe_parent_wait(&rules)))
        })
    }

    /// Returns the text for readiness during the wait after refusals, and once that has ended.
    fn refusals(&self) -> Option<Detail> {
        if self.has_given_up() {
            return Some(PAST_LIMIT_TEXT.into());
        }
        let refusals = self.rounds.attribution.incidents.lock().refusals;
        let waits = self.waits_after_refusals() && refusals.is_confirmed();
        let is_reported = waits && self.is_last_error_clear() && self.may_fail_again();
        is_reported.then(|| self.scheduler.last_error())?
    }

    fn is_last_error_clear(&self) -> bool {
        self.rounds
            .attribution
            .write_stats
            .lock()
            .is_last_error_clear
    }

    /// Returns the text for readiness while messages wait without limit: the sink is down, or new
    /// messages fail and none is stored.
    pub(crate) fn sink_down(&self) -> Option<Detail> {
        self.hold.sink_down().or_else(|| {
            let seems_down = (self.scheduler.health().seems_down || self.waits_after_refusals())
                && !self.is_last_error_clear();
            // The failed messages may have gone to other daemons.
            let still_fails = seems_down && self.may_fail_again();
            if !still_fails {
                return None;
            }
            let error = self.scheduler.last_error()?;
            if let Some(text) = self.with_parent_advice(&error) {
                return Some(text);
            }
            let mut causes = self.queues.failed().map(|retry| retry.history.cause());
            if causes.any(|cause| cause == Some(RetryCause::Unclear)) {
                let advice =
                    unclear_errors_advice(&error, self.context.settings.retry.limit.is_some());
                return Some(error.reworded(format!("{error}; {advice}")));
            }
            Some(error)
        })
    }
}
