//! `--wait`: whether the pipeline accepted or rejected the redriven messages.
//!
//! The daemon acknowledges a message when the sink has it, or when its dead letter is confirmed. So once the durable has settled
//! the messages, new dead letters show which of them were rejected again.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::base::subject::SubjectPattern;
use crate::jetstream::api::ConsumerConfig;
use crate::jetstream::preflight::Seen;
use crate::nats::{FactsReader, Stored};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::reader::Letters;
use crate::operations::dead_letters::selection::Selection;
use crate::operations::dead_letters::session::{LetterNote, Session};

/// How often the durable is read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A longer wait is named in the progress.
const STALL_DELAY: Duration = Duration::from_millis(500);
/// How many messages jetsink waits for at once.
const MAX_AWAITED: usize = 1000;

/// What the pipeline did with the messages.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Counts {
    pub(crate) accepted: u64,
    pub(crate) rejected_again: u64,
    /// The pipeline does not read them, or did not settle them in time.
    pub(crate) undecided: u64,
}

/// Messages that the pipeline has not judged yet.
#[derive(Debug)]
pub(super) struct Verdicts {
    reader: FactsReader,
    stream: String,
    durable: String,
    config: ConsumerConfig,
    max_wait: Duration,
    /// Sequence in the source stream → sequence of the dead letter.
    sent: BTreeMap<u64, u64>,
    /// New dead letters are searched from this sequence on.
    from: u64,
    pub(super) counts: Counts,
}

impl Verdicts {
    /// Reads the durable first. If that is not possible, nothing is sent.
    pub(super) async fn open(session: &Session, max_wait: Duration) -> Result<Self, DlqError> {
        let settings = session.settings.as_ref();
        let letters = settings.and_then(|settings| {
            settings
                .dead_letter
                .as_ref()
                .map(|letters| (settings, letters))
        });
        let Some((settings, letters)) = letters else {
            return Err(DlqError::refused(
                "--wait needs a configuration with a [dead_letter] section: -c FILE",
            ));
        };
        if settings.partitioned.is_some() {
            return Err(DlqError::refused(format!(
                "--wait follows one durable, and each partition has its own; name one, such as by --partition 0 --consumer {}",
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
            Seen::Found(found) => found.config,
            Seen::Unseen(why) => {
                return Err(DlqError::refused(format!(
                    "--wait cannot read durable {durable}: {why}"
                )));
            }
            Seen::Missing | Seen::NotAsked => {
                return Err(DlqError::refused(format!(
                    "there is no durable {durable} on stream {stream}, so --wait has nothing to wait for: start the daemon first"
                )));
            }
        };
        let from = session.state.last.saturating_add(1);
        Ok(Self {
            reader,
            stream,
            durable,
            config,
            max_wait,
            sent: BTreeMap::new(),
            from,
            counts: Counts::default(),
        })
    }

    /// Notes a message that a stream has confirmed.
    pub(super) async fn sent(
        &mut self,
        session: &Session,
        letter: u64,
        subject: &str,
        stored: &Stored,
    ) {
        if stored.stream != self.stream {
            self.counts.undecided += 1;
            session.note(
                letter,
                format!(
                    "sent to stream {}; --wait sees only what durable {} reads from stream {}",
                    stored.stream, self.durable, self.stream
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
                    stored.sequence, self.durable
                ),
            );
            return;
        }
        if stored.duplicate {
            // An earlier run sent it, and it may have been rejected again since then.
            self.from = self.from.min(letter.saturating_add(1));
        }
        self.sent.insert(stored.sequence, letter);
    }

    async fn is_filtered_out(&self, session: &Session, subject: &str, stored: &Stored) -> bool {
        if self.config.delivers(subject) {
            return false;
        }
        // The server may have renamed the subject.
        let found = session
            .pages
            .get_from(&stored.stream, stored.sequence)
            .await;
        found.is_ok_and(|found| found.is_some_and(|found| !self.config.delivers(&found.subject)))
    }

    pub(super) fn is_full(&self) -> bool {
        self.sent.len() >= MAX_AWAITED
    }

    /// Waits until the durable has settled the messages, and reports those that were rejected again.
    pub(super) async fn decide(&mut self, session: &mut Session) -> Result<(), DlqError> {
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
                     filter its subject?",
                    self.durable
                ));
            }
        }
        Ok(())
    }

    async fn find_rejected(&mut self, session: &mut Session) -> Result<(), DlqError> {
        let newest = session.pages.state().await?.last;
        let everything = Selection::default();
        let mut letters = Letters::following(&everything, self.from - 1);
        letters.go_on(newest);
        while let Some((found, _)) = letters.next(session).await? {
            let summary = &found.summary;
            let is_ours = summary.stream.as_ref() == Some(&self.stream)
                && summary.consumer.as_ref() == Some(&self.durable);
            let sequence = summary.stream_sequence.filter(|_| is_ours);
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
        self.from = newest.saturating_add(1);
        Ok(())
    }
}
