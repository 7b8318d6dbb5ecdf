//! Tells the operator which messages wait for their next try, and why: in readiness, in the log and in metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use super::Runner;
use super::attempts::{Cause, History};
use crate::envelope::Identity;

/// A message that has waited this long is named. Most failures pass sooner.
const NAMED_AFTER: Duration = Duration::from_secs(5);
/// The most messages that readiness names, and that the log names at once.
const MOST_NAMED: usize = 10;
/// How often the waiting messages are examined.
const REFRESH: Duration = Duration::from_millis(500);

/// Why one message waits.
#[derive(Debug)]
pub(super) struct Wait {
    since: Instant,
    error: Arc<str>,
    cause: Option<Cause>,
    failures: u32,
    is_logged: bool,
}

/// The messages that have failed and are neither stored nor rejected yet.
#[derive(Debug, Default)]
pub(super) struct Waiting(BTreeMap<Identity, Wait>);

/// What readiness says about the waiting messages.
#[derive(Debug)]
pub(super) struct WaitReport {
    text: Option<Arc<str>>,
    refreshed: Instant,
}

impl Wait {
    pub(super) fn new(history: &History, error: Arc<str>, now: Instant) -> Self {
        let since = history.last.map_or(now, |last| last.waiting_since);
        Self {
            since,
            error,
            cause: history.cause(),
            failures: history.failures,
            is_logged: false,
        }
    }

    /// Whether an operator should know about the message.
    fn is_notable(&self, is_paused: bool, now: Instant) -> bool {
        let keeps_failing = match self.cause {
            Some(Cause::Unclear | Cause::SinkDown) => self.failures >= 2,
            // At a rate limit a few messages are always throttled.
            Some(Cause::Throttled) => self.failures >= 3 || is_paused,
            // Readiness names the partition instead.
            Some(Cause::PartitionDown) | None => false,
        };
        keeps_failing && now.duration_since(self.since) >= NAMED_AFTER
    }
}

impl Waiting {
    pub(super) fn insert(&mut self, identity: Identity, wait: Wait) {
        let is_logged = self
            .0
            .get(&identity)
            .is_some_and(|earlier| earlier.is_logged);
        self.0.insert(identity, Wait { is_logged, ..wait });
    }

    pub(super) fn remove(&mut self, identity: &Identity) {
        if !self.0.is_empty() {
            self.0.remove(identity);
        }
    }

    /// Whether the message has failed more than once.
    pub(super) fn has_failed_again(&self, identity: &Identity) -> bool {
        self.0.get(identity).is_some_and(|wait| wait.failures >= 2)
    }

    /// The last error of a message.
    pub(super) fn error_of(&self, identity: &Identity) -> Option<Arc<str>> {
        self.0.get(identity).map(|wait| Arc::clone(&wait.error))
    }

    /// The text for readiness, and the messages that the log has not named yet.
    fn examine(&mut self, is_paused: bool, now: Instant) -> (Option<String>, Vec<(u64, Arc<str>)>) {
        let (mut count, mut sequences, mut first_error, mut unlogged) =
            (0, Vec::new(), None, Vec::new());
        for (identity, wait) in self
            .0
            .iter_mut()
            .filter(|(_, wait)| wait.is_notable(is_paused, now))
        {
            count += 1;
            if count > MOST_NAMED {
                continue;
            }
            sequences.push(identity.sequence.to_string());
            first_error.get_or_insert_with(|| Arc::clone(&wait.error));
            if !std::mem::replace(&mut wait.is_logged, true) {
                unlogged.push((identity.sequence, Arc::clone(&wait.error)));
            }
        }
        let more = if count > MOST_NAMED {
            format!(" and {} more", count - MOST_NAMED)
        } else {
            String::new()
        };
        let text = first_error.map(|error| match sequences.as_slice() {
            [sequence] => format!("stream sequence {sequence} waits: {error}"),
            sequences => format!(
                "stream sequences {}{more} wait; the first: {error}",
                sequences.join(", ")
            ),
        });
        (text, unlogged)
    }
}

impl WaitReport {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            text: None,
            refreshed: now,
        }
    }

    pub(super) fn text(&self) -> Option<Arc<str>> {
        self.text.clone()
    }
}

impl Runner {
    /// Updates readiness, log and metrics.
    pub(super) fn report_waiting(&mut self) {
        let (core, now) = (&self.core, Instant::now());
        let count = core.in_hand.with_waiting(|waiting| waiting.0.len());
        core.metrics.waiting_messages.set(count);
        let is_outdated = count == 0 && self.wait_report.text.is_some();
        if !is_outdated && now.duration_since(self.wait_report.refreshed) < REFRESH {
            return;
        }
        core.metrics.request_rate_limit.set(core.pacer.whole_rate());
        let is_paused = core.pacer.paused_until().is_some();
        let (oldest, (text, unlogged)) = core.in_hand.with_waiting(|waiting| {
            (
                waiting.0.values().map(|wait| wait.since).min(),
                waiting.examine(is_paused, now),
            )
        });
        core.metrics
            .waiting_age
            .set(oldest.map_or(0, |since| now.duration_since(since).as_secs()));
        // While the sink cannot be reached, every message waits for that one reason.
        let is_held = self.sink_down.is_some();
        self.wait_report = WaitReport {
            text: text.filter(|_| !is_held).map(Into::into),
            refreshed: now,
        };
        for (stream_sequence, error) in unlogged {
            warn!(
                stream_sequence,
                error = &*error,
                "the message waits: the sink has not stored it, and nothing shows yet that the message is to blame. To give up on it, \
                 list it in delivery.dead_letter_sequences and send SIGHUP"
            );
        }
    }
}
