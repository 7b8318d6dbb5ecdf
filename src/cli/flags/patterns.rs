//! Refuses a name that is meant as a pattern, and prints the command that takes it for one.

use std::process::ExitCode;

use super::{CommandLine, EXIT_USAGE};
use crate::cli::{EXIT_CONFIG, fail};
use crate::message::record::has_path_in_braces;
use crate::operations::setup::flags::Draft;
use crate::sinks::TableOutline;

pub(in crate::cli) const NEEDS_DATABASE: &str =
    "--table '*' needs PostgreSQL, MySQL or SQLite; name one table";

impl Draft {
    /// For a run of one pipeline, which would take a `*` for a part of the name.
    pub(in crate::cli) fn refuse_stars(&self) -> Result<(), ExitCode> {
        let table = self.sink_value("table").unwrap_or_default();
        let text = if self.stream.contains('*') {
            let mut init = CommandLine::of_draft(self).init(self);
            init.remove("propose-columns");
            init.advice("a run reads one stream. To write a pipeline for each stream")
        } else if !table.contains('*') || has_path_in_braces(&table) {
            return Ok(());
        } else if self.outline()?.supports_ledger {
            let advice = self.advise_pattern(&table);
            format!("--table '*' needs --propose-columns. {advice}")
        } else {
            NEEDS_DATABASE.to_owned()
        };
        Err(fail(EXIT_USAGE, &text))
    }

    /// The pipeline refuses such a name too, but cannot print the command.
    pub(in crate::cli) fn refuse_braces(&self) -> Result<(), ExitCode> {
        let table = self.sink_value("table").unwrap_or_default();
        if !has_path_in_braces(&table) {
            return Ok(());
        }
        let outline = self.outline()?;
        if outline.has_several_tables || !outline.supports_ledger {
            return Ok(());
        }
        let text = format!(
            "--table has braces around a field, which would be part of the name of one table. {}",
            self.advise_pattern(&pattern_of(&table))
        );
        Err(fail(EXIT_CONFIG, &text))
    }

    fn outline(&self) -> Result<TableOutline, ExitCode> {
        let settings = self.for_run().load()?.settings;
        Ok(settings.sink.table_outline().unwrap_or_default())
    }

    fn advise_pattern(&self, pattern: &str) -> String {
        let mut command = CommandLine::of_draft(self);
        command.set("table", pattern);
        command.remove("durable");
        if !command.proposes_columns() {
            command.add("propose-columns", None);
        }
        command.advice("For a table for each subject")
    }
}

/// The name with one `*` in place of its braces.
fn pattern_of(table: &str) -> String {
    let (before, _) = table.split_once('{').unwrap_or_default();
    let (_, after) = table.rsplit_once('}').unwrap_or_default();
    format!("{}*{after}", before.trim_end_matches('$'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn braces_become_one_star() {
        for (table, pattern) in [
            ("{subject}", "*"),
            ("${subject}", "*"),
            ("raw.{tokens[1]}_{tokens[2]}_log", "raw.*_log"),
        ] {
            assert_eq!(pattern_of(table), pattern);
        }
    }
}
