//! Notices the fields of a payload that no column of the table reads, and proposes their columns.
//!
//! Keys can be data. So only objects from which a column reads a field are searched, only names
//! that look like those of fields are kept, and no name reaches the log.

use std::borrow::Cow;
use std::collections::BTreeSet;

use jetsink_base::clock::Timestamp;
use jetsink_base::json::Members;
use jetsink_base::value::DataType;
use jetsink_message::expression::{Operand, Outline};
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::{
    RESERVED, is_field_name, is_system_column, numbered, snake_case,
};
use jetsink_message::proposal::shape::{Shape, declared_options};
use jetsink_message::record::{FieldPath, FieldTree, child_path};
use parking_lot::Mutex;

use super::settings::key_within_sink;

/// The most unmapped fields that are remembered.
const MAX_FIELDS: usize = 500;
/// The number of items that are searched if the setting `rows` makes a row of each item of an
/// array.
const MAX_ITEMS: usize = 8;
/// jetsink adds this column to a table that marks its deleted rows.
const DELETED_COLUMN: &str = "deleted";

/// A field that no column reads.
#[derive(Debug)]
struct UnmappedField {
    path: String,
    /// The keys of the path: `buyer` and `name` for `payload.buyer.name`.
    keys: Vec<String>,
    /// A summary of the values seen so far, from which the column's type is proposed.
    shape: Shape,
    /// The type that the schema of a change event gives it.
    declared: Option<DataType>,
}

/// The fields that no column reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldsWithoutColumn {
    /// A proposed TOML line of `columns` for each field, the newest field last. The lines contain
    /// keys of payloads, so they must not be logged.
    pub lines: Vec<String>,
    /// Whether a column stores the whole payload or item, and so these fields too.
    pub are_in_payload: bool,
}

/// Collects the fields without a column. It does nothing for a sink without `columns`.
#[derive(Debug, Default)]
pub struct UnmappedFields {
    payload: FieldTree,
    item: FieldTree,
    columns: BTreeSet<String>,
    stores_payload: bool,
    stores_item: bool,
    /// The unmapped fields, in the order in which they first appeared.
    found: Mutex<Vec<UnmappedField>>,
}

impl UnmappedFields {
    /// Collects the fields that the sink reads. `values` has the key of each setting with its field
    /// paths.
    pub(super) fn new(values: &[(String, Outline)], stores_payload: bool) -> Self {
        let mut fields = Self {
            stores_payload,
            ..Self::default()
        };
        for (key, outline) in values {
            let column = key_within_sink(key)
                .and_then(|key| key.strip_prefix("columns.")?.split('.').next());
            fields.columns.extend(column.map(str::to_owned));
            for read in &outline.reads {
                match &read.operand {
                    Operand::Message(path) => match path.payload_steps() {
                        Some(steps) => fields.payload.add(steps),
                        // An expression can make any use of the whole payload.
                        None if column.is_some() && path.reads_body() && !stores_payload => {
                            fields.payload.add(&[]);
                        }
                        None => {}
                    },
                    Operand::Item(path) => match path.steps() {
                        Some([]) => fields.stores_item = true,
                        Some(steps) => fields.item.add(steps),
                        None => {}
                    },
                }
            }
        }
        if fields.columns.is_empty() || fields.payload.is_whole() {
            return Self::default();
        }
        fields
    }

    /// For columns that each store one of these paths.
    pub fn beside<'a>(paths: impl Iterator<Item = &'a FieldPath>) -> Self {
        let mut fields = Self::default();
        for path in paths.filter(|path| path.reads_body()) {
            fields.payload.add(path.payload_steps().unwrap_or_default());
        }
        fields
    }

    /// The path of the unmapped field at this position, in the order in which they appeared.
    pub fn path_at(&self, position: usize) -> Option<String> {
        Some(self.found.lock().get(position)?.path.clone())
    }

    /// Searches a payload, and the first items of the array that `rows` gives.
    pub fn examine(&self, payload: &str, rows: Option<&str>, stored_at: Timestamp) {
        let mut search = UnmappedFieldSearch {
            found: &mut self.found.lock(),
            stored_at,
        };
        search.object(payload, &self.payload, "payload");
        for item in rows.into_iter().flat_map(Members::of).take(MAX_ITEMS) {
            search.object(item.value, &self.item, "item");
        }
    }

    /// Gives the fields at the top of the payload the types that `type_of` knows for their names.
    pub(super) fn declare(&self, type_of: impl Fn(&str) -> Option<DataType>) {
        for field in self
            .found
            .lock()
            .iter_mut()
            .filter(|field| field.declared.is_none())
        {
            if let [key] = field.keys.as_slice()
                && field.path == child_path("payload", key)
            {
                field.declared = type_of(key);
            }
        }
    }

    pub(super) fn is_off(&self) -> bool {
        !self.payload.is_partial() && !self.item.is_partial()
    }

    /// Leaves out the fields in the list `known`.
    pub(super) fn report(&self, known: &[String]) -> FieldsWithoutColumn {
        let mut taken = self.columns.clone();
        let line = |field: &UnmappedField| {
            let mut name = snake_case(&field.keys.join("_"));
            let options = field
                .declared
                .as_ref()
                .map_or_else(|| field.shape.options(&name), declared_options);
            let is_reserved = RESERVED.contains(&name.as_str())
                || is_system_column(&name)
                || name == DELETED_COLUMN;
            if is_reserved {
                name.insert_str(0, "payload_");
            }
            let name = numbered(name, |name| taken.contains(name));
            let line = ProposedColumn::new(&name, &field.path, options).to_string();
            taken.insert(name);
            line
        };
        let found = self.found.lock();
        let new = found
            .iter()
            .filter(|field| !known.iter().any(|path| overlap(path, &field.path)));
        let are_in_item =
            self.stores_item && new.clone().all(|field| field.path.starts_with("item"));
        FieldsWithoutColumn {
            lines: new.map(line).collect(),
            are_in_payload: self.stores_payload || are_in_item,
        }
    }
}

/// The search of one message.
struct UnmappedFieldSearch<'a> {
    found: &'a mut Vec<UnmappedField>,
    stored_at: Timestamp,
}

impl UnmappedFieldSearch<'_> {
    /// Notes the unmapped fields of the JSON `object`, which has the path `root`.
    fn object(&mut self, object: &str, mapped: &FieldTree, root: &str) {
        mapped.visit_others(object, &mut |keys, value| {
            if keys.last().is_some_and(|key| is_field_name(key)) {
                let path = (keys.iter()).fold(root.to_owned(), |path, key| child_path(&path, key));
                self.note(path, keys, value);
            }
        });
    }

    fn note(&mut self, path: String, keys: &[Cow<'_, str>], value: &str) {
        if let Some(known) = self.found.iter_mut().find(|known| known.path == path) {
            known.shape.add(value, self.stored_at);
        } else if self.found.len() < MAX_FIELDS {
            let mut shape = Shape::default();
            shape.add(value, self.stored_at);
            self.found.push(UnmappedField {
                path,
                keys: keys.iter().map(ToString::to_string).collect(),
                shape,
                declared: None,
            });
        }
    }
}

/// Whether two paths are the same, or one leads into the other.
fn overlap(one: &str, other: &str) -> bool {
    let rest = one.strip_prefix(other).or_else(|| other.strip_prefix(one));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

#[cfg(test)]
mod tests {
    use jetsink_message::expression::RowExpression;

    use super::*;

    fn lines(settings: &[(&str, &str)], payload: &str, rows: Option<&str>) -> Vec<String> {
        let value = |(key, text): &(&str, &str)| {
            let outline = RowExpression::parse(text).unwrap().outline();
            (format!("sink.sqlite.{key}"), outline)
        };
        let stores_payload = settings.iter().any(|(_, text)| *text == "payload");
        let values: Vec<_> = settings.iter().map(value).collect();
        let fields = UnmappedFields::new(&values, stores_payload);
        fields.examine(payload, rows, Timestamp(1_798_240_615_000_000_000));
        fields.report(&[]).lines
    }

    #[test]
    fn each_field_that_no_setting_reads_gets_a_line() {
        let settings = [
            ("columns.id.from", "payload.id"),
            ("columns.buyer", "payload.buyer.name"),
            ("columns.total", "payload.net * 2"),
            ("columns.meta", "payload.meta"),
            ("delete_when", "payload == '' || payload.op == 'd'"),
        ];
        let payload = r#"{"id":1,"net":2,"op":"c","meta":{"a":1},"buyer":{"name":"n","isVip":true},
            "total":2.5,"stream":"s","scores":{"alice":1},"gone":null}"#;
        assert_eq!(
            lines(&settings, payload, None),
            [
                r#"buyer_is_vip = { from = "payload.buyer.isVip", type = "boolean" }"#,
                r#"total_2 = { from = "payload.total", type = "decimal" }"#,
                r#"payload_stream = { from = "payload.stream", type = "text" }"#,
                r#"scores = { from = "payload.scores", type = "json" }"#,
            ]
        );
    }

    #[test]
    fn the_fields_of_items_count_too() {
        let settings = [("rows", "payload.items"), ("columns.sku", "item.sku")];
        let items = r#"[{"sku":"a"},{"sku":"b","count":2}]"#;
        assert_eq!(
            lines(&settings, &format!(r#"{{"items":{items}}}"#), Some(items)),
            [r#"count = { from = "item.count", type = "integer" }"#]
        );
    }

    #[test]
    fn fields_are_listed_beside_the_payload_only_if_other_fields_have_columns() {
        let payload = r#"{"id":1,"new":2}"#;
        let id = ("columns.id", "payload.id");
        assert_eq!(lines(&[id], payload, None).len(), 1);
        let all = ("columns.all", "payload");
        assert_eq!(lines(&[id, all], payload, None).len(), 1);
        assert!(lines(&[all, ("columns.on", "subject")], payload, None).is_empty());
        assert!(lines(&[("table", "payload.id")], payload, None).is_empty());
    }

    #[test]
    fn a_known_field_covers_its_object_and_its_parts_but_no_longer_name() {
        for (found, is_known) in [
            ("payload.buyer", true),
            ("payload.buyer.name.first", true),
            ("payload.buy", false),
            ("payload.buyer.age", false),
        ] {
            assert_eq!(overlap("payload.buyer.name", found), is_known, "{found}");
        }
    }

    #[test]
    fn keys_that_look_like_data_are_not_shown() {
        let payload = r#"{"id":1,"ann@example.org":1,"4711":1,"<b>":1,"DE89370400440532013000":1,
            "c9bf9e57-1685-4c89-bafb-ff5af830be8a":1}"#;
        assert!(lines(&[("columns.id", "payload.id")], payload, None).is_empty());
        for name in ["@timestamp", "größe", "user-agent", "sha256"] {
            assert!(is_field_name(name), "{name}");
        }
    }
}
