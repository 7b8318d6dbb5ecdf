//! The SQL of MySQL and MariaDB, where it differs from that of other databases or from each other.

use std::time::Duration;

use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::{
    Dialect, KeySyntax, LedgerDialect, PayloadSyntax, Repertoire, Replacement, Syntax, TextRules,
    TimePrecision, json_path, literal, number_pattern,
};

use super::catalog::{
    select_cascade_removals, select_cascades, select_dependents, select_features,
};
use super::types::{TypeName, column_type, sql_type};

/// An index has at most 3,072 bytes, and a character takes four. The rest is for short columns.
const INDEX_CHARACTERS: usize = 750;
/// The longest text in a key column, which is enough for the name of any stream.
const KEY_CHARACTERS: usize = 255;

/// Which server it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flavor {
    Mysql,
    Mariadb,
}

impl Flavor {
    /// The character set and collation in which different texts are never equal. `utf8mb4_bin`
    /// ignores spaces at the end.
    pub(super) const fn exact_text(self) -> &'static str {
        match self {
            Self::Mysql => "CHARACTER SET utf8mb4 COLLATE utf8mb4_0900_bin",
            Self::Mariadb => "CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin",
        }
    }

    /// The type for a column of the unique index, which needs a limited length.
    pub(super) fn key_type(self, usual: String, long_columns: usize) -> String {
        let length = KEY_CHARACTERS.min(INDEX_CHARACTERS / long_columns.max(1));
        match &*usual {
            "longtext" => format!("varchar({length}) {}", self.exact_text()),
            "longblob" => format!("varbinary({length})"),
            _ => usual,
        }
    }

    pub(super) fn dialect(self) -> Dialect<'static> {
        Dialect {
            number: "bigint",
            // `timestamp` ends in 2038.
            time: "datetime(6)",
            // The type `json` refuses deep nesting, and in MySQL it rounds numbers.
            json: "longtext",
            sql_type: |data_type, _| sql_type(data_type),
            column_type,
            text: TextRules {
                repertoire: Repertoire::Utf8,
                validates: false,
            },
            more_columns: "",
            ending: " ENGINE=InnoDB ROW_FORMAT=DYNAMIC DEFAULT CHARSET=utf8mb4",
            is_number: |type_name| TypeName::parse(type_name).family == "bigint",
            is_time: |type_name| ["datetime(6)", "timestamp(6)"].contains(&type_name),
            // `MODIFY` needs the whole definition of the column.
            can_change_types: false,
            select_dependents,
            is_case_sensitive: false,
            replacement: Replacement::Immediate,
            microseconds: |time| {
                format!("TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', {time})")
            },
            time_precision: TimePrecision::TRUNCATED_SECONDS,
            ledger: Some(LedgerDialect {
                grammar: Grammar::Mysql,
                max_transaction_duration: Duration::from_millis(500),
                select_cascades,
                select_cascade_removals,
                select_features,
            }),
            syntax: Syntax {
                text: "longtext",
                key_type: match self {
                    Self::Mysql => |usual, long| Self::Mysql.key_type(usual, long),
                    Self::Mariadb => |usual, long| Self::Mariadb.key_type(usual, long),
                },
                names_indexes: true,
                deletes_need_derived_table: true,
                keys: KeySyntax {
                    concat: |parts| format!("concat({})", parts.join(", ")),
                    // In MySQL the name of a constraint must be unique in the whole database.
                    constraint: |mark| format!("CHECK ('{mark}' <> '')"),
                    ..KeySyntax::STANDARD
                },
                integer: "SIGNED",
                time_literal: |text| literal(&text.trim_end_matches('Z').replace('T', " ")),
                // The first comparison uses the index, whose collation can ignore the case.
                has_text: |column, text| {
                    format!("{column} = {text} AND {}", has_same_bytes(column, text))
                },
                for_operator: with_backticks,
                // A `timestamp` column is compared in the time zone of the session.
                use_utc: "SET time_zone = '+00:00'; ",
                ..Syntax::STANDARD
            },
            payload: PayloadSyntax {
                field_text: |column, keys| {
                    let field = format!("JSON_EXTRACT({column}, {})", json_path(keys));
                    format!("IF(JSON_TYPE({field}) = 'NULL', NULL, JSON_UNQUOTE({field}))")
                },
                is_number: |text, is_whole| format!("{text} REGEXP {}", number_pattern(is_whole)),
                as_number: str::to_owned,
                // MariaDB keeps the digits. Both servers round to the column's places as jetsink does.
                is_exact: Some(|text, _| {
                    format!("(CHAR_LENGTH({text}) <= 16 OR VERSION() LIKE '%MariaDB%')")
                }),
                other_value: |_, _, _| None,
                begin_update: |table| format!("UPDATE {table} SET"),
            },
        }
    }
}

/// The condition that a column has exactly this text, whatever its collation. No index serves it.
pub(super) fn has_same_bytes(column: &str, literal: &str) -> String {
    format!("CAST(CONVERT({column} USING utf8mb4) AS BINARY) = CAST({literal} AS BINARY)")
}

/// SQL for an operator's client, which lacks `ANSI_QUOTES` and would take `"orders"` for a text.
pub(super) fn with_backticks(sql: &str) -> String {
    let mut converted = String::new();
    let mut open_quote = None;
    let mut characters = sql.chars().peekable();
    while let Some(character) = characters.next() {
        match (open_quote, character) {
            (Some('"'), '"') if characters.next_if_eq(&'"').is_some() => converted.push('"'),
            (Some('"'), '`') => converted.push_str("``"),
            (Some('\''), '\\') => {
                converted.extend([character].into_iter().chain(characters.next()))
            }
            (None, '"' | '\'' | '`') | (Some('"'), '"') | (Some('\''), '\'') | (Some('`'), '`') => {
                open_quote = open_quote.xor(Some(character));
                converted.push(if character == '"' { '`' } else { character });
            }
            _ => converted.push(character),
        }
    }
    converted
}
