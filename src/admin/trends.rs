//! Warnings that follow from the metrics of the last hour.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::text::counted;
use jetsink_diagnostics::{EVENT_LIFETIME, Warning};
use jetsink_telemetry::{Health, Metrics, StreamLimit};

use super::history::{History, SAMPLE_INTERVAL, Sample, sample_aged};

/// Rejections are counted over this time.
const REJECTION_WINDOW: Duration = Duration::from_secs(600);
/// The used share of a limit at which jetsink warns.
const NEARLY_FULL: f64 = 0.8;
const MIN_REJECTED_TO_WARN: u64 = 10;

/// Updates the warnings between requests, so that the age of a warning does not depend on when
/// somebody asked for the status. Never ends.
pub(super) async fn watch(metrics: Arc<Metrics>, history: Arc<History>, health: Health) {
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        history.read_samples(|samples| update_warnings(&metrics, samples, &health));
    }
}

/// Finds what the metrics of the last hour show. Others find the rest and tell [`Health`].
pub(super) fn update_warnings(metrics: &Metrics, samples: &[Sample], health: &Health) {
    let now = Sample::now(metrics);
    let found = [
        (Warning::MessagesLost, lost(&now, samples)),
        (Warning::DeadLettersFill, dead_letters_fill(metrics)),
        (Warning::MessagesExhausted, exhausted(metrics)),
        if health.is_watcher() {
            (Warning::ApplicationFails, many_failed(&now, samples))
        } else {
            (Warning::ManyRejected, many_rejected(&now, samples))
        },
        (Warning::FallsBehind, falls_behind(&now, samples)),
    ];
    for (warning, text) in found {
        match text {
            Some(text) => health.warn(warning, text, warning.lasts(SAMPLE_INTERVAL)),
            None => health.end_warning(warning),
        }
    }
}

fn lost(now: &Sample, samples: &[Sample]) -> Option<String> {
    let lost = now.lost - sample_aged(samples, EVENT_LIFETIME)?.lost;
    (lost > 0).then(|| {
        format!(
            "in the last hour the server gave up on {} whose payloads are gone",
            counted(lost, "message")
        )
    })
}

fn dead_letters_fill(metrics: &Metrics) -> Option<String> {
    let limits = [
        StreamLimit::DeadLetterMessages,
        StreamLimit::DeadLetterBytes,
    ];
    let fill = limits
        .into_iter()
        .map(|limit| metrics.stream_limit_fill.value(limit))
        .fold(0.0, f64::max);
    (fill >= NEARLY_FULL).then(|| format!("the dead-letter stream is {:.0} % full", fill * 100.0))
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

/// A watcher sees only the failures, so it cannot know their share.
fn many_failed(now: &Sample, samples: &[Sample]) -> Option<String> {
    let failed = now.all_rejected() - sample_aged(samples, REJECTION_WINDOW)?.all_rejected();
    (failed >= MIN_REJECTED_TO_WARN).then(|| {
        format!(
            "{} failed in the last ten minutes",
            counted(failed, "message")
        )
    })
}

fn many_rejected(now: &Sample, samples: &[Sample]) -> Option<String> {
    let before = sample_aged(samples, REJECTION_WINDOW)?;
    let (rejected, stored) = (
        now.all_rejected() - before.all_rejected(),
        now.stored - before.stored,
    );
    // More than one in a hundred.
    let is_storm =
        rejected >= MIN_REJECTED_TO_WARN && rejected.saturating_mul(100) > rejected + stored;
    is_storm.then(|| {
        format!(
            "{} were rejected in the last ten minutes, {stored} were stored",
            counted(rejected, "message")
        )
    })
}

/// The backlog is more than ten seconds of work, and has grown for half a minute.
fn falls_behind(now: &Sample, samples: &[Sample]) -> Option<String> {
    // Four samples span half a minute.
    let last = samples.last_chunk::<4>()?;
    let [first, .., newest] = last;
    let stored = now.stored - first.stored;
    let grows = last.is_sorted_by(|before, after| before.waiting < after.waiting)
        && newest.waiting <= now.waiting;
    let seconds = now.at.duration_since(first.at).as_secs().max(1);
    let is_much = now.waiting.saturating_mul(seconds) > stored.saturating_mul(10);
    (grows && is_much && stored > 0).then(|| {
        format!(
            "{} messages wait, {} more than {seconds} s ago; the sink stored {stored} meanwhile",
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
            advance(SAMPLE_INTERVAL).await;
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
                jetsink_base::reason::Stage::Size,
                jetsink_base::reason::ReasonCode::PayloadTooLarge,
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
}
