//! Gives a new table a column for the whole payload or item, so that a later field is never lost.

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::numbered;
use jetsink_sinks_contract::TableOutline;

use super::column_lines::ColumnLines;
use super::text::Proposal;

const REMARK: &str =
    "preserves later fields and exact values, and also keeps what you leave out of the columns";

/// Returns the path of what a row is made from, which is also the name of its column.
pub(super) const fn whole_content(has_rows: bool) -> &'static str {
    if has_rows { "item" } else { "payload" }
}

/// Returns the name of the column if a field has the usual name.
pub(super) fn second_name(path: &str) -> String {
    format!("raw_{path}")
}

impl Proposal {
    pub(super) fn keep_payload(&mut self, outline: &TableOutline) {
        let path = whole_content(self.has_rows || outline.rows.is_some());
        if let Some(name) = add_column(&mut self.columns, path, outline) {
            self.notes.push(format!(
                "column {name} keeps each whole {path}, with later fields and those that you leave out of the columns"
            ));
        }
        if let Some(columns) = &mut self.without_rows {
            add_column(columns, whole_content(false), outline);
        }
    }
}

/// Returns the name of the new column, or `None` if a column has this `path` already.
fn add_column(columns: &mut ColumnLines, path: &str, outline: &TableOutline) -> Option<String> {
    let is_stored = outline.payload_column().is_some()
        || (outline.values.iter()).any(|(_, value)| value.to_string() == path)
        || columns.columns().any(|column| column.from == path);
    if is_stored {
        return None;
    }
    let is_taken = |name: &str| {
        let configured = outline.values.iter().map(|(name, _)| name);
        let proposed = columns.columns().map(|column| &column.name);
        configured
            .chain(proposed)
            .any(|other| other.eq_ignore_ascii_case(name))
    };
    let name = if is_taken(path) {
        numbered(second_name(path), is_taken)
    } else {
        path.to_owned()
    };
    let options = ColumnOptions::default().with_type(Some(DataType::Json));
    columns.add(ProposedColumn {
        remark: Some(REMARK.to_owned()),
        ..ProposedColumn::new(&name, path, options)
    });
    Some(name)
}

#[cfg(test)]
mod tests {
    use jetsink_message::expression::RowExpression;

    use super::*;

    /// Returns the names of the columns that have the whole payload or item.
    fn names(proposed: (&str, &str), outline: &TableOutline) -> Vec<String> {
        let mut proposal = Proposal::default();
        let column = ProposedColumn::new(proposed.0, proposed.1, ColumnOptions::default());
        proposal.columns.add(column);
        proposal.keep_payload(outline);
        let whole = proposal
            .columns
            .columns()
            .filter(|column| ["payload", "item"].contains(&&*column.from));
        whole.map(|column| column.name.clone()).collect()
    }

    #[test]
    fn the_payload_is_stored_once_and_a_field_keeps_its_name() {
        let id = ("id", "payload.id");
        let mut outline = TableOutline::default();
        assert_eq!(names(id, &outline), ["payload"]);
        assert_eq!(
            names(("payload", "payload.payload"), &outline),
            ["raw_payload"]
        );
        assert_eq!(names(("body", "payload"), &outline), ["body"]);

        let whole = RowExpression::parse("payload").unwrap();
        outline.rows = Some(whole.clone());
        assert_eq!(names(id, &outline), ["item"]);
        outline.rows = None;
        outline.values.push(("all".to_owned(), whole));
        assert!(names(id, &outline).is_empty());
    }
}
