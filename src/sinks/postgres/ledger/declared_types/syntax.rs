//! Searches the text of a statement for what the server does not tell about its placeholders.

use jetsink_sinks_sql_text::{Grammar, SqlToken};

/// These functions have an exact form, but PostgreSQL prefers their form for floats.
const EXACT_FUNCTIONS: [&str; 6] = ["abs", "ceil", "ceiling", "floor", "round", "trunc"];

/// A function call, or a keyword before a parenthesis.
struct FunctionCall<'a> {
    /// In lower case.
    name: String,
    /// The tokens from the opening parenthesis to the end of the statement, without that parenthesis.
    following: &'a [&'a str],
}

/// Whether the statement calls a function with `json` in its name.
pub(super) fn calls_json_function(sql: &str) -> bool {
    calls(&Grammar::Postgres.words(sql)).any(|call| call.name.contains("json"))
}

/// Whether the placeholder with this index is the argument of one of the [`EXACT_FUNCTIONS`].
pub(super) fn is_in_exact_function(sql: &str, index: usize) -> bool {
    let placeholder = format!("${}", index + 1);
    calls(&Grammar::Postgres.words(sql)).any(|call| {
        EXACT_FUNCTIONS.contains(&call.name.as_str())
            && call.following.starts_with(&[&placeholder, ")"])
    })
}

/// Yields the index of each placeholder, and its position as the server's errors count it: in
/// characters, from 1.
pub(super) fn placeholder_positions(sql: &str) -> impl Iterator<Item = (usize, usize)> {
    let mut next_position = 1;
    tokens(sql).filter_map(move |(_, text)| {
        let position = next_position;
        next_position += text.chars().count();
        Some((placeholder_index(text)?, position))
    })
}

/// Returns the statement with `replacement` in place of the placeholder with this index.
pub(super) fn replace_placeholder(sql: &str, index: usize, replacement: &str) -> String {
    let replaced = tokens(sql).map(|(_, text)| {
        if placeholder_index(text) == Some(index) {
            replacement
        } else {
            text
        }
    });
    replaced.collect()
}

/// The ledger has parsed or generated the statement, so each of its tokens has an end.
fn tokens(sql: &str) -> impl Iterator<Item = (SqlToken, &str)> {
    Grammar::Postgres.tokens(sql).map_while(Result::ok)
}

fn calls<'a>(tokens: &'a [&'a str]) -> impl Iterator<Item = FunctionCall<'a>> {
    (0..tokens.len()).filter_map(|index| {
        let (preceding, [name, "(", following @ ..]) = tokens.split_at(index) else {
            return None;
        };
        let is_function = !name.starts_with('"') && !precede_target_table(preceding);
        is_function.then(|| FunctionCall {
            name: name.to_ascii_lowercase(),
            following,
        })
    })
}

/// Whether the token behind these tokens is the name or the alias of the table after `INTO`.
fn precede_target_table(mut tokens: &[&str]) -> bool {
    while let [earlier @ .., _name, link] = tokens
        && (*link == "." || link.eq_ignore_ascii_case("AS"))
    {
        tokens = earlier;
    }
    let last = tokens.last();
    last.is_some_and(|keyword| keyword.eq_ignore_ascii_case("INTO"))
}

/// `None` unless the token is a placeholder.
fn placeholder_index(token: &str) -> Option<usize> {
    let number = token.strip_prefix('$')?.parse::<usize>().ok()?;
    number.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_counts_as_a_json_function() {
        for sql in [
            "SELECT TO_JSONB (line) FROM line",
            "INSERT INTO notes (v) SELECT pg_catalog.to_json /* why */ ($1)",
            "INSERT INTO notes_json AS n VALUES (jsonb_build_array($1))",
        ] {
            assert!(calls_json_function(sql), "{sql}");
        }
        for sql in [
            "INSERT INTO t (json) VALUES ($1::jsonb)",
            "INSERT INTO notes_json (v) VALUES ($1)",
            "insert into app . notes_json(v) values ($1)",
            "INSERT INTO \"Notes_json\" (v) VALUES ($1)",
            "INSERT INTO app.notes AS from_json (v) VALUES ($1)",
            "SELECT /* from json (raw) */ $1 -- to_json(",
            "SELECT 'to_json(' || $1, $$json($$",
        ] {
            assert!(!calls_json_function(sql), "{sql}");
        }
    }

    #[test]
    fn only_a_whole_argument_is_in_an_exact_function() {
        let sql = "SELECT ROUND( abs( $1 )), sqrt($2), around($3), floor($4 * f), /* abs($5) */ \
                   ceil /* up */ ($10 /* cents */)";
        let found: Vec<_> = (0..10)
            .filter(|index| is_in_exact_function(sql, *index))
            .collect();
        assert_eq!(found, [0, 9]);
    }

    #[test]
    fn only_the_chosen_placeholder_is_replaced() {
        let replaced = replace_placeholder("VALUES ($1, $10, $$a$$, '$1')", 0, "DEFAULT");
        assert_eq!(replaced, "VALUES (DEFAULT, $10, $$a$$, '$1')");
    }

    #[test]
    fn positions_count_characters() {
        let positions: Vec<_> = placeholder_positions("é $1, '$3', $12").collect();
        assert_eq!(positions, [(0, 3), (11, 13)]);
    }
}
