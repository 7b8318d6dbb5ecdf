//! Reads the values that an operator types, on the command line or into a form.

mod column;
mod time;

use std::ops::RangeInclusive;

use jetsink_base::reason::ReasonCode;
use jetsink_base::subject::{SubjectError, SubjectPattern, is_service};
use jetsink_config::nearest;
use jetsink_message::expression::{Expression, ExpressionError};

pub use self::column::ColumnFlag;
pub use self::time::{WrittenTime, parse_time};

/// Why a value cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ArgumentError {
    #[error(
        "neither a time such as 2026-11-30, \"2026-11-30 14:00\" or yesterday, nor an age such as 2h \
         or 7d; a time is in UTC unless it ends with an offset such as +01:00"
    )]
    NotATime,
    #[error("the time is out of range")]
    TimeOutOfRange,
    #[error("a range is 7, 7.., ..9 or 7..9")]
    NotARange,
    #[error("the range is empty")]
    EmptyRange,
    #[error("there is no such reason code; docs/reference/codes.md#reason-codes lists them")]
    UnknownReason,
    #[error("there is no such reason code; did you mean {0}?")]
    MisspeltReason(String),
    #[error("there is no such stage")]
    UnknownStage,
    #[error("there is no such filter")]
    UnknownFilter,
    #[error("write NAME=VALUE")]
    NotAHeader,
    #[error(transparent)]
    Subject(#[from] SubjectError),
    #[error("{error}; {}", error.remedy())]
    Expression { error: ExpressionError },
    #[error("it has a wildcard")]
    Wildcard,
    #[error(
        "messages on $JS. and $SYS. are commands to the server; name a subject that a stream captures"
    )]
    ServiceSubject,
}

/// Parses a range of sequences: `7`, `7..`, `..9` or `7..9`. Both ends are included.
pub fn parse_range(text: &str) -> Result<RangeInclusive<u64>, ArgumentError> {
    let number = |text: &str| text.parse::<u64>().map_err(|_| ArgumentError::NotARange);
    let number_or = |text: &str, default| {
        if text.is_empty() {
            Ok(default)
        } else {
            number(text)
        }
    };
    let range = match text.split_once("..") {
        None => number(text)?..=number(text)?,
        Some((first, last)) => {
            let last = last.strip_prefix('=').unwrap_or(last);
            number_or(first, 0)?..=number_or(last, u64::MAX)?
        }
    };
    if range.is_empty() {
        return Err(ArgumentError::EmptyRange);
    }
    Ok(range)
}

/// Validates the reason by which dead letters are filtered: a reason code such as
/// `payload_too_large`, or an error type such as `PolicyViolationError`. Any text with a capital
/// letter is accepted as an error type.
pub fn parse_reason(text: &str) -> Result<String, ArgumentError> {
    let codes: Vec<String> = ReasonCode::ALL.iter().map(ToString::to_string).collect();
    if text.contains(char::is_uppercase) || codes.iter().any(|code| code == text) {
        return Ok(text.to_owned());
    }
    Err(
        nearest(text, &codes).map_or(ArgumentError::UnknownReason, |code| {
            ArgumentError::MisspeltReason(code.to_owned())
        }),
    )
}

/// Parses an expression, such as that of `--where`.
pub fn parse_expression(text: &str) -> Result<Expression, ArgumentError> {
    Expression::parse(text).map_err(|error| ArgumentError::Expression { error })
}

/// Splits `NAME=VALUE` into the header's name and value.
pub fn parse_header(text: &str) -> Result<(String, String), ArgumentError> {
    let (name, value) = text.split_once('=').ok_or(ArgumentError::NotAHeader)?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Accepts one or more tokens of a subject, provided that none is a wildcard.
pub fn parse_literal_tokens(text: &str) -> Result<String, ArgumentError> {
    if !SubjectPattern::parse(text)?.is_literal() {
        return Err(ArgumentError::Wildcard);
    }
    Ok(text.to_owned())
}

/// Accepts a subject that messages may be published to.
pub fn parse_publish_subject(text: &str) -> Result<String, ArgumentError> {
    // The body would be a request to the server, which could delete a stream.
    if is_service(text) {
        return Err(ArgumentError::ServiceSubject);
    }
    parse_literal_tokens(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_both_ends() {
        assert_eq!(parse_range("7").unwrap(), 7..=7);
        assert_eq!(parse_range("7..").unwrap(), 7..=u64::MAX);
        assert_eq!(parse_range("..9").unwrap(), 0..=9);
        assert_eq!(parse_range("7..=9").unwrap(), 7..=9);
        assert!(
            parse_range("9..7").is_err() && parse_range("a").is_err() && parse_range("").is_err()
        );
    }

    #[test]
    fn a_reason_that_does_not_exist_is_a_mistake() {
        assert!(
            parse_reason("payload_too_large").is_ok()
                && parse_reason("PolicyViolationError").is_ok()
        );
        assert!(
            parse_reason("payload_to_large")
                .unwrap_err()
                .to_string()
                .ends_with("did you mean payload_too_large?")
        );
        assert!(
            parse_reason("zzz")
                .unwrap_err()
                .to_string()
                .contains("codes.md")
        );
    }
}
