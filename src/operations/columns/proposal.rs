//! The fields of the sampled messages, and the lines of `columns` for them.

use std::collections::BTreeSet;

use crate::base::clock::Timestamp;
use crate::base::json;
use crate::base::text::counted;
use crate::message::record::{JsonBody, child_path};
use crate::message::shape::Shape;

/// Deeper objects become one JSON column.
const MAX_DEPTH: usize = 3;
/// An inner object with more keys is a map whose keys are data, and becomes one JSON column.
const MAX_INNER_FIELDS: usize = 30;
/// The same for the body itself.
const MAX_FIELDS: usize = 300;
/// PostgreSQL cuts names at 63 bytes. This leaves room for a number.
const MAX_NAME_BYTES: usize = 56;
/// The columns that jetsink adds.
const RESERVED: [&str; 5] = [
    "stream",
    "stream_sequence",
    "timestamp",
    "stream_created",
    "jetsink_version",
];

/// What the messages have contained so far.
#[derive(Default)]
pub(super) struct Sample {
    body: Field,
    /// Bodies that are text, but not JSON.
    texts: usize,
    /// Bodies that are not UTF-8.
    binaries: usize,
}

/// A field, or the body.
#[derive(Default)]
struct Field {
    /// How many messages have a value other than null.
    values: usize,
    shape: Shape,
    /// The fields within it, in the order in which they first came.
    children: Vec<(String, Self)>,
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

    pub(super) const fn messages(&self) -> usize {
        self.body.values + self.texts + self.binaries
    }

    /// The lines of TOML.
    pub(super) fn proposal(&self) -> String {
        let not_json = self.texts + self.binaries;
        if not_json > self.body.values {
            let data_type = if self.binaries > 0 { "bytes" } else { "text" };
            return format!(
                "subject = \"subject\"\nbody = {{ from = \"payload\", type = \"{data_type}\" }}\n"
            );
        }
        let mut lines = Lines {
            text: String::new(),
            taken: RESERVED.map(str::to_owned).into(),
            messages: self.body.values,
        };
        lines.add(&self.body, "payload", "");
        if not_json > 0 {
            let messages = counted(not_json, "message");
            lines.text.push_str(&format!(
                "# Not JSON, and so a dead letter with these columns: {messages}.\n"
            ));
        }
        lines.text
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

/// The proposal while it is written.
struct Lines {
    text: String,
    /// The names of the columns so far.
    taken: BTreeSet<String>,
    messages: usize,
}

impl Lines {
    fn add(&mut self, field: &Field, path: &str, name: &str) {
        for (key, child) in &field.children {
            self.add(
                child,
                &child_path(path, key),
                &snake_case(&format!("{name}_{key}")),
            );
        }
        if !field.children.is_empty() {
            return;
        }
        let column = self.unused_name(name);
        let from = toml::Value::from(path);
        let options = field.shape.options(name);
        let note = match field.values {
            0 => "  # always null".to_owned(),
            values if values < self.messages => format!("  # in {values} of {}", self.messages),
            _ => String::new(),
        };
        self.text.push_str(&format!(
            "{column} = {{ from = {from}, {options} }}{note}\n"
        ));
    }

    fn unused_name(&mut self, name: &str) -> String {
        let mut base = match name {
            "" => "value".to_owned(),
            _ if RESERVED.contains(&name) => format!("payload_{name}"),
            _ => name.to_owned(),
        };
        base.truncate(MAX_NAME_BYTES);
        let mut name = base.clone();
        let mut number = 1;
        while !self.taken.insert(name.clone()) {
            number += 1;
            name = format!("{base}_{number}");
        }
        name
    }
}

/// `placedAt` and `Placed-At` as `placed_at`, in ASCII: a bare key of TOML, and a usual name in SQL.
fn snake_case(name: &str) -> String {
    let mut words = String::new();
    let mut previous = '_';
    for sign in name.chars() {
        if sign.is_ascii_uppercase() && (previous.is_ascii_lowercase() || previous.is_ascii_digit())
        {
            words.push('_');
        }
        words.push(sign.to_ascii_lowercase());
        previous = sign;
    }
    let words = words.split(|sign: char| !sign.is_ascii_alphanumeric());
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("_")
}
