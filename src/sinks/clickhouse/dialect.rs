//! The SQL of ClickHouse, where it differs from that of other databases.

use jetsink_sinks_table::Dependence::{Certain, Named, NamedTwice, Reader};
use jetsink_sinks_table::{
    Dialect, PayloadSyntax, Repertoire, Replacement, RetypedColumn, Syntax, TextRules,
    TimePrecision, literal, number_pattern,
};

use super::types::{TimeSupport, column_type, inner_type, sql_type};
use super::views::string_literal;

pub(super) const DIALECT: Dialect<'_> = Dialect {
    number: "UInt64",
    time: "DateTime64(6, 'UTC')",
    json: "String CODEC(ZSTD)",
    sql_type,
    column_type: |name| column_type(name, TimeSupport::default()),
    text: TextRules {
        repertoire: Repertoire::AnyBytes,
        validates: false,
    },
    more_columns: "",
    ending: "",
    is_number: |type_name| {
        ["64", "128", "256"]
            .iter()
            .any(|bits| inner_type(type_name).trim_start_matches('U') == format!("Int{bits}"))
    },
    is_time: |type_name| {
        (6..=9).any(|digits| inner_type(type_name).starts_with(&format!("DateTime64({digits}")))
    },
    can_change_types: true,
    select_dependents,
    is_case_sensitive: true,
    replacement: Replacement::OnMerge,
    microseconds: |time| format!("toUnixTimestamp64Micro({time})"),
    time_precision: TimePrecision::TRUNCATED_SECONDS,
    ledger: None,
    syntax: Syntax {
        time_literal: |text| format!("parseDateTime64BestEffort('{text}', 6, 'UTC')"),
        only_newest: " FINAL",
        joins_additions: true,
        ..Syntax::STANDARD
    },
    payload: PayloadSyntax {
        field_text: |column, keys| {
            let keys: Vec<_> = keys.iter().copied().map(literal).collect();
            format!(
                "JSONExtract({column}, {}, 'Nullable(String)')",
                keys.join(", ")
            )
        },
        is_number: |text, is_whole| format!("match({text}, {})", number_pattern(is_whole)),
        as_number: str::to_owned,
        // ClickHouse would cut further decimal places, whereas jetsink rounds or refuses them.
        is_exact: Some(|text, places| {
            format!("length({text}) <= 16 AND match({text}, '^-?[0-9]+[.]?[0-9]{{0,{places}}}$')")
        }),
        other_value: |_, _, _| None,
        begin_update: |table| format!("ALTER TABLE {table} UPDATE"),
    },
};

/// Views, dictionaries and tables that only forward keep the types with which they were created, and
/// cut the values to them. `Merge` and `merge()` find their tables by a pattern. A materialized view
/// that the user may not see is still listed with its table.
fn select_dependents(column: RetypedColumn<'_>) -> String {
    let (database, table) = match column.table.split_once('.') {
        Some((database, table)) => (string_literal(database), string_literal(table)),
        None => ("currentDatabase()".to_owned(), string_literal(column.table)),
    };
    let is_own = format!("database = {database} AND name = {table}");
    let other = "concat(multiIf(engine LIKE '%View', 'view ', engine = 'Dictionary', 'dictionary ', 'table '), database, '.', name), \
        create_table_query, name FROM system.tables WHERE lower(database) NOT IN ('system', 'information_schema')";
    format!(
        "SELECT * FROM (SELECT '{NamedTwice}' AS tag, concat('an index, a projection, a constraint or a computed column of table ', name) AS object, \
           create_table_query AS definition, '' AS source FROM system.tables WHERE {is_own} \
         UNION ALL SELECT '{Reader}', {other} AND NOT ({is_own}) \
           AND (engine LIKE '%View' OR engine IN ('Alias', 'Buffer', 'Dictionary', 'Distributed')) \
         UNION ALL SELECT '{Named}', {other} AND (engine = 'Merge' OR match(as_select, '(^|[^[:word:]])merge[(]')) \
         UNION ALL SELECT '{Certain}', concat('view ', hidden), '', '' \
           FROM (SELECT arrayJoin(dependencies_table) AS hidden FROM system.tables WHERE {is_own}) \
           WHERE hidden NOT IN (SELECT name FROM system.tables))"
    )
}
