//! Which values of the message an expression passes on, and where they stand in its result. The
//! transform uses this to find a hidden value that would get past its mask.

use std::borrow::Cow;

use cel::common::ast::LiteralValue;

use super::operators::{Arithmetic, Operator};
use super::program::{Aspect, Program, Variable};
use super::tree::{LoopBody, Node, StringPart};
use super::{Expression, Form};
use crate::envelope::Envelope;
use crate::record::{FieldPath, HeaderFilter, Record};

/// The functions whose result shows all of their first argument, at most in another spelling.
const RESPELLINGS: [&str; 17] = [
    "base64.decode",
    "base64.encode",
    "bool",
    "bytes",
    "double",
    "int",
    "join",
    "json.encode",
    "json.flatten",
    "lowerAscii",
    "replace",
    "reverse",
    "string",
    "timestamp",
    "trim",
    "uint",
    "upperAscii",
];

/// The functions with which a rule hides a value, or a part of it.
pub(super) const OBSCURING_FUNCTIONS: [&str; 3] = ["regex.replace", "sha256", "substring"];

/// A value of the message on its way into the result of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow<'a> {
    pub source: &'a FieldPath,
    /// Leads from `source` to the value, as the fields of a loop's variable do.
    pub within: Vec<FlowStep>,
    /// Leads from the top of the result to the value.
    pub place: Vec<FlowStep>,
    pub form: FlowForm,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FlowStep {
    Field(String),
    AnyItem,
}

/// What is left of a value in the result, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlowForm {
    Unchanged,
    /// All of it, but as text or with other names, so that no path leads into it.
    Respelt,
    /// A function has computed something from it.
    Derived,
}

impl Expression {
    /// The values that reach the result. Those that only a condition or arithmetic reads do not.
    pub fn flows(&self) -> Vec<Flow<'_>> {
        match &self.form {
            Form::Path(path) => vec![Flow::of(path, Aspect::Value)],
            Form::Program(program) => flows(program, &program.tree, &[]),
        }
    }

    /// Whether the result can be a string into which a placeholder inserts a text of the publisher.
    pub fn inserts_text(&self) -> bool {
        matches!(&self.form, Form::Program(program) if inserts_text(program, &program.tree))
    }

    /// The message as this expression may see it. If the result can have all headers, they lack the
    /// credentials, apart from those that are `kept` or that the expression names.
    pub fn view<'a>(&self, record: &'a Record, kept: &[String]) -> Cow<'a, Record> {
        let is_passed_on =
            |flow: &Flow<'_>| flow.source.reads_all_headers() && flow.form != FlowForm::Derived;
        if !self.paths().any(FieldPath::reads_all_headers) || !self.flows().iter().any(is_passed_on)
        {
            return Cow::Borrowed(record);
        }
        let is_named = |name: &&str| self.paths().any(|path| path.names_header(name));
        let names = record.headers.iter().map(|(name, _)| name);
        let named = Vec::from_iter(names.filter(is_named).map(str::to_owned));
        let filter = HeaderFilter::keeping(&[&named, kept].concat());
        Cow::Owned(Record::new(Envelope {
            headers: filter.apply(&record.headers).into_owned(),
            ..record.envelope().clone()
        }))
    }

    /// Whether it calls `sha256`, `regex.replace` or `substring`.
    pub fn obscures(&self) -> bool {
        matches!(&self.form, Form::Program(program) if program.obscures)
    }
}

impl<'a> Flow<'a> {
    fn of(source: &'a FieldPath, aspect: Aspect) -> Self {
        let is_body_as_text =
            source.reads_body() && !source.is_within_payload() && aspect != Aspect::BodyAsJson;
        Self {
            source,
            within: Vec::new(),
            place: Vec::new(),
            form: if is_body_as_text {
                FlowForm::Respelt
            } else {
                FlowForm::Unchanged
            },
        }
    }

    fn placed_in(mut self, step: FlowStep) -> Self {
        self.place.insert(0, step);
        self
    }

    fn changed_to(mut self, form: FlowForm) -> Self {
        self.place.clear();
        self.form = self.form.max(form);
        self
    }

    /// The flow into one member of the result. `None` if the value stands in another member.
    fn member(mut self, step: FlowStep) -> Option<Self> {
        if self.place.is_empty() {
            self.within
                .extend((self.form == FlowForm::Unchanged).then_some(step));
        } else if self.place.remove(0) != step {
            return None;
        }
        Some(self)
    }

    /// `json.decode` gives a text its structure back.
    fn decoded(mut self) -> Self {
        if self.form == FlowForm::Respelt {
            self.form = FlowForm::Unchanged;
        }
        self
    }
}

/// `item` has the flows into the variable of the loop around `node`.
fn flows<'a>(program: &'a Program, node: &Node, item: &[Flow<'a>]) -> Vec<Flow<'a>> {
    let of = |node: &Node| flows(program, node, item).into_iter();
    let respelt = |flow: Flow<'a>| flow.changed_to(FlowForm::Respelt);
    match node {
        Node::Variable { index, .. } => match program.variables.get(*index) {
            Some(Variable::Message(path, aspect)) if *aspect != Aspect::Presence => {
                vec![Flow::of(path, *aspect)]
            }
            Some(_) | None => Vec::new(),
        },
        Node::LoopVariable => item.to_vec(),
        Node::Member { container, key, .. } => of(container)
            .filter_map(|flow| flow.member(step_of(key)))
            .collect(),
        Node::List(elements) => (elements.iter())
            .flat_map(|element| of(&element.value))
            .map(|flow| flow.placed_in(FlowStep::AnyItem))
            .collect(),
        Node::Map(entries) => (entries.iter())
            .flat_map(|(key, element)| {
                let values = of(&element.value).map(|flow| flow.placed_in(step_of(key)));
                values.chain(of(key).map(respelt))
            })
            .collect(),
        Node::String(parts) => (parts.iter())
            .flat_map(|part| match part {
                StringPart::Value(insertion) => of(&insertion.value).map(respelt).collect(),
                StringPart::Text(_) => Vec::new(),
            })
            .collect(),
        // `+` also joins texts and lists.
        Node::Binary(Operator::Arithmetic(Arithmetic::Add), operands)
        | Node::Or(operands)
        | Node::OrValue(operands) => operands.iter().flat_map(of).collect(),
        Node::Conditional(parts) => parts.iter().skip(1).flat_map(of).collect(),
        Node::Coalesce {
            candidates,
            default,
        } => candidates.iter().chain([&**default]).flat_map(of).collect(),
        Node::Call {
            function,
            arguments,
            ..
        } => (arguments.iter().flat_map(of))
            .map(|flow| match function.name {
                "optional.of" => flow,
                "json.decode" => flow.decoded(),
                name if RESPELLINGS.contains(&name) => respelt(flow),
                _ => flow.changed_to(FlowForm::Derived),
            })
            .collect(),
        Node::Loop(each) => {
            let LoopBody::Collect { item: result, .. } = &each.body else {
                return Vec::new();
            };
            let items = of(&each.range).filter_map(|flow| flow.member(FlowStep::AnyItem));
            let collected = flows(program, result, &Vec::from_iter(items)).into_iter();
            collected
                .map(|flow| flow.placed_in(FlowStep::AnyItem))
                .collect()
        }
        Node::Literal(_)
        | Node::Type(_)
        | Node::Has { .. }
        | Node::Not(_)
        | Node::Negate(_)
        | Node::Binary(..)
        | Node::Logical(..) => Vec::new(),
    }
}

/// Follows the strings that make up the result, as the escapes of a body do.
fn inserts_text(program: &Program, node: &Node) -> bool {
    let inserts = |node: &Node| inserts_text(program, node);
    if let Node::Conditional(parts) = node {
        return parts.iter().skip(1).any(inserts);
    }
    if let Node::Binary(Operator::Arithmetic(Arithmetic::Add), operands) = node {
        return operands.iter().any(inserts);
    }
    let is_text = |flow: &Flow<'_>| !flow.source.is_set_by_server();
    matches!(node, Node::String(_)) && flows(program, node, &[]).iter().any(is_text)
}

/// A key that is no literal text counts as an index.
fn step_of(key: &Node) -> FlowStep {
    if let Node::Literal(LiteralValue::String(name)) = key {
        FlowStep::Field(name.inner().to_owned())
    } else {
        FlowStep::AnyItem
    }
}
