//! The failures of one record that the sink has not stored yet. `next_step.rs` decides from this
//! history when the record is tried again, and in how large a batch.
//!
//! A record fails *alone* if it was the only record of its write, or the sink reported a separate
//! result for it. The failure of a whole batch says little about any of its records. An error is
//! *unclear* if it does not say whether the record or the sink is the cause, like a timeout.
//!
//! The parameter `successes` is the number of the sink's successful writes so far. If that number
//! grows between two failures of a record, the sink works for other records.

use tokio::time::Instant;

use super::absence::Absence;
use super::evidence::Evidence;
use super::fault::Fault;
use super::verdict::{Case, Ground, RetryRules};

/// How often one record has failed, and how.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetryHistory {
    pub failures: u32,
    /// The number of failures for which the sink had stored another record since the previous try.
    pub failures_among_successes: u32,
    /// Failures that count towards `delivery.retry.limit`.
    pub limited_attempts: u32,
    /// Which delay of `delivery.retry` comes next.
    pub backoff_step: u32,
    /// The latest failure. `None` until the record has failed or was held back.
    pub last: Option<LastFailure>,
    /// The evidence against the record from failures with an unclear error.
    pub evidence: Evidence,
    /// The evidence from tries that were throttled, or found the destination down.
    pub busy_evidence: Evidence,
    /// Whether chance cannot explain the failures, so that the record becomes a dead letter when
    /// its wait ends.
    pub is_at_fault: bool,
    /// The number of times that the record has failed alone, with any error.
    pub failures_alone: u8,
    /// Whether the record has failed alone with an unclear error, or with "down" although the sink
    /// can be reached.
    pub may_be_bad: bool,
    /// Whether any write of the record has failed with an unclear error.
    pub had_unclear_try: bool,
    /// The sink refused the record at its last try, but refuses so many records that the sink
    /// itself is the likelier cause.
    pub was_refused: bool,
    /// The record's parent row was missing at its last try.
    pub lacks_parent: bool,
    /// The last wait of the record for a repair, a parent or its key. It can have begun before the
    /// record's first failure, if the record shares it.
    pub wait: Option<Case>,
    /// The first of the unclear errors since the record last had another kind of error.
    pub unclear_since: Option<Instant>,
    /// The earliest time at which newer records of its key may be tried again.
    pub next_bypass: Option<Instant>,
    /// `None` unless the record is a delete whose last try has not found its document.
    pub absence: Option<Absence>,
    /// The largest batch in which the record can be written.
    pub max_batch_size: usize,
    /// The record shares its next write only with records for the same destination.
    pub is_split_by_destination: bool,
    pub awaits: Awaits,
}

/// The latest failure of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastFailure {
    pub(crate) cause: RetryCause,
    pub at: Instant,
    /// When the record began to wait.
    pub waiting_since: Instant,
    /// How many writes of the sink had succeeded by then.
    pub(crate) successes: u64,
}

/// The kinds of faults after which a record waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryCause {
    Unclear,
    Throttled,
    SinkDown,
    PartitionDown,
}

/// The event that the next try of a record waits for, besides its delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaits {
    /// The sink stores another message. Until then, a further failure would not show whether the
    /// record or the sink is the cause.
    Witness,
    /// Only the delay applies, for example because the record was not sent.
    Delay,
    /// The record's destination, which stores nothing at present, works again.
    Destination,
}

/// How likely a record is to fail again. Retries get only a share of the sink's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetryClass {
    /// Nothing suggests that the record will fail.
    New,
    /// It has failed alone, and other records were stored since.
    Repeated,
    /// It keeps failing while other records are stored.
    Persistent,
}

impl Default for RetryHistory {
    fn default() -> Self {
        Self {
            failures: 0,
            failures_among_successes: 0,
            limited_attempts: 0,
            backoff_step: 0,
            last: None,
            evidence: Evidence::default(),
            busy_evidence: Evidence::default(),
            is_at_fault: false,
            failures_alone: 0,
            may_be_bad: false,
            had_unclear_try: false,
            was_refused: false,
            lacks_parent: false,
            wait: None,
            unclear_since: None,
            next_bypass: None,
            absence: None,
            max_batch_size: usize::MAX,
            is_split_by_destination: false,
            awaits: Awaits::Witness,
        }
    }
}

impl RetryCause {
    pub const fn of(fault: &Fault) -> Self {
        if fault.is_throttling() {
            Self::Throttled
        } else if matches!(fault, Fault::SinkDown { .. }) {
            Self::SinkDown
        } else if matches!(fault, Fault::PlaceDown { .. }) {
            Self::PartitionDown
        } else {
            Self::Unclear
        }
    }
}

impl RetryHistory {
    pub fn cause(&self) -> Option<RetryCause> {
        self.last.map(|last| last.cause)
    }

    /// Returns whether the sink has stored something since the record's last failure.
    pub fn has_seen_success(&self, successes: u64) -> bool {
        self.last.is_some_and(|last| successes > last.successes)
    }

    /// Returns when the record's wait on this ground began, if it has had one.
    pub fn waits_since(&self, ground: Ground) -> Option<Instant> {
        let wait = self.wait.filter(|wait| wait.ground == ground)?;
        Some(wait.since)
    }

    /// Returns when the wait for the record's missing parent row ends, if that wait has a limit.
    pub fn parent_deadline(&self, rules: &RetryRules) -> Option<Instant> {
        let since = self.waits_since(Ground::MissingParent);
        rules.deadline(Ground::MissingParent, since.filter(|_| self.lacks_parent)?)
    }

    /// Returns what the record's own failures show. No wait counts before `clock_start`, except
    /// that of an orphan, since a run of orphans looks like an outage.
    pub fn case(&self, clock_start: Instant) -> Option<Case> {
        let last = self.last?;
        let since = last.waiting_since.max(clock_start);
        let (ground, since) = match last.cause {
            RetryCause::Unclear if self.lacks_parent => (Ground::Orphan, last.waiting_since),
            RetryCause::Unclear => (Ground::Message, since),
            RetryCause::Throttled | RetryCause::SinkDown | RetryCause::PartitionDown => {
                (Ground::Busy, since)
            }
        };
        Some(Case {
            ground,
            since,
            is_proven: self.is_at_fault,
        })
    }

    /// Returns since when the record has had only unclear errors, if it may be their cause.
    pub fn blocking_since(&self) -> Option<Instant> {
        let may_be_cause = self.has_failed_alone() && !self.lacks_parent;
        self.unclear_since.filter(|_| may_be_cause)
    }

    pub fn has_failed_since(&self, time: Instant) -> bool {
        self.last.is_some_and(|last| last.at >= time)
    }

    pub const fn has_failed_alone(&self) -> bool {
        self.failures_alone > 0
    }

    /// Whether the record has failed alone, and the sink has stored others since its first failure.
    pub fn has_failed_while_others_passed(&self, successes: u64) -> bool {
        self.has_failed_alone()
            && (self.failures_among_successes > 0 || self.has_seen_success(successes))
    }

    /// Whether the record keeps being throttled while others pass, as at a locked row. That says
    /// nothing about the rate.
    pub fn is_throttled_alone(&self) -> bool {
        self.cause() == Some(RetryCause::Throttled) && self.failures_among_successes >= 2
    }

    /// Returns the class of the record's next try.
    pub fn retry_class(&self, successes: u64) -> RetryClass {
        let is_persistent = self.failures_among_successes >= 2;
        // Failures in batches may be another record's fault. So after its first failure alone, even
        // a record with many failures gets a try as `Repeated`.
        let is_informative = !is_persistent || self.failures_alone == 1;
        if is_informative && self.has_failed_alone() && self.has_seen_success(successes) {
            RetryClass::Repeated
        } else if is_persistent {
            RetryClass::Persistent
        } else {
            RetryClass::New
        }
    }

    /// Adds a failure. `is_alone` means that the record failed alone while the sink was reachable.
    pub fn note_failure(
        &mut self,
        cause: RetryCause,
        is_alone: bool,
        successes: u64,
        now: Instant,
    ) {
        let others_pass = self.has_seen_success(successes);
        self.failures = self.failures.saturating_add(1);
        self.failures_among_successes = self
            .failures_among_successes
            .saturating_add(others_pass.into());
        self.last = Some(LastFailure {
            cause,
            at: now,
            waiting_since: self.last.map_or(now, |last| last.waiting_since),
            successes,
        });
        self.failures_alone = self.failures_alone.saturating_add(is_alone.into());
        self.unclear_since =
            (cause == RetryCause::Unclear).then(|| self.unclear_since.unwrap_or(now));
        self.absence = None;
        self.had_unclear_try |= cause == RetryCause::Unclear;
        self.may_be_bad |= is_alone && matches!(cause, RetryCause::Unclear | RetryCause::SinkDown);
    }

    /// Notes that the record was not sent. It waits from now on, but it has not failed.
    pub fn note_held_back(&mut self, successes: u64, now: Instant) {
        self.last.get_or_insert(LastFailure {
            cause: RetryCause::Throttled,
            at: now,
            waiting_since: now,
            successes,
        });
    }

    /// Whether the record has failed while its destination stored others.
    pub const fn has_own_evidence(&self) -> bool {
        self.evidence.counted() > 0 || self.busy_evidence.counted() > 0
    }

    /// Notes that the record's destination stores messages again. Unless there is evidence against
    /// the record itself, the outage explains its failures, and the record can join ordinary
    /// batches.
    pub fn note_recovery(&mut self) {
        self.awaits = Awaits::Delay;
        if !self.has_own_evidence() {
            self.failures_among_successes = 0;
            self.failures_alone = 0;
            self.max_batch_size = usize::MAX;
        }
    }
}
