//! Runs the steps of an audit. Beside a daemon or a redrive, a message only moves forward in this
//! list, and is at the next place before it leaves the previous one. So each is read in this order:
//!
//! 1. unsettled: the ack floor is read first, in the snapshot;
//! 2. a dead letter;
//! 3. a record in the sink;
//! 4. a redriven copy at the end of the stream, or a newer row of its key.

use std::ops::RangeInclusive;
use std::sync::Arc;

use roaring::RoaringTreemap;

use super::expectation::Expectations;
use super::letters::DeadLetters;
use super::messages::{StoredMessages, sequences_between};
use super::report::Report;
use super::snapshot::{Position, Snapshot, Start};
use super::successors::{self, Copies};
use super::tally::Tally;
use super::window::{Status, WINDOW_SEQUENCES, Window};
use super::{AuditError, Request};
use crate::base::clock::Timestamp;
use crate::config::Settings;
use crate::message::envelope::{Identity, SourceNames};
use crate::nats::{Connection, StreamPages};
use crate::operations::progress::{PhaseGuard, Progress};
use crate::sinks::{ReadBack, ReadScope, RecordVisitor, StoredRecord};

/// By default the audit includes this many sequences before the first message of the stream. A work
/// queue has no settled messages, but its sink can still show doubled ones and gaps.
const LOOKBACK: u64 = 1_000_000;
/// The progress is updated after this many records.
const PROGRESS_STEP: u64 = 4096;

/// Audits one pipeline.
pub(crate) struct Auditor<'a> {
    pub(super) connection: &'a Connection,
    pub(super) settings: &'a Settings,
    pub(super) progress: &'a dyn Progress,
    pub(super) source: Arc<SourceNames>,
    pub(super) snapshot: Snapshot,
    pub(super) stream: StoredMessages<'a>,
    pub(super) letters: Option<DeadLetters<'a>>,
    pub(super) expectations: Expectations,
    pub(super) copies: Copies,
    reader: Box<dyn ReadBack>,
}

impl<'a> Auditor<'a> {
    /// Reads the position of the durable. `reader` comes from [`sink_reader`](super::sink_reader).
    pub(crate) async fn new(
        connection: &'a Connection,
        settings: &'a Settings,
        reader: Box<dyn ReadBack>,
        progress: &'a dyn Progress,
    ) -> Result<Self, AuditError> {
        let source = SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable);
        let snapshot = Snapshot::take(connection, &source).await?;
        let letters = match &settings.dead_letter {
            Some(letters) => Some(DeadLetters::open(connection, letters, progress).await?),
            None => None,
        };
        Ok(Self {
            connection,
            settings,
            progress,
            stream: StoredMessages::open(connection, &source.stream, progress).await?,
            letters,
            expectations: Expectations::new(settings, &source, &snapshot, reader.shape())?,
            copies: Copies::default(),
            source,
            snapshot,
            reader,
        })
    }

    /// Accounts for the requested messages.
    pub(crate) async fn run(&mut self, request: &Request) -> Result<Report, AuditError> {
        let sequences = self
            .range(request.sequences.as_ref(), request.since)
            .await?;
        let tally = self.audit(&sequences).await?;
        Ok(Report::new(self, sequences, tally))
    }

    async fn range(
        &self,
        sequences: Option<&RangeInclusive<u64>>,
        since: Option<Timestamp>,
    ) -> Result<RoaringTreemap, AuditError> {
        let state = &self.snapshot.stream.state;
        let (named_first, last) = sequences.map_or((0, u64::MAX), |all| all.clone().into_inner());
        let mut first = named_first;
        if named_first == 0 {
            first = self.default_first().await?;
        } else {
            self.check_in_stream(named_first)?;
        }
        if let Some(time) = since {
            first = first.max(self.first_since(time).await?);
        }
        Ok(sequences_between(first, last.min(state.last_seq)))
    }

    /// Refuses a sequence that the stream has not reached: an empty audit would look clean.
    pub(super) fn check_in_stream(&self, sequence: u64) -> Result<(), AuditError> {
        let last = self.snapshot.stream.state.last_seq;
        if sequence <= last {
            return Ok(());
        }
        Err(AuditError::BeyondEnd {
            sequence,
            stream: self.source.stream.clone(),
            last,
        })
    }

    async fn default_first(&self) -> Result<u64, AuditError> {
        let first_in_stream = self.snapshot.stream.state.first_seq;
        let start = match self.snapshot.start {
            Start::Sequence(first) => first,
            Start::Time(time) | Start::Creation(time) => Some(self.first_since(time).await?)
                .filter(|first| *first > first_in_stream)
                .unwrap_or(1),
        };
        Ok(start.max(first_in_stream.saturating_sub(LOOKBACK)))
    }

    /// A sequence shortly before the first message of this time or later.
    async fn first_since(&self, time: Timestamp) -> Result<u64, AuditError> {
        let (mut pages, state) = StreamPages::open(self.connection, &self.source.stream).await?;
        Ok(pages.first_since(time, (state.first, state.last)).await?)
    }

    /// Finds the outcome of each sequence.
    pub(super) async fn audit(&mut self, sequences: &RoaringTreemap) -> Result<Tally, AuditError> {
        let mut tally = Tally::default();
        let backlog = sequences & &self.plain_backlog();
        tally.add_unsettled(backlog.len());
        let mut remaining = sequences - &backlog;
        let mut unaccounted = RoaringTreemap::new();
        while let Some(first) = remaining.min() {
            let last = first.saturating_add(WINDOW_SEQUENCES - 1);
            let part = &remaining & &sequences_between(first, last);
            remaining.remove_range(first..=last);
            let window = self.read_window(first, &part).await?;
            unaccounted |= window.finish(&part, &mut tally);
            unaccounted.optimize();
            tally.compact();
        }
        successors::account_for(self, unaccounted, &mut tally).await?;
        let stream = self.connection.stream(&self.source.stream).await?;
        if !stream.is_same_as(self.snapshot.stream.created_at()) {
            return Err(AuditError::StreamRecreated(self.source.stream.clone()));
        }
        Ok(tally)
    }

    /// The sequences that are known to be unsettled without reading them.
    fn plain_backlog(&self) -> RoaringTreemap {
        let Snapshot {
            durable, stream, ..
        } = &self.snapshot;
        if !durable.config.filters().is_empty() || stream.state.num_deleted > 0 {
            return RoaringTreemap::new();
        }
        let first = self.snapshot.ack_floor().saturating_add(1);
        sequences_between(first.max(stream.state.first_seq), stream.state.last_seq)
    }

    async fn read_window(
        &mut self,
        first: u64,
        sequences: &RoaringTreemap,
    ) -> Result<Window, AuditError> {
        let last = sequences.max().unwrap_or(first);
        let mut window = Window::new(first, last, self.snapshot.earliest_timestamp());
        let mut messages = self.stream.read("reading the stream", sequences);
        while let Some(message) = messages.next().await? {
            self.copies.note(&message, &self.source, &self.snapshot);
            let identity = Identity {
                sequence: message.sequence,
                stored_at: message.stored_at,
            };
            let status = self.status_of(identity, &message.subject);
            let records = match status {
                Status::Settled | Status::NearStart => self.expectations.records(message),
                Status::Gone | Status::NotConsumed | Status::Unsettled => 0,
            };
            window.add_message(identity, status, records);
        }
        drop(messages);
        self.copies.note_searched(sequences);
        if let Some(letters) = &self.letters {
            letters.mark(&self.source, &mut window).await?;
        }
        self.read_sink(first..=last, &mut window).await?;
        Ok(window)
    }

    fn status_of(&self, message: Identity, subject: &str) -> Status {
        if !self.snapshot.delivers(subject) {
            return Status::NotConsumed;
        }
        match self.snapshot.start.position_of(message) {
            Position::Before => Status::NotConsumed,
            Position::Near | Position::After if message.sequence > self.snapshot.ack_floor() => {
                Status::Unsettled
            }
            Position::Near => Status::NearStart,
            Position::After => Status::Settled,
        }
    }

    /// Gives the records of these sequences to the visitor.
    pub(super) async fn read_sink(
        &mut self,
        sequences: RangeInclusive<u64>,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), AuditError> {
        let scope = ReadScope {
            sequences,
            stream_created: Timestamp(self.snapshot.stream.created_at()),
            stream_existed_at: self.snapshot.existed_at,
        };
        let mut visitor = WithProgress {
            visitor,
            records: 0,
            phase: PhaseGuard::begin(self.progress, "reading the sink", None),
        };
        Ok(self.reader.read(&scope, &mut visitor).await?)
    }
}

/// Shows how many records have passed.
struct WithProgress<'a> {
    visitor: &'a mut dyn RecordVisitor,
    records: u64,
    phase: PhaseGuard<'a>,
}

impl RecordVisitor for WithProgress<'_> {
    fn record(&mut self, record: StoredRecord) {
        self.records += 1;
        if self.records.is_multiple_of(PROGRESS_STEP) {
            self.phase.advance(self.records);
        }
        self.visitor.record(record);
    }

    fn warn(&mut self, warning: String) {
        self.visitor.warn(warning);
    }
}
