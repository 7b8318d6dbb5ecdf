//! Compares the flags of a repeated command with the statements in its saved file, which has no
//! `table` and no `key`. The user can have edited them, so only a certain difference counts.

use std::collections::BTreeSet;

use jetsink_sinks_sql_text::WrittenStatement;

use crate::setup::columns::{ExplicitNull, PartialWrite};

/// Whether the statements do what a flag asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    Follows,
    Differs,
    /// The statements no longer have the form in which jetsink writes them.
    Unknown,
}

/// The setting `sql`, and the table that the command names.
pub(super) struct SavedStatements<'a> {
    pub(super) statements: Vec<WrittenStatement<'a>>,
    pub(super) table: &'a str,
}

impl Agreement {
    const fn of(follows: bool, differs: bool) -> Self {
        match (follows, differs) {
            (true, _) => Self::Follows,
            (false, true) => Self::Differs,
            (false, false) => Self::Unknown,
        }
    }
}

impl SavedStatements<'_> {
    pub(super) fn with_table(&self) -> Agreement {
        let is_known = self.writers().next().is_some();
        Agreement::of(is_known, self.are_plain())
    }

    /// `parameters` is the number of entries in `columns`. With only the key, a merge has no `UPDATE`.
    pub(super) fn with_choice(&self, write: PartialWrite, parameters: usize) -> Agreement {
        let inserts = self
            .writers()
            .any(|statement| statement.inserts_into(self.table));
        let updates = self
            .writers()
            .any(|statement| statement.updates(self.table));
        let are_plain = self.are_plain();
        match write {
            PartialWrite::Merge => {
                let has_values = parameters > self.key().len();
                Agreement::of(inserts && (updates || !has_values), are_plain)
            }
            PartialWrite::Keep => Agreement::of(inserts && !updates && are_plain, updates),
            PartialWrite::Update => Agreement::of(updates && !inserts, inserts),
        }
    }

    /// `wanted` is in lower case. A condition can compare more than the key, such as a version.
    pub(super) fn with_key(&self, wanted: &BTreeSet<String>) -> Agreement {
        let is_absent = |name: &String| {
            !self
                .writers()
                .any(|statement| statement.has_in_condition(name))
        };
        Agreement::of(
            self.key() == *wanted,
            self.are_plain() && wanted.iter().any(is_absent),
        )
    }

    pub(super) fn with_null(&self, null: ExplicitNull) -> Agreement {
        let updates = || {
            self.writers()
                .filter(|statement| statement.updates(self.table))
        };
        let keeps = self.are_plain() && updates().all(WrittenStatement::coalesces_every_value);
        let clears = updates().any(WrittenStatement::tests_parameter);
        match null {
            ExplicitNull::Clears => Agreement::of(clears, keeps),
            ExplicitNull::Keeps => Agreement::of(keeps, clears),
        }
    }

    fn writers(&self) -> impl Iterator<Item = &WrittenStatement<'_>> {
        let statements = self.statements.iter();
        statements
            .filter(|statement| statement.inserts_into(self.table) || statement.updates(self.table))
    }

    /// Whether the beginning of each statement tells all that it does to a table.
    fn are_plain(&self) -> bool {
        self.statements.iter().all(WrittenStatement::is_plain)
    }

    fn key(&self) -> BTreeSet<String> {
        self.writers()
            .flat_map(WrittenStatement::compared_columns)
            .collect()
    }
}
