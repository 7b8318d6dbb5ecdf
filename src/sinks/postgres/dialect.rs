//! The SQL of PostgreSQL, where it differs from that of other databases.

use super::types::{column_type, sql_type};
use crate::sinks::kit::table::{
    Dialect, KeySyntax, PADDED_NUMBER, Repertoire, Replacement, Syntax, TextRules,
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
    syntax: Syntax {
        new_types_need_cast: true,
        keys: KeySyntax {
            is_padded: |column| format!("{column} ~ {PADDED_NUMBER}"),
            ..KeySyntax::STANDARD
        },
        ..Syntax::STANDARD
    },
};
