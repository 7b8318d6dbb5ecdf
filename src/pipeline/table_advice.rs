//! Words the repair of a table that does not fit: as flags for a pipeline without a file, and
//! otherwise as settings.

use crate::base::text::{on_one_line, shell_word};
use crate::config::{FlagCommands, Settings};
use crate::sinks::TableOutline;
use crate::sinks::catalog::ExistingTable;
use crate::sinks::table_repair::TableRepair;

/// For a table that the sink has refused: the problem and its repair, if a change of the
/// settings is enough.
pub(super) fn table_advice(
    settings: &Settings,
    outline: &TableOutline,
    table: &ExistingTable,
) -> Option<String> {
    let name = &table.name;
    match (outline.repair_for(table)?, &settings.location.flag_commands) {
        (TableRepair::Propose, Some(commands)) => Some(proposal_advice(commands, name)),
        // A proposal can only be appended to a file without columns.
        (TableRepair::Propose, None) if outline.values.is_empty() => {
            let file = shell_word(&settings.location.toml_file()?.to_string_lossy());
            Some(format!(
                "{} run this, and start jetsink again:\n  jetsink columns -c {file} >> {file}",
                proposal_opening(name)
            ))
        }
        (TableRepair::Propose, None) => None,
        (TableRepair::CorrectNames(absent), commands) => {
            let place = if commands.is_some() {
                "--column NAME=VALUE"
            } else {
                "the setting columns"
            };
            let names: Vec<_> = table
                .columns
                .iter()
                .map(|column| on_one_line(&column.name))
                .collect();
            Some(format!(
                "table {name} has no column {}.\nIn {place}, choose from: {}",
                on_one_line(&absent.join(", ")),
                names.join(", ")
            ))
        }
        (TableRepair::AddColumns { absent, kept }, _) => Some(format!(
            "table {name} has no column {}.\nTo let jetsink extend the table, {}",
            on_one_line(&absent.join(", ")),
            addition_advice(settings, &kept)
        )),
    }
}

fn addition_advice(settings: &Settings, kept: &[&str]) -> String {
    let key = format!("sink.{}.add_columns", settings.sink.name());
    if let Some(commands) = &settings.location.flag_commands {
        let mut advice = format!("{}:\n  {}", commands.instruction, commands.run);
        advice.extend(kept.iter().map(|name| format!(" --column {name}")));
        return format!("{advice} --set {key}=true");
    }
    let mut advice = format!("set {key} = true");
    if !kept.is_empty() {
        advice.push_str(", and add these lines to columns:");
        advice.extend(kept.iter().map(|name| format!("\n  {name} = \"{name}\"")));
    }
    advice
}

/// The commands that fill this table with proposed columns.
pub(crate) fn proposal_advice(commands: &FlagCommands, table: &str) -> String {
    format!(
        "{} {}:\n  {}\n  {}",
        proposal_opening(table),
        commands.instruction,
        commands.init,
        commands.run_file
    )
}

fn proposal_opening(table: &str) -> String {
    format!(
        "table {table} exists, and has other columns than jetsink would write.\nTo fill the table as it is,"
    )
}
