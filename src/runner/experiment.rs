//! When failed messages are tried again (docs/internals/guarantees.md#blame).
//!
//! A failed message is tried again once. Each further try waits until the sink has stored something else: only then can it tell
//! anything about the message. While nothing is stored, trials find out whether the sink works: the oldest message and one
//! other, with growing delays. When new messages fail too, the flow is narrowed to these trials.

use std::cmp::Reverse;
use std::sync::Arc;

use tokio::time::Instant;
use tracing::{info, warn};

use super::attempts::Cause;
use super::blame::FAILURES_OF_AN_OUTAGE;
use super::hold::probe;
use super::lanes::End;
use super::round::{Purpose, RoundOutcome, Tried, Work};
use super::{Runner, TaskResult};
use crate::disposition::Fault;

/// The most writes in one round of records that are written in small batches.
const WRITES_OF_A_ROUND: usize = 32;

/// The trials since the last success.
#[derive(Debug)]
pub(super) struct Experiment {
    /// The successful writes of the sink when the experiment began.
    successes: u64,
    failed_trials: u32,
    is_trial_running: bool,
    is_probing: bool,
    /// When the next trial is due.
    next_trial: Instant,
    /// When a trial is due that has a message which has not failed yet. This comes sooner, so that a series of bad messages does
    /// not delay the good ones behind it for long.
    next_new_message: Instant,
    /// How many untried messages a narrowed flow holds. Each trial with an unclear failure doubles it, so that the newest message
    /// soon lies behind a long series of bad ones.
    lookahead: usize,
    /// The log has said that nothing succeeds.
    is_announced: bool,
}

impl Experiment {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            successes: 0,
            failed_trials: 0,
            is_trial_running: false,
            is_probing: false,
            next_trial: now,
            next_new_message: now,
            lookahead: 1,
            is_announced: false,
        }
    }

    /// Other daemons can store what this one would pull ahead.
    pub(super) const fn reset_lookahead(&mut self) {
        self.lookahead = 1;
    }

    /// When a trial can become due.
    pub(super) const fn wakes(&self) -> [Option<Instant>; 2] {
        [Some(self.next_trial), Some(self.next_new_message)]
    }
}

impl Tried {
    /// Whether the next try is worth more than the last one.
    fn has_reason_to_retry(&self, successes: u64, is_narrowed: bool) -> bool {
        self.history.cause() == Some(Cause::PartitionDown)
            || self.history.has_seen_success(successes)
            || (self.history.failures == 1 && !is_narrowed)
    }

    /// Whether nothing suggests that the record is the cause of its failures. It then goes back to its position in the order.
    fn is_above_suspicion(&self) -> bool {
        self.history.failures_among_successes == 0
            && self.history.cause() != Some(Cause::PartitionDown)
    }
}

impl Runner {
    fn successes(&self) -> u64 {
        self.core.track_record.lock().successes
    }

    fn seems_down(&self) -> bool {
        self.core.track_record.lock().failures_in_a_row >= FAILURES_OF_AN_OUTAGE
    }

    /// Whether only trials are written. A strict lane waits for its first record instead.
    pub(super) fn is_narrowed(&self) -> bool {
        !self.core.settings.strict && self.seems_down()
    }

    /// Whether messages wait here that another daemon can perhaps store.
    pub(super) fn nothing_succeeds(&self) -> bool {
        self.seems_down()
            || (self.experiment.failed_trials > 0 && self.experiment.successes == self.successes())
    }

    /// The text for readiness while new messages fail and none is stored.
    pub(super) fn outage(&self) -> Option<Arc<str>> {
        // The messages may have gone to other daemons.
        if !self.seems_down() || !self.has_failed_before() {
            return None;
        }
        self.core.track_record.lock().last_error.clone()
    }

    /// How many more messages the next trial wants to choose from. `None`: the flow is not narrowed.
    pub(super) fn wanted_for_trial(&self) -> Option<usize> {
        self.is_narrowed()
            .then(|| self.experiment.lookahead.saturating_sub(self.lanes.len()))
    }

    /// Whether a narrowed flow needs no further message now.
    pub(super) fn has_enough_for_trial(&self) -> bool {
        self.is_about_to_release()
            || self
                .wanted_for_trial()
                .is_some_and(|wanted| self.running > 0 || wanted == 0)
    }

    /// Whether waiting messages can only be decided if another message comes.
    pub(super) fn needs_witness(&self) -> bool {
        if self.running > 0 || !self.lanes.is_empty() {
            return false;
        }
        let successes = self.successes();
        let undecided = || {
            self.retries
                .iter()
                .filter(|tried| tried.history.cause() != Some(Cause::PartitionDown))
        };
        if self.core.settles_together() {
            // Each witness stays unsettled behind the waiting message, so none must be wasted.
            undecided().next().is_some()
                && !undecided().any(|tried| tried.history.has_seen_success(successes))
        } else {
            undecided().next().is_some()
        }
    }

    /// Sets the time of the next trial after a round.
    pub(super) fn note_round(&mut self, outcome: &RoundOutcome) {
        let now = Instant::now();
        self.restart_after_success(now);
        self.retry_rounds -= usize::from(outcome.purpose == Purpose::Retry);
        let was_trial = outcome.purpose == Purpose::Trial;
        self.experiment.is_trial_running &= !was_trial;
        if !outcome.failed || outcome.hold.is_some() {
            return;
        }
        if !self.nothing_succeeds() || !self.experiment.is_announced && self.seems_down() {
            self.next_release = Some(now + self.ack_wait);
        }
        let (failures, last_error) = {
            let track_record = self.core.track_record.lock();
            (
                track_record.failures_in_a_row,
                track_record.last_error.clone(),
            )
        };
        // A rehearsal is a success too, and then there is no error.
        let experiment = &mut self.experiment;
        experiment.failed_trials = experiment
            .failed_trials
            .saturating_add((was_trial && last_error.is_some()).into());
        if was_trial && outcome.is_unclear && failures >= FAILURES_OF_AN_OUTAGE {
            experiment.lookahead = experiment.lookahead.saturating_mul(2);
        }
        experiment.next_trial = now + self.core.delay(experiment.failed_trials + 1);
        experiment.next_new_message = now + self.core.delay(failures / FAILURES_OF_AN_OUTAGE);
        if failures >= FAILURES_OF_AN_OUTAGE
            && outcome.is_unclear
            && !std::mem::replace(&mut experiment.is_probing, true)
        {
            // Writes that time out can mean a sink that hangs, and then a hold is right.
            let core = Arc::clone(&self.core);
            self.questions
                .spawn(async move { TaskResult::ProbedOutage(probe(&core).await) });
        }
        if failures >= FAILURES_OF_AN_OUTAGE
            && !std::mem::replace(&mut experiment.is_announced, true)
        {
            warn!(
                sink = self.core.ports.sink.name(),
                detail = last_error.as_deref(),
                "the sink is down, or these messages are wrong: jetsink tries single messages until one is stored"
            );
        }
    }

    /// Holds if the sink cannot be reached. A passed probe changes nothing.
    pub(super) fn take_outage_probe(&mut self, probed: Result<(), Fault>) {
        self.experiment.is_probing = false;
        if let Err(fault) = probed
            && self.seems_down()
        {
            self.begin_hold(fault.detail());
        }
    }

    fn restart_after_success(&mut self, now: Instant) {
        let successes = self.successes();
        if successes == self.experiment.successes {
            return;
        }
        if self.experiment.is_announced {
            info!(
                sink = self.core.ports.sink.name(),
                "the sink works again: it has stored a message"
            );
        }
        let Experiment {
            is_trial_running,
            is_probing,
            ..
        } = self.experiment;
        self.experiment = Experiment {
            successes,
            is_trial_running,
            is_probing,
            ..Experiment::new(now)
        };
    }

    /// After a hold, every record that only met the outage gets its next try.
    pub(super) fn retry_after_hold(&mut self, now: Instant) {
        self.experiment.next_trial = now;
        if !self.is_narrowed() {
            let first = self
                .retries
                .extract_if(.., |tried| tried.is_above_suspicion() && tried.due <= now);
            self.lanes.put_first(first.map(Work::Again).collect(), now);
        }
    }

    /// Tries the waiting records that are due, if there is a reason to expect something from that.
    pub(super) fn start_retries(&mut self, now: Instant) {
        if self.retries.is_empty() || !self.suspects.is_empty() {
            return;
        }
        let (successes, is_narrowed) = (self.successes(), self.is_narrowed());
        let is_ready =
            |tried: &Tried| tried.due <= now && tried.has_reason_to_retry(successes, is_narrowed);
        if !is_narrowed {
            let first = self
                .retries
                .extract_if(.., |tried| is_ready(tried) && tried.is_above_suspicion());
            self.lanes.put_first(first.map(Work::Again).collect(), now);
        }
        // New messages keep half of the rounds, since the waiting ones can be slow to fail.
        let most = self.core.settings.max_in_flight_batches.div_ceil(2);
        while self.may_start_round() && self.retry_rounds < most {
            let is_wanted = |tried: &Tried| {
                is_ready(tried)
                    && (!is_narrowed || tried.history.cause() == Some(Cause::PartitionDown))
            };
            let Some(first) = self.retries.iter().find(|tried| is_wanted(tried)) else {
                break;
            };
            let kind = |tried: &Tried| {
                (
                    tried.history.largest_batch,
                    tried.history.is_throttled_alone(),
                )
            };
            let wanted = kind(first);
            let size = self.lanes.batch_size().min(
                first
                    .history
                    .largest_batch
                    .saturating_mul(WRITES_OF_A_ROUND),
            );
            let work = self
                .retries
                .extract_if(.., |tried| is_wanted(tried) && kind(tried) == wanted)
                .take(size);
            let work = work.map(Work::Again).collect();
            self.retry_rounds += 1;
            self.start_out_of_turn(work, Purpose::Retry);
        }
    }

    /// Starts a trial, if one is due.
    pub(super) fn start_trial(&mut self, now: Instant) {
        let is_narrowed = self.is_narrowed();
        if self.retries.is_empty() && !is_narrowed {
            return;
        }
        self.restart_after_success(now);
        let has_new_message = is_narrowed && !self.lanes.is_empty();
        let experiment = &self.experiment;
        let is_due =
            experiment.next_trial <= now || (has_new_message && experiment.next_new_message <= now);
        if !is_due || experiment.is_trial_running || !self.may_start_round() {
            return;
        }
        // A message that perhaps crashes jetsink is written alone, after those before it.
        if !self.suspects.is_empty() && self.lanes.is_empty() {
            return;
        }
        let oldest = self.take_waiting(now, |tried| tried.record.identity());
        let oldest = oldest.or_else(|| {
            has_new_message
                .then(|| self.lanes.take_one(End::Oldest))
                .flatten()
        });
        // The newest message has the least in common with the oldest one.
        let other = has_new_message
            .then(|| self.lanes.take_one(End::Newest))
            .flatten()
            .or_else(|| {
                self.take_waiting(now, |tried| {
                    let tried_alone_at = tried
                        .history
                        .last
                        .filter(|_| tried.history.largest_batch == 1 || tried.history.is_isolated);
                    (
                        tried_alone_at.map(|last| last.at),
                        Reverse(tried.record.identity()),
                    )
                })
            });
        let work: Vec<_> = oldest.into_iter().chain(other).collect();
        if !work.is_empty() {
            self.experiment.is_trial_running = true;
            self.start_out_of_turn(work, Purpose::Trial);
        }
    }

    /// Takes the record with the lowest `key` among those that only a trial can move.
    fn take_waiting<Key: Ord>(
        &mut self,
        now: Instant,
        key: impl Fn(&Tried) -> Key,
    ) -> Option<Work> {
        let (successes, is_narrowed) = (self.successes(), self.is_narrowed());
        let candidates = self.retries.iter().enumerate().filter(|(_, tried)| {
            tried.due <= now
                && tried.history.cause() != Some(Cause::PartitionDown)
                && (is_narrowed || !tried.has_reason_to_retry(successes, false))
        });
        let (index, _) = candidates.min_by_key(|(_, tried)| key(tried))?;
        Some(Work::Again(self.retries.remove(index)))
    }
}
