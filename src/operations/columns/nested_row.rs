//! Finds events that carry their row in a nested object, as Stripe's do in `data.object`.
//!
//! Such an event has an `id` of its own. Matched by name, that id would become the key, and each
//! event would add a row. The search does not use the sample's tree of fields, because that tree
//! has no fields for a large object.

use std::collections::{BTreeMap, BTreeSet};

use super::misfit::TableMisfit;
use super::proposal::{MAX_DEPTH, MAX_FIELDS};
use crate::base::json;
use crate::base::value::ColumnOptions;
use crate::message::proposal::column::ProposedColumn;
use crate::message::proposal::names::letters_of;
use crate::message::record::child_path;
use crate::sinks::catalog::{ColumnFallback, ExistingColumn, ExistingTable};

/// Keys can be data, so the number of paths needs a limit.
const MAX_OBJECTS: usize = 200;

/// The names of the fields in each nested object, by the object's field path.
#[derive(Default)]
pub(super) struct NestedObjects(BTreeMap<String, BTreeSet<String>>);

impl NestedObjects {
    pub(super) fn add(&mut self, payload: &str) {
        self.add_object(payload, "payload", 0);
    }

    fn add_object(&mut self, object: &str, path: &str, depth: usize) {
        let mut fields = json::fields(object).unwrap_or_default();
        fields.retain(|(name, _)| !name.contains(char::is_control));
        if depth > 0 && (self.0.len() < MAX_OBJECTS || self.0.contains_key(path)) {
            let names = self.0.entry(path.to_owned()).or_default();
            for (name, _) in &fields {
                if names.len() < MAX_FIELDS {
                    names.insert(name.to_string());
                }
            }
        }
        for (name, value) in fields {
            if depth < MAX_DEPTH && value.starts_with('{') {
                self.add_object(value, &child_path(path, &name), depth + 1);
            }
        }
    }

    /// Returns the object that supplies the whole `key` and the most columns, if these are more than
    /// the `top_level` of the payload supplies.
    pub(super) fn row_for(
        &self,
        table: &ExistingTable,
        key: &[String],
        top_level: usize,
    ) -> Option<TableMisfit> {
        let objects = self.0.iter().map(|(path, names)| {
            let columns = table.columns.iter();
            let columns = columns.filter_map(|column| column_from(path, names, column));
            (path, columns.collect::<Vec<_>>())
        });
        let fitting = objects.filter(|(_, columns)| {
            let is_supplied = |name: &String| columns.iter().any(|column| column.name == *name);
            !key.is_empty() && key.iter().all(is_supplied) && columns.len() > top_level
        });
        // Of equal objects the first wins, as `after` does over `before`.
        let (path, columns) = fitting.rev().max_by_key(|(_, columns)| columns.len())?;
        Some(TableMisfit::NestedRow {
            table: table.name.clone(),
            path: path.clone(),
            columns,
        })
    }
}

/// Returns the line that fills the column from the field of its name in the object at `path`.
fn column_from(
    path: &str,
    names: &BTreeSet<String>,
    column: &ExistingColumn,
) -> Option<ProposedColumn> {
    if column.fallback == ColumnFallback::Computed {
        return None;
    }
    let wanted = letters_of(&column.name);
    let in_any_spelling = || names.iter().find(|name| letters_of(name) == wanted);
    let name = names.get(&column.name).or_else(in_any_spelling)?;
    let from = child_path(path, name);
    Some(ProposedColumn::new(
        &column.name,
        &from,
        ColumnOptions::default(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::columns::existing_tests::table;

    fn row(payload: &str, top_level: usize) -> Option<(String, usize)> {
        let mut objects = NestedObjects::default();
        objects.add(payload);
        let table = table("id primary, status, cancel_at");
        let TableMisfit::NestedRow { path, columns, .. } =
            objects.row_for(&table, &table.primary_key, top_level)?
        else {
            panic!("another misfit");
        };
        Some((path, columns.len()))
    }

    #[test]
    fn a_large_object_with_the_key_and_more_columns_is_the_row() {
        let padding: String = (0..50).map(|number| format!(r#""f{number}":1,"#)).collect();
        let event = format!(
            r#"{{"id":"evt","data":{{"object":{{{padding}"id":"sub","status":"a","cancelAt":null}}}}}}"#
        );
        assert_eq!(row(&event, 1), Some(("payload.data.object".to_owned(), 3)));
        let change = r#"{"before":{"id":1,"status":"a"},"after":{"id":1,"status":"b"}}"#;
        assert_eq!(row(change, 0), Some(("payload.after".to_owned(), 2)));
    }

    #[test]
    fn an_object_without_the_key_or_without_more_columns_is_no_row() {
        assert_eq!(
            row(r#"{"id":1,"data":{"status":"a","cancel_at":1}}"#, 1),
            None
        );
        assert_eq!(
            row(r#"{"id":1,"status":"a","buyer":{"id":2,"status":"b"}}"#, 2),
            None
        );
    }
}
