//! Finds the column of each field of an event, for the setting `follow_source`. The names and the
//! options are those that `jetsink init` proposes for an existing table.

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::proposal::names::columns_of_fields;
use jetsink_message::record::{FieldName, unavailable};
use jetsink_sinks_contract::sql::catalog::ColumnContent;

use super::events::{EventShape, FieldKind};
use crate::layout::{ColumnSource, LayoutColumn};
use crate::ledger::connection::FailureCause;
use crate::ledger::target::TargetTable;
use crate::{TableColumn, TableLayout};

/// An error names at most this many fields.
const MAX_NAMED_FIELDS: usize = 10;
const MIGRATION_REMEDY: &str = "run only the schema statements of the source's migration on this table, \
    without the migration tool. Drop a column's NOT NULL now, and the column when the pipeline has caught up. \
    If the table was migrated too early, undo that, or adapt the event with set and remove in the transform and \
    restart jetsink; see docs/guides/replica.md#migrations";

/// How the events of one shape are written.
#[derive(Debug)]
pub(in crate::ledger) struct FieldMapping {
    /// The configured columns, and after them the columns that fields have found by name.
    pub(in crate::ledger) layout: TableLayout,
    /// For each column that a field has found, the index of that field in the event.
    pub(in crate::ledger) fields: Vec<usize>,
    /// The positions of the configured columns for which the event has no value.
    pub(in crate::ledger) omitted: Vec<usize>,
    /// Why the event cannot insert its row, if it can only change an existing row.
    pub(super) without_row: Option<Misfit>,
}

/// Why a message cannot be written into the table as it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::ledger) enum Misfit {
    /// The table and its source have different columns. The text says which.
    AwaitsMigration(String),
    Refused(Refusal),
}

impl From<Refusal> for Misfit {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Misfit {
    pub(in crate::ledger) fn into_failure(self) -> (Fault, FailureCause) {
        match self {
            Self::AwaitsMigration(difference) => (
                Fault::sink_down(format!("{difference}; {MIGRATION_REMEDY}")),
                FailureCause::AwaitsMigration,
            ),
            Self::Refused(refusal) => (Fault::Refused(refusal), FailureCause::Other),
        }
    }
}

impl FieldMapping {
    /// Maps the fields of a shape to the columns of the table. The `configured` columns keep their
    /// own values.
    pub(in crate::ledger) fn new(
        shape: &EventShape,
        table: &TargetTable,
        configured: &TableLayout,
    ) -> Result<Self, Misfit> {
        let mut mapping = Self::of_configured(configured);
        mapping.add_fields(shape, table, configured)?;
        mapping.omit_absent_values(shape, configured)?;
        if mapping.without_row.is_none() {
            mapping.without_row = mapping.unfilled_columns(table);
        }
        Ok(mapping)
    }

    fn of_configured(configured: &TableLayout) -> Self {
        Self {
            layout: configured.clone(),
            fields: Vec::new(),
            omitted: Vec::new(),
            without_row: None,
        }
    }

    /// Returns how the event fails if its row is missing, unless it can insert that row.
    pub(in crate::ledger) fn failure_without_row(&self) -> Option<(Fault, FailureCause)> {
        Some(match self.without_row.clone()? {
            Misfit::Refused(refusal) => (Fault::Refused(refusal), FailureCause::MissingRow),
            unfilled @ Misfit::AwaitsMigration(_) => unfilled.into_failure(),
        })
    }

    /// Adds the column of each field. Fails if a field has none, and no setting reads that field.
    fn add_fields(
        &mut self,
        shape: &EventShape,
        table: &TargetTable,
        configured: &TableLayout,
    ) -> Result<(), Misfit> {
        let schema = &table.schema;
        let is_configured = |column: &TableColumn| {
            configured.names().any(|name| {
                schema
                    .column(name)
                    .is_some_and(|found| found.name == column.name)
            })
        };
        let mut without_column = Vec::new();
        let fields: Vec<_> = shape.0.iter().map(|(field, _)| field.as_str()).collect();
        let names = schema.columns.iter().map(|column| &column.name);
        let names: Vec<_> = names
            .chain(&schema.generated_columns)
            .map(String::as_str)
            .collect();
        let columns = columns_of_fields(&fields, &names);
        for (index, ((field, kind), name)) in shape.0.iter().zip(columns).enumerate() {
            let Some(name) = name else {
                if !configured.names_field(field) {
                    without_column.push(field.as_str());
                }
                continue;
            };
            let is_computed = schema.generated_columns.iter().any(|column| column == name);
            let column = schema
                .column(name)
                .filter(|column| !is_computed && !is_configured(column));
            match column {
                Some(_) if *kind == FieldKind::Unchanged => self.note_unchanged(field),
                Some(column) => {
                    self.fields.push(index);
                    self.layout.columns.push(LayoutColumn {
                        name: column.name.clone(),
                        source: ColumnSource::Payload,
                        options: options(column, *kind),
                    });
                }
                None => {}
            }
        }
        if without_column.is_empty() {
            return Ok(());
        }
        Err(Misfit::AwaitsMigration(format!(
            "table {} has no column for {}",
            table.name,
            named("the field", &without_column)
        )))
    }

    /// Omits each configured column whose path leads into an absent or unchanged field. Refuses an
    /// event without its key, and an expression that needs an unchanged value.
    fn omit_absent_values(
        &mut self,
        shape: &EventShape,
        configured: &TableLayout,
    ) -> Result<(), Refusal> {
        for (position, column) in configured.columns.iter().enumerate() {
            let Some(field) = column
                .source
                .as_path()
                .and_then(|path| path.enclosing_field())
            else {
                refuse_unchanged_operand(column, shape)?;
                continue;
            };
            match shape.0.iter().find(|(name, _)| name == field) {
                Some((_, FieldKind::Unchanged)) => self.note_unchanged(field),
                Some(_) => continue,
                None => {}
            }
            if configured.key.contains(&column.name) {
                return Err(Refusal::by_sink(format!(
                    "the message has no value for {}, a column of the key",
                    column.name
                )));
            }
            self.omitted.push(position);
        }
        Ok(())
    }

    fn note_unchanged(&mut self, field: &str) {
        self.without_row.get_or_insert_with(|| {
            Misfit::Refused(Refusal::by_sink(format!(
                "the row is missing, and field {} {}",
                FieldName::new(field),
                unavailable::EXPLANATION
            )))
        });
    }

    /// Returns why an insert must wait, if it would leave out a column that needs a value.
    fn unfilled_columns(&self, table: &TargetTable) -> Option<Misfit> {
        let is_written = |column: &TableColumn| {
            let mut names = self.layout.names().enumerate();
            names.any(|(position, name)| {
                !self.omitted.contains(&position) && name.eq_ignore_ascii_case(&column.name)
            })
        };
        let unfilled: Vec<_> = table
            .schema
            .columns
            .iter()
            .filter(|column| column.needs_value || table.required_columns.contains(&column.name))
            .filter(|column| !is_written(column))
            .map(|column| column.name.as_str())
            .collect();
        (!unfilled.is_empty()).then(|| {
            Misfit::AwaitsMigration(format!(
                "table {} needs a value for {} of a new row, and the event has no such field",
                table.name,
                named("the column", &unfilled)
            ))
        })
    }
}

/// Returns the column that gets the value of one top-level field unchanged.
pub(super) fn column_of_field(
    field: &str,
    table: &TargetTable,
    configured: &TableLayout,
) -> Option<LayoutColumn> {
    let mut listed = configured.columns.iter();
    let listed = listed.find(|column| column.source.as_field() == Some(field));
    if listed.is_some() || !configured.follows_source {
        return listed.cloned();
    }
    let shape = EventShape(vec![(field.to_owned(), FieldKind::Other)]);
    let mut mapping = FieldMapping::of_configured(configured);
    mapping.add_fields(&shape, table, configured).ok()?;
    mapping
        .layout
        .columns
        .into_iter()
        .nth(configured.columns.len())
}

fn options(column: &TableColumn, kind: FieldKind) -> ColumnOptions {
    let content = column.content();
    match (content, kind) {
        (ColumnContent::Bytes, FieldKind::PossiblyBytes) => ColumnOptions::base64(),
        (ColumnContent::Text, FieldKind::Json) => ColumnOptions {
            data_type: Some(DataType::Json),
            ..ColumnOptions::default()
        },
        _ => ColumnOptions {
            empty_is_null: content.refuses_empty_string(),
            ..ColumnOptions::default()
        },
    }
}

/// Refuses a column whose expression would take the `null` of an unchanged field for its value.
fn refuse_unchanged_operand(column: &LayoutColumn, shape: &EventShape) -> Result<(), Refusal> {
    let is_needed = |field: &str| {
        column.source == ColumnSource::Payload
            || column.source.reads(|path| path.depends_on_field(field))
    };
    let mut fields = shape.0.iter();
    match fields.find(|(field, kind)| *kind == FieldKind::Unchanged && is_needed(field)) {
        None => Ok(()),
        Some((field, _)) => Err(Refusal::by_sink(format!(
            "column {} reads field {}, which {}",
            column.name,
            FieldName::new(field),
            unavailable::EXPLANATION
        ))),
    }
}

/// Returns a text such as `the field a` or `the fields a, b`.
pub(super) fn named(noun: &str, names: &[&str]) -> String {
    let plural = if names.len() == 1 { "" } else { "s" };
    let shown = names.iter().take(MAX_NAMED_FIELDS);
    let shown: Vec<_> = shown.map(|name| FieldName::new(name).to_string()).collect();
    let more = if names.len() > MAX_NAMED_FIELDS {
        " and more"
    } else {
        ""
    };
    format!("{noun}{plural} {}{more}", shown.join(", "))
}
