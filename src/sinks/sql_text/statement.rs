//! The facts that the tokens of a statement prove. What the statement means is left to the database.

use super::grammar::{Grammar, is_name, quoted_name};

/// A statement of the setting `sql`, without its blanks and comments.
#[derive(Debug)]
pub struct WrittenStatement<'a>(Vec<&'a str>);

impl<'a> WrittenStatement<'a> {
    pub fn new(sql: &'a str, grammar: Grammar) -> Self {
        Self(grammar.words(sql))
    }

    /// Whether it begins with `INSERT INTO` and this table, in any schema.
    pub fn inserts_into(&self, table: &str) -> bool {
        self.after(&["INSERT", "INTO"])
            .is_some_and(|rest| begins_with_table(rest, table))
    }

    /// Whether it begins with `UPDATE` and this table, in any schema.
    pub fn updates(&self, table: &str) -> bool {
        self.after(&["UPDATE"])
            .is_some_and(|rest| begins_with_table(rest, table))
    }

    /// Whether it is an `UPDATE`, or an `INSERT` that has no way to change a row.
    pub fn is_plain(&self) -> bool {
        let is_insert = self.after(&["INSERT", "INTO"]).is_some();
        self.after(&["UPDATE"]).is_some() || (is_insert && position(&self.0, "UPDATE").is_none())
    }

    pub fn mentions(&self, name: &str) -> bool {
        self.0.iter().any(|word| is_name(word, name))
    }

    /// Whether the name occurs after the first `WHERE`.
    pub fn has_in_condition(&self, name: &str) -> bool {
        let (_, condition) = self.split_at_condition();
        condition.iter().any(|word| is_name(word, name))
    }

    /// The columns, in lower case, that a condition compares with a parameter, as in `id = :id`.
    pub fn compared_columns(&self) -> Vec<String> {
        let (_, condition) = self.split_at_condition();
        let column = |words: &[&str]| match words {
            [name, "=", value] if is_parameter(value) => {
                Some(quoted_name(name).as_deref().unwrap_or(name).to_lowercase())
            }
            _ => None,
        };
        condition.windows(3).filter_map(column).collect()
    }

    /// Whether a parameter alone chooses a value, as in `CASE WHEN :note THEN`.
    pub fn tests_parameter(&self) -> bool {
        self.0.windows(3).any(|words| {
            matches!(words, [when, value, then] if is_parameter(value)
                && when.eq_ignore_ascii_case("WHEN") && then.eq_ignore_ascii_case("THEN"))
        })
    }

    /// Whether each parameter before the `WHERE` is the first argument of `coalesce`.
    pub fn coalesces_every_value(&self) -> bool {
        let (values, _) = self.split_at_condition();
        values.windows(3).all(|words| match words {
            [function, bracket, value] if is_parameter(value) => {
                function.eq_ignore_ascii_case("coalesce") && *bracket == "("
            }
            _ => true,
        })
    }

    /// The tokens after these keywords, if the statement begins with them.
    fn after(&self, keywords: &[&str]) -> Option<&[&'a str]> {
        let (first, rest) = self.0.split_at_checked(keywords.len())?;
        let mut pairs = first.iter().zip(keywords);
        pairs
            .all(|(word, keyword)| word.eq_ignore_ascii_case(keyword))
            .then_some(rest)
    }

    fn split_at_condition(&self) -> (&[&'a str], &[&'a str]) {
        self.0
            .split_at(position(&self.0, "WHERE").unwrap_or(self.0.len()))
    }
}

fn position(words: &[&str], keyword: &str) -> Option<usize> {
    words
        .iter()
        .position(|word| word.eq_ignore_ascii_case(keyword))
}

fn is_parameter(word: &str) -> bool {
    word.strip_prefix(':')
        .is_some_and(|name| !name.is_empty() && name != ":")
}

fn unqualified(table: &str) -> &str {
    table.rsplit('.').next().unwrap_or(table)
}

/// Two schemas can have tables of one name, so a schema counts if both sides name one.
fn begins_with_table(words: &[&str], table: &str) -> bool {
    match (words, table.split_once('.')) {
        ([first, ".", second, ..], Some((schema, name))) => {
            is_name(first, schema) && is_name(second, name)
        }
        ([_, ".", second, ..], None) => is_name(second, table),
        ([first, ..], _) => is_name(first, table) || is_name(first, unqualified(table)),
        ([], _) => false,
    }
}
