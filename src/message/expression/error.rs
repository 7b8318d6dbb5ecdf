//! Why a text is not an expression, and why an expression has no result for a message.

use std::fmt;

use cel::ExecutionError;

use super::compile::{MAX_BYTES, MAX_DEPTH};
use super::meter::MAX_STEPS;
use crate::message::record::PathError;

/// Why a text is not an expression that jetsink runs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{position}: {mistake}")]
pub(crate) struct ExpressionError {
    pub(super) position: Position,
    pub(super) mistake: Mistake,
}

/// A position in an expression. Both numbers count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) line: usize,
    pub(super) column: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mistake {
    #[error("this is not the syntax of CEL")]
    Syntax,
    #[error("the expression is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error("the expression has more than {MAX_DEPTH} levels")]
    TooDeep,
    #[error("{0}")]
    Path(PathError),
    #[error("there is no such function")]
    UnknownFunction { nearest: Option<&'static str> },
    #[error("the arguments do not fit the function")]
    Arguments { example: &'static str },
    #[error("a loop within a loop has no bounded cost")]
    NestedLoop,
    #[error("the pattern of matches is not a literal")]
    ComputedPattern,
    #[error("the pattern is not a regular expression, or is too large")]
    InvalidPattern,
    #[error("payload alone is the body as text, which has no fields or items")]
    BodyAsContainer,
}

impl ExpressionError {
    /// What to do about it.
    pub(crate) fn remedy(&self) -> String {
        match &self.mistake {
            Mistake::Syntax => {
                "write it like payload.total > 100 && payload.status != \"draft\"".into()
            }
            Mistake::TooLong | Mistake::TooDeep => {
                "simplify it; x in [1, 2, 3] compares with many values".into()
            }
            Mistake::Path(error @ PathError::Unknown { .. }) => format!(
                "{} (a constant text needs quotes within the expression: '\"text\"')",
                error.remedy()
            ),
            Mistake::Path(error) => error.remedy(),
            Mistake::UnknownFunction {
                nearest: Some(name),
            } => format!("did you mean {name}?"),
            Mistake::UnknownFunction { nearest: None } => {
                "docs/reference/expressions.md lists the functions".into()
            }
            Mistake::Arguments { example } => format!("write it like {example}"),
            Mistake::NestedLoop => "use one loop, or in for the inner one".into(),
            Mistake::ComputedPattern | Mistake::InvalidPattern => {
                "write it like subject.matches(r\"^orders\\.[a-z]+$\"), without look-around and \
                 back references"
                    .into()
            }
            Mistake::BodyAsContainer => {
                "name a value in it, like payload.items or payload[0]".into()
            }
        }
    }
}

impl Position {
    pub(super) const START: Self = Self { line: 1, column: 1 };

    /// The position of the byte with this offset.
    pub(super) fn of(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let line = before.rsplit('\n').next().unwrap_or_default();
        Self {
            line: before.matches('\n').count() + 1,
            column: line.chars().count() + 1,
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { line: 1, column } => write!(formatter, "at column {column}"),
            Self { line, column } => write!(formatter, "at line {line}, column {column}"),
        }
    }
}

/// Why an expression has no result for a message. No text here has anything of the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    #[error("the body is not JSON")]
    NotJson,
    /// With the path, as the configuration has it.
    #[error("the message has no {0}")]
    Missing(String),
    #[error("a map lacks the key, or a list the index")]
    NoSuchMember,
    #[error(
        "an operator or function does not take values of these types; arithmetic needs two int or two double"
    )]
    Types,
    #[error("a function cannot use or convert its argument")]
    Argument,
    #[error("division by zero")]
    DivisionByZero,
    #[error("a number or a time is out of range")]
    OutOfRange,
    #[error("a map has a key twice")]
    DuplicateKey,
    #[error("it needs more than {MAX_STEPS} steps")]
    TooCostly,
    #[error("the result is not true or false")]
    NotBoolean,
    #[error(
        "the result has no form in JSON: it is not finite, a type, or a map whose key is not a string"
    )]
    NotRepresentable,
}

impl From<&ExecutionError> for Failure {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the enum is open, and its other variants are about types"
    )]
    fn from(error: &ExecutionError) -> Self {
        match error {
            ExecutionError::NoSuchKey(_) | ExecutionError::IndexOutOfBounds(_) => {
                Self::NoSuchMember
            }
            ExecutionError::FunctionError { .. } => Self::Argument,
            ExecutionError::DivisionByZero(_) | ExecutionError::RemainderByZero(_) => {
                Self::DivisionByZero
            }
            ExecutionError::Overflow(..) => Self::OutOfRange,
            ExecutionError::DuplicateKey(_) => Self::DuplicateKey,
            _ => Self::Types,
        }
    }
}
