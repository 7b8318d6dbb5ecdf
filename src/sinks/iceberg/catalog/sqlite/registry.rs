//! The SQLite file, with the two tables of Iceberg's JDBC catalog. Every method blocks.
//!
//! Each call opens the file again, so that jetsink never writes into one that was replaced.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, with_archive_mode};
use rusqlite::{Connection, ErrorCode, OpenFlags, TransactionBehavior, params};

use crate::catalog::{CatalogError, TableName};

/// How long SQLite waits for another program that writes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
/// One file can hold several catalogs. jetsink gives this name to the first one.
const CATALOG_NAME: &str = "jetsink";
const CREATE_TABLES: &str = "
    CREATE TABLE IF NOT EXISTS iceberg_tables (
        catalog_name VARCHAR(255) NOT NULL,
        table_namespace VARCHAR(255) NOT NULL,
        table_name VARCHAR(255) NOT NULL,
        metadata_location VARCHAR(1000),
        previous_metadata_location VARCHAR(1000),
        iceberg_type VARCHAR(5) DEFAULT 'TABLE',
        PRIMARY KEY (catalog_name, table_namespace, table_name)
    );
    CREATE TABLE IF NOT EXISTS iceberg_namespace_properties (
        catalog_name VARCHAR(255) NOT NULL,
        namespace VARCHAR(255) NOT NULL,
        property_key VARCHAR(255),
        property_value VARCHAR(1000),
        PRIMARY KEY (catalog_name, namespace, property_key)
    );";

#[derive(Debug, thiserror::Error)]
pub(super) enum RegistryError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    File(#[from] FileFailure),
    #[error(
        "the file contains several catalogs that have a table of this name; rename all but one of these tables"
    )]
    Ambiguous,
}

/// The row of one table.
#[derive(Clone)]
pub(super) struct Registry {
    file: PathBuf,
    namespace: String,
    name: String,
}

impl Registry {
    pub(super) fn new(file: &Path, table: TableName) -> Self {
        Self {
            file: file.to_owned(),
            namespace: table.namespace.join("."),
            name: table.name,
        }
    }

    /// The location of the current metadata. `None`: the table does not exist.
    pub(super) fn current(&self) -> Result<Option<String>, RegistryError> {
        let exists = self.file.try_exists();
        if !exists.map_err(|cause| FileFailure::new("inspect", &self.file, cause))? {
            return Ok(None);
        }
        let connection = self.connect(OpenFlags::empty())?;
        if !connection.table_exists(None, "iceberg_tables")? {
            return Ok(None);
        }
        self.find(&connection)
    }

    /// Adds the table with its first metadata. Returns false if the table exists.
    pub(super) fn insert(&self, metadata: &str) -> Result<bool, RegistryError> {
        let parent = self.file.parent().filter(|parent| *parent != Path::new(""));
        DirectoryHandle::open_base(parent.unwrap_or_else(|| Path::new(".")))?;
        let mut connection = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        transaction.execute_batch(CREATE_TABLES)?;
        if self.find(&transaction)?.is_some() {
            return Ok(false);
        }
        // The tool that made the file sees only the tables of its catalog.
        let catalog: String = transaction.query_row(
            "SELECT CASE count(*) WHEN 1 THEN min(catalog_name) ELSE ?1 END FROM (
                SELECT catalog_name FROM iceberg_tables
                UNION SELECT catalog_name FROM iceberg_namespace_properties)",
            [CATALOG_NAME],
            |row| row.get(0),
        )?;
        transaction.execute(
            "INSERT OR IGNORE INTO iceberg_namespace_properties
                (catalog_name, namespace, property_key, property_value)
                VALUES (?1, ?2, 'exists', 'true')",
            params![catalog, self.namespace],
        )?;
        transaction.execute(
            "INSERT INTO iceberg_tables
                (catalog_name, table_namespace, table_name, metadata_location)
                VALUES (?1, ?2, ?3, ?4)",
            params![catalog, self.namespace, self.name, metadata],
        )?;
        transaction.commit()?;
        Ok(true)
    }

    /// Replaces the metadata `old` with `new`. Returns false if `old` is no longer current.
    pub(super) fn swap(&self, old: &str, new: &str) -> Result<bool, RegistryError> {
        let changed = self.connect(OpenFlags::empty())?.execute(
            "UPDATE iceberg_tables SET metadata_location = ?1, previous_metadata_location = ?2
                WHERE table_namespace = ?3 AND table_name = ?4 AND metadata_location = ?2",
            params![new, old, self.namespace, self.name],
        )?;
        Ok(changed > 0)
    }

    pub(super) fn classify(&self, error: &RegistryError) -> CatalogError {
        let cause = match error {
            RegistryError::Sqlite(error) => KnownCause::named_by(&error.to_string()),
            RegistryError::File(failure) => failure.detail().cause(),
            RegistryError::Ambiguous => None,
        };
        let text = format!("cannot use the catalog {}: {error}", self.file.display());
        let detail = Detail::new(text, cause);
        if let RegistryError::Sqlite(error) = error
            && error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy)
        {
            return CatalogError::Throttled {
                detail,
                retry_after: None,
            };
        }
        CatalogError::Down(detail)
    }

    fn find(&self, connection: &Connection) -> Result<Option<String>, RegistryError> {
        let mut query = connection.prepare(
            "SELECT metadata_location FROM iceberg_tables
                WHERE table_namespace = ?1 AND table_name = ?2",
        )?;
        let rows = query.query_map(params![self.namespace, self.name], |row| row.get(0))?;
        let mut locations = rows.collect::<rusqlite::Result<Vec<String>>>()?;
        if locations.len() > 1 {
            return Err(RegistryError::Ambiguous);
        }
        Ok(locations.pop())
    }

    fn connect(&self, flags: OpenFlags) -> rusqlite::Result<Connection> {
        let flags = flags | OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = with_archive_mode(&self.file, || {
            Connection::open_with_flags(&self.file, flags)
        })?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        // With less, a power failure can bring the journal back and so undo a confirmed commit.
        connection.execute_batch("PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON")?;
        Ok(connection)
    }
}
