//! The proposed section `columns`: its columns, and the comments between them.

use std::fmt;

use jetsink_message::proposal::column::ProposedColumn;

/// The lines of the section, in their order.
#[derive(Clone, Debug, Default)]
pub struct ColumnLines(Vec<ColumnLine>);

#[derive(Clone, Debug)]
pub enum ColumnLine {
    Column(ProposedColumn),
    /// A column in a comment, which the user can turn on.
    Disabled(ProposedColumn),
    Comment(String),
}

impl ColumnLines {
    pub(super) fn add(&mut self, column: ProposedColumn) {
        self.0.push(ColumnLine::Column(column));
    }

    pub(super) fn add_disabled(&mut self, column: ProposedColumn) {
        self.0.push(ColumnLine::Disabled(column));
    }

    pub(super) fn add_comment(&mut self, comment: impl Into<String>) {
        self.0.push(ColumnLine::Comment(comment.into()));
    }

    /// Removes the columns for which `is_kept` is false.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&ProposedColumn) -> bool) {
        self.0.retain(|line| line.column().is_none_or(&is_kept));
    }

    pub(super) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub fn lines(&self) -> &[ColumnLine] {
        &self.0
    }

    /// Returns the columns that are in effect.
    pub fn columns(&self) -> impl Iterator<Item = &ProposedColumn> {
        self.0.iter().filter_map(ColumnLine::column)
    }
}

impl ColumnLine {
    /// Returns the column, unless the line is a comment.
    pub const fn column(&self) -> Option<&ProposedColumn> {
        match self {
            Self::Column(column) => Some(column),
            Self::Disabled(_) | Self::Comment(_) => None,
        }
    }
}

impl fmt::Display for ColumnLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column(column) => write!(formatter, "{column}"),
            Self::Disabled(column) => write!(formatter, "# {column}"),
            Self::Comment(comment) => write!(formatter, "# {comment}"),
        }
    }
}

impl fmt::Display for ColumnLines {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.0.iter();
        lines.try_for_each(|line| writeln!(formatter, "{line}"))
    }
}
