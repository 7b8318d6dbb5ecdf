//! Converts the values of a message for the placeholders of its SQL statements.
//!
//! Each configured column is a parameter. Its type comes from the target table, from what
//! PostgreSQL infers for the user's statements, or else from the configuration.
//!
//! PostgreSQL can infer different types for two placeholders of the same column. A [`RowConverter`]
//! has one type for each column, so the row is then converted by several converters. Their results
//! are concatenated into one list, and each placeholder has an index into that list. The list ends
//! with a value for each placeholder that the user's statements store in a column of another type.

use jetsink_base::value::DataType;
use jetsink_diagnostics::Finding;
use jetsink_disposition::Refusal;
use jetsink_sinks_sql_text::Grammar;
use sha2::{Digest as _, Sha256};

use super::absent_fields::Lacks;
use super::connection::Execution;
use super::replica::Misfit;
use super::statements::{Statement, StatementRole};
use super::stored_columns::StoredParameter;
use super::target::TargetTable;
use crate::convert::{StoredColumn, UnfitValue};
use crate::layout::{ColumnSource, LayoutColumn};
use crate::new_fields::UnwrittenColumns;
use crate::row_key::comparable;
use crate::rows::DebeziumRow;
use crate::{
    BatchRows, ColumnType, ColumnValue, Dialect, MessageValue, RowConverter, TableColumn,
    TableLayout, TableSchema, TextRules, TimePrecision, WarnedColumns,
};

static NULL: ColumnValue<'static> = ColumnValue::Null;
static TRUE: ColumnValue<'static> = ColumnValue::Boolean(true);
static FALSE: ColumnValue<'static> = ColumnValue::Boolean(false);

/// Describes one value in the list of converted values.
#[derive(Debug)]
pub struct Parameter {
    /// The name and the type. The type has no name if it is unknown.
    pub column: TableColumn,
    /// The type to which the value is converted.
    pub value_type: ColumnType,
    pub is_key: bool,
}

/// The statements, and the conversions for their placeholders.
#[derive(Debug)]
pub(super) struct StatementProgram {
    pub(super) statements: Vec<Statement>,
    /// The index of the first statement among all that the transaction has prepared.
    pub(super) first_number: usize,
    pub(super) parameters: Vec<Parameter>,
    /// For each statement, the index in `parameters` of each placeholder.
    bindings: Vec<Vec<usize>>,
    converters: Vec<RowConverter>,
    /// The columns that check the last values of the list, each with the index of the value that it gets.
    stored_columns: Vec<(usize, StoredColumn)>,
    is_replica: bool,
    /// For each table of the user's statements, the columns that a new field must not match.
    pub(super) unwritten: Vec<UnwrittenColumns>,
}

/// How the statements of one message run. See [`Execution`].
#[derive(Clone, Copy, Debug)]
pub(super) struct RunMode {
    pub(super) is_delete: bool,
    pub(super) may_wait: bool,
    pub(super) is_last_try: bool,
}

/// Where the types of the parameters come from.
pub(super) enum ParameterTypes<'a> {
    Target(&'a TargetTable),
    /// For each statement, the type names that the database has inferred, if it does so.
    Inferred(&'a [Vec<String>]),
}

impl StatementProgram {
    /// Chooses the type and the conversion of each placeholder. `layout` must have only the
    /// configured columns.
    pub(super) fn new(
        statements: Vec<Statement>,
        layout: &TableLayout,
        types: &ParameterTypes<'_>,
        dialect: &Dialect<'_>,
        warned: &WarnedColumns,
    ) -> Self {
        let mut bindings: Vec<_> = statements
            .iter()
            .map(|statement| statement.columns.clone())
            .collect();
        let (tables, replica) = match types {
            ParameterTypes::Target(table) => (
                vec![table.schema.clone()],
                table.is_replica.then_some(table),
            ),
            ParameterTypes::Inferred(inferred) => (
                inferred_tables(inferred, layout, dialect, &mut bindings),
                None,
            ),
        };
        let mut parameters = Vec::new();
        let mut converters = Vec::new();
        for table in &tables {
            let mut converter =
                RowConverter::new(layout, table, dialect.text).with_warned(warned.clone());
            if let Some(replica) = replica {
                // SQLite ignores the length in a type.
                converter = converter.for_replica(replica.grammar != Grammar::Sqlite);
            }
            for (column, value_type) in layout.columns.iter().zip(converter.value_types()) {
                let existing = table.column(&column.name).cloned();
                parameters.push(Parameter {
                    column: existing.unwrap_or_else(|| parameter_as_column(column, None, dialect)),
                    value_type: value_type.clone(),
                    is_key: layout.key.contains(&column.name),
                });
            }
            converters.push(converter);
        }
        Self {
            statements,
            first_number: 0,
            parameters,
            bindings,
            converters,
            stored_columns: Vec::new(),
            unwritten: Vec::new(),
            is_replica: replica.is_some(),
        }
    }

    /// Gives a placeholder a value of its own, which is checked against the column that stores it.
    /// Other uses of the parameter, such as the hash of a key, are not affected.
    pub(super) fn check_against_column(
        &mut self,
        stored: &StoredParameter<'_>,
        layout: &TableLayout,
        grammar: Grammar,
        rules: TextRules,
    ) {
        if let Some(statement) = self.statements.get(stored.statement)
            && let Some(position) = statement.columns.get(stored.placeholder)
            && let Some(configured) = layout.columns.get(*position)
            && let Some(binding) = self.bindings.get_mut(stored.statement)
            && let Some(index) = binding.get_mut(stored.placeholder)
            && let Some(original) = self.parameters.get(*index)
            && let Some(column) =
                StoredColumn::new(stored.column, &configured.options, grammar, rules)
        {
            let parameter = Parameter {
                column: original.column.clone(),
                value_type: original.value_type.clone(),
                is_key: false,
            };
            self.stored_columns.push((*index, column));
            *index = self.parameters.len();
            self.parameters.push(parameter);
        }
    }

    /// Returns the value of each parameter for a row.
    pub(super) fn convert<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
    ) -> Result<Vec<ColumnValue<'a>>, Misfit> {
        self.values(rows, row).map_err(|unfit| self.misfit(unfit))
    }

    fn values<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
    ) -> Result<Vec<ColumnValue<'a>>, UnfitValue> {
        let mut values = Vec::new();
        let mut converted = Vec::new();
        for columns in &self.unwritten {
            columns.check(rows, row)?;
        }
        for converter in &self.converters {
            converter.convert_row(rows, row, &mut converted)?;
            values.append(&mut converted);
        }
        for ((value, field), parameter) in
            values.iter_mut().zip(rows.row(row)).zip(&self.parameters)
        {
            let is_untyped =
                parameter.column.type_name.is_empty() && parameter.value_type == ColumnType::Other;
            if is_untyped && let MessageValue::Json(json) = field {
                *value = with_json_type(json);
            }
        }
        for (index, column) in &self.stored_columns {
            let checked = column.check(values.get(*index).unwrap_or(&NULL))?;
            values.push(checked);
        }
        Ok(values)
    }

    /// A value that the source has stored shows that the replica has missed a migration.
    fn misfit(&self, unfit: UnfitValue) -> Misfit {
        match unfit.narrow_column.filter(|_| self.is_replica) {
            Some(column) => {
                Misfit::AwaitsMigration(format!("column {column} needs a wider type for its value"))
            }
            None => Misfit::Refused(unfit.refusal),
        }
    }

    /// Converts a field of a message, as its JSON is written, for the parameter at this position.
    pub(super) fn convert_field<'a>(
        &self,
        position: usize,
        json: &'a str,
        origin: Option<DebeziumRow>,
    ) -> Result<ColumnValue<'a>, Misfit> {
        let converter = self.converters.first();
        let value = converter.map_or(Ok(ColumnValue::Null), |converter| {
            converter.convert_field(position, json, origin)
        });
        value.map_err(|unfit| self.misfit(unfit))
    }

    /// Converts a sample, and returns the warnings about its values.
    pub(super) fn try_row(&self, rows: &BatchRows) -> Result<Vec<Finding>, Refusal> {
        let values = self.values(rows, 0).map_err(|unfit| unfit.refusal)?;
        let Some(converter) = self.converters.first() else {
            return Ok(Vec::new());
        };
        converter.predict_refusal(&values)?;
        Ok(converter.time_warnings(rows, 0, &values))
    }

    /// Returns whether a statement has a placeholder for the column at this position.
    pub(super) fn reads(&self, position: usize) -> bool {
        let mut statements = self.statements.iter();
        statements.any(|statement| statement.columns.contains(&position))
    }

    /// Returns the statements that apply to a message in this mode, each bound to its values. The
    /// columns at the `outdated` positions are NULL.
    pub(super) fn executions<'a>(
        &'a self,
        values: &'a [ColumnValue<'a>],
        outdated: &[usize],
        lacks: &Lacks,
        mode: RunMode,
    ) -> impl Iterator<Item = Execution<'a>> {
        let statements = self.statements.iter().zip(&self.bindings).enumerate();
        let argument = move |(index, position): (&usize, &usize)| {
            let value = if outdated.contains(position) {
                &NULL
            } else {
                values.get(*index)?
            };
            Some((self.parameters.get(*index)?, value))
        };
        statements
            .filter(move |(_, (statement, _))| statement.is_for_deletes == mode.is_delete)
            .filter(move |(_, (statement, _))| {
                lacks.can_erase() || statement.role != StatementRole::ErasureTest
            })
            .filter(move |(_, (statement, _))| {
                !mode.may_wait || statement.role != StatementRole::LockWithoutWait
            })
            .map(move |(number, (statement, binding))| {
                let placeholders = binding.iter().zip(&statement.columns);
                let mut arguments: Vec<_> = placeholders.filter_map(argument).collect();
                for &(index, lack) in &statement.lack_tests {
                    if let Some((position, (_, value))) =
                        statement.columns.get(index).zip(arguments.get_mut(index))
                    {
                        *value = if lacks.has(*position, lack) {
                            &TRUE
                        } else {
                            &FALSE
                        };
                    }
                }
                Execution {
                    number: self.first_number + number,
                    statement,
                    arguments,
                    may_wait: mode.may_wait,
                    is_last_try: mode.is_last_try,
                }
            })
    }

    /// Returns the ledger's `key_hash` for the setting `key`.
    pub(super) fn key_hash(&self, values: &[ColumnValue<'_>], precision: TimePrecision) -> u128 {
        let parameters = self.parameters.iter().enumerate();
        let key = parameters.filter_map(|(index, parameter)| parameter.is_key.then_some(index));
        self.hash_of(key, values, precision)
    }

    /// Returns the hash of the values at these positions. This is a stored format
    /// (docs/reference/formats.md#ledger).
    pub(super) fn hash_of(
        &self,
        positions: impl Iterator<Item = usize>,
        values: &[ColumnValue<'_>],
        precision: TimePrecision,
    ) -> u128 {
        let mut key: Vec<_> = positions
            .filter_map(|index| self.parameters.get(index).zip(values.get(index)))
            .collect();
        key.sort_by_key(|(parameter, _)| &parameter.column.name);
        let mut hash = Sha256::new();
        for (parameter, value) in key {
            let bytes = match (value, &parameter.value_type) {
                (ColumnValue::Text(uuid), ColumnType::Uuid) => {
                    uuid.replace('-', "").to_ascii_lowercase().into()
                }
                _ => comparable(value, &parameter.column, precision)
                    .unwrap_or_else(|| value.to_json()),
            };
            hash.update(format!("{}:", bytes.len()));
            hash.update(bytes);
        }
        u128::from_be_bytes(hash.finalize().first_chunk().copied().unwrap_or_default())
    }
}

/// Describes the inferred types as imaginary tables, one for each converter. Table n has the nth
/// distinct type of each column, or the column's first type if it has fewer.
///
/// `bindings` arrives with the column position of each placeholder, and leaves with the
/// placeholder's index in the concatenated columns of all these tables.
fn inferred_tables(
    inferred: &[Vec<String>],
    layout: &TableLayout,
    dialect: &Dialect<'_>,
    bindings: &mut [Vec<usize>],
) -> Vec<TableSchema> {
    let width = layout.columns.len();
    let mut types_of_columns = vec![Vec::new(); width];
    for (index, type_name) in bindings.iter_mut().flatten().zip(inferred.iter().flatten()) {
        if let Some(types) = types_of_columns.get_mut(*index) {
            if !types.contains(&type_name) {
                types.push(type_name);
            }
            *index += width
                * types
                    .iter()
                    .take_while(|other| **other != type_name)
                    .count();
        }
    }
    let table = |number: usize| {
        let columns = layout.columns.iter().zip(&types_of_columns);
        let columns = columns.map(|(column, types)| {
            parameter_as_column(
                column,
                types.get(number).or_else(|| types.first()).copied(),
                dialect,
            )
        });
        TableSchema {
            columns: columns.collect(),
            ..TableSchema::default()
        }
    };
    let count = types_of_columns.iter().map(Vec::len).fold(1, usize::max);
    (0..count).map(table).collect()
}

/// Describes a parameter of the user's statements as the column of a table. An inferred type takes
/// precedence over the declared type.
fn parameter_as_column(
    column: &LayoutColumn,
    inferred: Option<&String>,
    dialect: &Dialect<'_>,
) -> TableColumn {
    let is_time =
        matches!(&column.source, ColumnSource::Path(path) if path.to_string() == "timestamp");
    let declared = column
        .options
        .declared_type()
        .or_else(|| is_time.then_some(DataType::Timestamp));
    let (type_name, column_type) = match (inferred.filter(|name| !name.is_empty()), declared) {
        (Some(name), _) => (name.clone(), (dialect.column_type)(name)),
        (None, Some(declared)) => (
            (dialect.sql_type)(&declared, true),
            ColumnType::declared(&declared),
        ),
        (None, None) => (String::new(), ColumnType::Other),
    };
    TableColumn {
        name: column.name.clone(),
        type_name,
        column_type,
        default: None,
        needs_value: false,
    }
}

/// Converts a JSON value other than a string by its own JSON type, for a parameter whose type is
/// neither declared nor inferred.
fn with_json_type(json: &str) -> ColumnValue<'_> {
    match json.parse() {
        Ok(boolean) => ColumnValue::Boolean(boolean),
        Err(_) if json.starts_with(['{', '[', '"']) => ColumnValue::Json(json.into()),
        Err(_) => ColumnValue::Number(json.into()),
    }
}
