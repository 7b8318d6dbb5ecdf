//! The SQL with which an operator gives a column a wider type, such as a decimal for an integer.

use jetsink_base::value::Digits;
use jetsink_diagnostics::Finding;
use jetsink_sinks_sql_text::Grammar;

use super::column_type::ColumnType;
use super::dependents::{Dependents, RetypedColumn};
use super::dialect::Dialect;
use super::existing::{TableColumn, TableSchema};
use super::layout::TableLayout;
use super::sql::quoted;

const REDRIVE: &str =
    "restart jetsink, and store the dead letters with jetsink dlq redrive --through-pipeline";

/// A column whose type holds less than its configured type.
pub(super) struct NarrowColumn {
    /// The finding, without its remedy.
    pub(super) finding: Finding,
    pub(super) column: TableColumn,
    /// The SQL type that the column should have.
    pub(super) wanted: String,
}

impl NarrowColumn {
    pub(super) fn is_integer(&self) -> bool {
        self.column.column_type.prefers_integers()
    }
}

impl ColumnType {
    /// Whether this is an integer type, also in a table of SQLite that takes other values.
    pub(super) fn prefers_integers(&self) -> bool {
        matches!(self, Self::Integer(_))
            || matches!(self, Self::Flexible(preferred) if preferred.prefers_integers())
    }
}

impl Dialect<'_> {
    /// Returns the query for what depends on the column. `table` is the value of that setting.
    pub(super) fn dependents_query(&self, table: &str, narrow: &NarrowColumn) -> String {
        (self.select_dependents)(RetypedColumn {
            table,
            name: &narrow.column.name,
            becomes_text: (self.column_type)(&narrow.wanted) == ColumnType::Text,
        })
    }

    /// Returns the finding with its remedy. `rows` are the result of [`Self::dependents_query`], or
    /// `None` if that has failed.
    pub(super) fn widening_finding(
        &self,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
        narrow: NarrowColumn,
        rows: Option<&[[String; 4]]>,
    ) -> Finding {
        let is_integer = narrow.is_integer();
        let NarrowColumn {
            finding,
            column,
            mut wanted,
        } = narrow;
        // ClickHouse quotes names and strings as MySQL does.
        let grammar = self.ledger.map_or(Grammar::Mysql, |ledger| ledger.grammar);
        let dependents = rows.map(|rows| Dependents::from_rows(rows, name, &column, grammar));
        if dependents
            .as_ref()
            .is_some_and(|dependents| dependents.is_indexed)
        {
            wanted = (self.syntax.key_type)(wanted, layout.long_key_columns());
        }
        let sql = match grammar {
            Grammar::Sqlite => replace_column(name, table, &column, &wanted).filter(|_| is_integer),
            Grammar::Postgres | Grammar::Mysql => self.change_type(name, table, &column, &wanted),
        };
        let (cost, method) = match grammar {
            Grammar::Postgres => (", which rewrites and locks the table", ""),
            Grammar::Mysql => ("", ""),
            Grammar::Sqlite => (
                ", which adds a column at the end, so that an INSERT without column names would fail",
                " (SQLite needs a copy of the table for that, see https://sqlite.org/lang_altertable.html#otheralter)",
            ),
        };
        let by_hand = format!(
            "correct the type in columns, or change the column to {wanted} if that holds its present values{method}"
        );
        let Some(dependents) = dependents else {
            let remedy = format!(
                "{by_hand}; jetsink cannot ask the database what depends on the column, so check its views, indexes, \
                 triggers and constraints first"
            );
            return Finding { remedy, ..finding };
        };
        let harmed = dependents.harmed.join(", ");
        let remedy = match (sql, dependents.missing_grant) {
            (_, Some(grant)) => format!(
                "MySQL hides the table's triggers from this user, and one of them could round the new values. Repeat \
                 jetsink check --connect for the SQL, after an administrator has run: {grant}"
            ),
            (Some(sql), None) if harmed.is_empty() && is_integer => {
                format!("run the following SQL{cost}, {REDRIVE}: {sql}")
            }
            (Some(sql), None) if harmed.is_empty() => {
                format!("correct the type in columns, or run: {sql}")
            }
            (None, None) if harmed.is_empty() => by_hand,
            (None, None) => format!("{by_hand}, together with {harmed}"),
            (Some(_), None) => format!(
                "with the type {wanted}, these can break or become wrong: {harmed}. Stop jetsink, drop them, and repeat \
                 jetsink check --connect for the SQL. Then create them again, widen the columns that they fill or refer to, \
                 {REDRIVE}"
            ),
        };
        Finding { remedy, ..finding }
    }

    /// Returns the statement that changes the type, if that loses no value.
    fn change_type(
        &self,
        name: &str,
        table: &TableSchema,
        column: &TableColumn,
        wanted: &str,
    ) -> Option<String> {
        // Only an integer can be an identity, or in MySQL an auto-increment column.
        let is_numbered = table.identity_columns.contains(&column.name)
            || (!self.can_change_types && table.auto_increment_columns.contains(&column.name));
        let is_fixed = is_numbered
            || table.fixed_types.contains(&column.name)
            || table.partitioned_by.contains(&column.name);
        if is_fixed || !is_widening(&column.column_type, &(self.column_type)(wanted)) {
            return None;
        }
        let quoted_column = quoted(&column.name);
        let clause = if self.can_change_types {
            format!("ALTER COLUMN {quoted_column} TYPE {wanted}")
        } else {
            let attributes = table.column_attributes.get(&column.name)?;
            format!("MODIFY {quoted_column} {wanted} {attributes}")
        };
        let sql = format!("ALTER TABLE {name} {};", clause.trim_end());
        Some((self.syntax.for_operator)(&sql))
    }
}

/// SQLite cannot change a type, so a new column takes the name and the values of the old column.
/// The old column stays, because a float cannot hold every integer.
fn replace_column(
    name: &str,
    table: &TableSchema,
    column: &TableColumn,
    wanted: &str,
) -> Option<String> {
    let mut keys = table.unique.iter().flatten().chain(&table.primary_key);
    if keys.any(|key| *key == column.name) || column.needs_value {
        return None;
    }
    let mut wanted = wanted.to_owned();
    if let Some(default) = &column.default {
        // `ADD COLUMN` takes only a constant.
        let default: i64 = default.parse().ok()?;
        let null = if table.allows_null(column) {
            ""
        } else {
            " NOT NULL"
        };
        wanted = format!("{wanted}{null} DEFAULT {default}");
    }
    let new = quoted(&column.name);
    let old = quoted(&format!("{}_old", column.name));
    Some(format!(
        "BEGIN; ALTER TABLE {name} RENAME COLUMN {new} TO {old}; ALTER TABLE {name} ADD COLUMN {new} {wanted}; \
         UPDATE {name} SET {new} = {old}; COMMIT;"
    ))
}

pub(super) const fn whole_digits(digits: Digits) -> u8 {
    digits.precision.saturating_sub(digits.scale)
}

/// Returns whether the type `wanted` holds every value of the type `actual`.
fn is_widening(actual: &ColumnType, wanted: &ColumnType) -> bool {
    match (actual, wanted) {
        (ColumnType::Decimal(Some(actual)), ColumnType::Decimal(Some(wanted))) => {
            actual.scale <= wanted.scale && whole_digits(*actual) <= whole_digits(*wanted)
        }
        (ColumnType::Integer(range), ColumnType::Decimal(Some(wanted))) => {
            range.digits() <= usize::from(whole_digits(*wanted))
        }
        (ColumnType::Integer(_), ColumnType::Decimal(None) | ColumnType::Text)
        | (ColumnType::Float32, ColumnType::Float64) => true,
        (_, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::IntegerRange;

    #[test]
    fn an_integer_is_widened_only_to_a_type_with_all_its_digits() {
        let decimal = |precision, scale| ColumnType::Decimal(Some(Digits { precision, scale }));
        for (range, wanted, is_safe) in [
            (IntegerRange::I64, ColumnType::Decimal(None), true),
            (IntegerRange::I64, decimal(38, 9), true),
            (IntegerRange::I32, decimal(12, 2), true),
            (IntegerRange::I64, decimal(12, 2), false),
            (IntegerRange::I64, ColumnType::Float64, false),
        ] {
            let actual = ColumnType::Integer(range);
            assert_eq!(is_widening(&actual, &wanted), is_safe, "{wanted:?}");
        }
    }
}
