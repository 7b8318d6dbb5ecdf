//! The `UPDATE` that gives a new column its values from the stored payloads, for the rows that
//! `jetsink audit --fill` cannot reach.
//!
//! The statement skips a value that does not have the column's type, because some databases would
//! store a rounded number or a 0 for it.

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_message::record::PathStep;
use jetsink_sinks_contract::sql::sink::PayloadUpdate;

use super::column_type::ColumnType;
use super::dialect::Dialect;
use super::layout::{ColumnSource, TableLayout};
use super::settings::TableSettings;
use super::sql::{literal, quoted};

const FLOAT_LIMIT: &str = "this database can round JSON numbers of more than 15 digits, so the SQL skips such numbers for a \
    decimal column, and a text column can get them rounded";
const TIME_LIMIT: &str = "the SQL takes RFC 3339, and numbers in the column's unit; it skips other spellings, and times without a zone";

/// How a database reads a field of the JSON in a column.
#[derive(Clone, Copy, Debug)]
pub struct PayloadSyntax {
    /// Returns the SQL for the field that these keys lead to in a column: a string without its
    /// quotes, another value as JSON, and NULL for `null` or a missing field.
    pub field_text: fn(&str, &[&str]) -> String,
    /// Returns the condition that a text is a number. The second argument asks for a whole number.
    pub is_number: fn(&str, bool) -> String,
    /// Returns the SQL that lets a numeric column take such a text.
    pub as_number: fn(&str) -> String,
    /// If the database reads JSON numbers as floats: returns the condition that such a text is short
    /// enough to be exact. The second argument is the column's number of decimal places.
    pub is_exact: Option<fn(&str, u8) -> String>,
    /// Returns the SQL for a time, a UUID or JSON, which is NULL if the field does not fit. It takes
    /// the column, the keys and the options.
    pub other_value: fn(&str, &[&str], &ColumnOptions) -> Option<String>,
    /// Returns the words of an update of a table, up to its first assignment.
    pub begin_update: fn(&str) -> String,
}

impl Dialect<'_> {
    /// See [`SqlSink::update_from_payload`](jetsink_sinks_contract::sql::sink::SqlSink::update_from_payload).
    pub(super) fn update_from_payload(
        &self,
        settings: &TableSettings,
        name: &str,
        type_name: Option<&str>,
    ) -> Option<PayloadUpdate> {
        let layout = TableLayout::new(settings);
        let payload = quoted(layout.column_of(&ColumnSource::Payload)?);
        let column = layout.columns.iter().find(|column| column.name == name)?;
        let column_type = (self.column_type)(&self.type_for(column, true));
        // A column of another type would convert the value once more.
        if type_name
            .is_some_and(|actual| !converts_alike(&(self.column_type)(actual), &column_type))
        {
            return None;
        }
        let steps = column.source.as_path()?.payload_steps()?;
        let keys: Vec<_> = steps.iter().map(plain_key).collect::<Option<_>>()?;
        let syntax = self.payload;
        let text = (syntax.field_text)(&payload, &keys);
        let is_present = format!("{text} IS NOT NULL");
        let number = (syntax.as_number)(&text);
        let float_limit = syntax.is_exact.map(|_| FLOAT_LIMIT);
        let (value, has_value, limit) = match column.options.declared_type()? {
            DataType::Text if column.options.empty_is_null => {
                (text.clone(), format!("{text} <> ''"), float_limit)
            }
            DataType::Text => (text.clone(), is_present, float_limit),
            DataType::Integer => (number, (syntax.is_number)(&text, true), None),
            DataType::Float => {
                let [is_number, is_whole] =
                    [false, true].map(|is_whole| (syntax.is_number)(&text, is_whole));
                // A float may not hold a longer integer.
                let fits = format!("{is_number} AND NOT ({is_whole} AND length({text}) > 15)");
                (number, fits, None)
            }
            DataType::Decimal(_) => {
                let mut is_number = (syntax.is_number)(&text, false);
                if let (Some(is_exact), ColumnType::Decimal(Some(digits))) =
                    (syntax.is_exact, &column_type)
                {
                    is_number += &format!(" AND {}", is_exact(&text, digits.scale));
                }
                (number, is_number, float_limit)
            }
            DataType::Boolean => (
                format!("({text} = 'true')"),
                format!("{text} IN ('true', 'false')"),
                None,
            ),
            DataType::Timestamp | DataType::Date => (
                (syntax.other_value)(&payload, &keys, &column.options)?,
                is_present,
                Some(TIME_LIMIT),
            ),
            DataType::Uuid | DataType::Json | DataType::Bytes | DataType::Array(_) => (
                (syntax.other_value)(&payload, &keys, &column.options)?,
                is_present,
                None,
            ),
        };
        let update = (syntax.begin_update)(&(self.syntax.table_name)(&settings.table));
        let name = quoted(name);
        let sql = format!("{update} {name} = {value} WHERE {name} IS NULL AND {has_value};");
        Some(PayloadUpdate {
            sql: (self.syntax.for_operator)(&sql),
            limit,
        })
    }
}

/// Returns whether a value for the `configured` type arrives unchanged in the `actual` type, if at all.
fn converts_alike(actual: &ColumnType, configured: &ColumnType) -> bool {
    actual == configured
        || matches!(
            (actual, configured),
            (ColumnType::Integer(_), ColumnType::Integer(_))
        )
}

/// Returns the key, unless the databases differ in how it is escaped.
fn plain_key(step: &PathStep) -> Option<&str> {
    match step {
        PathStep::Field(key) if !key.contains(['"', '\\']) => Some(key),
        PathStep::Field(_) | PathStep::Item(_) => None,
    }
}

/// Returns the literal of a JSON path, such as `'$."buyer"."name"'`.
pub fn json_path(keys: &[&str]) -> String {
    let steps: String = keys.iter().map(|key| format!(".\"{key}\"")).collect();
    literal(&format!("${steps}"))
}

/// Returns the literal of a regular expression for a number without leading zeros.
pub const fn number_pattern(is_whole: bool) -> &'static str {
    if is_whole {
        "'^-?(0|[1-9][0-9]*)$'"
    } else {
        "'^-?(0|[1-9][0-9]*)([.][0-9]+)?([eE][-+]?[0-9]+)?$'"
    }
}
