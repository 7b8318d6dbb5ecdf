//! Reads which dead letters of the pipeline an operator has discarded.
//!
//! Such a message has neither a record nor a dead letter, so the audit would call it missing.
//! `jetsink dlq discard` therefore logs each discard in a dedicated stream, and optionally as a
//! JSON line (an "audit line") in a file. The audit reads both.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use jetsink_base::clock::Timestamp;
use jetsink_base::input::expand_home;
use jetsink_dead_letter::discards::{self, DiscardRecordError, DiscardedMessage};
use jetsink_nats::{ApiError, Connection, NatsError};
use jetsink_sinks_contract::RecordVisitor as _;
use tokio::task::block_in_place;

use super::AuditError;
use super::messages::StoredMessages;
use super::snapshot::AuditSnapshot;
use super::tally::AuditWarnings;
use super::window::{AuditWindow, DeadLetterStatus};
use crate::discards::parse_audit_line;
use crate::progress::ProgressReporter;

/// Bounds the memory for one line. A longer line is split into pieces, which fail to parse.
const MAX_LINE_BYTES: u64 = 4 << 20;

/// The stream with the records of discards, and the audit files that the operator has named.
pub(super) struct DiscardSources<'a> {
    stream: Option<StoredMessages<'a>>,
    files: Vec<PathBuf>,
    /// Why the stream cannot be read, although it may exist.
    unreadable: Option<ApiError>,
}

impl<'a> DiscardSources<'a> {
    pub(super) const fn in_files(files: Vec<PathBuf>) -> Self {
        Self {
            stream: None,
            files,
            unreadable: None,
        }
    }

    /// Opens the stream of discards, unless that was done before.
    ///
    /// The first discard creates the stream, so it may be missing, and the user's permissions may
    /// not cover it. Neither case ends the audit.
    pub(super) async fn open_stream(
        &mut self,
        connection: &'a Connection,
        progress: &'a dyn ProgressReporter,
    ) -> Result<(), NatsError> {
        if self.stream.is_some() || self.unreadable.is_some() {
            return Ok(());
        }
        let opened = async {
            let stream = StoredMessages::open(connection, discards::STREAM, progress).await?;
            // Seeing the stream and reading its messages are two permissions.
            stream.first_from(1, &[]).await?;
            Ok(stream)
        };
        match opened.await {
            Ok(stream) => self.stream = Some(stream),
            Err(NatsError::Missing(_)) => {}
            Err(NatsError::Api(error)) => self.unreadable = Some(error),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Marks the discarded messages in `window`, the range of sequences that is being audited.
    pub(super) async fn add_to_window(
        &self,
        snapshot: &AuditSnapshot,
        window: &mut AuditWindow,
    ) -> Result<(), AuditError> {
        for path in &self.files {
            block_in_place(|| add_from_file(path, snapshot, window)).map_err(|cause| {
                let path = path.clone();
                AuditError::DiscardFile { path, cause }
            })?;
        }
        let Some(stream) = &self.stream else {
            return Ok(());
        };
        let sequences = stream.present_sequences().await?;
        let mut records = stream.read("reading discards", &sequences);
        while let Some(record) = records.next().await? {
            match discards::parse_record(&record.body) {
                Ok(messages) => {
                    for message in &messages {
                        add_discard(message, record.stored_at, snapshot, window);
                    }
                }
                Err(DiscardRecordError::Newer) => window.warn(format!(
                    "stream {} has records of a newer jetsink, which were not read",
                    discards::STREAM
                )),
                Err(DiscardRecordError::Foreign) => {}
            }
        }
        Ok(())
    }

    /// Adds a warning if the stream of discards could not be read.
    pub(super) fn warn_if_unread(&self, warnings: &mut AuditWarnings) {
        if let Some(cause) = &self.unreadable {
            warnings.add(format!(
                "stream {} was not read, so a message whose dead letter was discarded looks missing: {cause}",
                discards::STREAM
            ));
        }
    }
}

/// Marks the discards of one file in the window. Fails if the file has text but no audit line,
/// which suggests that the operator named the wrong file.
fn add_from_file(
    path: &Path,
    snapshot: &AuditSnapshot,
    window: &mut AuditWindow,
) -> io::Result<()> {
    let mut file = BufReader::new(File::open(expand_home(path))?);
    let mut line = Vec::new();
    let (mut has_text, mut has_record) = (false, false);
    while (&mut file)
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut line)?
        > 0
    {
        if let Some((message, discarded_at)) = parse_audit_line(&line) {
            add_discard(&message, discarded_at, snapshot, window);
            has_record = true;
        }
        has_text |= !line.trim_ascii().is_empty();
        line.clear();
    }
    // The file can be a log, so other lines beside the audit lines are normal.
    if has_text && !has_record {
        return Err(io::Error::other(
            "the file has no audit line of jetsink dlq discard",
        ));
    }
    Ok(())
}

/// Marks one message as discarded, if it belongs to the audited pipeline.
fn add_discard(
    message: &DiscardedMessage,
    discarded_at: Timestamp,
    snapshot: &AuditSnapshot,
    window: &mut AuditWindow,
) {
    if snapshot.owns_letter(Some(&message.stream), message.consumer.as_deref()) {
        let sequence = message.stream_sequence;
        window.add_letter(
            DeadLetterStatus::Discarded,
            sequence,
            message.stored_at(),
            discarded_at,
        );
    }
}
