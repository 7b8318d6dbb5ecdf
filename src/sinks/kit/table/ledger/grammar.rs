//! Splits a statement into tokens. Only strings, quoted names, comments and parameters are
//! recognized here; the database checks the rest.

/// The database whose SQL a statement is written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum Grammar {
    Postgres,
    Mysql,
    Sqlite,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum SqlToken {
    /// White space or a comment.
    Blank,
    /// A named parameter, such as `:id`.
    Parameter,
    /// A placeholder of the database, which begins with this sign.
    Placeholder(char),
    Semicolon,
    Other,
}

/// A string, a quoted name or a comment has no end.
#[derive(Debug)]
pub(in crate::sinks) struct UnterminatedToken;

impl Grammar {
    /// Returns the placeholder with this number, from 1.
    pub(super) fn placeholder(self, number: usize) -> String {
        match self {
            Self::Postgres => format!("${number}"),
            Self::Mysql | Self::Sqlite => "?".to_owned(),
        }
    }

    /// Yields the kind and the text of each token. An error is the last item.
    pub(in crate::sinks) fn tokens(
        self,
        sql: &str,
    ) -> impl Iterator<Item = Result<(SqlToken, &str), UnterminatedToken>> {
        let mut remainder = sql;
        std::iter::from_fn(move || {
            let unread = std::mem::take(&mut remainder);
            if unread.is_empty() {
                return None;
            }
            Some(self.next_token(unread.as_bytes()).map(|(token, length)| {
                let text;
                (text, remainder) = unread.split_at(length);
                (token, text)
            }))
        })
    }

    /// Returns the kind and the length of the token at the start of `sql`.
    fn next_token(self, sql: &[u8]) -> Result<(SqlToken, usize), UnterminatedToken> {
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
            (Self::Postgres, [b'$', ..]) => dollar_token(sql)?,
            (Self::Mysql | Self::Sqlite, [sign @ b'?', ..])
            | (Self::Sqlite, [sign @ (b'$' | b'@'), ..] | [sign @ b':', b'0'..=b'9', ..]) => {
                (SqlToken::Placeholder(char::from(*sign)), 1)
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

pub(super) const fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}

/// Returns the length of the word at the start of `sql`.
fn word_length(sql: &[u8]) -> usize {
    sql.iter().take_while(|byte| is_in_word(**byte)).count()
}

/// Returns the length up to and including the first `end`.
fn length_through(sql: &[u8], end: &[u8]) -> Result<usize, UnterminatedToken> {
    let start = memchr::memmem::find(sql, end).ok_or(UnterminatedToken)?;
    Ok(start + end.len())
}

/// Returns the length of a string with backslash escapes, after its opening quote.
fn escaped_string_length(sql: &[u8]) -> Result<usize, UnterminatedToken> {
    let mut remainder = sql;
    loop {
        remainder = match remainder {
            [b'\\', _, rest @ ..] | [b'\'', b'\'', rest @ ..] => rest,
            [b'\'', rest @ ..] => return Ok(sql.len() - rest.len()),
            [_, rest @ ..] => rest,
            [] => return Err(UnterminatedToken),
        };
    }
}

/// Reads a string like `$tag$text$tag$`, or a placeholder like `$1`.
fn dollar_token(sql: &[u8]) -> Result<(SqlToken, usize), UnterminatedToken> {
    let mut first_word = sql.iter().take(word_length(sql)).skip(1);
    let Some(tag_length) = first_word.position(|byte| *byte == b'$') else {
        return Ok((SqlToken::Placeholder('$'), word_length(sql)));
    };
    let (delimiter, rest) = sql.split_at(tag_length + 2);
    let length = delimiter.len() + length_through(rest, delimiter)?;
    Ok((SqlToken::Other, length))
}

/// Returns the length of a comment that can contain other comments.
fn nested_comment_length(sql: &[u8]) -> Result<usize, UnterminatedToken> {
    let mut depth = 0;
    let mut remainder = sql;
    loop {
        (depth, remainder) = match remainder {
            [b'/', b'*', rest @ ..] => (depth + 1, rest),
            [b'*', b'/', rest @ ..] if depth == 1 => return Ok(sql.len() - rest.len()),
            [b'*', b'/', rest @ ..] => (depth - 1, rest),
            [_, rest @ ..] => (depth, rest),
            [] => return Err(UnterminatedToken),
        };
    }
}
