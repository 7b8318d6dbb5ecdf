//! The [`Dialect`] describes the SQL of one database as plain values, so that the shared code can
//! write statements for that database.

use super::column_type::ColumnType;
use super::convert::TextRules;
use super::deletes::Replacement;
use super::normal_form::KeySyntax;
use crate::base::value::DataType;

/// The type names, the syntax and the abilities of one database.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Dialect<'a> {
    /// The type for sequences.
    pub(in crate::sinks) number: &'static str,
    /// The type for times.
    pub(in crate::sinks) time: &'static str,
    /// The type for headers and payloads.
    pub(in crate::sinks) json: &'static str,
    /// Returns the SQL type for a configured type. The second argument says whether the column can
    /// be NULL.
    pub(in crate::sinks) sql_type: fn(&DataType, bool) -> String,
    /// Parses an SQL type name, such as a result of `sql_type`.
    pub(in crate::sinks) column_type: fn(&str) -> ColumnType,
    pub(in crate::sinks) text: TextRules,
    /// The SQL after the column definitions of a new table, with a comma before it.
    pub(in crate::sinks) more_columns: &'a str,
    /// The SQL after the closing bracket of `CREATE TABLE`.
    pub(in crate::sinks) ending: &'a str,
    /// Whether a type keeps each sequence and compares it as a number. Otherwise jetsink would take
    /// new messages for old ones.
    pub(in crate::sinks) is_number: fn(&str) -> bool,
    /// Whether a type keeps the microseconds of a time.
    pub(in crate::sinks) is_time: fn(&str) -> bool,
    /// Whether `ALTER COLUMN` can change a column. SQLite and MySQL cannot do that.
    pub(in crate::sinks) can_change_types: bool,
    /// Whether the case of a quoted name matters.
    pub(in crate::sinks) is_case_sensitive: bool,
    /// When the new row of a key replaces the old row.
    pub(in crate::sinks) replacement: Replacement,
    pub(in crate::sinks) syntax: Syntax,
}

/// The details in which a database departs from common SQL.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Syntax {
    /// The type for a column without a declared one.
    pub(in crate::sinks) text: &'static str,
    /// The type for a column of the unique index, from its usual type. The second argument says how
    /// many columns of the index can be long.
    pub(in crate::sinks) key_type: fn(String, usize) -> String,
    /// New indexes are left for the database to name, since it can refuse a long name.
    pub(in crate::sinks) names_indexes: bool,
    /// A `DELETE` can read its table only through a derived table.
    pub(in crate::sinks) deletes_need_derived_table: bool,
    /// The change of a column's type must say how to convert its values.
    pub(in crate::sinks) new_types_need_cast: bool,
    pub(in crate::sinks) keys: KeySyntax,
}

impl Syntax {
    pub(in crate::sinks) const STANDARD: Self = Self {
        text: "text",
        key_type: |usual, _| usual,
        names_indexes: false,
        deletes_need_derived_table: false,
        new_types_need_cast: false,
        keys: KeySyntax::STANDARD,
    };
}
