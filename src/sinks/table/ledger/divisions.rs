//! Finds the placeholders of a statement that take part in a division.
//!
//! SQLite truncates the quotient of two integers, so a `decimal` must be bound as a real there.
//! Elsewhere a whole number must stay an integer, because a text column would store a real as `7.0`.
//! For PostgreSQL, the result only decides about a warning.

use std::collections::HashMap;
use std::mem::{replace, take};

/// The operands of these operators do not become part of a number.
const NON_ARITHMETIC_OPERATORS: [&str; 10] = [
    "=", "<", ">", "!", "|", "IN", "IS", "LIKE", "GLOB", "BETWEEN",
];

/// The other tokens that end an arithmetic expression.
const SEPARATORS: [&str; 17] = [
    ",",
    "SELECT",
    "FROM",
    "JOIN",
    "ON",
    "WHERE",
    "BY",
    "HAVING",
    "LIMIT",
    "SET",
    "VALUES",
    "RETURNING",
    "AND",
    "OR",
    "WHEN",
    "THEN",
    "ELSE",
];

/// Reads the tokens of a statement in which each placeholder is `?`.
#[derive(Debug, Default)]
pub(super) struct DivisionScanner {
    placeholders_seen: usize,
    innermost: BracketLevel,
    enclosing: Vec<BracketLevel>,
    in_divisions: Vec<SqlOperand>,
    follows_as: bool,
    /// The operands of the expressions that `AS` has given each name.
    aliases: HashMap<String, Vec<SqlOperand>>,
}

#[derive(Clone, Debug)]
enum SqlOperand {
    Placeholder(usize),
    /// Any other token, which can be the alias of a subquery's column.
    Name(String),
}

/// The whole statement, or the text within parentheses or within `CASE` and `END`.
#[derive(Debug, Default)]
struct BracketLevel {
    current: ArithmeticExpression,
    /// The operands of finished expressions that can make up the value of the brackets.
    results: Vec<SqlOperand>,
}

#[derive(Debug, Default)]
struct ArithmeticExpression {
    operands: Vec<SqlOperand>,
    divides: bool,
    is_compared_or_joined: bool,
}

impl DivisionScanner {
    pub(super) fn read(&mut self, token: &str) {
        let follows_as = take(&mut self.follows_as);
        match token.to_ascii_uppercase().as_str() {
            "?" => {
                let placeholder = SqlOperand::Placeholder(self.placeholders_seen);
                self.innermost.current.operands.push(placeholder);
                self.placeholders_seen += 1;
            }
            "/" => self.innermost.current.divides = true,
            "(" | "CASE" => self.enclosing.push(take(&mut self.innermost)),
            ")" | "END" => {
                self.end_expression();
                let outer = self.enclosing.pop().unwrap_or_default();
                let closed = replace(&mut self.innermost, outer);
                self.innermost.current.operands.extend(closed.results);
            }
            token if NON_ARITHMETIC_OPERATORS.contains(&token) => {
                self.innermost.current.is_compared_or_joined = true;
                self.end_expression();
                self.innermost.current.is_compared_or_joined = true;
            }
            token if SEPARATORS.contains(&token) => self.end_expression(),
            // The name before a dot is that of a table, whose other columns are no operands.
            "." => drop(self.innermost.current.operands.pop()),
            "AS" => self.follows_as = true,
            token => {
                let name = token.trim_matches(['"', '`', '[', ']']).to_owned();
                let operands = &mut self.innermost.current.operands;
                if follows_as {
                    self.aliases
                        .entry(name)
                        .or_default()
                        .extend_from_slice(operands);
                } else {
                    operands.push(SqlOperand::Name(name));
                }
            }
        }
    }

    /// Returns the indices of the placeholders in the expressions that divide, directly or by an
    /// alias.
    pub(super) fn finish(mut self) -> Vec<usize> {
        self.end_expression();
        let mut placeholders = Vec::new();
        while let Some(operand) = self.in_divisions.pop() {
            match operand {
                SqlOperand::Placeholder(index) => placeholders.push(index),
                SqlOperand::Name(name) => {
                    let operands = self.aliases.remove(&name).unwrap_or_default();
                    self.in_divisions.extend(operands);
                }
            }
        }
        placeholders
    }

    fn end_expression(&mut self) {
        let expression = take(&mut self.innermost.current);
        if expression.divides {
            self.in_divisions.extend(expression.operands);
        } else if !expression.is_compared_or_joined {
            self.innermost.results.extend(expression.operands);
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_sql_text::Grammar;

    #[test]
    fn only_the_parameters_of_an_expression_that_divides_are_found() {
        for sql in [
            "INSERT INTO t VALUES (:no, :yes / 100, :no)",
            "UPDATE t SET a = :no, b = b * :yes/100 where c = :no",
            "SELECT 100 / -:yes, (:yes + 1) * 2 / 3, coalesce(:yes, 0) / 2",
            "SELECT :no || ': ' || (:yes / 100), printf('%s %f', :no, :yes / 100)",
            "SELECT CASE WHEN a = :no THEN :yes ELSE :yes END / 2, :no",
            "SELECT (SELECT sum(a * :yes) FROM t WHERE b IN (:no) AND :no <> c) / 2",
            "WITH p AS (SELECT :no AS id, :yes AS c) INSERT INTO t SELECT id, c / 100 FROM p",
            "SELECT p.id, p.D / 100 FROM (SELECT :no AS id, c AS d FROM (SELECT :yes AS [c])) AS p",
            "SELECT CAST(:no AS text), CAST(a AS text) / 2, :yes * .5 / 1.5",
            "SELECT :no + length('a/b?') /* / */",
        ] {
            let parsed = crate::ledger::parse::parse(Grammar::Sqlite, sql, &["no", "yes"]).unwrap();
            let written = [":no", ":yes"].map(|name| sql.matches(name).count());
            assert_eq!(parsed.columns.len(), written[0] + written[1], "{sql}");
            assert_eq!(parsed.in_divisions.len(), written[1], "{sql}");
            for (index, column) in parsed.columns.iter().enumerate() {
                assert_eq!(
                    parsed.in_divisions.contains(&index),
                    *column == 1,
                    "{index} in {sql}"
                );
            }
        }
    }
}
