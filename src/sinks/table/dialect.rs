//! The [`Dialect`] describes the SQL of one database as plain values, so that the shared code can
//! write statements for that database.

use std::time::Duration;

use super::column_type::ColumnType;
use super::convert::TextRules;
use super::deletes::Replacement;
use super::dependents::RetypedColumn;
use super::normal_form::KeySyntax;
use super::payload_update::PayloadSyntax;
use super::row_key::TimePrecision;
use super::sql::{literal, qualified};
use crate::base::value::DataType;
use crate::sinks::table::sql_text::Grammar;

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
    /// Returns the query for what [depends](super::dependents) on a column.
    pub(in crate::sinks) select_dependents: fn(RetypedColumn<'_>) -> String,
    /// Whether the case of a quoted name matters.
    pub(in crate::sinks) is_case_sensitive: bool,
    /// When the new row of a key replaces the old row.
    pub(in crate::sinks) replacement: Replacement,
    /// Wraps the SQL expression of a time so that it gives an integer of microseconds since 1970.
    pub(in crate::sinks) microseconds: fn(&str) -> String,
    pub(in crate::sinks) time_precision: TimePrecision,
    pub(in crate::sinks) syntax: Syntax,
    pub(in crate::sinks) payload: PayloadSyntax,
    /// `None` if the database does not support the setting `ledger`.
    pub(in crate::sinks) ledger: Option<LedgerDialect>,
}

/// The part of a dialect that only a ledger needs. Each query takes the name of a table.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct LedgerDialect {
    pub(in crate::sinks) grammar: Grammar,
    /// A transaction begins no further statements after this time, since the application may be
    /// waiting for its locks.
    pub(in crate::sinks) max_transaction_duration: Duration,
    /// Selects the names of the tables whose rows a delete in this table deletes or changes.
    pub(in crate::sinks) select_cascades: fn(&str) -> String,
    /// Selects a row for each cascading foreign key that refers to this table. A row has the
    /// unqualified name of the referring table, and the statement that removes the cascade if the
    /// database has such a statement.
    pub(in crate::sinks) select_cascade_removals: fn(&str) -> String,
    /// Selects the rows that `TableFeatures::from_rows` reads.
    pub(in crate::sinks) select_features: fn(&str) -> String,
}

/// The details in which a database departs from common SQL.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct Syntax {
    /// The type for a column without a declared one.
    pub(in crate::sinks) text: &'static str,
    /// The type for a column of the unique index, from its usual type. The second argument says how
    /// many columns of the index can be long.
    pub(in crate::sinks) key_type: fn(String, usize) -> String,
    /// One `ALTER TABLE` names all the columns that a table lacks.
    pub(in crate::sinks) joins_additions: bool,
    /// New indexes are left for the database to name, since it can refuse a long name.
    pub(in crate::sinks) names_indexes: bool,
    /// A `DELETE` can read its table only through a derived table.
    pub(in crate::sinks) deletes_need_derived_table: bool,
    /// The change of a column's type must say how to convert its values.
    pub(in crate::sinks) new_types_need_cast: bool,
    pub(in crate::sinks) keys: KeySyntax,
    /// The type of `CAST` for an integer of 64 bits.
    pub(in crate::sinks) integer: &'static str,
    /// Quotes the name of a table.
    pub(in crate::sinks) table_name: fn(&str) -> String,
    /// Returns the literal for an RFC 3339 time.
    pub(in crate::sinks) time_literal: fn(&str) -> String,
    /// Returns the condition that a column has exactly the text of a literal.
    pub(in crate::sinks) has_text: fn(&str, &str) -> String,
    /// The SQL after the table name in a query that must see only the newest row of each key.
    pub(in crate::sinks) only_newest: &'static str,
    /// Rewrites a statement so that an operator can paste it into the database's own client.
    pub(in crate::sinks) for_operator: fn(&str) -> String,
    /// The statement that such a client needs in order to read times as UTC.
    pub(in crate::sinks) use_utc: &'static str,
}

impl Syntax {
    pub(in crate::sinks) const STANDARD: Self = Self {
        text: "text",
        key_type: |usual, _| usual,
        joins_additions: false,
        names_indexes: false,
        deletes_need_derived_table: false,
        new_types_need_cast: false,
        keys: KeySyntax::STANDARD,
        integer: "bigint",
        table_name: qualified,
        time_literal: literal,
        has_text: |column, literal| format!("{column} = {literal}"),
        only_newest: "",
        for_operator: str::to_owned,
        use_utc: "",
    };

    /// Rewrites statements that have times for an operator's client.
    pub(super) fn for_operator_in_utc(&self, sql: &str) -> String {
        format!("{}{}", self.use_utc, (self.for_operator)(sql))
    }
}
