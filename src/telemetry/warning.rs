//! What an operator should look at although the daemon is ready.

use std::time::Duration;

use super::health::Health;
use super::history::{EVERY, Sample, since};
use super::labels::StreamLimit;
use super::metrics::Metrics;
use crate::closed_set::closed_set;
use crate::text::counted;

closed_set! {
    /// A warning. The texts are lines of `/readyz?verbose` and labels of `jetsink_warning`, so they never change once released. The first one
    /// that stands is in the first sentence of `/status`.
    pub enum Warning {
        /// An interest stream discards published messages, since no consumer wants them.
        PublishesVanish = "publishes_vanish",
        /// The server gave up on messages, and their bodies are gone.
        MessagesLost = "messages_lost",
        /// The stream removed messages before they were delivered.
        RemovedUnread = "removed_unread",
        /// The stream removed messages after they were delivered, before they were settled.
        DeletedInFlight = "deleted_in_flight",
        /// A limit of the stream or of its account is nearly reached.
        LimitFill = "limit_fill",
        /// A limit of the dead-letter stream is nearly reached.
        DeadLettersFill = "dead_letters_fill",
        /// A work queue keeps messages that exceeded `max_deliver`.
        MessagesExhausted = "messages_exhausted",
        /// The stream keeps its first message, although this durable has settled it.
        FirstSequenceStands = "first_sequence_stands",
        /// Many messages are rejected.
        ManyRejected = "many_rejected",
        /// More messages arrive than the sink stores.
        FallsBehind = "falls_behind",
        /// Somebody paused the durable.
        DurablePaused = "durable_paused",
        /// Somebody reset the durable.
        DurableReset = "durable_reset",
        /// The state of stream and durable cannot be read.
        StreamUnseen = "stream_unseen",
    }
}

/// How long something that happened once is news.
const NEWS: Duration = Duration::from_secs(3600);
/// Rejections are counted over this time.
const LATELY: Duration = Duration::from_secs(600);
/// The share of a limit.
const NEARLY_FULL: f64 = 0.8;
/// Fewer rejections are no storm.
const FEW_REJECTED: u64 = 10;

impl Warning {
    /// What an operator can do. docs/guides/troubleshooting.md has the same words and more.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::PublishesVanish => {
                "Create the missing consumer, or change the filter of the durable."
            }
            Self::MessagesLost => "Find them with jetsink dlq ls, and set max_deliver = -1.",
            Self::RemovedUnread | Self::DeletedInFlight => {
                "Look for them in the sink. If they are missing, raise the limits of the stream."
            }
            Self::LimitFill => "Raise the limit, or find out why the messages stay.",
            Self::DeadLettersFill => {
                "Discard the dead letters that nobody needs, or raise the limit."
            }
            Self::MessagesExhausted => "Set dead_letter.remove_exhausted, or delete them.",
            Self::FirstSequenceStands => {
                "Find the consumer that has not settled it: nats consumer report STREAM."
            }
            Self::ManyRejected => "Run jetsink dlq stats, then correct the producer or the checks.",
            Self::FallsBehind => "Find out what is slow: the sink, the checks or max_ack_pending.",
            Self::DurablePaused => {
                "Run nats consumer resume STREAM DURABLE when the pause has served its purpose."
            }
            Self::DurableReset => {
                "Nothing, if it was on purpose. The sink recognises repeated messages."
            }
            Self::StreamUnseen => "Grant the permission that the line names.",
        }
    }

    /// How long the warning stands after the last look that found it. Looks repeat after `every`.
    #[must_use]
    pub const fn lasts(self, every: Duration) -> Duration {
        match self {
            Self::PublishesVanish
            | Self::RemovedUnread
            | Self::DeletedInFlight
            | Self::DurableReset
            | Self::StreamUnseen => NEWS,
            Self::MessagesLost
            | Self::LimitFill
            | Self::DeadLettersFill
            | Self::MessagesExhausted
            | Self::FirstSequenceStands
            | Self::ManyRejected
            | Self::FallsBehind
            | Self::DurablePaused => every.saturating_mul(3),
        }
    }
}

/// Finds what the metrics of the last hour show. Others find the rest and tell [`Health`].
pub(super) fn look(metrics: &Metrics, samples: &[Sample], health: &Health) {
    let now = Sample::now(metrics);
    let found = [
        (Warning::MessagesLost, lost(&now, samples)),
        (Warning::DeadLettersFill, dead_letters_fill(metrics)),
        (Warning::MessagesExhausted, exhausted(metrics)),
        (Warning::ManyRejected, many_rejected(&now, samples)),
        (Warning::FallsBehind, falls_behind(&now, samples)),
    ];
    for (warning, text) in found {
        match text {
            Some(text) => health.warn(warning, text, warning.lasts(EVERY)),
            None => health.end_warning(warning),
        }
    }
}

fn lost(now: &Sample, samples: &[Sample]) -> Option<String> {
    let lost = now.lost - since(samples, NEWS)?.lost;
    (lost > 0).then(|| {
        format!(
            "in the last hour the server gave up on {} whose bodies are gone",
            counted(lost, "message")
        )
    })
}

fn dead_letters_fill(metrics: &Metrics) -> Option<String> {
    let limits = [
        StreamLimit::DeadLetterMessages,
        StreamLimit::DeadLetterBytes,
    ];
    let most = limits
        .into_iter()
        .map(|limit| metrics.stream_limit_fill.value(limit))
        .fold(0.0, f64::max);
    (most >= NEARLY_FULL).then(|| format!("the dead-letter stream is {:.0} % full", most * 100.0))
}

fn exhausted(metrics: &Metrics) -> Option<String> {
    let count = u64::try_from(metrics.exhausted_messages.value())
        .ok()
        .filter(|count| *count > 0)?;
    Some(format!(
        "the work queue keeps {} that exceeded max_deliver",
        counted(count, "message")
    ))
}

fn many_rejected(now: &Sample, samples: &[Sample]) -> Option<String> {
    let before = since(samples, LATELY)?;
    let (rejected, stored) = (
        now.all_rejected() - before.all_rejected(),
        now.stored - before.stored,
    );
    // More than one in a hundred.
    let is_storm = rejected >= FEW_REJECTED && rejected.saturating_mul(100) > rejected + stored;
    is_storm.then(|| {
        format!(
            "{} were rejected in the last ten minutes, {stored} were stored",
            counted(rejected, "message")
        )
    })
}

/// The backlog is more than ten seconds of work, and has grown for half a minute.
fn falls_behind(now: &Sample, samples: &[Sample]) -> Option<String> {
    let last = samples.last_chunk::<4>()?;
    let [first, .., newest] = last;
    let stored = now.stored - first.stored;
    let grows = last.is_sorted_by(|before, after| before.waiting < after.waiting)
        && newest.waiting <= now.waiting;
    let seconds = now.at.duration_since(first.at).as_secs().max(1);
    let is_much = now.waiting.saturating_mul(seconds) > stored.saturating_mul(10);
    (grows && is_much && stored > 0).then(|| {
        format!(
            "{} wait, {} more than {seconds} s ago; the sink stored {stored} meanwhile",
            now.waiting,
            now.waiting - first.waiting
        )
    })
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backlog_that_grows_is_named_and_a_burst_is_not() {
        let metrics = Metrics::new().unwrap();
        let mut samples = Vec::new();
        for (waiting, warns) in [
            (10_000, false),
            (20_000, false),
            (30_000, false),
            (40_000, true),
        ] {
            metrics.consumer_pending.set(waiting);
            metrics.messages_committed.add(1_000_u64);
            samples.push(Sample::now(&metrics));
            let found = falls_behind(&Sample::now(&metrics), &samples);
            assert_eq!(found.is_some(), warns, "{waiting}: {found:?}");
            advance(EVERY).await;
        }
        metrics.consumer_pending.set(9_000);
        assert_eq!(
            falls_behind(&Sample::now(&metrics), &samples),
            None,
            "it has fallen since the last sample"
        );
    }

    #[tokio::test]
    async fn a_few_rejected_messages_are_no_storm() {
        let metrics = Metrics::new().unwrap();
        let samples = [Sample::now(&metrics)];
        let reject = |count: usize| {
            let reason = (
                crate::reason::Stage::Size,
                crate::reason::ReasonCode::PayloadTooLarge,
            );
            (0..count).for_each(|_| metrics.messages_rejected.increment(reason));
            many_rejected(&Sample::now(&metrics), &samples)
        };
        assert_eq!(reject(9), None);
        assert_eq!(
            reject(1).as_deref(),
            Some("10 messages were rejected in the last ten minutes, 0 were stored")
        );
        metrics.messages_committed.add(10_000_u64);
        assert_eq!(reject(1), None);
    }

    #[test]
    fn the_page_has_every_remedy() {
        let page = include_str!("../../docs/guides/troubleshooting.md").replace('`', "");
        for warning in Warning::ALL {
            let row = page
                .lines()
                .find(|line| line.starts_with(&format!("| {warning} |")))
                .unwrap();
            assert!(row.contains(warning.remedy()), "{warning}: {row}");
        }
    }
}
