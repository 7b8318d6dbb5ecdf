//! What an expression reads and compares, so that it can be checked without being run.

use std::fmt;

use super::item::ItemPath;
use crate::record::FieldPath;

/// The paths and the comparisons of an expression or a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// Each path once.
    pub reads: Vec<Read>,
    pub comparisons: Vec<Comparison>,
    pub doubts: Vec<Doubt>,
}

/// Something valid that rarely does what its author means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The types in each message decide whether a division keeps its fraction.
    Division,
    /// A format for times without a `%`.
    PlainFormat,
    /// A replacement that names a group as `$1`.
    DollarGroup,
}

impl Doubt {
    /// What is wrong, as the predicate of a sentence, and the remedy.
    pub const fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::Division => (
                "divides a value of the message: whole numbers lose the fraction, and a value with a fraction gets a dead letter",
                "to keep the fraction, write the divisor like 5.0; to drop it, put the value into int()",
            ),
            Self::PlainFormat => (
                "has a time format without %, which is copied as it is",
                "write it like \"%Y-%m-%d\"",
            ),
            Self::DollarGroup => (
                "has a replacement such as $1, which is copied as it is",
                "name a group like r\"\\1\"",
            ),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    pub operand: Operand,
    /// Only a branch of `?:` or a default needs the value, so the path can be right although no
    /// message has it.
    pub is_in_branch: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    Message(FieldPath),
    Item(ItemPath),
}

/// The value at a path is compared with a literal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    pub path: FieldPath,
    pub literal: Literal,
    /// `==`, `!=` or `in`, and not an operator such as `<`.
    pub is_equality: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Literal {
    Text(String),
    /// With its value, if that is an `int`.
    Number(Option<i64>),
    Boolean,
}

impl Outline {
    /// The outline of bare paths.
    pub fn of_paths<'a>(paths: impl IntoIterator<Item = &'a FieldPath>) -> Self {
        let mut outline = Self::default();
        for path in paths {
            outline.add(Operand::Message(path.clone()), false);
        }
        outline
    }

    pub(crate) fn merge(mut self, other: Self) -> Self {
        for read in other.reads {
            self.add(read.operand, read.is_in_branch);
        }
        self.comparisons.extend(other.comparisons);
        self.doubts.extend(other.doubts);
        self
    }

    pub(super) fn add(&mut self, operand: Operand, is_in_branch: bool) {
        match self.reads.iter_mut().find(|read| read.operand == operand) {
            Some(read) => read.is_in_branch &= is_in_branch,
            None => self.reads.push(Read {
                operand,
                is_in_branch,
            }),
        }
    }

    /// The paths into the message.
    pub fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.reads.iter().filter_map(|read| match &read.operand {
            Operand::Message(path) => Some(path),
            Operand::Item(_) => None,
        })
    }
}

impl Operand {
    /// Whether a message or an item can lack the value.
    pub fn can_be_missing(&self) -> bool {
        match self {
            Self::Message(path) => path.can_be_missing(),
            Self::Item(path) => !path.is_index(),
        }
    }
}

impl fmt::Display for Operand {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message(path) => path.fmt(formatter),
            Self::Item(path) => formatter.write_str(&path.text),
        }
    }
}
