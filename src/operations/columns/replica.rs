//! Compares Debezium's events with the table that is to copy their source, and names each column
//! that the copy will not have as the source has it.

use super::proposal::{MessageSample, SampledField};
use crate::base::text::on_one_line;
use crate::base::value::DataType;
use crate::message::proposal::names::letters_of;
use crate::sinks::TableOutline;
use crate::sinks::catalog::{ColumnFallback, ExistingColumn, ExistingTable, SpecialType};

/// Returns a note for each kind of difference. `outline` has the columns that the user has set.
pub(super) fn differences(
    sample: &MessageSample,
    table: &ExistingTable,
    outline: &TableOutline,
) -> Vec<String> {
    let fields = &sample.body.children;
    let are_paired =
        |field: &str, column: &ExistingColumn| letters_of(field) == letters_of(&column.name);
    let is_read = |field: &str| {
        outline
            .values
            .iter()
            .any(|(_, value)| value.reads(|path| path.enclosing_field() == Some(field)))
    };
    let without_column: Vec<_> = fields
        .iter()
        .map(|(name, _)| name.clone())
        .filter(|name| {
            !is_read(name) && !table.columns.iter().any(|column| are_paired(name, column))
        })
        .collect();
    let mut without_field = Vec::new();
    let mut unreadable = Vec::new();
    for column in &table.columns {
        if column.fallback == ColumnFallback::Computed
            || outline.values.iter().any(|(name, _)| *name == column.name)
        {
            continue;
        }
        let described = || format!("{} ({})", column.name, column.type_name);
        match fields.iter().find(|(name, _)| are_paired(name, column)) {
            None => without_field.push(described()),
            Some((_, field)) if !can_read(column, field) => unreadable.push(described()),
            Some(_) => {}
        }
    }
    let name = &table.name;
    let listed = |names: &[String]| (!names.is_empty()).then(|| on_one_line(&names.join(", ")));
    let notes = [
        listed(&without_column).map(|names| format!(
            "table {name} has no column for {names}, so its pipeline will wait; add to the table what it \
             lacks, or leave such fields out with remove in the transform"
        )),
        listed(&without_field).map(|names| format!(
            "the events have no field for {names} of table {name}, so the copy gets only defaults there; \
             Debezium leaves out the types that it does not know"
        )),
        listed(&unreadable).map(|names| format!(
            "jetsink cannot replicate {names} of table {name}, so each row with a value there becomes a \
             dead letter; leave such fields out with remove in the transform \
             (docs/guides/replica.md#types-that-differ)"
        )),
    ];
    notes.into_iter().flatten().collect()
}

/// Returns whether the column's type can read the field as Debezium sends it.
fn can_read(column: &ExistingColumn, field: &SampledField) -> bool {
    match SpecialType::of(&column.type_name) {
        Some(SpecialType::Bits) => field.declared != Some(DataType::Bytes),
        Some(SpecialType::Hstore) => !column.type_name.ends_with("[]"),
        Some(SpecialType::Spatial) => false,
        None => true,
    }
}
