//! Chooses the advice for a table that does not fit.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_diagnostics::{Advice, FlagCommands, PipelineForm};
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::ExistingTable;
use jetsink_sinks_contract::sql::repair::TableRepair;

/// For a table that the sink has refused: the problem and its repair, if a change of the
/// settings is enough.
pub(super) fn table_advice(
    settings: &Settings,
    outline: &TableOutline,
    table: &ExistingTable,
) -> Option<String> {
    let name = &table.name;
    let form = settings.location.form();
    let lacks = |absent: &[String]| {
        format!(
            "table {name} has no column {}.",
            on_one_line(&absent.join(", "))
        )
    };
    match outline.repair_for(table)? {
        TableRepair::Propose => {
            let can_take_proposal = match form {
                PipelineForm::Flags(_) => true,
                // A proposal can only be appended to a TOML file without columns.
                PipelineForm::File(path) => path.is_some() && outline.values.is_empty(),
            };
            can_take_proposal.then(|| proposal_for(form, name))
        }
        TableRepair::CorrectNames(absent) => {
            let names = table.columns.iter().map(|column| on_one_line(&column.name));
            let advice = Advice::ChooseColumns(names.collect());
            Some(format!("{}\n{}", lacks(&absent), advice.render(form)))
        }
        TableRepair::AddColumns { absent, kept } => {
            let advice = Advice::Set {
                key: format!("sink.{}.add_columns", settings.sink.name()),
                value: "true",
                columns: kept,
            };
            Some(format!(
                "{}\nTo add and fill such a column in a pipeline with a file, run jetsink columns --add. To only add it, so that \
                 earlier rows have NULL there until jetsink audit --fill, {}",
                lacks(&absent),
                advice.render(form)
            ))
        }
    }
}

/// The command that fills this table with proposed columns.
pub fn proposal_advice(commands: &FlagCommands, table: &str) -> String {
    proposal_for(PipelineForm::Flags(commands), table)
}

fn proposal_for(form: PipelineForm<'_>, table: &str) -> String {
    format!(
        "table {table} exists, and has other columns than jetsink would write.\nTo fill the table as it is, {}",
        Advice::ProposeColumns.render(form)
    )
}
