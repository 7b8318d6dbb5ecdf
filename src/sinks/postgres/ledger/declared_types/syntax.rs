//! Searches the text of a statement for what the server does not tell about its placeholders.

/// These functions have an exact form, but PostgreSQL prefers their form for floats.
const EXACT_FUNCTIONS: [&str; 6] = ["abs", "ceil", "ceiling", "floor", "round", "trunc"];

/// Whether the statement calls a function with `json` in its name.
pub(super) fn calls_json_function(sql: &str) -> bool {
    calls(sql).any(|(function, _)| function.contains("json"))
}

/// Whether the placeholder with this index is the argument of one of the [`EXACT_FUNCTIONS`].
pub(super) fn is_in_exact_function(sql: &str, index: usize) -> bool {
    let placeholder = format!("${}", index + 1);
    calls(sql).any(|(function, arguments)| {
        EXACT_FUNCTIONS.contains(&function.as_str()) && arguments.trim() == placeholder
    })
}

/// Yields the word before each opening parenthesis, in lower case, and the text from there to the
/// next parenthesis.
fn calls(sql: &str) -> impl Iterator<Item = (String, &str)> {
    let pieces = sql.split('(');
    pieces.clone().zip(pieces.skip(1)).map(|(before, after)| {
        let is_separator = |sign: char| !sign.is_alphanumeric() && sign != '_';
        let function = before.trim_end().rsplit(is_separator).next();
        (
            function.unwrap_or_default().to_ascii_lowercase(),
            after.split(')').next().unwrap_or_default(),
        )
    })
}

/// Yields the index of each placeholder, and its position as the server's errors count it: in
/// characters, from 1.
pub(super) fn placeholder_positions(sql: &str) -> impl Iterator<Item = (usize, usize)> {
    let pieces = sql.split('$');
    let mut position = 0;
    pieces
        .clone()
        .zip(pieces.skip(1))
        .filter_map(move |(before, after)| {
            position += before.chars().count() + 1;
            Some((leading_index(after)?, position))
        })
}

/// Returns the statement with `replacement` in place of the placeholder with this index.
pub(super) fn replace_placeholder(sql: &str, index: usize, replacement: &str) -> String {
    let mut pieces = sql.split('$');
    let mut replaced = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if leading_index(piece) == Some(index) {
            replaced.push_str(replacement);
            replaced.push_str(piece.trim_start_matches(|sign: char| sign.is_ascii_digit()));
        } else {
            replaced.push('$');
            replaced.push_str(piece);
        }
    }
    replaced
}

/// Reads the index of a placeholder from the text after a dollar sign.
fn leading_index(text: &str) -> Option<usize> {
    let digits = text.split(|sign: char| !sign.is_ascii_digit()).next()?;
    digits.parse::<usize>().ok()?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_counts_as_a_json_function() {
        assert!(calls_json_function("SELECT TO_JSONB (line) FROM line"));
        assert!(!calls_json_function(
            "INSERT INTO t (json) VALUES ($1::jsonb)"
        ));
    }

    #[test]
    fn only_a_whole_argument_is_in_an_exact_function() {
        let sql = "SELECT ROUND( abs( $1 )), sqrt($2), around($3), floor($4 * f), ceil($10)";
        let found: Vec<_> = (0..10)
            .filter(|index| is_in_exact_function(sql, *index))
            .collect();
        assert_eq!(found, [0, 9]);
    }

    #[test]
    fn only_the_chosen_placeholder_is_replaced() {
        let replaced = replace_placeholder("VALUES ($1, $10, $$a$$)", 0, "DEFAULT");
        assert_eq!(replaced, "VALUES (DEFAULT, $10, $$a$$)");
    }

    #[test]
    fn positions_count_characters() {
        let positions: Vec<_> = placeholder_positions("é $1, $$, $12").collect();
        assert_eq!(positions, [(0, 3), (11, 11)]);
    }
}
