//! Finds the columns to which a migration gives other values in the copy than in the source. A
//! default such as `now()` fills the existing rows of each database separately, without events.

use crate::sinks::kit::table::{TableColumn, TableSchema};

/// The keywords that are functions without brackets.
const VOLATILE_PREFIXES: [&str; 3] = ["current_", "localtime", "session_user"];

/// Returns the columns that `new` adds to `old`, and whose default is not constant.
pub(in crate::sinks::kit::table::ledger) fn with_varying_default<'a>(
    old: &TableSchema,
    new: &'a TableSchema,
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
        let varies = is_numbered || new.default_in_sql(column).is_some_and(calls_function);
        if varies && !new.generated_columns.contains(name) {
            varying.push(name.as_str());
        }
    }
    varying
}

fn calls_function(default: &str) -> bool {
    let is_in_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    let lower_case = default.to_lowercase().replace("cast(", "(");
    let mut outside_strings = lower_case.split('\'').step_by(2);
    outside_strings.any(|sql| {
        let mut brackets = sql.match_indices('(').filter_map(|(at, _)| sql.get(..at));
        // The type in `::character varying(9)` is no function.
        let has_call = brackets.any(|before| {
            let before_words = before.trim_end_matches(|sign| is_in_word(sign) || sign == ' ');
            before.ends_with(is_in_word) && !before_words.ends_with("::")
        });
        let mut words = sql.split(|sign| !is_in_word(sign));
        has_call
            || words.any(|word| {
                VOLATILE_PREFIXES
                    .iter()
                    .any(|start| word.starts_with(start))
            })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sinks::kit::table::ColumnType;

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
    fn only_a_function_outside_of_strings_and_casts_varies() {
        for varying in [
            "now()",
            "CURRENT_TIMESTAMP",
            "(now() + '1 day'::interval)",
            "CAST(nextval('s'::regclass) AS integer)",
        ] {
            assert!(calls_function(varying), "{varying}");
        }
        for constant in [
            "0",
            "(-1)",
            "'it''s now()'::text",
            "'a'::character varying(9)",
            "(0)::numeric(9,2)",
            "CAST('2026-01-01'::date AS date)",
        ] {
            assert!(!calls_function(constant), "{constant}");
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
        assert_eq!(with_varying_default(&old, &new), ["seen"]);
    }
}
