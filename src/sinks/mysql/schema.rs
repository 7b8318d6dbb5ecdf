//! Reads a table from the server. `SHOW` resolves its name exactly as `INSERT` does, whatever
//! `lower_case_table_names` is.

use jetsink_sinks_table::{ColumnType, NormalForm, TableColumn, TableSchema, quoted};
use mysql_async::Error;

use super::connect::{Connection, TextRow, cell};
use super::error::{NO_SUCH_TABLE, code_of};
use super::time_zone::reads_clock;
use super::types::{TypeName, column_type};

/// An existing table.
#[derive(Debug)]
pub(super) struct Schema {
    /// What all databases say about a table.
    pub(super) table: TableSchema,
    pub(super) columns: Vec<Column>,
    /// The name of each index in [`TableSchema::unique`].
    pub(super) index_names: Vec<String>,
    /// The table's `CREATE TABLE`, as [`definition`] gives it.
    pub(super) definition: String,
}

/// What only MySQL says about a column.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) type_name: String,
    /// The collation; empty for a column that holds no text.
    pub(super) collation: String,
    pub(super) is_generated: bool,
    pub(super) is_nullable: bool,
    pub(super) is_auto_increment: bool,
    /// Its default or its `ON UPDATE` is the current time.
    pub(super) reads_clock: bool,
    /// The rest of its definition after type and collation: `NOT NULL DEFAULT 'a'`.
    pub(super) attributes: String,
}

impl Column {
    /// Whether different values are never equal in a unique index, padding apart.
    pub(super) fn has_exact_collation(&self) -> bool {
        let collation = &self.collation;
        collation.is_empty()
            || collation.ends_with("_nopad_bin")
            || collation.ends_with("_0900_bin")
    }

    /// Empty for a column that holds no text.
    pub(super) fn character_set(&self) -> &str {
        self.collation.split('_').next().unwrap_or_default()
    }
}

impl Schema {
    /// `name` is quoted already. `None`: there is no such table.
    pub(super) async fn read(
        connection: &mut Connection,
        name: &str,
    ) -> Result<Option<Self>, Error> {
        // If the table changes after the first statement, the first transaction notices.
        let sql = format!(
            "SHOW CREATE TABLE {name}; SHOW FULL COLUMNS FROM {name}; SHOW INDEX FROM {name}"
        );
        let mut result_sets = match connection.query_each(&sql).await {
            Err(error) if code_of(&error) == Some(NO_SUCH_TABLE) => return Ok(None),
            result_sets => result_sets?.into_iter(),
        };
        let [create, columns, indexes] =
            std::array::from_fn(|_| result_sets.next().unwrap_or_default());
        let mut schema = Self {
            table: TableSchema::default(),
            columns: Vec::new(),
            index_names: Vec::new(),
            definition: definition(&create),
        };
        for row in &columns {
            schema.add_column(row);
        }
        for row in &indexes {
            schema.add_index_column(row);
        }
        schema.table.partitioned_by = schema.partition_columns();
        schema.table.normal_forms = NormalForm::marked_in(&schema.definition);
        Ok(Some(schema))
    }

    /// Adds a row of `SHOW FULL COLUMNS`, in which cell 5 is the default.
    fn add_column(&mut self, row: &TextRow) {
        let [name, type_name, collation, nullable, extra] = [0, 1, 2, 3, 6].map(|at| cell(row, at));
        let attributes = self.attributes(name, type_name).to_owned();
        // MySQL marks a default that is an expression as DEFAULT_GENERATED.
        let is_generated = extra.contains(" GENERATED");
        let is_auto_increment = extra.contains("auto_increment");
        let computed = (is_generated || is_auto_increment).then(|| extra.to_owned());
        let default = row.get(5).cloned().flatten().or(computed);
        if default.is_some() {
            // `SHOW COLUMNS` does not quote a default. NULL asks an `AUTO_INCREMENT` column for its
            // next number.
            let in_sql = default_expression(&attributes).unwrap_or("NULL");
            // Beside a literal such as b'1', `coalesce` would turn a number into its digits.
            let as_number = if TypeName::parse(type_name).family == "bit" {
                " + 0"
            } else {
                ""
            };
            let defaults = &mut self.table.defaults_in_sql;
            defaults.insert(name.to_owned(), format!("{in_sql}{as_number}"));
        }
        let filled_with = format!("{} {extra}", cell(row, 5)).to_lowercase();
        let privileges = cell(row, 7);
        // MariaDB also has sequences.
        if (is_auto_increment || filled_with.starts_with("nextval("))
            && privileges.contains("select")
            && privileges.contains("insert")
        {
            self.table.auto_increment_columns.push(name.to_owned());
        }
        if is_generated {
            self.table.generated_columns.push(name.to_owned());
        } else if !is_auto_increment {
            let known = &mut self.table.column_attributes;
            known.insert(name.to_owned(), attributes.clone());
        }
        // MariaDB's `json` is a text with this constraint.
        let is_json = attributes.contains(&format!("CHECK (json_valid({}))", quoted(name)));
        if nullable == "YES" {
            self.table.nullable.push(name.to_owned());
        } else {
            let collate = if collation.is_empty() {
                ""
            } else {
                " COLLATE "
            };
            let attributes = attributes.replacen("NOT NULL", "NULL", 1);
            let clause = format!(
                "MODIFY {} {type_name}{collate}{collation} {attributes}",
                quoted(name)
            );
            self.table.allow_null.insert(name.to_owned(), clause);
        }
        self.table.columns.push(TableColumn {
            name: name.to_owned(),
            type_name: type_name.to_owned(),
            column_type: if is_json {
                ColumnType::Json
            } else {
                column_type(type_name)
            },
            needs_value: nullable != "YES" && default.is_none(),
            default,
        });
        self.columns.push(Column {
            name: name.to_owned(),
            type_name: type_name.to_owned(),
            collation: collation.to_owned(),
            is_generated,
            is_nullable: nullable == "YES",
            is_auto_increment,
            reads_clock: reads_clock(&filled_with),
            attributes,
        });
    }

    fn attributes(&self, name: &str, type_name: &str) -> &str {
        let start = format!("  {} {type_name}", quoted(name));
        let line = self
            .definition
            .lines()
            .find_map(|line| line.strip_prefix(&start));
        let mut remainder = line.unwrap_or_default().trim_end_matches(',').trim_start();
        for clause in ["CHARACTER SET ", "COLLATE "] {
            if let Some(value) = remainder.strip_prefix(clause) {
                remainder = value.split_once(' ').map_or("", |(_, after)| after);
            }
        }
        remainder
    }

    /// Adds a row of `SHOW INDEX`, if its index is unique.
    fn add_index_column(&mut self, row: &TextRow) {
        let [non_unique, index, column, prefix] = [1, 2, 4, 7].map(|at| cell(row, at));
        if non_unique != "0" {
            return;
        }
        if index == "PRIMARY" {
            self.table.primary_key.push(column.to_owned());
        }
        if self.index_names.last().is_none_or(|last| last != index) {
            self.index_names.push(index.to_owned());
            self.table.unique.push(Vec::new());
        }
        if let Some(columns) = self.table.unique.last_mut() {
            // An index on a prefix treats different values as equal, so it must not count as one on
            // the column.
            columns.push(match prefix {
                "" => column.to_owned(),
                length => format!("{column}({length})"),
            });
        }
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        let mut columns = self.columns.iter();
        columns.find(|column| column.name.eq_ignore_ascii_case(name))
    }

    /// `None` for a view.
    pub(super) fn engine(&self) -> Option<&str> {
        let (_, options) = self.definition.split_once("\n) ")?;
        options
            .split_whitespace()
            .find_map(|option| option.strip_prefix("ENGINE="))
    }

    /// Whether this column decides about the partition of a row.
    pub(super) fn is_partitioned_by(&self, column: &str) -> bool {
        let mut columns = self.table.partitioned_by.iter();
        columns.any(|name| name.eq_ignore_ascii_case(column))
    }

    /// The columns that decide about the partition or the subpartition of a row.
    fn partition_columns(&self) -> Vec<String> {
        let options = self.definition.split_once("\n) ").unwrap_or_default().1;
        let clauses = options
            .lines()
            .filter(|line| line.contains("PARTITION BY "));
        let mut columns = Vec::new();
        for clause in clauses {
            if clause.contains("KEY ()") {
                let indexes = self.index_names.iter().zip(&self.table.unique);
                let primary = indexes.filter(|(name, _)| *name == "PRIMARY");
                columns.extend(primary.flat_map(|(_, indexed)| indexed.iter().cloned()));
            }
            let named = self.columns.iter().map(|column| &column.name);
            columns.extend(named.filter(|name| names_column(clause, name)).cloned());
        }
        columns
    }
}

/// The default in a column's attributes. It ends at a space outside of quotes and brackets.
fn default_expression(attributes: &str) -> Option<&str> {
    let (before, expression) = attributes.split_once("DEFAULT ")?;
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut depth = 0;
    let ends_expression = |character| {
        match character {
            _ if std::mem::take(&mut is_escaped) => {}
            '\\' => is_escaped = true,
            '\'' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
        character == ' ' && !is_quoted && depth == 0
    };
    expression
        .split(ends_expression)
        .next()
        .filter(|_| !before.contains("COMMENT"))
}

/// Whether a clause such as ``RANGE (year(`day`))`` or `LIST COLUMNS(a,b)` reads this column.
fn names_column(clause: &str, name: &str) -> bool {
    let clause = clause.replace('`', "\"").to_lowercase();
    let name = name.to_lowercase();
    let list = clause.rsplit_once('(').unwrap_or_default().1;
    let mut bare_names = list.split(')').next().unwrap_or_default().split(',');
    clause.contains(&quoted(&name)) || bare_names.any(|bare| bare.trim() == name)
}

/// The result of `SHOW CREATE TABLE` without the next value of `AUTO_INCREMENT`, so that it changes
/// only with the table.
pub(super) fn definition(rows: &[TextRow]) -> String {
    let text = rows.last().map(|row| cell(row, 1)).unwrap_or_default();
    let Some((columns, options)) = text.split_once("\n) ") else {
        return text.to_owned();
    };
    let options = options
        .split(' ')
        .filter(|option| !option.starts_with("AUTO_INCREMENT="));
    format!("{columns}\n) {}", options.collect::<Vec<_>>().join(" "))
}
