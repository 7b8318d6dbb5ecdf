//! `jetsink dlq discard`: deletes dead letters for good. Each gets an audit line with the reason.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::pin::pin;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Map, Value, json};
use tokio::signal::ctrl_c;

use super::Failure;
use super::delete::{Deletion, delete};
use super::durables::Durables;
use super::letters::{Letter, Letters};
use super::print::{json_line, object};
use super::selection::{Change, ask};
use super::session::{Session, Target};
use crate::base::clock::{Clock as _, SystemClock};
use crate::base::input::expand_home;
use crate::nats::Requests;

/// Stored messages that are deleted together. The audit lines of their dead letters are synced together too.
const TOGETHER: usize = 256;

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// The reason; each audit line has it
    #[arg(long = "because", value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    because: String,
    /// Append the audit lines to this file, synced before a letter is deleted; without it they go to standard error
    #[arg(long, value_name = "FILE")]
    audit_file: Option<PathBuf>,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    if !arguments.change.chosen.is_said() {
        return Err(Failure::refused(
            "name sequences, select by flags, or use --all",
        ));
    }
    let mut session = arguments.target.open().await?;
    session.can_delete()?;
    if let Some(mut letters) = arguments.change.preview(&mut session).await? {
        let mut durables = Durables::default();
        while durables.letters() < arguments.change.limit()
            && let Some((letter, _)) = letters.next(&mut session).await?
        {
            durables.add(&letter.summary);
        }
        ask(&mut session, "discard", "for good", &durables)?;
    }
    let mut outcome = Outcome::default();
    let ended = arguments.discard(&mut session, &mut outcome).await;
    session.reporter.answer(&outcome.text())?;
    session.reporter.flush()?;
    // Audit lines on standard error name the durables already.
    if arguments.audit_file.is_some() {
        outcome.discarded.report(&mut session);
    }
    ended?;
    session.close().await?;
    if outcome.kept + outcome.newer > 0 {
        Err(Failure::Partly)
    } else {
        Ok(())
    }
}

/// Counts of what was done.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) discarded: Durables,
    pub(super) kept: u64,
    pub(super) gone_already: u64,
    /// Skipped, since a newer jetsink made them.
    newer: u64,
}

impl Outcome {
    fn text(&self) -> String {
        let gone = if self.gone_already > 0 {
            format!(", gone already {}", self.gone_already)
        } else {
            String::new()
        };
        format!(
            "discarded {}, kept {}{gone}\n",
            self.discarded.letters(),
            self.kept
        )
    }
}

impl Arguments {
    async fn discard(&self, session: &mut Session, outcome: &mut Outcome) -> Result<(), Failure> {
        let letters = Letters::chosen(&self.change.chosen, session).await?;
        let discard = Discard {
            because: &self.because,
            audit_file: self.audit_file.as_deref(),
            limit: self.change.limit(),
        };
        discard.run(session, letters, ctrl_c(), outcome).await
    }
}

/// Opens the audit file for appending.
pub(super) fn open_audit_file(path: &Path) -> Result<File, Failure> {
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(expand_home(path));
    file.map_err(|error| Failure::file(path, &error))
}

/// One discard, for the command and for the browser console.
pub(super) struct Discard<'a> {
    pub(super) because: &'a str,
    /// Without it, the audit lines go to standard error.
    pub(super) audit_file: Option<&'a Path>,
    pub(super) limit: u64,
}

impl Discard<'_> {
    /// Discards every dead letter. The counts are also correct when this ends early.
    pub(super) async fn run(
        &self,
        session: &mut Session,
        mut letters: Letters<'_>,
        interrupted: impl Future + Send,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let mut file = self.audit_file.map(open_audit_file).transpose()?;
        let mut requests = Requests::open(&session.connection).await?;
        let mut left = self.limit;
        letters.report_as("discarding", left, session);
        // Ctrl-C ends the command only between two groups, so that every dead letter with an audit line is also deleted and
        // counted.
        let mut interrupted = pin!(async {
            interrupted.await;
        });
        loop {
            let group = tokio::select! {
                biased;
                () = &mut interrupted => {
                    return Err(Failure::refused("interrupted: the other dead letters are as they were"));
                }
                group = some(&mut letters, session, left) => group?,
            };
            if group.is_empty() {
                session
                    .reporter
                    .say(&letters.tally().remarks(session.pages.stream()));
                outcome.newer = letters.tally().newer;
                return Ok(());
            }
            let lines = group.iter().map(|letter| (object(letter), "discard"));
            self.audit(session, file.as_mut(), lines)?;
            let (deletions, ended) = delete(session, &mut requests, &group).await;
            // The audit already says that each dead letter was discarded. A second line corrects that.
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
                        session
                            .reporter
                            .note(&format!("{}: not deleted: {why}", letter.sequence));
                        line.insert("error".into(), why.into());
                        corrections.push((line, "discard_failed"));
                    }
                }
            }
            self.audit(session, file.as_mut(), corrections)?;
            ended?;
        }
    }

    /// Writes an audit line for each dead letter. An audit file is synced when this function returns.
    fn audit(
        &self,
        session: &Session,
        file: Option<&mut File>,
        letters: impl IntoIterator<Item = (Map<String, Value>, &'static str)>,
    ) -> Result<(), Failure> {
        let mut lines = String::new();
        for (mut line, action) in letters {
            line.insert("action".into(), action.into());
            line.insert("because".into(), self.because.into());
            line.insert("at".into(), SystemClock.now().rfc3339().into());
            line.insert("dead_letter_stream".into(), session.pages.stream().into());
            lines.push_str(&json_line(line));
        }
        let (Some(file), Some(path)) = (file, self.audit_file) else {
            session.reporter.log(&lines);
            return Ok(());
        };
        let length = file.metadata().map(|before| before.len());
        let written = file
            .write_all(lines.as_bytes())
            .and_then(|()| file.sync_data());
        if written.is_err() {
            // None of these dead letters is deleted, so the file must not say that they are.
            drop(length.and_then(|length| file.set_len(length)));
        }
        written.map_err(|error| Failure::file(path, &error))
    }
}

/// The next dead letters to delete together.
async fn some(
    letters: &mut Letters<'_>,
    session: &mut Session,
    most: u64,
) -> Result<Vec<Letter>, Failure> {
    let (mut group, mut messages) = (Vec::new(), 0);
    for _ in 0..most {
        let Some((letter, _)) = letters.next(session).await? else {
            break;
        };
        messages += letter.own_sequences().count();
        group.push(letter);
        if messages >= TOGETHER {
            break;
        }
    }
    Ok(group)
}
