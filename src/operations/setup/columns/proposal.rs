//! Merges the JSON of sampled messages into one tree of fields with their types. The columns of a
//! table are proposed from this tree.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_base::text::counted;
use jetsink_base::value::{ColumnOptions, DataType, Digits};
use jetsink_message::expression::RowExpression;
use jetsink_message::proposal::declared::Declared;
use jetsink_message::proposal::names::is_field_name;
use jetsink_message::proposal::shape::{Shape, declared_options};
use jetsink_message::record::{FieldPath, JsonBody, PathStep, Record, child_path};
use jetsink_sinks_contract::TableOutline;

use super::column_lines::ColumnLines;
use super::lines::NewTableColumns;
use super::nested_row::NestedObjects;
use super::strays::Strays;

/// Deeper objects become one JSON column.
pub(super) const MAX_DEPTH: usize = 3;
/// An inner object with more keys is a map whose keys are data, and becomes one JSON column.
const MAX_INNER_FIELDS: usize = 30;
/// A body with more top-level fields becomes one JSON column.
pub(super) const MAX_FIELDS: usize = 300;
/// The columns of more headers would leave too little of a row for the fields.
const MAX_HEADERS: usize = 50;
/// The digits of a decimal that every sink supports.
const PORTABLE_PRECISION: u8 = 38;
/// The name of each compression in `decode`, and how its output begins.
const COMPRESSIONS: [(&str, &[u8]); 2] =
    [("gzip", &[0x1f, 0x8b]), ("zstd", &[0x28, 0xb5, 0x2f, 0xfd])];

/// The fields and headers that the sampled messages contain.
#[derive(Default)]
pub(super) struct MessageSample {
    pub(super) body: SampledField,
    /// The merged items of the array that the setting `rows` splits into rows. Without that
    /// setting, they are the items of the bodies that are arrays.
    pub(super) item: SampledField,
    /// The number of arrays that were merged into `item`.
    arrays: usize,
    headers: BTreeSet<String>,
    has_more_headers: bool,
    /// How many messages have a `Nats-Msg-Id`.
    pub(super) message_ids: usize,
    /// Whether the bodies are rows that the transform has taken from Debezium's events.
    pub(super) has_changes: bool,
    /// Bodies that are text, but not JSON.
    texts: usize,
    /// Bodies that are not UTF-8.
    binaries: usize,
    /// Those of the texts that have control characters, as small messages of Protobuf do.
    unprintable: usize,
    /// How many of the binary bodies have each compression.
    compressed: BTreeMap<&'static str, usize>,
    strays: Strays,
    pub(super) nested_objects: NestedObjects,
    /// The results of the expressions that the user has written.
    pub(super) results: Vec<(RowExpression, SampledField)>,
}

/// The values that were seen at one JSON path. The body is the root field.
#[derive(Clone, Default)]
pub(super) struct SampledField {
    /// How many messages have a value other than null.
    pub(super) values: usize,
    /// The kinds of values seen, from which a type is inferred.
    pub(super) shape: Shape,
    /// The type that a schema declares. It overrides the inferred type.
    pub(super) declared: Option<DataType>,
    /// The stream sequence of the newest message whose schema declared a type.
    declared_at: u64,
    /// The fields within it, in the order in which they first came.
    pub(super) children: Vec<(String, Self)>,
    /// Whether the field gets one column, because some value was not an object that can be
    /// flattened.
    is_leaf: bool,
    /// Whether that is because of [`MAX_FIELDS`] or [`MAX_INNER_FIELDS`].
    pub(super) has_too_many_fields: bool,
}

impl MessageSample {
    /// Adds the body of a record, and notes whether it is a stray.
    pub(super) fn add_record(&mut self, record: &Record) {
        self.strays.add(record, &self.body);
        self.add(&record.payload, record.stored_at);
    }

    /// Leaves rare strays out of the fields, and returns a note about any strays. Call it after the
    /// last message.
    pub(super) fn set_strays_aside(&mut self, is_bucket: bool) -> Option<String> {
        let strays = self.strays.set_aside(&mut self.body, is_bucket)?;
        let consequence = if self.body.has_columns_within() && !self.keeps_whole_body(is_bucket) {
            "the columns are for the other payloads"
        } else {
            "so the fields of the other payloads get no columns"
        };
        Some(format!("{strays}; {consequence}"))
    }

    /// Adds the body of a message. An empty body, as in a delete of a key-value bucket, is ignored.
    pub(super) fn add(&mut self, body: &[u8], stored_at: Timestamp) {
        match JsonBody::new(body).skipping_byte_order_mark().text() {
            Some(json) => self.body.add(json, stored_at, 0),
            None if body.is_empty() => {}
            None if std::str::from_utf8(body).is_ok() => {
                self.texts += 1;
                // Logs can have white space, and the escape of colours.
                let is_unprintable =
                    |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
                self.unprintable += usize::from(body.iter().any(is_unprintable));
            }
            None => {
                self.binaries += 1;
                if let Some((name, _)) = COMPRESSIONS
                    .iter()
                    .find(|(_, start)| body.starts_with(start))
                {
                    *self.compressed.entry(name).or_default() += 1;
                }
            }
        }
    }

    /// Returns a note if payloads are compressed or binary, so that no column can read their fields.
    pub(super) fn decoding_note(&self) -> Option<String> {
        if let Some((name, count)) = self.compressed.iter().next() {
            return Some(format!(
                "{name} hides the fields of {}; to read them, give a transform rule decode = [\"{name}\"], as with \
                 --set 'transform.rules=[{{ decode = [\"{name}\"] }}]'",
                counted(*count, "payload")
            ));
        }
        (self.binaries + self.unprintable > self.body.values).then(|| {
            "the payloads are binary, so their fields get no columns; for Protobuf, MessagePack or CBOR, give a \
             transform rule decode, as with --set 'transform.rules=[{ decode = [\"msgpack\"] }]'. To see what Protobuf \
             needs, run: jetsink settings protobuf"
                .to_owned()
        })
    }

    /// Returns the values of an expression in [`results`](Self::results), with the type that a
    /// schema declares for its field.
    pub(super) fn result_of(&self, value: &RowExpression) -> SampledField {
        let result = self.results.iter().find(|(known, _)| known == value);
        let steps = value.as_path().and_then(FieldPath::payload_steps);
        let in_body = steps.and_then(|steps| self.body.at(steps));
        SampledField {
            declared: in_body.and_then(|field| field.declared.clone()),
            ..result.map(|(_, field)| field.clone()).unwrap_or_default()
        }
    }

    /// Returns how many bodies are not JSON.
    pub(super) const fn not_json(&self) -> usize {
        self.texts + self.binaries
    }

    /// Adds the items of an array that is written as JSON.
    pub(super) fn add_items(&mut self, array: &str, stored_at: Timestamp) {
        let items = json::items(array);
        self.arrays += usize::from(items.is_some());
        for item in items.unwrap_or_default() {
            self.item.add(item, stored_at, 0);
        }
    }

    pub(super) fn add_header(&mut self, name: &str) {
        if self.headers.len() < MAX_HEADERS {
            self.headers.insert(name.to_owned());
        }
        self.has_more_headers |= !self.headers.contains(name);
    }

    /// Applies the field types from the schema that the message at `sequence` carries. Messages are
    /// not sampled in order, so the sequence decides which schema is the newest and wins.
    pub(super) fn declare(&mut self, sequence: u64, type_of: impl Fn(&str) -> Option<DataType>) {
        let bodies = std::iter::once(&mut self.body).chain(&mut self.strays.fields_of_objects);
        for (name, field) in bodies.flat_map(|body| &mut body.children) {
            let Some(declared) = type_of(name) else {
                continue;
            };
            field.declared = Some(match field.declared.take() {
                Some(known) if sequence < field.declared_at => widened(known, &declared),
                Some(known) => widened(declared, &known),
                None => declared,
            });
            field.declared_at = field.declared_at.max(sequence);
        }
    }

    /// Lets a schema decide the fields and types of the body. Call it after the last message.
    pub(super) fn declare_body(&mut self, declared: Declared) {
        self.body.declare(declared, MAX_FIELDS);
    }

    /// Lets a schema decide the fields and types of the array items.
    pub(super) fn declare_item(&mut self, declared: Declared) {
        self.item.declare(declared, MAX_FIELDS);
    }

    /// Returns the paths for the setting `known_fields`.
    pub(super) fn known_fields(&self) -> Vec<String> {
        let mut paths = self.body.paths_within("payload");
        paths.extend(self.item.paths_within("item"));
        paths
    }

    /// Whether any body has this top-level field.
    pub(super) fn has_field(&self, name: &str) -> bool {
        self.body.children.iter().any(|(field, _)| field == name)
    }

    /// Whether each body is an array of objects.
    pub(super) fn has_only_batches(&self) -> bool {
        self.arrays == self.messages() && self.item.has_columns_within()
    }

    pub(super) const fn messages(&self) -> usize {
        self.body.values + self.texts + self.binaries
    }

    /// Whether the body gets one column. The keys of a bucket often have values of different kinds,
    /// and its table must have them all.
    const fn keeps_whole_body(&self, is_bucket: bool) -> bool {
        let not_json = self.not_json();
        not_json > self.body.values || (is_bucket && not_json > 0)
    }

    fn has_items(&self) -> bool {
        self.item.values > 0 || self.item.declared.is_some() || self.item.has_columns_within()
    }

    /// Returns the columns for a new table. `is_bucket` says that the stream is a key-value bucket.
    pub(super) fn lines<'a>(
        &self,
        table: &'a TableOutline,
        is_bucket: bool,
    ) -> NewTableColumns<'a> {
        let mut lines = NewTableColumns::new(table, is_bucket);
        if self.keeps_whole_body(is_bucket) {
            lines.add_whole_body(if self.binaries > 0 {
                DataType::Bytes
            } else {
                DataType::Text
            });
        } else {
            lines.add_fields(&self.body, "payload");
            if table.rows.is_some() && self.has_items() {
                lines.add_fields(&self.item, "item");
            }
        }
        lines.add_headers(&self.headers);
        lines
    }

    /// Returns the columns for a new table, with comments about what they would not store.
    pub(super) fn proposal(&self, table: &TableOutline, is_bucket: bool) -> ColumnLines {
        let mut lines = self.lines(table, is_bucket).finish();
        if self.has_more_headers {
            lines.add_comment(
                "Further headers have no column. headers = \"headers\" keeps them in one.",
            );
        }
        if self.keeps_whole_body(is_bucket) {
            return lines;
        }
        if table.rows.is_some() && !self.has_items() {
            lines.add_comment("The setting rows gives no item in these messages.");
        }
        let not_json = self.not_json();
        if not_json > 0 {
            let messages = counted(not_json, "message");
            lines.add_comment(format!(
                "{messages} without valid JSON would be dead-lettered with these columns."
            ));
        }
        lines
    }
}

/// Returns the newer type. A decimal is widened to hold the older type's values too, if possible.
fn widened(newer: DataType, older: &DataType) -> DataType {
    let (DataType::Decimal(Some(new)), DataType::Decimal(Some(old))) = (&newer, older) else {
        return newer;
    };
    let integer_digits = |digits: &Digits| digits.precision.saturating_sub(digits.scale);
    let scale = new.scale.max(old.scale);
    let limit = new.precision.max(PORTABLE_PRECISION);
    let precision = integer_digits(new)
        .max(integer_digits(old))
        .saturating_add(scale);
    if precision > limit {
        return newer;
    }
    DataType::Decimal(Some(Digits { precision, scale }))
}

impl SampledField {
    /// Whether the field is an object whose fields get their own columns. An object that represents
    /// a time, as PHP writes it, stays one column.
    pub(super) fn has_columns_within(&self) -> bool {
        self.declared.is_none()
            && !self.children.is_empty()
            && self.shape.data_type() != DataType::Timestamp
    }

    /// Returns the paths of the innermost fields. Keys that look like data are left out, and so is a
    /// field that was always null, since it can be an object with fields for other columns.
    fn paths_within(&self, path: &str) -> Vec<String> {
        let mut paths = Vec::new();
        let is_seen = |field: &Self| {
            field.values > 0 || field.declared.is_some() || !field.children.is_empty()
        };
        let children = self.children.iter();
        for (name, child) in children.filter(|(name, child)| is_field_name(name) && is_seen(child))
        {
            let path = child_path(path, name);
            match child.paths_within(&path) {
                inner if inner.is_empty() => paths.push(path),
                inner => paths.extend(inner),
            }
        }
        paths
    }

    fn at(&self, steps: &[PathStep]) -> Option<&Self> {
        steps.iter().try_fold(self, |parent, step| {
            let mut children = parent.children.iter();
            let child =
                children.find(|(name, _)| matches!(step, PathStep::Field(key) if key == name));
            child.map(|(_, child)| child)
        })
    }

    /// Whether some messages have a value within this field, and others do not.
    pub(super) fn has_optional_fields(&self) -> bool {
        let mut children = self.children.iter();
        children.any(|(_, child)| child.values < self.values || child.has_optional_fields())
    }

    /// Returns the options for storing this field in the text column `name`. Only types that
    /// jetsink reformats, such as timestamps, need options.
    pub(super) fn options_in_text(&self, name: &str) -> Option<ColumnOptions> {
        let data_type = self
            .declared
            .clone()
            .unwrap_or_else(|| self.shape.data_type());
        let is_respelled = matches!(
            data_type,
            DataType::Timestamp | DataType::Uuid | DataType::Json
        );
        match &self.declared {
            Some(declared) => {
                (is_respelled || *declared == DataType::Bytes).then(|| declared_options(declared))
            }
            None => {
                (is_respelled || self.shape.unit(name).is_some()).then(|| self.shape.options(name))
            }
        }
    }

    /// Merges one JSON value into the field and, recursively, into its children.
    pub(super) fn add(&mut self, json: &str, stored_at: Timestamp, depth: usize) {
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
        if self.is_leaf || depth >= MAX_DEPTH {
            return self.make_leaf();
        }
        let Some(fields) = json::fields(json) else {
            return self.make_leaf();
        };
        for (name, value) in fields {
            if !self.children.iter().any(|(known, _)| *known == name) {
                // A field path cannot contain a control character, such as a line break.
                self.has_too_many_fields = self.children.len() == limit;
                if self.has_too_many_fields || name.contains(char::is_control) {
                    return self.make_leaf();
                }
                self.children.push((name.to_string(), Self::default()));
            }
            if let Some((_, child)) = self.children.iter_mut().find(|(known, _)| *known == name) {
                child.add(value, stored_at, depth + 1);
            }
        }
    }

    /// Applies a schema's type. An object with more than `max_fields` fields becomes JSON.
    fn declare(&mut self, declared: Declared, max_fields: usize) {
        let data_type = match declared {
            Declared::Object(fields) if !self.is_leaf && fields.len() <= max_fields => {
                return self.declare_fields(fields);
            }
            Declared::Object(fields) => {
                self.has_too_many_fields |= fields.len() > max_fields;
                DataType::Json
            }
            Declared::Value(data_type) => data_type,
        };
        // The schemas of two rules can disagree.
        let differs = self
            .declared
            .as_ref()
            .is_some_and(|known| *known != data_type);
        self.declared = Some(if differs { DataType::Json } else { data_type });
        self.make_leaf();
    }

    fn declare_fields(&mut self, fields: Vec<(String, Declared)>) {
        for (name, declared) in fields {
            if !self.children.iter().any(|(known, _)| *known == name) {
                self.children.push((name.clone(), Self::default()));
            }
            if let Some((_, child)) = self.children.iter_mut().find(|(known, _)| *known == name) {
                child.declare(declared, MAX_INNER_FIELDS);
            }
        }
    }

    fn make_leaf(&mut self) {
        self.is_leaf = true;
        self.children.clear();
    }
}
