//! `jetsink dlq export`: writes dead letters as lines of JSON, from which `import` can publish them again unchanged.
//!
//! Each line is one stored message: its place in the stream, and its header block and body in base64. A letter in several parts
//! has a line for each.

use std::fs::{File, remove_file};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde::{Deserialize, Serialize};

use super::Failure;
use super::durables::Durables;
use super::letters::{Letters, Tally};
use super::selection::Chosen;
use super::session::{Session, Target};
use crate::base::input::expand_home;
use crate::base::text::counted;
use crate::nats::StreamMessage;

/// The `schema` of a line.
const SCHEMA: &str = "jetsink.dlq_export.v1";
/// What the schemas of all versions begin with.
const ANY_SCHEMA: &str = "jetsink.dlq_export.";

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// Write to this file, which must not exist; it is synced at the end. Without it to standard output
    #[arg(short = 'o', long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    chosen: Chosen,
}

/// One exported message.
#[derive(Serialize, Deserialize)]
pub(super) struct Line {
    /// The version of the format. The lines of version 0.1.0 do not state it.
    pub(super) schema: Option<String>,
    /// The dead-letter stream.
    pub(super) stream: String,
    /// Its sequence in that stream.
    pub(super) sequence: u64,
    /// When that stream stored it.
    pub(super) stored_at: String,
    /// The subject it was stored under.
    pub(super) subject: String,
    /// The header block.
    pub(super) headers_base64: String,
    /// The body.
    pub(super) body_base64: String,
}

impl Line {
    /// Whether a line has a later version of the format, whatever its other fields are.
    pub(super) fn is_newer(text: &str) -> bool {
        #[derive(Deserialize)]
        struct Versioned {
            schema: String,
        }
        serde_json::from_str(text).is_ok_and(|line: Versioned| {
            line.schema.starts_with(ANY_SCHEMA) && line.schema != SCHEMA
        })
    }

    fn of(stream: &str, message: &StreamMessage) -> Self {
        Self {
            schema: Some(SCHEMA.to_owned()),
            stream: stream.to_owned(),
            sequence: message.sequence,
            stored_at: message.stored_at.rfc3339(),
            subject: message.subject.clone(),
            headers_base64: STANDARD.encode(message.headers.block()),
            body_base64: STANDARD.encode(&message.body),
        }
    }
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments.target.open().await?;
    let output = arguments.output.as_deref().map(expand_home);
    let file = output.as_deref().map(create).transpose()?;
    let exported = export(&arguments.chosen, &mut session, file).await;
    if exported.is_err()
        && let Some(path) = &output
    {
        // Otherwise somebody could use an incomplete file as if it were complete.
        let is_gone = remove_file(path).is_ok();
        let what = if is_gone {
            "was deleted, since it did"
        } else {
            "does"
        };
        session.reporter.say(&format!(
            "{} {what} not have all dead letters\n",
            path.display()
        ));
    }
    let tally = exported?;
    session.close().await?;
    if tally.newer > 0 {
        Err(Failure::Partly)
    } else {
        Ok(())
    }
}

fn create(path: &Path) -> Result<File, Failure> {
    File::create_new(path).map_err(|error| {
        if error.kind() == ErrorKind::AlreadyExists {
            let path = path.display();
            return Failure::refused(format!(
                "{path} exists and is left as it is: name another file by -o"
            ));
        }
        Failure::file(path, &error)
    })
}

async fn export(
    chosen: &Chosen,
    session: &mut Session,
    file: Option<File>,
) -> Result<Tally, Failure> {
    if let Some(file) = &file {
        session.reporter.answer_to(file.try_clone()?);
    }
    let stream = session.pages.stream().to_owned();
    let mut letters = Letters::chosen(chosen, session).await?;
    letters.report_as("exporting", u64::MAX, session);
    let mut exported = Durables::default();
    while let Some((letter, message)) = letters.next(session).await? {
        for message in letter.messages(session, message).await? {
            let line = serde_json::to_string(&Line::of(&stream, &message))
                .map_err(std::io::Error::from)?;
            session.reporter.answer(&format!("{line}\n"))?;
        }
        exported.add(&letter.summary);
    }
    session.reporter.flush()?;
    if let Some(file) = file {
        file.sync_all()?;
    }
    session.reporter.say(&format!(
        "exported {} of {stream}\n",
        counted(exported.letters(), "dead letter")
    ));
    exported.report(session);
    session.reporter.say(&letters.tally().remarks(&stream));
    Ok(letters.tally())
}
