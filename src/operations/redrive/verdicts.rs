//! `dlq redrive --wait`: finds out whether the pipeline accepts or rejects each *copy*, a message
//! that the redrive has published again.
//!
//! The daemon acknowledges a message when the sink has it, or when its dead letter is confirmed. So
//! once the durable has settled the messages, new dead letters show which of them were rejected
//! again.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_jetstream::api::ConsumerConfig;
use jetsink_jetstream::preflight::FetchResult;
use jetsink_nats::{Confirmed, FactsReader};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::dead_letters::letter::Letter;
use crate::dead_letters::reader::LetterReader;
use crate::dead_letters::selection::LetterSelection;
use crate::dead_letters::session::{DlqSession, LetterNote};
use crate::dead_letters::{DlqError, KeepReason};

/// How often the durable is read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// After this time, the progress display says that the redrive waits for the pipeline.
const STALL_DELAY: Duration = Duration::from_millis(500);
/// How many messages jetsink waits for at once.
const MAX_AWAITED: usize = 1000;
const NEEDS_DEAD_LETTERS: &str =
    "--wait needs a configuration with a [dead_letter] section: -c FILE";

/// The numbers of copies by what the pipeline did with them.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct VerdictCounts {
    pub accepted: u64,
    pub rejected_again: u64,
    /// The pipeline does not read them, or did not settle them in time.
    pub undecided: u64,
}

/// Follows the messages of a redrive at the durables of the configured pipelines.
#[derive(Debug)]
pub(super) struct Verdicts {
    /// For each pipeline, in order: its durable, or the reason why that cannot be followed.
    durables: Vec<Result<AwaitedDurable, KeepReason>>,
    /// The number of copies whose durable is unknown or cannot be followed.
    unfollowed: u64,
}

impl Verdicts {
    /// Reads the durables of the pipelines. A failure is an error for a single configuration file.
    /// In a directory, it only leaves that pipeline's copies undecided.
    pub(super) async fn open(session: &DlqSession, max_wait: Duration) -> Result<Self, DlqError> {
        if session.pipelines.is_absent() {
            return Err(DlqError::refused(NEEDS_DEAD_LETTERS));
        }
        let mut durables = Vec::new();
        for pipeline in session.pipelines.all() {
            durables.push(
                match AwaitedDurable::open(session, pipeline.settings(), max_wait).await {
                    Err(error) if pipeline.name.is_none() => return Err(error),
                    opened => opened.map_err(|error| KeepReason(chain(&error))),
                },
            );
        }
        Ok(Self {
            durables,
            unfollowed: 0,
        })
    }

    /// Starts to follow a confirmed copy at the letter's pipeline, or at the only pipeline.
    /// `reuses_earlier_copy` means that the copy was published for an earlier letter of the same
    /// original.
    pub(super) async fn sent(
        &mut self,
        session: &DlqSession,
        letter: &Letter,
        subject: &str,
        stored: &Confirmed,
        reuses_earlier_copy: bool,
    ) {
        let index = match session.pipelines.single() {
            // The only pipeline already awaits this copy.
            Some(_) if reuses_earlier_copy => return,
            Some(_) => Ok(0),
            None => session
                .pipelines
                .of_letter(&letter.summary)
                .map(|(index, _)| index),
        };
        let why = match index.map(|index| self.durables.get_mut(index)) {
            Ok(Some(Ok(awaited))) => {
                if reuses_earlier_copy {
                    // The pipeline may have rejected the copy before the last search.
                    awaited.search_from = awaited
                        .search_from
                        .min(session.state.last.saturating_add(1));
                }
                return awaited
                    .sent(session, letter.sequence, subject, stored)
                    .await;
            }
            Ok(Some(Err(why))) => why.clone(),
            Ok(None) => return,
            Err(why) => why,
        };
        self.unfollowed += 1;
        session.note(
            letter.sequence,
            format!("sent, but the outcome is not known: {why}"),
        );
    }

    /// Whether the caller should await the verdicts before it sends more.
    pub(super) fn is_full(&self) -> bool {
        self.durables.iter().flatten().any(AwaitedDurable::is_full)
    }

    /// Waits until the durables have settled the messages, and reports those that were rejected
    /// again.
    pub(super) async fn await_verdicts(
        &mut self,
        session: &mut DlqSession,
    ) -> Result<(), DlqError> {
        for awaited in self.durables.iter_mut().flatten() {
            awaited.await_verdicts(session).await?;
        }
        Ok(())
    }

    pub(super) fn counts(&self) -> VerdictCounts {
        let mut total = VerdictCounts {
            undecided: self.unfollowed,
            ..VerdictCounts::default()
        };
        for AwaitedDurable { counts, .. } in self.durables.iter().flatten() {
            total.accepted += counts.accepted;
            total.rejected_again += counts.rejected_again;
            total.undecided += counts.undecided;
        }
        total
    }
}

/// One durable, with the copies that it has not settled yet.
#[derive(Debug)]
struct AwaitedDurable {
    reader: FactsReader,
    stream: String,
    durable: String,
    config: ConsumerConfig,
    max_wait: Duration,
    /// Sequence in the source stream → sequence of the dead letter.
    sent: BTreeMap<u64, u64>,
    /// New dead letters are searched from this sequence on.
    search_from: u64,
    counts: VerdictCounts,
}

impl AwaitedDurable {
    async fn open(
        session: &DlqSession,
        settings: &Settings,
        max_wait: Duration,
    ) -> Result<Self, DlqError> {
        let Some(letters) = &settings.dead_letter else {
            return Err(DlqError::refused(NEEDS_DEAD_LETTERS));
        };
        if settings.partitioned.is_some() {
            return Err(DlqError::refused(format!(
                "--wait follows one durable, and each partition has its own; name one, for example with --partition 0 --durable {}",
                settings.consumer.durable_of(0)
            )));
        }
        let captured = SubjectPattern::parse(&letters.captured_subjects()).ok();
        let subjects = session
            .state
            .subjects
            .iter()
            .filter_map(|subject| SubjectPattern::parse(subject).ok());
        if !captured.is_some_and(|captured| {
            subjects
                .into_iter()
                .any(|subject| subject.overlaps(&captured))
        }) {
            return Err(DlqError::refused(format!(
                "--wait looks for new dead letters, and stream {} does not capture {}; leave out --stream",
                session.pages.stream(),
                letters.subject
            )));
        }
        let stream = settings.consumer.stream.clone();
        let durable = settings.consumer.durable.clone();
        let reader = FactsReader::new(&session.connection, session.request_timeout);
        let config = match reader.consumer(&stream, &durable).await {
            FetchResult::Found(found) => found.config,
            FetchResult::Unseen(why) => {
                return Err(DlqError::refused(format!(
                    "--wait cannot read durable {durable}: {why}"
                )));
            }
            FetchResult::Missing | FetchResult::NotAsked => {
                return Err(DlqError::refused(format!(
                    "there is no durable {durable} on stream {stream}, so --wait has nothing to wait for: start the daemon first"
                )));
            }
        };
        let search_from = session.state.last.saturating_add(1);
        Ok(Self {
            reader,
            stream,
            durable,
            config,
            max_wait,
            sent: BTreeMap::new(),
            search_from,
            counts: VerdictCounts::default(),
        })
    }

    /// Starts to follow a confirmed copy, or counts it as undecided if the durable will not get it.
    /// `letter` is the sequence of its dead letter.
    async fn sent(&mut self, session: &DlqSession, letter: u64, subject: &str, stored: &Confirmed) {
        if stored.stream() != self.stream {
            self.counts.undecided += 1;
            session.note(
                letter,
                format!(
                    "sent to stream {}; --wait sees only what durable {} reads from stream {}",
                    stored.stream(),
                    self.durable,
                    self.stream
                ),
            );
            return;
        }
        // The ack floor also passes messages that the durable never delivers.
        if self.is_filtered_out(session, subject, stored).await {
            self.counts.undecided += 1;
            session.note(
                letter,
                format!(
                    "sent as message {}, and the filter of durable {} does not match its subject",
                    stored.sequence(),
                    self.durable
                ),
            );
            return;
        }
        if stored.is_duplicate() {
            // An earlier run sent it, and it may have been rejected again since then.
            self.search_from = self.search_from.min(letter.saturating_add(1));
        }
        self.sent.insert(stored.sequence(), letter);
    }

    async fn is_filtered_out(
        &self,
        session: &DlqSession,
        subject: &str,
        stored: &Confirmed,
    ) -> bool {
        if self.config.delivers(subject) {
            return false;
        }
        // The server may have renamed the subject.
        let found = session
            .pages
            .get_from(stored.stream(), stored.sequence())
            .await;
        found.is_ok_and(|found| found.is_some_and(|found| !self.config.delivers(&found.subject)))
    }

    fn is_full(&self) -> bool {
        self.sent.len() >= MAX_AWAITED
    }

    /// Waits until the durable has settled the messages, and reports those that were rejected
    /// again.
    async fn await_verdicts(&mut self, session: &mut DlqSession) -> Result<(), DlqError> {
        let Some(last) = self.sent.last_key_value().map(|(last, _)| *last) else {
            return Ok(());
        };
        let began = Instant::now();
        let floor = loop {
            let found = self.reader.consumer(&self.stream, &self.durable).await;
            let floor = found.found().map_or(0, |found| found.ack_floor.stream_seq);
            if floor >= last || began.elapsed() >= self.max_wait || session.stop.is_cancelled() {
                break floor;
            }
            if began.elapsed() >= STALL_DELAY {
                session.reporter.stall("waiting for the pipeline");
            }
            sleep(POLL_INTERVAL).await;
        };
        let waited = if session.stop.is_cancelled() {
            "before the stop".to_owned()
        } else {
            format!("within {:?}", self.max_wait)
        };
        self.find_rejected(session).await?;
        for (sequence, letter) in std::mem::take(&mut self.sent) {
            if sequence <= floor {
                self.counts.accepted += 1;
            } else {
                self.counts.undecided += 1;
                session.note(letter, format!(
"sent as message {sequence}, and not settled {waited}: does the daemon run, and does durable {} \
                     have a filter that matches its subject?",
                    self.durable
                ));
            }
        }
        Ok(())
    }

    /// Searches the new dead letters for awaited copies, and reports those as rejected again.
    async fn find_rejected(&mut self, session: &mut DlqSession) -> Result<(), DlqError> {
        let newest = session.pages.state().await?.last;
        let everything = LetterSelection::default();
        let mut letters = LetterReader::following(&everything, self.search_from - 1);
        letters.extend_to(newest);
        while let Some((found, _)) = letters.next(session).await? {
            let summary = &found.summary;
            let is_ours = summary.stream.as_ref() == Some(&self.stream)
                && summary.consumer.as_ref() == Some(&self.durable);
            if !is_ours {
                continue;
            }
            let sequence = summary.stream_sequence;
            let Some(letter) = sequence.and_then(|sequence| self.sent.remove(&sequence)) else {
                continue;
            };
            self.counts.rejected_again += 1;
            session.reporter.note_letter(&LetterNote {
                sequence: letter,
                text: format!("rejected again, {}", found.reason()),
                successor: Some(found.sequence),
            });
        }
        self.search_from = newest.saturating_add(1);
        Ok(())
    }
}
