//! Expressions in the Common Expression Language (CEL), over field paths
//! (docs/reference/expressions.md). Only this module uses the crate `cel`.
//!
//! `cel` parses ([`syntax`]). [`compile`] checks the names, and
//! [`evaluate`] runs the result on the JSON text of the message, so that a value that is only
//! passed on keeps its spelling. [`meter`] counts the work, and a [`Failure`] quotes no value.
//! A [`BodyExpression`] also has placeholders, which [`braces`] and [`placeholder`] find.

mod body;
mod braces;
mod compile;
mod error;
mod evaluate;
mod flow;
mod functions;
mod hyphens;
mod item;
mod meter;
mod operators;
mod outline;
mod output;
mod placeholder;
mod program;
mod row;
mod syntax;
mod text;
mod tree;
mod value;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use jetsink_base::json;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::body::BodyExpression;
use self::compile::Dialect;
pub use self::error::{ExpressionError, Failure};
pub use self::flow::{Flow, FlowForm, FlowStep};
pub use self::functions::function_examples;
pub use self::item::{Item, ItemPath};
pub use self::outline::{Comparison, Literal, Operand, Outline};
use self::program::Program;
pub use self::row::{Evaluation, RowExpression};
use crate::record::{FieldPath, JsonBody, PathValue, Record, TextType};

/// An expression that has been checked.
#[derive(Clone)]
pub struct Expression {
    text: String,
    form: Form,
}

#[derive(Clone)]
enum Form {
    Path(FieldPath),
    Program(Arc<Program>),
}

impl Expression {
    /// Checks and compiles an expression.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        Self::parse_as(text, Dialect::Plain)
    }

    fn parse_as(text: &str, dialect: Dialect) -> Result<Self, ExpressionError> {
        let form = match FieldPath::parse(text.trim()) {
            Ok(path) => Form::Path(path),
            Err(_) => Form::Program(Arc::new(compile::compile(text, dialect)?)),
        };
        Ok(Self {
            text: text.to_owned(),
            form,
        })
    }

    /// The field path, if the expression is nothing else.
    pub const fn as_path(&self) -> Option<&FieldPath> {
        match &self.form {
            Form::Path(path) => Some(path),
            Form::Program(_) => None,
        }
    }

    pub fn outline(&self) -> Outline {
        match &self.form {
            Form::Path(path) => Outline::of_paths([path]),
            Form::Program(program) => program.outline.clone(),
        }
    }

    /// The paths that it reads.
    pub fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        let of_program = match &self.form {
            Form::Path(_) => None,
            Form::Program(program) => Some(program.paths()),
        };
        self.as_path()
            .into_iter()
            .chain(of_program.into_iter().flatten())
    }

    /// Whether the result depends on the payload of the message.
    pub fn reads_body(&self) -> bool {
        self.paths().any(FieldPath::reads_body)
    }

    /// Whether the result is one value of the message, at most with another type or unit, or with a default.
    pub fn only_converts(&self) -> bool {
        match &self.form {
            Form::Path(_) => true,
            Form::Program(program) => program.tree.only_converts(),
        }
    }

    /// Whether it has a loop or a regular expression, which can take far longer than a scan of
    /// the payload.
    pub fn is_heavy(&self) -> bool {
        match &self.form {
            Form::Path(_) => false,
            Form::Program(program) => program.is_heavy,
        }
    }

    /// The result as JSON. `None` for a bare path that the message lacks, and for an empty
    /// optional.
    pub fn json<'a>(&self, record: &'a Record) -> Result<Option<Cow<'a, str>>, Failure> {
        match &self.form {
            Form::Path(path) => Ok(find(path, record, &record.json_body())?
                .map(|value| path_to_json(value, path.text_type()))),
            Form::Program(program) => {
                Ok(output::result_to_json(program.run(record)?)?.map(Cow::from))
            }
        }
    }

    /// The result of a condition. A missing value is a failure, also for a bare path.
    pub fn holds(&self, record: &Record) -> Result<bool, Failure> {
        match &self.form {
            Form::Path(path) => match find(path, record, &record.json_body())? {
                Some(PathValue::Json(json)) => json.parse().map_err(|_| Failure::NotBoolean),
                Some(PathValue::Text(_)) => Err(Failure::NotBoolean),
                None => Err(Failure::Missing(path.to_string())),
            },
            Form::Program(program) => program.run(record)?.as_bool().ok_or(Failure::NotBoolean),
        }
    }
}

/// The value at a path. A payload that is not JSON is a failure, so that it is not mistaken for one
/// that lacks a field.
fn find<'a>(
    path: &FieldPath,
    record: &'a Record,
    body: &JsonBody<'a>,
) -> Result<Option<PathValue<'a>>, Failure> {
    match path.find(record, body) {
        None if path.is_within_payload() && !body.is_json() => Err(Failure::NotJson),
        found => Ok(found),
    }
}

fn path_to_json(value: PathValue<'_>, text_type: TextType) -> Cow<'_, str> {
    match (value, text_type) {
        (PathValue::Json(json), _) | (PathValue::Text(json), TextType::Json) => json,
        (PathValue::Text(text), TextType::String | TextType::Time) => json::quoted(&text).into(),
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Expression {}

impl fmt::Debug for Expression {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(formatter)
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl Serialize for Expression {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Expression {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for Expression {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Expression".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "jetsink-expression" })
    }
}
