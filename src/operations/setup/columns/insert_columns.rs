//! Inserts further columns into the text of a TOML file, and keeps its comments and line ends.

use jetsink_message::proposal::column::ProposedColumn;
use toml_edit::{DocumentMut, Entry, InlineTable, Item, Table};

/// Returns the text with the columns in the section of this sink. `None` if the text is not TOML,
/// lacks that section, or has one of the columns.
pub(super) fn with_columns(text: &str, sink: &str, columns: &[ProposedColumn]) -> Option<String> {
    let mut document: DocumentMut = text.parse().ok()?;
    let last_comments = document.trailing().as_str()?.to_owned();
    let sinks = document.as_table_mut().get_mut("sink")?;
    let section = sinks.as_table_like_mut()?.get_mut(sink)?;
    let needs_header = section.is_table() && section.get("columns").is_none();
    let section = section.as_table_like_mut()?;
    if needs_header {
        // It stands below all comments, which can be settings that the user has switched off.
        let mut table = Table::new();
        table.set_position(Some(isize::MAX));
        table.decor_mut().set_prefix(format!("{last_comments}\n"));
        section.insert("columns", Item::Table(table));
    }
    let empty = toml_edit::value(InlineTable::new());
    let table = section.entry("columns").or_insert(empty);
    for column in columns {
        insert(table, column)?;
    }
    if needs_header {
        document.set_trailing("");
    }
    Some(with_line_ends_of(text, &document.to_string()))
}

fn insert(table: &mut Item, column: &ProposedColumn) -> Option<()> {
    let mut line: DocumentMut = column.to_string().parse().ok()?;
    let (key, mut value) = line.remove_entry(&column.name)?;
    if let Some(inline) = table.as_inline_table_mut() {
        // A remark would hide the closing brace.
        value.as_value_mut()?.decor_mut().clear();
        // The space before that brace would come before a comma.
        if let Some((_, last)) = inline.iter_mut().last()
            && last.decor().suffix().and_then(|suffix| suffix.as_str()) == Some(" ")
        {
            last.decor_mut().set_suffix("");
        }
    }
    let Entry::Vacant(entry) = table.as_table_like_mut()?.entry_format(&key) else {
        return None;
    };
    entry.insert(value);
    Some(())
}

/// Restores the carriage returns, which `toml_edit` drops. A new line ends as most old lines do.
fn with_line_ends_of(original: &str, edited: &str) -> String {
    let is_crlf = 2 * original.matches("\r\n").count() > original.matches('\n').count();
    let line_end = if is_crlf { "\r\n" } else { "\n" };
    // Each line is looked up, because the library can move lines, and respell a header.
    let mut old_lines: Vec<_> = original.split_inclusive('\n').collect();
    let mut text = String::new();
    for line in edited.lines() {
        let is_same = |old: &&str| old.ends_with('\n') && old.lines().eq([line]);
        match old_lines.iter().position(is_same) {
            Some(position) => text.push_str(old_lines.remove(position)),
            None => text.extend([line, line_end]),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use jetsink_base::value::ColumnOptions;

    use super::*;

    fn inserted(text: &str) -> Option<String> {
        let mut column = ProposedColumn::new("b", "y", ColumnOptions::default());
        column.remark = Some("r".to_owned());
        with_columns(text, "db", &[column])
    }

    #[test]
    fn a_column_is_written_as_its_neighbours_are() {
        // A `|` marks the place of the new text.
        for (text, new) in [
            (
                "# a\n[sink.db.columns] # c\na = { from = 'x' } # d\n|\n# e\n[other]\n# f\n",
                "b = \"y\"  # r\n",
            ),
            ("[sink.db.columns]\n|[other]\n", "b = \"y\"  # r\n"),
            (
                "[sink.db]\ncolumns.a = \"\"\"\nx\"\"\"\n|table = 't'\n",
                "columns.b = \"y\"  # r\n",
            ),
            (
                "sink.db.columns.a.from = 'x'|",
                "\nsink.db.columns.b = \"y\"  # r\n",
            ),
            (
                "[sink.db]\ncolumns = { a = { from = 'x' }| } # c\n",
                ", b = \"y\"",
            ),
            ("sink.db = { columns = { a = 'x'| } }\n", ", b = \"y\""),
            (
                "[sink.db.columns]\na = 'x'\n|[sink.db.columns.z]\nfrom = 'y'\n",
                "b = \"y\"  # r\n",
            ),
            (
                "[sink.db]\ntable = 't'\n[other]\nx = 1\n# y = 2\n|",
                "\n[sink.db.columns]\nb = \"y\"  # r\n",
            ),
            (
                "sink.db.table = 't'\n|",
                "\n[sink.db.columns]\nb = \"y\"  # r\n",
            ),
        ] {
            let (before, after) = (text.replace('|', ""), text.replace('|', new));
            assert_eq!(inserted(&before).as_ref(), Some(&after));
            if before.contains('\n') {
                let windows = inserted(&before.replace('\n', "\r\n"));
                assert_eq!(windows, Some(after.replace('\n', "\r\n")));
            }
        }
    }

    #[test]
    fn mixed_line_ends_stay() {
        assert_eq!(
            inserted("[sink.db.columns]\r\na = 'x'\n[other]\r\nx = 1\r\n").unwrap(),
            "[sink.db.columns]\r\na = 'x'\nb = \"y\"  # r\r\n[other]\r\nx = 1\r\n"
        );
    }

    #[test]
    fn a_respelled_header_changes_no_other_line_end() {
        let text = inserted("[sink.db]\n[sink.\"db\".columns]\na = 'x'\r\n# c\n").unwrap();
        assert!(text.contains("\na = 'x'\r\n"), "{text}");
    }

    #[test]
    fn scattered_dotted_keys_come_together_with_their_comments() {
        assert_eq!(
            inserted("[sink.db]\ncolumns.a = 'x'\ntable = 't' # c\n# d\ncolumns.z = 'x'\n")
                .unwrap(),
            "[sink.db]\ncolumns.a = 'x'\n# d\ncolumns.z = 'x'\ncolumns.b = \"y\"  # r\ntable = 't' # c\n"
        );
    }

    #[test]
    fn an_inline_sink_gets_inline_columns() {
        let text = inserted("sink.db = { table = 't' }").unwrap();
        let expected = "sink.db = { table = 't', columns.b = 'y' }";
        assert_eq!(text.parse::<toml::Table>(), expected.parse());
    }

    #[test]
    fn a_file_without_a_section_of_its_sink_or_with_the_column_is_not_changed() {
        for text in [
            "extends = 'base.toml'",
            "sink:\n  db: {}",
            "sink.db.columns.b = 'x'",
        ] {
            assert_eq!(inserted(text), None, "{text}");
        }
    }
}
