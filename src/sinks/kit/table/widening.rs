//! The SQL with which an operator gives a column a wider type, such as a decimal for an integer.

use super::column_type::ColumnType;
use super::dialect::Dialect;
use super::existing::{TableColumn, TableSchema};
use super::ledger::Grammar;
use super::sql::quoted;
use crate::base::value::Digits;

const REDRIVE: &str =
    "restart jetsink, and store the dead letters with jetsink dlq redrive --through-pipeline";

impl Dialect<'_> {
    /// Returns the remedy for a column of the table `name` that should have the SQL type `wanted`.
    pub(super) fn widening_remedy(
        &self,
        name: &str,
        table: &TableSchema,
        column: &TableColumn,
        wanted: &str,
    ) -> String {
        let is_integer = matches!(
            &column.column_type,
            ColumnType::Integer(_) | ColumnType::Flexible(_)
        );
        let sql = if self
            .ledger
            .is_some_and(|ledger| ledger.grammar == Grammar::Sqlite)
        {
            replace_column(name, table, column, wanted).filter(|_| is_integer)
        } else {
            self.change_type(name, table, column, wanted)
        };
        match sql {
            Some(sql) if is_integer => {
                format!("run the following SQL, {REDRIVE}: {sql}")
            }
            Some(sql) => format!("correct the type in columns, or run: {sql}"),
            None => format!(
                "correct the type in columns, or change the column to {wanted} if that holds its present values"
            ),
        }
    }

    /// Returns the statement that changes the type, if that loses no value.
    fn change_type(
        &self,
        name: &str,
        table: &TableSchema,
        column: &TableColumn,
        wanted: &str,
    ) -> Option<String> {
        let is_fixed =
            table.fixed_types.contains(&column.name) || table.partitioned_by.contains(&column.name);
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
    if keys.any(|key| *key == column.name) || column.needs_value || column.default.is_some() {
        return None;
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
    use crate::sinks::kit::table::IntegerRange;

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
