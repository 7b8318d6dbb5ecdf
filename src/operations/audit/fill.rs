//! `jetsink audit --fill`: backfills columns that were added to a table after its rows were stored.
//! It reads the messages from the stream again, runs the pipeline's stages on them, and writes the
//! values into the existing rows.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_config::Settings;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_nats::{Connection, StreamPages};
use jetsink_sinks_contract::{ColumnFill, ReadScope, RecordShape};
use serde::Serialize;

use super::expectation::RecordPredictor;
use super::messages::{StoredMessages, sequences_between};
use super::snapshot::AuditSnapshot;
use super::{AuditError, AuditRequest};
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use crate::progress::ProgressReporter;

/// A batch is written once it has this many messages.
const BATCH_MESSAGES: usize = 1000;
/// A batch is also written once its bodies have this many bytes.
const BATCH_BYTES: usize = 8 << 20;

/// A fill whose columns are checked. Nothing is written before [`run`](Self::run).
pub struct FillPlan<'a> {
    snapshot: Arc<AuditSnapshot>,
    stream: StoredMessages<'a>,
    predictor: RecordPredictor,
    previewer: Previewer,
    progress: &'a dyn ProgressReporter,
    columns: Vec<Box<dyn ColumnFill>>,
    report: FillReport,
}

/// What a fill has done.
#[derive(Debug, Serialize)]
pub struct FillReport {
    pub(crate) first_sequence: u64,
    pub(crate) last_sequence: u64,
    /// The messages of that range which the stream has for this pipeline.
    pub messages: u64,
    /// The number of those messages that the current configuration rejects.
    pub rejected: u64,
    pub columns: Vec<ColumnReport>,
    /// Whether the stream has removed any of its messages.
    #[serde(skip)]
    has_removed_messages: bool,
}

#[derive(Debug, Default, Serialize)]
pub struct ColumnReport {
    pub name: String,
    /// The rows that have got a value.
    pub filled: u64,
    /// The values that the column does not take.
    pub refused: u64,
    /// The rows in which the column is still NULL.
    pub nulls: u64,
}

impl FillReport {
    /// Whether no message was rejected and no value was refused.
    pub fn is_complete(&self) -> bool {
        self.rejected == 0 && self.has_stored_every_value()
    }

    /// Whether no value was refused.
    pub fn has_stored_every_value(&self) -> bool {
        self.columns.iter().all(|column| column.refused == 0)
    }

    /// The columns that can be NULL because the message of a row is gone. The rows of a stream that
    /// was recreated show only in their number.
    pub fn beyond_stream(&self) -> impl Iterator<Item = &ColumnReport> {
        self.columns.iter().filter(|column| {
            let has_more_rows = column.nulls + column.filled > self.messages;
            column.nulls > 0 && (self.has_removed_messages || has_more_rows)
        })
    }
}

impl<'a> FillPlan<'a> {
    /// Resolves the range of sequences, and checks that the sink can fill the columns `names`.
    pub async fn new(
        connection: &'a Connection,
        settings: &Settings,
        request: &AuditRequest,
        names: &[String],
        progress: &'a dyn ProgressReporter,
    ) -> Result<Self, AuditError> {
        let consumer = &settings.consumer;
        let snapshot =
            AuditSnapshot::take(connection, &consumer.stream, &settings.pipelines()).await?;
        let snapshot = Arc::new(snapshot);
        let state = &snapshot.stream.state;
        let has_removed_messages = state.messages < state.last_seq;
        let named = request.sequences.clone().unwrap_or(0..=u64::MAX);
        let mut first = state.first_seq.max(*named.start());
        let last = state.last_seq.min(*named.end());
        if let Some(time) = request.since {
            let (mut pages, state) = StreamPages::open(connection, &consumer.stream).await?;
            first = first.max(pages.first_since(time, (state.first, state.last)).await?);
        }
        let scope = ReadScope {
            sequences: first..=last,
            stream_created: Timestamp(snapshot.stream.created_at()),
            stream_existed_at: snapshot.existed_at,
        };
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        let sql = settings.sink.abilities().sql;
        let sql = sql.ok_or_else(|| AuditError::NoColumns(settings.sink.name()))?;
        let mut columns = Vec::new();
        for name in names {
            columns.push(sql.open_fill(&source, name, &scope).await?);
        }
        let column_report = |name: &String| ColumnReport {
            name: name.clone(),
            ..ColumnReport::default()
        };
        Ok(Self {
            stream: StoredMessages::open(connection, &consumer.stream, progress).await?,
            predictor: RecordPredictor::new(settings, &snapshot, RecordShape::OnePerMessage)?,
            previewer: Previewer::open(settings, PreviewStages::All, PreviewKeys::All)?,
            snapshot,
            progress,
            columns,
            report: FillReport {
                first_sequence: first,
                last_sequence: last,
                messages: 0,
                rejected: 0,
                columns: names.iter().map(column_report).collect(),
                has_removed_messages,
            },
        })
    }

    /// The first and the last sequence that the fill reads.
    pub const fn sequences(&self) -> (u64, u64) {
        (self.report.first_sequence, self.report.last_sequence)
    }

    /// Fills the columns, and then counts the NULLs that remain in each.
    pub async fn run(mut self) -> Result<FillReport, AuditError> {
        let sequences = sequences_between(self.report.first_sequence, self.report.last_sequence);
        let mut messages = self.stream.read("filling", &sequences);
        let mut writer = FillWriter {
            columns: &mut self.columns,
            reports: &mut self.report.columns,
            progress: self.progress,
            batch: Vec::new(),
            bytes: 0,
        };
        while let Some(message) = messages.next().await? {
            if self.snapshot.durable_of(&message.subject).is_none() {
                continue;
            }
            self.report.messages += 1;
            let sequence = message.sequence;
            let envelope = self.predictor.envelope(message);
            match self.previewer.preview(envelope, SinkCheck::Nothing).outcome {
                PreviewOutcome::Stored(stored) => writer.add(stored.record).await?,
                PreviewOutcome::Skipped => {}
                PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                    self.report.rejected += 1;
                    self.progress.note(&format!(
                        "message {sequence} is rejected: {}: {}",
                        rejection.reason, rejection.detail
                    ));
                }
            }
        }
        writer.flush().await?;
        drop(messages);
        for (column, report) in self.columns.iter_mut().zip(&mut self.report.columns) {
            report.nulls = column.count_nulls().await?;
        }
        Ok(self.report)
    }
}

/// Gives batches of messages to each column.
struct FillWriter<'a> {
    columns: &'a mut [Box<dyn ColumnFill>],
    reports: &'a mut [ColumnReport],
    progress: &'a dyn ProgressReporter,
    batch: Vec<Record>,
    bytes: usize,
}

impl FillWriter<'_> {
    async fn add(&mut self, record: Record) -> Result<(), AuditError> {
        self.bytes += record.payload.len();
        self.batch.push(record);
        if self.batch.len() >= BATCH_MESSAGES || self.bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), AuditError> {
        let Some(first) = self.batch.first().map(|record| record.stream_sequence) else {
            return Ok(());
        };
        for (column, report) in self.columns.iter_mut().zip(&mut *self.reports) {
            let filled = column.fill(&self.batch).await;
            let filled = filled.map_err(|cause| AuditError::FillStopped { first, cause })?;
            report.filled += filled.rows;
            for (sequence, cause) in filled.refused {
                report.refused += 1;
                let note = format!("message {sequence} does not fill its row: {cause}");
                self.progress.note(&note);
            }
        }
        self.batch.clear();
        self.bytes = 0;
        Ok(())
    }
}
