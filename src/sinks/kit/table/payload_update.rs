//! The `UPDATE` that gives a new column its values from the stored payloads, for the rows that
//! `jetsink audit --fill` cannot reach.
//!
//! The statement skips a value that does not have the column's type, because some databases would
//! store a rounded number or a 0 for it.

use super::dialect::Dialect;
use super::layout::{ColumnSource, TableLayout};
use super::settings::TableSettings;
use super::sql::{literal, quoted};
use crate::base::value::DataType;
use crate::message::record::PathStep;

/// How a database reads a field of the JSON in a column.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct PayloadSyntax {
    /// Returns the SQL for the field that these keys lead to in a column: a string without its
    /// quotes, another value as JSON, and NULL for `null` or a missing field.
    pub(in crate::sinks) field_text: fn(&str, &[&str]) -> String,
    /// Returns the condition that a text is a number. The second argument asks for a whole number.
    pub(in crate::sinks) is_number: fn(&str, bool) -> String,
    /// Returns the SQL that lets a numeric column take such a text.
    pub(in crate::sinks) as_number: fn(&str) -> String,
    /// Returns the words of an update of a table, up to its first assignment.
    pub(in crate::sinks) begin_update: fn(&str) -> String,
}

impl Dialect<'_> {
    /// See [`SqlSink::update_from_payload`](crate::sinks::sql_sink::SqlSink::update_from_payload).
    pub(super) fn update_from_payload(
        &self,
        settings: &TableSettings,
        name: &str,
    ) -> Option<String> {
        let layout = TableLayout::new(settings);
        let payload = quoted(layout.column_of(&ColumnSource::Payload)?);
        let column = layout.columns.iter().find(|column| column.name == name)?;
        let steps = column.source.as_path()?.payload_steps()?;
        let keys: Option<Vec<_>> = steps.iter().map(plain_key).collect();
        let syntax = self.payload;
        let text = (syntax.field_text)(&payload, &keys?);
        let number = |is_whole| {
            (
                (syntax.as_number)(&text),
                (syntax.is_number)(&text, is_whole),
            )
        };
        let (value, has_value) = match column.options.declared_type()? {
            DataType::Text if column.options.empty_is_null => {
                (text.clone(), format!("{text} <> ''"))
            }
            DataType::Text => (text.clone(), format!("{text} IS NOT NULL")),
            DataType::Integer => number(true),
            DataType::Decimal(_) | DataType::Float => number(false),
            DataType::Boolean => (
                format!("({text} = 'true')"),
                format!("{text} IN ('true', 'false')"),
            ),
            DataType::Timestamp
            | DataType::Date
            | DataType::Uuid
            | DataType::Json
            | DataType::Bytes
            | DataType::Array(_) => return None,
        };
        let update = (syntax.begin_update)(&(self.syntax.table_name)(&settings.table));
        let name = quoted(name);
        let sql = format!("{update} {name} = {value} WHERE {name} IS NULL AND {has_value};");
        Some((self.syntax.for_operator)(&sql))
    }
}

/// Returns the key, unless the databases differ in how it is escaped.
fn plain_key(step: &PathStep) -> Option<&str> {
    match step {
        PathStep::Field(key) if !key.contains(['"', '\\']) => Some(key),
        PathStep::Field(_) | PathStep::Item(_) => None,
    }
}

/// Returns the literal of a JSON path, such as `'$."buyer"."name"'`.
pub(in crate::sinks) fn json_path(keys: &[&str]) -> String {
    let steps: String = keys.iter().map(|key| format!(".\"{key}\"")).collect();
    literal(&format!("${steps}"))
}

/// Returns the literal of a regular expression for a number.
pub(in crate::sinks) const fn number_pattern(is_whole: bool) -> &'static str {
    if is_whole {
        "'^-?[0-9]+$'"
    } else {
        "'^-?[0-9]+([.][0-9]+)?([eE][-+]?[0-9]+)?$'"
    }
}
