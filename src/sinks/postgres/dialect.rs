//! The SQL of PostgreSQL, where it differs from that of other databases.

use std::time::Duration;

use super::copy_text::text_literal;
use super::ledger::replica::select_features;
use super::types::{column_type, sql_type};
use crate::sinks::kit::table::ledger::Grammar;
use crate::sinks::kit::table::{
    Dialect, KeySyntax, LedgerDialect, PADDED_NUMBER, PayloadSyntax, Repertoire, Replacement,
    Syntax, TextRules, TimePrecision, literal, number_pattern, qualified,
};

pub(super) const DIALECT: Dialect<'_> = Dialect {
    number: "bigint",
    time: "timestamptz",
    json: "jsonb",
    sql_type: |data_type, _| sql_type(data_type),
    column_type,
    text: TextRules {
        repertoire: Repertoire::Utf8WithoutNul,
        validates: true,
    },
    more_columns: "",
    ending: "",
    is_number: |type_name| ["bigint", "numeric", "numeric(20,0)"].contains(&type_name),
    is_time: |type_name| {
        ["timestamp with time zone", "timestamp without time zone"].contains(&type_name)
    },
    can_change_types: true,
    is_case_sensitive: true,
    replacement: Replacement::Immediate,
    microseconds: |time| format!("(extract(epoch FROM {time}) * 1000000)::bigint"),
    time_precision: TimePrecision {
        default_digits: 6,
        rounds: true,
    },
    ledger: Some(LedgerDialect {
        grammar: Grammar::Postgres,
        max_transaction_duration: Duration::from_millis(500),
        select_cascades,
        select_cascade_removals,
        select_features,
    }),
    syntax: Syntax {
        new_types_need_cast: true,
        keys: KeySyntax {
            is_padded: |column| format!("{column} ~ {PADDED_NUMBER}"),
            ..KeySyntax::STANDARD
        },
        ..Syntax::STANDARD
    },
    payload: PayloadSyntax {
        field_text: |column, keys| {
            let keys: Vec<_> = keys.iter().copied().map(literal).collect();
            format!(
                "jsonb_extract_path_text({column}::jsonb, {})",
                keys.join(", ")
            )
        },
        is_number: |text, is_whole| format!("{text} ~ {}", number_pattern(is_whole)),
        as_number: |text| format!("{text}::numeric"),
        begin_update: |table| format!("UPDATE {table} SET"),
    },
};

fn select_cascades(name: &str) -> String {
    format!(
        "SELECT DISTINCT conrelid::regclass FROM pg_constraint \
         WHERE confrelid = to_regclass({}) AND confdeltype IN ('c', 'n', 'd') AND conislocal",
        text_literal(&qualified(name))
    )
}

fn select_cascade_removals(name: &str) -> String {
    format!(
        "SELECT relname, format('ALTER TABLE %s DROP CONSTRAINT %2$I, ADD CONSTRAINT %2$I %3$s;', \
           conrelid::regclass, conname, regexp_replace(pg_get_constraintdef(c.oid), \
           ' ON DELETE (CASCADE|SET NULL|SET DEFAULT)( [(][^)]*[)])?', '')) \
         FROM pg_constraint c JOIN pg_class ON pg_class.oid = conrelid \
         WHERE confrelid = to_regclass({}) AND confdeltype IN ('c', 'n', 'd') AND conislocal",
        text_literal(&qualified(name))
    )
}
