//! Recognizes the statements of `--existing-row` in a saved file, which has no `table` and no `key`.
//! The user can have edited them, so only their beginnings and their conditions count.

use crate::operations::columns::PartialWrite;

/// The statements that write one table.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SavedStatements {
    inserts: bool,
    updates: bool,
    /// The columns by which the last of them finds its row.
    pub(super) key: Vec<String>,
}

impl SavedStatements {
    /// `None` if no statement writes the table.
    pub(super) fn of_table<'a>(
        statements: impl Iterator<Item = &'a str>,
        table: &str,
    ) -> Option<Self> {
        let mut found = None;
        for statement in statements {
            let words: Vec<_> = statement.split_whitespace().collect();
            let statement = words.join(" ").replace(['"', '`'], "");
            let inserts = statement.starts_with(&format!("INSERT INTO {table} "));
            let updates = statement.starts_with(&format!("UPDATE {table} "));
            if inserts || updates {
                let earlier: Option<&Self> = found.as_ref();
                found = Some(Self {
                    inserts: inserts || earlier.is_some_and(|earlier| earlier.inserts),
                    updates: updates || earlier.is_some_and(|earlier| earlier.updates),
                    key: compared_columns(&statement),
                });
            }
        }
        found
    }

    /// Whether they write in this way. `has_values` says that the file has parameters beside the key;
    /// without any, a merge has no `UPDATE`.
    pub(super) const fn are(&self, write: PartialWrite, has_values: bool) -> bool {
        match write {
            PartialWrite::Merge => self.inserts && (self.updates || !has_values),
            PartialWrite::Keep => self.inserts && !self.updates,
            PartialWrite::Update => self.updates && !self.inserts,
        }
    }
}

fn compared_columns(statement: &str) -> Vec<String> {
    let condition = statement
        .rsplit_once(" WHERE ")
        .map_or("", |(_, condition)| condition);
    let equations = condition
        .split(" AND ")
        .filter_map(|part| part.split_once(" = :"));
    equations.map(|(column, _)| column.to_owned()).collect()
}
