//! Shows columns as a table, with a value of a recent message if a person is asked about them.

use std::process::ExitCode;

use jetsink_base::terminal::shortened;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_operations::setup::columns::ColumnProposer;
use jetsink_sinks_contract::sql::catalog::ExistingTable;

use crate::{refuse, unavailable, with_connection};

const MAX_EXAMPLE_WIDTH: usize = 40;

/// What follows the name, the type and the source of each column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnDetail {
    /// A value of a message, which only a terminal may get, and the remark on the column.
    Example,
    Nothing,
}

/// Returns a line for each column. A column that the `table` has is shown with its type there.
pub(crate) fn lines(
    columns: &[ProposedColumn],
    table: Option<&ExistingTable>,
    detail: ColumnDetail,
    settings: &Settings,
) -> Result<String, ExitCode> {
    let examples = match detail {
        ColumnDetail::Example => examples(columns, settings)?,
        ColumnDetail::Nothing => vec![String::new(); columns.len()],
    };
    let cells = |(column, example): (&ProposedColumn, String)| {
        let remark = column
            .remark
            .as_ref()
            .filter(|_| detail == ColumnDetail::Example);
        [
            on_one_line(&column.name),
            type_name(column, table),
            on_one_line(&column.from),
            remark.map_or_else(
                || example.clone(),
                |remark| format!("{example}  # {remark}"),
            ),
        ]
    };
    let rows: Vec<_> = columns.iter().zip(examples).map(cells).collect();
    let [name_width, type_width, source_width] = [0, 1, 2].map(|position| {
        let widths = rows.iter().filter_map(|row| row.get(position));
        widths
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0)
            .min(MAX_EXAMPLE_WIDTH)
    });
    let line = |[name, type_name, source, example]: &[String; 4]| {
        let line = format!(
            "  {name:name_width$}  {type_name:type_width$}  {source:source_width$}  {example}"
        );
        format!("{}\n", line.trim_end())
    };
    Ok(rows.iter().map(line).collect())
}

fn examples(columns: &[ProposedColumn], settings: &Settings) -> Result<Vec<String>, ExitCode> {
    let proposer = ColumnProposer::open(settings).map_err(refuse)?;
    let examples = with_connection(settings, "columns", async |connection| {
        proposer.examples(columns, connection, settings).await
    })?;
    let shown = |json: Option<String>| {
        let json = json.as_deref().unwrap_or("(no recent value)");
        shortened(&on_one_line(json), MAX_EXAMPLE_WIDTH)
    };
    Ok(examples
        .map_err(unavailable)?
        .into_iter()
        .map(shown)
        .collect())
}

fn type_name(column: &ProposedColumn, table: Option<&ExistingTable>) -> String {
    let existing = table.and_then(|table| table.column(&column.name));
    let mut name = match (existing, column.options.declared_type()) {
        (Some(existing), _) => on_one_line(&existing.type_name),
        (None, Some(declared)) => declared.to_string(),
        (None, None) => "text".to_owned(),
    };
    name.extend(
        column
            .options
            .unit
            .map(|unit| format!(" (from {})", unit.as_str())),
    );
    name
}
