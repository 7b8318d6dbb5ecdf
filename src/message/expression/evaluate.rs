//! Evaluates the tree of an expression.
//! The meter counts the work in steps, and fails an evaluation that exceeds its limit.

use cel::common::ast::LiteralValue;
use jetsink_base::json;

use super::error::Failure;
use super::functions::Call;
use super::meter::steps_of;
use super::operators::{self, Arithmetic, Operator};
use super::output::to_json;
use super::program::Scope;
use super::text::Text;
use super::tree::{Connective, Element, Insertion, Loop, LoopBody, Node, StringPart};
use super::value::Value;
use crate::record::reformat_time;

type Outcome<'a> = Result<Value<'a>, Failure>;

/// Appends the value of a placeholder to its string.
pub(super) type Escape = fn(&str, &mut String);

#[derive(Clone, Copy)]
pub(super) struct Evaluator<'scope, 'a> {
    scope: &'scope Scope<'a>,
    /// The value of the loop variable, within the body of a loop.
    loop_item: Option<&'scope Value<'a>>,
}

impl<'scope, 'a> Evaluator<'scope, 'a> {
    pub(super) const fn new(scope: &'scope Scope<'a>) -> Self {
        Self {
            scope,
            loop_item: None,
        }
    }

    pub(super) fn value(self, node: &'a Node) -> Outcome<'a> {
        let meter = &self.scope.meter;
        match node {
            Node::Literal(value) => Ok(literal(value)),
            Node::String(parts) => self.string(parts, |value, text| text.push_str(value)),
            Node::Type(name) => Ok(Value::Type(name)),
            Node::Variable { index, is_optional } => self.variable(*index, *is_optional),
            Node::LoopVariable => self.read(self.loop_item.ok_or(Failure::NoSuchMember)?),
            Node::Member {
                container,
                key,
                is_optional,
            } => self.member(container, key, *is_optional),
            Node::Has { container, field } => self.has(container, field),
            Node::List(elements) => self.list(elements),
            Node::Map(entries) => self.map(entries),
            Node::Not(operand) => Ok(Value::Bool(!self.condition("!", operand)?)),
            Node::Negate(operand) => operators::negate(&self.parsed(operand)?),
            Node::Binary(operator, operands) => {
                let [left, right] = &**operands;
                operator.apply(self.value(left)?, self.value(right)?, meter)
            }
            Node::Logical(connective, operands) => {
                let name = connective.symbol();
                let results = operands.iter().map(|node| self.condition(name, node));
                fold(*connective, results)
            }
            Node::Conditional(operands) => {
                let [condition, then, otherwise] = &**operands;
                let holds = self.condition("? :", condition)?;
                self.value(if holds { then } else { otherwise })
            }
            Node::Coalesce {
                candidates,
                default,
            } => self.coalesce(candidates, default),
            Node::Or(operands) => {
                let [optional, other] = &**operands;
                let inner = self.optional_content("or", optional)?;
                inner.map_or_else(
                    || self.value(other),
                    |value| Ok(Value::optional(Some(value))),
                )
            }
            Node::OrValue(operands) => {
                let [optional, other] = &**operands;
                let inner = self.optional_content("orValue", optional)?;
                inner.map_or_else(|| self.value(other), Ok)
            }
            Node::Call {
                function,
                arguments,
                pattern,
            } => {
                let arguments = arguments.iter().map(|argument| self.value(argument));
                (function.run)(&Call {
                    name: function.name,
                    arguments: arguments.collect::<Result<_, _>>()?,
                    pattern: pattern.as_ref(),
                    meter,
                })
            }
            Node::Loop(each) => self.run_loop(each),
        }
    }

    /// As [`value`](Self::value), but `escape` writes the placeholders of the strings that make up the
    /// result. The strings within a map, a list or a call stay as they are.
    pub(super) fn escaped(self, node: &'a Node, escape: Escape) -> Outcome<'a> {
        if let Node::String(parts) = node {
            self.string(parts, escape)
        } else if let Node::Conditional(operands) = node {
            let [condition, then, otherwise] = &**operands;
            let holds = self.condition("? :", condition)?;
            self.escaped(if holds { then } else { otherwise }, escape)
        } else if let Node::Binary(plus @ Operator::Arithmetic(Arithmetic::Add), operands) = node {
            let [left, right] = &**operands;
            let (left, right) = (self.escaped(left, escape)?, self.escaped(right, escape)?);
            plus.apply(left, right, &self.scope.meter)
        } else {
            self.value(node)
        }
    }

    fn string(self, parts: &'a [StringPart], escape: Escape) -> Outcome<'a> {
        let mut text = String::new();
        for part in parts {
            let before = text.len();
            match part {
                StringPart::Text(literal) => text.push_str(literal),
                StringPart::Value(insertion) => escape(&self.text_of(insertion)?, &mut text),
            }
            self.scope.meter.charge_text(text.len() - before)?;
        }
        Ok(Value::string(text))
    }

    /// The text that a template gives: a string without its quotes, and any other value as JSON.
    fn text_of(self, insertion: &'a Insertion) -> Result<String, Failure> {
        let path = || insertion.path.clone();
        let value = self.value(&insertion.value)?.into_present();
        let value = value.filter(|value| !value.is_null());
        let json = to_json(&value.ok_or_else(|| Failure::NullInString(path()))?)?;
        let text = json::string(&json).unwrap_or_else(|| json.as_str().into());
        match &insertion.time_format {
            Some(format) => reformat_time(&text, format)
                .ok_or_else(|| Failure::NoTime(path().unwrap_or_default())),
            None => Ok(text.into_owned()),
        }
    }

    fn parsed(self, node: &'a Node) -> Outcome<'a> {
        self.value(node)?.parsed(&self.scope.meter)
    }

    /// `operation` is the operator or the loop that needs a boolean.
    fn condition(self, operation: &'static str, node: &'a Node) -> Result<bool, Failure> {
        let value = self.value(node)?;
        let flag = value.as_bool();
        flag.ok_or_else(|| Failure::types(operation, [&value]))
    }

    fn optional_content(
        self,
        operation: &'static str,
        node: &'a Node,
    ) -> Result<Option<Value<'a>>, Failure> {
        let value = self.value(node)?;
        if matches!(value, Value::Optional(_)) {
            Ok(value.into_present())
        } else {
            Err(Failure::types(operation, [&value]))
        }
    }

    fn read(self, value: &Value<'a>) -> Outcome<'a> {
        self.scope.meter.charge(steps_of(value))?;
        Ok(value.clone())
    }

    fn variable(self, index: usize, is_optional: bool) -> Outcome<'a> {
        let value = self.scope.value(index)?;
        let value = value.map(|value| self.read(value)).transpose()?;
        if is_optional {
            return Ok(Value::optional(value));
        }
        value.ok_or_else(|| self.scope.missing(index))
    }

    /// After one optional step, the later steps of a chain are optional too.
    fn member(self, container: &'a Node, key_node: &'a Node, is_optional: bool) -> Outcome<'a> {
        let meter = &self.scope.meter;
        let container = self.value(container)?;
        let key = self.parsed(key_node)?;
        if is_optional || matches!(container, Value::Optional(_)) {
            let container = container.into_present();
            let found = container.map(|container| operators::member(container, &key, meter));
            // As in a field path, a value of another type has no such member. If the steps have
            // run out, the meter remembers it.
            return Ok(Value::optional(found.and_then(Result::ok).flatten()));
        }
        operators::member(container, &key, meter)?.ok_or_else(|| {
            // A computed key could be a value of the message.
            if let Node::Literal(LiteralValue::String(name)) = key_node {
                Failure::NoSuchField(name.inner().to_owned())
            } else {
                Failure::NoSuchMember
            }
        })
    }

    fn has(self, container: &'a Node, field: &'a str) -> Outcome<'a> {
        let Some(container) = self.value(container)?.into_present() else {
            return Ok(Value::Bool(false));
        };
        let key = Value::String(Text::Borrowed(field));
        let found = operators::member(container, &key, &self.scope.meter)?;
        Ok(Value::Bool(found.is_some()))
    }

    fn element(self, element: &'a Element) -> Result<Option<Value<'a>>, Failure> {
        let value = self.value(&element.value)?;
        Ok(if element.is_optional {
            value.into_present()
        } else {
            Some(value)
        })
    }

    fn list(self, elements: &'a [Element]) -> Outcome<'a> {
        let mut items = Vec::with_capacity(elements.len());
        for element in elements {
            items.extend(self.element(element)?);
        }
        Ok(Value::List(items.into()))
    }

    fn map(self, entries: &'a [(Node, Element)]) -> Outcome<'a> {
        let mut present = Vec::with_capacity(entries.len());
        for (key, element) in entries {
            let key = self.parsed(key)?;
            present.extend(self.element(element)?.map(|value| (key, value)));
        }
        Value::map(present)
    }

    fn coalesce(self, candidates: &'a [Node], default: &'a Node) -> Outcome<'a> {
        for candidate in candidates {
            let value = self.value(candidate)?.into_present();
            if let Some(value) = value.filter(|value| !value.is_null()) {
                return Ok(value);
            }
        }
        self.value(default)
    }

    fn run_loop(self, each: &'a Loop) -> Outcome<'a> {
        let range = self.parsed(&each.range)?;
        let items = if let Value::List(items) = range {
            items
        } else if let Value::Map(entries) = &range {
            entries.iter().map(|(key, _)| key.clone()).collect()
        } else {
            return Err(Failure::types("a loop", [&range]));
        };
        let steps = items.len().saturating_mul(each.steps);
        self.scope.meter.charge(steps)?;
        let iterations = items.iter().map(|item| Evaluator {
            scope: self.scope,
            loop_item: Some(item),
        });
        let operation = "the condition of a loop";
        match &each.body {
            LoopBody::Fold(connective, condition) => fold(
                *connective,
                iterations.map(|iteration| iteration.condition(operation, condition)),
            ),
            LoopBody::ExistsOne(condition) => {
                let mut matches = 0;
                for iteration in iterations {
                    matches += usize::from(iteration.condition(operation, condition)?);
                }
                Ok(Value::Bool(matches == 1))
            }
            LoopBody::Collect { condition, item } => {
                let mut collected = Vec::new();
                for iteration in iterations {
                    let holds = condition
                        .as_ref()
                        .map(|node| iteration.condition(operation, node));
                    if holds.transpose()? != Some(false) {
                        collected.push(iteration.value(item)?);
                    }
                }
                Ok(Value::List(collected.into()))
            }
        }
    }
}

/// Joins conditions. The first deciding one ends the evaluation, and hides the failures of others.
fn fold<'a>(
    connective: Connective,
    conditions: impl Iterator<Item = Result<bool, Failure>>,
) -> Outcome<'a> {
    let deciding = connective.deciding();
    let mut last_failure = None;
    for condition in conditions {
        match condition {
            Ok(holds) if holds == deciding => return Ok(Value::Bool(deciding)),
            Ok(_) => {}
            Err(failure @ Failure::TooCostly { .. }) => return Err(failure),
            Err(failure) => last_failure = Some(failure),
        }
    }
    last_failure.map_or(Ok(Value::Bool(!deciding)), Err)
}

fn literal(value: &LiteralValue) -> Value<'_> {
    match value {
        LiteralValue::Null => Value::Null,
        LiteralValue::Boolean(flag) => Value::Bool(*flag.inner()),
        LiteralValue::Int(number) => Value::Int(*number.inner()),
        LiteralValue::UInt(number) => Value::Uint(*number.inner()),
        LiteralValue::Double(number) => Value::Double(*number.inner()),
        LiteralValue::String(text) => Value::String(Text::Borrowed(text.inner())),
        LiteralValue::Bytes(bytes) => Value::Bytes(bytes.inner().into()),
    }
}
