//! The first step of a restore: reads the archive once, checks that each selected record can be
//! restored, and hands it to a sorter, which orders the messages by sequence. Nothing is published
//! yet, so damage is found before anything has changed.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::counted;
use jetsink_message::envelope::{ORIGIN_HEADERS, Origin, SourceNames};
use jetsink_message::record::Record;
use jetsink_message::record::spelling::is_object_chunk;
use jetsink_sinks_contract::archive::{ArchiveScope, ArchiveVisitor, ArchivedBody, ArchivedRecord};
use jetsink_sinks_nats::RestoreTarget;
use jetsink_stages::encryption::{DecryptError, EncryptionSettings};
use rustc_hash::FxHashSet;

use super::contents::{RestoreSummary, SelectedMessages};
use super::sorter::ExternalSorter;
use super::spooled::{
    self, IS_ENCRYPTED, IS_JSON_VALUE, IS_TRANSFORMED, LOOKS_FLATTENED, MAY_BE_TRANSFORMED,
};
use super::{RestoreError, RestoreObstacle, RestoreSource, is_selected, is_stream_name};
use crate::progress::{PhaseGuard, ProgressReporter};

/// The sorter spills to disk beyond this size.
const MEMORY_BYTES: usize = 16 << 20;
/// The most subjects that are remembered.
const MAX_SUBJECTS: usize = 10_000;
/// The most problems, and the most other streams, that are named.
const MAX_NAMED: usize = 10;
/// Progress is reported after this many records.
const PROGRESS_STEP: u64 = 1024;

const TTL_HEADER: &str = "Nats-TTL";
/// The most redriven copies that are remembered, which takes 16 MB.
const MAX_REDRIVEN: usize = 1_000_000;
/// The most unread files that are named.
const MAX_NAMED_UNREAD: u64 = 1000;

/// The properties of the destination that the scan checks each message against.
pub(super) struct DestinationRequirements<'a> {
    /// The name of the consumer in the restored messages.
    pub(super) durable: &'a str,
    /// The destination takes only these subjects; empty for all.
    pub(super) filters: &'a [SubjectPattern],
    /// The stream that must be able to store each message.
    pub(super) target: Option<&'a RestoreTarget>,
    /// Whether the subject in the target depends only on the archived subject. Then one check per
    /// subject is enough.
    pub(super) maps_subjects: bool,
    /// The rules by which the destination encrypts bodies.
    pub(super) encryption: Option<&'a EncryptionSettings>,
}

/// Why a record cannot be restored.
#[derive(Debug, thiserror::Error)]
enum RecordFlaw {
    #[error("the archive has only its headers, and no payload")]
    NoBody,
    #[error("its payload is damaged")]
    DamagedBody,
    #[error(
        "it is a part of an object, and its JSON value can differ from its bytes, because jetsink before 0.5.0 or another program wrote the record; archive the object store again, into a new directory or prefix"
    )]
    ChangedChunk,
    #[error("its headers are malformed")]
    MalformedHeaders,
    #[error("its payload is encrypted; add --key-file, or --keep-encrypted")]
    NoKey,
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    #[error("{0}")]
    Refused(String),
}

/// Visits the records of the archive, and collects the messages and their problems.
struct ArchiveScan<'a> {
    source: &'a RestoreSource,
    requirements: &'a DestinationRequirements<'a>,
    progress: &'a dyn ProgressReporter,
    /// The stream and durable names for the restored messages; `None` until the stream is known.
    names: Option<Arc<SourceNames>>,
    /// The first few streams whose records the choice of a stream leaves out.
    other_streams: BTreeSet<String>,
    records_of_other_streams: u64,
    sorter: ExternalSorter,
    /// The subject and headers of the current record, encoded for the sorter.
    prefix: Vec<u8>,
    /// The archived subjects that the target stream is already known to accept.
    captured: FxHashSet<String>,
    /// Subjects of the copies, up to one more than [`MAX_SUBJECTS`].
    subjects: FxHashSet<String>,
    records: u64,
    flawed_records: u64,
    damaged_files: u64,
    named_problems: usize,
    /// The first message that the destination would encrypt a second time.
    encrypted_twice: Option<u64>,
    /// For each message that was republished from a dead letter, its original sequence and its own.
    redriven: Vec<(u64, u64)>,
    with_ttl: u64,
    unread: u64,
    /// The error that stopped the scan. It is kept here because a visitor can only return an I/O
    /// error.
    failure: Option<RestoreError>,
}

/// Reads and orders the selected messages.
pub(super) async fn scan(
    source: RestoreSource,
    requirements: &DestinationRequirements<'_>,
    progress: &dyn ProgressReporter,
) -> Result<SelectedMessages, RestoreError> {
    let selection = &source.selection;
    let scope = ArchiveScope {
        sequences: selection.sequences.clone(),
        since: selection.since,
        // Among several archives, the name chooses a stream instead.
        is_stream_named: selection.stream.is_some() && source.archives.places.len() == 1,
    };
    let stream = selection.stream.as_ref();
    let mut scan = ArchiveScan {
        source: &source,
        requirements,
        progress,
        names: stream.map(|stream| SourceNames::shared(stream, requirements.durable)),
        other_streams: BTreeSet::new(),
        records_of_other_streams: 0,
        sorter: ExternalSorter::new(MEMORY_BYTES),
        prefix: Vec::new(),
        captured: FxHashSet::default(),
        subjects: FxHashSet::default(),
        records: 0,
        flawed_records: 0,
        damaged_files: 0,
        named_problems: 0,
        encrypted_twice: None,
        redriven: Vec::new(),
        with_ttl: 0,
        unread: 0,
        failure: None,
    };
    let _phase = PhaseGuard::begin(progress, "reading the archive", None);
    for archive in &source.archives.places {
        if let Err(error) = archive.read(&scope, &mut scan).await {
            return Err(scan.failure.unwrap_or_else(|| error.into()));
        }
    }
    let problems = scan.problems();
    if let Some(problems) = problems.clone()
        && !source.allows_partial
    {
        return Err(RestoreError::Incomplete { problems });
    }
    let empty = RestoreError::Empty { hint: scan.hint() };
    let Some(names) = scan.names else {
        return Err(empty);
    };
    let sorted = scan.sorter.finish()?;
    let summary = RestoreSummary::of(&sorted, &names.stream, problems)?.ok_or(empty)?;
    let subjects = Some(scan.subjects).filter(|subjects| subjects.len() <= MAX_SUBJECTS);
    Ok(SelectedMessages {
        summary,
        names,
        subjects,
        sorted,
        encrypted_twice: scan.encrypted_twice,
        redriven: scan.redriven,
        with_ttl: scan.with_ttl,
        unread: scan.unread,
        other_streams: scan.other_streams.into_iter().collect(),
        records_of_other_streams: scan.records_of_other_streams,
        has_transform: source.archives.has_transform,
        decryptor: source.decryptor,
    })
}

impl ArchiveScan<'_> {
    fn is_in_range(&self, record: &ArchivedRecord<'_>) -> bool {
        let selection = &self.source.selection;
        let stored_at = record.identity.stored_at;
        selection.sequences.contains(&record.identity.sequence)
            && selection.since.is_none_or(|since| stored_at >= since)
            && selection.until.is_none_or(|until| stored_at < until)
            && is_selected(&selection.subjects, record.subject)
            && is_selected(self.requirements.filters, record.subject)
    }

    /// Returns the source names for a record of `stream`, or `None` if the operator chose another
    /// stream. Without a choice, the first record decides, and a second stream is an error.
    fn names_for(
        &mut self,
        stream: Option<&str>,
    ) -> Result<Option<Arc<SourceNames>>, RestoreObstacle> {
        let is_chosen = self.source.selection.stream.is_some();
        let Some(stream) = stream else {
            return match &self.names {
                Some(names) if is_chosen => Ok(Some(Arc::clone(names))),
                Some(_) | None => Err(RestoreObstacle::NoStreamName),
            };
        };
        if self.names.is_none() && !is_stream_name(stream) {
            return Err(RestoreObstacle::InvalidStreamName(stream.to_owned()));
        }
        let durable = self.requirements.durable;
        let names = self
            .names
            .get_or_insert_with(|| SourceNames::shared(stream, durable));
        if names.stream == stream {
            return Ok(Some(Arc::clone(names)));
        }
        if !is_chosen {
            let first = names.stream.clone();
            return Err(RestoreObstacle::SeveralStreams(first, stream.to_owned()));
        }
        self.records_of_other_streams += 1;
        if self.other_streams.len() < MAX_NAMED && !self.other_streams.contains(stream) {
            self.other_streams.insert(stream.to_owned());
        }
        Ok(None)
    }

    /// Whether the body stays encrypted (`--keep-encrypted`) and the destination would encrypt it
    /// again.
    fn would_encrypt_twice(&self, record: &ArchivedRecord<'_>) -> bool {
        let (ArchivedBody::Exact(body) | ArchivedBody::Json(body)) = record.body else {
            return false;
        };
        let encrypts = |settings: &EncryptionSettings| {
            let rule = settings.rule_for(record.subject);
            rule.is_some_and(|(_, _, key_ids)| !key_ids.is_empty())
        };
        self.source.keeps_encrypted
            && self.requirements.encryption.is_some_and(encrypts)
            && spooled::is_encrypted(body)
    }

    /// Hands a selected record to the sorter, or counts it as flawed.
    fn add(&mut self, record: &ArchivedRecord<'_>) -> Result<(), RestoreError> {
        if !self.is_in_range(record) {
            return Ok(());
        }
        let Some(names) = self.names_for(record.stream)? else {
            return Ok(());
        };
        if self.encrypted_twice.is_none() && self.would_encrypt_twice(record) {
            self.encrypted_twice = Some(record.identity.sequence);
        }
        match self.examine(record, &names) {
            Ok((flags, body)) => {
                let parts = [self.prefix.as_slice(), body];
                self.sorter.push(record.identity, flags, &parts)?;
                self.note_headers(record, &names);
            }
            Err(flaw) => {
                self.flawed_records += 1;
                let sequence = record.identity.sequence;
                self.name_problem(&format!("message {sequence} cannot be restored: {flaw}"));
            }
        }
        Ok(())
    }

    /// Notes whether the record has a time to live or is a redriven copy, for the warnings to the
    /// operator. `self.prefix` must already hold this record's headers.
    fn note_headers(&mut self, record: &ArchivedRecord<'_>, names: &Arc<SourceNames>) {
        if !record.headers.contains(ORIGIN_HEADERS[0]) && !record.headers.contains(TTL_HEADER) {
            return;
        }
        let Ok(message) = spooled::read(self.prefix.clone(), record.identity, names) else {
            return;
        };
        self.with_ttl += u64::from(message.headers.get(TTL_HEADER).is_some());
        if let Some(original) = Origin::of_redriven(&message.headers, &names.stream)
            && self.redriven.len() < MAX_REDRIVEN
        {
            self.redriven
                .push((original.sequence, record.identity.sequence));
        }
    }

    /// Checks that a record can be restored, and encodes its subject and headers into
    /// `self.prefix`. Returns its flags, such as `IS_ENCRYPTED`, and its body.
    fn examine<'record>(
        &mut self,
        record: &ArchivedRecord<'record>,
        names: &Arc<SourceNames>,
    ) -> Result<(u8, &'record [u8]), RecordFlaw> {
        let (mut flags, body) = match record.body {
            ArchivedBody::Exact(body) => (0, body),
            ArchivedBody::Json(_) if is_object_chunk(record.subject) => {
                return Err(RecordFlaw::ChangedChunk);
            }
            // A space after the first bracket suggests indented JSON that has lost its line breaks.
            ArchivedBody::Json(body @ [b'{' | b'[', b' ', ..]) => {
                (IS_JSON_VALUE | LOOKS_FLATTENED, body)
            }
            ArchivedBody::Json(body) => (IS_JSON_VALUE, body),
            ArchivedBody::Omitted => return Err(RecordFlaw::NoBody),
            ArchivedBody::Damaged => return Err(RecordFlaw::DamagedBody),
        };
        let is_encrypted = !self.source.keeps_encrypted && spooled::is_encrypted(body);
        if is_encrypted {
            if !self.source.decryptor.has_keys() {
                return Err(RecordFlaw::NoKey);
            }
            flags = IS_ENCRYPTED;
        }
        flags |= match record.is_transformed {
            Some(true) => IS_TRANSFORMED,
            Some(false) => 0,
            None => MAY_BE_TRANSFORMED,
        };
        spooled::write_prefix(record.subject, record.headers, &mut self.prefix)
            .ok_or(RecordFlaw::MalformedHeaders)?;
        let surely_fits = self.requirements.target.is_none_or(|target| {
            target.surely_fits(self.prefix.len() + names.stream.len(), body.len())
                && self.captured.contains(record.subject)
        });
        if is_encrypted || !surely_fits {
            self.dry_run(record, body, is_encrypted, names)?;
        }
        Ok((flags, body))
    }

    /// Decrypts the record and builds its copy for the target stream, to see whether either step
    /// fails.
    fn dry_run(
        &mut self,
        record: &ArchivedRecord<'_>,
        body: &[u8],
        is_encrypted: bool,
        names: &Arc<SourceNames>,
    ) -> Result<(), RecordFlaw> {
        let content = [self.prefix.as_slice(), body].concat();
        let message = spooled::read(content, record.identity, names);
        let mut message = message.map_err(|_| RecordFlaw::MalformedHeaders)?;
        if is_encrypted {
            spooled::decrypt(&mut message, &self.source.decryptor)?;
        }
        let Some(target) = self.requirements.target else {
            return Ok(());
        };
        let copy = target.copy(&Record::new(message));
        let copy = copy.map_err(|refusal| RecordFlaw::Refused(refusal.detail))?;
        if self.subjects.len() <= MAX_SUBJECTS {
            self.subjects.insert(copy.subject);
        }
        if self.requirements.maps_subjects && self.captured.len() < MAX_SUBJECTS {
            self.captured.insert(record.subject.to_owned());
        }
        Ok(())
    }

    fn name_problem(&mut self, problem: &str) {
        if self.named_problems < MAX_NAMED {
            self.named_problems += 1;
            self.progress.note(problem);
        }
    }

    /// Describes the records and files that cannot be restored, if there are any.
    fn problems(&self) -> Option<String> {
        let mut problems = Vec::new();
        if self.flawed_records > 0 {
            let records = counted(self.flawed_records, "record");
            problems.push(format!("{records} cannot be restored"));
        }
        if self.damaged_files > 0 {
            let files = counted(self.damaged_files, "file");
            problems.push(format!("{files} cannot be read completely as full records"));
        }
        (!problems.is_empty()).then(|| problems.join(", and "))
    }

    /// Returns the end of the error message for an empty selection, which says what the archive
    /// has.
    fn hint(&self) -> String {
        let streams: Vec<_> = self.other_streams.iter().map(String::as_str).collect();
        match (&self.names, streams.is_empty()) {
            (Some(names), false) => format!(
                " for stream {}; it has messages of {}",
                names.stream,
                streams.join(", ")
            ),
            _ => format!(
                "; {} read. Check the location of the archive, the subjects, the sequences and \
                 the times, which are in UTC by default",
                counted(self.records, "record")
            ),
        }
    }
}

impl ArchiveVisitor for ArchiveScan<'_> {
    fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()> {
        self.records += 1;
        if self.records.is_multiple_of(PROGRESS_STEP) {
            self.progress.advance(self.records);
        }
        self.add(record).map_err(|failure| {
            self.failure = Some(failure);
            io::Error::other("the scan has stopped")
        })
    }

    fn skipped(&mut self, description: String) {
        self.unread += 1;
        if self.unread <= MAX_NAMED_UNREAD {
            self.progress.note(&description);
        }
    }

    fn damage(&mut self, description: String) {
        self.damaged_files += 1;
        self.name_problem(&description);
    }
}
