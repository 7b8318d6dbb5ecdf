//! Finds the named parameters in a user's statement. Only strings, quoted names and comments are
//! recognized here; the database checks the rest.

use super::divisions::DivisionScanner;
use crate::base::text::nearest;

/// No other statement is allowed, since `COMMIT` or DDL would separate an effect from its entry in
/// the ledger.
const COMMANDS: [&str; 8] = [
    "INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "WITH", "SELECT", "CALL",
];

/// The database whose SQL a statement is written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum Grammar {
    Postgres,
    Mysql,
    Sqlite,
}

/// A statement with the database's own placeholders.
#[derive(Debug, Default)]
pub(super) struct ParsedStatement {
    pub(super) text: String,
    /// The first keyword, in upper case.
    pub(super) command: &'static str,
    /// For each placeholder, the index of its parameter in the list of known names.
    pub(super) columns: Vec<usize>,
    /// The indices of the placeholders that take part in a division.
    pub(super) in_divisions: Vec<usize>,
    pub(super) inserts_rows: bool,
    /// A keyword shows that the statement can update or delete rows.
    pub(super) changes_rows: bool,
}

/// A mistake in a statement. Each text follows a prefix such as "statement 2".
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SqlError {
    #[error("does not begin with one of {}", COMMANDS.join(", "))]
    Command,
    #[error("has several statements")]
    SeveralStatements,
    #[error("has a string, a quoted name or a comment without an end")]
    Unterminated,
    #[error("has the parameter :{name}, which columns does not define")]
    UnknownParameter {
        name: String,
        similar: Option<String>,
    },
    #[error("has a placeholder that begins with {0}")]
    NativePlaceholder(char),
    #[error("has must_match, but a procedure reports no number of rows")]
    MatchOfCall,
}

enum SqlToken {
    /// White space or a comment.
    Blank,
    Parameter,
    Semicolon,
    Other,
}

impl SqlError {
    pub(super) fn remedy(&self) -> String {
        match self {
            Self::Command => {
                "jetsink begins and commits the transaction; put other commands into a procedure"
                    .into()
            }
            Self::SeveralStatements => "make each statement a member of the list".into(),
            Self::Unterminated => "close it".into(),
            Self::UnknownParameter {
                similar: Some(similar),
                ..
            } => format!("did you mean :{similar}?"),
            Self::UnknownParameter { name, .. } => {
                format!("add a line such as {name} = \"payload.{name}\" to columns")
            }
            Self::NativePlaceholder(_) => {
                "write a parameter as :name, and define it in columns".into()
            }
            Self::MatchOfCall => {
                "let the procedure raise SQLSTATE 23503 if a row is missing".into()
            }
        }
    }
}

impl ParsedStatement {
    /// Notes what a token says about the effect. `previous` is empty for the first token.
    fn note_effect(&mut self, previous: &str, token: &str) {
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        let follows = |word: &str| previous.eq_ignore_ascii_case(word);
        self.inserts_rows |= is("INSERT");
        // `FOR UPDATE` only locks, and `replace` is also a function.
        self.changes_rows |= is("DELETE")
            || (is("UPDATE") && !follows("FOR"))
            || (is("REPLACE") && (follows("") || follows("OR")));
    }
}

impl Grammar {
    /// Returns the placeholder with this number, from 1.
    pub(super) fn placeholder(self, number: usize) -> String {
        match self {
            Self::Postgres => format!("${number}"),
            Self::Mysql | Self::Sqlite => "?".to_owned(),
        }
    }

    /// Replaces each `:name` in `sql` by a placeholder of the database. `names` lists the known
    /// parameters. Each occurrence gets its own placeholder, since PostgreSQL can infer different
    /// types for them.
    pub(super) fn parse(self, sql: &str, names: &[&str]) -> Result<ParsedStatement, SqlError> {
        let mut parsed = ParsedStatement::default();
        let mut divisions = DivisionScanner::default();
        let mut has_ended = false;
        let mut previous = "";
        let mut remainder = sql;
        while !remainder.is_empty() {
            let (token, length) = self.next_token(remainder.as_bytes())?;
            let text;
            (text, remainder) = remainder.split_at(length);
            if !matches!(token, SqlToken::Blank) {
                parsed.note_effect(std::mem::replace(&mut previous, text), text);
            }
            match token {
                SqlToken::Blank if has_ended => {}
                SqlToken::Blank => parsed.text.push_str(text),
                SqlToken::Semicolon => has_ended = true,
                SqlToken::Parameter | SqlToken::Other if has_ended => {
                    return Err(SqlError::SeveralStatements);
                }
                SqlToken::Parameter | SqlToken::Other if parsed.command.is_empty() => {
                    let command = COMMANDS
                        .into_iter()
                        .find(|command| command.eq_ignore_ascii_case(text));
                    parsed.command = command.ok_or(SqlError::Command)?;
                    parsed.text.push_str(text);
                }
                // A colon right after an operand belongs to an array slice, as in `tags[1:n]`.
                SqlToken::Parameter if !parsed.text.bytes().last().is_some_and(ends_operand) => {
                    parsed
                        .columns
                        .push(position_of(text.trim_start_matches(':'), names)?);
                    parsed
                        .text
                        .push_str(&self.placeholder(parsed.columns.len()));
                    divisions.read("?");
                }
                SqlToken::Parameter | SqlToken::Other => {
                    parsed.text.push_str(text);
                    divisions.read(text);
                }
            }
        }
        if parsed.command.is_empty() {
            return Err(SqlError::Command);
        }
        parsed.in_divisions = divisions.finish();
        Ok(parsed)
    }

    /// Returns the kind and the length of the token at the start of `sql`.
    fn next_token(self, sql: &[u8]) -> Result<(SqlToken, usize), SqlError> {
        let line = || memchr::memchr(b'\n', sql).unwrap_or(sql.len());
        Ok(match (self, sql) {
            (_, [first, ..]) if first.is_ascii_whitespace() => (SqlToken::Blank, 1),
            (Self::Mysql, [b'-', b'-', next, ..]) if !next.is_ascii_whitespace() => {
                (SqlToken::Other, 1)
            }
            (_, [b'-', b'-', ..]) | (Self::Mysql, [b'#', ..]) => (SqlToken::Blank, line()),
            (Self::Postgres, [b'/', b'*', ..]) => (SqlToken::Blank, nested_comment_length(sql)?),
            (_, [b'/', b'*', rest @ ..]) => (SqlToken::Blank, 2 + length_through(rest, b"*/")?),
            (Self::Postgres, [b'E' | b'e', b'\'', rest @ ..]) => {
                (SqlToken::Other, 2 + escaped_string_length(rest)?)
            }
            (Self::Mysql, [b'\'', rest @ ..]) => {
                (SqlToken::Other, 1 + escaped_string_length(rest)?)
            }
            // A doubled quote reads as two adjacent tokens.
            (_, [quote @ (b'\'' | b'"'), rest @ ..])
            | (Self::Mysql | Self::Sqlite, [quote @ b'`', rest @ ..]) => {
                (SqlToken::Other, 1 + length_through(rest, &[*quote])?)
            }
            (Self::Sqlite, [b'[', rest @ ..]) => (SqlToken::Other, 1 + length_through(rest, b"]")?),
            (Self::Postgres, [b'$', ..]) => (SqlToken::Other, dollar_string_length(sql)?),
            (Self::Mysql | Self::Sqlite, [sign @ b'?', ..])
            | (Self::Sqlite, [sign @ (b'$' | b'@'), ..] | [sign @ b':', b'0'..=b'9', ..]) => {
                return Err(SqlError::NativePlaceholder(char::from(*sign)));
            }
            (_, [b':', b':' | b'0'..=b'9', ..]) => (SqlToken::Other, 2),
            (_, [b':', rest @ ..]) if word_length(rest) > 0 => {
                (SqlToken::Parameter, 1 + word_length(rest))
            }
            (_, [b';', ..]) => (SqlToken::Semicolon, 1),
            _ => (SqlToken::Other, word_length(sql).max(1)),
        })
    }
}

fn position_of(name: &str, names: &[&str]) -> Result<usize, SqlError> {
    let position = names.iter().position(|defined| *defined == name);
    position.ok_or_else(|| SqlError::UnknownParameter {
        name: name.to_owned(),
        similar: nearest(name, names.iter().copied(), name.len().div_ceil(3)).map(str::to_owned),
    })
}

const fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}

const fn ends_operand(byte: u8) -> bool {
    is_in_word(byte) || matches!(byte, b')' | b']')
}

/// Returns the length of the word at the start of `sql`.
fn word_length(sql: &[u8]) -> usize {
    sql.iter().take_while(|byte| is_in_word(**byte)).count()
}

/// Returns the length up to and including the first `end`.
fn length_through(sql: &[u8], end: &[u8]) -> Result<usize, SqlError> {
    let start = memchr::memmem::find(sql, end).ok_or(SqlError::Unterminated)?;
    Ok(start + end.len())
}

/// Returns the length of a string with backslash escapes, after its opening quote.
fn escaped_string_length(sql: &[u8]) -> Result<usize, SqlError> {
    let mut remainder = sql;
    loop {
        remainder = match remainder {
            [b'\\', _, rest @ ..] | [b'\'', b'\'', rest @ ..] => rest,
            [b'\'', rest @ ..] => return Ok(sql.len() - rest.len()),
            [_, rest @ ..] => rest,
            [] => return Err(SqlError::Unterminated),
        };
    }
}

/// Returns the length of a string like `$tag$text$tag$`.
fn dollar_string_length(sql: &[u8]) -> Result<usize, SqlError> {
    let mut first_word = sql.iter().take(word_length(sql)).skip(1);
    let tag_length = first_word.position(|byte| *byte == b'$');
    let tag_length = tag_length.ok_or(SqlError::NativePlaceholder('$'))?;
    let (delimiter, rest) = sql.split_at(tag_length + 2);
    Ok(delimiter.len() + length_through(rest, delimiter)?)
}

/// Returns the length of a comment that can contain other comments.
fn nested_comment_length(sql: &[u8]) -> Result<usize, SqlError> {
    let mut depth = 0;
    let mut remainder = sql;
    loop {
        (depth, remainder) = match remainder {
            [b'/', b'*', rest @ ..] => (depth + 1, rest),
            [b'*', b'/', rest @ ..] if depth == 1 => return Ok(sql.len() - rest.len()),
            [b'*', b'/', rest @ ..] => (depth - 1, rest),
            [_, rest @ ..] => (depth, rest),
            [] => return Err(SqlError::Unterminated),
        };
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Grammar::{Mysql, Postgres, Sqlite};
    use super::*;

    const NAMES: [&str; 2] = ["id", "größe"];

    #[test]
    fn each_occurrence_of_a_parameter_gets_a_placeholder() {
        let sql = "-- note\nupdate t SET a=:größe::int WHERE b IN (:id,:größe); -- end";
        let parsed = Postgres.parse(sql, &NAMES).unwrap();
        assert_eq!(
            parsed.text,
            "-- note\nupdate t SET a=$1::int WHERE b IN ($2,$3)"
        );
        assert_eq!((parsed.command, parsed.columns), ("UPDATE", vec![1, 0, 1]));
    }

    #[test]
    fn colons_in_strings_names_comments_and_casts_are_no_parameters() {
        for (grammar, text) in [
            (
                Postgres,
                r#"' :a;''?', '\', " :a"" :b", x::text, a$1, tags[1:n], tags[:2], j ? 'k'"#,
            ),
            (
                Postgres,
                r"E'\' :a''\' :b', $$ :a;'$$, $x$ $$ :a $1$x$, f(a := 1)",
            ),
            (Postgres, "/* /* :a */ :b' */ 1 -- :a;\n"),
            (
                Mysql,
                "'\\' :a;?', ` :a`, @a := 1 # :a'\n -- :b\n /* /* :c */ 1--1",
            ),
            (Sqlite, r"'\', [ :a], ` :a`, '$.a', /* :a */ 1"),
        ] {
            let parsed = grammar
                .parse(&format!("SELECT {text}, :id"), &NAMES)
                .unwrap();
            assert_eq!(
                parsed.text,
                format!("SELECT {text}, {}", grammar.placeholder(1))
            );
        }
    }

    #[test]
    fn a_mistake_in_a_statement_is_named() {
        let misspelt = SqlError::UnknownParameter {
            name: "ids".into(),
            similar: Some("id".into()),
        };
        for (grammar, sql, error) in [
            (Postgres, "/* SELECT */ COMMIT", SqlError::Command),
            (Postgres, "-- nothing", SqlError::Command),
            (Sqlite, "SELECT 1; COMMIT", SqlError::SeveralStatements),
            (Mysql, r"SELECT '\'", SqlError::Unterminated),
            (Postgres, "SELECT $1, $2", SqlError::NativePlaceholder('$')),
            (Mysql, "SELECT ?", SqlError::NativePlaceholder('?')),
            (Sqlite, "SELECT @id", SqlError::NativePlaceholder('@')),
            (Sqlite, "SELECT :ids", misspelt),
        ] {
            assert_eq!(grammar.parse(sql, &NAMES).unwrap_err(), error, "{sql}");
        }
    }

    proptest! {
        #[test]
        fn a_statement_without_parameters_stays_as_it_is(tail in "[-eä1 \n'\"`$:/*#\\\\\\[\\]]{0,12}") {
            let sql = format!("SELECT {tail}");
            for parsed in [Postgres, Mysql, Sqlite].iter().flat_map(|grammar| grammar.parse(&sql, &[])) {
                prop_assert_eq!(&parsed.text, &sql);
            }
        }
    }
}
