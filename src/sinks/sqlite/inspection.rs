//! The statements that inspect and prepare a table. They block, so they run on another thread.

use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::Fault;
use jetsink_sinks_contract::DestinationCheck;
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_table::lifecycle::{self, TableInspector};
use jetsink_sinks_table::{SqlSettings, TableSchema, nullable_warning};
use rusqlite::{Connection, OpenFlags, TransactionBehavior};
use tokio::runtime::Handle;

use super::connection::{check_orphaned_wal, connect, read_table};
use super::dialect::DIALECT;
use super::error::cannot_use;
use super::settings::SqliteSettings;

/// Inspects the file without changing it.
pub(super) async fn inspect(
    settings: SqliteSettings,
    stream: String,
) -> Result<DestinationCheck, SqlFailure> {
    on_blocking_thread(settings.path.display().to_string(), async move {
        let connection = if settings.path.exists() {
            connect(&settings, OpenFlags::SQLITE_OPEN_READ_ONLY)
        } else {
            // An empty database stands for the file that jetsink will create.
            Connection::open_in_memory()
        };
        lifecycle::inspect(&mut Inspection::new(&settings, connection)?, &stream).await
    })
    .await
}

/// Creates the file, and prepares its table. Returns whether it has created the table.
pub(super) async fn prepare(settings: SqliteSettings) -> Result<bool, SqlFailure> {
    on_blocking_thread(settings.path.display().to_string(), async move {
        check_orphaned_wal(&settings.path)?;
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
        let connection = connect(&settings, flags);
        lifecycle::prepare(&mut Inspection::new(&settings, connection)?, true).await
    })
    .await
}

/// Runs `work` on a thread that may block. No timeout could interrupt it there, so the wait for the
/// thread has the deadline.
async fn on_blocking_thread<T: Send + 'static>(
    path: String,
    work: impl Future<Output = Result<T, SqlFailure>> + Send + 'static,
) -> Result<T, SqlFailure> {
    let thread = tokio::task::spawn_blocking(|| Handle::current().block_on(work));
    let ended = |_| Fault::sink_down("the thread of the database has ended");
    lifecycle::in_time(path, async { thread.await.map_err(ended)? }).await
}

/// The table of the settings, as the file has it now.
struct Inspection<'a> {
    settings: &'a SqliteSettings,
    connection: Connection,
    table: Option<TableSchema>,
}

impl<'a> Inspection<'a> {
    fn new(
        settings: &'a SqliteSettings,
        opened: rusqlite::Result<Connection>,
    ) -> Result<Self, SqlFailure> {
        let connection = opened.map_err(|error| {
            // jetsink creates the file, but never its directory.
            let cause = match settings.missing_directory() {
                Some(_) => SqlFailureCause::MissingDatabase,
                None => SqlFailureCause::Unclassified,
            };
            let fault = cannot_use(settings, &error);
            SqlFailure { cause, fault }
        })?;
        Ok(Self {
            settings,
            connection,
            table: None,
        })
    }
}

impl TableInspector for Inspection<'_> {
    fn sink(&self) -> &dyn SqlSettings {
        self.settings
    }

    fn table(&self) -> Option<&TableSchema> {
        self.table.as_ref()
    }

    fn table_mut(&mut self) -> Option<&mut TableSchema> {
        self.table.as_mut()
    }

    async fn read(&mut self) -> Result<(), SqlFailure> {
        let table = read_table(&self.connection, &self.settings.table);
        self.table = table.map_err(|error| cannot_use(self.settings, &error))?;
        Ok(())
    }

    async fn create(&mut self) -> Result<(), SqlFailure> {
        let sql = DIALECT.create(&self.name(), &self.layout(), None);
        self.alter(&sql).await
    }

    /// Takes the write lock first, since another partition or daemon may change the table too.
    async fn alter(&mut self, sql: &str) -> Result<(), SqlFailure> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate);
        let altered = transaction.and_then(|transaction| {
            transaction.execute_batch(sql)?;
            transaction.commit()
        });
        altered.map_err(|error| cannot_use(self.settings, &error).into())
    }

    async fn is_true(&mut self, sql: &str) -> Result<bool, SqlFailure> {
        let result = self.connection.query_row(sql, [], |row| row.get(0));
        result.map_err(|error| cannot_use(self.settings, &error).into())
    }

    async fn select_dependents(&mut self, sql: &str) -> Option<Vec<[String; 4]>> {
        let mut query = self.connection.prepare(sql).ok()?;
        let rows = query.query_map([], |row| {
            Ok([row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?])
        });
        rows.ok()?.collect::<Result<_, _>>().ok()
    }

    fn missing(&self) -> Option<Finding> {
        self.settings.missing(self.table())
    }

    async fn warnings(&mut self) -> Result<Vec<Finding>, SqlFailure> {
        let mut warnings = Vec::new();
        if let Some(directory) = self.settings.path.parent()
            && !directory.as_os_str().is_empty()
            && !directory.is_dir()
        {
            let description = format!("the directory {} does not exist", directory.display());
            warnings.push(Finding::warning(Code::SinkTable, description, "create it"));
        }
        if let Some(table) = self.table()
            && let Some(column) = table.nullable_in_index(&self.layout())
        {
            let remedy = "declare the column NOT NULL, or add a unique index without it".to_owned();
            warnings.push(nullable_warning(&self.settings.table.table, column, remedy));
        }
        Ok(warnings)
    }
}
