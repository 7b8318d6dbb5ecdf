//! Tells whether the result of a user's statement depends on the order of the messages. Inserts and
//! counters give the same rows in any order.

use super::grammar::{Grammar, is_name, quoted_name};

/// The keywords that end a list of assignments.
const AFTER_ASSIGNMENTS: [&str; 7] = ["WHERE", "FROM", "RETURNING", "WHEN", "ORDER", "LIMIT", ";"];
/// The names under which an upsert sees the row that it wanted to insert.
const PROPOSED_ROW: [&str; 2] = ["excluded", "new"];
const CLOCKS: [&str; 2] = ["now", "current_timestamp"];

impl Grammar {
    /// Returns whether the statement can undo the changes of newer messages, if it runs after them.
    /// With `must_match`, a query is known to be only a test.
    pub fn can_set_rows_back(self, sql: &str, must_match: bool) -> bool {
        let words = self.words(sql);
        let mut has_known_effect = must_match;
        let mut previous = "";
        let mut rest = words.as_slice();
        while let [word, after @ ..] = rest {
            // `replace` is also a function, and `FOR UPDATE` only locks.
            let replaces = is(word, "REPLACE") && (previous.is_empty() || is(previous, "OR"));
            let updates = is(word, "UPDATE") && !is(previous, "FOR");
            if is(word, "DELETE") || replaces || (updates && !only_counts(previous, after)) {
                return true;
            }
            has_known_effect |= updates || is(word, "INSERT");
            (previous, rest) = (word, after);
        }
        // Any other query is only of use if it calls a function, which can do anything.
        !has_known_effect
    }
}

/// Whether the `UPDATE` between `previous` and `words` only adds to columns, and notes the time.
fn only_counts(previous: &str, words: &[&str]) -> bool {
    // MySQL's `ON DUPLICATE KEY UPDATE` has no `SET`.
    let list = if is(previous, "KEY") {
        Some(words)
    } else {
        words.splitn(2, |word| is(word, "SET")).nth(1)
    };
    list.is_some_and(|list| assignments(list).into_iter().all(commutes))
}

/// Splits the list at the start of `words`.
fn assignments<'a>(words: &'a [&'a str]) -> Vec<&'a [&'a str]> {
    let mut depth = 0;
    let depths = words.iter().map(|word| {
        depth += i32::from(*word == "(" || is(word, "CASE"));
        depth -= i32::from(*word == ")" || is(word, "END"));
        (depth, *word)
    });
    let list = depths.take_while(|(depth, word)| {
        *depth > 0 || (*depth == 0 && !AFTER_ASSIGNMENTS.iter().any(|end| is(word, end)))
    });
    let list = Vec::from_iter(list);
    let mut start = 0;
    let parts = list.split(|item| *item == (0, ",")).map(|part| {
        let range = start..start + part.len();
        start = range.end + 1;
        words.get(range).unwrap_or_default()
    });
    parts.collect()
}

/// Whether the assignment adds to its column, or reads the clock.
fn commutes(assignment: &[&str]) -> bool {
    let ([column, "=", value @ ..] | [_, ".", column, "=", value @ ..]) = assignment else {
        return false;
    };
    let column = quoted_name(column).unwrap_or_else(|| (*column).to_owned());
    let is_stored_value = |words: &[&str]| match words {
        [name] => is_name(name, &column),
        [table, ".", name] => {
            is_name(name, &column) && !PROPOSED_ROW.iter().any(|row| is_name(table, row))
        }
        _ => false,
    };
    let is_old_value = |words: &[&str]| match words {
        [function, "(", value @ .., ",", "0", ")"] => {
            (is(function, "coalesce") || is(function, "ifnull")) && is_stored_value(value)
        }
        _ => is_stored_value(words),
    };
    let mut first = value.splitn(2, |word| matches!(*word, "+" | "-"));
    let mut last = value.rsplitn(2, |word| *word == "+");
    let adds = |terms: &mut dyn Iterator<Item = &[&str]>| {
        terms.next().is_some_and(is_old_value) && terms.next().is_some()
    };
    let is_clock = matches!(value, [name] | [name, "(", ")"]
        if CLOCKS.iter().any(|clock| is(name, clock)));
    is_clock || adds(&mut first) || adds(&mut last)
}

fn is(word: &str, keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_inserts_and_counters_give_the_same_rows_in_any_order() {
        let upsert = "INSERT INTO t VALUES (:id, :n) ON CONFLICT (id) DO";
        for (sql, expected) in [
            (format!("{upsert} NOTHING"), false),
            (format!("{upsert} UPDATE SET n = t.n + excluded.n"), false),
            (format!("{upsert} UPDATE SET n = excluded.n + t.n"), false),
            (format!("{upsert} UPDATE SET n = excluded.n + 1"), true),
            (format!("{upsert} UPDATE SET n = excluded.n"), true),
            (format!("{upsert} UPDATE SET (n, m) = (n + 1, :n)"), true),
        ] {
            assert_eq!(
                Grammar::Postgres.can_set_rows_back(&sql, false),
                expected,
                "{sql}"
            );
        }
        for (sql, expected) in [
            (
                "INSERT INTO t VALUES (:n) ON DUPLICATE KEY UPDATE n = n + VALUES(n)",
                false,
            ),
            (
                "INSERT INTO t VALUES (:n) ON DUPLICATE KEY UPDATE n = VALUES(n)",
                true,
            ),
            (
                "UPDATE t SET `n` = n - :n, m = ifnull(m, 0) + 1, at = now() WHERE id = :id",
                false,
            ),
            (
                "UPDATE t SET n = n + CASE WHEN :a THEN 1 ELSE round(:b, 2) END;",
                false,
            ),
            (
                "UPDATE t SET n = n + CASE WHEN :a THEN 1 END, status = :a",
                true,
            ),
            ("UPDATE t SET n = n + 1, status = 'paid'", true),
            ("UPDATE t SET n = :n - n", true),
            ("UPDATE t SET n = m + :n", true),
            ("UPDATE t SET n = coalesce(:n, n)", true),
            ("REPLACE INTO t VALUES (:n)", true),
        ] {
            assert_eq!(
                Grammar::Mysql.can_set_rows_back(sql, false),
                expected,
                "{sql}"
            );
        }
    }
}
