//! Refuses a name that is meant as a pattern, and prints the command that takes it for one.

use std::process::ExitCode;

use jetsink_message::record::has_path_in_braces;
use jetsink_operations::setup::flags::Draft;
use jetsink_sinks_contract::TableOutline;

use super::report::DocumentChecks as _;
use super::{CommandLine, EXIT_USAGE};
use crate::{EXIT_CONFIG, fail};

pub(crate) const NEEDS_DATABASE: &str =
    "--table '*' needs PostgreSQL, MySQL or SQLite; name one table";

/// The name with one `*` in place of its braces.
fn pattern_of(table: &str) -> String {
    let (before, _) = table.split_once('{').unwrap_or_default();
    let (_, after) = table.rsplit_once('}').unwrap_or_default();
    format!("{}*{after}", before.trim_end_matches('$'))
}

/// For a run of one pipeline, which would take a `*` for a part of the name.
pub(crate) fn refuse_stars(draft: &Draft) -> Result<(), ExitCode> {
    let table = draft.sink_value("table").unwrap_or_default();
    let text = if draft.stream.contains('*') {
        let mut init = CommandLine::of_draft(draft).init(draft);
        init.remove("propose-columns");
        init.advice("a run reads one stream. To write a pipeline for each stream")
    } else if !table.contains('*') || has_path_in_braces(&table) {
        return Ok(());
    } else if outline(draft)?.supports_ledger {
        let advice = advise_pattern(draft, &table);
        format!("--table '*' needs --propose-columns. {advice}")
    } else {
        NEEDS_DATABASE.to_owned()
    };
    Err(fail(EXIT_USAGE, &text))
}

/// The pipeline refuses such a name too, but cannot print the command.
pub(crate) fn refuse_braces(draft: &Draft) -> Result<(), ExitCode> {
    let table = draft.sink_value("table").unwrap_or_default();
    if !has_path_in_braces(&table) {
        return Ok(());
    }
    let outline = outline(draft)?;
    if !outline.listed_tables.is_empty() || !outline.supports_ledger {
        return Ok(());
    }
    let text = format!(
        "--table has braces around a field, which would be part of the name of one table. {}",
        advise_pattern(draft, &pattern_of(&table))
    );
    Err(fail(EXIT_CONFIG, &text))
}

fn outline(draft: &Draft) -> Result<TableOutline, ExitCode> {
    let settings = draft.for_run().load()?.settings;
    Ok(settings.sink.table_outline().unwrap_or_default())
}

fn advise_pattern(draft: &Draft, pattern: &str) -> String {
    let mut command = CommandLine::of_draft(draft);
    command.set("table", pattern);
    command.remove("durable");
    if !command.proposes_columns() {
        command.add("propose-columns", None);
    }
    command.advice("For a table for each subject")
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
