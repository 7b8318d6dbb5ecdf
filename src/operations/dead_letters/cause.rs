//! Derives the *cause* of a dead letter, by which commands group letters: the error text without
//! the values that differ from message to message. `row 17 has "abc"` becomes `row N has "*"`.
//!
//! An error can end with the response of any destination, so this is a heuristic. Where it errs,
//! one cause is shown as several, or two as one; `--error` and `--where` tell them apart.

use jetsink_dead_letter::Summary;

/// A cause is cut to this length. A long error was truncated at a place that depends on its values,
/// so its end would make equal causes differ.
const MAX_CAUSE_CHARACTERS: usize = 200;
const MAX_ERROR_CHARACTERS: usize = 4 * MAX_CAUSE_CHARACTERS;
/// The length of an SQLSTATE.
const MAX_CODE_LENGTH: usize = 5;
/// A short word after one of these is an error code, and is kept even if it is a number.
const BEFORE_A_CODE: [&str; 4] = ["status", "sqlstate", "code", "error"];
/// The word after one of these is a name from a schema or the configuration, and is kept.
const BEFORE_A_NAME: [&str; 7] = [
    "column",
    "table",
    "relation",
    "constraint",
    "field",
    "header",
    "index",
];
/// In a JSON response, the values of these keys describe the error.
const BEFORE_A_DESCRIPTION: [&str; 5] = ["message", "reason", "title", "detail", "type"];

/// Returns the letter's error with `N` for each number and `*` for each other value. For a letter
/// without an error, returns the reason code.
pub fn cause(letter: &Summary) -> String {
    match &letter.error {
        Some(error) if !error.trim().is_empty() => cause_of_error(error),
        Some(_) | None => {
            let reason = letter.reason.as_ref().or(letter.error_type.as_ref());
            reason.map_or_else(|| "-".to_owned(), String::clone)
        }
    }
}

pub fn cause_of_error(error: &str) -> String {
    // Anybody who may publish to the stream can store an error of any length.
    let error: String = error.chars().take(MAX_ERROR_CHARACTERS).collect();
    let cause: String = without_values(&error)
        .chars()
        .take(MAX_CAUSE_CHARACTERS)
        .collect();
    without_times(cause.trim())
}

/// Removes or shortens `*:N:*`, which is what [`without_values`] makes of a timestamp. This is also
/// applied to the operator's filter, which may have the longer form.
pub(super) fn without_times(cause: &str) -> String {
    cause.replace(" at *:N:*", "").replace("*:N:*", "*")
}

/// Replaces the numbers, ids and quoted values in a text with placeholders.
fn without_values(text: &str) -> String {
    let mut result = String::new();
    let mut previous_word = "";
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_apostrophe = result.ends_with(char::is_alphanumeric);
        if first.is_alphanumeric() {
            let (word, after) = split_word(rest);
            result.push_str(constant_word(word, previous_word, &result));
            previous_word = word;
            rest = after;
        } else if matches!(first, '"' | '\'' | '`') && !is_apostrophe {
            let (inner, after) = split_quoted(rest, first);
            let is_json_key = after.starts_with(':') && result.trim_end().ends_with(['{', ',']);
            let inner_text = if is_json_key || introduces_constant(previous_word, &result) {
                without_values(&inner.replace("\\\"", "\""))
            } else {
                "*".to_owned()
            };
            result.push_str(&format!("{first}{inner_text}{first}"));
            previous_word = if is_json_key { inner } else { "" };
            rest = after;
        } else if let Some(values) = rest.strip_prefix("=(") {
            // PostgreSQL's `Key (id)=(17)`.
            result.push_str("=(*)");
            rest = values.split_once(')').map_or("", |(_, after)| after);
        } else {
            result.push(first);
            rest = rest.strip_prefix(first).unwrap_or_default();
        }
    }
    result
}

/// Splits off the first word, which can be a name, a number, a date, an id or an address.
fn split_word(text: &str) -> (&str, &str) {
    let is_inside = |sign: char| sign.is_alphanumeric() || "_-.@+".contains(sign);
    let (word, _) = text.split_at(text.find(|sign| !is_inside(sign)).unwrap_or(text.len()));
    text.split_at(word.trim_end_matches('.').len())
}

/// The text between the quotes, and what follows. An error that was cut lacks the closing quote.
fn split_quoted(text: &str, quote: char) -> (&str, &str) {
    let text = text.strip_prefix(quote).unwrap_or(text);
    let mut is_escaped = false;
    let closing = text.split_once(|sign: char| {
        let closes = sign == quote && !is_escaped;
        is_escaped = sign == '\\' && !is_escaped;
        closes
    });
    closing.unwrap_or((text, ""))
}

/// Whether the quoted text after `word` is a name or a description, rather than a value. `before`
/// is the text before the opening quote.
fn introduces_constant(word: &str, before: &str) -> bool {
    let is_json_value = before.trim_end().ends_with("\":");
    is_one_of(word, &BEFORE_A_NAME)
        || (is_json_value
            && (is_one_of(word, &BEFORE_A_DESCRIPTION) || is_one_of(word, &BEFORE_A_CODE)))
}

/// The word itself, or a placeholder if it is a value. `before` is the text before the word.
fn constant_word<'a>(word: &'a str, previous_word: &str, before: &str) -> &'a str {
    if word.contains('@') {
        return "*";
    }
    let digits = word.chars().filter(char::is_ascii_digit).count();
    let is_code = is_one_of(previous_word, &BEFORE_A_CODE) && word.len() <= MAX_CODE_LENGTH;
    if digits == 0 || is_code || before.ends_with("rules[") {
        return word;
    }
    if word
        .chars()
        .all(|sign| sign.is_ascii_digit() || sign == '.')
    {
        return "N";
    }
    // Such as `address2`, `int4` and `sha256`.
    let stem = word.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let is_term = digits <= 3
        && word.len() - stem.len() == digits
        && stem.len() > 1
        && stem.ends_with(char::is_alphabetic);
    let is_name = is_one_of(previous_word, &BEFORE_A_NAME) || word.starts_with("payload.");
    if is_term || is_name || word.starts_with("UTF-") {
        word
    } else {
        "*"
    }
}

fn is_one_of(word: &str, words: &[&str]) -> bool {
    words.iter().any(|other| other.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};

    use super::*;

    #[test]
    fn values_go_and_names_and_codes_stay() {
        for (error, expected) in [
            (
                "the server gave up at 2026-12-30T06:27:05.12Z",
                "the server gave up",
            ),
            (
                "the payload has 12 bytes, the limit is 8",
                "the payload has N bytes, the limit is N",
            ),
            (
                "expected value at line 2 column 11",
                "expected value at line N column N",
            ),
            (
                "does not fit the schema at /items/17/n: type",
                "does not fit the schema at /items/N/n: type",
            ),
            (
                r#"a value is wrong (SQLSTATE 22P02, table t, column line_2): invalid input for type integer: "n/a""#,
                r#"a value is wrong (SQLSTATE 22P02, table t, column line_2): invalid input for type integer: "*""#,
            ),
            (
                r#"violates constraint "orders_pkey": Key (id)=(A, 7) exists."#,
                r#"violates constraint "orders_pkey": Key (id)=(*) exists."#,
            ),
            (
                r#"status 422: {"error":"no customer \"Ann\" or c-17","id":"abc"}"#,
                r#"status 422: {"error":"no customer "*" or *","id":"*"}"#,
            ),
            (
                "the user's ann@example.org has 0b5e7c1a-93f2 in 'cut",
                "the user's * has * in '*'",
            ),
            (
                "transform.rules[1].keep: payload.line_2 is no int4 in UTF-8",
                "transform.rules[1].keep: payload.line_2 is no int4 in UTF-8",
            ),
        ] {
            assert_eq!(cause_of_error(error), expected);
        }
    }

    #[test]
    fn a_letter_without_an_error_has_its_reason_as_cause() {
        let letter = Summary {
            reason: Some("sink_refused".into()),
            ..Summary::default()
        };
        assert_eq!(cause(&letter), "sink_refused");
    }

    proptest! {
        #[test]
        fn any_error_has_a_short_cause(error in any::<String>()) {
            prop_assert!(cause_of_error(&error).chars().count() <= MAX_CAUSE_CHARACTERS);
        }
    }
}
