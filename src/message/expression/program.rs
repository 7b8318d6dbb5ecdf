//! Runs a compiled expression on one message.

use cel::common::types::CelBool;
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::{ExecutionError, IdedExpr, Value};

use super::error::Failure;
use super::functions::{Pattern, root_context};
use super::item::{Item, ItemPath};
use super::meter::{MAX_STEPS, Meter, steps_of};
use super::outline::Outline;
use super::{find, values};
use crate::message::record::{FieldPath, JsonBody, Record};

/// The variable that has the [`Meter`]. No identifier of CEL begins with `@`.
pub(super) const METER: &str = "@meter";

pub(super) fn variable_name(index: usize) -> String {
    format!("@{index}")
}

fn variable_index(name: &str) -> Option<usize> {
    name.strip_prefix('@')?.parse().ok()
}

/// A syntax tree that refers to the message only through its variables.
pub(super) struct Program {
    pub(super) tree: IdedExpr,
    pub(super) variables: Vec<Variable>,
    pub(super) is_heavy: bool,
    pub(super) outline: Outline,
}

#[derive(PartialEq)]
pub(super) enum Variable {
    /// The value at a path.
    Value(FieldPath),
    /// Whether the message has a value at a path.
    Presence(FieldPath),
    Pattern(Pattern),
    ItemValue(ItemPath),
    ItemPresence(ItemPath),
}

impl Program {
    pub(super) fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.variables.iter().filter_map(|variable| match variable {
            Variable::Value(path) | Variable::Presence(path) => Some(path),
            Variable::Pattern(_) | Variable::ItemValue(_) | Variable::ItemPresence(_) => None,
        })
    }

    pub(super) fn reads_item(&self) -> bool {
        let mut variables = self.variables.iter();
        variables
            .any(|variable| matches!(variable, Variable::ItemValue(_) | Variable::ItemPresence(_)))
    }

    /// Evaluates the tree, and gives its result to `read`.
    pub(super) fn run<T>(
        &self,
        record: &Record,
        read: impl FnOnce(&dyn Val) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.bind(record, &record.json_body()).run(read)
    }

    /// Reads the values of the message.
    pub(super) fn bind<'a>(&self, record: &'a Record, body: &JsonBody<'a>) -> Scope<'_> {
        let meter = Meter::default();
        let variables = self.variables.iter();
        Scope {
            program: self,
            bound: variables
                .map(|variable| variable.bind(record, body, &meter))
                .collect(),
            meter,
        }
    }
}

impl Variable {
    fn bind<'a>(
        &self,
        record: &'a Record,
        body: &JsonBody<'a>,
        meter: &Meter,
    ) -> Result<Bound<'_>, Failure> {
        let value = match self {
            Self::Value(path) => {
                let value = match find(path, record, body)? {
                    Some(value) => values::from_path(&value, path.text_type(), meter)?,
                    None => values::from_absent(path)?,
                };
                CowVal::Owned(value)
            }
            Self::Presence(path) => {
                CowVal::owned(CelBool::from(find(path, record, body)?.is_some()))
            }
            Self::Pattern(pattern) => CowVal::Borrowed(pattern),
            // `Scope::bind_item` replaces them.
            Self::ItemValue(_) | Self::ItemPresence(_) => return Err(Failure::NoSuchMember),
        };
        Ok(Bound::new(value))
    }
}

/// The variables for one message. One that failed matters only if the evaluation reaches it.
pub(super) struct Scope<'program> {
    program: &'program Program,
    bound: Vec<Result<Bound<'program>, Failure>>,
    meter: Meter,
}

struct Bound<'program> {
    value: CowVal<'program, 'program>,
    /// What each use costs.
    steps: usize,
}

impl<'program> Bound<'program> {
    fn new(value: CowVal<'program, 'program>) -> Self {
        let steps = steps_of(value.as_ref());
        Self { value, steps }
    }
}

impl Scope<'_> {
    /// Gives the variables of the item their values.
    pub(super) fn bind_item(&mut self, item: Option<Item<'_>>) {
        let find = |path: &ItemPath| path.find(item?);
        for (variable, bound) in self.program.variables.iter().zip(&mut self.bound) {
            let value = match variable {
                Variable::ItemValue(path) => match find(path) {
                    Some(json) => values::from_json(&json, &self.meter).map(CowVal::Owned),
                    None => Err(Failure::Missing(path.text.clone())),
                },
                Variable::ItemPresence(path) => {
                    Ok(CowVal::owned(CelBool::from(find(path).is_some())))
                }
                Variable::Value(_) | Variable::Presence(_) | Variable::Pattern(_) => continue,
            };
            *bound = value.map(Bound::new);
        }
    }

    /// Evaluates the tree, and gives its result to `read`.
    pub(super) fn run<T>(
        &self,
        read: impl FnOnce(&dyn Val) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut context = root_context().new_inner_scope();
        context.set_variable_resolver(self);
        let result = Value::resolve_val(&self.program.tree, &context);
        // `||` and `&&` can hide the error of an operand.
        self.meter.charge(0)?;
        match result {
            Ok(value) => read(value.as_ref()),
            Err(error) => Err(self.failure(&error)),
        }
    }

    fn failure(&self, error: &ExecutionError) -> Failure {
        if let ExecutionError::UndeclaredReference(name) = error
            && let Some(Err(failure)) = variable_index(name).and_then(|index| self.bound.get(index))
        {
            return failure.clone();
        }
        error.into()
    }
}

impl VariableResolver for Scope<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        if self.meter.used() > MAX_STEPS {
            return None;
        }
        if name == METER {
            return Some(CowVal::Borrowed(&self.meter));
        }
        let bound = self.bound.get(variable_index(name)?)?.as_ref().ok()?;
        self.meter.charge(bound.steps).ok()?;
        Some(CowVal::Borrowed(bound.value.as_ref()))
    }
}
