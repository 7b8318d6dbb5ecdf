//! Finds the columns to which a migration gives other values in the copy than in the source. A
//! default such as `now()` fills the existing rows of each database separately, without events.

use jetsink_sinks_sql_text::{Grammar, calls_function};

use crate::{TableColumn, TableSchema};

/// Returns the columns that `new` adds to `old`, and whose default is not constant.
pub(in crate::ledger) fn with_varying_default<'a>(
    old: &TableSchema,
    new: &'a TableSchema,
    grammar: Grammar,
) -> Vec<&'a str> {
    let is_in = |table: &TableSchema, column: &TableColumn| table.column(&column.name).is_some();
    let mut vanished: Vec<_> = old
        .columns
        .iter()
        .filter(|column| !is_in(new, column))
        .collect();
    let mut varying = Vec::new();
    for column in new.columns.iter().filter(|column| !is_in(old, column)) {
        let renamed = vanished.iter().position(|earlier| {
            earlier.type_name == column.type_name && earlier.default == column.default
        });
        if let Some(index) = renamed {
            vanished.remove(index);
            continue;
        }
        let name = &column.name;
        let is_numbered =
            new.identity_columns.contains(name) || new.auto_increment_columns.contains(name);
        let varies = is_numbered
            || new
                .default_in_sql(column)
                .is_some_and(|default| calls_function(default, grammar));
        if varies && !new.generated_columns.contains(name) {
            varying.push(name.as_str());
        }
    }
    varying
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ColumnType;

    fn table(columns: &[(&str, &str)]) -> TableSchema {
        let column = |(name, default): &(&str, &str)| TableColumn {
            name: (*name).to_owned(),
            type_name: "text".to_owned(),
            column_type: ColumnType::Text,
            default: Some((*default).to_owned()),
            needs_value: false,
        };
        TableSchema {
            columns: columns.iter().map(column).collect(),
            ..TableSchema::default()
        }
    }

    #[test]
    fn a_renamed_column_is_not_added() {
        let old = table(&[("made", "now()"), ("kept", "now()")]);
        let new = table(&[
            ("created", "now()"),
            ("kept", "now()"),
            ("seen", "now()"),
            ("n", "0"),
        ]);
        assert_eq!(
            with_varying_default(&old, &new, Grammar::Postgres),
            ["seen"]
        );
    }
}
