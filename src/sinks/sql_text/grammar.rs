//! Splits a statement into tokens. Only strings, quoted names, comments and parameters are
//! recognized here; the database checks the rest.

/// The database whose SQL a statement is written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grammar {
    Postgres,
    Mysql,
    Sqlite,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlToken {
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
pub struct UnterminatedToken;

impl Grammar {
    /// Returns the grammar of the sink of this name. `None` if that sink takes no statements.
    pub fn of_sink(name: &str) -> Option<Self> {
        match name {
            "postgres" => Some(Self::Postgres),
            "mysql" => Some(Self::Mysql),
            "sqlite" => Some(Self::Sqlite),
            _ => None,
        }
    }

    /// Returns the tokens without blanks and comments, up to any token that has no end.
    pub fn words(self, sql: &str) -> Vec<&str> {
        let tokens = self.tokens(sql).map_while(Result::ok);
        let kept = tokens.filter(|(token, _)| *token != SqlToken::Blank);
        kept.map(|(_, text)| text).collect()
    }

    /// Returns how often the SQL has this name, in any case, with or without quotes. `None` if the
    /// SQL is empty, or has a token without an end.
    pub fn count_name(self, sql: &str, name: &str) -> Option<usize> {
        let tokens: Vec<_> = self.tokens(sql).collect::<Result<_, _>>().ok()?;
        let names = tokens.iter().filter(|(_, text)| is_name(text, name));
        (!tokens.is_empty()).then(|| names.count())
    }

    /// Returns the last part of a qualified name, without its quotes.
    pub fn last_name(self, qualified: &str) -> Option<String> {
        let last = self.words(qualified).pop()?;
        Some(quoted_name(last).unwrap_or_else(|| last.to_owned()))
    }

    /// Returns the placeholder with this number, from 1.
    pub fn placeholder(self, number: usize) -> String {
        match self {
            Self::Postgres => format!("${number}"),
            Self::Mysql | Self::Sqlite => "?".to_owned(),
        }
    }

    /// Yields the kind and the text of each token. An error is the last item.
    pub fn tokens(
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
            (_, [quote @ (b'\'' | b'"'), rest @ ..])
            | (Self::Mysql | Self::Sqlite, [quote @ b'`', rest @ ..]) => {
                (SqlToken::Other, 1 + quoted_length(rest, *quote)?)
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

pub const fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$') || !byte.is_ascii()
}

/// Returns the name within the quotes of a token. `None` if the token is no quoted name.
pub fn quoted_name(token: &str) -> Option<String> {
    let within = |(open, close): (&str, &str)| {
        let name = token.strip_prefix(open)?.strip_suffix(close)?;
        Some(name.replace(&close.repeat(2), close))
    };
    [("\"", "\""), ("`", "`"), ("[", "]")]
        .into_iter()
        .find_map(within)
}

/// Returns whether the token is this name, in any case, with or without quotes.
pub(super) fn is_name(token: &str, name: &str) -> bool {
    let quoted = quoted_name(token);
    quoted
        .as_deref()
        .unwrap_or(token)
        .eq_ignore_ascii_case(name)
}

/// Returns the length of a string or a quoted name, after its opening quote.
fn quoted_length(sql: &[u8], quote: u8) -> Result<usize, UnterminatedToken> {
    let mut length = length_through(sql, &[quote])?;
    // A doubled quote is part of the text.
    while let Some([next, rest @ ..]) = sql.get(length..)
        && *next == quote
    {
        length += 1 + length_through(rest, &[quote])?;
    }
    Ok(length)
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
