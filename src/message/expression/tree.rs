//! The tree of a checked expression. It refers to the message only through variables.

use cel::common::ast::LiteralValue;
use regex::Regex;

use super::functions::Function;
use super::operators::{Arithmetic, Operator};

pub(super) enum Node {
    Literal(LiteralValue),
    /// A string with placeholders.
    String(Vec<StringPart>),
    Type(&'static str),
    /// The variable with this index. If it is optional, the message may lack its value.
    Variable {
        index: usize,
        is_optional: bool,
    },
    LoopVariable,
    /// `container.key` and `container[key]`, or with `?` if it is optional.
    Member {
        container: Box<Self>,
        key: Box<Self>,
        is_optional: bool,
    },
    /// `has(container.field)`
    Has {
        container: Box<Self>,
        field: String,
    },
    List(Vec<Element>),
    Map(Vec<(Self, Element)>),
    Not(Box<Self>),
    Negate(Box<Self>),
    Binary(Operator, Box<[Self; 2]>),
    Logical(Connective, Box<[Self; 2]>),
    /// The condition, and the two branches.
    Conditional(Box<[Self; 3]>),
    /// The first candidate that is neither missing nor null, or else the default.
    Coalesce {
        candidates: Vec<Self>,
        default: Box<Self>,
    },
    /// `optional.or(other)`
    Or(Box<[Self; 2]>),
    /// `optional.orValue(other)`
    OrValue(Box<[Self; 2]>),
    Call {
        function: &'static Function,
        /// The receiver comes first.
        arguments: Vec<Self>,
        pattern: Option<Regex>,
    },
    Loop(Box<Loop>),
}

impl Node {
    /// See [`Expression::only_converts`](super::Expression::only_converts).
    pub(super) fn only_converts(&self) -> bool {
        const CASTS: [&str; 7] = [
            "bool",
            "bytes",
            "double",
            "int",
            "string",
            "timestamp",
            "uint",
        ];
        if let Self::Call {
            function,
            arguments,
            ..
        } = self
        {
            return CASTS.contains(&function.name)
                && arguments.first().is_some_and(Self::only_converts);
        }
        if let Self::Coalesce { candidates, .. } = self {
            return candidates.iter().all(Self::only_converts);
        }
        // A change of unit keeps the value. A zero factor, an integer division or a remainder hides it.
        if let Self::Binary(Operator::Arithmetic(operation), operands) = self
            && let [value, Self::Literal(constant)] = &**operands
            && is_nonzero_number(constant)
        {
            return !matches!(operation, Arithmetic::Divide | Arithmetic::Remainder)
                && value.only_converts();
        }
        matches!(self, Self::Variable { .. })
    }
}

fn is_nonzero_number(literal: &LiteralValue) -> bool {
    match literal {
        LiteralValue::Int(number) => *number.inner() != 0,
        LiteralValue::UInt(number) => *number.inner() != 0,
        LiteralValue::Double(number) => number.inner().is_normal(),
        LiteralValue::Boolean(_)
        | LiteralValue::Bytes(_)
        | LiteralValue::Null
        | LiteralValue::String(_) => false,
    }
}

pub(super) enum StringPart {
    Text(String),
    Value(Insertion),
}

/// A placeholder in a string.
pub(super) struct Insertion {
    pub(super) value: Node,
    /// The field path, if the value is nothing else.
    pub(super) path: Option<String>,
    pub(super) time_format: Option<String>,
}

/// A value of a list or a map. An optional one is left out if it is empty.
pub(super) struct Element {
    pub(super) value: Node,
    pub(super) is_optional: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Connective {
    And,
    Or,
}

pub(super) struct Loop {
    pub(super) range: Node,
    pub(super) body: LoopBody,
    /// What each item costs, without the steps that depend on the message.
    pub(super) steps: usize,
}

pub(super) enum LoopBody {
    /// `all` and `exists`
    Fold(Connective, Node),
    ExistsOne(Node),
    /// `filter` and `map`
    Collect {
        condition: Option<Node>,
        item: Node,
    },
}

impl Node {
    /// Makes each step of a chain such as `a.b[c]` optional.
    pub(super) fn allow_missing(&mut self) {
        if let Self::Variable { is_optional, .. } = self {
            *is_optional = true;
        } else if let Self::Member {
            container,
            is_optional,
            ..
        } = self
        {
            *is_optional = true;
            container.allow_missing();
        }
    }
}

impl Connective {
    /// The operand that decides the result, even if another one fails.
    pub(super) const fn deciding(self) -> bool {
        matches!(self, Self::Or)
    }

    pub(super) const fn symbol(self) -> &'static str {
        match self {
            Self::And => "&&",
            Self::Or => "||",
        }
    }
}
