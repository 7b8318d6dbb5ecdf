//! What a table and its user lack, each with the SQL that repairs it.

use mysql_async::Error;

use super::MysqlSettings;
use super::connect::Connection;
use super::dialect::with_backticks;
use super::faults::{cannot_use, is_denied};
use super::schema::{Column, Schema};
use super::types::TypeName;
use crate::disposition::Fault;
use crate::jetstream::preflight::{Code, Finding};
use crate::sinks::kit::table::{
    ColumnType, Converter, Layout, Missing, nullable_warning, qualified, quoted,
};

/// A table of the settings, as the server has it now.
pub(super) struct Inspection<'a> {
    settings: &'a MysqlSettings,
    pub(super) connection: Connection,
    /// Quoted.
    pub(super) name: String,
    pub(super) layout: Layout,
    /// `None` if the table does not exist.
    pub(super) schema: Option<Schema>,
}

impl<'a> Inspection<'a> {
    pub(super) async fn connect(settings: &'a MysqlSettings) -> Result<Self, Fault> {
        let mut inspection = Self {
            settings,
            connection: Connection::open(settings).await?,
            name: qualified(&settings.table.table),
            layout: Layout::new(&settings.table),
            schema: None,
        };
        inspection.read().await?;
        Ok(inspection)
    }

    async fn read(&mut self) -> Result<(), Fault> {
        let schema = Schema::read(&mut self.connection, &self.name).await;
        self.schema = schema.map_err(|error| self.fault(&error))?;
        let table = self.schema.as_ref().map(|schema| &schema.table);
        self.layout = Layout::new(&self.settings.table).for_table(table);
        Ok(())
    }

    /// Whether the table does not exist, and jetsink knows its columns.
    pub(super) fn can_create(&self) -> bool {
        self.schema.is_none() && self.layout.is_creatable()
    }

    /// Returns whether this call has created the table.
    pub(super) async fn create(&mut self) -> Result<bool, Fault> {
        let sql = self
            .connection
            .flavor
            .dialect()
            .create(&self.name, &self.layout, None);
        let created = self.connection.query(&sql).await;
        // Another daemon can have been faster.
        self.read().await?;
        match created {
            Err(Error::Server(error)) if self.schema.is_none() => Err(Fault::sink_down(format!(
                "cannot create table {}: {} (error {}); jetsink has tried: {}",
                self.name,
                error.message,
                error.code,
                with_backticks(&sql)
            ))),
            created => Ok(created.is_ok()),
        }
    }

    /// Adds the columns that `add_columns` permits.
    pub(super) async fn add_columns(&mut self) -> Result<(), Fault> {
        let dialect = self.connection.flavor.dialect();
        let table = self.schema.as_ref().map(|schema| &schema.table);
        for mut addition in dialect.additions(&self.name, table, &self.settings.table) {
            addition.sql = with_backticks(&addition.sql);
            let added = self.connection.query(&addition.sql).await.map(drop);
            self.read().await?;
            let added = added.map_err(|error| cannot_use(self.settings, &error));
            addition.conclude(added, self.schema.as_ref().map(|schema| &schema.table))?;
        }
        Ok(())
    }

    /// See [`Dialect::foresee_additions`](crate::sinks::kit::table::Dialect::foresee_additions).
    pub(super) fn foresee_additions(&mut self) -> Vec<Finding> {
        let dialect = self.connection.flavor.dialect();
        let table = self.schema.as_mut().map(|schema| &mut schema.table);
        dialect.foresee_additions(&self.name, table, &self.settings.table)
    }

    /// Runs statements that change nothing, but fail if the user may not write or the server is
    /// read-only. Unlike the catalog, they know the privileges of roles.
    pub(super) async fn check_access(&mut self) -> Result<(), Fault> {
        let Self { name, layout, .. } = self;
        let nulls = vec!["NULL"; layout.names().count()].join(", ");
        let any_column = quoted(layout.names().next().unwrap_or_default());
        let sql = format!(
            "SELECT 1 FROM {name} LIMIT 0; INSERT INTO {name} ({}) SELECT {nulls} FROM DUAL WHERE 0 \
             ON DUPLICATE KEY UPDATE {any_column} = NULL",
            layout.columns_in_sql()
        );
        let checked = self.connection.query(&sql).await;
        checked.map(drop).map_err(|error| self.fault(&error))
    }

    /// The fault for an error of a statement about the table.
    pub(super) fn fault(&self, error: &Error) -> Fault {
        if !is_denied(error) {
            return cannot_use(self.settings, error);
        }
        let account = &self.connection.account;
        let (user, host) = account.rsplit_once('@').unwrap_or((account, "%"));
        let (name, user, host) = (&self.name, quoted(user), quoted(host));
        let missing = Missing {
            what: format!("the user lacks a privilege for table {name}"),
            sql: format!("GRANT SELECT, INSERT, UPDATE ON {name} TO {user}@{host};"),
        };
        Fault::sink_down(for_operator(missing.finding("run")).text())
    }

    /// What keeps jetsink from writing.
    pub(super) fn missing(&self) -> Option<Finding> {
        let table = self.schema.as_ref().map(|schema| &schema.table);
        let particular = self.schema.as_ref().and_then(|schema| {
            self.unwritable(schema)
                .or_else(|| self.merging_keys(schema))
        });
        let dialect = self.connection.flavor.dialect();
        let missing = particular.or_else(|| dialect.missing(&self.name, table, &self.layout))?;
        Some(for_operator(missing.finding("run")))
    }

    fn unwritable(&self, schema: &Schema) -> Option<Missing> {
        let name = &self.name;
        let (what, sql) = match schema.engine() {
            None => (
                format!("{name} is a view, which cannot have a unique index: name a table"),
                String::new(),
            ),
            Some("InnoDB") => {
                let column = &self
                    .written(schema)
                    .find(|column| column.is_generated)?
                    .name;
                let what = format!(
                    "the server computes column {column} of table {name}: remove it from the setting columns"
                );
                (what, String::new())
            }
            Some(engine) => (
                format!(
                    "table {name} has the engine {engine}, and jetsink needs the transactions of InnoDB"
                ),
                format!("ALTER TABLE {name} ENGINE=InnoDB;"),
            ),
        };
        Some(Missing { what, sql })
    }

    /// The columns of the unique index in which the server would take different values for equal, or
    /// that it cannot index whole.
    fn merging_keys(&self, schema: &Schema) -> Option<Missing> {
        let rules = self.connection.flavor.dialect().text;
        let converter = Converter::new(&self.layout, &schema.table, rules);
        let unique = self.layout.unique();
        let columns = self.layout.names().zip(converter.value_types());
        // jetsink writes each UUID in one spelling.
        let keys =
            columns.filter(|(name, holds)| unique.contains(name) && **holds != ColumnType::Uuid);
        let (mut problems, mut changes) = (Vec::new(), Vec::new());
        for column in keys.filter_map(|(name, _)| schema.column(name)) {
            if let Some((problem, kind)) = self.exact_type(column) {
                problems.push(format!(
                    "column {} of table {} {problem}",
                    column.name, self.name
                ));
                changes.push(modify(column, &kind));
            }
        }
        (!problems.is_empty()).then(|| Missing {
            what: problems.join("; "),
            sql: format!("ALTER TABLE {} {};", self.name, changes.join(", ")),
        })
    }

    /// What is wrong with a column of the unique index, and the type that it needs.
    fn exact_type(&self, column: &Column) -> Option<(String, String)> {
        let Column {
            kind, collation, ..
        } = column;
        let flavor = self.connection.flavor;
        let TypeName { family, size, .. } = TypeName::parse(kind);
        let limited = |usual: &str| {
            let problem = format!("has the type {kind}, which is too long for a unique index");
            (
                problem,
                flavor.key_type(usual.into(), self.layout.long_key_columns()),
            )
        };
        let padded = || format!("has the type {kind}, whose padding makes different keys equal");
        let is_exact = collation.is_empty()
            || collation.ends_with("_nopad_bin")
            || collation.ends_with("_0900_bin");
        Some(match family {
            "tinytext" | "text" | "mediumtext" | "longtext" | "json" => limited("longtext"),
            "tinyblob" | "blob" | "mediumblob" | "longblob" => limited("longblob"),
            "char" => (padded(), format!("varchar{size} {}", flavor.exact_text())),
            "binary" => (padded(), format!("varbinary{size}")),
            _ if is_exact => return None,
            _ => (
                format!(
                    "has the collation {collation}, which takes different keys for equal, so one \
                     message would replace or hide another"
                ),
                format!("{kind} {}", flavor.exact_text()),
            ),
        })
    }

    /// What can lose, double or refuse rows later, although jetsink can write.
    pub(super) fn warnings(&self) -> Vec<Finding> {
        let mut warnings = Vec::new();
        if !self.connection.is_durable {
            warnings.push(Finding::warning(
                Code::SinkTable,
                "the server does not sync each commit: a power cut loses rows that jetsink has acknowledged",
                "set innodb_flush_log_at_trx_commit = 1 at the server",
            ));
        }
        if let Some(schema) = &self.schema {
            warnings.extend(self.nullable_in_index(schema));
            warnings.extend(self.narrow_character_sets(schema));
        }
        let table = self.schema.as_ref().map(|schema| &schema.table);
        let dialect = self.connection.flavor.dialect();
        warnings.extend(dialect.delete_findings(&self.name, table, &self.layout));
        warnings.into_iter().map(for_operator).collect()
    }

    fn nullable_in_index(&self, schema: &Schema) -> Option<Finding> {
        let column = schema.table.nullable_in_index(&self.layout)?;
        let remedy = "make the column NOT NULL".to_owned();
        Some(nullable_warning(&self.settings.table.table, column, remedy))
    }

    /// `utf8` and `latin1` are the defaults of old servers. Whoever chose `ascii` knows its limits.
    fn narrow_character_sets(&self, schema: &Schema) -> Option<Finding> {
        let unique = self.layout.unique();
        let is_narrow = |column: &&Column| {
            let character_set = column.collation.split('_').next().unwrap_or_default();
            ["utf8", "utf8mb3", "latin1"].contains(&character_set)
                && !column.kind.starts_with("enum")
                && !unique
                    .iter()
                    .any(|key| key.eq_ignore_ascii_case(&column.name))
        };
        let (names, changes): (Vec<_>, Vec<_>) = self
            .written(schema)
            .filter(is_narrow)
            .map(|column| {
                let kind = format!("{} CHARACTER SET utf8mb4", column.kind);
                (column.name.as_str(), modify(column, &kind))
            })
            .unzip();
        let missing = Missing {
            what: format!(
                "column {} of table {} cannot hold all of Unicode: a message with an emoji there \
                 becomes a dead letter",
                names.join(", "),
                self.name
            ),
            sql: format!("ALTER TABLE {} {};", self.name, changes.join(", ")),
        };
        (!names.is_empty()).then(|| missing.finding("run"))
    }

    fn written<'s>(&'s self, schema: &'s Schema) -> impl Iterator<Item = &'s Column> {
        self.layout.names().filter_map(|name| schema.column(name))
    }
}

/// `MODIFY` drops the attributes that it does not repeat.
fn modify(column: &Column, kind: &str) -> String {
    let change = format!(
        "MODIFY {} {kind} {}",
        quoted(&column.name),
        column.attributes
    );
    change.trim_end().to_owned()
}

fn for_operator(finding: Finding) -> Finding {
    Finding {
        remedy: with_backticks(&finding.remedy),
        ..finding
    }
}
