//! A backfill: a pipeline that stops by itself when a range of the stream is settled.

mod range;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::range::Range;
use crate::base::clock::Timestamp;
use crate::diagnostics::NotReady;
use crate::message::envelope::Identity;
use crate::nats::{BoundConsumer, NatsError};
use crate::telemetry::{Health, Metrics};

/// How often a backfill checks whether it can still end.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of warnings in the summary. The log has all of them.
const MAX_WARNINGS: usize = 10;

/// Where a backfill ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// With the last message that the stream has at the start.
    End,
    /// With this stream sequence.
    Sequence(u64),
    /// With the last message that the stream stored before this time.
    Time(Timestamp),
}

/// How far a backfill has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Messages of the range are not settled.
    #[default]
    Incomplete,
    /// It has stopped at a rejected message, since there is no place for dead letters.
    NeedsDeadLetters,
    /// The range is settled, but the sink has not finished its last work, such as closing a file.
    SinkNotClosed,
    /// The range is settled, and the sink is closed.
    Complete,
}

/// The figures of a backfill, for this process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Report {
    pub(crate) outcome: Outcome,
    /// The stream sequence of the last message of the range. `None` if the range is empty.
    pub(crate) last: Option<u64>,
    /// About how many messages the range has.
    pub(crate) expected: Option<u64>,
    pub(crate) stored: u64,
    /// Messages that the transform skipped, and deletion markers.
    pub(crate) skipped: u64,
    pub(crate) dead_letters: u64,
    /// Messages after the range that arrived, and were given back.
    pub(crate) given_back: usize,
    /// The sink has refused messages beyond `delivery.give_up_after`, and stored none since.
    pub(crate) has_given_up: bool,
}

impl Report {
    pub(crate) const fn settled(&self) -> u64 {
        self.stored + self.skipped + self.dead_letters
    }
}

/// A backfill. The pipeline has one clone, and whoever shows the progress has another.
#[derive(Clone, Debug)]
pub(crate) struct Backfill {
    until: Until,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The range, and the metrics that count its messages. `None` before the first bind.
    progress: Option<(Range, Arc<Metrics>)>,
    outcome: Outcome,
    given_back: usize,
    has_given_up: bool,
    warnings: Vec<String>,
}

impl Backfill {
    pub(crate) fn new(until: Until) -> Self {
        Self {
            until,
            shared: Arc::default(),
        }
    }

    /// `None` until the durable is bound and the range is known.
    pub(crate) fn report(&self) -> Option<Report> {
        let shared = self.shared.lock();
        let (range, metrics) = shared.progress.as_ref()?;
        Some(Report {
            outcome: shared.outcome,
            last: range.last.map(|last| last.sequence),
            expected: range.messages,
            stored: metrics.messages_committed.value(),
            skipped: metrics.messages_skipped.value() + metrics.markers_acknowledged.value(),
            dead_letters: metrics.dead_letters_published.value(),
            given_back: shared.given_back,
            has_given_up: shared.has_given_up,
        })
    }

    /// Why the destination may not have what the user expects, even if the backfill is complete.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.shared.lock().warnings.clone()
    }

    pub(super) fn note_warning(&self, text: &str) {
        let warnings = &mut self.shared.lock().warnings;
        if warnings.len() < MAX_WARNINGS {
            warnings.push(text.to_owned());
        }
    }

    /// Fixes the range, and returns its last message. `None`: there is nothing to do.
    ///
    /// # Errors
    /// See [`Range::find`].
    pub(super) async fn begin(
        &self,
        bound: &BoundConsumer,
        metrics: &Arc<Metrics>,
    ) -> Result<Option<Identity>, NatsError> {
        let range = Range::find(bound, self.until).await?;
        if let Some(last) = range.last {
            info!(
                last_sequence = last.sequence,
                messages = range.messages,
                "the backfill begins"
            );
        }
        self.shared.lock().progress = Some((range, Arc::clone(metrics)));
        Ok(range.last)
    }

    /// Stops the pipeline at the first message that needs a dead letter and can never get one.
    pub(super) async fn stop_if_stuck(
        &self,
        health: &Health,
        stop: &CancellationToken,
    ) -> Infallible {
        let is_stuck = || {
            let mut reasons = health.reasons().into_iter();
            reasons.any(|(reason, _)| reason == NotReady::DeadLetterNotConfigured)
        };
        while !is_stuck() {
            sleep(HEALTH_CHECK_INTERVAL).await;
        }
        self.shared.lock().outcome = Outcome::NeedsDeadLetters;
        stop.cancel();
        std::future::pending().await
    }

    /// Notes that the server has confirmed the whole range.
    pub(super) fn note_settled(&self, given_back: usize) {
        let mut shared = self.shared.lock();
        shared.outcome = Outcome::SinkNotClosed;
        shared.given_back = given_back;
    }

    /// See [`Report::has_given_up`].
    pub(super) fn note_given_up(&self, warning: &str) {
        let mut shared = self.shared.lock();
        shared.has_given_up = true;
        shared.warnings.push(warning.to_owned());
    }

    /// Whether only closing the sink remains.
    pub(super) fn is_settled(&self) -> bool {
        self.shared.lock().outcome == Outcome::SinkNotClosed
    }

    /// Notes that the sink has finished its last work, after the range was settled.
    pub(super) fn note_complete(&self) {
        self.shared.lock().outcome = Outcome::Complete;
    }
}
