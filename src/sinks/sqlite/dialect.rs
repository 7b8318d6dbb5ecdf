//! The SQL of SQLite, where it differs from that of other databases.

use std::time::Duration;

use jetsink_sinks_contract::sql::features::TableFeature::{Name, Router, View};
use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::Dependence::{Certain, Named, NamedTwice, Reader};
use jetsink_sinks_table::{
    Dialect, KeySyntax, LedgerDialect, PayloadSyntax, Repertoire, Replacement, RetypedColumn,
    Syntax, TextRules, TimePrecision, json_path, literal, quoted,
};

use super::types::{sql_type, strict_type};

pub(super) const DIALECT: Dialect<'_> = Dialect {
    number: "integer",
    time: "text",
    json: "text",
    sql_type: |data_type, _| sql_type(data_type),
    column_type: strict_type,
    text: TextRules {
        repertoire: Repertoire::Utf8,
        validates: false,
    },
    more_columns: "",
    ending: " STRICT",
    // A column of another type would compare 10 and 9 as texts.
    is_number: |type_name| {
        ["INT", "NUM", "DEC"]
            .iter()
            .any(|name| type_name.to_uppercase().contains(name))
    },
    // SQLite keeps the text as it is.
    is_time: |_| true,
    can_change_types: false,
    select_dependents,
    is_case_sensitive: false,
    replacement: Replacement::Immediate,
    // The fraction is read apart, since SQLite rounds times to milliseconds.
    microseconds: |time| {
        format!(
            "unixepoch(substr({time}, 1, 19)) * 1000000 + CAST(substr({time}, 21, 6) AS INTEGER)"
        )
    },
    time_precision: TimePrecision::TRUNCATED_SECONDS,
    ledger: Some(LedgerDialect {
        grammar: Grammar::Sqlite,
        // A transaction locks the whole file.
        max_transaction_duration: Duration::from_millis(40),
        select_cascades,
        select_cascade_removals: select_cascades,
        select_features,
    }),
    syntax: Syntax {
        table_name: quoted,
        keys: KeySyntax {
            // SQLite has no regular expressions.
            is_padded: |column| {
                format!(
                    "{column} GLOB '[-0-9]*0' AND {column} GLOB '*[0-9].*' AND {column} NOT GLOB '?*[^0-9.]*' \
                     AND {column} NOT GLOB '*.*.*' AND ltrim({column}, '-') NOT GLOB '0[0-9]*'"
                )
            },
            without_padding: |column| format!("rtrim(rtrim({column}, '0'), '.')"),
            can_add_constraints: false,
            ..KeySyntax::STANDARD
        },
        ..Syntax::STANDARD
    },
    payload: PayloadSyntax {
        field_text: |column, keys| {
            let path = json_path(keys);
            format!(
                "iif(json_type({column}, {path}) IN ('text', 'null'), {column} ->> {path}, {column} -> {path})"
            )
        },
        // The comparison converts the text only if all of it is a number.
        is_number: |text, is_whole| {
            let type_name = if is_whole { "INTEGER" } else { "NUMERIC" };
            format!(
                "CAST({text} AS {type_name}) = {text} AND ltrim({text}, '-') NOT GLOB '0[0-9]*'"
            )
        },
        as_number: str::to_owned,
        is_exact: None,
        other_value: |_, _, _| None,
        begin_update: |table| format!("UPDATE {table} SET"),
    },
};

fn select_cascades(name: &str) -> String {
    format!(
        "SELECT DISTINCT name FROM sqlite_schema, pragma_foreign_key_list(name) \
         WHERE type = 'table' AND \"table\" = {} COLLATE NOCASE AND on_delete NOT IN ('RESTRICT', 'NO ACTION')",
        literal(name)
    )
}

/// A trigger counts as routing if it inserts a row and then cancels the statement's own change.
fn select_features(name: &str) -> String {
    let name = literal(name);
    let objects = format!("FROM sqlite_schema WHERE tbl_name = {name} COLLATE NOCASE");
    format!(
        "SELECT '{Name}', lower(name), '' {objects} AND type = 'table' \
         UNION ALL SELECT '{View}', name, '' {objects} AND type = 'view' \
         UNION ALL SELECT '{Router}', 'trigger ' || name, printf('DROP TRIGGER \"%w\";', name) {objects} \
           AND type = 'trigger' AND sql LIKE '%BEGIN%INTO%RAISE%(%IGNORE%)%'"
    )
}

/// The old column is renamed, and whatever names it follows it. Each row gets a further column, and
/// the `UPDATE` that fills it would fire the table's triggers.
fn select_dependents(column: RetypedColumn<'_>) -> String {
    let is_own = format!("tbl_name = {} COLLATE NOCASE", literal(column.table));
    let schema = "FROM sqlite_schema WHERE sql IS NOT NULL";
    format!(
        "SELECT '{NamedTwice}', 'a constraint or a generated column of table ' || name, sql, '' {schema} AND type = 'table' AND {is_own} \
         UNION ALL SELECT '{Named}', 'index ' || name, sql, '' {schema} AND type = 'index' AND {is_own} \
         UNION ALL SELECT iif({is_own}, '{Certain}', '{Reader}'), 'trigger ' || name, sql, '' {schema} AND type = 'trigger' \
         UNION ALL SELECT '{Reader}', 'view ' || name, sql, name {schema} AND type = 'view'"
    )
}
