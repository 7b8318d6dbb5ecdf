//! The expression for a whole body or payload, whose strings have placeholders
//! (docs/reference/expressions.md#placeholders).

use std::borrow::Cow;
use std::ops::Deref;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize};

use super::compile::Dialect;
use super::evaluate::Escape;
use super::output::result_to_json;
use super::text::Text;
use super::{Expression, ExpressionError, Failure, Form};
use crate::record::Record;

/// An [`Expression`] with placeholders. They are compiled into its tree, so its paths and its outline
/// include them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct BodyExpression(Expression);

impl BodyExpression {
    /// Checks and compiles an expression.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        Expression::parse_as(text, Dialect::WithPlaceholders).map(Self)
    }

    /// As [`Expression::json`]. If the result is a string, `escape` writes the values of its placeholders.
    pub fn json_with_escapes<'a>(
        &self,
        record: &'a Record,
        escape: Escape,
    ) -> Result<Option<Cow<'a, str>>, Failure> {
        let Form::Program(program) = &self.0.form else {
            return self.json(record);
        };
        let scope = program.bind(record, &record.json_body(), Text::from);
        Ok(result_to_json(scope.run_with_escapes(Some(escape))?)?.map(Cow::from))
    }
}

impl Deref for BodyExpression {
    type Target = Expression;

    fn deref(&self) -> &Expression {
        &self.0
    }
}

impl<'de> Deserialize<'de> for BodyExpression {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for BodyExpression {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "BodyExpression".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "jetsink-body-expression" })
    }
}
