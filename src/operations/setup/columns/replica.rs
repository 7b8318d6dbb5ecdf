//! Compares Debezium's events with the table that is to copy their source, and names each column
//! that the copy will not have as the source has it.

use jetsink_base::text::on_one_line;
use jetsink_base::value::DataType;
use jetsink_message::proposal::names::columns_of_fields;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::{
    ColumnFallback, ExistingColumn, ExistingTable, SpecialType,
};

use super::proposal::{MessageSample, SampledField};

/// Returns a note for each kind of difference. `outline` has the columns that the user has set.
pub(super) fn differences(
    sample: &MessageSample,
    table: &ExistingTable,
    outline: &TableOutline,
) -> Vec<String> {
    let fields = &sample.body.children;
    let names: Vec<_> = fields.iter().map(|(name, _)| name.as_str()).collect();
    let columns: Vec<_> = table
        .columns
        .iter()
        .map(|column| column.name.as_str())
        .collect();
    let pairs: Vec<_> = fields
        .iter()
        .zip(columns_of_fields(&names, &columns))
        .collect();
    let is_read = |field: &str| {
        outline
            .values
            .iter()
            .any(|(_, value)| value.reads(|path| path.enclosing_field() == Some(field)))
    };
    let without_column: Vec<_> = pairs
        .iter()
        .filter(|((name, _), column)| column.is_none() && !is_read(name))
        .map(|((name, _), _)| name.clone())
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
        match pairs
            .iter()
            .find(|(_, paired)| *paired == Some(&column.name))
        {
            None => without_field.push(described()),
            Some(((_, field), _)) if !can_read(column, field) => unreadable.push(described()),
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
             (docs/reference/replica.md#types-that-differ)"
        )),
    ];
    notes.into_iter().flatten().collect()
}

/// Returns whether the column's type can read the field as Debezium sends it.
fn can_read(column: &ExistingColumn, field: &SampledField) -> bool {
    match SpecialType::of(&column.type_name) {
        Some(SpecialType::Bits) => field.declared != Some(DataType::Bytes),
        Some(SpecialType::Hstore) => !column.type_name.ends_with("[]"),
        Some(SpecialType::SparseVector | SpecialType::Spatial) => false,
        None => true,
    }
}
