//! The SQL of PostgreSQL, where it differs from that of other databases.

use std::time::Duration;

use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::Dependence::{Certain, Reader};
use jetsink_sinks_table::{
    Dialect, KeySyntax, LedgerDialect, PADDED_NUMBER, PayloadSyntax, Repertoire, Replacement,
    RetypedColumn, Syntax, TextRules, TimePrecision, number_pattern, qualified,
};

use super::copy_text::text_literal;
use super::ledger::replica::select_features;
use super::payload;
use super::types::{column_type, sql_type};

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
    select_dependents,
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
        field_text: payload::field_text,
        is_number: |text, is_whole| format!("{text} ~ {}", number_pattern(is_whole)),
        as_number: |text| format!("{text}::numeric"),
        is_exact: None,
        other_value: payload::other_value,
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

/// The change reaches the table's children too. The server rebuilds indexes and most constraints, and
/// refuses the change for the other objects that it tracks. It does not track what a function reads.
fn select_dependents(column: RetypedColumn<'_>) -> String {
    let table = format!("to_regclass({})", text_literal(&qualified(column.table)));
    let (name, becomes_text) = (text_literal(column.name), column.becomes_text);
    let view_rule = "pg_rewrite r ON d.classid = 'pg_rewrite'::regclass AND r.oid = d.objid AND r.rulename = '_RETURN'";
    format!(
        "WITH RECURSIVE family (id) AS (SELECT {table}::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = id), \
         tracked AS (SELECT d.*, a.attnum, r.ev_class FROM family JOIN pg_attribute a ON a.attrelid = id AND a.attname = {name} \
           JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass AND d.refobjid = id AND d.refobjsubid = a.attnum LEFT JOIN {view_rule}), \
         views (id) AS (SELECT ev_class FROM tracked UNION SELECT r.ev_class FROM views \
           JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass AND d.refobjid = id JOIN {view_rule}) \
         SELECT '{Certain}', 'view ' || id::regclass, '', relname::text FROM views JOIN pg_class ON oid = id \
         UNION ALL SELECT '{Certain}', coalesce((SELECT 'generated ' || pg_describe_object(d.refclassid, adrelid, adnum) \
           FROM pg_attrdef WHERE d.classid = 'pg_attrdef'::regclass AND oid = d.objid), pg_describe_object(d.classid, d.objid, d.objsubid)), '', '' \
         FROM tracked d WHERE ev_class IS NULL AND CASE d.classid \
           WHEN 'pg_constraint'::regclass THEN EXISTS (SELECT FROM pg_constraint \
             WHERE oid = d.objid AND (contype = 'f' OR ({becomes_text} AND contype IN ('c', 'x')))) \
           WHEN 'pg_attrdef'::regclass THEN EXISTS (SELECT FROM pg_attrdef WHERE oid = d.objid AND adnum <> d.attnum) \
           WHEN 'pg_class'::regclass THEN d.objsubid > 0 OR EXISTS (SELECT FROM pg_index \
             WHERE indexrelid = d.objid AND {becomes_text} AND (indexprs IS NOT NULL OR indpred IS NOT NULL)) \
           ELSE d.classid <> 'pg_statistic_ext'::regclass END \
         UNION ALL SELECT '{Certain}', 'trigger ' || tgname, '', '' FROM pg_trigger JOIN family ON tgrelid = id WHERE NOT tgisinternal \
         UNION ALL SELECT '{Certain}', pg_describe_object('pg_class'::regclass, attrelid, attnum), '', '' \
           FROM family JOIN pg_class c ON c.oid = id JOIN pg_attribute ON atttypid = c.reltype \
         UNION ALL SELECT '{Reader}', 'function ' || p.oid::regprocedure, prosrc, proname::text FROM pg_proc p \
           WHERE pronamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema') AND NOT EXISTS \
             (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype = 'e')"
    )
}
