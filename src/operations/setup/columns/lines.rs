//! Turns the fields of sampled messages into the columns of a new table. Each column gets a unique
//! name and a type, as in `buyer_name = { from = "payload.buyer.name", type = "text" }`.

use std::collections::BTreeSet;

use jetsink_base::text::on_one_line;
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::{
    RESERVED, is_system_column, numbered, snake_case, toml_key,
};
use jetsink_message::proposal::shape::declared_options;
use jetsink_message::record::{FieldPath, child_path};
use jetsink_sinks_contract::TableOutline;

use super::column_lines::ColumnLines;
use super::proposal::SampledField;

/// If the setting `key` has one of these names and no field does, the column reads the part of the
/// message with that name.
const NAMED_PATHS: [&str; 3] = ["subject", "message_id", "kv_key"];

/// Collects the proposed columns.
pub(super) struct NewTableColumns<'a> {
    /// The table settings of the configuration, and the limits of its database.
    table: &'a TableOutline,
    /// Whether the stream is a key-value bucket.
    is_bucket: bool,
    lines: Vec<NewColumn>,
    /// The names that no field gets: those of jetsink's columns, and of the key of a bucket.
    reserved: BTreeSet<String>,
}

/// A column of a new table.
pub(super) struct NewColumn {
    pub(super) column: ProposedColumn,
    /// The column's share of the database's limit on the size of a row.
    width: usize,
    /// Whether a column for the whole body would keep this value too.
    pub(super) is_in_body: bool,
    /// Whether it is a field of the JSON whose type a value or a schema shows.
    pub(super) is_typed_field: bool,
}

/// The JSON value whose fields become columns: `payload`, or `item` if the setting `rows` makes a
/// row of each element of an array.
#[derive(Clone, Copy)]
struct FieldRoot<'a> {
    path: &'a str,
    /// The number of payloads or items in the sample.
    count: usize,
}

impl<'a> NewTableColumns<'a> {
    /// Reserves the names of jetsink's own columns, and adds the key column of a bucket.
    pub(super) fn new(table: &'a TableOutline, is_bucket: bool) -> Self {
        let mut reserved: BTreeSet<_> = RESERVED.map(str::to_owned).into();
        reserved.extend(table.reserved.iter().cloned());
        if table.rows.is_some() {
            reserved.insert("item_index".to_owned());
        }
        if !table.key.is_empty() {
            reserved.insert("deleted".to_owned());
        }
        let mut lines = Self {
            table,
            is_bucket,
            lines: Vec::new(),
            reserved,
        };
        // A bucket's key column must read `kv_key`, even if a field has its name, because a delete
        // has no body.
        let name = match table.key.as_slice() {
            [] => Some("kv_key"),
            [name] if table.rows.is_none() && name != "subject" => Some(name.as_str()),
            _ => None,
        };
        if let Some(name) = name.filter(|name| is_bucket && !lines.reserved.contains(*name)) {
            lines.lines.push(lines.text_line(name, "kv_key"));
            lines.reserved.insert(name.to_owned());
        }
        lines
    }

    /// Adds one column for the whole body, for messages that are not JSON.
    pub(super) fn add_whole_body(&mut self, data_type: DataType) {
        self.lines.push(NewColumn {
            column: self.whole_body(data_type),
            width: 0,
            is_in_body: true,
            is_typed_field: false,
        });
    }

    /// Adds a text column for each header, unless the sink already stores all headers.
    pub(super) fn add_headers(&mut self, headers: &BTreeSet<String>) {
        if self.table.has_builtin("headers") {
            return;
        }
        for header in headers {
            let name = self.unused_name(&snake_case(header), "header");
            self.lines
                .push(self.text_line(&name, &child_path("headers", header)));
        }
    }

    /// Adds a column for the subject, unless a column already stores it.
    fn add_subject(&mut self) {
        let is_read = self
            .lines
            .iter()
            .any(|line| ["subject", "kv_key"].contains(&line.column.from.as_str()));
        if !is_read && !self.table.has_builtin("subject") {
            let name = self.unused_name("subject", "nats");
            self.lines.push(self.text_line(&name, "subject"));
        }
    }

    /// Adds a column for each field within `root`, whose field path is `path`.
    pub(super) fn add_fields(&mut self, root: &SampledField, path: &str) {
        let count = root.values;
        self.add(root, FieldRoot { path, count }, path, "");
    }

    /// Adds a column for the field. An object is flattened into a column for each of its fields.
    fn add(&mut self, field: &SampledField, root: FieldRoot<'_>, path: &str, name: &str) {
        // The array that `rows` splits gets no column, since its items become rows.
        let array = self.table.rows.as_ref().and_then(|rows| rows.as_path());
        if array.is_some_and(|array| FieldPath::parse(path).is_ok_and(|parsed| parsed == *array)) {
            return;
        }
        if field.has_columns_within() {
            for (key, child) in &field.children {
                let name = snake_case(&format!("{name}_{key}"));
                self.add(child, root, &child_path(path, key), &name);
            }
            return;
        }
        let limits = &self.table.limits;
        let declared = field
            .declared
            .clone()
            .map(|declared| limits.lossless(declared, &field.shape));
        let is_key = self.table.key.iter().any(|key| snake_case(key) == name);
        let is_measurement = !is_key && field.shape.is_whole_measurement(name);
        let data_type = match &declared {
            Some(declared) => declared.clone(),
            None if is_measurement => DataType::Float,
            None => limits.type_for(&field.shape),
        };
        let options = match &declared {
            Some(declared) => declared_options(declared),
            None => field.shape.options_with(name, &data_type),
        };
        self.lines.push(NewColumn {
            column: ProposedColumn {
                remark: remark(field, path, root.count, &data_type),
                ..ProposedColumn::new(&self.unused_name(name, root.path), path, options)
            },
            is_in_body: true,
            is_typed_field: path != "payload" && (field.values > 0 || declared.is_some()),
            width: (limits.width_of)(&data_type),
        });
    }

    /// Returns all columns, ignoring the database's limit on the size of a row.
    pub(super) fn into_columns(mut self) -> Vec<NewColumn> {
        self.complete_key();
        self.add_subject();
        self.lines
    }

    /// Returns the columns. Fields that exceed the row size limit are commented out, and one JSON
    /// column then keeps the whole payload.
    pub(super) fn finish(mut self) -> ColumnLines {
        let notes = self.complete_key();
        self.add_subject();
        let is_needed =
            |line: &NewColumn| !line.is_in_body || self.table.key.contains(&line.column.name);
        let limits = &self.table.limits;
        let needed = self.lines.iter().filter(|line| is_needed(line));
        let mut width =
            (limits.width_of)(&DataType::Json) + needed.map(|line| line.width).sum::<usize>();
        let mut columns = ColumnLines::default();
        let mut left_out = ColumnLines::default();
        for line in &self.lines {
            width += if is_needed(line) { 0 } else { line.width };
            if is_needed(line) || width <= limits.row_width {
                columns.add(line.column.clone());
            } else {
                left_out.add_disabled(line.column.clone());
            }
        }
        if !left_out.lines().is_empty() {
            columns.add(self.whole_body(DataType::Json));
            columns.add_comment(
                "These fields are too many for a row of this database, so the line above keeps the whole payload.",
            );
            columns.append(left_out);
        }
        columns.append(notes);
        columns
    }

    /// Adds the columns that the setting `key` names and no field has supplied. Returns a
    /// comment for each key column whose value cannot be guessed.
    fn complete_key(&mut self) -> ColumnLines {
        let mut notes = ColumnLines::default();
        let mut bucket_key = (self.is_bucket && self.table.key.len() > 1).then_some("kv_key");
        for name in &self.table.key {
            if self.reserved.contains(name) || self.has_column(name) {
                continue;
            }
            let named = NAMED_PATHS.into_iter().find(|path| path == name);
            match named.or_else(|| bucket_key.take()) {
                Some(path) => self.lines.insert(0, self.text_line(name, path)),
                None => notes.add_comment(format!(
                    "No field has the name {} of the setting key: add that column, or rename one.",
                    toml_key(name)
                )),
            }
        }
        notes
    }

    fn whole_body(&self, data_type: DataType) -> ProposedColumn {
        let options = ColumnOptions::default().with_type(Some(data_type));
        ProposedColumn::new(&self.unused_name("body", "payload"), "payload", options)
    }

    fn text_line(&self, name: &str, path: &str) -> NewColumn {
        let options = ColumnOptions::default().with_type(Some(DataType::Text));
        NewColumn {
            column: ProposedColumn::new(name, path, options),
            is_in_body: false,
            is_typed_field: false,
            width: (self.table.limits.width_of)(&DataType::Text),
        }
    }

    fn has_column(&self, name: &str) -> bool {
        self.lines.iter().any(|line| line.column.name == name)
    }

    /// Returns a unique column name for `name`, which is in snake case. It prefers the spelling in
    /// the setting `key`, and resolves a collision with the prefix `root` or with a number.
    pub(super) fn unused_name(&self, name: &str, root: &str) -> String {
        let is_body = root == "payload";
        let in_key = |name: &str| {
            let key = self.table.key.iter().find(|key| snake_case(key) == name);
            key.map_or_else(|| name.to_owned(), Clone::clone)
        };
        let preferred = in_key(name);
        let is_taken = self.reserved.contains(&preferred)
            || (!is_body && self.has_column(&preferred))
            || (is_system_column(&preferred) && !self.table.key.contains(&preferred));
        let base = match name {
            "" if is_body => "value".to_owned(),
            "" => root.to_owned(),
            _ if is_taken => in_key(&format!("{root}_{name}")),
            _ => preferred,
        };
        numbered(base, |name| {
            self.has_column(name) || self.reserved.contains(name)
        })
    }
}

/// Returns the remark for a field's column, such as `in 3 of 10`. `count` is the number of payloads
/// or items in the sample.
fn remark(field: &SampledField, path: &str, count: usize, data_type: &DataType) -> Option<String> {
    let of_type = field
        .shape
        .remark()
        .filter(|_| *data_type != DataType::Float);
    let doubt = missing_zone(field, path, count).or_else(|| of_type.map(str::to_owned));
    let doubt = doubt.filter(|_| field.declared.is_none());
    match (field.values, doubt) {
        (0, _) => Some("always null".to_owned()),
        (values, Some(doubt)) if values < count => Some(format!("in {values} of {count}; {doubt}")),
        (values, None) if values < count => Some(format!("in {values} of {count}")),
        (_, doubt) => doubt,
    }
}

/// Returns the remark for times without a zone, with the expression that gives them one.
fn missing_zone(field: &SampledField, path: &str, count: usize) -> Option<String> {
    let format = field.shape.local_time_format()?;
    let mut value = format!("timestamp({path}, \"{format}\", \"Europe/Berlin\")");
    // Unlike a bare path, a call fails for a missing value.
    if field.values < count || field.shape.has_empty_strings() {
        value = format!("coalesce({path}, \"\") == \"\" ? null : {value}");
    }
    Some(on_one_line(&format!(
        "has no time zone: for a local time, use {value} with your zone"
    )))
}
