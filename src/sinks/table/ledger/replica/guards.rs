//! Compares an event that is in [`Doubt`] with the stored row, before its statements run. A *guard*
//! is a query that finds nothing if the event would damage the table, which makes a dead letter
//! (docs/reference/replica.md#long-values).

use std::collections::{BTreeMap, HashMap};

use jetsink_base::json;
use jetsink_base::value::DataType;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::{Change, Doubt, Record};
use jetsink_sinks_sql_text::Grammar;

use super::mapping::{Misfit, column_of_field};
use crate::layout::{ColumnSource, LayoutColumn};
use crate::ledger::connection::FailureCause;
use crate::ledger::parameters::StatementProgram;
use crate::ledger::statements::Statement;
use crate::ledger::target::TargetTable;
use crate::rows::DebeziumRow;
use crate::{ColumnType, ColumnValue, TableColumn, TableLayout, quoted};

/// Each transaction prepares its guards anew, so one guard too many ends it.
const MAX_GUARDS: usize = 16;
/// PostgreSQL leaves values out of its log once a row has about 2 kB, the longest first. The text
/// of a value can be shorter than its stored form.
const LONG_TEXT: usize = 1000;
/// For unchanged long arrays of these types, Debezium 3.6.1 sends its placeholder instead of null.
const ELEMENTS_WITH_PLACEHOLDER: [&str; 11] = [
    "bigint",
    "bpchar",
    "bytea",
    "character",
    "character varying",
    "date",
    "integer",
    "json",
    "jsonb",
    "text",
    "uuid",
];
const FULL_IDENTITY: &str = "run ALTER TABLE ... REPLICA IDENTITY FULL at the source";

/// The guards of one transaction.
pub(in crate::ledger) struct EventGuards {
    guards: Vec<(Suspicion, StatementProgram)>,
    /// By the index of a message, the index of its guard.
    of_messages: BTreeMap<usize, usize>,
    /// The positions of the key's columns among the configured columns.
    key_positions: Vec<usize>,
    /// The index of the first message whose guard does not fit this transaction.
    pub(in crate::ledger) message_limit: Option<usize>,
}

/// The guard of one message, and the values of its parameters.
pub(in crate::ledger) struct BoundGuard<'a> {
    pub(in crate::ledger) program: &'a StatementProgram,
    pub(in crate::ledger) values: Vec<ColumnValue<'a>>,
}

/// What a doubt means for this table.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// The update sets these columns to NULL, although the source may have kept their values.
    ErasedArrays(Vec<String>),
    /// A part of the delete's key may be made up, but these fields are not.
    MadeUpKey(Vec<String>),
}

impl EventGuards {
    pub(in crate::ledger) const fn none() -> Self {
        Self {
            guards: Vec::new(),
            of_messages: BTreeMap::new(),
            key_positions: Vec::new(),
            message_limit: None,
        }
    }

    /// Plans the guards of these messages, each of which has its index in the transaction. `program`
    /// chooses the conversions for some statements.
    pub(in crate::ledger) fn new(
        doubtful: &[(usize, &Record)],
        table: &TargetTable,
        layout: &TableLayout,
        mut program: impl FnMut(Vec<Statement>, &TableLayout) -> StatementProgram,
    ) -> Self {
        let mut planned = Self::none();
        if layout.key.is_empty() {
            return planned;
        }
        planned.key_positions = layout.key_positions().map(|(at, _)| at).collect();
        let mut of_doubts = HashMap::new();
        for &(index, record) in doubtful {
            let Some(change) = record.change() else {
                continue;
            };
            let guard = *of_doubts.entry(&change.doubt).or_insert_with(|| {
                let suspicion = Suspicion::of(change, record.json()?, table, layout)?;
                let mut guards = planned.guards.iter();
                let known = guards.position(|(known, _)| *known == suspicion);
                let next = planned.guards.len();
                if known.is_none() && next < MAX_GUARDS {
                    let parameters = suspicion.parameters(table, layout);
                    let statements = suspicion.statements(table, &parameters);
                    let program = program(statements, &parameters);
                    planned.guards.push((suspicion, program));
                }
                Some(known.unwrap_or(next))
            });
            if guard == Some(MAX_GUARDS) {
                planned.message_limit = Some(index);
                break;
            }
            planned
                .of_messages
                .extend(guard.map(|guard| (index, guard)));
        }
        planned
    }

    /// Returns the programs in the order in which they were made.
    pub(in crate::ledger) fn programs(&self) -> impl Iterator<Item = &StatementProgram> {
        self.guards.iter().map(|(_, program)| program)
    }

    /// Returns the guard of the message that has this index, if it needs one. `configured` has the
    /// values of its configured columns.
    pub(in crate::ledger) fn bind<'a>(
        &'a self,
        index: usize,
        record: &'a Record,
        origin: Option<DebeziumRow>,
        configured: &[ColumnValue<'a>],
    ) -> Result<Option<BoundGuard<'a>>, Misfit> {
        let guard = self.of_messages.get(&index);
        let Some((suspicion, program)) = guard.and_then(|guard| self.guards.get(*guard)) else {
            return Ok(None);
        };
        let key = self.key_positions.iter();
        let mut values: Vec<_> = key.filter_map(|at| configured.get(*at).cloned()).collect();
        for field in suspicion.compared_fields() {
            let json = record.json().and_then(|row| json::field(row, field));
            values.push(program.convert_field(values.len(), json.unwrap_or("null"), origin)?);
        }
        Ok(Some(BoundGuard { program, values }))
    }
}

impl Suspicion {
    /// Returns `None` if the event, whose body is `row`, cannot damage this table.
    pub(super) fn of(
        change: &Change,
        row: &str,
        table: &TargetTable,
        layout: &TableLayout,
    ) -> Option<Self> {
        let updated_column = |field: &str| {
            json::field(row, field)?;
            let written = column_of_field(field, table, layout)?;
            let column = table.schema.column(&written.name)?;
            (!written.options.insert_only).then_some(column)
        };
        match change.doubt.as_ref()? {
            Doubt::Nulls(fields) => {
                let arrays = fields.iter().filter_map(|field| {
                    let column = updated_column(field)?;
                    lacks_placeholder(column, change.field_type(field)).then(|| column.name.clone())
                });
                let arrays: Vec<_> = arrays.collect();
                (!arrays.is_empty()).then_some(Self::ErasedArrays(arrays))
            }
            Doubt::Identity(real) => {
                let key = layout.key_columns();
                let key: Vec<_> = key.filter_map(|column| column.source.as_field()).collect();
                if key
                    .iter()
                    .all(|part| real.iter().any(|field| field == part))
                {
                    return None;
                }
                let mut compared = real.clone();
                compared.retain(|field| {
                    updated_column(field)
                        .is_some_and(|column| is_comparable(column, change.field_type(field)))
                });
                let has_identity = compared.iter().any(|field| !key.contains(&field.as_str()));
                has_identity.then_some(Self::MadeUpKey(compared))
            }
        }
    }

    fn compared_fields(&self) -> &[String] {
        match self {
            Self::ErasedArrays(_) => &[],
            Self::MadeUpKey(fields) => fields,
        }
    }

    /// Returns the columns of the key, followed by those of the compared fields.
    fn parameters(&self, table: &TargetTable, layout: &TableLayout) -> TableLayout {
        let compared = self.compared_fields().iter().filter_map(|field| {
            Some(LayoutColumn {
                source: ColumnSource::Payload,
                ..column_of_field(field, table, layout)?
            })
        });
        TableLayout {
            columns: layout.key_columns().cloned().chain(compared).collect(),
            ..layout.clone()
        }
    }

    fn statements(&self, table: &TargetTable, parameters: &TableLayout) -> Vec<Statement> {
        let query = GuardQuery {
            table,
            parameters,
            statement: Statement::default(),
        };
        let end = parameters.columns.len();
        let key_end = end - self.compared_fields().len();
        match self {
            Self::ErasedArrays(columns) => {
                let of_column = |column: &String| query.clone().keeping_long_value(column);
                columns.iter().map(of_column).collect()
            }
            Self::MadeUpKey(_) => vec![query.matching_identity(key_end, end)],
        }
    }
}

/// Writes the SQL of one guard.
#[derive(Clone)]
struct GuardQuery<'a> {
    table: &'a TargetTable,
    parameters: &'a TableLayout,
    statement: Statement,
}

impl GuardQuery<'_> {
    fn keeping_long_value(mut self, column: &str) -> Statement {
        let row = self.select_equal(0..self.parameters.columns.len());
        let text = match self.table.grammar {
            Grammar::Postgres => format!("CAST({} AS text)", quoted(column)),
            Grammar::Mysql | Grammar::Sqlite => quoted(column),
        };
        let condition = format!("NOT EXISTS ({row} AND length({text}) > {LONG_TEXT})");
        let refusal = format!(
            "column {column} has a long value, and the update has null for it, which Debezium also sends if \
             the value is unchanged; {FULL_IDENTITY}, then update that row again"
        );
        self.finish("UPDATE", &condition, refusal)
    }

    /// The delete passes if its key and its identity find the same row, or if neither finds one. The
    /// parameters up to `key_end` are the key, and the others up to `end` the identity.
    fn matching_identity(mut self, key_end: usize, end: usize) -> Statement {
        let [by_both, by_key, by_identity] =
            [0..end, 0..key_end, key_end..end].map(|positions| self.select_equal(positions));
        let condition =
            format!("EXISTS ({by_both}) OR (NOT EXISTS ({by_key}) AND NOT EXISTS ({by_identity}))");
        let refusal = format!(
            "the key and the other values of the delete are not those of one row, as when the source has \
             REPLICA IDENTITY USING INDEX; delete the right row yourself, and {FULL_IDENTITY}"
        );
        self.statement.is_for_deletes = true;
        self.finish("DELETE", &condition, refusal)
    }

    /// Returns a query for the rows that have the values of the parameters at these positions.
    fn select_equal(&mut self, positions: std::ops::Range<usize>) -> String {
        let columns = self.parameters.names().enumerate();
        let columns = columns.filter(|(position, _)| positions.contains(position));
        let mut equations = Vec::new();
        for (position, name) in columns {
            self.statement.columns.push(position);
            let placeholder = self.table.grammar.placeholder(self.statement.columns.len());
            equations.push(format!("{} = {placeholder}", quoted(name)));
        }
        format!(
            "SELECT 1 FROM {} WHERE {}",
            self.table.name_in_sql,
            equations.join(" AND ")
        )
    }

    fn finish(self, command: &str, condition: &str, refusal: String) -> Statement {
        let from = match self.table.grammar {
            Grammar::Mysql => " FROM DUAL",
            Grammar::Postgres | Grammar::Sqlite => "",
        };
        let fault = Fault::Refused(Refusal::by_sink(refusal));
        Statement {
            name: format!("the {command} for table {}", self.table.name_in_sql),
            text: format!("SELECT 1{from} WHERE {condition}"),
            without_row: Some((fault, FailureCause::Other)),
            ..self.statement
        }
    }
}

/// Returns whether Debezium sends null for an unchanged long value of this field. A copy in
/// PostgreSQL has the source's type, which is more exact than the `declared` type of the event.
fn lacks_placeholder(column: &TableColumn, declared: Option<&DataType>) -> bool {
    let name = column.type_name.trim_end_matches("[]");
    let name = name.split_once('(').map_or(name, |(name, _)| name);
    let name = name.rsplit_once('.').map_or(name, |(_, name)| name);
    if column.type_name.ends_with("[]") {
        return !ELEMENTS_WITH_PLACEHOLDER.contains(&name);
    }
    let has_placeholder = |element: &DataType| {
        matches!(
            element,
            DataType::Text | DataType::Integer | DataType::Date | DataType::Uuid | DataType::Bytes
        )
    };
    matches!(name, "vector" | "halfvec")
        || matches!(declared, Some(DataType::Array(element)) if !has_placeholder(element))
}

/// Returns whether a difference in this column proves that the event is of another row. Other types
/// can be rounded. An event without a schema does not show which values are the source's defaults.
fn is_comparable(column: &TableColumn, declared: Option<&DataType>) -> bool {
    let is_exact = |column_type: &ColumnType| {
        matches!(
            column_type,
            ColumnType::Text | ColumnType::Integer(_) | ColumnType::Uuid
        )
    };
    let has_exact_type = is_exact(&column.column_type)
        || matches!(&column.column_type, ColumnType::Flexible(preferred) if is_exact(preferred));
    has_exact_type
        && declared.map_or_else(
            || column.default.is_none(),
            |declared| {
                matches!(
                    declared,
                    DataType::Text | DataType::Integer | DataType::Uuid
                )
            },
        )
}
