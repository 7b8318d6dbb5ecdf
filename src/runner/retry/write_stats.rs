//! Statistics of the sink's recent writes. They tell an outage of the whole sink from a failing
//! destination or a bad message. They are only evidence: the caller decides whether a record is
//! retried or becomes a dead letter.
//!
//! A failure's cause is *unclear* if the error does not say whether the record or the sink is to
//! blame. Otherwise the sink is *busy*: it throttles, or says that it or one partition is down.
//!
//! A record fails *alone* if the sink is reachable and no other record can have caused the failure.
//! Until then its tries are *first tries*, which show how often a good message fails by chance.
//! Failing alone *counts* against a record if there is a witness: a message stored at the same
//! destination since the previous try. Once chance cannot explain its counted failures, the record
//! is *at fault*, and becomes a dead letter when its wait reaches `delivery.give_up_after`.

use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_disposition::{
    Destination, DestinationState, DestinationTracker, FailureScope, FirstTries, FirstTryStats,
    Ground, Observation, RetryCause, RetryHistory, RetryRules, Symptom,
};
use tokio::time::Instant;

/// After this many failed writes of new messages in a row, jetsink suspects the sink.
pub(crate) const OUTAGE_THRESHOLD: u32 = 3;
/// A shorter time without a stored message can be a run of bad messages, so it is no total outage.
const MIN_OUTAGE: Duration = Duration::from_secs(5);
/// How long jetsink remembers that the sink has said "down" for some messages only.
const PARTLY_DOWN_LIFETIME: Duration = Duration::from_secs(60);

/// The statistics of one sink. The rounds update them, and the loop reads them to plan retries.
#[derive(Debug)]
pub(crate) struct WriteStats {
    /// Writes that stored something.
    pub(crate) successes: u64,
    /// When the last of them ended, or the runner began.
    pub(crate) last_success: Instant,
    /// The latest time at which one of them began.
    pub(crate) success_began: Option<Instant>,
    /// Failed writes of new messages since the last success. A sink that says it is down adds
    /// [`OUTAGE_THRESHOLD`] at once.
    pub(crate) failures_in_a_row: u32,
    /// The last of these errors.
    pub(crate) last_error: Option<Detail>,
    /// That error was a refusal, or a missing parent whose wait has a limit, so the sink is not down.
    pub(crate) is_last_error_clear: bool,
    /// The first tries that were stored or had an unclear error: the baseline for such errors.
    pub(crate) unclear_stats: FirstTryStats,
    /// The first tries with any result: the baseline for busy failures and for destinations.
    pub(crate) availability_stats: FirstTryStats,
    /// The destinations whose last try has failed.
    pub(crate) destinations: DestinationTracker,
    pub(crate) limit_reached: LimitReached,
    /// Set when a redelivered message fails individually the first time that this process writes
    /// it. Cleared when a redelivered message is stored.
    pub(super) redeliveries_fail: bool,
    /// Since when the whole sink has seemed down.
    outage_began: Option<Instant>,
    /// When a message last got "down" again although others had been stored.
    partly_down_at: Option<Instant>,
}

/// One reading of the statistics, so that no round changes them in the middle of a decision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SinkHealth {
    /// The number of writes that stored something.
    pub(super) successes: u64,
    /// Whether so many new messages have failed in a row that jetsink suspects the sink.
    pub(crate) seems_down: bool,
    /// Whether only single messages are written to test the sink. With `delivery.strict`, the first
    /// failed record is retried instead.
    pub(crate) is_trials_only: bool,
}

/// What `delivery.give_up_after` has done since the start or the last total outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitReached {
    No,
    /// The limit has caused a dead letter since the loop last checked.
    JustNow,
    /// The loop found the limit reached while waiting records filled the memory and paused the
    /// pulls. From now on, it dead-letters records that are at fault whenever the memory is full.
    DuringPause,
}

/// One failure of one record, as its write shows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordFailure {
    pub(crate) cause: RetryCause,
    pub(crate) destination: Destination,
    /// `Shared` if several records failed together, without a separate result for each.
    pub(crate) scope: FailureScope,
    /// False if the record got "down", and the probe has failed too.
    pub(crate) is_reachable: bool,
    /// All destinations throttle, so throttling says nothing against this one.
    pub(crate) all_throttle: bool,
}

impl WriteStats {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            successes: 0,
            last_success: now,
            success_began: None,
            failures_in_a_row: 0,
            last_error: None,
            is_last_error_clear: false,
            unclear_stats: FirstTryStats::default(),
            availability_stats: FirstTryStats::default(),
            destinations: DestinationTracker::new(now),
            limit_reached: LimitReached::No,
            redeliveries_fail: false,
            outage_began: None,
            partly_down_at: None,
        }
    }

    pub(super) const fn health(&self, strict: bool) -> SinkHealth {
        let seems_down = self.failures_in_a_row >= OUTAGE_THRESHOLD;
        SinkHealth {
            successes: self.successes,
            seems_down,
            is_trials_only: seems_down && !strict,
        }
    }

    /// Adds one write, with its first tries that were stored or had an unclear error. The caller
    /// updates `availability_stats`, which also needs the busy tries.
    pub(crate) fn add(&mut self, unclear_tries: &FirstTries, has_stored: bool) {
        self.unclear_stats.observe(unclear_tries);
        if !has_stored {
            return;
        }
        self.successes += 1;
        self.last_success = Instant::now();
        self.failures_in_a_row = 0;
        self.last_error = None;
        let outage_began = self.outage_began.take();
        if outage_began.is_some_and(|began| began.elapsed() >= MIN_OUTAGE) {
            // After a total outage, every wait for `delivery.give_up_after` starts again.
            self.destinations.restart_clock(self.last_success);
            self.limit_reached = LimitReached::No;
        }
    }

    /// Returns whether a redelivered message has probably been waiting before a restart: such
    /// messages fail, and the sink has stored others. Thousands of them can come before the first
    /// new one.
    pub(crate) const fn probably_failed_before_restart(&self, deliveries: u64) -> bool {
        deliveries > 1 && self.redeliveries_fail_despite_successes()
    }

    pub(crate) const fn redeliveries_fail_despite_successes(&self) -> bool {
        self.redeliveries_fail && self.successes > 0
    }

    /// Returns how much a new message's failure adds to `failures_in_a_row`, if its write stored
    /// nothing.
    pub(crate) fn weight_of(&self, cause: RetryCause, now: Instant) -> u32 {
        let is_partly_down = self
            .partly_down_at
            .is_some_and(|time| now.duration_since(time) < PARTLY_DOWN_LIFETIME);
        match cause {
            RetryCause::PartitionDown => 0,
            RetryCause::SinkDown if !is_partly_down => OUTAGE_THRESHOLD,
            RetryCause::SinkDown | RetryCause::Unclear | RetryCause::Throttled => 1,
        }
    }

    /// Adds the weight of a write that stored nothing.
    pub(crate) fn add_failed_write(&mut self, weight: u32, now: Instant) {
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(weight);
        if self.failures_in_a_row >= OUTAGE_THRESHOLD {
            self.note_outage(now);
        }
    }

    /// Notes that the whole sink seems down, until it stores a message.
    pub(crate) fn note_outage(&mut self, now: Instant) {
        self.outage_began.get_or_insert(now);
    }

    /// Returns whether the whole sink has seemed down since it last stored a message.
    pub(crate) const fn has_outage(&self) -> bool {
        self.outage_began.is_some()
    }

    /// Adds a failure to the record's history and to that of its destination. Returns the facts for
    /// the caller's decision: chiefly whether the failure counts against the record, whether its
    /// destination is failing, and the earliest time from which a wait is measured (`clock_start`).
    pub(crate) fn note_failure(
        &mut self,
        history: &mut RetryHistory,
        failure: RecordFailure,
        rules: &RetryRules,
        now: Instant,
    ) -> Observation {
        let RecordFailure {
            cause, destination, ..
        } = failure;
        let others_pass = history.has_seen_success(self.successes);
        let is_shared = matches!(failure.scope, FailureScope::Shared(_));
        // A partition that is down fails each of its records, whatever else is in the batch.
        let is_alone = failure.is_reachable && (!is_shared || cause == RetryCause::PartitionDown);
        history.note_failure(cause, is_alone, self.successes, now);
        if is_alone && others_pass && cause == RetryCause::SinkDown {
            self.partly_down_at = Some(now);
        }
        let mut is_counted = false;
        let mut destination_state = self.destinations.state(destination);
        // In strict order no message overtakes the failed record, so there is no witness.
        if is_alone && !rules.strict {
            is_counted = self.count_against_record(history, failure, rules);
            let symptom = if cause == RetryCause::Unclear {
                Symptom::Unclear
            } else {
                Symptom::Busy
            };
            let affects_all = failure.all_throttle && cause == RetryCause::Throttled;
            destination_state = self.note_symptom(destination, symptom, affects_all, rules, now);
        }
        Observation {
            now,
            clock_start: self.destinations.clock_start(),
            scope: failure.scope,
            others_pass,
            is_reachable: failure.is_reachable,
            is_counted,
            destination: destination_state,
        }
    }

    /// Adds the failure to the evidence against the record if it has a witness, and returns whether
    /// it was added. Busy failures are separate evidence, kept only if their wait has a limit.
    fn count_against_record(
        &mut self,
        history: &mut RetryHistory,
        failure: RecordFailure,
        rules: &RetryRules,
    ) -> bool {
        if failure.cause == RetryCause::Unclear {
            self.unclear_stats
                .assess(&mut history.evidence, failure.destination)
        } else {
            rules.limit(Ground::Busy).is_some()
                && self
                    .availability_stats
                    .assess(&mut history.busy_evidence, failure.destination)
        }
    }

    /// Notes that a destination has not stored a message. `affects_all`: all other destinations
    /// throttle too.
    pub(crate) fn note_symptom(
        &mut self,
        destination: Destination,
        symptom: Symptom,
        affects_all: bool,
        rules: &RetryRules,
        now: Instant,
    ) -> DestinationState {
        if affects_all {
            // Its wait and its evidence start again with this failure.
            self.destinations.forget(destination);
        }
        self.destinations.note_failure(
            destination,
            symptom,
            &mut self.availability_stats,
            rules,
            now,
        )
    }

    /// Notes a dead letter that `delivery.give_up_after` has made.
    pub(crate) fn note_limit_reached(&mut self) {
        if self.limit_reached == LimitReached::No {
            self.limit_reached = LimitReached::JustNow;
        }
    }
}
