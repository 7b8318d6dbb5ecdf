//! Plans the columns that `jetsink columns --add` gives to a table, its configuration, or both.
//!
//! The plan depends only on what the file and the table have now. So the same command plans the rest
//! of its work after an interruption.

use jetsink_base::text::counted;
use jetsink_base::value::ColumnOptions;
use jetsink_config::Settings;
use jetsink_message::envelope::bucket_of;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::{letters_of, snake_case};
use jetsink_message::record::FieldPath;
use jetsink_nats::{Connection, NatsError};
use jetsink_sinks_contract::sql::catalog::{ExistingTable, read_configured_table};
use jetsink_sinks_contract::sql::repair::BUILTIN_COLUMNS;
use jetsink_sinks_contract::{ReadBackError, TableOutline};

use super::lines::NewTableColumns;
use super::proposal::MessageSample;
use super::text::configured_columns;
use super::types::completed_options;
use super::{ColumnProposer, has_builtin_columns};
use crate::arguments::ColumnFlag;

/// The columns to add and to fill.
#[derive(Debug, Default)]
pub struct AdditionPlan {
    /// `None` if the table does not exist yet, or is not that of an SQL database.
    pub table: Option<ExistingTable>,
    pub columns: Vec<ProposedColumn>,
    /// The lines that the configuration lacks. They include those of the default table's columns,
    /// which new rows would otherwise leave empty.
    pub new_lines: Vec<ProposedColumn>,
    /// What the user should know before agreeing.
    pub notes: Vec<String>,
}

/// Why there is no plan.
#[derive(Debug, thiserror::Error)]
pub enum AdditionError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("the table cannot be read")]
    Table(#[source] ReadBackError),
    #[error(
        "table {0} is not jetsink's default table, and the configuration has no columns; jetsink columns without \
         --add proposes them"
    )]
    NoColumns(String),
    #[error(
        "no sampled message has a value for {value}, so its type is unknown; check its spelling, raise --messages, or \
         write the type, as in {name}:text={value}"
    )]
    UnknownType { name: String, value: String },
    #[error(
        "column {0} has another value or type already, and jetsink changes no column; give the new column another name, \
         as in NAME:TYPE=VALUE"
    )]
    NameTaken(String),
}

/// Matches the wanted fields with the configuration, the table and a sample.
pub(super) struct AdditionPlanner<'a> {
    pub(super) outline: &'a TableOutline,
    pub(super) table: Option<&'a ExistingTable>,
    pub(super) sample: &'a MessageSample,
    pub(super) is_bucket: bool,
}

impl ColumnProposer {
    /// Plans a column for each of `fields`, or without any for each sampled field that has none.
    pub async fn plan_addition(
        &self,
        fields: &[ColumnFlag],
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<AdditionPlan, AdditionError> {
        let table = match read_configured_table(self.catalog.as_deref()).await {
            Err(ReadBackError::Unsupported) => None,
            table => table.map_err(AdditionError::Table)?,
        };
        let values = fields.iter().map(|field| field.value.clone()).collect();
        let mut sample = self.sample(values, connection, settings, messages).await?;
        let is_bucket = bucket_of(&settings.consumer.stream).is_some();
        let strays = sample.set_strays_aside(is_bucket);
        self.apply_schemas(settings, &mut sample);
        let planner = AdditionPlanner {
            outline: &self.table,
            table: table.as_ref(),
            sample: &sample,
            is_bucket,
        };
        let mut plan = planner.plan(fields)?;
        if fields.is_empty() {
            plan.notes
                .extend(strays.into_iter().chain(sample.decoding_note()));
        }
        Ok(plan)
    }
}

impl AdditionPlan {
    /// Whether the table exists, and has this column.
    pub fn is_in_table(&self, name: &str) -> bool {
        let mut columns = self.table.iter().flat_map(|table| &table.columns);
        columns.any(|column| column.name.eq_ignore_ascii_case(name))
    }

    pub fn names(&self) -> Vec<String> {
        self.columns
            .iter()
            .map(|column| column.name.clone())
            .collect()
    }

    fn add(&mut self, column: ProposedColumn) {
        if self.columns.iter().all(|other| other.name != column.name) {
            self.columns.push(column);
        }
    }

    fn add_with_line(&mut self, column: ProposedColumn) {
        self.new_lines.push(column.clone());
        self.add(column);
    }
}

impl AdditionPlanner<'_> {
    pub(super) fn plan(&self, fields: &[ColumnFlag]) -> Result<AdditionPlan, AdditionError> {
        let mut plan = AdditionPlan {
            table: self.table.cloned(),
            new_lines: self.default_columns()?,
            ..AdditionPlan::default()
        };
        if fields.is_empty() {
            self.add_sampled_fields(&mut plan);
        }
        for field in fields {
            self.add_field(field, &mut plan)?;
        }
        // The table takes no row until it has a column for each line.
        for column in configured_columns(self.outline) {
            if self.table.is_some() && !plan.is_in_table(&column.name) {
                plan.add(column);
            }
        }
        let not_json = self.sample.not_json();
        if self.outline.values.is_empty() && not_json > 0 {
            plan.notes.push(format!(
                "the sample has {} without JSON; with these columns, such messages become dead letters",
                counted(not_json, "message")
            ));
        }
        Ok(plan)
    }

    /// Returns the lines that stand for a database's default table, if no columns are configured.
    fn default_columns(&self) -> Result<Vec<ProposedColumn>, AdditionError> {
        if !self.outline.values.is_empty() || !self.outline.names_sql_table {
            return Ok(Vec::new());
        }
        if let Some(table) = self.table.filter(|table| !has_builtin_columns(table)) {
            return Err(AdditionError::NoColumns(table.name.clone()));
        }
        let mut names = BUILTIN_COLUMNS.to_vec();
        // Without a key, jetsink writes these anyway.
        if !self.outline.key.is_empty() {
            names.extend(["stream", "timestamp"]);
        }
        let line = |name| ProposedColumn::new(name, name, ColumnOptions::default());
        Ok(names.into_iter().map(line).collect())
    }

    fn add_sampled_fields(&self, plan: &mut AdditionPlan) {
        let outline = self.with_reserved_names(plan);
        for line in self.sample.lines(&outline, self.is_bucket).into_columns() {
            if line.is_typed_field && !self.reads(&line.column.from) {
                let name = self.spelling_in_table(&line.column.name, plan);
                plan.add_with_line(ProposedColumn {
                    name,
                    ..line.column
                });
            }
        }
    }

    fn add_field(&self, field: &ColumnFlag, plan: &mut AdditionPlan) -> Result<(), AdditionError> {
        let value = field.value.to_string();
        let written_name = field.name_in_table();
        let line = self.lines(plan).find(|line| {
            if field.is_named {
                line.name.eq_ignore_ascii_case(&written_name)
            } else {
                line.from == value
            }
        });
        if let Some(line) = line {
            let types = field
                .data_type
                .as_ref()
                .zip(line.options.data_type.as_ref());
            if line.from != value || types.is_some_and(|(wanted, actual)| wanted != actual) {
                return Err(AdditionError::NameTaken(line.name));
            }
            plan.add(line);
            return Ok(());
        }
        let name = if field.is_named {
            written_name
        } else {
            let outline = self.with_reserved_names(plan);
            let names = NewTableColumns::new(&outline, self.is_bucket);
            self.spelling_in_table(
                &names.unused_name(&snake_case(&written_name), "payload"),
                plan,
            )
        };
        let sampled = self.sample.result_of(&field.value);
        let mut options = ColumnOptions::default().with_type(field.data_type.clone());
        if sampled.values > 0 || sampled.declared.is_some() {
            options = completed_options(&field.value, &options, &sampled, self.outline);
        } else if field.data_type.is_none() {
            return Err(AdditionError::UnknownType { name, value });
        }
        plan.add_with_line(ProposedColumn::new(&name, &value, options));
        Ok(())
    }

    /// Returns the configured lines, and those that the plan has added so far.
    fn lines(&self, plan: &AdditionPlan) -> impl Iterator<Item = ProposedColumn> + use<> {
        let configured: Vec<_> = configured_columns(self.outline).collect();
        configured.into_iter().chain(plan.new_lines.clone())
    }

    /// Returns the outline of a table in which no new column gets the name of a line.
    fn with_reserved_names(&self, plan: &AdditionPlan) -> TableOutline {
        let mut outline = self.outline.clone();
        let names = self.lines(plan).map(|line| line.name.to_lowercase());
        outline.reserved.extend(names);
        outline
    }

    /// Returns the name of the table's column for a new line, if the table has one that no line
    /// writes: an interrupted command or the table's owner can have added it.
    fn spelling_in_table(&self, name: &str, plan: &AdditionPlan) -> String {
        let columns = self.table.iter().flat_map(|table| &table.columns);
        let mut names = columns.map(|column| column.name.as_str());
        let is_free = |other: &str| {
            self.lines(plan)
                .all(|line| !line.name.eq_ignore_ascii_case(other))
        };
        let is_same = |other: &&str| letters_of(other) == letters_of(name) && is_free(other);
        let found = names.find(is_same).filter(|_| !plan.is_in_table(name));
        found.unwrap_or(name).to_owned()
    }

    /// Whether a configured column reads the field at this path, a part of it, or its parent.
    fn reads(&self, path: &str) -> bool {
        let field = FieldPath::parse(path).ok();
        let steps = field.as_ref().and_then(FieldPath::payload_steps);
        let overlaps = |read: &FieldPath| {
            let both = read.payload_steps().zip(steps);
            both.is_some_and(|(read, field)| read.starts_with(field) || field.starts_with(read))
        };
        let mut values = self.outline.values.iter();
        values.any(|(_, value)| value.to_string() == path || value.reads(overlaps))
    }
}
