//! Reads the default of a column, as the catalog has it.

use super::grammar::{Grammar, is_in_word, quoted_name};

/// A default can read a column whose default reads another. Deeper names stay as they are.
const MAX_DEPTH: usize = 8;
/// The keywords that are functions without brackets.
const VOLATILE_PREFIXES: [&str; 3] = ["current_", "localtime", "session_user"];

/// Returns a default of MySQL, such as `(n * 2)`, with a value in place of each column, whose name
/// the server has quoted. An `INSERT … SELECT` cannot read the columns of its new row.
///
/// `value_of` gets a name and the depth for further defaults, and returns `None` to keep the name.
pub fn with_column_values(
    default: &str,
    depth: usize,
    mut value_of: impl FnMut(&str, usize) -> Option<String>,
) -> String {
    let tokens = Grammar::Mysql.tokens(default);
    let tokens: Result<Vec<_>, _> = tokens.map(|token| token.map(|(_, text)| text)).collect();
    let Some(tokens) = tokens.ok().filter(|_| depth < MAX_DEPTH) else {
        return default.to_owned();
    };
    let mut result = String::new();
    for (index, token) in tokens.iter().enumerate() {
        // The name of a sequence follows that of its database.
        let is_qualified = result.ends_with('.') || tokens.get(index + 1) == Some(&".");
        let column = quoted_name(token).filter(|_| !is_qualified);
        match column.and_then(|name| value_of(&name, depth + 1)) {
            Some(value) => result += &format!("({value})"),
            None => result += token,
        }
    }
    result
}

/// Returns whether a default can give each row another value.
pub fn calls_function(default: &str, grammar: Grammar) -> bool {
    let default = default.to_lowercase();
    let words = grammar.words(&default);
    let is_word = |word: &&&str| word.bytes().all(is_in_word);
    let has_call = (0..words.len()).any(|index| {
        let (before, after) = words.split_at(index);
        // The type in `::character varying(9)` is no function.
        let is_type = before.iter().rfind(|word| !is_word(word)) == Some(&"::");
        let name = before.last().filter(is_word);
        after.first() == Some(&"(") && name.is_some_and(|name| *name != "cast") && !is_type
    });
    let is_volatile = |word: &&str| {
        VOLATILE_PREFIXES
            .iter()
            .any(|start| word.starts_with(start))
    };
    has_call || words.iter().any(is_volatile)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_columns_are_replaced() {
        for (default, expected) in [
            (r#"("n" * 2)"#, "((:n) * 2)"),
            (
                r#"concat(`n`,'a\'"n"',"a""b")"#,
                r#"concat((:n),'a\'"n"',(:a"b))"#,
            ),
            (r#"nextval("n"."n")"#, r#"nextval("n"."n")"#),
            (r#""other" + 'open"#, r#""other" + 'open"#),
        ] {
            let value_of = |name: &str, _| (name != "other").then(|| format!(":{name}"));
            assert_eq!(with_column_values(default, 0, value_of), expected);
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
            assert!(calls_function(varying, Grammar::Postgres), "{varying}");
        }
        for constant in [
            "0",
            "(-1)",
            "'it''s now()'::text",
            "'a'::character varying(9)",
            "(0)::numeric(9,2)",
            "CAST('2026-01-01'::date AS date)",
        ] {
            assert!(!calls_function(constant, Grammar::Postgres), "{constant}");
        }
    }
}
