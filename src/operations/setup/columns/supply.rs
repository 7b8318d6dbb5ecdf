//! Finds the value that the sampled messages supply for a column of an existing table.

use jetsink_base::value::DataType;
use jetsink_message::proposal::names::{letters_of, snake_case};
use jetsink_message::record::{FieldPath, child_path};

use super::lines::NewColumn;
use super::payload_column;
use super::proposal::{MessageSample, SampledField};

/// A value in the messages, and the column name that matches it.
#[derive(Clone)]
pub(super) struct SuppliedValue<'a> {
    name: String,
    /// For a field within an object: its name without those of its parents.
    own_name: Option<&'a str>,
    /// The field path that reads the value, such as `payload.buyer.name`.
    pub(super) path: String,
    /// `None` for a value that is no field of the body or of an item.
    pub(super) field: Option<&'a SampledField>,
    /// Whether every sampled message has the value.
    pub(super) is_always_set: bool,
}

impl SuppliedValue<'_> {
    /// A value that every message has.
    pub(super) fn of_message(name: &str, path: &str) -> Self {
        Self {
            name: name.to_owned(),
            own_name: None,
            path: path.to_owned(),
            field: None,
            is_always_set: true,
        }
    }

    /// Whether NATS keeps the value beside the payload, as it does the subject and the headers.
    pub(super) fn is_metadata(&self) -> bool {
        FieldPath::parse(&self.path).is_ok_and(|path| !path.reads_body())
    }
}

/// All values of a sample that a column could store.
pub(super) struct SuppliedValues<'a> {
    /// The JSON fields. The name of a nested field joins its path with `_`.
    fields: Vec<SuppliedValue<'a>>,
    /// Fallbacks for a column that matches no field, such as headers and the subject.
    others: Vec<SuppliedValue<'a>>,
}

impl<'a> SuppliedValues<'a> {
    /// Lists the values of the sample. `lines` are the columns that a new table would get, whose
    /// names match too. With `has_rows`, each item of an array becomes a row, so item fields are
    /// included.
    pub(super) fn new(
        sample: &'a MessageSample,
        lines: &[NewColumn],
        has_rows: bool,
        is_bucket: bool,
    ) -> Self {
        let mut values = Self {
            fields: Vec::new(),
            others: Vec::new(),
        };
        values.add_fields(&sample.body, "", "payload", sample.body.values);
        if has_rows {
            values.add_fields(&sample.item, "", "item", sample.item.values);
        }
        for NewColumn { column, .. } in lines {
            let field = values.fields.iter().find(|field| field.path == column.from);
            values.others.push(SuppliedValue {
                field: field.and_then(|field| field.field),
                is_always_set: field.is_none_or(|field| field.is_always_set),
                ..SuppliedValue::of_message(&column.name, &column.from)
            });
        }
        // A table that mirrors Debezium's changes must get only the values of its source table.
        if !sample.has_changes {
            values.add_message_parts(sample, is_bucket);
        }
        values
    }

    /// Adds the children of `parent` before its grandchildren, so that the column `a_b` prefers the
    /// field `a_b` to `a.b`. `count` is the number of payloads or items in the sample.
    fn add_fields(&mut self, parent: &'a SampledField, prefix: &str, path: &str, count: usize) {
        for (name, field) in &parent.children {
            self.fields.push(SuppliedValue {
                name: format!("{prefix}{name}"),
                own_name: (!prefix.is_empty()).then_some(name.as_str()),
                path: child_path(path, name),
                field: Some(field),
                is_always_set: field.values == count,
            });
        }
        for (name, field) in &parent.children {
            self.add_fields(
                field,
                &format!("{prefix}{name}_"),
                &child_path(path, name),
                count,
            );
        }
    }

    /// Adds the values that are not JSON fields, such as the subject and the whole payload.
    fn add_message_parts(&mut self, sample: &MessageSample, is_bucket: bool) {
        for path in ["subject", "timestamp"] {
            self.others.push(SuppliedValue::of_message(path, path));
        }
        self.add_whole_content(false);
        if is_bucket || self.fields.is_empty() {
            self.others
                .push(SuppliedValue::of_message("value", "payload"));
        }
        if sample.message_ids > 0 {
            self.others.push(SuppliedValue {
                is_always_set: sample.message_ids >= sample.messages(),
                ..SuppliedValue::of_message("message_id", "message_id")
            });
        }
    }

    /// Adds the whole item or payload, under the names that a proposal gives its column.
    pub(super) fn add_whole_content(&mut self, has_rows: bool) {
        let path = payload_column::whole_content(has_rows);
        for name in [path, &payload_column::second_name(path)] {
            self.others.push(SuppliedValue::of_message(name, path));
        }
    }

    /// Returns the nested fields that are named like the column, as `customer.email` is like `email`.
    pub(super) fn nested_namesakes(
        &self,
        column: &str,
    ) -> impl Iterator<Item = &SuppliedValue<'a>> {
        let wanted = letters_of(column);
        let fields = self.fields.iter();
        fields.filter(move |field| {
            field
                .own_name
                .is_some_and(|name| letters_of(name) == wanted)
        })
    }

    /// Returns the paths of the fields that have a time in every message.
    pub(super) fn time_fields(&self) -> impl Iterator<Item = &str> {
        let is_time = |value: &&SuppliedValue<'_>| {
            let options = value
                .field
                .map(|field| field.shape.options(&snake_case(&value.name)));
            value.is_always_set
                && options.is_some_and(|options| options.data_type == Some(DataType::Timestamp))
        };
        self.fields
            .iter()
            .filter(is_time)
            .map(|value| value.path.as_str())
    }

    /// Returns the value that is named like the column. An exact name wins over another spelling.
    pub(super) fn find(&self, column: &str) -> Option<&SuppliedValue<'a>> {
        let wanted = letters_of(column);
        [&self.fields, &self.others].into_iter().find_map(|values| {
            let exact = values.iter().find(|value| value.name == column);
            exact.or_else(|| {
                values
                    .iter()
                    .find(|value| letters_of(&value.name) == wanted)
            })
        })
    }
}
