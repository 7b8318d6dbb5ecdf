//! The open database file: its statements, and what they answer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::types::ValueRef;
use rusqlite::{OpenFlags, Statement, TransactionBehavior, ffi, params_from_iter};

use super::SqliteSettings;
use super::faults::{cannot_use, fault_of, is_code, is_conflict};
use crate::disposition::Fault;
use crate::sinks::table::{EpochQuery, Layout, Rows, Table, TableColumn, quoted};

/// How long SQLite waits for another program that writes.
const BUSY: Duration = Duration::from_secs(5);

/// The connection, and the SQL for the table.
pub(super) struct Connection {
    inner: rusqlite::Connection,
    path: PathBuf,
    /// The file that was opened.
    file: Option<FileId>,
    table: String,
    insert: String,
    /// For each column: whether it has whole numbers. SQL has no truth values in such a column, but 1 and 0.
    has_numbers: Vec<bool>,
    /// A probe has shown that the disk accepts writes. A failure ends the connection, so the next probe writes again.
    is_writable: bool,
}

/// What a transaction has stored.
pub(super) enum Stored {
    /// All rows but these, which the table refuses.
    Except(Vec<(usize, Fault)>),
    /// Nothing, because of this row.
    Nothing { row: usize, fault: Fault },
}

impl Connection {
    /// Opens the file, and checks the table.
    pub(super) fn open(settings: &SqliteSettings) -> Result<Self, Fault> {
        let layout = Layout::new(&settings.table);
        let (inner, table) = connect(settings, OpenFlags::SQLITE_OPEN_READ_WRITE)
            .and_then(|inner| read_table(&inner, &settings.table.table).map(|table| (inner, table)))
            .map_err(|error| cannot_use(settings, &error))?;
        if let Some(missing) = settings.missing(table.as_ref()) {
            return Err(Fault::sink_down(missing.text()));
        }
        let table = table.unwrap_or_default();
        let name = quoted(&settings.table.table);
        let on_conflict = layout.on_conflict(&name, table.index_for(&layout).unwrap_or_default());
        let places = vec!["?"; layout.names().count()].join(", ");
        let is_number = |own: &str| {
            table
                .type_of(own)
                .is_some_and(|kind| kind.to_uppercase().contains("INT"))
        };
        Ok(Self {
            inner,
            file: file_id(&settings.path),
            path: settings.path.clone(),
            insert: format!(
                "INSERT INTO {name} ({}) VALUES ({places}) {on_conflict}",
                layout.columns_in_sql()
            ),
            table: name,
            has_numbers: layout.names().map(is_number).collect(),
            is_writable: false,
        })
    }

    /// Stores some rows in one transaction. They are safe on the disk when this returns.
    pub(super) fn store(&mut self, rows: &Rows, numbers: Range<usize>) -> Result<Stored, Fault> {
        let mut refused = Vec::new();
        let transaction = self
            .inner
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(fault_of)?;
        let mut insert = transaction.prepare_cached(&self.insert).map_err(fault_of)?;
        for row in numbers {
            match execute(&mut insert, rows.row(row), &self.has_numbers).map_err(fault_of) {
                Ok(_) => {}
                // Only this statement has failed, unless the table says ON CONFLICT ROLLBACK or a trigger says RAISE(ROLLBACK).
                Err(fault @ Fault::Refused(_)) if !transaction.is_autocommit() => {
                    refused.push((row, fault))
                }
                Err(fault @ (Fault::SinkDown { .. } | Fault::Throttled { .. })) => {
                    return Err(fault);
                }
                Err(fault) => {
                    // A table that was dropped or changed has the same error as a wrong value.
                    transaction.prepare(&self.insert).map_err(|_| {
                        Fault::sink_down(format!("table {} has changed", self.table))
                    })?;
                    return Ok(Stored::Nothing { row, fault });
                }
            }
        }
        drop(insert);
        transaction.commit().map_err(fault_of)?;
        self.check_is_in_place()?;
        Ok(Stored::Except(refused))
    }

    /// Whether the table would take the row. `None`: it conflicts with another row, or a trigger skips it.
    pub(super) fn rehearse(&mut self, row: &Rows) -> Result<Option<bool>, Fault> {
        // SQLite checks deferred foreign keys only in a commit. After that check it calls this hook, which forces a rollback.
        self.inner.commit_hook(Some(|| true)).map_err(fault_of)?;
        let mut changed = 0;
        let rehearsed = self
            .inner
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .and_then(|transaction| {
                changed = execute(
                    &mut *transaction.prepare_cached(&self.insert)?,
                    row.row(0),
                    &self.has_numbers,
                )?;
                transaction.commit()
            });
        self.inner
            .commit_hook(None::<fn() -> bool>)
            .map_err(|_| Fault::sink_down("the connection cannot commit any more"))?;
        match rehearsed {
            Ok(()) => Ok(None),
            Err(error) if is_code(&error, ffi::SQLITE_CONSTRAINT_COMMITHOOK) => {
                Ok((changed > 0).then_some(true))
            }
            Err(error) if is_conflict(&error) => Ok(None),
            Err(error) => {
                let fault = fault_of(error);
                if matches!(fault, Fault::SinkDown { .. } | Fault::Throttled { .. }) {
                    Err(fault)
                } else {
                    Ok(Some(false))
                }
            }
        }
    }

    /// SQLite writes on into a file that somebody has deleted or replaced.
    fn check_is_in_place(&self) -> Result<(), Fault> {
        let place = self.path.display();
        match file_id(&self.path) {
            found if found == self.file => Ok(()),
            Some(_) => Err(Fault::sink_down(format!(
                "{place} was replaced while jetsink had it open"
            ))),
            None => Err(Fault::sink_down(format!(
                "{place} was removed: put it back; or put {place}-wal beside the file, then restart jetsink to begin a new one"
            ))),
        }
    }

    /// The rows of the query. A value that is no integer counts as NULL.
    pub(super) fn epochs(&self, query: &EpochQuery) -> Result<Vec<Vec<Option<i64>>>, Fault> {
        let mut statement = self
            .inner
            .prepare(&query.sql(&self.table))
            .map_err(fault_of)?;
        let columns = statement.column_count();
        let rows = statement.query_map([], |row| {
            Ok((0..columns).map(|column| row.get(column).ok()).collect())
        });
        rows.and_then(Iterator::collect).map_err(fault_of)
    }

    /// How many rows match the condition.
    pub(super) fn count(&mut self, condition: &str) -> Result<u64, Fault> {
        let sql = format!("SELECT count(*) FROM {} WHERE {condition}", self.table);
        let count: i64 = self
            .inner
            .query_row(&sql, [], |row| row.get(0))
            .map_err(fault_of)?;
        Ok(count.unsigned_abs())
    }

    /// Checks that the file is in place. The first probe of a connection also writes the version number of the file once more, to see
    /// whether the disk accepts writes.
    pub(super) fn probe(&mut self) -> Result<(), Fault> {
        if !self.is_writable {
            let version: i64 = self
                .inner
                .pragma_query_value(None, "user_version", |row| row.get(0))
                .map_err(fault_of)?;
            self.inner
                .pragma_update(None, "user_version", version)
                .map_err(fault_of)?;
            self.is_writable = true;
        }
        self.check_is_in_place()
    }
}

/// Inserts one row. Returns how many rows have changed.
fn execute<'a>(
    insert: &mut Statement<'_>,
    row: impl Iterator<Item = Option<&'a [u8]>>,
    has_numbers: &[bool],
) -> rusqlite::Result<usize> {
    let values = row.zip(has_numbers).map(|(value, is_number)| match value {
        None => ValueRef::Null,
        Some(b"true") if *is_number => ValueRef::Integer(1),
        Some(b"false") if *is_number => ValueRef::Integer(0),
        Some(text) => ValueRef::Text(text),
    });
    insert.execute(params_from_iter(values))
}

/// Refuses to begin a new file while the log of an old one is there: SQLite would delete the log, and with it rows that jetsink has
/// acknowledged.
pub(super) fn check_log(path: &Path) -> Result<(), Fault> {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let has_rows = std::fs::metadata(&log).is_ok_and(|log| log.len() > 0);
    if !has_rows || path.exists() {
        return Ok(());
    }
    let (place, log) = (path.display(), Path::new(&log).display());
    Err(Fault::sink_down(format!(
        "{place} is not there, and {log} has rows of it: put the file back; or rename {log} like the file, so that it stands beside it"
    )))
}

/// Device and inode.
type FileId = (u64, u64);

fn file_id(path: &Path) -> Option<FileId> {
    std::fs::metadata(path)
        .ok()
        .map(|file| (file.dev(), file.ino()))
}

/// Opens the file so that a commit is on the disk when it returns.
pub(super) fn connect(
    settings: &SqliteSettings,
    flags: OpenFlags,
) -> rusqlite::Result<rusqlite::Connection> {
    let connection = rusqlite::Connection::open_with_flags(
        &settings.path,
        flags | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;
    connection.busy_timeout(BUSY)?;
    if flags.contains(OpenFlags::SQLITE_OPEN_READ_WRITE) {
        connection.pragma_update(None, "journal_mode", "wal")?;
        connection.pragma_update(None, "synchronous", "full")?;
    }
    Ok(connection)
}

/// Reads the columns and the unique indexes of a table; `None` if it does not exist.
pub(super) fn read_table(
    connection: &rusqlite::Connection,
    name: &str,
) -> rusqlite::Result<Option<Table>> {
    let mut table = Table::default();
    let mut key = Vec::new();
    // An INTEGER PRIMARY KEY gets its value by itself.
    let columns = "SELECT name, type, pk, \"notnull\" AND dflt_value IS NULL AND NOT (pk AND upper(type) = 'INTEGER'), \
                   NOT \"notnull\" FROM pragma_table_info(?1)";
    let mut statement = connection.prepare(columns)?;
    let mut rows = statement.query([name])?;
    while let Some(row) = rows.next()? {
        let column: String = row.get(0)?;
        if row.get::<_, i64>(2)? > 0 {
            key.push(column.clone());
        }
        if row.get(4)? {
            table.nullable.push(column.clone());
        }
        table.columns.push(TableColumn {
            name: column,
            kind: row.get(1)?,
            needs_value: row.get(3)?,
        });
    }
    if table.columns.is_empty() {
        return Ok(None);
    }
    // An index on an expression has no name here, so it never fits.
    let mut statement = connection.prepare(
        "SELECT i.name, coalesce(c.name, '') FROM pragma_index_list(?1) i, pragma_index_info(i.name) c \
         WHERE i.\"unique\" AND NOT i.partial",
    )?;
    let mut indexes = BTreeMap::<String, Vec<String>>::new();
    let mut rows = statement.query([name])?;
    while let Some(row) = rows.next()? {
        indexes.entry(row.get(0)?).or_default().push(row.get(1)?);
    }
    table.unique = indexes.into_values().chain([key]).collect();
    Ok(Some(table))
}
