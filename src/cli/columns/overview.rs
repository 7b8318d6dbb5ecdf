//! Shows columns as a table, with a value of a recent message if a person is asked about them.

use std::process::ExitCode;

use crate::base::terminal::shortened;
use crate::base::text::on_one_line;
use crate::cli::{refuse, unavailable, with_connection};
use crate::config::Settings;
use crate::message::proposal::column::ProposedColumn;
use crate::operations::columns::ColumnProposer;
use crate::sinks::catalog::ExistingTable;

const MAX_EXAMPLE_WIDTH: usize = 40;

/// What follows the name and the type of each column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum ColumnDetail {
    /// A value of a message, which only a terminal may get.
    Example,
    /// The field path or expression.
    Source,
}

/// Returns a line for each column. A column that the `table` has is shown with its type there.
pub(in crate::cli) fn lines(
    columns: &[ProposedColumn],
    table: Option<&ExistingTable>,
    detail: ColumnDetail,
    settings: &Settings,
) -> Result<String, ExitCode> {
    let details = match detail {
        ColumnDetail::Example => examples(columns, settings)?,
        ColumnDetail::Source => columns
            .iter()
            .map(|column| on_one_line(&column.from))
            .collect(),
    };
    let names: Vec<_> = columns
        .iter()
        .map(|column| on_one_line(&column.name))
        .collect();
    let types: Vec<_> = columns
        .iter()
        .map(|column| type_name(column, table))
        .collect();
    let width = |cells: &[String]| {
        cells
            .iter()
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0)
    };
    let (name_width, type_width) = (width(&names), width(&types));
    let rows = names.iter().zip(&types).zip(&details);
    let line = |((name, type_name), detail): ((&String, &String), &String)| {
        format!("  {name:name_width$}  {type_name:type_width$}  {detail}\n")
    };
    Ok(rows.map(line).collect())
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
