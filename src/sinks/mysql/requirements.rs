//! Inspects and prepares a MySQL table: finds what the table and the user lack, each with the SQL
//! that repairs it.

use jetsink_diagnostics::{Finding, Level};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_table::lifecycle::{TableInspector, in_time};
use jetsink_sinks_table::{
    ColumnType, Dependence, Dialect, RowConverter, SqlSettings, TableLayout, TableProblem,
    TableSchema, first_texts, literal, nullable_warning, qualified, quoted,
};
use mysql_async::Error;

use super::connect::{Connection, cell};
use super::dialect::with_backticks;
use super::error::{cannot_use, cause_of, is_denied};
use super::grants::missing_trigger_grant;
use super::schema::{Column, Schema};
use super::types::TypeName;
use super::{MysqlSettings, time_zone};

/// A table of the settings, as the server has it now.
pub(super) struct Inspection<'a> {
    pub(super) settings: &'a MysqlSettings,
    pub(super) connection: Connection,
    /// The quoted name of the table.
    pub(super) name: String,
    pub(super) layout: TableLayout,
    /// `None` if the table does not exist.
    pub(super) schema: Option<Schema>,
}

impl<'a> Inspection<'a> {
    pub(super) async fn connect(settings: &'a MysqlSettings) -> Result<Self, SqlFailure> {
        let connection = in_time(settings.shown_url(), Connection::open(settings)).await?;
        Ok(Self::new(settings, connection))
    }

    pub(super) fn new(settings: &'a MysqlSettings, connection: Connection) -> Self {
        Self {
            settings,
            connection,
            name: qualified(&settings.table.table),
            layout: TableLayout::new(&settings.table),
            schema: None,
        }
    }

    /// The failure for an error of a statement about the table.
    fn failure(&self, error: &Error) -> SqlFailure {
        if !is_denied(error) {
            return cannot_use(self.settings, error);
        }
        let account = &self.connection.account;
        let (user, host) = account.rsplit_once('@').unwrap_or((account, "%"));
        let (name, user, host) = (&self.name, quoted(user), quoted(host));
        let missing = TableProblem {
            description: format!("the user lacks a privilege for table {name}"),
            sql: format!("GRANT SELECT, INSERT, UPDATE ON {name} TO {user}@{host};"),
        };
        let detail = for_operator(missing.finding("run")).text();
        SqlFailure::new(SqlFailureCause::Privilege, detail)
    }

    fn unwritable(&self, schema: &Schema) -> Option<TableProblem> {
        let name = &self.name;
        let (description, sql) = match schema.engine() {
            None => (
                format!("{name} is a view, which cannot have a unique index: name a table"),
                String::new(),
            ),
            Some("InnoDB") => {
                let column = &self
                    .written_columns(schema)
                    .find(|column| column.is_generated)?
                    .name;
                let description = format!(
                    "the server computes column {column} of table {name}: remove it from the setting columns"
                );
                (description, String::new())
            }
            Some(engine) => (
                format!(
                    "table {name} has the engine {engine}, and jetsink needs the transactions of InnoDB"
                ),
                format!("ALTER TABLE {name} ENGINE=InnoDB;"),
            ),
        };
        Some(TableProblem { description, sql })
    }

    /// The columns of the unique index that the server cannot index whole. Without `key`, also a
    /// column in which it would treat the names of two streams as equal.
    fn unusable_index_columns(&self, schema: &Schema) -> Option<TableProblem> {
        let mut columns = self.inexact_index_columns(schema);
        columns.retain(|inexact| self.layout.key.is_empty() || is_unlimited(inexact.column));
        self.retyping_advice(&columns, &[])
    }

    /// The text columns of `key` in which the server treats different keys as equal. The statement
    /// refuses such a key, so jetsink can write.
    fn clashing_keys<'s>(&self, schema: &'s Schema) -> Vec<Retyping<'s>> {
        let mut columns = self.inexact_index_columns(schema);
        let can_clash = |column: &Column| !column.has_exact_collation() && !is_unlimited(column);
        columns.retain(|inexact| !self.layout.key.is_empty() && can_clash(inexact.column));
        columns
    }

    /// The columns of the unique index whose type is too long, or treats different values as equal.
    fn inexact_index_columns<'s>(&self, schema: &'s Schema) -> Vec<Retyping<'s>> {
        let rules = self.connection.flavor.dialect().text;
        let converter = RowConverter::new(&self.layout, &schema.table, rules);
        let unique = self.layout.unique();
        let columns = self.layout.names().zip(converter.value_types());
        // jetsink writes each UUID in one spelling.
        let keys = columns
            .filter(|(name, value_type)| unique.contains(name) && **value_type != ColumnType::Uuid);
        let retyping = |(name, _)| {
            let column = schema.column(name)?;
            let (problem, type_name) = self.exact_type(column)?;
            Some(Retyping {
                column,
                problem,
                type_name,
            })
        };
        keys.filter_map(retyping).collect()
    }

    /// The problems of these columns, and the SQL that changes them. The server would refuse it for
    /// a column among `foreign_keys`.
    fn retyping_advice(
        &self,
        columns: &[Retyping<'_>],
        foreign_keys: &[String],
    ) -> Option<TableProblem> {
        let mut problems = Vec::new();
        let mut changes = Vec::new();
        for Retyping {
            column,
            problem,
            type_name,
        } in columns
        {
            let mut problem = format!("column {} of table {} {problem}", column.name, self.name);
            if foreign_keys.contains(&column.name.to_lowercase()) {
                problem.push_str(&format!(
                    "; it belongs to a foreign key, so it can become {type_name} only together with the \
                     other table's column"
                ));
            } else {
                changes.push(modify(column, type_name));
            }
            problems.push(problem);
        }
        let sql = format!("ALTER TABLE {} {};", self.name, changes.join(", "));
        (!problems.is_empty()).then(|| TableProblem {
            description: problems.join("; "),
            sql: if changes.is_empty() {
                String::new()
            } else {
                sql
            },
        })
    }

    /// The columns on either side of a foreign key, in lower case, as far as the user can see them.
    async fn foreign_keys(&mut self) -> Vec<String> {
        let text = |name: &str| literal(&name.replace('\\', "\\\\"));
        let name = &self.settings.table.table;
        let (database, table) = match name.split_once('.') {
            Some((database, table)) => (text(database), text(table)),
            None => ("DATABASE()".to_owned(), text(name)),
        };
        let usage =
            format!("FROM information_schema.key_column_usage WHERE table_schema = {database}");
        let sql = format!(
            "SELECT column_name {usage} AND table_name = {table} AND referenced_table_name IS NOT NULL; \
             SELECT referenced_column_name {usage} AND referenced_table_name = {table}"
        );
        let rows = self.connection.query(&sql).await.unwrap_or_default();
        rows.iter().map(|row| cell(row, 0).to_lowercase()).collect()
    }

    /// What is wrong with a column of the unique index, and the type that it needs.
    fn exact_type(&self, column: &Column) -> Option<(String, String)> {
        let Column {
            type_name,
            collation,
            ..
        } = column;
        let flavor = self.connection.flavor;
        let TypeName { family, size, .. } = TypeName::parse(type_name);
        let limited = |usual: &str| {
            let problem = format!("has the type {type_name}, which is too long for a unique index");
            (
                problem,
                flavor.key_type(usual.into(), self.layout.long_key_columns()),
            )
        };
        let padded =
            || format!("has the type {type_name}, whose padding makes different keys equal");
        Some(match family {
            _ if family.ends_with("blob") => limited("longblob"),
            _ if is_unlimited(column) => limited("longtext"),
            "char" => (padded(), format!("varchar{size} {}", flavor.exact_text())),
            "binary" => (padded(), format!("varbinary{size}")),
            _ if column.has_exact_collation() => return None,
            _ => (
                format!("has the collation {collation}, which treats some distinct keys as equal"),
                format!("{type_name} {}", flavor.exact_text()),
            ),
        })
    }

    fn nullable_in_index(&self, schema: &Schema) -> Option<Finding> {
        let column = schema.table.nullable_in_index(&self.layout)?;
        let remedy = "make the column NOT NULL".to_owned();
        Some(nullable_warning(&self.settings.table.table, column, remedy))
    }

    /// The columns in `utf8` or `latin1`, the defaults of old servers, which lack a part of
    /// Unicode. Whoever chose `ascii` knows its limits.
    fn narrow_columns<'s>(&'s self, schema: &'s Schema) -> Vec<Retyping<'s>> {
        let unique = self.layout.unique();
        let is_narrow = |column: &&Column| {
            ["utf8", "utf8mb3", "latin1"].contains(&column.character_set())
                && !column.type_name.starts_with("enum")
                && !unique
                    .iter()
                    .any(|key| key.eq_ignore_ascii_case(&column.name))
        };
        let retyping = |column: &'s Column| Retyping {
            column,
            problem:
                "cannot hold all of Unicode: a message with an emoji there becomes a dead letter"
                    .to_owned(),
            type_name: format!("{} CHARACTER SET utf8mb4", column.type_name),
        };
        self.written_columns(schema)
            .filter(is_narrow)
            .map(retyping)
            .collect()
    }

    fn written_columns<'s>(&'s self, schema: &'s Schema) -> impl Iterator<Item = &'s Column> {
        self.layout.names().filter_map(|name| schema.column(name))
    }
}

impl TableInspector for Inspection<'_> {
    fn sink(&self) -> &dyn SqlSettings {
        self.settings
    }

    fn dialect(&self) -> Dialect<'static> {
        self.connection.flavor.dialect()
    }

    fn table(&self) -> Option<&TableSchema> {
        self.schema.as_ref().map(|schema| &schema.table)
    }

    fn table_mut(&mut self) -> Option<&mut TableSchema> {
        self.schema.as_mut().map(|schema| &mut schema.table)
    }

    async fn create(&mut self) -> Result<(), SqlFailure> {
        let sql = self.dialect().create(&self.name, &self.layout, None);
        let Err(error) = self.connection.query(&sql).await else {
            return Ok(());
        };
        let Error::Server(refusal) = &error else {
            return Err(self.failure(&error));
        };
        let detail = format!(
            "cannot create table {}: {} (error {}); jetsink has tried: {}",
            self.name,
            refusal.message,
            refusal.code,
            with_backticks(&sql)
        );
        Err(SqlFailure::new(cause_of(&error), detail))
    }

    async fn alter(&mut self, sql: &str) -> Result<(), SqlFailure> {
        let altered = self.connection.query(sql).await.map(drop);
        altered.map_err(|error| cannot_use(self.settings, &error))
    }

    async fn is_true(&mut self, sql: &str) -> Result<bool, SqlFailure> {
        let rows = self.connection.query(sql).await;
        let rows = rows.map_err(|error| self.failure(&error))?;
        Ok(rows.iter().any(|row| cell(row, 0) != "0"))
    }

    async fn read(&mut self) -> Result<(), SqlFailure> {
        let schema = Schema::read(&mut self.connection, &self.name).await;
        self.schema = schema.map_err(|error| self.failure(&error))?;
        let table = self.table();
        self.layout = TableLayout::new(&self.settings.table).for_table(table);
        Ok(())
    }

    /// Runs statements that change nothing, but fail if the user may not write or the server is
    /// read-only. Unlike the catalog, they know the privileges of roles.
    async fn check_access(&mut self) -> Result<(), SqlFailure> {
        let Self { name, layout, .. } = self;
        let nulls = vec!["NULL"; layout.names().count()].join(", ");
        let any_column = quoted(layout.names().next().unwrap_or_default());
        let sql = format!(
            "SELECT 1 FROM {name} LIMIT 0; INSERT INTO {name} ({}) SELECT {nulls} FROM DUAL WHERE 0 \
             ON DUPLICATE KEY UPDATE {any_column} = NULL",
            layout.columns_in_sql()
        );
        let checked = self.connection.query(&sql).await;
        checked.map(drop).map_err(|error| self.failure(&error))
    }

    async fn select_dependents(&mut self, sql: &str) -> Option<Vec<[String; 4]>> {
        let rows = self.connection.query(sql).await.ok()?;
        let grant = missing_trigger_grant(&mut self.connection, &self.settings.table.table).await;
        let hidden = grant.map(Dependence::hidden_without);
        Some(rows.into_iter().map(first_texts).chain(hidden).collect())
    }

    fn missing(&self) -> Option<Finding> {
        let table = self.table();
        let mysql_specific = self.schema.as_ref().and_then(|schema| {
            let zone = self.settings.time_zone.as_deref();
            self.unwritable(schema)
                .or_else(|| time_zone::conflict(zone, &self.name, schema, &self.layout))
                .or_else(|| self.unusable_index_columns(schema))
        });
        let dialect = self.connection.flavor.dialect();
        let missing =
            mysql_specific.or_else(|| dialect.missing(&self.name, table, &self.layout))?;
        Some(for_operator(missing.finding("run")))
    }

    async fn warnings(&mut self) -> Result<Vec<Finding>, SqlFailure> {
        // The query for foreign keys can be slow in a database with many tables.
        let changes_types = self.schema.as_ref().is_some_and(|schema| {
            !self.clashing_keys(schema).is_empty() || !self.narrow_columns(schema).is_empty()
        });
        let foreign_keys = if changes_types {
            self.foreign_keys().await
        } else {
            Vec::new()
        };
        let mut warnings = Vec::from_iter(self.connection.durability_warning());
        if let Some(schema) = &self.schema {
            warnings.extend(self.nullable_in_index(schema));
            let narrow = self.retyping_advice(&self.narrow_columns(schema), &foreign_keys);
            warnings.extend(narrow.map(|change| change.finding("run")));
            let clashing = self.retyping_advice(&self.clashing_keys(schema), &foreign_keys);
            warnings.extend(clashing.map(|change| Finding {
                level: Level::Info,
                seen: format!(
                    "{}; a message whose key clashes with another becomes a dead letter",
                    change.description
                ),
                ..change.finding("run")
            }));
        }
        Ok(warnings.into_iter().map(for_operator).collect())
    }
}

/// A column that needs another type.
struct Retyping<'a> {
    column: &'a Column,
    problem: String,
    type_name: String,
}

/// Whether the type is too long for a unique index.
fn is_unlimited(column: &Column) -> bool {
    let family = TypeName::parse(&column.type_name).family;
    family.ends_with("text") || family.ends_with("blob") || family == "json"
}

/// The clause that changes a column's type. It repeats the attributes, which `MODIFY` would drop.
fn modify(column: &Column, type_name: &str) -> String {
    let change = format!(
        "MODIFY {} {type_name} {}",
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
