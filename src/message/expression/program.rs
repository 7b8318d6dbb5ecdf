//! Gives the variables of a compiled expression the values of one message.

use std::borrow::Cow;

use chrono::DateTime;

use super::error::Failure;
use super::evaluate::{Escape, Evaluator};
use super::find;
use super::item::{Item, ItemPath};
use super::meter::Meter;
use super::outline::Outline;
use super::text::Text;
use super::tree::Node;
use super::value::Value;
use crate::envelope::Body;
use crate::record::{Absent, FieldPath, JsonBody, PathValue, Record, TextType};

/// A checked expression that is more than a field path.
pub(super) struct Program {
    pub(super) tree: Node,
    pub(super) variables: Vec<Variable>,
    pub(super) is_heavy: bool,
    pub(super) obscures: bool,
    pub(super) outline: Outline,
}

#[derive(PartialEq)]
pub(super) enum Variable {
    Message(FieldPath, Aspect),
    ItemValue(ItemPath),
    ItemPresence(ItemPath),
}

/// What a variable takes from its field path.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Aspect {
    Value,
    /// Whether the message has a value there.
    Presence,
    /// `json.decode(payload)`
    BodyAsJson,
    /// `bytes(payload)`, which need not be UTF-8.
    BodyAsBytes,
}

/// `None` if the message lacks the value. A failure matters only if the evaluation reaches it.
type Binding<'a> = Result<Option<Value<'a>>, Failure>;

/// The variables for one message.
pub(super) struct Scope<'a> {
    program: &'a Program,
    bindings: Vec<Binding<'a>>,
    pub(super) meter: Meter,
}

impl Program {
    pub(super) fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.variables.iter().filter_map(|variable| match variable {
            Variable::Message(path, _) => Some(path),
            Variable::ItemValue(_) | Variable::ItemPresence(_) => None,
        })
    }

    pub(super) fn reads_item(&self) -> bool {
        let mut variables = self.variables.iter();
        variables.any(|variable| !matches!(variable, Variable::Message(..)))
    }

    pub(super) fn run<'a>(&'a self, record: &'a Record) -> Result<Value<'a>, Failure> {
        self.bind(record, &record.json_body(), Text::from).run()
    }

    /// Reads the values of the message. `to_text` borrows or copies each text.
    pub(super) fn bind<'message, 'a>(
        &'a self,
        record: &'message Record,
        body: &JsonBody<'message>,
        to_text: fn(Cow<'message, str>) -> Text<'a>,
    ) -> Scope<'a> {
        let bindings = self.variables.iter().map(|variable| match variable {
            Variable::Message(path, aspect) => aspect.bind(path, record, body, to_text),
            Variable::ItemValue(_) | Variable::ItemPresence(_) => Ok(None),
        });
        Scope {
            program: self,
            bindings: bindings.collect(),
            meter: Meter::for_body(record.payload.len()),
        }
    }
}

impl Aspect {
    fn bind<'message, 'a>(
        self,
        path: &FieldPath,
        record: &'message Record,
        body: &JsonBody<'message>,
        to_text: fn(Cow<'message, str>) -> Text<'a>,
    ) -> Binding<'a> {
        Ok(match self {
            Self::Value => match (find(path, record, body)?, path.text_type()) {
                (Some(PathValue::Json(json)), _)
                | (Some(PathValue::Text(json)), TextType::Json) => Some(Value::Json(to_text(json))),
                (Some(PathValue::Text(text)), TextType::String) => {
                    Some(Value::String(to_text(text)))
                }
                (Some(PathValue::Text(text)), TextType::Time) => {
                    let time = DateTime::parse_from_rfc3339(&text).ok();
                    time.map(|time| Value::Timestamp(time.to_utc()))
                }
                (None, _) => match path.when_absent() {
                    Absent::Null => Some(Value::Null),
                    Absent::EmptyList => Some(Value::Json(Text::Borrowed("[]"))),
                    Absent::Missing => None,
                },
            },
            Self::Presence => Some(Value::Bool(find(path, record, body)?.is_some())),
            Self::BodyAsJson => {
                let json = body.text().ok_or(Failure::NotJson)?;
                Some(Value::Json(to_text(json.into())))
            }
            Self::BodyAsBytes => {
                let bytes: &[u8] = &record.payload;
                (record.body == Body::Present).then(|| Value::Bytes(bytes.into()))
            }
        })
    }
}

impl<'a> Scope<'a> {
    /// Gives the variables of the item their values.
    pub(super) fn bind_item(&mut self, item: Option<Item<'_>>) {
        let find = |path: &ItemPath| path.find(item?);
        for (variable, binding) in self.program.variables.iter().zip(&mut self.bindings) {
            *binding = Ok(match variable {
                Variable::ItemValue(path) => {
                    find(path).map(|json| Value::Json(json.into_owned().into()))
                }
                Variable::ItemPresence(path) => Some(Value::Bool(find(path).is_some())),
                Variable::Message(..) => continue,
            });
        }
    }

    pub(super) fn run(&self) -> Result<Value<'a>, Failure> {
        self.run_with_escapes(None)
    }

    pub(super) fn run_with_escapes(&self, escape: Option<Escape>) -> Result<Value<'a>, Failure> {
        let (evaluator, tree) = (Evaluator::new(self), &self.program.tree);
        let result = match escape {
            Some(escape) => evaluator.escaped(tree, escape),
            None => evaluator.value(tree),
        };
        // An optional access such as `.?name` swallows errors, so check the cost limit again.
        self.meter.charge(0)?;
        result
    }

    /// The value of the variable with this index, if the message has it.
    pub(super) fn value(&self, index: usize) -> Result<Option<&Value<'a>>, Failure> {
        match self.bindings.get(index) {
            Some(Ok(value)) => Ok(value.as_ref()),
            Some(Err(failure)) => Err(failure.clone()),
            None => Ok(None),
        }
    }

    pub(super) fn missing(&self, index: usize) -> Failure {
        Failure::Missing(match self.program.variables.get(index) {
            Some(Variable::Message(path, Aspect::Value))
                if path.reads_body() && !path.is_within_payload() =>
            {
                return Failure::NotUtf8;
            }
            Some(Variable::Message(path, _)) => path.to_string(),
            Some(Variable::ItemValue(path) | Variable::ItemPresence(path)) => path.text.clone(),
            None => String::new(),
        })
    }
}
