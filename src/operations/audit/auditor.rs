//! Runs an audit, which checks that each message of a stream has left a *trace*: a record in the
//! sink, a dead letter, or a log entry that its dead letter was discarded.
//!
//! A daemon or a redrive may run meanwhile. A message only moves forward through the following
//! states, and enters the next state before it leaves the previous one. The audit reads them in the
//! same order, so it cannot miss a message that is moving:
//!
//! 1. The message is unsettled, according to the snapshot of its durable. Every message up to the
//!    durable's *ack floor* is settled.
//! 2. It has a dead letter.
//! 3. Its dead letter was discarded, or it has a record in the sink.
//! 4. A redrive has published a copy of it, or a newer message has overwritten its row.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_config::Settings;
use jetsink_jetstream::api::nanoseconds;
use jetsink_nats::{Connection, StreamPages};
use jetsink_sinks::SequenceCollector;
use jetsink_sinks_contract::{ReadScope, RecordVisitor};
use roaring::RoaringTreemap;

use super::destinations::SinkReaders;
use super::discarded::DiscardSources;
use super::expectation::RecordPredictor;
use super::in_flight::MessagesAboveFloor;
use super::letters::AuditedDeadLetters;
use super::messages::{StoredMessages, sequences_between};
use super::report::AuditReport;
use super::snapshot::{AuditSnapshot, DurableStart};
use super::successors::{self, RedrivenCopyIndex};
use super::tally::{AuditTally, UncheckedCause};
use super::window::{AuditWindow, SequenceStatus, UnaccountedSequences, WINDOW_SEQUENCES};
use super::{AuditError, AuditRequest};
use crate::progress::ProgressReporter;

/// By default the audit includes this many sequences before the first message of the stream. A work
/// queue has no settled messages, but its sink can still show doubled ones and gaps.
const LOOKBACK_SEQUENCES: u64 = 1_000_000;

/// Audits one pipeline with all its partitions. The fields are the data sources that the steps of
/// the audit share.
pub struct Auditor<'a> {
    pub(super) connection: &'a Connection,
    pub(super) settings: &'a Settings,
    pub(super) progress: &'a dyn ProgressReporter,
    pub(super) snapshot: Arc<AuditSnapshot>,
    pub(super) stream: StoredMessages<'a>,
    pub(super) letters: Option<AuditedDeadLetters<'a>>,
    pub(super) predictor: RecordPredictor,
    pub(super) copies: RedrivenCopyIndex,
    pub(super) sink_readers: SinkReaders,
    discards: DiscardSources<'a>,
}

impl<'a> Auditor<'a> {
    /// Opens the streams and takes a snapshot of the durables' positions. `discard_files` are files
    /// that `jetsink dlq discard --audit-file` wrote.
    pub async fn new(
        connection: &'a Connection,
        settings: &'a Settings,
        sink_readers: SinkReaders,
        discard_files: Vec<PathBuf>,
        progress: &'a dyn ProgressReporter,
    ) -> Result<Self, AuditError> {
        let stream = &settings.consumer.stream;
        let snapshot =
            Arc::new(AuditSnapshot::take(connection, stream, &settings.pipelines()).await?);
        let letters = match &settings.dead_letter {
            Some(letters) => Some(AuditedDeadLetters::open(connection, letters, progress).await?),
            None => None,
        };
        Ok(Self {
            connection,
            settings,
            progress,
            stream: StoredMessages::open(connection, stream, progress).await?,
            letters,
            predictor: RecordPredictor::new(settings, &snapshot, sink_readers.shape.clone())?,
            copies: RedrivenCopyIndex::default(),
            discards: DiscardSources::in_files(discard_files),
            snapshot,
            sink_readers,
        })
    }

    /// Audits the requested messages and returns the report.
    pub async fn run(&mut self, request: &AuditRequest) -> Result<AuditReport, AuditError> {
        let sequences = self.range(request).await?;
        let tally = self.audit(&sequences).await?;
        Ok(AuditReport {
            before_ledger: self.missing_before_ledger(&tally).await?,
            ..AuditReport::new(self, sequences, tally)
        })
    }

    /// Returns the missing messages below the lowest entry of a ledger, or all for an empty ledger.
    pub(super) async fn missing_before_ledger(
        &mut self,
        tally: &AuditTally,
    ) -> Result<RoaringTreemap, AuditError> {
        if !self.sink_readers.has_ledger() {
            return Ok(RoaringTreemap::new());
        }
        let mut missing = tally.missing.clone();
        missing.remove_range(tally.recorded.min().unwrap_or(u64::MAX)..);
        if let Some(first) = missing.min() {
            // The audited range can begin behind the lowest entry.
            let scope = self.scope(1..=first);
            let earlier = self.sink_readers.newest_entry(scope, self.progress).await?;
            if earlier.is_some() {
                missing.clear();
            }
        }
        Ok(missing)
    }

    /// The highest sequence that the sink can have. A ledger knows it, also after its database has
    /// gone back in time.
    pub(super) async fn last_stored(&mut self) -> Result<u64, AuditError> {
        let durables = self.snapshot.durables.iter();
        let delivered = durables.map(|durable| durable.last_delivered()).max();
        let delivered = delivered.unwrap_or(0);
        if !self.sink_readers.has_ledger() {
            return Ok(delivered);
        }
        let scope = self.scope(1..=delivered);
        let newest = self.sink_readers.newest_entry(scope, self.progress).await?;
        Ok(newest.unwrap_or(0))
    }

    /// Returns the sequences that the request selects, up to the end of the stream.
    async fn range(&mut self, request: &AuditRequest) -> Result<RoaringTreemap, AuditError> {
        let named = request.sequences.clone().unwrap_or(0..=u64::MAX);
        let mut first = *named.start();
        if first == 0 {
            first = self.default_first().await?;
        } else {
            self.check_in_stream(first)?;
        }
        if let Some(time) = request.since {
            first = self.first_of_period(time, first).await?;
        }
        let last = self.snapshot.stream.state.last_seq.min(*named.end());
        Ok(sequences_between(first, last))
    }

    /// Refuses a sequence that the stream has not reached: an empty audit would look clean.
    pub(super) fn check_in_stream(&self, sequence: u64) -> Result<(), AuditError> {
        let last = self.snapshot.stream.state.last_seq;
        if sequence <= last {
            return Ok(());
        }
        Err(AuditError::BeyondEnd {
            sequence,
            stream: self.snapshot.stream_name().to_owned(),
            last,
        })
    }

    /// Returns the first sequence to audit if the request names none: the earliest start of a
    /// durable, but at most [`LOOKBACK_SEQUENCES`] before the stream's oldest message.
    async fn default_first(&self) -> Result<u64, AuditError> {
        let first_in_stream = self.snapshot.stream.state.first_seq;
        let mut earliest = u64::MAX;
        for durable in &self.snapshot.durables {
            earliest = earliest.min(match durable.start {
                DurableStart::Sequence(first) => first,
                DurableStart::Time(time) | DurableStart::Creation(time) => {
                    let first = self.first_since(time).await?;
                    // If this is the oldest message, the durable can have begun at a removed one.
                    if first > first_in_stream { first } else { 1 }
                }
            });
        }
        Ok(earliest.max(first_in_stream.saturating_sub(LOOKBACK_SEQUENCES)))
    }

    /// Returns the first sequence to audit for `--since time`, which is at least `earliest`.
    ///
    /// If the stream has already removed the messages of that time, their timestamps are only in
    /// the sink. The audit then begins after the sink's last record that is older than `time`.
    async fn first_of_period(&mut self, time: Timestamp, earliest: u64) -> Result<u64, AuditError> {
        let state = &self.snapshot.stream.state;
        let is_in_stream = state.messages > 0 && nanoseconds(&state.first_ts) <= time.0;
        if is_in_stream || state.first_seq <= earliest {
            return Ok(earliest.max(self.first_since(time).await?));
        }
        let removed = earliest..=state.first_seq - 1;
        let stream_began = self.snapshot.earliest_timestamp();
        let mut older =
            SequenceCollector::new(removed.clone(), stream_began..=Timestamp(time.0 - 1));
        self.read_sink(removed, &mut older).await?;
        Ok(older.found.max().map_or(earliest, |last| last + 1))
    }

    /// Returns a sequence shortly before the first message that was stored at or after `time`.
    async fn first_since(&self, time: Timestamp) -> Result<u64, AuditError> {
        let stream = self.snapshot.stream_name();
        let (mut pages, state) = StreamPages::open(self.connection, stream).await?;
        Ok(pages.first_since(time, (state.first, state.last)).await?)
    }

    /// Finds the outcome of each sequence.
    pub(super) async fn audit(
        &mut self,
        sequences: &RoaringTreemap,
    ) -> Result<AuditTally, AuditError> {
        let mut tally = AuditTally::default();
        let UnaccountedSequences {
            settled: mut absent,
            mut in_flight,
        } = self.match_records(sequences, &mut tally).await?;
        for (durable, messages) in &mut in_flight {
            self.count_unsettled(*durable, messages, sequences, &mut tally)
                .await?;
            absent |= &messages.without_trace;
        }
        // A message needs no record if a redriven copy or a newer message of its key replaced it.
        let mut absent = Box::pin(successors::tally_replaced(self, absent, &mut tally)).await?;
        let unchecked_cause = self.unchecked_cause(&tally);
        for messages in in_flight.values() {
            messages.take_uncertain(&mut absent, unchecked_cause, &mut tally);
        }
        tally.add_absent(&absent, unchecked_cause);
        Box::pin(successors::find_repeated(self, &mut tally)).await?;
        self.find_lost_messages(&mut tally).await?;
        for warning in &self.sink_readers.warnings {
            tally.warnings.add(warning.clone());
        }
        let name = self.snapshot.stream_name();
        let stream = self.connection.stream(name).await?;
        if !stream.is_same_as(self.snapshot.stream.created_at()) {
            return Err(AuditError::StreamRecreated(name.to_owned()));
        }
        Ok(tally)
    }

    /// Returns a cause if the audit may not have seen all records. A message without a record then
    /// counts as unchecked instead of missing.
    fn unchecked_cause(&self, tally: &AuditTally) -> Option<UncheckedCause> {
        if tally.has_unread_data {
            return Some(UncheckedCause::Unreadable);
        }
        let may_be_elsewhere = self.sink_readers.may_be_elsewhere;
        may_be_elsewhere.then_some(UncheckedCause::OtherDaemon)
    }

    /// Tallies the messages that have a record, a dead letter or a discard, and returns the
    /// remaining sequences. It works through one window of sequences at a time, to bound the
    /// memory.
    async fn match_records(
        &mut self,
        sequences: &RoaringTreemap,
        tally: &mut AuditTally,
    ) -> Result<UnaccountedSequences, AuditError> {
        let backlog = sequences & &self.known_backlog();
        tally.add_unsettled(backlog.len());
        let mut remaining = sequences - &backlog;
        let mut unaccounted = UnaccountedSequences::default();
        while let Some(first) = remaining.min() {
            let last = first.saturating_add(WINDOW_SEQUENCES - 1);
            let part = &remaining & &sequences_between(first, last);
            remaining.remove_range(first..=last);
            let window = Box::pin(self.read_window(first, &part)).await?;
            if let Some(created) = self.snapshot.expects_gaps_before() {
                tally.last_before_durable = window
                    .last_record_before(created)
                    .or(tally.last_before_durable);
            }
            window.finish(&part, tally, &mut unaccounted);
        }
        Ok(unaccounted)
    }

    /// Tallies the unsettled messages of the durable with this `index`. The server reports how many
    /// messages above the ack floor are unsettled, but not which.
    ///
    /// If it reports exactly one, that is the oldest message above the floor, and all later
    /// messages are acknowledged. The floor can lag behind, so the audit concludes this only if the
    /// oldest message has left no trace.
    async fn count_unsettled(
        &mut self,
        index: u16,
        in_flight: &mut MessagesAboveFloor,
        audited: &RoaringTreemap,
        tally: &mut AuditTally,
    ) -> Result<(), AuditError> {
        let snapshot = Arc::clone(&self.snapshot);
        let Some(durable) = snapshot.durables.get(usize::from(index)) else {
            return Ok(());
        };
        in_flight.unsettled = durable.info.num_ack_pending;
        let filters = durable.info.config.filters();
        let above_floor = durable.ack_floor() + 1;
        if in_flight.unsettled == 1
            && let Some(oldest) = self.stream.first_from(above_floor, &filters).await?
        {
            if in_flight.without_trace.remove(oldest) {
                tally.add_unsettled(1);
                in_flight.unsettled = 0;
            } else if !audited.contains(oldest) && self.has_no_trace(oldest).await? {
                in_flight.unsettled = 0;
            }
        }
        in_flight.count_unsettled(tally);
        Ok(())
    }

    /// Whether a message above the ack floor has no record, dead letter or discard.
    async fn has_no_trace(&mut self, sequence: u64) -> Result<bool, AuditError> {
        let sequences = sequences_between(sequence, sequence);
        let found = self
            .match_records(&sequences, &mut AuditTally::default())
            .await?;
        let mut in_flight = found.in_flight.values();
        Ok(in_flight.any(|messages| messages.without_trace.contains(sequence)))
    }

    /// Marks messages as lost that have left the stream without a trace. This is only sound if
    /// every sequence must leave a trace, so it is skipped for pipelines with filters, skip rules
    /// or a ledger, whose old entries are pruned.
    async fn find_lost_messages(&self, tally: &mut AuditTally) -> Result<(), AuditError> {
        if tally.missing.is_empty() && tally.untraced.is_empty() {
            return Ok(());
        }
        let removed_letters = match &self.letters {
            Some(letters) => letters.removed_count().await?,
            None => 0,
        };
        if removed_letters > 0 {
            self.discards.warn_if_unread(&mut tally.warnings);
        }
        // A mirror with a filter skips the sequences of the messages that it leaves out.
        let mirror = self.snapshot.stream.config.mirror.as_ref();
        let has_own_gaps = mirror.is_some_and(|mirror| {
            !mirror.filter_subject.is_empty() || !mirror.subject_transforms.is_empty()
        });
        if let Some(durable) = self.snapshot.unfiltered_durable()
            && self.predictor.all_leave_a_trace()
            && self.unchecked_cause(tally).is_none()
            && !has_own_gaps
            && !self.sink_readers.has_ledger()
        {
            let first = match durable.start {
                DurableStart::Sequence(first) => first,
                DurableStart::Time(_) | DurableStart::Creation(_) => 1,
            };
            tally.find_lost(first..=durable.ack_floor(), removed_letters);
        }
        Ok(())
    }

    /// Returns the sequences that the durable has not delivered yet, which are unsettled and need
    /// not be read. The set is empty if filters or deleted messages could leave gaps in that range.
    fn known_backlog(&self) -> RoaringTreemap {
        let state = &self.snapshot.stream.state;
        if state.num_deleted != 0 {
            return RoaringTreemap::new();
        }
        let Some(durable) = self.snapshot.unfiltered_durable() else {
            return RoaringTreemap::new();
        };
        let first = durable.last_delivered().saturating_add(1);
        sequences_between(first.max(state.first_seq), state.last_seq)
    }

    /// Reads the messages, dead letters, discards and records of `sequences`, in that order, into a
    /// window that begins at `first`.
    async fn read_window(
        &mut self,
        first: u64,
        sequences: &RoaringTreemap,
    ) -> Result<AuditWindow, AuditError> {
        let last = sequences.max().unwrap_or(first);
        let mut window = AuditWindow::new(first, last, self.snapshot.earliest_timestamp());
        let mut messages = self.stream.read("reading the stream", sequences);
        while let Some(message) = messages.next().await? {
            self.copies.note(&message, &self.snapshot);
            let identity = message.identity();
            let status = self.snapshot.status_of(identity, &message.subject);
            let records = match status {
                SequenceStatus::Delivered(_) => self.predictor.records(message),
                SequenceStatus::Gone
                | SequenceStatus::NotConsumed
                | SequenceStatus::Undelivered => 0,
            };
            window.add_message(identity, status, records);
        }
        drop(messages);
        self.copies.note_searched(sequences);
        if let Some(letters) = &self.letters {
            letters.add_to_window(&self.snapshot, &mut window).await?;
            // There can only be discards if dead letters have been removed.
            if !letters.is_complete_since(self.snapshot.existed_at).await? {
                let opened = self.discards.open_stream(self.connection, self.progress);
                opened.await?;
            }
        }
        self.discards
            .add_to_window(&self.snapshot, &mut window)
            .await?;
        self.read_sink(first..=last, &mut window).await?;
        Ok(window)
    }

    /// Gives the records of these sequences to the visitor.
    pub(super) async fn read_sink(
        &mut self,
        sequences: RangeInclusive<u64>,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), AuditError> {
        let scope = self.scope(sequences);
        let reading = self.sink_readers.read(&scope, self.progress, visitor);
        Ok(reading.await?)
    }

    fn scope(&self, sequences: RangeInclusive<u64>) -> ReadScope {
        ReadScope {
            sequences,
            stream_created: Timestamp(self.snapshot.stream.created_at()),
            stream_existed_at: self.snapshot.existed_at,
        }
    }
}
