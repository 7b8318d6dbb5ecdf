//! The fields of the sampled messages, and the lines of `columns` for them.

use super::lines::Lines;
use crate::base::clock::Timestamp;
use crate::base::json;
use crate::base::text::counted;
use crate::base::value::DataType;
use crate::message::proposal::shape::Shape;
use crate::message::record::JsonBody;
use crate::sinks::TableOutline;

/// Deeper objects become one JSON column.
const MAX_DEPTH: usize = 3;
/// An inner object with more keys is a map whose keys are data, and becomes one JSON column.
const MAX_INNER_FIELDS: usize = 30;
/// The same for the body itself.
const MAX_FIELDS: usize = 300;

/// What the messages have contained so far.
#[derive(Default)]
pub(super) struct Sample {
    body: Field,
    /// With `rows`: the items of the array.
    item: Field,
    /// Bodies that are text, but not JSON.
    texts: usize,
    /// Bodies that are not UTF-8.
    binaries: usize,
}

/// A field, or the body.
#[derive(Default)]
pub(super) struct Field {
    /// How many messages have a value other than null.
    pub(super) values: usize,
    pub(super) shape: Shape,
    /// The type that a schema in the messages gives it.
    pub(super) declared: Option<DataType>,
    /// The fields within it, in the order in which they first came.
    pub(super) children: Vec<(String, Self)>,
    /// Not every value is an object whose fields can be columns.
    is_leaf: bool,
}

impl Sample {
    /// Adds a message. One without a body, such as a delete of a key-value bucket, says nothing.
    pub(super) fn add(&mut self, body: &[u8], stored_at: Timestamp) {
        match JsonBody::new(body).skipping_byte_order_mark().text() {
            Some(json) => self.body.add(json, stored_at, 0),
            None if body.is_empty() => {}
            None if std::str::from_utf8(body).is_ok() => self.texts += 1,
            None => self.binaries += 1,
        }
    }

    /// Adds the items of an array that is written as JSON.
    pub(super) fn add_items(&mut self, array: &str, stored_at: Timestamp) {
        for item in json::items(array).unwrap_or_default() {
            self.item.add(item, stored_at, 0);
        }
    }

    /// Notes the types that a schema gives the fields of the body. The first schema wins.
    pub(super) fn declare(&mut self, type_of: impl Fn(&str) -> Option<DataType>) {
        for (name, field) in &mut self.body.children {
            field.declared = field.declared.take().or_else(|| type_of(name));
        }
    }

    pub(super) const fn messages(&self) -> usize {
        self.body.values + self.texts + self.binaries
    }

    /// The lines of TOML. `is_bucket`: the stream is a key-value bucket.
    pub(super) fn proposal(&self, table: &TableOutline, is_bucket: bool) -> String {
        let mut lines = Lines::new(table, is_bucket);
        let not_json = self.texts + self.binaries;
        if not_json > self.body.values {
            lines.add_whole_body(if self.binaries > 0 { "bytes" } else { "text" });
            return lines.finish();
        }
        lines.add_fields(&self.body, "payload");
        if self.item.values > 0 {
            lines.add_fields(&self.item, "item");
        }
        let mut text = lines.finish();
        if table.rows.is_some() && self.item.values == 0 {
            text.push_str("# The setting rows gives no item in these messages.\n");
        }
        if not_json > 0 {
            let messages = counted(not_json, "message");
            text.push_str(&format!(
                "# Not JSON, and so a dead letter with these columns: {messages}.\n"
            ));
        }
        text
    }
}

impl Field {
    fn add(&mut self, json: &str, stored_at: Timestamp, depth: usize) {
        if json == "null" {
            return;
        }
        self.values += 1;
        self.shape.add(json, stored_at);
        let limit = if depth == 0 {
            MAX_FIELDS
        } else {
            MAX_INNER_FIELDS
        };
        let Some(fields) = json::fields(json).filter(|_| !self.is_leaf && depth < MAX_DEPTH) else {
            return self.make_leaf();
        };
        for (name, value) in fields {
            if !self.children.iter().any(|(known, _)| *known == name) {
                // A field path is one line.
                if self.children.len() == limit || name.contains(char::is_control) {
                    return self.make_leaf();
                }
                self.children.push((name.to_string(), Self::default()));
            }
            if let Some((_, child)) = self.children.iter_mut().find(|(known, _)| *known == name) {
                child.add(value, stored_at, depth + 1);
            }
        }
    }

    fn make_leaf(&mut self) {
        self.is_leaf = true;
        self.children.clear();
    }
}
