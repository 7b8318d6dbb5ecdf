//! The sink around a database.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;

use super::layout::{Layout, Scope};
use super::rows::{RowEncoder, Rows};
use super::settings::TableSettings;
use super::sql::literal;
use crate::clock::Timestamp;
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkLimits, Turn, WriteBatch, WriteReport};
use crate::disposition::{Destination, Fault, Refusal};
use crate::envelope::{Envelope, Identity, SourceNames};
use crate::record::PayloadMode;
use crate::sinks::driver::{self, Call, Grouping, Writer};

/// A database with the table of the settings.
pub(in crate::sinks) trait Database: Send + Sync {
    /// The name of the sink.
    const NAME: &'static str;

    /// How many transactions or inserts can run at once.
    const CONCURRENCY: usize = 1;

    /// Stores the rows at the positions of the call, as [`Writer::store`] does. A row that is there already stays as it is.
    fn store<'a>(&'a self, rows: &'a Arc<Rows>, call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>>;

    /// Whether the database would store this row: inserts it with all triggers and constraints, and rolls back. `None`: it cannot
    /// find out, or the row conflicts with another one, which proves nothing.
    fn accepts<'a>(&'a self, _row: &'a Arc<Rows>) -> BoxFuture<'a, Option<bool>> {
        Box::pin(std::future::ready(None))
    }

    /// A time in an SQL condition.
    fn time(text: &str) -> String {
        literal(text)
    }

    /// How many rows match the SQL condition.
    fn count(&self, condition: String) -> BoxFuture<'_, Result<u64, Fault>>;

    /// Checks that the table is there and that jetsink can write.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>>;

    /// Closes the connection.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// Writes each message into a row of a table.
pub(in crate::sinks) struct TableSink<D> {
    database: D,
    layout: Layout,
    payload_mode: PayloadMode,
    source: Arc<SourceNames>,
    /// When the stream was created, in nanoseconds since 1970; 0 = not known yet.
    stream_created: AtomicI64,
    /// A row like one that the database has stored.
    known_good: Mutex<Option<Arc<Rows>>>,
}

impl<D: Database> TableSink<D> {
    pub(in crate::sinks) fn new(database: D, settings: &TableSettings, source: &Arc<SourceNames>) -> Self {
        Self {
            database,
            layout: Layout::new(settings),
            payload_mode: settings.payload_mode,
            source: Arc::clone(source),
            stream_created: AtomicI64::new(0),
            known_good: Mutex::default(),
        }
    }

    fn created(&self) -> Timestamp {
        Timestamp(self.stream_created.load(Ordering::Relaxed))
    }
}

/// The rows of one batch.
pub(in crate::sinks) struct Insert<'a> {
    encoder: RowEncoder<'a>,
    rows: Rows,
    /// The rows once they are complete, so that another thread can store them.
    shared: Option<Arc<Rows>>,
}

impl<'sink, D: Database> Writer for &'sink TableSink<D> {
    type Request = Insert<'sink>;

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn concurrency(&self) -> usize {
        D::CONCURRENCY
    }

    fn begin(&self, _messages: &[&Envelope]) -> Self::Request {
        let encoder = RowEncoder::new(&self.layout, self.payload_mode, self.created());
        Insert { encoder, rows: Rows::new(&self.layout), shared: None }
    }

    fn encode(&self, insert: &mut Self::Request, envelope: &Envelope) -> Result<Destination, Refusal> {
        insert.encoder.write(envelope, &mut insert.rows).map(|()| Destination::default())
    }

    fn store<'a>(
        &'a self,
        insert: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        let Insert { rows, shared, .. } = insert;
        let rows = &*shared.get_or_insert_with(|| Arc::new(std::mem::replace(rows, Rows::new(&self.layout))));
        Box::pin(async move {
            self.database.store(rows, call).await?;
            let stored = call.positions().find(|position| !call.has_failed(*position));
            if let Some(row) = stored.and_then(|row| rows.as_new_message(row, &self.layout)) {
                *self.known_good.lock() = Some(Arc::new(row));
            }
            Ok(())
        })
    }
}

impl<D: Database> Sink for TableSink<D> {
    fn name(&self) -> &'static str {
        D::NAME
    }

    fn limits(&self) -> SinkLimits {
        driver::LIMITS
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::EffectivelyOnce
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            if !self.layout.key.is_empty() && self.created() == Timestamp(0) {
                let detail = format!(
                    "jetsink does not know when stream {0} was created, so it cannot tell which message of a key is newer; let it publish \
                     to $JS.API.STREAM.INFO.{0}",
                    self.source.stream
                );
                return WriteReport::all(batch, &Fault::sink_down(detail));
            }
            driver::write(&self, batch, turn).await
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        self.database.probe()
    }

    fn still_accepts(&self) -> BoxFuture<'_, Option<bool>> {
        let row = self.known_good.lock().clone();
        Box::pin(async move { self.database.accepts(&row?).await })
    }

    fn rehearse(&self) -> BoxFuture<'_, Option<bool>> {
        // With a key the row would update the stored one, which says nothing about new rows.
        if self.layout.key.is_empty() { self.still_accepts() } else { Box::pin(std::future::ready(None)) }
    }

    fn remembers(&self, message: Identity) -> BoxFuture<'_, Option<bool>> {
        let (sequences, times) = (message.sequence..=message.sequence, message.stored_at..=message.stored_at);
        Box::pin(async move { self.count_remembered(sequences, times).await.map(|count| count > 0) })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        let scope = Scope { stream: &self.source.stream, created: self.created(), sequences, stored_at };
        let condition = self.layout.condition(&scope, D::time);
        Box::pin(async move { self.database.count(condition).await.ok() })
    }

    fn note_stream(&self, created: i64) -> BoxFuture<'_, ()> {
        self.stream_created.store(created, Ordering::Relaxed);
        Box::pin(std::future::ready(()))
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let closed = timeout(deadline, self.database.close()).await;
            closed.map_err(|_| Fault::transient("the database did not answer in time"))
        })
    }
}

impl<D> fmt::Debug for TableSink<D> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TableSink").field("layout", &self.layout).finish_non_exhaustive()
    }
}
