//! Lists the failed messages that wait for their next try, with their errors, so that readiness and
//! the log can name them. The messages themselves are in the retry queues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_disposition::{RetryCause, RetryHistory};
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

/// How long a message waits before readiness and the log name it. Most failures pass sooner.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// The most messages that readiness names, and that the log names at once.
const MAX_NAMED: usize = 10;
/// The numbers of failures from which a message is reported.
const NOTABLE_FAILURES: u32 = 2;
const NOTABLE_THROTTLES: u32 = 3;

/// Why one message waits.
#[derive(Debug)]
pub(super) struct RetryWait {
    since: Instant,
    error: Detail,
    cause: Option<RetryCause>,
    failures: u32,
    /// Whether the message has had a failure that no other message of its batch can have caused.
    has_failed_alone: bool,
    /// Whether the message waits because its destination, such as a table or URL, stores nothing.
    is_for_destination: bool,
    /// Whether `delivery.retry.limit` would count the message's failures.
    counts_attempts: bool,
    is_logged: bool,
}

/// The messages that have failed and are neither stored nor rejected yet.
#[derive(Debug, Default)]
pub(super) struct RetryWaits(BTreeMap<Identity, RetryWait>);

/// The waiting messages, as an operator sees them.
#[derive(Debug)]
pub(super) struct WaitingSummary {
    /// When the message that has waited longest failed first.
    pub(super) oldest: Option<Instant>,
    /// The text for readiness.
    pub(super) text: Option<Detail>,
    /// Whether messages wait for a partition, which readiness names by itself.
    pub(super) has_partition_down: bool,
    /// The messages that the log has not named yet.
    pub(super) unlogged: Vec<WaitLogEntry>,
}

/// A waiting message, for the log.
#[derive(Debug)]
pub(super) struct WaitLogEntry {
    pub(super) sequence: u64,
    pub(super) error: Detail,
    /// The message itself can be the cause, and not only its batch or its destination.
    pub(super) may_be_bad: bool,
    pub(super) counts_attempts: bool,
}

impl RetryWait {
    pub(super) fn new(history: &RetryHistory, error: Detail, now: Instant) -> Self {
        let since = history.last.map_or(now, |last| last.waiting_since);
        Self {
            since,
            error,
            cause: history.cause(),
            failures: history.failures,
            has_failed_alone: history.has_failed_alone(),
            is_for_destination: false,
            counts_attempts: history.cause() == Some(RetryCause::Unclear)
                && !history.lacks_parent
                && !history.was_refused,
            is_logged: false,
        }
    }

    /// Sets whether the message waits because its destination stores nothing.
    pub(super) const fn for_destination(mut self, is_for_destination: bool) -> Self {
        self.is_for_destination = is_for_destination;
        self
    }

    /// Returns whether an operator should know about the message.
    fn is_notable(&self, is_paused: bool, now: Instant) -> bool {
        let keeps_failing = match self.cause {
            Some(RetryCause::Unclear | RetryCause::SinkDown | RetryCause::Throttled)
                if self.is_for_destination =>
            {
                true
            }
            Some(RetryCause::Unclear | RetryCause::SinkDown) => self.failures >= NOTABLE_FAILURES,
            // At a rate limit a few messages are always throttled.
            Some(RetryCause::Throttled) => self.failures >= NOTABLE_THROTTLES || is_paused,
            // Readiness names the partition instead.
            Some(RetryCause::PartitionDown) | None => false,
        };
        keeps_failing && now.duration_since(self.since) >= REPORT_AFTER
    }
}

impl RetryWaits {
    pub(super) fn insert(&mut self, identity: Identity, wait: RetryWait) {
        // The advice in the log changes once the message has failed alone.
        let is_logged = self.0.get(&identity).is_some_and(|earlier| {
            earlier.is_logged && earlier.has_failed_alone == wait.has_failed_alone
        });
        self.0.insert(identity, RetryWait { is_logged, ..wait });
    }

    /// As [`insert`](Self::insert), for a message that was not sent. An earlier error stays.
    pub(super) fn insert_unsent(&mut self, identity: Identity, mut wait: RetryWait) {
        if let Some(earlier) = self.0.get(&identity).filter(|wait| wait.failures > 0) {
            wait.error = earlier.error.clone();
        }
        self.insert(identity, wait);
    }

    pub(super) fn remove(&mut self, identity: &Identity) {
        if !self.0.is_empty() {
            self.0.remove(identity);
        }
    }

    /// Returns whether the message has failed more than once, or waits for a destination that
    /// fails.
    pub(super) fn has_failed_again(&self, identity: &Identity) -> bool {
        self.0
            .get(identity)
            .is_some_and(|wait| wait.failures >= 2 || wait.is_for_destination)
    }

    /// The last error of a message.
    pub(super) fn error_of(&self, identity: &Identity) -> Option<Arc<str>> {
        self.0.get(identity).map(|wait| wait.error.as_str().into())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Summarizes the waiting messages. Each appears in [`WaitingSummary::unlogged`] only once.
    /// `is_paused` says that the destination has asked for a pause.
    pub(super) fn summarize(&mut self, is_paused: bool, now: Instant) -> WaitingSummary {
        let mut count = 0;
        let mut sequences = Vec::new();
        let mut first_error = None;
        let mut unlogged = Vec::new();
        for (identity, wait) in self
            .0
            .iter_mut()
            .filter(|(_, wait)| wait.is_notable(is_paused, now))
        {
            count += 1;
            if count > MAX_NAMED {
                continue;
            }
            sequences.push(identity.sequence.to_string());
            first_error.get_or_insert_with(|| wait.error.clone());
            if !wait.is_logged {
                wait.is_logged = true;
                unlogged.push(WaitLogEntry {
                    sequence: identity.sequence,
                    error: wait.error.clone(),
                    may_be_bad: wait.has_failed_alone && !wait.is_for_destination,
                    counts_attempts: wait.counts_attempts,
                });
            }
        }
        let more = if count > MAX_NAMED {
            format!(" and {} more", count - MAX_NAMED)
        } else {
            String::new()
        };
        let text = first_error.map(|error| {
            error.reworded(match sequences.as_slice() {
                [sequence] => format!("stream sequence {sequence} waits: {error}"),
                sequences => format!(
                    "stream sequences {}{more} wait; the cause for the first of them: {error}",
                    sequences.join(", ")
                ),
            })
        });
        WaitingSummary {
            oldest: self.0.values().map(|wait| wait.since).min(),
            text,
            has_partition_down: self
                .0
                .values()
                .any(|wait| wait.cause == Some(RetryCause::PartitionDown)),
            unlogged,
        }
    }
}
