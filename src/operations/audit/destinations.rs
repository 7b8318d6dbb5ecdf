//! Reads the records of a sink back for an audit. Each partition of the pipeline has its own
//! reader, unless the partitions share one sink.

use jetsink_base::clock::Timestamp;
use jetsink_config::{Partitioned, Settings};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_sinks::SequenceCollector;
use jetsink_sinks_contract::{
    ReadBack, ReadBackError, ReadScope, RecordShape, RecordVisitor, RowKey, StoredRecord,
};

use super::AuditError;
use crate::progress::{PhaseGuard, ProgressReporter};

/// The progress is updated after this many records.
const PROGRESS_STEP: u64 = 4096;

/// Whether daemons on other machines may have stored messages of the pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherDaemons {
    /// The configuration decides: it may allow several daemons, each with a local sink.
    AsConfigured,
    /// The operator knows that there are none, whatever the configuration allows.
    None,
}

/// Reads the records of one configuration.
pub struct SinkReaders {
    /// An entry is `None` if the partition's directory exists only on other machines.
    readers: Vec<Option<Box<dyn ReadBack>>>,
    /// Whether the sink stores a record per message, per array item or per key.
    pub(super) shape: RecordShape,
    /// Another daemon may have records that these readers do not see.
    pub(super) may_be_elsewhere: bool,
    /// The error of each reader that could not be opened.
    pub(super) warnings: Vec<String>,
}

impl SinkReaders {
    /// Opens the readers. This needs no NATS connection, so a caller can refuse an unsupported sink
    /// before it connects.
    pub fn open(settings: &Settings, others: OtherDaemons) -> Result<Self, AuditError> {
        let mut pipelines = settings.pipelines();
        let partitioned = settings.partitioned.as_ref();
        if partitioned.is_some_and(Partitioned::has_one_sink) {
            pipelines.truncate(1);
        }
        let opened: Vec<_> = pipelines.iter().map(open_reader).collect();
        let any_reader = opened.iter().flatten().next();
        let shape = any_reader.map_or(RecordShape::OnePerMessage, |reader| reader.shape());
        let has_several_daemons = settings.consumer.partitions.daemons > Some(1);
        let may_be_elsewhere = others == OtherDaemons::AsConfigured
            && (settings.has_sink_per_instance || has_several_daemons)
            && any_reader.is_some_and(|reader| reader.is_local());
        let mut warnings = Vec::new();
        let mut readers = Vec::new();
        for reader in opened {
            readers.push(match reader {
                Err(ReadBackError::Unsupported) => {
                    return Err(AuditError::UnsupportedSink(settings.sink.name()));
                }
                Err(ReadBackError::Unavailable(cause)) if may_be_elsewhere => {
                    warnings.push(cause);
                    None
                }
                reader => Some(reader?),
            });
        }
        Ok(Self {
            readers,
            shape,
            may_be_elsewhere,
            warnings,
        })
    }

    /// Whether the records are read from a ledger, the table in which a database sink lists the
    /// messages that it has applied.
    pub(super) fn has_ledger(&self) -> bool {
        self.readers
            .iter()
            .flatten()
            .any(|reader| reader.is_ledger())
    }

    /// Gives the records of the scope to the visitor.
    pub(super) async fn read(
        &mut self,
        scope: &ReadScope,
        progress: &dyn ProgressReporter,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), ReadBackError> {
        let mut visitor = ProgressVisitor {
            visitor,
            records: 0,
            phase: PhaseGuard::begin(progress, "reading the sink", None),
        };
        for reader in self.readers.iter_mut().flatten() {
            reader.read(scope, &mut visitor).await?;
        }
        Ok(())
    }

    /// Returns the highest sequence of the scope that has an entry in a ledger. It is usually near
    /// the end, so the search goes backwards in growing steps.
    pub(super) async fn newest_entry(
        &mut self,
        mut scope: ReadScope,
        progress: &dyn ProgressReporter,
    ) -> Result<Option<u64>, ReadBackError> {
        let mut end = *scope.sequences.end();
        let mut step: u64 = 1000;
        while end > 0 {
            let before = end.saturating_sub(step);
            scope.sequences = before + 1..=end;
            let times = scope.stream_existed_at..=Timestamp(i64::MAX);
            let mut entries = SequenceCollector::new(scope.sequences.clone(), times);
            self.read(&scope, progress, &mut entries).await?;
            if let Some(newest) = entries.found.max() {
                return Ok(Some(newest));
            }
            end = before;
            step = step.saturating_mul(8);
            // SQLite queries never yield to the runtime, so give a timeout the chance to fire.
            tokio::task::yield_now().await;
        }
        Ok(None)
    }

    /// Asks each destination how it compares keys. Call this before [`key`](Self::key).
    pub(super) async fn prepare_keys(&mut self) -> Result<(), ReadBackError> {
        for reader in self.readers.iter_mut().flatten() {
            reader.prepare_keys().await?;
        }
        Ok(())
    }

    /// Returns the index of the reader for the `durable`, and the key of the record's row there.
    /// Equal keys share a row only within one destination. Returns `None` if the record gives no
    /// row or the reader is absent.
    pub(super) fn key(&self, durable: u16, record: &Record) -> Option<(usize, RowKey)> {
        let destination = usize::from(durable).min(self.readers.len().checked_sub(1)?);
        let reader = self.readers.get(destination)?.as_ref()?;
        Some((destination, reader.key(record)?))
    }
}

fn open_reader(pipeline: &Settings) -> Result<Box<dyn ReadBack>, ReadBackError> {
    let source = SourceNames::shared(&pipeline.consumer.stream, &pipeline.consumer.durable);
    pipeline.sink.read_back(&source)
}

/// Passes records on to another visitor, and reports their number as progress.
struct ProgressVisitor<'a> {
    visitor: &'a mut dyn RecordVisitor,
    records: u64,
    phase: PhaseGuard<'a>,
}

impl RecordVisitor for ProgressVisitor<'_> {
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

    fn note_destroyed(&mut self, warning: String) {
        self.visitor.note_destroyed(warning);
    }
}
