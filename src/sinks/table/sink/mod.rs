//! [`TableSink`] implements [`Sink`] for all SQL databases. Each database supplies a [`Database`].
//!
//! With the setting `key`, a message replaces the row of its key only if its [`RowVersion`] is
//! higher: the creation time of its stream, and then its sequence. So the sink also tracks that
//! time, and whether the server has lost messages and reused their sequences (a *step back*). It
//! learns about the stream at each *bind*, when the pipeline attaches to its durable.
//!
//! A [`Call`] names the messages to store by their positions, and collects their results. With
//! `parent_key`, a message lists *items* such as order lines, and a second table has their
//! *parents*.

mod attempt;
mod batch;
mod expired;
mod items;
mod keyed;
mod other_streams;
mod restored;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, ExpiredMessages, Guarantee, Memory, OlderStream, Rehearsal, Sink, SinkNotice,
    SinkNotices, SinkProfile, StreamHistory, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_message::record::{PayloadMode, Record};
use jetsink_sinks_kit::driver::{self, Call};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use self::attempt::{EarlierAttempts, StoreAttempt};
use self::batch::TableBatchWriter;
use self::items::ItemTables;
use super::dialect::Dialect;
use super::history::TableHistory;
use super::layout::{MessageRanges, TableLayout};
use super::lookup::StoredMessage;
use super::optimistic::WaitingBatches;
use super::parents::Literals;
use super::routing::TableRouter;
use super::rows::BatchRows;
use super::sql_settings::{SqlSettings, SqlSinkProfile};
use super::version::RowVersion;

/// The result of a query. `None` is NULL, or a value that is no integer.
pub type IntegerRows = Vec<Vec<Option<i64>>>;

/// The result of inserting a copy of a stored row and rolling back. This test tells a table that
/// refuses everything from bad messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestRow {
    Accepted,
    /// A unique index already has the row's value, as is expected if the table has a primary key of
    /// its own. The row has passed the column types, `NOT NULL`, `CHECK` and the triggers before
    /// the insert, but it has not reached the foreign keys and the later triggers.
    Duplicate,
    Refused,
}

/// A connection to one table of a database.
#[async_trait]
pub trait Database: Send + Sync {
    /// Returns whether a trigger can run for a row that the table has already.
    fn has_triggers(&self) -> bool {
        false
    }

    /// Stores the messages at the positions of the call: all rows of a message or none. A row that
    /// is there already stays as it is. A database that fails after it has committed some of the
    /// messages reports the others as deferred, and returns `Ok`.
    ///
    /// With `key`, it returns the version of each stored row that a message has failed to replace.
    /// It may add the versions of the call's other keys.
    async fn store(&self, rows: &Arc<BatchRows>, call: &Call<'_>)
    -> Result<Vec<RowVersion>, Fault>;

    /// Returns the messages, among these ascending positions, that the table already has. It
    /// reports nothing to the call but a lock conflict.
    async fn look_up(
        &self,
        _rows: &Arc<BatchRows>,
        _positions: &[usize],
        _call: &Call<'_>,
    ) -> Result<Vec<StoredMessage>, Fault> {
        Ok(Vec::new())
    }

    /// Returns where a batch waits for its turn, if the previous batch can take its rows along.
    fn waiting_batches(&self) -> Option<&WaitingBatches> {
        None
    }

    /// Returns the name of the table in SQL.
    fn table(&self) -> String;

    /// Returns whether jetsink has just created the table.
    fn is_new(&self) -> bool;

    /// Returns whether the table may get large batches while its writes are fast.
    fn takes_large_batches(&self) -> bool {
        false
    }

    /// Inserts this row with all triggers and constraints, and rolls back. Returns `None` if the
    /// database cannot do that now, or a trigger has skipped the row.
    async fn test_row(&self, _row: &Arc<BatchRows>) -> Option<TestRow> {
        None
    }

    /// Runs a query that has only stream positions and no content of messages, so the server may
    /// log it.
    async fn select_positions(&self, sql: String) -> Result<IntegerRows, Fault> {
        self.select_integers(sql).await
    }

    /// Runs a query that can contain values from messages.
    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault>;

    /// Runs statements that change the table. They are as durable as rows when this returns.
    async fn change(&self, sql: String) -> Result<(), Fault>;

    /// Returns the values of these rows as SQL literals, spelled as [`store`](Self::store) would
    /// store them. Only texts, integers, UUIDs and booleans need to be exact.
    async fn literals(&self, rows: &Arc<BatchRows>) -> Result<Literals, Fault>;

    /// Learns the earliest time at which the stream is known to have existed.
    fn note_stream(&self, _began: Timestamp) {}

    /// Removes and returns the pending notices for the operator.
    fn take_notices(&self) -> Vec<SinkNotice> {
        Vec::new()
    }

    /// Does the upkeep that is due. A daemon calls this every few seconds, beside its writes.
    async fn maintain(&self, _stream: Arc<dyn StreamHistory>) {}

    /// Checks that the table is there and that jetsink can write.
    async fn probe(&self) -> Result<(), Fault>;

    /// Closes the connection.
    async fn close(&self);
}

/// Writes each message into the rows of a table.
pub(crate) struct TableSink {
    profile: SqlSinkProfile,
    dialect: Dialect<'static>,
    tables: Vec<OpenTable>,
    /// Picks the table of a message. `None` if there is one table.
    router: Option<TableRouter>,
    /// The columns that each table has.
    layout: TableLayout,
    /// The values of encoded rows, which include the message's time for the tables that store it.
    row_layout: TableLayout,
    payload_mode: PayloadMode,
    source: Arc<SourceNames>,
    stream: Mutex<Arc<BoundStream>>,
    /// Asks the NATS server which messages the stream has. Each bind sets it.
    stream_history: Mutex<Option<Arc<dyn StreamHistory>>>,
    notices: SinkNotices,
}

/// One table of the sink, with its connection and the state of its writes.
struct OpenTable {
    database: Box<dyn Database>,
    /// With `parent_key`: the table of parents.
    parents: Option<Box<dyn Database>>,
    destination: Destination,
    /// A copy of a stored row, with which to test whether the table still accepts rows.
    accepted_row: Mutex<Option<Arc<BatchRows>>>,
    earlier_attempts: Mutex<EarlierAttempts>,
}

impl OpenTable {
    /// Returns the table that has the version of each stored message, until a newer one replaces
    /// it.
    fn version_table(&self) -> &dyn Database {
        self.parents.as_deref().unwrap_or(&*self.database)
    }

    /// Stores the rows, with `parent_key` in both tables. Returns the same as [`Database::store`].
    async fn store(
        &self,
        sink: &TableSink,
        rows: &Arc<BatchRows>,
        attempt: &mut StoreAttempt<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        let (Some(parents), Some(parent_layout), Some(parent_rows)) =
            (self.parents.as_deref(), &sink.layout.parents, &rows.parents)
        else {
            return attempt.store(&*self.database, rows).await;
        };
        let tables = ItemTables {
            items: &*self.database,
            item_layout: &sink.layout,
            dialect: &sink.dialect,
            parents,
            parent_layout,
        };
        Box::pin(tables.store(rows, parent_rows, attempt)).await
    }
}

/// The facts about the stream that the last bind has found.
#[derive(Default)]
struct BoundStream {
    /// When the server says that it was created; 0 = not known yet.
    created: Timestamp,
    /// The stream's true age and a reader of its last sequence, if the stream is older than
    /// `created`.
    correction: Option<OlderStream>,
    /// For each table, the creation times and steps back in its rows. They are read on first use.
    histories: OnceCell<Vec<TableHistory>>,
}

impl TableSink {
    /// Creates the sink. `databases` has a connection for each of [`TableSettings::each_table`],
    /// followed with `parent_key` by a connection for each table of parents.
    pub(crate) fn new(
        mut databases: Vec<Box<dyn Database>>,
        sink: &dyn SqlSettings,
        source: &Arc<SourceNames>,
    ) -> Self {
        let settings = sink.table();
        let layout = TableLayout::new(&settings.for_stream(&source.stream));
        let router = TableRouter::new(settings);
        let first_parents = settings.table_names().len().min(databases.len());
        let mut parents = databases.split_off(first_parents).into_iter();
        let notices = SinkNotices::default();
        for (database, name) in databases.iter().zip(settings.table_names()) {
            if database.is_new() {
                let name = settings.ledger().map_or_else(
                    || format!("table {name}"),
                    |ledger| format!("ledger {ledger}"),
                );
                notices.add(SinkNotice::NewDestination { name });
            }
        }
        let target = |(database, name): (_, &String)| OpenTable {
            database,
            parents: parents.next(),
            destination: router
                .as_ref()
                .map(|_| Destination::named(name))
                .unwrap_or_default(),
            accepted_row: Mutex::default(),
            earlier_attempts: Mutex::default(),
        };
        Self {
            tables: databases
                .into_iter()
                .zip(settings.table_names())
                .map(target)
                .collect(),
            profile: sink.profile(),
            dialect: sink.dialect(),
            router,
            row_layout: layout.clone().with_message_time(),
            layout,
            payload_mode: settings.payload_mode,
            source: Arc::clone(source),
            stream: Mutex::default(),
            stream_history: Mutex::default(),
            notices,
        }
    }

    fn stream(&self) -> Arc<BoundStream> {
        Arc::clone(&self.stream.lock())
    }

    /// Notes a bind, after which the durable can deliver stored messages as if they were new.
    fn note_bind(&self, stream_began: Timestamp) {
        for table in &self.tables {
            table.earlier_attempts.lock().may_be_replay = true;
            table.database.note_stream(stream_began);
        }
    }

    /// Tests each table with its sample row, and returns the worst result, since the caller does
    /// not know which table has failed. `None` if a table cannot be tested.
    async fn test_tables(&self) -> Option<TestRow> {
        let mut worst = TestRow::Accepted;
        for table in &self.tables {
            let row = table.accepted_row.lock().clone()?;
            match table.database.test_row(&row).await? {
                TestRow::Accepted => {}
                TestRow::Duplicate => worst = TestRow::Duplicate,
                TestRow::Refused => return Some(TestRow::Refused),
            }
        }
        Some(worst)
    }

    /// Returns the position of the table for this message.
    fn route(&self, record: &Record) -> Result<usize, Refusal> {
        let router = self.router.as_ref();
        router.map_or(Ok(0), |router| router.route(record))
    }
}

impl Sink for TableSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            takes_markers: self.layout.takes_markers(),
            takes_large_batches: self
                .tables
                .iter()
                .all(|table| table.database.takes_large_batches()),
            ..SinkProfile::new(self.profile.name, Guarantee::EffectivelyOnce)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        Destination::named(&record.subject).as_order_key()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            let stream = self.stream();
            if !self.layout.key.is_empty() && stream.created == Timestamp(0) {
                let detail = format!(
                    "jetsink does not know when stream {0} was created, so it cannot tell which message of a key is newer; let it publish \
                     to $JS.API.STREAM.INFO.{0}",
                    self.source.stream
                );
                return WriteReport::all(batch, &Fault::sink_down(detail));
            }
            match TableBatchWriter::new(self, &stream, batch).await {
                Ok(writer) => driver::write(&writer, batch, turn).await,
                Err(fault) => WriteReport::all(batch, &fault),
            }
        })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        // One table that is missing or locked must not hold the others back.
        Box::pin(async move {
            let mut first_fault = None;
            for table in &self.tables {
                let mut probed = table.database.probe().await;
                if let (Ok(()), Some(parents)) = (&probed, &table.parents) {
                    probed = parents.probe().await;
                }
                match probed {
                    Ok(()) => return Ok(()),
                    Err(fault) => first_fault.get_or_insert(fault),
                };
            }
            first_fault.map_or(Ok(()), Err)
        })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        let mut notices = self.notices.take();
        notices.extend(
            self.tables
                .iter()
                .flat_map(|table| table.database.take_notices()),
        );
        notices
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let closing: Vec<_> = self
                .tables
                .iter()
                .flat_map(|table| std::iter::once(&table.database).chain(&table.parents))
                .map(|database| database.close())
                .collect();
            let closed = timeout(deadline, join_all(closing)).await.map(drop);
            closed.map_err(|_| Fault::transient("the database did not respond in time"))
        })
    }

    fn memory(&self) -> &dyn Memory {
        self
    }

    fn rehearsal(&self) -> Option<&dyn Rehearsal> {
        Some(self)
    }
}

impl Memory for TableSink {
    fn remembers(&self, message: Identity) -> BoxFuture<'_, Option<bool>> {
        let (sequences, times) = (
            message.sequence..=message.sequence,
            message.stored_at..=message.stored_at,
        );
        Box::pin(async move {
            // With `parent_key`, no row proves that the older items were marked as deleted. Writing
            // the message again is harmless.
            if self.layout.parents.is_some() {
                return Some(false);
            }
            let has_row = self.count_remembered(sequences, times).await? > 0;
            Some(has_row && self.can_recognize(message).await?)
        })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            let stream = self.stream();
            let histories = self.histories(&stream).await.ok()?;
            let mut count = 0;
            for (table, history) in self.tables.iter().zip(histories) {
                let epochs = history.epochs();
                let scope = MessageRanges {
                    stream: &self.source.stream,
                    created: epochs.created_for(*sequences.start())..=epochs.created_for(u64::MAX),
                    sequences: sequences.clone(),
                    stored_at: stored_at.clone(),
                };
                let layout = self.layout.of_versions();
                let condition = layout.condition(&scope, self.dialect.syntax.time_literal);
                let database = table.version_table();
                let sql = layout.count_messages(&database.table(), &condition);
                let rows = database.select_positions(sql).await.ok()?;
                count += rows.into_iter().flatten().flatten().next()?.unsigned_abs();
            }
            Some(count)
        })
    }

    fn note_stream(
        &self,
        created: i64,
        older: Option<OlderStream>,
        history: Option<Arc<dyn StreamHistory>>,
    ) -> BoxFuture<'_, ()> {
        let created = Timestamp(created);
        self.note_bind(older.as_ref().map_or(created, |older| older.age.existed_at));
        let mut stream = self.stream.lock();
        // Keep the histories of an unchanged stream: messages stored before this bind can prove a
        // step back.
        if stream.created != created || stream.correction.is_some() || older.is_some() {
            *stream = Arc::new(BoundStream {
                created,
                correction: older,
                ..BoundStream::default()
            });
        }
        drop(stream);
        let Some(history) = history else {
            return Box::pin(std::future::ready(()));
        };
        *self.stream_history.lock() = Some(history);
        Box::pin(self.compare_with_stream())
    }

    fn delete_expired(&self, messages: ExpiredMessages) -> BoxFuture<'_, Result<u64, Fault>> {
        Box::pin(self.delete_expired_rows(messages))
    }

    fn note_ack_floor(&self, _sequence: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(stream) = self.stream_history.lock().clone() else {
                return;
            };
            for table in &self.tables {
                table.database.maintain(Arc::clone(&stream)).await;
            }
        })
    }
}

impl Rehearsal for TableSink {
    fn still_accepts(&self) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move { Some(self.test_tables().await? != TestRow::Refused) })
    }

    fn rehearse(&self) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            // With a key the row would update the stored one, which says nothing about new rows.
            if !self.layout.key.is_empty() {
                return None;
            }
            match self.test_tables().await? {
                TestRow::Accepted => Some(true),
                // The failure in question can come from a step that the row has not reached.
                TestRow::Duplicate => None,
                TestRow::Refused => Some(false),
            }
        })
    }
}

impl fmt::Debug for TableSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TableSink")
            .field("layout", &self.layout)
            .finish_non_exhaustive()
    }
}
