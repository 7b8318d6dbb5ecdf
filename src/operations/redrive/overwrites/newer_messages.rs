//! Searches one pipeline's source stream for newer messages that a redriven message would
//! overwrite.
//!
//! A message's *target* is a hash of what its write replaces in the sink, such as a row or a key.
//! Its *version* is its position in the stream; a redriven copy has the version of its original.
//! This file reads the stream and computes both. [`TargetVersions`] stores them and decides.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::error::chain;
use jetsink_base::reason::Stage;
use jetsink_base::subject::{partition_of, without_partition};
use jetsink_config::Settings;
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_jetstream::api::{ConsumerConfig, ConsumerInfo};
use jetsink_message::envelope::{Envelope, Identity, SourceNames};
use jetsink_message::record::Record;
use jetsink_nats::{FactsReader, NatsError, StreamMessage, StreamScanner};
use tokio::time::Instant;

use super::conflict::{OverwriteConflict, UnknownTargets};
use super::targets::Targets;
use super::versions::{
    LetterFacts, MessageFacts, TargetVersions, TargetWrite, VersionRules, WriteDecision, WritePath,
    version_of,
};
use crate::dead_letters::DlqError;
use crate::dead_letters::original::original_in_letter;
use crate::dead_letters::session::DlqSession;
use crate::message::OperationMessage;
use crate::redrive::{RedriveRequest, RedriveRoute, Safety, partition_of_durable};

/// A read of the stream's new messages serves the checks for as long as it took, within these
/// bounds. So a distant server does not cost a round trip for each letter.
const MIN_READ_LIFETIME: Duration = Duration::from_millis(10);
const MAX_READ_LIFETIME: Duration = Duration::from_millis(100);
/// A read of up to this many messages completes even if the operator stops the redrive, so that the
/// writes in flight are still checked.
const SHORT_READ: u64 = 256;
/// Up to this many new messages need fewer round trips one by one than in a scan.
const MAX_SINGLE_READS: u64 = 4;

/// The check for one pipeline with a sink in which the last write wins.
pub(super) struct NewerMessageCheck {
    source: Arc<SourceNames>,
    /// The configuration of the pipeline's durable, of which only the subject filters are used.
    durable: ConsumerConfig,
    has_partitions: bool,
    /// Messages from before this time were in an earlier stream of the same name.
    pub(super) exists_since: Timestamp,
    is_concurrent: bool,
    targets: Targets,
    pub(super) versions: TargetVersions,
    /// The range that was read so far, if any. After a failed read this stays `Err`, so that later
    /// letters do not each wait for a timeout.
    read: Result<Option<ScannedRange>, String>,
    /// How long the last read serves a check before a write.
    pub(super) read_lifetime: Duration,
}

/// The sequences that were added to `versions`, and the time of the last read.
#[derive(Clone, Copy)]
struct ScannedRange {
    first: u64,
    last: u64,
    at: Instant,
}

impl NewerMessageCheck {
    /// `None` if the pipeline needs no check.
    pub(super) async fn open(
        session: &DlqSession,
        request: &RedriveRequest,
        settings: &Settings,
    ) -> Result<Option<Self>, DlqError> {
        let targets = Targets::of(settings).map_err(|error| DlqError::refused(chain(&error)))?;
        let Some(targets) = targets else {
            return Ok(None);
        };
        let consumer = &settings.consumer;
        let has_partitions = consumer.partitions.count.is_some() || consumer.partition.is_some();
        let mut durable = ConsumerConfig::default();
        if !has_partitions {
            durable
                .filter_subjects
                .clone_from(&consumer.filter_subjects);
            let reader = FactsReader::new(&session.connection, session.request_timeout);
            if let Some(found) = reader
                .consumer(&consumer.stream, &consumer.durable)
                .await
                .found()
            {
                durable.clone_from(&found.config);
            }
        }
        let delivery = &settings.delivery;
        // With one common target, the stream's order must do. Otherwise only the newest letter would
        // pass, although most letters have different rows.
        let keeps_order = delivery.keeps_order_after_failures()
            || (targets.are_all_equal() && !delivery.allows_concurrent_requests());
        let path = match request.route {
            RedriveRoute::ThroughPipeline => WritePath::Direct,
            RedriveRoute::Publish { .. } if keeps_order => WritePath::OrderedCopies,
            RedriveRoute::Publish { .. } => WritePath::UnorderedCopies,
        };
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        let is_concurrent = path == WritePath::Direct
            && delivery.allows_concurrent_requests()
            && !targets.are_all_equal();
        Ok(Some(Self {
            durable,
            has_partitions,
            is_concurrent,
            ..Self::new(session, source, targets, path, request.accepted).await
        }))
    }

    /// The check for a durable whose record says that the last write wins.
    pub(super) async fn without_file(
        session: &DlqSession,
        request: &RedriveRequest,
        stream: &str,
        durable: &ConsumerInfo,
    ) -> Self {
        let source = SourceNames::shared(stream, &durable.name);
        let targets = Targets::all_equal(UnknownTargets::NoFile);
        let path = WritePath::OrderedCopies;
        // A copy has the subject as it was published, without the number of its partition.
        let is_partition = partition_of_durable(&durable.name).is_some_and(|number| {
            let filters = durable.config.filters();
            filters
                .iter()
                .any(|filter| partition_of(filter) == Some(number))
        });
        Self {
            durable: if is_partition {
                ConsumerConfig::default()
            } else {
                durable.config.clone()
            },
            ..Self::new(session, source, targets, path, request.accepted).await
        }
    }

    /// The check for a durable without filters.
    async fn new(
        session: &DlqSession,
        source: Arc<SourceNames>,
        targets: Targets,
        path: WritePath,
        accepted: Safety,
    ) -> Self {
        let stream = session.connection.stream(&source.stream).await;
        let exists_since = match &stream {
            // A mirror has the times of another stream.
            Ok(stream) if stream.config.mirror.is_none() => stream.exists_since(),
            Ok(_) | Err(_) => 0,
        };
        let evicts_by_subject = stream.as_ref().is_ok_and(|stream| {
            stream.config.keeps_what_is_settled() && stream.config.evicts_per_subject()
        });
        Self {
            source,
            durable: ConsumerConfig::default(),
            has_partitions: false,
            exists_since: Timestamp(exists_since),
            is_concurrent: false,
            versions: TargetVersions::new(VersionRules {
                path,
                accepted,
                is_partial: targets.sink.is_partial(),
                are_targets_exact: targets.are_exact(),
                evicts_by_target: evicts_by_subject && targets.sink.follows_from_subject(),
            }),
            targets,
            read: stream.map(|_| None).map_err(|error| chain(&error)),
            read_lifetime: MIN_READ_LIFETIME,
        }
    }

    pub(super) fn has_made(&self, letter: &Summary) -> bool {
        letter.stream.as_ref() == Some(&self.source.stream)
            && letter.consumer.as_ref() == Some(&self.source.consumer)
    }

    /// Says why a letter is not sent to this pipeline's sink.
    pub(super) fn explain(&self, conflict: &OverwriteConflict) -> String {
        let cause = conflict.as_cause(&self.source);
        match (conflict, self.targets.unknown) {
            (OverwriteConflict::MayBeNewer(_), Some(unknown)) => format!("{cause}: {unknown}"),
            _ => cause,
        }
    }

    pub(super) const fn source(&self) -> &Arc<SourceNames> {
        &self.source
    }

    /// Whether the redrive writes to different targets at the same time.
    pub(super) const fn is_concurrent(&self) -> bool {
        self.is_concurrent
    }

    /// Whether the pipeline would receive a message with this stream and subject.
    pub(super) fn receives(&self, stream: &str, subject: &str) -> bool {
        self.source.stream == stream && self.durable.delivers(subject)
    }

    /// Computes the target and version of a dead letter. `complete` is its message, if that can be
    /// sent. `rejected` identifies the rejected message, and differs from `original` if that
    /// message was a copy from an earlier redrive.
    pub(super) fn letter_facts(
        &self,
        letter: &Recovered,
        complete: Option<OperationMessage>,
        rejected: Identity,
        original: Identity,
    ) -> LetterFacts {
        let is_complete = complete.is_some();
        let message = complete.or_else(|| original_in_letter(letter, true).ok());
        let (target, reaches_sink) = message.map_or((None, false), |message| {
            self.targets
                .target_of(message.envelope(Arc::clone(&self.source)))
        });
        // A failure at the delivery stage, such as a timeout, leaves open whether the sink has the
        // message. So does an unclear try before a clear rejection.
        let is_clear_rejection = Stage::ALL.iter().any(|stage| {
            *stage != Stage::Delivery && letter.summary.stage.as_deref() == Some(stage.as_str())
        });
        LetterFacts {
            rejected: version_of(rejected, self.exists_since),
            version: version_of(original, self.exists_since),
            target,
            may_be_stored: !is_clear_rejection || letter.summary.had_unclear_try,
            is_in_run: is_complete && reaches_sink,
        }
    }

    /// Decides whether a message may be written. Returns `None` if it overwrites nothing, and
    /// otherwise also the record that the sink would get. Unless the message `is_from_own_stream`,
    /// its sequence cannot be compared with those of the pipeline's stream.
    pub(super) async fn decide(
        &mut self,
        session: &DlqSession,
        message: Envelope,
        is_from_own_stream: bool,
    ) -> Option<(TargetWrite, Record, WriteDecision)> {
        let version = self.version(&message);
        let record = self.targets.transformed(message)?;
        let target = self.targets.sink.target(&record)?;
        if !self.targets.sink.applies_to(&record).await {
            return None;
        }
        let mut write = TargetWrite {
            target,
            version,
            checked_up_to: 0,
        };
        let accepted = self.versions.rules().accepted;
        // Then no result could keep the letter, and one common target would forbid batches.
        let is_blind = accepted != Safety::Safe && self.targets.are_all_equal();
        if is_blind {
            write.target = version.sequence;
        }
        if accepted == Safety::Outdated {
            return Some((write, record, WriteDecision::default()));
        }
        if is_blind {
            let (safety, conflict) = (Safety::Uncertain, None);
            return Some((write, record, WriteDecision { safety, conflict }));
        }
        if !is_from_own_stream {
            write.version.sequence = 0;
            let conflict = OverwriteConflict::Unknown("the original was not in that stream".into());
            let safety = conflict.safety();
            let conflict = (safety > accepted).then_some(conflict);
            return Some((write, record, WriteDecision { safety, conflict }));
        }
        let max_age = match self.versions.rules().path {
            // A direct write is checked again.
            WritePath::Direct => MAX_READ_LIFETIME,
            WritePath::OrderedCopies | WritePath::UnorderedCopies => self.read_lifetime,
        };
        let decision = self
            .decide_write(session, &mut write, &record, max_age)
            .await;
        Some((write, record, decision))
    }

    /// Compares a write with the stream as it was at most `max_age` ago.
    pub(super) async fn decide_write(
        &mut self,
        session: &DlqSession,
        write: &mut TargetWrite,
        record: &Record,
        max_age: Duration,
    ) -> WriteDecision {
        let first = self.versions.first_needed(write.target, write.version);
        let read = self.refresh(session, first, max_age).await;
        write.checked_up_to = read.as_ref().map_or(0, |read| read.last);
        // The sink is asked after the stream was read, so it has all that the stream had removed.
        if read.is_ok()
            && self.versions.has_gap_behind(*write)
            && self.targets.sink.was_never_written(record).await
        {
            self.versions.note_never_written(*write);
        }
        self.versions.decide(*write, read.err())
    }

    /// Searches the messages that arrived between the check of a write and its confirmation.
    /// `copy` is the sequence of a published copy.
    pub(super) async fn find_race(
        &mut self,
        session: &DlqSession,
        write: TargetWrite,
        copy: Option<u64>,
        confirmed_at: Instant,
    ) -> Option<OverwriteConflict> {
        if write.checked_up_to == 0 {
            // The operator has accepted a write without a check.
            return None;
        }
        match self
            .refresh(session, write.version.sequence, confirmed_at.elapsed())
            .await
        {
            Ok(read) => self
                .versions
                .find_race(write, copy.unwrap_or(read.last).min(read.last)),
            Err(why) => Some(OverwriteConflict::Unknown(why)),
        }
    }

    /// Reads the messages from this sequence on, unless that was done within `max_age`.
    async fn refresh(
        &mut self,
        session: &DlqSession,
        sequence: u64,
        max_age: Duration,
    ) -> Result<ScannedRange, String> {
        let sequence = sequence.max(1);
        match self.read.clone()? {
            Some(read) if read.first <= sequence && read.at.elapsed() < max_age => Ok(read),
            earlier => {
                let began = Instant::now();
                let read = Box::pin(self.read_from(session, sequence, earlier))
                    .await
                    .map_err(|error| chain(&error));
                self.read = read.clone().map(Some);
                self.read_lifetime = began.elapsed().clamp(MIN_READ_LIFETIME, MAX_READ_LIFETIME);
                read
            }
        }
    }

    /// Reads what is still unknown between this sequence and the end of the stream.
    async fn read_from(
        &mut self,
        session: &DlqSession,
        sequence: u64,
        earlier: Option<ScannedRange>,
    ) -> Result<ScannedRange, NatsError> {
        if let Some(read) = earlier.filter(|read| read.first <= sequence)
            && let Some(read) = self.read_few(session, read).await?
        {
            return Ok(read);
        }
        let scanner = StreamScanner::open(&session.connection, &self.source.stream, |_| {}).await?;
        let last = scanner.stream().state.last_seq;
        let (first, known_last) = earlier.map_or((last + 1, last), |read| (read.first, read.last));
        if sequence < first {
            session.reporter.stall("searching for newer messages");
            self.scan(session, &scanner, sequence..=first - 1).await?;
        }
        self.scan(session, &scanner, known_last + 1..=last).await?;
        // More messages can have arrived during a long scan.
        let newest = session
            .connection
            .stream(&self.source.stream)
            .await?
            .state
            .last_seq;
        self.scan(session, &scanner, last + 1..=newest).await?;
        Ok(ScannedRange {
            first: first.min(sequence),
            last: newest,
            at: Instant::now(),
        })
    }

    /// Extends a range to the end of the stream, unless that needs a scan.
    async fn read_few(
        &mut self,
        session: &DlqSession,
        read: ScannedRange,
    ) -> Result<Option<ScannedRange>, NatsError> {
        let stream = &self.source.stream;
        let last = session.connection.stream(stream).await?.state.last_seq;
        if !(read.last..=read.last + MAX_SINGLE_READS).contains(&last) {
            return Ok(None);
        }
        for sequence in read.last + 1..=last {
            if let Some(message) = session.pages.get_from(stream, sequence).await? {
                self.versions.add_message(self.message_facts(message));
            }
        }
        let at = Instant::now();
        Ok(Some(ScannedRange { last, at, ..read }))
    }

    /// Reads a range of the stream into `versions`.
    async fn scan(
        &mut self,
        session: &DlqSession,
        scanner: &StreamScanner<'_>,
        sequences: RangeInclusive<u64>,
    ) -> Result<(), NatsError> {
        let may_stop = sequences.end().saturating_sub(*sequences.start()) > SHORT_READ;
        let mut scan = scanner.range(sequences, None);
        while !(may_stop && session.stop.is_cancelled())
            && let Some(message) = scan.next().await?
        {
            self.versions.add_message(self.message_facts(message));
        }
        scan.close().await;
        Ok(())
    }

    fn message_facts(&self, message: StreamMessage) -> MessageFacts {
        let mut hasher = DefaultHasher::new();
        message.subject.hash(&mut hasher);
        let mut message = message.into_envelope(&self.source, 1);
        if self.has_partitions {
            let partition = partition_of(&message.subject);
            message.subject = without_partition(message.subject, partition);
        }
        let identity = message.identity();
        let version = self.version(&message);
        let (target, reaches_sink) = if self.durable.delivers(&message.subject) {
            self.targets.target_of(message)
        } else {
            (None, false)
        };
        MessageFacts {
            identity,
            version,
            target,
            subject_hash: u32::try_from(hasher.finish() >> 32).unwrap_or(0),
            reaches_sink,
        }
    }

    fn version(&self, message: &Envelope) -> Identity {
        let original = message
            .identity()
            .before_redrives(&message.headers, &message.source.stream);
        version_of(original, self.exists_since)
    }
}
