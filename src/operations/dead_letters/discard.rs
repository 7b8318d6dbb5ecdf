//! `jetsink dlq discard`: deletes dead letters permanently. Before a letter is deleted, an audit
//! line (one JSON object) records the letter and the operator's reason.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::pin::pin;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::input::expand_home;
use jetsink_base::text::json_for_terminal;
use jetsink_nats::Requests;
use serde_json::{Map, Value, json};

use super::DlqError;
use super::delete::{Deletion, delete};
use super::durables::CountsByDurable;
use super::letter::Letter;
use super::reader::{LetterReader, ReadTally};
use super::selection::ChosenLetters;
use super::session::DlqSession;
use crate::discards::DiscardRecorder;

/// About this many stored messages are deleted as a group, after one sync of the audit file.
const GROUP_MESSAGES: usize = 500;

/// Which dead letters to discard, and why.
pub struct DiscardRequest {
    pub chosen: ChosenLetters,
    pub limit: u64,
    /// The operator's reason, for the audit lines.
    pub because: String,
    /// Without a file, the session's reporter gets the audit lines.
    pub audit_file: Option<PathBuf>,
}

/// A discard that the stream allows. Nothing is deleted yet.
pub struct DiscardPlan(DiscardRequest);

/// The numbers of dead letters by their result.
#[derive(Debug, Default)]
pub struct DiscardCounts {
    pub discarded: CountsByDurable,
    /// Letters whose deletion failed.
    pub kept: u64,
    pub gone_already: u64,
    /// Skipped, since a newer jetsink made them.
    pub newer: u64,
}

/// How a discard ended.
pub struct DiscardReport {
    pub outcome: DiscardCounts,
    /// The error that ended the discard early, if any. The counts are valid in either case.
    pub ended: Result<(), DlqError>,
}

/// Opens the audit file for appending.
pub fn open_audit_file(path: &Path) -> Result<File, DlqError> {
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(expand_home(path));
    file.map_err(|error| DlqError::file(path, &error))
}

impl DiscardRequest {
    /// Checks that the stream allows deletions.
    pub fn plan(self, session: &DlqSession) -> Result<DiscardPlan, DlqError> {
        session.require_deletable()?;
        Ok(DiscardPlan(self))
    }
}

impl DiscardPlan {
    /// Calls `on_letter` for each dead letter that would be discarded.
    pub async fn inspect(
        &self,
        session: &mut DlqSession,
        mut on_letter: impl FnMut(&Letter),
    ) -> Result<ReadTally, DlqError> {
        let DiscardRequest { chosen, limit, .. } = &self.0;
        let mut letters = LetterReader::chosen(chosen, session).await?;
        letters.begin_phase("counting", *limit, session);
        for _ in 0..*limit {
            let Some((letter, _)) = letters.next(session).await? else {
                break;
            };
            on_letter(&letter);
        }
        Ok(letters.tally())
    }

    /// Discards the dead letters, until the last one is gone or `interrupted` completes.
    pub async fn run(
        self,
        session: &mut DlqSession,
        interrupted: impl Future + Send,
    ) -> DiscardReport {
        let mut outcome = DiscardCounts::default();
        let ended = self.0.discard(session, interrupted, &mut outcome).await;
        DiscardReport { outcome, ended }
    }
}

impl DiscardRequest {
    /// Audits and deletes the letters group by group, and counts the results in `outcome`.
    async fn discard(
        &self,
        session: &mut DlqSession,
        interrupted: impl Future + Send,
        outcome: &mut DiscardCounts,
    ) -> Result<(), DlqError> {
        let mut letters = LetterReader::chosen(&self.chosen, session).await?;
        let mut file = self
            .audit_file
            .as_deref()
            .map(open_audit_file)
            .transpose()?;
        let mut requests = Requests::open(&session.connection).await?;
        let mut recorder =
            DiscardRecorder::new(&session.connection, session.pages.stream(), &self.because);
        let mut left = self.limit;
        letters.begin_phase("discarding", left, session);
        // Ctrl-C ends the command only between two groups, so that every dead letter with an audit
        // line is also deleted and counted.
        let mut interrupted = pin!(async {
            interrupted.await;
        });
        loop {
            let group = tokio::select! {
                biased;
                () = &mut interrupted => {
                    return Err(DlqError::refused("interrupted: the other dead letters are unchanged"));
                }
                group = next_group(&mut letters, session, left) => group?,
            };
            if group.is_empty() {
                session.say_all(&letters.tally().remarks(session.pages.stream()));
                outcome.newer = letters.tally().newer;
                return Ok(());
            }
            let lines = group.iter().map(|letter| (letter.facts(), "discard"));
            self.audit(session, file.as_mut(), lines)?;
            // Leave a record in NATS too, so that `jetsink audit` can account for the messages.
            let summaries: Vec<_> = group.iter().map(|letter| &letter.summary).collect();
            if let Err(error) = recorder.record(&summaries).await {
                session.reporter.warn(&error.to_string());
            }
            let (deletions, ended) = delete(session, &mut requests, &group).await;
            // The audit already says that each dead letter was discarded. A second line corrects
            // that.
            let mut corrections = Vec::new();
            for (letter, deletion) in group.iter().zip(deletions) {
                left -= 1;
                let mut line = Map::from_iter([("sequence".to_owned(), json!(letter.sequence))]);
                match deletion {
                    Deletion::Deleted => outcome.discarded.add(&letter.summary),
                    Deletion::GoneAlready => {
                        outcome.gone_already += 1;
                        corrections.push((line, "gone_already"));
                    }
                    Deletion::Failed(why) => {
                        outcome.kept += 1;
                        session.note(letter.sequence, format!("not deleted: {why}"));
                        line.insert("error".into(), why.into());
                        corrections.push((line, "discard_failed"));
                    }
                }
            }
            self.audit(session, file.as_mut(), corrections)?;
            ended?;
        }
    }

    /// Writes an audit line for each dead letter. An audit file is synced when this function
    /// returns.
    fn audit(
        &self,
        session: &DlqSession,
        file: Option<&mut File>,
        letters: impl IntoIterator<Item = (Map<String, Value>, &'static str)>,
    ) -> Result<(), DlqError> {
        let mut lines = String::new();
        for (mut line, action) in letters {
            line.insert("action".into(), action.into());
            line.insert("because".into(), self.because.as_str().into());
            line.insert("at".into(), SystemClock.now().rfc3339().into());
            line.insert("dead_letter_stream".into(), session.pages.stream().into());
            lines.push_str(&json_for_terminal(&Value::Object(line).to_string()));
            lines.push('\n');
        }
        let (Some(file), Some(path)) = (file, &self.audit_file) else {
            let written = session.reporter.audit_lines(&lines);
            return written.map_err(DlqError::AuditLines);
        };
        let length = file.metadata().map(|before| before.len());
        let written = file
            .write_all(lines.as_bytes())
            .and_then(|()| file.sync_data());
        if written.is_err() {
            // None of these dead letters is deleted, so the file must not say that they are.
            drop(length.and_then(|length| file.set_len(length)));
        }
        written.map_err(|error| DlqError::file(path, &error))
    }
}

/// Reads the next group of at most `limit` dead letters. An empty group means the end.
async fn next_group(
    letters: &mut LetterReader,
    session: &mut DlqSession,
    limit: u64,
) -> Result<Vec<Letter>, DlqError> {
    let mut group = Vec::new();
    let mut messages = 0;
    for _ in 0..limit {
        let Some((letter, _)) = letters.next(session).await? else {
            break;
        };
        messages += letter.own_sequences().count();
        group.push(letter);
        if messages >= GROUP_MESSAGES {
            break;
        }
    }
    Ok(group)
}
