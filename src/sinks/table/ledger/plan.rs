//! Chooses the statements of one transaction, and converts each message for its statements.
//!
//! Usually all messages share the statements for the configured columns. With `follow_source`,
//! those statements only delete. Each *shape* of events, a list of fields, then has its own
//! statements, and so has a `TRUNCATE`.

use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::record::Record;

use super::parameters::{ParameterTypes, StatementProgram};
use super::replica::{
    BoundGuard, EventGuards, EventRow, FieldMapping, Misfit, SourceEvent, SourceEvents,
    may_need_restoring, source_value,
};
use super::statements::{Statement, StatementGenerator};
use super::target::TargetTable;
use crate::{BatchRows, ColumnValue, Dialect, TableLayout, WarnedColumns};

/// The statements that a transaction prepares, and the events for which they were chosen.
pub(super) struct TransactionPlan<'a> {
    /// Converts the configured columns of each message.
    pub(super) configured: StatementProgram,
    /// For a replica: the configured columns that may need `source_value`, each with its position
    /// and its field.
    restored_columns: Vec<(usize, String)>,
    truncate: Option<StatementProgram>,
    shapes: Vec<Result<ShapeProgram, Misfit>>,
    events: Vec<SourceEvent<'a>>,
    event_guards: EventGuards,
}

/// The statements for the events of one shape.
struct ShapeProgram {
    program: StatementProgram,
    /// For each parameter after the configured columns, the index of its field in the event.
    fields: Vec<usize>,
    /// For each parameter, whether it may need `source_value`.
    is_restorable: Vec<bool>,
}

/// The statements of a message, and the values of their parameters.
pub(super) struct BoundMessage<'a> {
    /// Runs first, if the event may misstate its row.
    pub(super) event_guard: Option<BoundGuard<'a>>,
    pub(super) program: &'a StatementProgram,
    pub(super) values: Vec<ColumnValue<'a>>,
}

impl<'a> TransactionPlan<'a> {
    /// Plans a transaction in which all messages run these statements.
    pub(super) const fn of_program(program: StatementProgram) -> Self {
        Self {
            configured: program,
            restored_columns: Vec::new(),
            truncate: None,
            shapes: Vec::new(),
            events: Vec::new(),
            event_guards: EventGuards::none(),
        }
    }

    /// Generates the statements for the application's table. `layout` has the configured columns.
    pub(super) fn for_target(
        table: &TargetTable,
        layout: &TableLayout,
        source: SourceEvents<'a>,
        dialect: &Dialect<'_>,
        warned: &WarnedColumns,
    ) -> Self {
        let mut prepared = 0;
        let mut program = |statements: Vec<Statement>, layout: &TableLayout| {
            let types = ParameterTypes::Target(table);
            let mut program = StatementProgram::new(statements, layout, &types, dialect, warned);
            program.first_number = prepared;
            prepared += program.statements.len();
            program
        };
        let generator = StatementGenerator {
            table,
            layout,
            omitted: &[],
        };
        let mut statements = if layout.follows_source {
            Vec::new()
        } else {
            generator.for_rows()
        };
        statements.extend(generator.for_deletes());
        let mut plan = Self::of_program(program(statements, layout));
        if table.is_replica {
            plan.restored_columns = restored_columns(layout, &plan.configured);
        }
        if matches!(source.events.first(), Some(SourceEvent::Truncate)) {
            plan.truncate = Some(program(vec![generator.for_truncate()], layout));
        }
        for shape in &source.shapes {
            let mapping = FieldMapping::new(shape, table, layout);
            plan.shapes.push(mapping.map(|mapping| {
                let program = program(statements_of(&mapping, table), &mapping.layout);
                ShapeProgram {
                    is_restorable: program.parameters.iter().map(may_need_restoring).collect(),
                    program,
                    fields: mapping.fields,
                }
            }));
        }
        plan.event_guards = EventGuards::new(&source.doubtful, table, layout, program);
        plan.events = source.events;
        plan
    }

    /// Returns all statements, in the order of their numbers.
    pub(super) fn statements(&self) -> Vec<Statement> {
        let of_shapes = self.shapes.iter().flatten().map(|shape| &shape.program);
        let programs = [&self.configured]
            .into_iter()
            .chain(&self.truncate)
            .chain(of_shapes)
            .chain(self.event_guards.programs());
        programs
            .flat_map(|program| program.statements.clone())
            .collect()
    }

    /// Returns how many messages the plan can apply, unless it can apply any number.
    pub(super) fn message_limit(&self) -> Option<usize> {
        let of_events = (!self.events.is_empty()).then_some(self.events.len());
        self.event_guards.message_limit.or(of_events)
    }

    /// Converts the message that has this index in the transaction. `values` are those of its
    /// configured columns, which are in this row.
    pub(super) fn bind(
        &'a self,
        index: usize,
        record: &'a Record,
        (rows, row): (&BatchRows, usize),
        mut values: Vec<ColumnValue<'a>>,
    ) -> Result<BoundMessage<'a>, Misfit> {
        self.restore_configured(record, &mut values)?;
        let origin = rows.debezium_row(row);
        let event_guard = self.event_guards.bind(index, record, origin, &values)?;
        let program = match self.events.get(index) {
            None | Some(SourceEvent::Delete) => &self.configured,
            Some(SourceEvent::Truncate) => self.truncate.as_ref().unwrap_or(&self.configured),
            Some(SourceEvent::NoRow) => return Err(no_row().into()),
            Some(SourceEvent::Row(event)) => {
                let shape = self.shapes.get(event.shape).ok_or_else(no_row)?;
                let shape = shape.as_ref().map_err(Misfit::clone)?;
                shape.append_fields(event, record, (rows, row), &mut values)?;
                &shape.program
            }
        };
        Ok(BoundMessage {
            event_guard,
            program,
            values,
        })
    }

    /// Converts the only message of the plan, which has the first row.
    pub(super) fn bind_single(
        &'a self,
        record: Option<&'a Record>,
        rows: &'a BatchRows,
    ) -> Result<BoundMessage<'a>, Misfit> {
        let values = self.configured.convert(rows, 0)?;
        match record {
            Some(record) => self.bind(0, record, (rows, 0), values),
            None => Ok(BoundMessage {
                event_guard: None,
                program: &self.configured,
                values,
            }),
        }
    }

    fn restore_configured(
        &self,
        record: &'a Record,
        values: &mut [ColumnValue<'a>],
    ) -> Result<(), Refusal> {
        let Some(change) = record.change().filter(|change| !change.is_delete()) else {
            return Ok(());
        };
        for (position, field) in &self.restored_columns {
            if let Some(json) = record.json().and_then(|row| json::field(row, field))
                && let Some((parameter, value)) = self
                    .configured
                    .parameters
                    .get(*position)
                    .zip(values.get_mut(*position))
                && let Some(restored) = source_value(parameter, change, field, json)?
            {
                *value = restored;
            }
        }
        Ok(())
    }
}

impl ShapeProgram {
    /// Appends the values of the columns that the event's fields have found by name.
    fn append_fields<'a>(
        &self,
        event: &EventRow<'a>,
        record: &Record,
        (rows, row): (&BatchRows, usize),
        values: &mut Vec<ColumnValue<'a>>,
    ) -> Result<(), Misfit> {
        let origin = rows.debezium_row(row);
        let parameters = self
            .program
            .parameters
            .iter()
            .zip(&self.is_restorable)
            .enumerate()
            .skip(values.len());
        let fields = self
            .fields
            .iter()
            .filter_map(|index| event.fields.get(*index));
        for ((position, (parameter, is_restorable)), (field, json)) in parameters.zip(fields) {
            let restored = match record.change().filter(|_| *is_restorable) {
                Some(change) => source_value(parameter, change, field, json)?,
                None => None,
            };
            values.push(match restored {
                Some(value) => value,
                None => self.program.convert_field(position, json, origin)?,
            });
        }
        Ok(())
    }
}

fn statements_of(mapping: &FieldMapping, table: &TargetTable) -> Vec<Statement> {
    let generator = StatementGenerator {
        table,
        layout: &mapping.layout,
        omitted: &mapping.omitted,
    };
    match mapping.failure_without_row() {
        Some(failure) => generator.for_existing_rows(failure),
        None => generator.for_rows(),
    }
}

fn restored_columns(layout: &TableLayout, program: &StatementProgram) -> Vec<(usize, String)> {
    let columns = layout.columns.iter().zip(&program.parameters).enumerate();
    columns
        .filter(|(_, (_, parameter))| may_need_restoring(parameter))
        .filter_map(|(position, (column, _))| {
            Some((position, column.source.as_field()?.to_owned()))
        })
        .collect()
}

fn no_row() -> Refusal {
    Refusal::by_sink(
        "with follow_source, the payload must be a JSON object with a field for each column",
    )
}
