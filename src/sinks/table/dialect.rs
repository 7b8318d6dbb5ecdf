//! The [`Dialect`] describes the SQL of one database as plain values, so that the shared code can
//! write statements for that database.

use std::time::Duration;

use jetsink_base::value::DataType;
use jetsink_sinks_sql_text::Grammar;

use super::column_type::ColumnType;
use super::convert::TextRules;
use super::deletes::Replacement;
use super::dependents::RetypedColumn;
use super::normal_form::KeySyntax;
use super::payload_update::PayloadSyntax;
use super::row_key::TimePrecision;
use super::sql::{literal, qualified};

/// The type names, the syntax and the abilities of one database.
#[derive(Clone, Copy, Debug)]
pub struct Dialect<'a> {
    /// The type for sequences.
    pub number: &'static str,
    /// The type for times.
    pub time: &'static str,
    /// The type for headers and payloads.
    pub json: &'static str,
    /// Returns the SQL type for a configured type. The second argument says whether the column can
    /// be NULL.
    pub sql_type: fn(&DataType, bool) -> String,
    /// Parses an SQL type name, such as a result of `sql_type`.
    pub column_type: fn(&str) -> ColumnType,
    pub text: TextRules,
    /// The SQL after the column definitions of a new table, with a comma before it.
    pub more_columns: &'a str,
    /// The SQL after the closing bracket of `CREATE TABLE`.
    pub ending: &'a str,
    /// Whether a type keeps each sequence and compares it as a number. Otherwise jetsink would take
    /// new messages for old ones.
    pub is_number: fn(&str) -> bool,
    /// Whether a type keeps the microseconds of a time.
    pub is_time: fn(&str) -> bool,
    /// Whether `ALTER COLUMN` can change a column. SQLite and MySQL cannot do that.
    pub can_change_types: bool,
    /// Returns the query for what [depends](super::dependents) on a column.
    pub select_dependents: fn(RetypedColumn<'_>) -> String,
    /// Whether the case of a quoted name matters.
    pub is_case_sensitive: bool,
    /// When the new row of a key replaces the old row.
    pub replacement: Replacement,
    /// Wraps the SQL expression of a time so that it gives an integer of microseconds since 1970.
    pub microseconds: fn(&str) -> String,
    pub time_precision: TimePrecision,
    pub syntax: Syntax,
    pub payload: PayloadSyntax,
    /// `None` if the database does not support the setting `ledger`.
    pub ledger: Option<LedgerDialect>,
}

/// The part of a dialect that only a ledger needs. Each query takes the name of a table.
#[derive(Clone, Copy, Debug)]
pub struct LedgerDialect {
    pub grammar: Grammar,
    /// A transaction begins no further statements after this time, since the application may be
    /// waiting for its locks.
    pub max_transaction_duration: Duration,
    /// Selects the names of the tables whose rows a delete in this table deletes or changes.
    pub select_cascades: fn(&str) -> String,
    /// Selects a row for each cascading foreign key that refers to this table. A row has the
    /// unqualified name of the referring table, and the statement that removes the cascade if the
    /// database has such a statement.
    pub select_cascade_removals: fn(&str) -> String,
    /// Selects the rows that `TableFeatures::from_rows` reads.
    pub select_features: fn(&str) -> String,
}

/// The details in which a database departs from common SQL.
#[derive(Clone, Copy, Debug)]
pub struct Syntax {
    /// The type for a column without a declared one.
    pub text: &'static str,
    /// The type for a column of the unique index, from its usual type. The second argument says how
    /// many columns of the index can be long.
    pub key_type: fn(String, usize) -> String,
    /// One `ALTER TABLE` names all the columns that a table lacks.
    pub joins_additions: bool,
    /// New indexes are left for the database to name, since it can refuse a long name.
    pub names_indexes: bool,
    /// A `DELETE` can read its table only through a derived table.
    pub deletes_need_derived_table: bool,
    /// The change of a column's type must say how to convert its values.
    pub new_types_need_cast: bool,
    pub keys: KeySyntax,
    /// The type of `CAST` for an integer of 64 bits.
    pub integer: &'static str,
    /// Quotes the name of a table.
    pub table_name: fn(&str) -> String,
    /// Returns the literal for an RFC 3339 time.
    pub time_literal: fn(&str) -> String,
    /// Returns the condition that a column has exactly the text of a literal.
    pub has_text: fn(&str, &str) -> String,
    /// The SQL after the table name in a query that must see only the newest row of each key.
    pub only_newest: &'static str,
    /// Rewrites a statement so that an operator can paste it into the database's own client.
    pub for_operator: fn(&str) -> String,
    /// The statement that such a client needs in order to read times as UTC.
    pub use_utc: &'static str,
}

impl Syntax {
    pub const STANDARD: Self = Self {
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
