//! Finds the named parameters in a user's statement, and what the statement can do to rows.

use jetsink_base::text::nearest;
use jetsink_sinks_sql_text::{Grammar, SqlToken, UnterminatedToken, is_in_word};

use super::divisions::DivisionScanner;

/// No other statement is allowed, since `COMMIT` or DDL would separate an effect from its entry in
/// the ledger.
const COMMANDS: [&str; 8] = [
    "INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "WITH", "SELECT", "CALL",
];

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

/// Replaces each `:name` in `sql` by a placeholder of the database. `names` lists the known
/// parameters. Each occurrence gets its own placeholder, since PostgreSQL can infer different
/// types for them.
pub(super) fn parse(
    grammar: Grammar,
    sql: &str,
    names: &[&str],
) -> Result<ParsedStatement, SqlError> {
    let mut parsed = ParsedStatement::default();
    let mut divisions = DivisionScanner::default();
    let mut has_ended = false;
    for token in grammar.tokens(sql) {
        let (token, text) = token.map_err(|UnterminatedToken| SqlError::Unterminated)?;
        match token {
            SqlToken::Blank if has_ended => {}
            SqlToken::Blank => parsed.text.push_str(text),
            SqlToken::Placeholder(sign) => return Err(SqlError::NativePlaceholder(sign)),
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
                    .push_str(&grammar.placeholder(parsed.columns.len()));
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

fn position_of(name: &str, names: &[&str]) -> Result<usize, SqlError> {
    let position = names.iter().position(|defined| *defined == name);
    position.ok_or_else(|| SqlError::UnknownParameter {
        name: name.to_owned(),
        similar: nearest(name, names.iter().copied(), name.len().div_ceil(3)).map(str::to_owned),
    })
}

const fn ends_operand(byte: u8) -> bool {
    is_in_word(byte) || matches!(byte, b')' | b']')
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_sql_text::Grammar::{Mysql, Postgres, Sqlite};
    use proptest::prelude::*;

    use super::*;

    const NAMES: [&str; 2] = ["id", "größe"];

    #[test]
    fn each_occurrence_of_a_parameter_gets_a_placeholder() {
        let sql = "-- note\nupdate t SET a=:größe::int WHERE b IN (:id,:größe); -- end";
        let parsed = parse(Postgres, sql, &NAMES).unwrap();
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
            let parsed = parse(grammar, &format!("SELECT {text}, :id"), &NAMES).unwrap();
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
            assert_eq!(parse(grammar, sql, &NAMES).unwrap_err(), error, "{sql}");
        }
    }

    proptest! {
        #[test]
        fn a_statement_without_parameters_stays_as_it_is(tail in "[-eä1 \n'\"`$:/*#\\\\\\[\\]]{0,12}") {
            let sql = format!("SELECT {tail}");
            for parsed in [Postgres, Mysql, Sqlite].iter().flat_map(|grammar| parse(*grammar, &sql, &[])) {
                prop_assert_eq!(&parsed.text, &sql);
            }
        }
    }
}
