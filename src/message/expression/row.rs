//! The expressions of a table, which can also read the present item of its `rows`.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::compile::{Dialect, compile};
use super::item::{Item, ItemPath};
use super::outline::{Operand, Outline};
use super::program::{Program, Scope};
use super::{ExpressionError, Failure, find, output, path_to_json};
use crate::record::{FieldPath, JsonBody, Record};

/// A checked expression for one row.
#[derive(Clone)]
pub struct RowExpression {
    text: String,
    form: Form,
}

#[derive(Clone)]
enum Form {
    Path(FieldPath),
    Item(ItemPath),
    Program(Arc<Program>),
}

/// An expression that has read what it needs of one message, so that an item costs no further scan
/// of the payload. All items share the limit of steps.
pub struct Evaluation<'expression>(Prepared<'expression>);

enum Prepared<'expression> {
    Value(Result<Option<String>, Failure>),
    Item(&'expression ItemPath),
    Program(Scope<'expression>),
}

impl RowExpression {
    /// Checks and compiles an expression.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        let form = if let Ok(path) = FieldPath::parse(text.trim()) {
            Form::Path(path)
        } else if let Some(path) = ItemPath::parse(text.trim()) {
            Form::Item(path)
        } else {
            Form::Program(Arc::new(compile(text, Dialect::WithItem)?))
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
            Form::Item(_) | Form::Program(_) => None,
        }
    }

    /// Whether it is the path `payload` and nothing else.
    pub fn is_whole_payload(&self) -> bool {
        self.as_path()
            .is_some_and(|path| path.reads_body() && !path.is_within_payload())
    }

    /// Whether it is the path `payload` or `item`, and nothing else.
    pub fn is_whole_content(&self) -> bool {
        let steps = self.as_item_path().and_then(ItemPath::steps);
        self.is_whole_payload() || steps.is_some_and(<[_]>::is_empty)
    }

    /// The path into the item, if the expression is nothing else.
    pub const fn as_item_path(&self) -> Option<&ItemPath> {
        match &self.form {
            Form::Item(path) => Some(path),
            Form::Path(_) | Form::Program(_) => None,
        }
    }

    pub fn outline(&self) -> Outline {
        match &self.form {
            Form::Path(path) => Outline::of_paths([path]),
            Form::Item(path) => {
                let mut outline = Outline::default();
                outline.add(Operand::Item(path.clone()), false);
                outline
            }
            Form::Program(program) => program.outline.clone(),
        }
    }

    /// Whether it reads `item` or `item_index`.
    pub fn reads_item(&self) -> bool {
        match &self.form {
            Form::Path(_) => false,
            Form::Item(_) => true,
            Form::Program(program) => program.reads_item(),
        }
    }

    /// Whether it reads a field path for which `test` holds.
    pub fn reads(&self, test: impl Fn(&FieldPath) -> bool) -> bool {
        match &self.form {
            Form::Path(path) => test(path),
            Form::Item(_) => false,
            Form::Program(program) => program.paths().any(test),
        }
    }

    /// Reads the values that the items of this message share.
    pub fn prepare<'a>(&self, record: &'a Record, body: &JsonBody<'a>) -> Evaluation<'_> {
        Evaluation(match &self.form {
            Form::Path(path) => Prepared::Value(find(path, record, body).map(|found| {
                found.map(|value| path_to_json(value, path.text_type()).into_owned())
            })),
            Form::Item(path) => Prepared::Item(path),
            Form::Program(program) => {
                Prepared::Program(program.bind(record, body, |text| text.into_owned().into()))
            }
        })
    }
}

impl Evaluation<'_> {
    /// The result as JSON. `None` for a bare path whose value is missing, and for an empty
    /// optional.
    pub fn json<'a>(&mut self, item: Option<Item<'a>>) -> Result<Option<Cow<'a, str>>, Failure> {
        match &mut self.0 {
            Prepared::Value(value) => value.clone().map(|json| json.map(Cow::from)),
            Prepared::Item(path) => Ok(item.and_then(|item| path.find(item))),
            Prepared::Program(scope) => {
                scope.bind_item(item);
                Ok(output::result_to_json(scope.run()?)?.map(Cow::from))
            }
        }
    }
}

impl From<FieldPath> for RowExpression {
    fn from(path: FieldPath) -> Self {
        Self {
            text: path.to_string(),
            form: Form::Path(path),
        }
    }
}

impl PartialEq for RowExpression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for RowExpression {}

impl fmt::Debug for RowExpression {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(formatter)
    }
}

impl fmt::Display for RowExpression {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl Serialize for RowExpression {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RowExpression {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for RowExpression {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "RowExpression".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "jetsink-row-expression" })
    }
}
