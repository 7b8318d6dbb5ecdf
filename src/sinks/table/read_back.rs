//! Reads which messages have rows, for `jetsink audit`, with SQL that all databases understand.
//!
//! In a table with `key`, the column `stream_created` tells the present stream from earlier streams
//! of its name. It rises by a microsecond at each step back, which is when the server has lost
//! messages and reuses their sequences. The rows of lost messages do not count.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_message::record::Record;
use jetsink_sinks_contract::{
    ReadBack, ReadBackError, ReadScope, RecordShape, RecordTime, RecordVisitor, RowKey,
    StoredRecord,
};
use tokio::time::timeout;

use super::dialect::Dialect;
use super::epochs::{Epoch, EpochQuery, MAX_STEPS, StepBack};
use super::layout::{ColumnSource, TableLayout};
use super::ledger::TRUNCATE_KEY;
use super::row_key::KeyMaker;
use super::settings::TableSettings;
use super::sql::{literal, quoted};
use super::sql_settings::SqlSettings;

/// The longest wait for the next row of a query, which may have to scan a large table first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// A row of the query: sequence, timestamp in microseconds, number of items, number of rows.
/// `None` is NULL, or a value that is not an integer. The ledger's entry of a `TRUNCATE` has no rows.
pub type IntegerRow = [Option<i64>; 4];

/// Reads the tables of a sink.
pub(crate) struct TableReader {
    database: Arc<dyn SqlSettings>,
    dialect: Dialect<'static>,
    settings: TableSettings,
    layout: TableLayout,
    stream: String,
    /// The maker of row keys for each table, once the audit has asked for keys.
    key_makers: Vec<KeyMaker>,
}

impl TableReader {
    pub(crate) fn new(
        database: Arc<dyn SqlSettings>,
        settings: &TableSettings,
        stream: &str,
    ) -> Result<Self, ReadBackError> {
        let layout = TableLayout::new(settings);
        if layout.has_items() && !layout.key.is_empty() {
            return Err(ReadBackError::Refused(
                "a table with both rows and key cannot be audited: it does not show which items of a \
                 message were replaced and which are missing, unless parent_key is set"
                    .into(),
            ));
        }
        Ok(Self {
            dialect: database.dialect(),
            database,
            settings: settings.clone(),
            layout: layout.of_versions().clone(),
            stream: stream.to_owned(),
            key_makers: Vec::new(),
        })
    }

    fn column(&self, source: &ColumnSource) -> Option<String> {
        self.layout.column_of(source).map(quoted)
    }

    /// Reads the stream's steps back from the table. Returns none if the table has timestamps,
    /// which already tell the rows of lost messages from others.
    async fn steps(&self, table: &str, scope: &ReadScope) -> Result<Vec<StepBack>, ReadBackError> {
        if self.layout.key.is_empty() || self.layout.timestamp().is_some() {
            return Ok(Vec::new());
        }
        let query = EpochQuery::new(&self.layout, &self.stream, self.dialect.microseconds);
        let sql = query.sql(&(self.dialect.syntax.table_name)(table));
        let mut in_table = Vec::new();
        let mut visit = |row: IntegerRow| in_table.extend(Epoch::read(&row));
        self.database.select(table, sql, &mut visit).await?;
        let (_, mut steps) = Epoch::without_steps(&in_table, scope.stream_created);
        let latest = microseconds(scope.stream_created) + MAX_STEPS;
        steps.retain(|step| microseconds(step.created) <= latest);
        Ok(steps)
    }

    /// Returns the query that gives an [`IntegerRow`] for each stored message in the scope.
    fn query(&self, table: &str, scope: &ReadScope, steps: &[StepBack]) -> String {
        let sequence = self
            .column(&ColumnSource::StreamSequence)
            .unwrap_or_default();
        let [first, last] = [scope.sequences.start(), scope.sequences.end()]
            .map(|bound| i64::try_from(*bound).unwrap_or(i64::MAX));
        let of_stream = self.column(&ColumnSource::Stream).map_or_else(
            || "1 = 1".to_owned(),
            |column| format!("{column} = {}", literal(&self.stream)),
        );
        let rows = format!("FROM {table} WHERE {of_stream}");
        let in_scope = format!("{rows} AND {sequence} BETWEEN {first} AND {last}");
        let select = format!("SELECT CAST({sequence} AS {})", self.dialect.syntax.integer);
        if let Some(created) = self.column(&ColumnSource::StreamCreated) {
            let created = (self.dialect.microseconds)(&created);
            let mut is_current = present_stream_condition(&created, &rows, scope);
            for step in steps {
                is_current.push_str(&format!(
                    " AND ({created} >= {} OR {sequence} < {})",
                    microseconds(step.created),
                    step.first_sequence
                ));
            }
            let time = self.column(&ColumnSource::Timestamp);
            let time = time.map_or_else(
                || "NULL".to_owned(),
                |time| (self.dialect.microseconds)(&time),
            );
            let row_count = if self.is_ledger() {
                format!("CASE key_hash WHEN '{TRUNCATE_KEY:032x}' THEN 0 ELSE 1 END")
            } else {
                "1".to_owned()
            };
            return format!("{select}, {time}, 1, {row_count} {in_scope} AND {is_current}");
        }
        let time = self.column(&ColumnSource::Timestamp).unwrap_or_default();
        let select = format!("{select}, {}", (self.dialect.microseconds)(&time));
        match self.column(&ColumnSource::ItemIndex) {
            Some(item) => format!(
                "{select}, count(DISTINCT {item}), count(*) {in_scope} GROUP BY {sequence}, {time}"
            ),
            None => format!("{select}, 1, 1 {in_scope}"),
        }
    }
}

impl ReadBack for TableReader {
    fn shape(&self) -> RecordShape {
        if self.layout.has_items() {
            RecordShape::OnePerItem
        } else if self.layout.key.is_empty() {
            RecordShape::OnePerMessage
        } else {
            RecordShape::OnePerKey(self.settings.key.clone())
        }
    }

    fn is_ledger(&self) -> bool {
        self.settings.ledger().is_some()
    }

    fn is_local(&self) -> bool {
        self.database.profile().is_local
    }

    fn prepare_keys(&mut self) -> BoxFuture<'_, Result<(), ReadBackError>> {
        Box::pin(async move {
            self.key_makers.clear();
            for settings in self.settings.each_table(&self.stream) {
                let name = &settings.table;
                let table = next_in_time(name, self.database.describe(&settings)).await??;
                let absent = || ReadBackError::Unavailable(format!("table {name} does not exist"));
                let table = table.ok_or_else(absent)?;
                let maker = KeyMaker::new(
                    settings,
                    table,
                    self.dialect.text,
                    self.dialect.time_precision,
                );
                self.key_makers.push(maker);
            }
            Ok(())
        })
    }

    fn key(&self, record: &Record) -> Option<RowKey> {
        let table = self.settings.table_of(record).ok()?;
        let mut makers = self.key_makers.iter();
        makers
            .find(|maker| maker.table_name() == table)?
            .key(record)
    }

    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            let has_key = !self.layout.key.is_empty();
            let mut visit = |row| {
                if let Some(record) = record_of(row, has_key) {
                    visitor.record(record);
                }
            };
            let ledger = self.settings.ledger().map(std::slice::from_ref);
            for table in ledger.unwrap_or_else(|| self.settings.table_names()) {
                let steps = self.steps(table, scope).await?;
                let sql = self.query(&(self.dialect.syntax.table_name)(table), scope, &steps);
                self.database.select(table, sql, &mut visit).await?;
            }
            Ok(())
        })
    }
}

/// Returns the SQL condition that a row of a table with `key` comes from the present stream.
/// `created` is the SQL for its `stream_created`, and `rows` is the FROM clause for the rows of all
/// streams of this name.
///
/// Some servers report a creation time that is too late. The stream's rows then begin at the latest
/// `stream_created` that is not after `scope.stream_existed_at`.
fn present_stream_condition(created: &str, rows: &str, scope: &ReadScope) -> String {
    let stated = microseconds(scope.stream_created);
    let latest = stated + MAX_STEPS;
    let existed_at = microseconds(scope.stream_existed_at);
    if existed_at >= stated {
        return format!("{created} BETWEEN {stated} AND {latest}");
    }
    let earliest =
        format!("SELECT max({created}) - {MAX_STEPS} {rows} AND {created} <= {existed_at}");
    format!("{created} BETWEEN coalesce(({earliest}), {existed_at}) AND {latest}")
}

const fn microseconds(Timestamp(time): Timestamp) -> i64 {
    time.div_euclid(1000)
}

/// Parses a row of the query. Returns `None` for a row that jetsink has not written.
fn record_of([sequence, time, items, rows]: IntegerRow, has_key: bool) -> Option<StoredRecord> {
    let stored_at = if has_key {
        time.map_or(RecordTime::Unrecorded, RecordTime::NotEarlier)
    } else {
        RecordTime::Microseconds(time?)
    };
    Some(StoredRecord {
        sequence: sequence?.try_into().ok()?,
        stored_at,
        items: items?.try_into().ok()?,
        has_duplicates: rows > items,
        is_truncate: rows == Some(0),
    })
}

/// Waits for the next part of a query's result.
pub async fn next_in_time<T>(
    table: &str,
    next: impl Future<Output = T> + Send,
) -> Result<T, ReadBackError> {
    timeout(IDLE_TIMEOUT, next).await.map_err(|_| {
        ReadBackError::Unavailable(format!(
            "the query of table {table} returned nothing for {IDLE_TIMEOUT:?}; is the table locked?"
        ))
    })
}
