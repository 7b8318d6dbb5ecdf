//! The SQL of ClickHouse, where it differs from that of other databases.

use super::types::{TimeSupport, column_type, inner_type, sql_type};
use crate::sinks::kit::table::{
    Dialect, PayloadSyntax, Repertoire, Replacement, Syntax, TextRules, TimePrecision, literal,
    number_pattern,
};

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
        begin_update: |table| format!("ALTER TABLE {table} UPDATE"),
    },
};
