//! Settings of the sqlite sink.

use std::path::PathBuf;
use std::sync::Arc;

use rusqlite::{OpenFlags, TransactionBehavior};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Sqlite;
use super::connection::{check_log, connect, read_table};
use super::error::cannot_use;
use super::fill::SqliteUpdater;
use super::types::{sql_type, strict_type};
use crate::base::value::{Checks, is_not_set};
use crate::diagnostics::{Code, Finding};
use crate::disposition::Fault;
use crate::jetstream::preflight::DestinationHistory;
use crate::message::envelope::SourceNames;
use crate::sinks::kit::table::{
    Database, Dialect, KeySyntax, Layout, Repertoire, Replacement, SqlSettings, Syntax, Table,
    TableSettings, TextRules, Updater, nullable_warning, quoted,
};
use crate::sinks::{DestinationCheck, ReadBackError, Shorthand};

pub(super) const DIALECT: Dialect<'_> = Dialect {
    number: "integer",
    time: "text",
    json: "text",
    sql_type: |data_type, _| sql_type(data_type),
    column_type: strict_type,
    text: TextRules {
        repertoire: Repertoire::Utf8,
        validates: false,
    },
    more_columns: "",
    ending: " STRICT",
    // A column of another type would compare 10 and 9 as texts.
    is_number: |kind| {
        ["INT", "NUM", "DEC"]
            .iter()
            .any(|name| kind.to_uppercase().contains(name))
    },
    // SQLite keeps the text as it is.
    is_time: |_| true,
    can_change_types: false,
    is_case_sensitive: false,
    replacement: Replacement::Immediate,
    syntax: Syntax {
        keys: KeySyntax {
            // SQLite has no regular expressions.
            is_padded: |column| {
                format!(
                    "{column} GLOB '[-0-9]*0' AND {column} GLOB '*[0-9].*' AND {column} NOT GLOB '?*[^0-9.]*' \
                     AND {column} NOT GLOB '*.*.*' AND ltrim({column}, '-') NOT GLOB '0[0-9]*'"
                )
            },
            without_padding: |column| format!("rtrim(rtrim({column}, '0'), '.')"),
            can_add_constraints: false,
            ..KeySyntax::STANDARD
        },
        ..Syntax::STANDARD
    },
};

/// Writes each message as a row of a table in one SQLite file. See docs/guides/databases.md#sqlite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SqliteSettings {
    /// The database file. jetsink creates it if it does not exist. Required.
    /// Example: `"/var/lib/jetsink/orders.db"`.
    #[serde(skip_serializing_if = "is_not_set")]
    pub path: PathBuf,
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl SqliteSettings {
    /// What the table lacks.
    pub(super) fn missing(&self, table: Option<&Table>) -> Option<Finding> {
        let layout = Layout::new(&self.table).for_table(table);
        let missing = DIALECT.missing(&quoted(&self.table.table), table, &layout)?;
        Some(missing.finding(&format!("run this in {}", self.path.display())))
    }

    fn delete_findings(&self, table: Option<&Table>) -> Vec<Finding> {
        let layout = Layout::new(&self.table).for_table(table);
        DIALECT.delete_findings(&quoted(&self.table.table), table, &layout)
    }

    /// Creates the file, and the table if jetsink knows its columns. Returns whether it has created
    /// the table.
    pub(super) fn create(&self) -> Result<bool, Fault> {
        check_log(&self.path)?;
        let create = || {
            let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE;
            let mut connection = connect(self, flags)?;
            let layout = Layout::new(&self.table);
            if !layout.is_creatable() || read_table(&connection, &self.table)?.is_some() {
                return Ok(false);
            }
            // Another partition or daemon may be creating the table too.
            let transaction =
                connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            if read_table(&transaction, &self.table)?.is_some() {
                return Ok(false);
            }
            let name = quoted(&self.table.table);
            transaction.execute_batch(&DIALECT.create(&name, &layout, None))?;
            transaction.commit().map(|()| true)
        };
        create().map_err(|error| cannot_use(self, &error))
    }

    /// Adds the columns that `add_columns` permits.
    pub(super) fn add_columns(&self) -> Result<(), Fault> {
        if !self.table.add_columns {
            return Ok(());
        }
        let unusable = |error| cannot_use(self, &error);
        let connection = connect(self, OpenFlags::SQLITE_OPEN_READ_WRITE).map_err(unusable)?;
        let read = || read_table(&connection, &self.table).map_err(unusable);
        let name = quoted(&self.table.table);
        for addition in DIALECT.additions(&name, read()?.as_ref(), &self.table) {
            let added = connection.execute_batch(&addition.sql).map_err(unusable);
            addition.conclude(added, read()?.as_ref())?;
        }
        Ok(())
    }

    /// Looks at the file without changing it.
    fn inspect(&self, source: &SourceNames) -> rusqlite::Result<DestinationCheck> {
        let mut check = DestinationCheck {
            past: DestinationHistory::New {
                empty_directory: None,
            },
            ..DestinationCheck::default()
        };
        let layout = Layout::new(&self.table);
        if !self.path.exists() {
            let folder = self
                .path
                .parent()
                .filter(|folder| !folder.as_os_str().is_empty() && !folder.is_dir());
            check.findings.extend(folder.map(|folder| {
                let seen = format!("the folder {} does not exist", folder.display());
                Finding::warning(Code::SinkTable, seen, "create it")
            }));
            if layout.is_creatable() {
                check.to_be_created.push(self.table.in_words());
            } else {
                check.findings.extend(self.missing(None));
            }
            check.findings.extend(self.delete_findings(None));
            return Ok(check);
        }
        let connection = connect(self, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        let mut table = read_table(&connection, &self.table)?;
        let name = quoted(&self.table.table);
        let added = DIALECT.foresee_additions(&name, table.as_mut(), &self.table);
        check.findings.extend(added);
        DIALECT.review(&name, table.as_ref(), &self.table, &mut check);
        check.findings.extend(self.delete_findings(table.as_ref()));
        if table.is_none() && layout.is_creatable() {
            check.to_be_created.push(self.table.in_words());
            return Ok(check);
        }
        if let Some(missing) = self.missing(table.as_ref()) {
            check.findings.push(missing);
            return Ok(check);
        }
        if let Some(column) = table
            .as_ref()
            .and_then(|table| table.nullable_in_index(&layout))
        {
            let remedy = "declare the column NOT NULL, or add a unique index without it".to_owned();
            check
                .findings
                .push(nullable_warning(&self.table.table, column, remedy));
        }
        let name = quoted(&self.table.table);
        for spelling in DIALECT.spelling_checks(&name, table.as_ref(), &layout) {
            if connection.query_row(&spelling.query, [], |row| row.get(0))? {
                check.findings.push(spelling.finding);
            }
        }
        let has_rows = layout.has_rows(&quoted(&self.table.table), &source.stream);
        if connection.query_row(&has_rows, [], |row| row.get(0))? {
            check.past = DestinationHistory::Unknown;
        }
        Ok(check)
    }
}

impl SqlSettings for SqliteSettings {
    const SHORTHAND: Shorthand = super::shorthand::SHORTHAND;

    fn dialect() -> Dialect<'static> {
        DIALECT
    }

    fn table(&self) -> &TableSettings {
        &self.table
    }

    fn table_mut(&mut self) -> &mut TableSettings {
        &mut self.table
    }

    fn check_database_values(&mut self, checks: &mut Checks<'_>) {
        checks.path(
            "path",
            &mut self.path,
            "write the path of the database file",
        );
        let path = self.path.to_string_lossy();
        checks.require(
            !(path == ":memory:"
                || path.starts_with("file::dedup:")
                || path.contains("mode=memory")),
            &["path"],
            "names a database in memory, which would lose every message",
            "write the path of a database file",
        );
    }

    fn shown_table(&self) -> String {
        format!("{} of {}", self.table.table, self.path.display())
    }

    async fn check_table(self, source: &Arc<SourceNames>) -> Result<DestinationCheck, Fault> {
        let source = Arc::clone(source);
        let inspect = move || {
            self.inspect(&source)
                .map_err(|error| cannot_use(&self, &error))
        };
        let inspected = tokio::task::spawn_blocking(inspect).await;
        inspected.unwrap_or_else(|_| Ok(DestinationCheck::default()))
    }

    async fn open_table(self) -> Result<impl Database + 'static, Fault> {
        Sqlite::open(self).await
    }

    async fn open_updater(&self, _layout: &Layout) -> Result<Box<dyn Updater>, ReadBackError> {
        Ok(Box::new(SqliteUpdater::open(self)?))
    }
}
