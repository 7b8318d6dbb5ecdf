//! The SQL statements that a sink with the setting `ledger` runs for each message. They are either
//! the user's (the setting `sql`), or generated for the application's table, the *target*.

use jetsink_base::value::DataType;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_sql_text::{Grammar, with_column_values};

use super::absent_fields::differs;
use super::connection::FailureCause;
use super::parse::SqlError;
use super::settings::SqlSetting;
use super::target::TargetTable;
use crate::layout::LayoutColumn;
use crate::{Lack, TableLayout, list, literal, quoted};

/// A statement with the database's own placeholders.
#[derive(Clone, Debug, Default)]
pub struct Statement {
    /// How errors name the statement, such as `statement 2 (UPDATE)`.
    pub name: String,
    pub text: String,
    pub is_call: bool,
    pub(super) role: StatementRole,
    /// For each placeholder, the position of its column in the layout.
    pub(super) columns: Vec<usize>,
    /// The placeholders, by index, that get no value but whether their column lacks one for this reason.
    pub(super) lack_tests: Vec<(usize, Lack)>,
    /// For each placeholder of the user's statements, the name of its parameter.
    pub parameter_names: Vec<String>,
    /// For each placeholder of the user's statements, the `type` of its column.
    pub declared_types: Vec<Option<DataType>>,
    /// The indices of the placeholders that take part in a division.
    pub in_divisions: Vec<usize>,
    /// The statement runs for the messages that delete their key, and for no others.
    pub(super) is_for_deletes: bool,
    /// How the message fails if the statement finds no row.
    pub(super) without_row: Option<(Fault, FailureCause)>,
}

/// When a statement runs, and what it means if it finds no row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StatementRole {
    #[default]
    Plain,
    /// If neither this statement nor the update before it finds a row, another session may have
    /// inserted the row between the two.
    InsertAfterUpdate,
    /// The statement finds no row if row-level security hides the change.
    SecurityTest,
    /// The statement runs only for a message that may not wait for a lock.
    LockWithoutWait,
    /// The statement runs only for a message that lacks a field, and finds no row if that would erase
    /// a value.
    ErasureTest,
}

impl Statement {
    /// Parses the statement that has this index in the setting `sql`.
    pub(super) fn of_user(
        index: usize,
        setting: &SqlSetting,
        layout: &TableLayout,
        grammar: Grammar,
    ) -> Result<Self, SqlError> {
        let names: Vec<_> = layout.names().collect();
        let parsed = super::parse::parse(grammar, setting.text(), &names)?;
        let is_call = parsed.command == "CALL";
        if is_call && setting.must_match() {
            return Err(SqlError::MatchOfCall);
        }
        let name = |position: &usize| Some(layout.columns.get(*position)?.name.clone());
        let declared_type =
            |position: &usize| layout.columns.get(*position)?.options.declared_type();
        Ok(Self {
            name: format!("statement {} ({})", index + 1, parsed.command),
            text: parsed.text,
            is_call,
            role: StatementRole::Plain,
            without_row: setting.must_match().then(|| {
                let detail = "no row matches, and must_match is set".into();
                (Fault::MissingReference { detail }, FailureCause::Other)
            }),
            parameter_names: parsed.columns.iter().filter_map(name).collect(),
            declared_types: parsed.columns.iter().map(declared_type).collect(),
            in_divisions: parsed.in_divisions,
            columns: parsed.columns,
            lack_tests: Vec::new(),
            is_for_deletes: false,
        })
    }

    /// Returns the fault for a statement that the database refuses whatever its values are.
    pub fn unusable(&self, cause: &str) -> Fault {
        Fault::sink_down(format!("{} cannot run: {cause}", self.name))
    }
}

/// Generates the statements for a target table.
pub(super) struct StatementGenerator<'a> {
    pub(super) table: &'a TargetTable,
    /// The columns for which a message has parameters.
    pub(super) layout: &'a TableLayout,
    /// The positions of those columns that the statements leave out.
    pub(super) omitted: &'a [usize],
}

impl StatementGenerator<'_> {
    /// Returns the statements that store a row, in the order in which they run.
    ///
    /// With `key`, an `UPDATE` and a conditional `INSERT` take the place of an upsert. They need no
    /// unique index, and an update uses up no serial number and runs no insert trigger.
    pub(super) fn for_rows(&self) -> Vec<Statement> {
        let mut insert = self.insert();
        if self.layout.key.is_empty() {
            return vec![insert];
        }
        let mut statements = self.guarded_update();
        if !statements.is_empty() {
            insert.role = StatementRole::InsertAfterUpdate;
        }
        statements.push(insert);
        statements
    }

    /// Returns the statements that change a row, and that fail in this way if the row is missing.
    pub(super) fn for_existing_rows(&self, without_row: (Fault, FailureCause)) -> Vec<Statement> {
        let mut test = self.empty_statement("UPDATE");
        test.text = self.select_row(&mut test);
        test.without_row = Some(without_row);
        let mut statements = vec![test];
        statements.extend(self.guarded_update());
        statements
    }

    /// Returns the statements that delete a row, or none if no message can do that.
    pub(super) fn for_deletes(&self) -> Vec<Statement> {
        if !self.layout.has_deletes {
            return Vec::new();
        }
        let delete = self.delete();
        let mut statements = Vec::from_iter(self.lock_for(&delete));
        statements.push(delete);
        statements.extend(
            self.table
                .has_row_security
                .then(|| self.test_after_delete()),
        );
        statements
    }

    /// Returns the statement that deletes all rows. `TRUNCATE` would end a transaction of MySQL, and
    /// PostgreSQL refuses it for a table to which a foreign key refers.
    pub(super) fn for_truncate(&self) -> Statement {
        let only = if self.table.is_inheritable {
            "ONLY "
        } else {
            ""
        };
        Statement {
            text: format!("DELETE FROM {only}{}", self.table.name_in_sql),
            is_for_deletes: true,
            ..self.empty_statement("DELETE")
        }
    }

    /// Returns the `UPDATE` after the queries that guard it, or nothing if no column can change.
    fn guarded_update(&self) -> Vec<Statement> {
        let Some(update) = self.update() else {
            return Vec::new();
        };
        let mut statements = Vec::from_iter(self.lock_for(&update));
        statements.extend(
            self.table
                .has_row_security
                .then(|| self.test_before_update()),
        );
        statements.extend(self.erasure_test());
        statements.push(update);
        statements
    }

    /// Returns a query that finds nothing if an absent field would change the row. It locks the row, so
    /// that the application cannot write a value between the query and the update.
    fn erasure_test(&self) -> Option<Statement> {
        let mut statement = self.empty_statement("UPDATE");
        statement.role = StatementRole::ErasureTest;
        // The transaction knows the absent fields, and names them in place of this text.
        let fault = Fault::Refused(Refusal::by_sink("an absent field would erase a value"));
        statement.without_row = Some((fault, FailureCause::Erasure));
        let (schema, grammar) = (&self.table.schema, self.table.grammar);
        let mut erasures = Vec::new();
        for (position, column) in self.columns() {
            if let Some(stored) = schema.column(&column.name)
                && self.layout.guards(column)
            {
                let is_absent = self.lack_test(position, Lack::Absent, &mut statement);
                let default = (column.options.use_default)
                    .then(|| self.default(&column.name, 0, &mut statement));
                let differs = differs(stored, default.flatten().as_deref(), grammar);
                erasures.push(format!("WHEN {is_absent} AND {differs} THEN 1"));
            }
        }
        let (from, lock) = match grammar {
            Grammar::Postgres => ("", " FOR NO KEY UPDATE"),
            Grammar::Mysql => (" FROM DUAL", " FOR UPDATE"),
            Grammar::Sqlite => ("", ""),
        };
        statement.text = format!(
            "SELECT 1{from} WHERE 1 NOT IN (SELECT CASE {} ELSE 0 END FROM {} WHERE {}{lock})",
            erasures.join(" "),
            self.table.name_in_sql,
            self.key_condition(&mut statement)
        );
        (!erasures.is_empty()).then_some(statement)
    }

    /// Returns a placeholder that is true if the column at this position has no value for this reason.
    fn lack_test(&self, position: usize, lack: Lack, statement: &mut Statement) -> String {
        statement.lack_tests.push((statement.columns.len(), lack));
        statement.columns.push(position);
        self.table.grammar.placeholder(statement.columns.len())
    }

    /// Returns a `SELECT … NOWAIT` that locks the row for `change`, or `None` if `change` itself
    /// can fail at once at a lock.
    fn lock_for(&self, change: &Statement) -> Option<Statement> {
        if self.table.has_short_lock_timeout {
            return None;
        }
        let mut statement = Statement {
            name: change.name.clone(),
            role: StatementRole::LockWithoutWait,
            is_for_deletes: change.is_for_deletes,
            ..Statement::default()
        };
        statement.text = format!("{} FOR UPDATE NOWAIT", self.select_row(&mut statement));
        Some(statement)
    }

    /// Returns a query that finds nothing if row-level security would silently skip the update.
    /// PostgreSQL applies its update policies to a locking query too, but runs no trigger for it.
    fn test_before_update(&self) -> Statement {
        let mut statement = self.empty_statement("UPDATE");
        statement.role = StatementRole::SecurityTest;
        statement.text = format!(
            "SELECT 1 WHERE NOT EXISTS ({}) OR EXISTS ({} FOR NO KEY UPDATE)",
            self.select_row(&mut statement),
            self.select_row(&mut statement)
        );
        statement
    }

    /// Returns a query that finds nothing if row-level security has silently skipped the delete. If
    /// the row still exists, and the table has no trigger or rule that could keep it, a policy must
    /// be the cause.
    fn test_after_delete(&self) -> Statement {
        /// The bits of `tgtype` for `BEFORE DELETE … FOR EACH ROW`.
        const BEFORE_DELETE: u8 = 0b1011;
        let mut statement = self.empty_statement("DELETE");
        statement.role = StatementRole::SecurityTest;
        statement.is_for_deletes = true;
        let table = format!("{}::regclass", literal(&self.table.name_in_sql));
        statement.text = format!(
            "SELECT 1 WHERE NOT EXISTS ({}) \
             OR EXISTS (SELECT 1 FROM pg_trigger WHERE tgrelid = {table} AND tgtype & {BEFORE_DELETE} = {BEFORE_DELETE}) \
             OR EXISTS (SELECT 1 FROM pg_rewrite WHERE ev_class = {table})",
            self.select_row(&mut statement)
        );
        statement
    }

    fn select_row(&self, statement: &mut Statement) -> String {
        format!(
            "SELECT 1 FROM {} WHERE {}",
            self.table.name_in_sql,
            self.key_condition(statement)
        )
    }

    fn insert(&self) -> Statement {
        let mut statement = self.empty_statement("INSERT");
        let table = &self.table.name_in_sql;
        let names = list(self.columns().map(|(_, column)| column.name.as_str()));
        let mut head = format!("INSERT INTO {table} ({names})");
        if self.table.grammar == Grammar::Postgres {
            // An identity column that is GENERATED ALWAYS would refuse the message's value.
            head.push_str(" OVERRIDING SYSTEM VALUE");
        }
        let values: Vec<_> = self
            .columns()
            .map(|column| self.value(column, 0, &mut statement))
            .collect();
        let values = values.join(", ");
        statement.text = if self.layout.key.is_empty() {
            format!("{head} VALUES ({values})")
        } else {
            let from = if self.table.grammar == Grammar::Mysql {
                " FROM DUAL"
            } else {
                ""
            };
            let row = self.select_row(&mut statement);
            format!("{head} SELECT {values}{from} WHERE NOT EXISTS ({row})")
        };
        statement
    }

    /// Returns the `UPDATE`, or `None` if every column is in the key or `insert_only`.
    fn update(&self) -> Option<Statement> {
        let mut statement = self.empty_statement("UPDATE");
        let can_change = |column: &LayoutColumn| {
            let is_fixed =
                self.table.is_replica && self.table.schema.identity_columns.contains(&column.name);
            !self.layout.key.contains(&column.name) && !column.options.insert_only && !is_fixed
        };
        let changes = self.equations(can_change, &mut statement).join(", ");
        let has_key = self.key_condition(&mut statement);
        statement.text = format!(
            "UPDATE {} SET {changes} WHERE {has_key}",
            self.table.name_in_sql
        );
        (!changes.is_empty()).then_some(statement)
    }

    fn delete(&self) -> Statement {
        let mut statement = self.empty_statement("DELETE");
        statement.is_for_deletes = true;
        statement.text = format!(
            "DELETE FROM {} WHERE {}",
            self.table.name_in_sql,
            self.key_condition(&mut statement)
        );
        statement
    }

    /// Returns the columns that the statements write, each with its position in the layout.
    fn columns(&self) -> impl Iterator<Item = (usize, &LayoutColumn)> {
        let columns = self.layout.columns.iter().enumerate();
        columns.filter(|(position, _)| !self.omitted.contains(position))
    }

    fn empty_statement(&self, command: &str) -> Statement {
        Statement {
            name: format!("the {command} for table {}", self.table.name_in_sql),
            ..Statement::default()
        }
    }

    fn key_condition(&self, statement: &mut Statement) -> String {
        let is_key = |column: &LayoutColumn| self.layout.key.contains(&column.name);
        self.equations(is_key, statement).join(" AND ")
    }

    /// Returns `column = value` for each chosen column, and adds the placeholders to `statement`.
    fn equations(
        &self,
        is_chosen: impl Fn(&LayoutColumn) -> bool,
        statement: &mut Statement,
    ) -> Vec<String> {
        self.columns()
            .filter(|(_, column)| is_chosen(column))
            .map(|(position, column)| {
                format!(
                    "{} = {}",
                    quoted(&column.name),
                    self.value((position, column), 0, statement)
                )
            })
            .collect()
    }

    /// Returns the SQL for the value of a column, and adds its placeholders to the statement.
    /// `depth` counts the defaults that have led to this column.
    fn value(
        &self,
        (position, column): (usize, &LayoutColumn),
        depth: usize,
        statement: &mut Statement,
    ) -> String {
        statement.columns.push(position);
        let placeholder = self.table.grammar.placeholder(statement.columns.len());
        if !column.options.use_default {
            return placeholder;
        }
        let keeps_null = self.table.schema.keeps_null(&column.name);
        let is_null = keeps_null.then(|| self.lack_test(position, Lack::Null, statement));
        let default = self.default(&column.name, depth, statement);
        let default = default.as_deref().unwrap_or("NULL");
        match is_null {
            Some(is_null) => {
                format!("coalesce({placeholder}, CASE WHEN NOT {is_null} THEN ({default}) END)")
            }
            None => format!("coalesce({placeholder}, ({default}))"),
        }
    }

    /// Returns the SQL for the default of a column, as it is for a new row with the message's values.
    fn default(&self, name: &str, depth: usize, statement: &mut Statement) -> Option<String> {
        let schema = &self.table.schema;
        let default = schema.default_in_sql(schema.column(name)?)?;
        if self.table.grammar != Grammar::Mysql {
            return Some(default.to_owned());
        }
        Some(with_column_values(default, depth, |name, depth| {
            schema.column(name)?;
            let is_read = |(_, column): &(_, &LayoutColumn)| column.name.eq_ignore_ascii_case(name);
            Some(match self.columns().find(is_read) {
                Some(written) => self.value(written, depth, statement),
                None => (self.default(name, depth, statement)).unwrap_or_else(|| "NULL".to_owned()),
            })
        }))
    }
}
