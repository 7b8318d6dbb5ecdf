//! The rows of a table, as `explain` shows it.

use jetsink_base::text::on_one_line;
use jetsink_sinks_contract::RowValue;

/// Longer values are cut. `--format json` has them whole.
const MAX_CHARACTERS: usize = 100;
/// Further rows are only counted. `--format json` has all.
const MAX_ROWS: usize = 10;

/// The table and its rows; nothing for a sink without a table.
pub(super) fn text(table: Option<&str>, rows: &[Vec<RowValue>]) -> String {
    let mut text = table
        .map(|name| format!("table           {}\n", on_one_line(name)))
        .unwrap_or_default();
    for (number, row) in (1..).zip(rows).take(MAX_ROWS) {
        let heading = match rows.len() {
            1 => "row".to_owned(),
            count => format!("row {number} of {count}"),
        };
        text.push_str(&format!("\n{heading}\n{}", columns(row)));
    }
    if rows.len() > MAX_ROWS {
        text.push_str("\njetsink explain --format json shows the other rows\n");
    }
    text
}

/// One line for each column.
fn columns(row: &[RowValue]) -> String {
    let cells: Vec<_> = row
        .iter()
        .map(|cell| {
            (
                on_one_line(&cell.column),
                cell.column_type.as_deref().unwrap_or("-"),
                value(cell),
            )
        })
        .collect();
    let name_width = cells
        .iter()
        .map(|(name, ..)| name.chars().count())
        .max()
        .unwrap_or_default();
    let type_width = cells
        .iter()
        .map(|(_, kind, _)| kind.len())
        .max()
        .unwrap_or_default();
    let mut text = String::new();
    for (name, kind, value) in cells {
        text.push_str(&format!(
            "  {name:<name_width$}  {kind:<type_width$}  {value}\n"
        ));
    }
    text
}

fn value(cell: &RowValue) -> String {
    let Some(value) = &cell.value else {
        return if cell.uses_default { "DEFAULT" } else { "NULL" }.to_owned();
    };
    let mut shown: String = value.chars().take(MAX_CHARACTERS).collect();
    if shown.len() < value.len() {
        shown.push('…');
    }
    let note = if cell.is_converted {
        ""
    } else {
        "  [the table decides]"
    };
    format!("{}{note}", on_one_line(&shown))
}
