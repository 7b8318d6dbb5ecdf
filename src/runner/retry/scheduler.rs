//! Decides when failed messages get another *round*, an attempt to write a batch
//! (docs/internals/guarantees.md#failed-writes).
//!
//! A failed message is tried again once. Each further try waits until the sink has stored something
//! else: only then can it tell anything about the message. While nothing is stored, trials find out
//! whether the sink works: the oldest message and one other, with growing delays. When new messages
//! fail too, only these trials are written.
//!
//! Untried messages wait in ordered queues, the *lanes*, and failed records in `queues.retries`. A
//! message that is stored between two tries of a record is a *witness* against the record.

use std::cmp::Reverse;
use std::sync::Arc;

use jetsink_diagnostics::Detail;
use jetsink_disposition::{Awaits, RetryCause, RetryHistory};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::info;

use super::circuit::Circuit;
use super::write_stats::{OUTAGE_THRESHOLD, SinkHealth, WriteStats};
use crate::context::RunnerContext;
use crate::queues::{LaneEnd, Queues};
use crate::work::{PendingRetry, Work};

/// The most writes in one round of records that are written in small batches.
pub(super) const MAX_WRITES_PER_ROUND: usize = 32;
/// The factor by which the untried messages of a trial grow with each refusal.
const TRIAL_GROWTH: usize = 4;
/// The factor by which each failed trial widens the read-ahead.
const LOOKAHEAD_GROWTH: usize = 8;
/// The smaller factor that applies if other daemons could store the messages.
const SHARED_LOOKAHEAD_GROWTH: usize = 2;

/// Chooses the failed records for further rounds, and the time for those rounds.
#[derive(Debug)]
pub(crate) struct RetryScheduler {
    /// The timer of the trials. A write that stores nothing opens it, and a stored message closes
    /// it. It is half-open during a trial.
    circuit: Circuit,
    series: TrialSeries,
    is_probing: bool,
    sink_name: &'static str,
    write_stats: Arc<Mutex<WriteStats>>,
    context: Arc<RunnerContext>,
}

/// The trials since the last success.
#[derive(Debug)]
struct TrialSeries {
    /// The successful writes of the sink when the series began.
    successes: u64,
    /// When a trial is due that has a message which has not failed yet. This comes sooner, so that
    /// a series of bad messages does not delay the good ones behind it for long.
    next_new_message: Instant,
    /// How many untried messages the trials can choose from. Each failed trial multiplies it, so
    /// that the newest message soon lies behind a long series of bad ones.
    lookahead: usize,
    /// Other daemons can store what this one pulls ahead.
    is_shared: bool,
    /// The log has said that nothing succeeds.
    is_announced: bool,
}

/// How a round has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundResult {
    pub(crate) was_trial: bool,
    /// Its last write has stored nothing, although the sink can be reached.
    pub(crate) has_failed: bool,
    /// That write had an unclear error.
    pub(crate) is_unclear: bool,
}

/// What the output must do after a failed round.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub(crate) struct FollowUp {
    /// The failures have only begun, so it is too early to hand messages over to other daemons.
    pub(crate) postpones_handover: bool,
    /// Writes that time out can mean a sink that hangs, and then a hold is right.
    pub(crate) needs_probe: bool,
}

impl TrialSeries {
    const fn new(successes: u64, now: Instant) -> Self {
        Self {
            successes,
            next_new_message: now,
            lookahead: 1,
            is_shared: false,
            is_announced: false,
        }
    }
}

impl RetryScheduler {
    pub(crate) fn new(
        sink_name: &'static str,
        write_stats: Arc<Mutex<WriteStats>>,
        context: &Arc<RunnerContext>,
    ) -> Self {
        Self {
            series: TrialSeries::new(0, Instant::now()),
            circuit: Circuit::default(),
            is_probing: false,
            sink_name,
            write_stats,
            context: Arc::clone(context),
        }
    }

    pub(crate) fn health(&self) -> SinkHealth {
        self.write_stats.lock().health(self.context.settings.strict)
    }

    /// The last error since the last success.
    pub(crate) fn last_error(&self) -> Option<Detail> {
        self.write_stats.lock().last_error.clone()
    }

    /// Returns whether the sink seems down, or has failed a trial and stored nothing since.
    pub(crate) fn nothing_succeeds(&self) -> bool {
        // The first failure is the write that opened the circuit.
        let has_failed_trial = self.circuit.failures() > 1;
        let health = self.health();
        health.seems_down || (has_failed_trial && self.series.successes == health.successes)
    }

    /// Returns how many more messages the next trial wants to choose from. Returns `None` while
    /// ordinary batches are written too.
    pub(crate) fn wanted_for_trial(&self, queues: &Queues) -> Option<usize> {
        let lanes = &queues.lanes;
        self.health().is_trials_only.then(|| {
            // After a restart the server delivers the messages first that were failing before it.
            let lookahead = if lanes.ends_with_redelivery() && !self.series.is_shared {
                usize::MAX
            } else {
                self.series.lookahead
            };
            lookahead.saturating_sub(lanes.len())
        })
    }

    /// Shrinks the read-ahead after a handover, since other daemons can store those messages.
    pub(crate) const fn reset_lookahead(&mut self) {
        self.series.lookahead = 1;
        self.series.is_shared = true;
    }

    /// Returns the time at which a trial can become due.
    pub(crate) fn wake_times(&self) -> impl Iterator<Item = Instant> {
        let next_trial = self.circuit.next_trial();
        next_trial.into_iter().chain([self.series.next_new_message])
    }

    /// Returns whether the waiting records can only be decided if another message comes. Records
    /// whose partition is down count only if their wait `has_limit`.
    pub(crate) fn needs_witness(&self, queues: &Queues, is_ack_all: bool, has_limit: bool) -> bool {
        if !queues.lanes.is_empty() {
            return self.wanted_for_trial(queues).is_some_and(|more| more > 0);
        }
        let undecided = || {
            queues
                .failed()
                .filter(|retry| has_limit || !waits_for_partition(retry))
        };
        let successes = self.health().successes;
        // Where one acknowledgement settles many messages, each witness stays unsettled behind the
        // waiting record, so none must be wasted.
        let is_unused = |retry: &PendingRetry| {
            retry.history.awaits == Awaits::Witness && retry.history.has_seen_success(successes)
        };
        let has_unused_witness = is_ack_all && undecided().any(is_unused);
        undecided().next().is_some() && !has_unused_witness
    }

    /// Sets the time of the next trial after a round.
    pub(crate) fn note_round(&mut self, round: RoundResult, now: Instant) -> FollowUp {
        self.restart_after_success(now);
        if !round.has_failed {
            if round.was_trial {
                self.circuit.close();
            }
            return FollowUp::default();
        }
        let postpones_handover =
            !self.nothing_succeeds() || (!self.series.is_announced && self.health().seems_down);
        let (failures, last_error) = {
            let write_stats = self.write_stats.lock();
            (
                write_stats.failures_in_a_row,
                write_stats.last_error.clone(),
            )
        };
        let seems_down = failures >= OUTAGE_THRESHOLD;
        self.pause_trials(round.was_trial, now);
        let series = &mut self.series;
        if round.was_trial && seems_down {
            let growth = if series.is_shared {
                SHARED_LOOKAHEAD_GROWTH
            } else {
                LOOKAHEAD_GROWTH
            };
            series.lookahead = series.lookahead.saturating_mul(growth);
        }
        series.next_new_message = now + self.context.delays.retry(failures / OUTAGE_THRESHOLD);
        if seems_down && !series.is_announced {
            series.is_announced = true;
            // Readiness gives the warning.
            info!(
                sink = self.sink_name,
                detail = last_error.as_deref(),
                "the sink is down, or these messages are wrong: jetsink tries single messages until one is stored"
            );
        }
        let needs_probe = seems_down && round.is_unclear && !self.is_probing;
        self.is_probing |= needs_probe;
        FollowUp {
            postpones_handover,
            needs_probe,
        }
    }

    /// Delays the next trial after a failed round.
    fn pause_trials(&mut self, was_trial: bool, now: Instant) {
        let backoff = |failures| self.context.delays.retry(failures);
        let is_first_failure = self.circuit.is_closed() && self.circuit.failures() == 0;
        if was_trial || is_first_failure {
            self.circuit.open(now, backoff);
        } else if !self.circuit.is_half_open() {
            // The batches that were in flight together are one failure.
            self.circuit
                .open_until(now + backoff(self.circuit.failures()));
        }
    }

    /// Notes the end of the probe that [`FollowUp::needs_probe`] asked for.
    pub(crate) const fn end_probe(&mut self) {
        self.is_probing = false;
    }

    /// Begins a new series of trials with the shortest delay, if the sink has stored something.
    fn restart_after_success(&mut self, now: Instant) {
        let successes = self.health().successes;
        if successes == self.series.successes {
            return;
        }
        if self.series.is_announced {
            info!(
                sink = self.sink_name,
                "the sink works again: it has stored a message"
            );
        }
        self.series = TrialSeries::new(successes, now);
        self.circuit.reset_backoff();
        self.allow_trial();
    }

    /// Ends the pause before the next trial.
    const fn allow_trial(&mut self) {
        if !self.circuit.is_half_open() {
            self.circuit.close();
        }
    }

    /// Returns the records that failed only because the sink was down to their lanes, after a probe
    /// has passed. They go before all newer messages, so an outage does not change the order.
    pub(crate) fn retry_after_hold(&mut self, queues: &mut Queues, now: Instant) {
        self.allow_trial();
        if !self.health().is_trials_only {
            return_to_lanes(queues, now, |retry| retry.due <= now);
        }
    }

    /// Takes the records that are due and have a reason for another try, as the work of
    /// `max_rounds` rounds at the most. Records that never failed while others were stored go back
    /// to their lanes instead.
    pub(crate) fn take_retries(
        &self,
        queues: &mut Queues,
        max_rounds: usize,
        now: Instant,
    ) -> Vec<Vec<Work>> {
        let mut rounds = Vec::new();
        if queues.retries.is_empty() || !queues.suspects.is_empty() {
            return rounds;
        }
        let health = self.health();
        let is_ready =
            |retry: &PendingRetry| retry.due <= now && has_reason_to_retry(&retry.history, health);
        if !health.is_trials_only {
            return_to_lanes(queues, now, is_ready);
        }
        let is_wanted = |retry: &PendingRetry| {
            is_ready(retry) && (!health.is_trials_only || waits_for_partition(retry))
        };
        let batch_class = |retry: &PendingRetry| {
            (
                retry.history.max_batch_size,
                retry.history.is_throttled_alone(),
            )
        };
        while rounds.len() < max_rounds
            && let Some(first) = queues.retries.iter().find(|retry| is_wanted(retry))
        {
            let wanted = batch_class(first);
            let size = first
                .history
                .max_batch_size
                .saturating_mul(MAX_WRITES_PER_ROUND);
            let size = size.min(queues.lanes.batch_size());
            let work = queues
                .retries
                .extract_if(.., |retry| is_wanted(retry) && batch_class(retry) == wanted);
            rounds.push(work.take(size).map(Work::from).collect());
        }
        rounds
    }

    /// Takes the messages of a trial, if one is due and a round `may_start`.
    pub(crate) fn take_trial(
        &mut self,
        queues: &mut Queues,
        may_start: bool,
        now: Instant,
    ) -> Option<Vec<Work>> {
        let health = self.health();
        if queues.retries.is_empty() && !health.is_trials_only {
            return None;
        }
        self.restart_after_success(now);
        let has_new_message = health.is_trials_only && !queues.lanes.is_empty();
        let is_due = self.circuit.next_trial().is_none_or(|due| due <= now)
            || (has_new_message && self.series.next_new_message <= now);
        if !is_due || self.circuit.is_half_open() || !may_start {
            return None;
        }
        // A message that perhaps crashes jetsink is written alone, after those before it.
        if !queues.suspects.is_empty() && queues.lanes.is_empty() {
            return None;
        }
        let take_new = |queues: &mut Queues, end| {
            has_new_message
                .then(|| queues.lanes.take_one(end))
                .flatten()
        };
        let width = trial_width(queues.retries.iter().map(|retry| &retry.history));
        let oldest = self
            .take_waiting(queues, now, |retry| retry.record.identity())
            .or_else(|| take_new(queues, LaneEnd::Oldest));
        let take_other = |queues: &mut Queues| {
            self.take_waiting(queues, now, |retry| {
                (retry.tried_alone_at(), Reverse(retry.record.identity()))
            })
        };
        let mut work = Vec::from_iter(oldest);
        if has_new_message && queues.keeps_key_order() {
            // Keys are known only after the checks, so the round chooses.
            work.extend(take_other(queues));
            work.extend(queues.lanes.take_if(|_| true));
        } else {
            // The newest message has the least in common with the oldest one.
            work.extend(take_new(queues, LaneEnd::Newest).or_else(|| take_other(queues)));
            work.extend((1..width).map_while(|_| take_new(queues, LaneEnd::Newest)));
        }
        if work.is_empty() {
            return None;
        }
        self.circuit.begin_trial_now();
        Some(work)
    }

    /// Takes the record with the lowest `key` among the due records that get no ordinary retry.
    fn take_waiting<Key: Ord>(
        &self,
        queues: &mut Queues,
        now: Instant,
        key: impl Fn(&PendingRetry) -> Key,
    ) -> Option<Work> {
        let health = self.health();
        let candidates = queues.retries.iter().enumerate().filter(|(_, retry)| {
            retry.due <= now
                && !waits_for_partition(retry)
                && (health.is_trials_only || !has_reason_to_retry(&retry.history, health))
        });
        let (index, _) = candidates.min_by_key(|(_, retry)| key(retry))?;
        Some(queues.retries.remove(index).into())
    }
}

/// Returns how many untried messages a trial takes beside these waiting ones. A refusal comes
/// quickly, and often from a sink that works, so each refused trial searches further for a good
/// message.
pub(crate) fn trial_width<'a>(waiting: impl Iterator<Item = &'a RetryHistory>) -> usize {
    let refusals = waiting
        .filter(|history| history.was_refused)
        .map(|history| history.failures)
        .max();
    TRIAL_GROWTH
        .saturating_pow(refusals.unwrap_or(0).saturating_sub(1))
        .min(MAX_WRITES_PER_ROUND)
}

/// Returns each record to its position in the order, if it `is_ready` and nothing suggests that it
/// is the cause of its failures.
fn return_to_lanes(queues: &mut Queues, now: Instant, is_ready: impl Fn(&PendingRetry) -> bool) {
    let returning = queues.retries.extract_if(.., |retry| {
        is_ready(retry)
            && retry.history.failures_among_successes == 0
            && !waits_for_partition(retry)
    });
    queues
        .lanes
        .put_first(returning.map(Work::from).collect(), now);
}

/// Returns whether the record gets an ordinary retry. Otherwise another failure would show nothing
/// new, and the record waits for a witness or a trial.
fn has_reason_to_retry(history: &RetryHistory, health: SinkHealth) -> bool {
    if history.was_refused {
        // Until its wait ends, a refused record takes part only in trials.
        return false;
    }
    history.cause() == Some(RetryCause::PartitionDown)
        || history.awaits == Awaits::Delay
        || history.has_seen_success(health.successes)
        || (history.failures == 1 && !health.is_trials_only)
}

fn waits_for_partition(retry: &PendingRetry) -> bool {
    retry.history.cause() == Some(RetryCause::PartitionDown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_retry_needs_a_stored_message() {
        for (failures, successes, is_trials_only, expected) in [
            (1, 0, false, true),
            (1, 0, true, false),
            (2, 0, false, false),
            (2, 1, false, true),
            (2, 1, true, true),
        ] {
            let mut history = RetryHistory::default();
            for _ in 0..failures {
                history.note_failure(RetryCause::Unclear, true, 0, Instant::now());
            }
            let health = SinkHealth {
                successes,
                seems_down: is_trials_only,
                is_trials_only,
            };
            assert_eq!(
                has_reason_to_retry(&history, health),
                expected,
                "{failures} {health:?}"
            );
        }
    }
}
