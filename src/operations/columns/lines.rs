//! Names the proposed columns, and writes their lines of TOML.

use std::collections::BTreeSet;

use super::proposal::Field;
use crate::base::value::DataType;
use crate::message::proposal::names::{RESERVED, numbered, snake_case, toml_key};
use crate::message::proposal::shape::{MAX_DECIMAL_PLACES, declared_options};
use crate::message::record::{FieldPath, child_path};
use crate::sinks::TableOutline;

/// Field paths that give a column of the key their own name.
const NAMED_PATHS: [&str; 3] = ["subject", "message_id", "kv_key"];

/// The proposal while it is written.
pub(super) struct Lines<'a> {
    table: &'a TableOutline,
    is_bucket: bool,
    lines: Vec<Line>,
    /// The names that no field gets: those of jetsink's columns, and of the key of a bucket.
    reserved: BTreeSet<String>,
}

struct Line {
    name: String,
    /// What follows the equals sign.
    value: String,
    /// How much of a row the column takes.
    width: usize,
}

/// The body or an item.
#[derive(Clone, Copy)]
struct Root<'a> {
    path: &'a str,
    /// How many of them the sample has.
    count: usize,
}

impl<'a> Lines<'a> {
    pub(super) fn new(table: &'a TableOutline, is_bucket: bool) -> Self {
        let mut reserved: BTreeSet<_> = RESERVED.map(str::to_owned).into();
        reserved.extend(table.reserved.iter().cloned());
        reserved.extend(table.rows.as_ref().map(|_| "item_index".to_owned()));
        reserved.extend(table.key.first().map(|_| "deleted".to_owned()));
        let mut lines = Self {
            table,
            is_bucket,
            lines: Vec::new(),
            reserved,
        };
        // A delete has no body, so the key must not come from a field of the same name.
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

    /// The columns for bodies that are not JSON.
    pub(super) fn add_whole_body(&mut self, data_type: &str) {
        for (name, value) in [
            ("subject", "\"subject\"".to_owned()),
            (
                "body",
                format!("{{ from = \"payload\", type = \"{data_type}\" }}"),
            ),
        ] {
            // The sink has this column already.
            if self.reserved.contains(name) {
                continue;
            }
            self.lines.push(Line {
                name: self.unused_name(name, "payload"),
                value,
                width: 0,
            });
        }
    }

    /// A column for each field within `root`, whose field path is `path`.
    pub(super) fn add_fields(&mut self, root: &Field, path: &str) {
        let count = root.values;
        self.add(root, Root { path, count }, path, "");
    }

    fn add(&mut self, field: &Field, root: Root<'_>, path: &str, name: &str) {
        let array = self.table.rows.as_ref().and_then(|rows| rows.as_path());
        if array.is_some_and(|array| FieldPath::parse(path).is_ok_and(|parsed| parsed == *array)) {
            return;
        }
        if field.declared.is_none() && !field.children.is_empty() {
            for (key, child) in &field.children {
                let name = snake_case(&format!("{name}_{key}"));
                self.add(child, root, &child_path(path, key), &name);
            }
            return;
        }
        let limits = &self.table.limits;
        let data_type = field.declared.clone();
        let data_type = data_type.unwrap_or_else(|| field.shape.data_type());
        let options = match (
            &field.declared,
            limits.sized(&data_type, MAX_DECIMAL_PLACES),
        ) {
            (Some(declared), _) => declared_options(declared),
            (None, Some(sized)) => field.shape.options_with(name, &sized),
            (None, None) => field.shape.options(name),
        };
        let note = match field.values {
            0 => "  # always null".to_owned(),
            values if values < root.count => format!("  # in {values} of {}", root.count),
            _ => String::new(),
        };
        self.lines.push(Line {
            name: self.unused_name(name, root.path),
            value: format!("{{ from = {}, {options} }}{note}", toml::Value::from(path)),
            width: (limits.width_of)(&data_type),
        });
    }

    /// The text of all lines.
    pub(super) fn finish(mut self) -> String {
        let notes = self.complete_key();
        let is_key = |line: &Line| self.table.key.contains(&line.name);
        let limits = &self.table.limits;
        let keys = self.lines.iter().filter(|line| is_key(line));
        let mut width =
            (limits.width_of)(&DataType::Json) + keys.map(|line| line.width).sum::<usize>();
        let mut text = String::new();
        let mut left_out = String::new();
        for line in &self.lines {
            width += if is_key(line) { 0 } else { line.width };
            let written = format!("{} = {}\n", toml_key(&line.name), line.value);
            if is_key(line) || width <= limits.row_width {
                text.push_str(&written);
            } else {
                left_out.push_str(&format!("# {written}"));
            }
        }
        if !left_out.is_empty() {
            text.push_str(&format!(
                "{} = {{ from = \"payload\", type = \"json\" }}\n\
                 # These fields are too many for a row of this database, so the line above keeps the whole body.\n\
                 {left_out}",
                self.unused_name("body", "payload")
            ));
        }
        text + &notes
    }

    /// Adds the columns of the key that no field gives. Returns comments about the remaining ones.
    fn complete_key(&mut self) -> String {
        let mut notes = String::new();
        let mut bucket_key = (self.is_bucket && self.table.key.len() > 1).then_some("kv_key");
        for name in &self.table.key {
            if self.reserved.contains(name) || self.has_column(name) {
                continue;
            }
            let named = NAMED_PATHS.into_iter().find(|path| path == name);
            match named.or_else(|| bucket_key.take()) {
                Some(path) => self.lines.insert(0, self.text_line(name, path)),
                None => notes.push_str(&format!(
                    "# No field has the name {} of the setting key: add that column, or rename one.\n",
                    toml_key(name)
                )),
            }
        }
        notes
    }

    fn text_line(&self, name: &str, path: &str) -> Line {
        Line {
            name: name.to_owned(),
            value: format!("{{ from = \"{path}\", type = \"text\" }}"),
            width: (self.table.limits.width_of)(&DataType::Text),
        }
    }

    fn has_column(&self, name: &str) -> bool {
        self.lines.iter().any(|line| line.name == name)
    }

    /// The name of the column for a field within `root`. `name` is in snake case.
    fn unused_name(&self, name: &str, root: &str) -> String {
        let is_item = root == "item";
        let in_key = |name: &str| {
            let key = self.table.key.iter().find(|key| snake_case(key) == name);
            key.map_or_else(|| name.to_owned(), Clone::clone)
        };
        let preferred = in_key(name);
        let base = match name {
            "" if is_item => root.to_owned(),
            "" => "value".to_owned(),
            _ if self.reserved.contains(&preferred) || (is_item && self.has_column(&preferred)) => {
                in_key(&format!("{root}_{name}"))
            }
            _ => preferred,
        };
        numbered(base, |name| {
            self.has_column(name) || self.reserved.contains(name)
        })
    }
}
