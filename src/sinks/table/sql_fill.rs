//! `jetsink audit --fill`: gives a new column its values in the rows that were stored before it
//! existed (docs/guides/tables.md#when-the-messages-change). The messages are read again, and each
//! row gets an `UPDATE` that matches only if that message has written the row.
//!
//! A sequence alone does not prove that, since a stream repeats sequences after it is recreated or
//! has lost messages. The row's timestamp tells such messages apart. A table with the setting `key`
//! may lack a timestamp, and then its column `stream_created` does; the rows that share a value
//! there are an *epoch*.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::Identity;
use jetsink_message::record::{PayloadMode, Record};
use jetsink_sinks_contract::{ColumnFill, Filled, ReadBackError, ReadScope};

use super::audit::AuditConnection;
use super::convert::{ColumnValue, RowConverter};
use super::encoder::RowEncoder;
use super::epochs::{Epoch, EpochQuery, Epochs, MAX_STEPS, StepBack};
use super::layout::{ColumnSource, STREAM_CREATED, TableLayout, original_of};
use super::ledger::ConnectionPurpose;
use super::read_back::{IntegerRow, next_in_time};
use super::rows::BatchRows;
use super::settings::TableSettings;
use super::sql::quoted;
use super::sql_settings::SqlSettings;

/// A transaction locks its rows against the daemon, so it has no more statements than this.
const UPDATES_PER_TRANSACTION: usize = 200;

/// Sets one column of one row, if it is NULL.
pub struct Update {
    /// The stream sequence of the message.
    sequence: u64,
    /// The column to set and its value; then the columns that identify the row, and their values.
    pub values: NamedValues,
    /// A further SQL condition, with its `AND`.
    condition: String,
}

impl Update {
    /// Returns the `UPDATE`. `literals` has the SQL literal for each member of `values`.
    pub fn sql(&self, table: &str, literals: &[String]) -> String {
        let columns = self.values.iter().map(|(column, _)| quoted(column));
        let mut sql = String::new();
        for (column, literal) in columns.zip(literals) {
            sql += &if sql.is_empty() {
                format!("UPDATE {table} SET {column} = {literal} WHERE {column} IS NULL")
            } else {
                format!(" AND {column} = {literal}")
            };
        }
        sql + &self.condition
    }
}

/// Fills one column in the tables of a sink.
pub(super) struct TableFill {
    database: Arc<dyn SqlSettings>,
    column: String,
    /// The earliest time at which the stream is known to have existed.
    stream_existed_at: Timestamp,
    tables: Vec<TableToFill>,
}

/// One table to fill.
struct TableToFill {
    settings: TableSettings,
    /// The column to fill, and the columns that identify a row. Other columns are not evaluated, so
    /// that they cannot refuse a message.
    with_column: ColumnSubset,
    /// Only the columns that identify a row.
    identity: ColumnSubset,
    /// Whether the column to fill reads a field of the payload.
    reads_field: bool,
    /// The filter for a table with `key` and without a timestamp. Only `stream_created` tells two
    /// messages with the same sequence apart there.
    epoch_filter: Option<EpochFilter>,
    /// With `key`: the SQL condition, with its `AND`, for the rows of earlier streams.
    earlier_streams_condition: Option<String>,
    connection: Box<dyn AuditConnection>,
}

/// Extracts and converts the values for some columns of a table.
struct ColumnSubset {
    /// The columns, and where their values come from.
    layout: TableLayout,
    converter: RowConverter,
}

/// The values of a row, each with the name of its column.
type NamedValues = Vec<(String, ColumnValue<'static>)>;

/// The values of `stream_created` that the rows of the present stream have.
struct EpochFilter {
    /// The SQL for the column, in microseconds.
    created: String,
    earliest: Timestamp,
    latest: Timestamp,
    /// Where the server has lost writes and reused their sequences, with a later `stream_created`.
    steps: Vec<StepBack>,
}

impl TableFill {
    /// Connects to each table, and checks that the column can be filled. `tables` has the settings
    /// for each table of `database`.
    pub(super) async fn open(
        database: Arc<dyn SqlSettings>,
        tables: Vec<&dyn SqlSettings>,
        column: &str,
        scope: &ReadScope,
        stream: &str,
    ) -> Result<Self, ReadBackError> {
        let mut targets = Vec::new();
        for table in tables {
            targets.push(TableToFill::open(table, column, scope, stream).await?);
        }
        Ok(Self {
            database,
            column: column.to_owned(),
            stream_existed_at: scope.stream_existed_at,
            tables: targets,
        })
    }
}

impl ColumnFill for TableFill {
    fn fill<'a>(
        &'a mut self,
        records: &'a [Record],
    ) -> BoxFuture<'a, Result<Filled, ReadBackError>> {
        Box::pin(async move {
            let mut filled = Filled::default();
            let all_tables = self.database.table();
            for target in &mut self.tables {
                let mut updates = Vec::new();
                for record in records {
                    if all_tables.table_of(record) != Ok(&target.settings.table) {
                        continue;
                    }
                    match target.updates(record, &self.column, self.stream_existed_at) {
                        Ok(of_message) => updates.extend(of_message),
                        Err(refusal) => {
                            let sequence = record.stream_sequence;
                            filled.refused.push((sequence, refusal.detail));
                        }
                    }
                }
                for transaction in updates.chunks(UPDATES_PER_TRANSACTION) {
                    target.run(transaction, &mut filled).await?;
                }
            }
            Ok(filled)
        })
    }

    fn count_nulls(&mut self) -> BoxFuture<'_, Result<u64, ReadBackError>> {
        Box::pin(async move {
            let column = quoted(&self.column);
            let mut nulls = 0;
            let mut visit = |[count, ..]: IntegerRow| nulls += count.map_or(0, i64::unsigned_abs);
            for name in self.database.table().table_names() {
                let table = (self.database.dialect().syntax.table_name)(name);
                let sql = format!("SELECT count(*) FROM {table} WHERE {column} IS NULL");
                self.database.select(name, sql, &mut visit).await?;
            }
            Ok(nulls)
        })
    }
}

impl TableToFill {
    async fn open(
        database: &dyn SqlSettings,
        column: &str,
        scope: &ReadScope,
        stream: &str,
    ) -> Result<Self, ReadBackError> {
        let settings = database.table();
        let name = &settings.table;
        check_column(settings, column)?;
        let connection =
            next_in_time(name, database.open_audit(ConnectionPurpose::Write)).await??;
        let table = next_in_time(name, database.describe(settings)).await??;
        let absent = || ReadBackError::Unavailable(format!("table {name} does not exist"));
        let table = table.ok_or_else(absent)?;
        let layout = TableLayout::new(settings).for_table(Some(&table));
        let layout = layout.without_message_time();
        if let Some(absent) = layout.names().find(|name| table.column(name).is_none()) {
            return Err(ReadBackError::Unavailable(format!(
                "table {name} has no column {absent}; run jetsink columns --add, or start the daemon with this configuration first"
            )));
        }
        let mut epoch_filter = None;
        if !layout.key.is_empty() && layout.timestamp().is_none() {
            epoch_filter = Some(EpochFilter::read(database, &layout, scope, stream).await?);
        }
        let earlier_streams_condition = (!layout.key.is_empty()).then(|| {
            let created = (database.dialect().microseconds)(&quoted(STREAM_CREATED));
            format!(
                " AND {created} < {}",
                scope.stream_existed_at.0.div_euclid(1000)
            )
        });
        let identity = identity_columns(&layout);
        let subset = |names: &[&str]| {
            let mut layout = layout.clone().with_any_fields();
            layout
                .columns
                .retain(|candidate| names.contains(&&*candidate.name));
            ColumnSubset {
                converter: RowConverter::new(&layout, &table, database.dialect().text),
                layout,
            }
        };
        Ok(Self {
            connection,
            with_column: subset(&[identity.as_slice(), &[column]].concat()),
            identity: subset(&identity),
            reads_field: settings
                .values()
                .get(column)
                .is_some_and(|value| value.reads(|path| path.payload_steps().is_some())),
            settings: settings.clone(),
            epoch_filter,
            earlier_streams_condition,
        })
    }

    /// Returns an update for each row of the message that has a value for the column.
    fn updates(
        &self,
        record: &Record,
        column: &str,
        stream_existed_at: Timestamp,
    ) -> Result<Vec<Update>, Refusal> {
        let mut condition = String::new();
        if let Some(epoch_filter) = &self.epoch_filter {
            let original = original_of(record).unwrap_or_else(|| record.identity());
            // The row of a redriven copy has the sequence of its original, which may be reused.
            let is_redriven = original != record.identity();
            if is_redriven
                && (original.stored_at < stream_existed_at || !epoch_filter.steps.is_empty())
            {
                return Ok(Vec::new());
            }
            condition = epoch_filter.condition(original.sequence);
        }
        let mode = self.settings.payload_mode;
        let rows = match self.with_column.rows(record, mode) {
            // A message without a valid key has no row, so no value is missing because of it.
            Err(_) if self.identity.rows(record, mode).is_err() => Vec::new(),
            // A payload that is not JSON has no field, so its row lacks nothing.
            Err(_) if self.reads_field && !record.json_body().is_json() => Vec::new(),
            rows => rows?,
        };
        let mut updates = Vec::new();
        for mut values in rows {
            values.sort_by_key(|(name, _)| name != column);
            if values.iter().all(|(_, value)| *value != ColumnValue::Null) {
                updates.push(Update {
                    sequence: record.stream_sequence,
                    values,
                    condition: condition.clone(),
                });
            }
        }
        let original =
            Identity::before_restores(&record.headers, &record.source.stream, stream_existed_at);
        let of_original: Vec<_> = updates
            .iter()
            .filter_map(|update| self.for_original(update, original?))
            .collect();
        updates.extend(of_original);
        Ok(updates)
    }

    /// Returns a variant of the update for a message from `jetsink restore`, whose row can have the
    /// sequence of its original in an earlier stream. The variant ignores the timestamp, which can
    /// be that of either message.
    fn for_original(&self, update: &Update, original: Identity) -> Option<Update> {
        let earlier_streams_condition = self.earlier_streams_condition.as_ref()?;
        let layout = &self.identity.layout;
        let sequence = layout.column_of(&ColumnSource::StreamSequence)?;
        let mut values = update.values.clone();
        values.retain(|(name, _)| name != sequence && layout.timestamp() != Some(name.as_str()));
        Some(Update {
            sequence: update.sequence,
            values,
            condition: format!(
                " AND {} = {}{earlier_streams_condition}",
                quoted(sequence),
                original.sequence
            ),
        })
    }

    /// Runs the updates in one transaction. If that fails, each update runs alone, which finds the
    /// value that the database refuses, and cannot deadlock with the daemon.
    async fn run(&mut self, updates: &[Update], filled: &mut Filled) -> Result<(), ReadBackError> {
        let table = &self.settings.table;
        if let Ok(rows) = next_in_time(table, self.connection.update(updates)).await? {
            filled.rows += rows;
            return Ok(());
        }
        for update in updates {
            match next_in_time(table, self.connection.update(std::slice::from_ref(update))).await? {
                Ok(rows) => filled.rows += rows,
                Err(fault @ (Fault::Refused(_) | Fault::MissingReference { .. })) => {
                    let cause = fault.detail().to_owned();
                    filled.refused.push((update.sequence, cause));
                }
                Err(fault) => return Err(fault.into()),
            }
        }
        Ok(())
    }
}

impl ColumnSubset {
    fn rows(&self, record: &Record, mode: PayloadMode) -> Result<Vec<NamedValues>, Refusal> {
        let mut rows = BatchRows::new(&self.layout);
        RowEncoder::new(&self.layout, mode, Epochs::default()).write(record, &mut rows)?;
        let convert = |row| {
            let mut values = Vec::new();
            self.converter.convert(&rows, row, &mut values)?;
            let names = self.layout.names().map(str::to_owned);
            Ok(names
                .zip(values.into_iter().map(ColumnValue::into_owned))
                .collect())
        };
        (0..rows.len()).map(convert).collect()
    }
}

impl EpochFilter {
    async fn read(
        database: &dyn SqlSettings,
        layout: &TableLayout,
        scope: &ReadScope,
        stream: &str,
    ) -> Result<Self, ReadBackError> {
        let name = &database.table().table;
        let dialect = database.dialect();
        let query = EpochQuery::new(layout, stream, dialect.microseconds);
        let sql = query.sql(&(dialect.syntax.table_name)(name));
        let mut in_table = Vec::new();
        let mut visit = |row: IntegerRow| in_table.extend(Epoch::read(&row));
        database.select(name, sql, &mut visit).await?;
        let created = quoted(
            layout
                .column_of(&ColumnSource::StreamCreated)
                .unwrap_or_default(),
        );
        Ok(Self::new(
            (dialect.microseconds)(&created),
            &in_table,
            scope,
        ))
    }

    fn new(created: String, in_table: &[Epoch], scope: &ReadScope) -> Self {
        let (reported, mut steps) = Epoch::without_steps(in_table, scope.stream_created);
        let mut earliest = scope.stream_existed_at;
        if earliest < scope.stream_created {
            // The server has moved the creation time, and the first rows have the one before.
            let times = reported.iter().map(|epoch| epoch.newest().created);
            let before = times.filter(|time| *time <= earliest).max();
            earliest = before.unwrap_or(earliest);
        }
        let latest = Timestamp(scope.stream_created.0 + MAX_STEPS * 1000);
        steps.retain(|step| (earliest..=latest).contains(&step.created));
        Self {
            created,
            earliest,
            latest,
            steps,
        }
    }

    /// Returns the SQL condition that excludes the rows of earlier streams, and of messages that
    /// the stream has lost.
    fn condition(&self, sequence: u64) -> String {
        let steps = self.steps.iter();
        let passed = steps.filter(|step| step.first_sequence <= sequence);
        let earliest = passed.fold(self.earliest, |time, step| time.max(step.created));
        let [earliest, latest] = [earliest, self.latest].map(|time| time.0.div_euclid(1000));
        format!(" AND {} BETWEEN {earliest} AND {latest}", self.created)
    }
}

/// Returns the columns that together say which message, and which of its items, has written a row.
fn identity_columns(layout: &TableLayout) -> Vec<&str> {
    let sources = [
        ColumnSource::Stream,
        ColumnSource::StreamSequence,
        ColumnSource::Timestamp,
        ColumnSource::ItemIndex,
    ];
    let of_message = sources.iter().filter_map(|source| layout.column_of(source));
    of_message.chain(layout.unique()).collect()
}

/// Fails unless the column is configured and does not identify rows.
fn check_column(settings: &TableSettings, column: &str) -> Result<(), ReadBackError> {
    let layout = TableLayout::new(settings);
    let identity = identity_columns(&layout);
    let configured = settings.values().into_keys();
    let fillable: Vec<_> = configured
        .filter(|name| !identity.contains(&name.as_str()))
        .collect();
    if fillable.iter().any(|name| name == column) {
        return Ok(());
    }
    let problem = if identity.contains(&column) {
        "identifies the rows, so it cannot be filled"
    } else {
        "is not in the setting columns"
    };
    let choice = match fillable.as_slice() {
        [] => String::new(),
        names => format!("; choose from {}", names.join(", ")),
    };
    Err(ReadBackError::Refused(format!(
        "column {column} {problem}{choice}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `rows` has the epochs of the table: microseconds, first and last sequence.
    fn condition(rows: &[[i64; 3]], existed_at: i64, sequence: u64) -> String {
        let epoch = |row: &[i64; 3]| Epoch::read(&row.map(Some));
        let in_table: Vec<_> = rows.iter().filter_map(epoch).collect();
        let scope = ReadScope {
            sequences: 1..=100,
            stream_created: Timestamp(9_000_000_123),
            stream_existed_at: Timestamp(existed_at * 1000 + 123),
        };
        EpochFilter::new("c".into(), &in_table, &scope).condition(sequence)
    }

    #[test]
    fn rows_of_earlier_streams_and_of_lost_messages_are_left_out() {
        let stepped_back = [[5_000_000, 1, 50], [9_000_000, 1, 20], [9_000_001, 11, 15]];
        let between = |earliest| format!(" AND c BETWEEN {earliest} AND 9000999");
        assert_eq!(condition(&stepped_back, 9_000_000, 10), between(9_000_000));
        assert_eq!(condition(&stepped_back, 9_000_000, 11), between(9_000_001));
        let moved = [[2_000_000, 1, 50], [5_000_000, 1, 20]];
        assert_eq!(condition(&moved, 6_000_000, 7), between(5_000_000));
    }

    #[test]
    fn only_a_configured_value_can_be_filled() {
        let text = "key = ['id']\ncolumns = { id = 'payload.id', mail = 'payload.mail' }";
        let settings = toml::from_str(text).unwrap();
        let problem = |column| check_column(&settings, column).unwrap_err().to_string();
        assert!(check_column(&settings, "mail").is_ok());
        assert!(problem("id").contains("identifies the rows"));
        assert!(problem("mial").ends_with("is not in the setting columns; choose from mail"));
    }
}
