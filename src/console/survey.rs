//! Reads the dead letters of one filter in the background, newest first, and keeps their counts
//! and the newest rows. Pages show what is known so far, so none waits for a large stream, and the
//! memory does not depend on the stream's size.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_nats::StreamState;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::cause::cause;
use jetsink_operations::dead_letters::durables::CountsByDurable;
use jetsink_operations::dead_letters::frequent::FrequentValues;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::reader::newest_first;
use jetsink_operations::dead_letters::selection::LetterSelection;
use jetsink_operations::dead_letters::session::DlqSession;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::backend::Backend;
use super::pages::text::Row;
use super::params::Filter;
use super::timeline::Timeline;
use super::transcript::Recorder;

const MAX_SURVEYS: usize = 6;
const MAX_ROWS: usize = 1000;
/// Memory for the distinct reasons of a survey, and again for its causes and its subjects.
const COUNTS_BYTES: usize = 2 << 20;
/// How long a page waits for a new survey. A small stream is read by then.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// An unfinished survey that no page has shown for this long gives way to a new one.
const ABANDONED_AFTER: Duration = Duration::from_secs(3);
/// A filter such as `since=5m` selects other dead letters as time passes.
const OUTDATED_AFTER: Duration = Duration::from_secs(60);

/// What a survey has found so far.
pub(super) struct Findings {
    pub(super) letters: u64,
    pub(super) reasons: FrequentValues,
    pub(super) causes: FrequentValues,
    pub(super) subjects: FrequentValues,
    /// Such as `worker on ORDERS`, since durables of two streams can have the same name.
    pub(super) consumers: FrequentValues,
    pub(super) durables: CountsByDurable,
    pub(super) timeline: Timeline,
    /// The newest dead letters.
    pub(super) rows: Vec<Row>,
    /// Remarks about skipped messages, or the error that ended the survey. `None` while it runs.
    pub(super) ending: Option<Result<Vec<String>, String>>,
}

impl Findings {
    fn new() -> Self {
        Self {
            letters: 0,
            reasons: FrequentValues::within(COUNTS_BYTES),
            causes: FrequentValues::within(COUNTS_BYTES),
            subjects: FrequentValues::within(COUNTS_BYTES),
            consumers: FrequentValues::within(COUNTS_BYTES),
            durables: CountsByDurable::default(),
            timeline: Timeline::default(),
            rows: Vec::new(),
            ending: None,
        }
    }

    fn add(&mut self, letter: &Letter) {
        let summary = &letter.summary;
        let at = letter.rejected_at();
        self.letters += 1;
        self.reasons.add(letter.reason());
        self.causes.add(&cause(summary));
        self.subjects.add(&summary.subject);
        self.consumers
            .add(&match (&summary.consumer, &summary.stream) {
                (Some(durable), Some(stream)) => format!("{durable} on {stream}"),
                (durable, _) => durable.as_deref().unwrap_or("-").to_owned(),
            });
        self.durables.add(summary);
        let second = at.0.div_euclid(1_000_000_000);
        self.timeline.add(second, letter.reason(), &summary.subject);
        if self.rows.len() < MAX_ROWS {
            self.rows.push(Row::of(letter));
        }
    }
}

pub(super) struct Survey {
    filter: Filter,
    /// The stream when the survey began.
    pub(super) stream: StreamState,
    pub(super) findings: Mutex<Findings>,
    pub(super) recorder: Arc<Recorder>,
    began: Instant,
    stop: CancellationToken,
    finished: CancellationToken,
}

impl Survey {
    fn start(
        filter: &Filter,
        selection: LetterSelection,
        mut session: DlqSession,
        recorder: Arc<Recorder>,
    ) -> Arc<Self> {
        let survey = Arc::new(Self {
            filter: filter.clone(),
            stream: session.state.clone(),
            findings: Mutex::new(Findings::new()),
            recorder,
            began: Instant::now(),
            stop: session.stop.clone(),
            finished: CancellationToken::new(),
        });
        let running = Arc::clone(&survey);
        tokio::spawn(async move {
            let read = newest_first(&mut session, &selection, u64::MAX, |letter| {
                running.findings.lock().add(&letter);
                Ok(())
            });
            let ending = match read.await {
                Ok(_) if session.stop.is_cancelled() => Err("reading was stopped".to_owned()),
                Ok(tally) => Ok(tally.remarks(session.pages.stream())),
                Err(failure) => Err(chain(&failure)),
            };
            running.findings.lock().ending = Some(ending);
            running.finished.cancel();
        });
        survey
    }

    fn neighbours(&self, sequence: u64) -> Option<Neighbours> {
        let rows = &self.findings.lock().rows;
        let index = rows.iter().position(|row| row.sequence == sequence)?;
        let at = |index: usize| rows.get(index).map(|row| row.sequence);
        Some(Neighbours {
            previous: index.checked_sub(1).and_then(at),
            next: at(index + 1),
        })
    }

    fn satisfies(&self, freshness: Freshness, now: &StreamState) -> bool {
        let is_set = |name: &&str| !self.filter.value(name).is_empty();
        let has_aged =
            ["since", "until"].iter().any(is_set) && self.began.elapsed() > OUTDATED_AFTER;
        match (freshness, &self.findings.lock().ending) {
            (Freshness::Any, _) => true,
            (_, Some(Err(_))) => false,
            // A survey could never finish if each new dead letter restarted it.
            (Freshness::NothingGone, _) | (_, None) => has_only_grown(&self.stream, now),
            (Freshness::Current, Some(Ok(_))) => *now == self.stream && !has_aged,
        }
    }
}

/// Whether the stream has kept every message since the earlier state.
fn has_only_grown(earlier: &StreamState, now: &StreamState) -> bool {
    let arrived = now.last.checked_sub(earlier.last);
    now.created == earlier.created
        && arrived.is_some_and(|arrived| now.messages == earlier.messages + arrived)
}

/// Whether a request may get a survey of an earlier state of the stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    Current,
    /// For later pages, which must not shift when new dead letters arrive.
    NothingGone,
    /// For the progress of a survey.
    Any,
}

/// The surveys of the last filters, with the time of their last use, the most recent last.
#[derive(Default)]
pub(super) struct Surveys(Mutex<VecDeque<(Arc<Survey>, Instant)>>);

/// The sequences of the dead letters before and after one in a list.
#[derive(Default)]
pub(super) struct Neighbours {
    pub(super) previous: Option<u64>,
    pub(super) next: Option<u64>,
}

impl Surveys {
    /// Prefers the list that the operator has seen. A newer letter is only in the current one.
    pub(super) async fn neighbours(
        &self,
        backend: &Backend,
        filter: &Filter,
        selection: &LetterSelection,
        sequence: u64,
    ) -> Result<Neighbours, DlqError> {
        for freshness in [Freshness::Any, Freshness::Current] {
            let survey = self
                .get(backend, filter, selection.clone(), freshness)
                .await?;
            if let Some(neighbours) = survey.neighbours(sequence) {
                return Ok(neighbours);
            }
        }
        Ok(Neighbours::default())
    }

    /// The survey of a filter, which is started if necessary.
    pub(super) async fn get(
        &self,
        backend: &Backend,
        filter: &Filter,
        selection: LetterSelection,
        freshness: Freshness,
    ) -> Result<Arc<Survey>, DlqError> {
        let recorder = backend.recorder();
        let session = backend.session(Arc::clone(&recorder)).await?;
        let survey = {
            let mut kept = self.0.lock();
            let found = kept.iter().position(|(survey, _)| survey.filter == *filter);
            let survey = match found.and_then(|index| kept.remove(index)) {
                Some((survey, _)) if survey.satisfies(freshness, &session.state) => survey,
                outdated => {
                    if let Some((outdated, _)) = outdated {
                        outdated.stop.cancel();
                    }
                    make_room(&mut kept);
                    Survey::start(filter, selection, session, recorder)
                }
            };
            kept.push_back((Arc::clone(&survey), Instant::now()));
            survey
        };
        let _unfinished = timeout_at(survey.began + FIRST_WAIT, survey.finished.cancelled()).await;
        Ok(survey)
    }
}

fn make_room(kept: &mut VecDeque<(Arc<Survey>, Instant)>) {
    kept.retain(|(survey, used)| {
        let is_abandoned = !survey.finished.is_cancelled() && used.elapsed() > ABANDONED_AFTER;
        if is_abandoned {
            survey.stop.cancel();
        }
        !is_abandoned
    });
    if kept.len() >= MAX_SURVEYS
        && let Some((oldest, _)) = kept.pop_front()
    {
        oldest.stop.cancel();
    }
}
