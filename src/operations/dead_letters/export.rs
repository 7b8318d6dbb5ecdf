//! Writes dead letters as lines of JSON, from which `import` can publish them again unchanged.
//!
//! Each line is one stored message: its place in the stream, and its header block and body in
//! base64. A letter in several parts has a line for each.

use std::fs::{File, remove_file};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::input::expand_home;
use jetsink_nats::StreamMessage;
use serde::{Deserialize, Serialize};

use super::DlqError;
use super::durables::CountsByDurable;
use super::reader::{LetterReader, ReadTally};
use super::selection::ChosenLetters;
use super::session::DlqSession;

/// The `schema` of a line.
const SCHEMA: &str = "jetsink.dlq_export.v1";
/// The prefix of `schema` in all versions of the format.
const ANY_SCHEMA: &str = "jetsink.dlq_export.";

/// One exported message.
#[derive(Serialize, Deserialize)]
pub(super) struct ExportedLine {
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
    pub(super) headers_base64: String,
    pub(super) body_base64: String,
}

impl ExportedLine {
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

/// The numbers of exported letters, and of the messages that were read or skipped.
pub struct LetterExportReport {
    pub exported: CountsByDurable,
    pub tally: ReadTally,
}

/// Exports the chosen letters by calling `write` for each line, including its line break.
pub async fn export(
    session: &mut DlqSession,
    chosen: &ChosenLetters,
    mut write: impl FnMut(&str) -> io::Result<()>,
) -> Result<LetterExportReport, DlqError> {
    let stream = session.pages.stream().to_owned();
    let mut letters = LetterReader::chosen(chosen, session).await?;
    letters.begin_phase("exporting", u64::MAX, session);
    let mut exported = CountsByDurable::default();
    while let Some((letter, message)) = letters.next(session).await? {
        for message in letter.messages(session, message).await? {
            let line = serde_json::to_string(&ExportedLine::of(&stream, &message))
                .map_err(io::Error::from)?;
            write(&format!("{line}\n"))?;
        }
        exported.add(&letter.summary);
    }
    Ok(LetterExportReport {
        exported,
        tally: letters.tally(),
    })
}

/// Exports into a new file, and syncs it. After an error the file is deleted, since somebody could
/// take it for complete.
pub async fn export_to_file(
    session: &mut DlqSession,
    chosen: &ChosenLetters,
    path: &Path,
) -> Result<LetterExportReport, DlqError> {
    let path = expand_home(path);
    let mut file = BufWriter::new(create(&path)?);
    let exported = export(session, chosen, |line| file.write_all(line.as_bytes())).await;
    let synced = exported.and_then(|report| {
        file.flush()?;
        file.get_ref().sync_all()?;
        Ok(report)
    });
    if synced.is_err() {
        let state = match remove_file(&path) {
            Ok(()) => "was deleted, since it did",
            Err(_) => "does",
        };
        let path = path.display();
        session
            .reporter
            .say(&format!("{path} {state} not have all dead letters"));
    }
    synced
}

/// Creates a new file that only its owner and group can read.
fn create(path: &Path) -> Result<File, DlqError> {
    // The letters can have credentials in their headers.
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o660);
    options.open(path).map_err(|error| {
        if error.kind() == ErrorKind::AlreadyExists {
            let path = path.display();
            return DlqError::refused(format!(
                "{path} exists and is not overwritten: name another file with -o"
            ));
        }
        DlqError::file(path, &error)
    })
}
