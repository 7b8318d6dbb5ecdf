//! The connection for the setting `ledger`. Each of its methods runs on a thread that may block.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::value::DataType;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_table::ledger::{
    ConnectionPurpose, Execution, FailureCause, LedgerConnection, SavepointFailure, Statement,
    TableDescription, TextRows,
};
use jetsink_sinks_table::{ColumnValue, Dialect, TableLayout, TableSettings};
use parking_lot::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, InterruptHandle, ffi};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::SqliteSettings;
use super::connection::{FileId, check_is_in_place, connect, file_id, open_flags, read_table};
use super::dialect::DIALECT;
use super::error::{cannot_use, fault_of, is_code, is_conflict};
use super::gaps::{LastTransaction, rest_of_gap};
use super::insert::bind;

/// If taking the lock needs longer than this, another connection has held it.
const NOTICEABLE_WAIT: Duration = Duration::from_millis(5);

pub(super) struct SqliteLedger {
    file: Arc<Mutex<OpenFile>>,
    interrupt: InterruptHandle,
    last_transaction: LastTransaction,
}

struct OpenFile {
    connection: Connection,
    settings: SqliteSettings,
    id: Option<FileId>,
    /// The statements of the open transaction.
    statements: Vec<Statement>,
}

/// The index of a statement, and its values.
type OwnedExecution = (usize, Vec<ColumnValue<'static>>);

impl SqliteLedger {
    /// The file is the application's, so it is never created.
    pub(super) async fn connect(
        settings: SqliteSettings,
        purpose: ConnectionPurpose,
    ) -> Result<Self, SqlFailure> {
        let opening = spawn_blocking(move || {
            if settings.path.try_exists().is_ok_and(|exists| !exists) {
                let path = settings.path.display();
                return Err(SqlFailure::new(
                    SqlFailureCause::MissingDatabase,
                    format!("{path} does not exist, and with ledger jetsink does not create it"),
                ));
            }
            let connection = connect(&settings, open_flags(purpose))
                .map_err(|error| cannot_use(&settings, &error))?;
            if settings.table.is_replica() {
                disable_triggers_and_foreign_keys(&connection).map_err(own_fault)?;
            }
            Ok(Self {
                interrupt: connection.get_interrupt_handle(),
                last_transaction: LastTransaction::default(),
                file: Arc::new(Mutex::new(OpenFile {
                    connection,
                    id: file_id(&settings.path),
                    settings,
                    statements: Vec::new(),
                })),
            })
        });
        opening.await.map_err(|_| thread_ended())?
    }

    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut OpenFile) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || work(&mut file.lock()))
            .await
            .map_err(|_| thread_ended())?
    }
}

/// The statement of a cancelled write must not keep the application's file locked.
impl Drop for SqliteLedger {
    fn drop(&mut self) {
        self.interrupt.interrupt();
    }
}

impl OpenFile {
    fn query(&self, sql: &str) -> rusqlite::Result<TextRows> {
        let mut statement = self.connection.prepare(sql)?;
        let columns = statement.column_count();
        let rows = statement.query_map([], |row| {
            (0..columns)
                .map(|column| row.get_ref(column).map(text))
                .collect()
        })?;
        rows.collect()
    }

    fn run(&self, part: &[OwnedExecution]) -> Result<Option<SavepointFailure>, Fault> {
        let run = |sql| self.connection.execute_batch(sql).map_err(own_fault);
        run("SAVEPOINT jetsink_part")?;
        for (index, (number, values)) in part.iter().enumerate() {
            let statement = self.statements.get(*number);
            let statement =
                statement.ok_or_else(|| Fault::sink_down("a statement is not prepared"))?;
            let mut failure = match self.execute(statement, values) {
                Ok(true) => continue,
                Ok(false) => match statement.failure_without_row(index) {
                    Some(failure) => failure,
                    None => continue,
                },
                Err(error) => failure_of_execution(index, error),
            };
            // This fails if RAISE(ROLLBACK) has ended the whole transaction.
            failure.is_undone = run("ROLLBACK TO jetsink_part; RELEASE jetsink_part").is_ok();
            return Ok(Some(failure));
        }
        run("RELEASE jetsink_part").map(|()| None)
    }

    /// Returns whether the statement has found a row.
    fn execute(&self, statement: &Statement, values: &[ColumnValue<'_>]) -> rusqlite::Result<bool> {
        let mut prepared = self.connection.prepare_cached(&statement.text)?;
        // Unlike the changes of the statement itself, the total includes those of a view's trigger.
        let earlier_changes = self.connection.total_changes();
        bind(&mut prepared, values.iter())?;
        let mut rows = prepared.raw_query();
        let mut has_rows = false;
        while rows.next()?.is_some() {
            has_rows = true;
        }
        Ok(has_rows || self.connection.total_changes() > earlier_changes)
    }
}

#[async_trait]
impl LedgerConnection for SqliteLedger {
    fn dialect(&self) -> Dialect<'static> {
        // The application's own SQLite can be older than STRICT, and could then not open the file.
        Dialect {
            ending: " WITHOUT ROWID",
            ..DIALECT
        }
    }

    async fn query(&mut self, sql: &str) -> Result<TextRows, Fault> {
        let sql = sql.to_owned();
        self.with_file(move |file| {
            check_is_in_place(&file.settings.path, file.id)?;
            file.query(&sql).map_err(own_fault)
        })
        .await
    }

    async fn begin(&mut self) -> Result<(), Fault> {
        self.query("BEGIN").await?;
        // Only a query makes the connection notice that another program has changed the schema.
        self.query("SELECT 1 FROM sqlite_schema LIMIT 1")
            .await
            .map(drop)
    }

    async fn begin_locked(
        &mut self,
        select: &str,
        _waits_for_locks: bool,
    ) -> Result<TextRows, Fault> {
        sleep(self.last_transaction.pause(SystemClock.now())).await;
        let began = SystemClock.now();
        self.query("BEGIN IMMEDIATE").await?;
        // Another pipeline may have released the lock because a gap has begun.
        let locked_at = SystemClock.now();
        if locked_at > began.plus(NOTICEABLE_WAIT) {
            let pause = rest_of_gap(locked_at);
            if !pause.is_zero() {
                self.query("ROLLBACK").await?;
                sleep(pause).await;
                self.query("BEGIN IMMEDIATE").await?;
            }
        }
        self.last_transaction.began = SystemClock.now();
        self.query(select).await
    }

    async fn describe(
        &mut self,
        name: &str,
        _layout: &TableLayout,
    ) -> Result<TableDescription, SqlFailure> {
        let settings = TableSettings {
            table: name.to_owned(),
            ..TableSettings::default()
        };
        let table =
            self.with_file(move |file| read_table(&file.connection, &settings).map_err(own_fault));
        Ok(TableDescription {
            table: table.await?,
            ..TableDescription::default()
        })
    }

    async fn table_version(&mut self, _name: &str) -> Result<String, SqlFailure> {
        let rows = self.query("PRAGMA schema_version").await?;
        Ok(rows.into_iter().flatten().flatten().collect())
    }

    async fn prepare(&mut self, statements: &[Statement]) -> Result<Vec<Vec<String>>, Fault> {
        let statements = statements.to_vec();
        self.with_file(move |file| {
            // A cached statement would report a dropped table only when a message runs it.
            for statement in &statements {
                if let Err(error) = file.connection.prepare(&statement.text) {
                    return Err(lasting_cause(error)
                        .map_or_else(|fault| fault, |cause| statement.unusable(&cause)));
                }
            }
            file.statements = statements;
            Ok(Vec::new())
        })
        .await
    }

    async fn run(&mut self, part: &[Execution<'_>]) -> Result<(), SavepointFailure> {
        let part: Vec<_> = part.iter().map(to_owned).collect();
        let failure = self.with_file(move |file| file.run(&part)).await;
        failure
            .map_err(|fault| SavepointFailure::new(0, fault))?
            .map_or(Ok(()), Err)
    }

    async fn commit(&mut self) -> Result<(), Fault> {
        let committed = self
            .with_file(|file| {
                file.connection.execute_batch("COMMIT").map_err(fault_of)?;
                check_is_in_place(&file.settings.path, file.id)
            })
            .await;
        self.last_transaction.note_end(SystemClock.now());
        committed
    }

    async fn roll_back(&mut self) -> Result<(), Fault> {
        self.last_transaction.note_end(SystemClock.now());
        self.with_file(|file| {
            if file.connection.is_autocommit() {
                return Ok(());
            }
            file.connection.execute_batch("ROLLBACK").map_err(own_fault)
        })
        .await
    }

    async fn close(self: Box<Self>) {
        // SQLite copies its log into the file when the last connection is dropped.
        drop(spawn_blocking(move || drop(self)).await);
    }
}

/// Affects only this connection.
fn disable_triggers_and_foreign_keys(connection: &Connection) -> rusqlite::Result<()> {
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
    Ok(())
}

fn to_owned(execution: &Execution<'_>) -> OwnedExecution {
    let values = execution
        .arguments
        .iter()
        .enumerate()
        .map(|(index, (_, value))| {
            let declared = execution.statement.declared_types.get(index);
            let has_fraction =
                matches!(declared, Some(Some(DataType::Decimal(_) | DataType::Float)));
            // Only a division needs a real, which a text column would store as `7.0`.
            (has_fraction && execution.statement.in_divisions.contains(&index))
                .then(|| as_real(value))
                .flatten()
                .unwrap_or_else(|| ColumnValue::clone(value).into_owned())
        });
    (execution.number, values.collect())
}

/// An integer as a real, which SQLite divides without truncating. `None` if that could lose digits.
fn as_real(value: &ColumnValue<'_>) -> Option<ColumnValue<'static>> {
    let ColumnValue::Number(number) = value else {
        return None;
    };
    let integer: i64 = number.parse().ok()?;
    (integer.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS)
        .then(|| ColumnValue::Number(format!("{integer}.0").into()))
}

fn text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Integer(number) => Some(number.to_string()),
        ValueRef::Text(text) => Some(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Null | ValueRef::Real(_) | ValueRef::Blob(_) => None,
    }
}

fn failure_of_execution(index: usize, error: Error) -> SavepointFailure {
    const FOREIGN_KEY_FAILED: &str = "FOREIGN KEY constraint failed";
    // SQLite implements RESTRICT as a trigger, so only the text tells the two apart.
    let is_restricted = is_code(&error, ffi::SQLITE_CONSTRAINT_TRIGGER)
        && matches!(&error, Error::SqliteFailure(_, Some(text)) if text == FOREIGN_KEY_FAILED);
    let (cause, fault) = if is_restricted {
        let detail = FOREIGN_KEY_FAILED.into();
        (FailureCause::Restrict, Fault::MissingReference { detail })
    } else if is_conflict(&error) {
        (FailureCause::Conflict, fault_of(error))
    } else if is_code(&error, ffi::SQLITE_CONSTRAINT_CHECK) {
        (FailureCause::Check, fault_of(error))
    } else {
        (FailureCause::Other, fault_of_statement(error))
    };
    SavepointFailure {
        cause,
        ..SavepointFailure::new(index, fault)
    }
}

/// The statement was prepared in this transaction, so a general error comes from its values.
fn fault_of_statement(error: Error) -> Fault {
    if is_code(&error, ffi::SQLITE_ERROR) {
        return Fault::Refused(Refusal::by_sink(
            "a function refuses a value, such as malformed JSON",
        ));
    }
    fault_of(error)
}

/// SQLite's text for a mistake in a statement without values, or else the fault of the database.
fn lasting_cause(error: Error) -> Result<String, Fault> {
    let cause = if let Error::SqlInputError { msg, .. } = &error {
        msg.clone()
    } else {
        error.to_string()
    };
    let fault = fault_of(error);
    if matches!(fault, Fault::SinkDown { .. } | Fault::Throttled { .. }) {
        Err(fault)
    } else {
        Ok(cause)
    }
}

/// The fault for an error of jetsink's own SQL.
fn own_fault(error: Error) -> Fault {
    lasting_cause(error).map_or_else(
        |fault| fault,
        |cause| Fault::sink_down(format!("SQLite refuses: {cause}")),
    )
}

fn thread_ended() -> Fault {
    Fault::transient("the thread of the database has ended")
}
