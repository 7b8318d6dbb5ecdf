//! Why a text is not an expression, and why an expression has no result for a message.

use std::fmt;

use super::syntax::{MAX_BYTES, MAX_DEPTH};
use super::value::Value;
use crate::record::PathError;

/// Why a text is not an expression that jetsink runs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{position}: {mistake}")]
pub struct ExpressionError {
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
    /// `seeks_default`: the text has `?.` or `??`, as other languages write it.
    #[error("this is not the syntax of CEL")]
    Syntax { seeks_default: bool },
    #[error("a placeholder in this string lacks its closing brace")]
    OpenPlaceholder,
    #[error("this string has a field in braces, which would be copied as it is")]
    LiteralField,
    #[error("the expression is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error("the expression has more than {MAX_DEPTH} levels")]
    TooDeep,
    #[error("{0}")]
    Path(PathError),
    /// With the path in brackets. A flag shows no remedy, so the path is part of this text.
    #[error("a name with a hyphen needs brackets: {0}")]
    Hyphen(String),
    #[error("there is no function {name}")]
    UnknownFunction {
        name: String,
        nearest: Option<&'static str>,
    },
    #[error("the arguments do not fit {name}")]
    Arguments {
        name: &'static str,
        example: &'static str,
    },
    #[error("a loop within a loop is not allowed")]
    NestedLoop,
    #[error("the pattern is not a literal")]
    ComputedPattern,
    #[error("the pattern is not a regular expression: {0}")]
    InvalidPattern(String),
    #[error("the pattern is too large")]
    HugePattern,
    #[error("the pattern has more than one group")]
    SeveralGroups,
    #[error("the pattern has no named group")]
    NoNamedGroup,
    #[error("the format is not a literal in the syntax of strftime")]
    TimeFormat,
    #[error("payload alone is text, which has no fields or items")]
    BodyAsContainer,
}

impl ExpressionError {
    /// What to do about it in a [`BodyExpression`](super::BodyExpression).
    pub fn remedy_for_body(&self) -> String {
        const EXAMPLES: &str = r#"write JSON like {"text": "Hot in {payload.room}", "t": {payload.temp}}, or text in its own quotes like "Hot in {payload.room}""#;
        let seeks_default = false;
        if self.mistake == (Mistake::Syntax { seeks_default }) {
            return EXAMPLES.to_owned();
        }
        let Mistake::Path(error) = &self.mistake else {
            return self.remedy();
        };
        let advice = match error {
            PathError::Unknown { .. } => format!("for a key or a text, {EXAMPLES}"),
            PathError::Shape { .. } | PathError::Syntax => {
                "a raw string, r\"…\", has no placeholders".to_owned()
            }
        };
        format!("{} ({advice})", error.remedy())
    }

    /// What to do about it.
    pub fn remedy(&self) -> String {
        match &self.mistake {
            Mistake::Syntax {
                seeks_default: true,
            } => "write a default like coalesce(payload.a.b, 0), and an optional \
                 field like payload.?a"
                .into(),
            Mistake::Syntax { .. } => {
                "write it like payload.total > 100 && payload.status != \"draft\"".into()
            }
            Mistake::LiteralField => "in body and in a transform's payload, write single braces without spaces, like \
                 {payload.id}; elsewhere, join texts, like \"id \" + string(payload.id); if the braces are meant, write a raw string, r\"…\""
                .into(),
            Mistake::OpenPlaceholder => {
                "write it like \"Hot in {payload.room}\"; a raw string, r\"…\", has no placeholders"
                    .into()
            }
            Mistake::TooLong | Mistake::TooDeep => {
                "simplify it; x in [1, 2, 3] compares with many values".into()
            }
            Mistake::Path(error @ PathError::Unknown { .. }) => format!(
                "{} (a constant text needs quotes within the expression: '\"text\"')",
                error.remedy()
            ),
            Mistake::Path(error) => error.remedy(),
            Mistake::Hyphen(_) => "write that, because a hyphen after a dot subtracts".into(),
            Mistake::UnknownFunction {
                nearest: Some(name),
                ..
            } => format!("did you mean {name}?"),
            Mistake::UnknownFunction { name, .. } if name == "now" => {
                "there is no clock; timestamp is the time at which the stream \
                 stored the message"
                    .into()
            }
            Mistake::UnknownFunction { .. } => {
                "to list the functions, run: jetsink settings functions".into()
            }
            Mistake::Arguments { example, .. } => format!("write it like {example}"),
            Mistake::NestedLoop => {
                "use a single loop, or replace the inner loop with the operator in".into()
            }
            Mistake::ComputedPattern | Mistake::InvalidPattern(_) => {
                "write it like subject.matches(r\"^orders\\.[a-z]+$\"), without look-around and \
                 back references"
                    .into()
            }
            Mistake::HugePattern => {
                "repeat less, or write [[:word:]] for \\w, which covers all of Unicode".into()
            }
            Mistake::SeveralGroups => {
                "write (?:…) for the other groups, or name them all and use regex.captures".into()
            }
            Mistake::NoNamedGroup => "name each group, like (?<level>[A-Z]+)".into(),
            Mistake::TimeFormat => "write it like \"%d.%m.%Y %H:%M:%S %z\", without %Z".into(),
            Mistake::BodyAsContainer => "write json.decode(payload) to read it as JSON, or name a \
                 value like payload.items"
                .into(),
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
pub enum Failure {
    #[error("the payload is not JSON")]
    NotJson,
    #[error("the payload is not UTF-8 text")]
    NotUtf8,
    /// With the path, as the configuration has it.
    #[error("the message has no {0}")]
    Missing(String),
    /// With the path, if the placeholder is nothing else.
    #[error("{} is null, so it has no text", .0.as_deref().unwrap_or("a placeholder"))]
    NullInString(Option<String>),
    /// With the path.
    #[error("{0} is not a time, so it cannot have a format")]
    NoTime(String),
    /// With the key, as the configuration has it.
    #[error("a map has no key {0}")]
    NoSuchField(String),
    #[error("a map lacks the key, or a list lacks the index")]
    NoSuchMember,
    #[error("{function} is not defined for ({types})")]
    Types {
        function: &'static str,
        types: String,
    },
    #[error("{function}: {why}")]
    Argument {
        function: &'static str,
        why: &'static str,
    },
    #[error(
        "/ has an integer and a double; write 5.0 for 5, or double(x), so that it \
         keeps the fraction for every message"
    )]
    MixedDivision,
    /// With the operator or function.
    #[error("{0} has an integer that a double cannot hold exactly; write double(x) to round it")]
    InexactInteger(&'static str),
    #[error("division by zero")]
    DivisionByZero,
    /// With the operator or function.
    #[error("the result of {0} is out of range")]
    OutOfRange(&'static str),
    #[error("a whole number beyond 64 bits can only be passed on, or converted by string()")]
    HugeInteger,
    #[error("a map has a key twice")]
    DuplicateKey,
    #[error("the expression needs more than {limit} steps for this message")]
    TooCostly { limit: usize },
    #[error("the result is not true or false")]
    NotBoolean,
    #[error(
        "the result has no form in JSON: it is NaN, infinity, a type, or a map with a key that is not a string"
    )]
    NotRepresentable,
}

impl Failure {
    /// The text for a failed condition, with the remedy for an optional field.
    pub fn in_condition(&self) -> String {
        if let Self::Missing(path) = self
            && path.starts_with("payload.")
        {
            return format!(
                "{self}; if that field is optional, begin the condition with has({path}) &&"
            );
        }
        self.to_string()
    }

    /// What to write instead in a [`BodyExpression`](super::BodyExpression), as the end of a sentence.
    pub fn advice_for_body(&self) -> String {
        if let Self::Missing(path) | Self::NullInString(Some(path)) = self
            && path.contains(['.', '['])
        {
            return format!("; for a default, write {{coalesce({path}, \"none\")}}");
        }
        if matches!(self, Self::Types { function: "+", .. }) {
            return "; put a value into a text like \"It is {payload.temp} degrees\"".to_owned();
        }
        String::new()
    }

    /// The operator or function does not take values of these types.
    pub(super) fn types<'value, 'a: 'value>(
        function: &'static str,
        values: impl IntoIterator<Item = &'value Value<'a>>,
    ) -> Self {
        let types: Vec<_> = values.into_iter().map(Value::type_name).collect();
        Self::Types {
            function,
            types: types.join(", "),
        }
    }
}
