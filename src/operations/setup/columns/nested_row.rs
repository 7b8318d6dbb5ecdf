//! Finds events that carry their row in a nested object, as Stripe's do in `data.object`.
//!
//! Such an event has an `id` of its own. Matched by name, that id would become the key, and each
//! event would add a row. The search does not use the sample's tree of fields, because that tree
//! has no fields for a large object.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jetsink_base::json;
use jetsink_base::value::ColumnOptions;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::letters_of;
use jetsink_message::record::child_path;
use jetsink_sinks_contract::sql::catalog::{ColumnFallback, ExistingColumn, ExistingTable};

use super::misfit::NestedRow;
use super::proposal::{MAX_DEPTH, MAX_FIELDS};

/// Keys can be data, so the number of paths needs a limit.
const MAX_OBJECTS: usize = 200;
const MAX_ADVISED: usize = 3;

/// The nested objects, by their field paths.
#[derive(Default)]
pub(super) struct NestedObjects(BTreeMap<String, NestedObject>);

#[derive(Default)]
struct NestedObject {
    /// The keys that lead to it from the payload.
    keys: Vec<String>,
    /// The name of each field, and how many messages have a value there.
    fields: BTreeMap<String, usize>,
}

impl NestedObjects {
    pub(super) fn add(&mut self, payload: &str) {
        self.add_object(payload, "payload", &[]);
    }

    fn add_object(&mut self, object: &str, path: &str, keys: &[String]) {
        let mut fields = json::fields(object).unwrap_or_default();
        fields.retain(|(name, _)| !name.contains(char::is_control));
        if !keys.is_empty() && (self.0.len() < MAX_OBJECTS || self.0.contains_key(path)) {
            let known = self.0.entry(path.to_owned()).or_default();
            keys.clone_into(&mut known.keys);
            for (name, value) in &fields {
                if known.fields.len() < MAX_FIELDS || known.fields.contains_key(&**name) {
                    *known.fields.entry(name.to_string()).or_default() +=
                        usize::from(*value != "null");
                }
            }
        }
        for (name, value) in fields {
            if keys.len() < MAX_DEPTH && value.starts_with('{') {
                let keys = [keys, &[name.to_string()]].concat();
                self.add_object(value, &child_path(path, &name), &keys);
            }
        }
    }

    /// Returns the objects that supply the whole `key`, and more columns than the `top_level` of the
    /// payload does. The object with the most values comes first.
    pub(super) fn rows_for(
        &self,
        table: &ExistingTable,
        key: &[String],
        top_level: usize,
    ) -> Vec<NestedRow> {
        let columns = || {
            table
                .columns
                .iter()
                .filter(|column| column.fallback != ColumnFallback::Computed)
        };
        let mut rows = Vec::new();
        for (path, object) in &self.0 {
            let counts: Vec<_> = columns()
                .filter_map(|column| object.field(&column.name))
                .map(|(_, count)| count)
                .collect();
            let of_key: Option<Vec<_>> =
                key.iter().map(|name| Some(object.field(name)?.1)).collect();
            let messages = of_key.and_then(|counts| counts.into_iter().min());
            let Some(messages) = messages.filter(|_| counts.len() > top_level) else {
                continue;
            };
            let row = NestedRow {
                path: path.clone(),
                messages,
                columns: columns()
                    .filter_map(|column| self.column_from(path, object, column))
                    .collect(),
            };
            rows.push((counts.iter().sum::<usize>(), row));
        }
        // Of equal objects the first stays first, as `after` does before `before`.
        rows.sort_by_key(|(values, _)| Reverse(*values));
        rows.into_iter()
            .take(MAX_ADVISED)
            .map(|(_, row)| row)
            .collect()
    }

    /// Returns the line that fills the column from the object at `path`: from the field of its name,
    /// or else from a deeper field, as `assignee_login` from `assignee.login`.
    fn column_from(
        &self,
        path: &str,
        object: &NestedObject,
        column: &ExistingColumn,
    ) -> Option<ProposedColumn> {
        let wanted = letters_of(&column.name);
        let deeper = |(path, inner): (&String, &NestedObject)| {
            let keys = inner.keys.strip_prefix(object.keys.as_slice())?;
            let (name, _) = inner.field(wanted.strip_prefix(&letters_of(&keys.concat()))?)?;
            Some(child_path(path, name))
        };
        let own = object
            .field(&column.name)
            .map(|(name, _)| child_path(path, name));
        let from = own.or_else(|| self.0.iter().find_map(deeper))?;
        Some(ProposedColumn::new(
            &column.name,
            &from,
            ColumnOptions::default(),
        ))
    }
}

impl NestedObject {
    /// Returns the field that is named like the column, and its number of values.
    fn field(&self, column: &str) -> Option<(&str, usize)> {
        let wanted = letters_of(column);
        let in_any_spelling = || {
            self.fields
                .iter()
                .find(|(name, _)| letters_of(name) == wanted)
        };
        let (name, values) = self.fields.get_key_value(column).or_else(in_any_spelling)?;
        Some((name, *values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::columns::existing_tests::table;

    fn row(payload: &str, top_level: usize) -> Option<(String, usize)> {
        let mut objects = NestedObjects::default();
        objects.add(payload);
        let table = table("id primary, status, cancel_at");
        let rows = objects.rows_for(&table, &table.primary_key, top_level);
        rows.first()
            .map(|row| (row.path.clone(), row.columns.len()))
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

    #[test]
    fn the_objects_come_in_the_order_of_their_values_and_supply_deeper_fields() {
        let mut objects = NestedObjects::default();
        let issue = r#"{"id":1,"title":"a","assignee":{"login":"b"}}"#;
        objects.add(&format!(
            r#"{{"issue":{issue},"assignee":{{"login":"c"}},"sender":{{"id":2}}}}"#
        ));
        objects.add(&format!(
            r#"{{"issue":{issue},"changes":{{"new_issue":{issue}}}}}"#
        ));
        let table = table("id primary, title, assignee_login");
        let rows = objects.rows_for(&table, &table.primary_key, 1);
        let found = Vec::from_iter(rows.iter().map(|row| (row.path.as_str(), row.messages)));
        assert_eq!(
            found,
            [("payload.issue", 2), ("payload.changes.new_issue", 1)]
        );
        assert_eq!(rows[0].columns[2].from, "payload.issue.assignee.login");
    }
}
