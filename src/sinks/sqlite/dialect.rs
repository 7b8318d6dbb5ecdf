//! The SQL of SQLite, where it differs from that of other databases.

use super::types::{sql_type, strict_type};
use crate::sinks::kit::table::{Dialect, KeySyntax, Repertoire, Replacement, Syntax, TextRules};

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
    is_case_sensitive: false,
    replacement: Replacement::Immediate,
    syntax: Syntax {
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
};
