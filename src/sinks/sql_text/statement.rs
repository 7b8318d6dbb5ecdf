//! The facts that the tokens of a statement prove. What the statement means is left to the database.

use super::grammar::{Grammar, is_name, quoted_name};

/// A statement of the setting `sql`, without its blanks and comments.
#[derive(Debug)]
pub(crate) struct WrittenStatement<'a>(Vec<&'a str>);

impl<'a> WrittenStatement<'a> {
    pub(crate) fn new(sql: &'a str, grammar: Grammar) -> Self {
        Self(grammar.words(sql))
    }

    /// Whether it begins with `INSERT INTO` and this table, in any schema.
    pub(crate) fn inserts_into(&self, table: &str) -> bool {
        self.after(&["INSERT", "INTO"])
            .is_some_and(|rest| begins_with_table(rest, table))
    }

    /// Whether it begins with `UPDATE` and this table, in any schema.
    pub(crate) fn updates(&self, table: &str) -> bool {
        self.after(&["UPDATE"])
            .is_some_and(|rest| begins_with_table(rest, table))
    }

    /// The table after `INSERT INTO` or `UPDATE`, as the setting `table` would name it.
    pub(crate) fn table(&self, grammar: Grammar) -> Option<String> {
        let name = |word: &str| match quoted_name(word) {
            Some(name) => name,
            None if grammar == Grammar::Postgres => word.to_ascii_lowercase(),
            None => word.to_owned(),
        };
        match self
            .after(&["INSERT", "INTO"])
            .or_else(|| self.after(&["UPDATE"]))?
        {
            [schema, ".", table, ..] => Some(format!("{}.{}", name(schema), name(table))),
            [table, ..] => Some(name(table)),
            [] => None,
        }
    }

    /// Whether the parameter stands beside an arithmetic sign, in a cast, or first in a function other
    /// than `coalesce`.
    pub(crate) fn computes_with(&self, parameter: &str) -> bool {
        let is_sign = |word: &str| word.starts_with(['+', '-', '*', '/', '%', '|']) || word == "::";
        let opens_values = |word: &str| {
            ["coalesce", "VALUES", ","]
                .iter()
                .any(|name| word.eq_ignore_ascii_case(name))
        };
        let words = [&self.0[..], &[""]].concat();
        words.windows(4).any(|words| match words {
            [function, before, value, after] if value.strip_prefix(':') == Some(parameter) => {
                is_sign(before) || is_sign(after) || (*before == "(" && !opens_values(function))
            }
            _ => false,
        })
    }

    /// Whether it is an `UPDATE`, or an `INSERT` that has no way to change a row.
    pub(crate) fn is_plain(&self) -> bool {
        let is_insert = self.after(&["INSERT", "INTO"]).is_some();
        self.after(&["UPDATE"]).is_some() || (is_insert && position(&self.0, "UPDATE").is_none())
    }

    /// Whether the name occurs after the first `WHERE`.
    pub(crate) fn has_in_condition(&self, name: &str) -> bool {
        let (_, condition) = self.split_at_condition();
        condition.iter().any(|word| is_name(word, name))
    }

    /// The columns, in lower case, that a condition compares with a parameter, as in `id = :id`.
    pub(crate) fn compared_columns(&self) -> Vec<String> {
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
    pub(crate) fn tests_parameter(&self) -> bool {
        self.0.windows(3).any(|words| {
            matches!(words, [when, value, then] if is_parameter(value)
                && when.eq_ignore_ascii_case("WHEN") && then.eq_ignore_ascii_case("THEN"))
        })
    }

    /// Whether each parameter before the `WHERE` is the first argument of `coalesce`.
    pub(crate) fn coalesces_every_value(&self) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_stored_unchanged_only_without_arithmetic_casts_and_functions() {
        for (sql, computes) in [
            ("INSERT INTO Shop.\"T\" (n) VALUES (:n)", false),
            (
                "UPDATE shop.\"T\" SET n = coalesce(:n, n), m = :m + 1",
                false,
            ),
            ("UPDATE shop.\"T\" SET n = n + :n", true),
            ("UPDATE shop.\"T\" SET n = :n::integer", true),
            ("UPDATE shop.\"T\" SET n = round(:n)", true),
        ] {
            let statement = WrittenStatement::new(sql, Grammar::Postgres);
            assert_eq!(statement.table(Grammar::Postgres).unwrap(), "shop.T");
            assert_eq!(statement.computes_with("n"), computes, "{sql}");
        }
    }
}
