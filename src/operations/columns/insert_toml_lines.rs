//! Inserts lines for further columns into the text of a TOML file, and keeps all its other bytes.
//!
//! TOML has several ways to write a table. Instead of telling them apart, this tries a few places,
//! and takes the first at which the text parses to the old settings with the new columns.

use std::ops::Range;

use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use crate::message::proposal::column::ProposedColumn;

/// Returns the text with the columns in the section of this sink. `None` if the text is not TOML,
/// lacks that section, or has no place for them.
pub(super) fn with_columns(text: &str, sink: &str, columns: &[ProposedColumn]) -> Option<String> {
    let expected = expected_table(text, sink, columns)?;
    let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut candidates = Vec::new();
    for entry in entries(text, sink).into_iter().rev() {
        candidates.extend(below_entry(text, &entry, columns, line_break));
        candidates.extend(beside_entry(text, &entry, columns));
    }
    candidates.push(in_new_section(text, sink, columns, line_break));
    let is_expected = |text: &String| text.parse::<Table>().is_ok_and(|table| table == expected);
    candidates.into_iter().find(is_expected)
}

fn expected_table(text: &str, sink: &str, columns: &[ProposedColumn]) -> Option<Table> {
    let mut root: Table = text.parse().ok()?;
    let of_sink = root.get_mut("sink")?.get_mut(sink)?.as_table_mut()?;
    let all = of_sink
        .entry("columns")
        .or_insert_with(|| Value::Table(Table::new()));
    let lines: Vec<_> = columns.iter().map(ToString::to_string).collect();
    all.as_table_mut()?
        .extend(lines.join("\n").parse::<Table>().ok()?);
    Some(root)
}

/// Returns where each column stands, from its name to the end of its value, in the order of the text.
fn entries(text: &str, sink: &str) -> Vec<Range<usize>> {
    let Ok(root) = DeTable::parse(text) else {
        return Vec::new();
    };
    let path = ["sink", sink, "columns"];
    let columns = path.into_iter().try_fold(root.get_ref(), |table, name| {
        let (_, value) = table.iter().find(|(key, _)| key.get_ref() == name)?;
        let DeValue::Table(inner) = value.get_ref() else {
            return None;
        };
        Some(inner)
    });
    let entries = columns.into_iter().flat_map(DeTable::iter);
    let mut entries: Vec<_> = entries
        .map(|(key, value)| key.span().start..value.span().end)
        .collect();
    entries.sort_by_key(|entry| entry.start);
    entries
}

/// Adds lines that begin as the entry's line does, such as with `columns.`.
fn below_entry(
    text: &str,
    entry: &Range<usize>,
    columns: &[ProposedColumn],
    line_break: &str,
) -> Option<String> {
    let beginning = text.get(..entry.start)?.rsplit('\n').next()?;
    let rest_of_line = text.get(entry.end..)?.split(['\r', '\n']).next()?;
    let (before, after) = text.split_at_checked(entry.end + rest_of_line.len())?;
    let lines: String = columns
        .iter()
        .map(|column| format!("{line_break}{beginning}{column}"))
        .collect();
    Some(format!("{before}{lines}{after}"))
}

/// Adds members to an inline table, which has no room for their remarks.
fn beside_entry(text: &str, entry: &Range<usize>, columns: &[ProposedColumn]) -> Option<String> {
    let (before, after) = text.split_at_checked(entry.end)?;
    let member = |column: &ProposedColumn| {
        let column = ProposedColumn::new(&column.name, &column.from, column.options.clone());
        format!(", {column}")
    };
    let members: String = columns.iter().map(member).collect();
    Some(format!("{before}{members}{after}"))
}

fn in_new_section(text: &str, sink: &str, columns: &[ProposedColumn], line_break: &str) -> String {
    let lines: String = columns
        .iter()
        .map(|column| format!("{column}{line_break}"))
        .collect();
    format!("{text}{line_break}[sink.{sink}.columns]{line_break}{lines}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::value::ColumnOptions;

    fn inserted(text: &str) -> Option<String> {
        let column = ProposedColumn::new("b", "payload.b", ColumnOptions::default());
        with_columns(text, "db", &[column])
    }

    #[test]
    fn a_column_is_written_as_its_neighbours_are() {
        // A `|` marks the place of the new text.
        for (text, new) in [
            (
                "[sink.db.columns] # c\na = { from = 'x' } # d|\n\n# e\n[other]\n",
                "\nb = \"payload.b\"",
            ),
            (
                "[sink.db.columns]\r\n  a = 'x'|\r\n",
                "\r\n  b = \"payload.b\"",
            ),
            (
                "[sink.db]\ncolumns.a = \"\"\"\nx\"\"\"|\ntable = 't'",
                "\ncolumns.b = \"payload.b\"",
            ),
            (
                "sink.db.columns.a.from = 'x'|",
                "\nsink.db.columns.b = \"payload.b\"",
            ),
            (
                "[sink.db]\ncolumns = { a = { from = 'x' }| } # c\n",
                ", b = \"payload.b\"",
            ),
            (
                "[sink.db.columns]\na = 'x'|\n[sink.db.columns.z]\nfrom = 'y'\n",
                "\nb = \"payload.b\"",
            ),
            (
                "[sink.db]\ntable = 't'\n[other]\nx = 1|",
                "\n[sink.db.columns]\nb = \"payload.b\"\n",
            ),
        ] {
            assert_eq!(
                inserted(&text.replace('|', "")),
                Some(text.replace('|', new))
            );
        }
    }

    #[test]
    fn a_file_without_a_section_of_its_own_sink_is_not_changed() {
        for text in [
            "extends = 'base.toml'",
            "sink:\n  db: {}",
            "sink.db = { table = 't' }",
        ] {
            assert_eq!(inserted(text), None, "{text}");
        }
    }
}
