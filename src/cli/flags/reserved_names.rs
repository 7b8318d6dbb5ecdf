//! Renames each `--column` whose name jetsink or the database needs itself, as `jetsink columns` does.

use jetsink_message::proposal::names::{is_system_column, numbered};
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::setup::flags::Draft;
use jetsink_sinks_contract::sql::repair::BOOKKEEPING_COLUMNS;

use super::PipelineFlags;

impl PipelineFlags {
    /// The names that keep the flags from being valid. Which names jetsink needs depends on other
    /// settings, so the check of the configuration decides.
    pub(super) fn clashing_names(&self, draft: &Draft) -> Vec<String> {
        let mut names: Vec<_> = self.column.iter().map(ColumnFlag::name_in_table).collect();
        names.retain(|name| BOOKKEEPING_COLUMNS.contains(&name.as_str()));
        if names.is_empty() || !self.renaming(&names).is_valid_for(draft) {
            return Vec::new();
        }
        for name in names.clone() {
            let mut others = names.clone();
            others.retain(|other| *other != name);
            if self.renaming(&others).is_valid_for(draft) {
                names = others;
            }
        }
        names
    }

    /// Whether the pipeline could run with the settings of these flags in place of its own.
    fn is_valid_for(&self, draft: &Draft) -> bool {
        let sink = draft.sink.as_ref();
        let assignments = sink.and_then(|(sink, to)| self.assignments_for(sink, to).ok());
        assignments.is_some_and(|flags| draft.for_run().with_flags(flags).is_complete())
    }

    /// The names that some database refuses in a new table.
    pub(super) fn system_names(&self) -> impl Iterator<Item = String> {
        let names = self.column.iter().map(ColumnFlag::name_in_table);
        names.filter(|name| is_system_column(name))
    }

    /// The same flags, with other names for these columns.
    pub(super) fn renaming(&self, names: &[String]) -> Self {
        let is_taken = |name: &str| {
            self.column
                .iter()
                .any(|column| column.name_in_table() == name)
        };
        let new_name = |name: String| {
            if names.contains(&name) {
                numbered(format!("payload_{name}"), is_taken)
            } else {
                name
            }
        };
        let mut flags = self.clone();
        for column in &mut flags.column {
            column.name = new_name(column.name_in_table());
        }
        flags.key = flags.key.into_iter().map(new_name).collect();
        flags
    }
}
