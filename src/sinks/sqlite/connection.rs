//! The open database file: its transactions, and how a table's definition is read. All calls block.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_sinks_kit::disk::with_archive_mode;
use jetsink_sinks_table::ledger::ConnectionPurpose;
use jetsink_sinks_table::{
    BatchRows, IntegerRows, Literals, NormalForm, RowVersion, StoredMessage, TableColumn,
    TableSchema, TableSettings, TestRow, literal,
};
use rusqlite::{OpenFlags, TransactionBehavior, ffi};
use tokio::time::Instant;

use super::SqliteSettings;
use super::error::{cannot_use, fault_of, is_code, is_conflict};
use super::insert::{Insert, execute, sql_literal};
use super::types::{flexible_type, strict_type};

/// How long SQLite waits for another program that writes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// The connection, and the SQL for the table.
pub(super) struct Connection {
    inner: rusqlite::Connection,
    settings: SqliteSettings,
    /// The identity of the opened file, which shows if the file is replaced.
    file: Option<FileId>,
    insert: Insert,
    /// A probe has shown that the disk accepts writes. A failure ends the connection, so the next
    /// probe writes again.
    is_writable: bool,
}

/// What a transaction has stored.
pub(super) enum Stored {
    /// All messages but the failed ones, by their positions.
    Except {
        failed: Vec<(usize, Fault)>,
        /// With `key`: the versions of the stored rows that a message has failed to replace.
        conflicting_versions: Vec<RowVersion>,
    },
    /// Nothing, because of the message at this position.
    Nothing { position: usize, fault: Fault },
}

impl Connection {
    /// Opens the file, and checks the table.
    pub(super) fn open(settings: &SqliteSettings) -> Result<Self, Fault> {
        let inner = connect(settings, OpenFlags::SQLITE_OPEN_READ_WRITE)
            .map_err(|error| cannot_use(settings, &error))?;
        Ok(Self {
            insert: Insert::new(&inner, settings)?,
            inner,
            file: file_id(&settings.path),
            settings: settings.clone(),
            is_writable: false,
        })
    }

    /// Stores some messages in one transaction. They are safe on the disk when this returns.
    pub(super) fn store(
        &mut self,
        rows: &BatchRows,
        positions: Range<usize>,
    ) -> Result<Stored, Fault> {
        let mut failed = Vec::new();
        let mut conflicting_versions = Vec::new();
        let transaction = self
            .inner
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(fault_of)?;
        self.insert.refresh(&transaction, &self.settings)?;
        let mut insert = transaction
            .prepare_cached(&self.insert.sql)
            .map_err(fault_of)?;
        let mut values = Vec::new();
        let run = |sql| {
            let mut statement = transaction.prepare_cached(sql).map_err(fault_of)?;
            statement.raw_execute().map(drop).map_err(fault_of)
        };
        for position in positions {
            let mut numbers = rows.of_message(position);
            // A single statement undoes itself when it fails, except after RAISE(FAIL).
            let needs_savepoint = numbers.len() > 1 || self.insert.has_triggers;
            if needs_savepoint {
                run("SAVEPOINT message")?;
            }
            let inserted = numbers.try_for_each(|row| {
                let converter = &self.insert.converter;
                converter
                    .convert(rows, row, &mut values)
                    .map_err(Fault::Refused)?;
                let fault_of_row = |error| rows.fault_of(row, fault_of(error));
                if execute(&mut insert, &values, (rows, row)).map_err(fault_of_row)? == 0 {
                    let stored_version = self.insert.stored_version(&transaction, &values);
                    conflicting_versions.extend(stored_version.map_err(fault_of_row)?);
                }
                Ok(())
            });
            match inserted {
                Ok(()) if needs_savepoint => run("RELEASE message")?,
                Ok(()) => {}
                // Only this statement has failed, unless the table says ON CONFLICT ROLLBACK or a
                // trigger says RAISE(ROLLBACK).
                Err(fault) if rows.can_leave_out(&fault) && !transaction.is_autocommit() => {
                    if needs_savepoint {
                        run("ROLLBACK TO message")?;
                        run("RELEASE message")?;
                    }
                    failed.push((position, fault));
                }
                Err(fault @ (Fault::SinkDown { .. } | Fault::Throttled { .. })) => {
                    return Err(fault);
                }
                Err(fault) => return Ok(Stored::Nothing { position, fault }),
            }
        }
        drop(insert);
        transaction.commit().map_err(fault_of)?;
        check_is_in_place(&self.settings.path, self.file)?;
        Ok(Stored::Except {
            failed,
            conflicting_versions,
        })
    }

    /// Which of the messages at these positions the table has.
    pub(super) fn look_up(
        &mut self,
        rows: &BatchRows,
        positions: &[usize],
    ) -> Result<Vec<StoredMessage>, Fault> {
        self.insert.refresh(&self.inner, &self.settings)?;
        let Insert {
            lookup, converter, ..
        } = &self.insert;
        let mut queries = lookup.begin(rows, positions, converter, |_, column, value| {
            Some(format!("{column} = {}", sql_literal(value)))
        });
        while let Some(sql) = queries.next_query() {
            match self.integers(&sql) {
                Ok(found) => queries.note_result(found),
                Err(Fault::Refused(_) | Fault::Transient { .. }) => queries.note_invalid_value(),
                Err(fault) => return Err(fault),
            }
        }
        check_is_in_place(&self.settings.path, self.file)?;
        Ok(queries.finish())
    }

    /// Inserts a test row and rolls back, to see whether the table accepts it. `None`: a trigger
    /// skips it.
    pub(super) fn rehearse(&mut self, row: &BatchRows) -> Result<Option<TestRow>, Fault> {
        self.insert.refresh(&self.inner, &self.settings)?;
        let mut values = Vec::new();
        if self.insert.converter.convert(row, 0, &mut values).is_err() {
            return Ok(Some(TestRow::Refused));
        }
        // SQLite checks deferred foreign keys only in a commit. After that check it calls this
        // hook, which forces a rollback.
        self.inner.commit_hook(Some(|| true)).map_err(fault_of)?;
        let mut changed = 0;
        let rehearsed = self
            .inner
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .and_then(|transaction| {
                let mut insert = transaction.prepare_cached(&self.insert.sql)?;
                changed = execute(&mut insert, &values, (row, 0))?;
                drop(insert);
                transaction.commit()
            });
        self.inner
            .commit_hook(None::<fn() -> bool>)
            .map_err(|_| Fault::sink_down("the connection cannot commit any more"))?;
        match rehearsed {
            Ok(()) => Ok(None),
            Err(error) if is_code(&error, ffi::SQLITE_CONSTRAINT_COMMITHOOK) => {
                Ok((changed > 0).then_some(TestRow::Accepted))
            }
            Err(error) if is_conflict(&error) => Ok(Some(TestRow::Duplicate)),
            Err(error) => {
                let fault = fault_of(error);
                if matches!(fault, Fault::SinkDown { .. } | Fault::Throttled { .. }) {
                    Err(fault)
                } else {
                    Ok(Some(TestRow::Refused))
                }
            }
        }
    }

    /// Runs statements in one transaction. They are safe on the disk when this returns.
    pub(super) fn change(&mut self, sql: &str) -> Result<(), Fault> {
        let transaction = self
            .inner
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(fault_of)?;
        transaction.execute_batch(sql).map_err(fault_of)?;
        transaction.commit().map_err(fault_of)?;
        check_is_in_place(&self.settings.path, self.file)
    }

    pub(super) fn literals(&mut self, rows: &BatchRows) -> Result<Literals, Fault> {
        self.insert.refresh(&self.inner, &self.settings)?;
        let converter = &self.insert.converter;
        Ok(converter.literals(rows, |_, value| Ok(sql_literal(value))))
    }

    /// The rows of the query. A value that is no integer counts as NULL.
    pub(super) fn integers(&self, sql: &str) -> Result<IntegerRows, Fault> {
        let mut statement = self.inner.prepare(sql).map_err(fault_of)?;
        let columns = statement.column_count();
        let rows = statement.query_map([], |row| {
            Ok((0..columns).map(|column| row.get(column).ok()).collect())
        });
        rows.and_then(Iterator::collect).map_err(fault_of)
    }

    /// Checks that the file is in place. The first probe of a connection also writes the version
    /// number of the file once more, to see whether the disk accepts writes.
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
        check_is_in_place(&self.settings.path, self.file)
    }
}

/// Refuses to create a new file while the write-ahead log of an old file is there. SQLite would
/// delete the log, and with it rows that jetsink has acknowledged.
pub(super) fn check_orphaned_wal(path: &Path) -> Result<(), Fault> {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let has_rows = std::fs::metadata(&log).is_ok_and(|log| log.len() > 0);
    if !has_rows || path.exists() {
        return Ok(());
    }
    let (shown_path, log) = (path.display(), Path::new(&log).display());
    Err(Fault::sink_down(format!(
        "{shown_path} is not there, and {log} has rows of it: put the file back; or, to begin a new database, move {log} to where the old file is now, and give it that file's name plus -wal"
    )))
}

/// Fails if somebody has deleted or replaced the file, into which SQLite would go on writing.
pub(super) fn check_is_in_place(path: &Path, opened: Option<FileId>) -> Result<(), Fault> {
    let shown_path = path.display();
    match file_id(path) {
        found if found == opened => Ok(()),
        Some(_) => Err(Fault::sink_down(format!(
            "{shown_path} was replaced while jetsink had it open"
        ))),
        None => Err(Fault::sink_down(format!(
            "{shown_path} was removed: put it back; or, to begin a new database, move {shown_path}-wal to where the old file is now and restart jetsink"
        ))),
    }
}

/// Device and inode.
pub(super) type FileId = (u64, u64);

pub(super) fn file_id(path: &Path) -> Option<FileId> {
    std::fs::metadata(path)
        .ok()
        .map(|file| (file.dev(), file.ino()))
}

pub(super) const fn open_flags(purpose: ConnectionPurpose) -> OpenFlags {
    match purpose {
        ConnectionPurpose::Check => OpenFlags::SQLITE_OPEN_READ_ONLY,
        ConnectionPurpose::Write => OpenFlags::SQLITE_OPEN_READ_WRITE,
    }
}

/// Opens the file so that a commit is on the disk when it returns.
pub(super) fn connect(
    settings: &SqliteSettings,
    flags: OpenFlags,
) -> rusqlite::Result<rusqlite::Connection> {
    let open = || {
        let flags = flags | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        rusqlite::Connection::open_with_flags(&settings.path, flags)
    };
    // SQLite gives the write-ahead log the mode of the file.
    let connection = with_archive_mode(&settings.path, open)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    if flags.contains(OpenFlags::SQLITE_OPEN_READ_WRITE) {
        enable_wal(&connection)?;
        connection.pragma_update(None, "synchronous", "full")?;
        // Without this, macOS leaves a commit in the drive's cache.
        connection.pragma_update(None, "fullfsync", true)?;
    }
    Ok(connection)
}

/// Switches the file to a write-ahead log. If two connections do that at once, SQLite fails one of
/// them without waiting, since each holds a lock that the other needs.
fn enable_wal(connection: &rusqlite::Connection) -> rusqlite::Result<()> {
    let deadline = Instant::now() + BUSY_TIMEOUT;
    loop {
        match connection.pragma_update(None, "journal_mode", "wal") {
            Err(error) if is_code(&error, ffi::SQLITE_BUSY) && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            result => return result,
        }
    }
}

/// Reads the columns and the unique indexes of a table; `None` if it does not exist.
pub(super) fn read_table(
    connection: &rusqlite::Connection,
    settings: &TableSettings,
) -> rusqlite::Result<Option<TableSchema>> {
    let name = &settings.table;
    let is_strict = connection
        .prepare("SELECT 1 FROM pragma_table_list(?1) WHERE strict")?
        .exists([name])?;
    let mut table = TableSchema::default();
    let mut key = Vec::new();
    // An INTEGER PRIMARY KEY gets its value by itself.
    let columns = "SELECT name, type, pk, \"notnull\" AND dflt_value IS NULL AND NOT (pk AND upper(type) = 'INTEGER'), \
                   NOT \"notnull\", dflt_value FROM pragma_table_info(?1)";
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
        let type_name: String = row.get(1)?;
        let is_key = settings
            .key
            .iter()
            .any(|key| key.eq_ignore_ascii_case(&column));
        let default: Option<String> = row.get(5)?;
        if let Some(word) = default.as_deref().filter(|default| is_bare_text(default)) {
            table.defaults_in_sql.insert(column.clone(), literal(word));
        }
        table.columns.push(TableColumn {
            name: column,
            column_type: if is_strict {
                strict_type(&type_name)
            } else {
                flexible_type(&type_name, is_key)
            },
            type_name,
            default,
            needs_value: row.get(3)?,
        });
    }
    if table.columns.is_empty() {
        return Ok(None);
    }
    // The values 2 and 3 stand for virtual and stored generated columns.
    table.generated_columns = connection
        .prepare("SELECT name FROM pragma_table_xinfo(?1) WHERE hidden IN (2, 3)")?
        .query_map([name], |row| row.get(0))?
        .collect::<rusqlite::Result<_>>()?;
    let definition: String = connection.query_row(
        "SELECT coalesce(group_concat(sql), '') FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE",
        [name],
        |row| row.get(0),
    )?;
    table.normal_forms = NormalForm::marked_in(&definition);
    // Only the primary key can have this keyword. Without it, SQLite skips no number.
    let mut words =
        definition.split(|character: char| character.is_whitespace() || ",)".contains(character));
    if words.any(|word| word.eq_ignore_ascii_case("AUTOINCREMENT")) {
        table.auto_increment_columns.clone_from(&key);
    }
    // Every other primary key has an index.
    let has_key_index: bool = connection.query_row(
        "SELECT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk')",
        [name],
        |row| row.get(0),
    )?;
    table.rowid_alias = key.first().filter(|_| !has_key_index).cloned();
    table.primary_key.clone_from(&key);
    let indexes = read_unique_indexes(connection, name)?;
    table.unique = indexes.into_values().chain([key]).collect();
    Ok(Some(table))
}

/// Whether a default is a word without quotes. SQLite takes it for a text there, but in a statement
/// for the name of a column.
fn is_bare_text(default: &str) -> bool {
    const KEYWORDS: [&str; 6] = [
        "NULL",
        "TRUE",
        "FALSE",
        "CURRENT_DATE",
        "CURRENT_TIME",
        "CURRENT_TIMESTAMP",
    ];
    default.starts_with(char::is_alphabetic)
        && default
            .chars()
            .all(|sign| sign.is_alphanumeric() || sign == '_')
        && !KEYWORDS.contains(&default.to_uppercase().as_str())
}

/// The columns of each unique index of the table `name`, by the name of the index.
fn read_unique_indexes(
    connection: &rusqlite::Connection,
    name: &str,
) -> rusqlite::Result<BTreeMap<String, Vec<String>>> {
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
    Ok(indexes)
}
