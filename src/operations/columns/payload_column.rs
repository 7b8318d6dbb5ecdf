//! Gives a new table a column for the whole payload, so that a later field is never lost.

use super::text::Proposal;
use crate::base::value::{ColumnOptions, DataType};
use crate::message::proposal::column::ProposedColumn;
use crate::message::proposal::names::numbered;
use crate::sinks::TableOutline;

/// The name of the column if a field has the name `payload`.
pub(super) const SECOND_NAME: &str = "raw_payload";

const REMARK: &str =
    "preserves later fields and exact values, and also keeps what you leave out of the columns";

impl Proposal {
    /// Adds the column, unless a column has the payload, or the table would repeat it for each item.
    pub(super) fn keep_payload(&mut self, outline: &TableOutline) {
        let is_stored = outline.payload_column().is_some()
            || self
                .columns
                .columns()
                .any(|column| column.from == "payload");
        if is_stored || self.has_rows || outline.rows.is_some() {
            return;
        }
        let is_taken = |name: &str| {
            let configured = outline.values.iter().map(|(name, _)| name);
            let proposed = self.columns.columns().map(|column| &column.name);
            configured
                .chain(proposed)
                .any(|other| other.eq_ignore_ascii_case(name))
        };
        let name = if is_taken("payload") {
            numbered(SECOND_NAME.to_owned(), is_taken)
        } else {
            "payload".to_owned()
        };
        self.notes.push(format!(
            "column {name} keeps each whole payload, with later fields and those that you leave out of the columns"
        ));
        let options = ColumnOptions::default().with_type(Some(DataType::Json));
        self.columns.add(ProposedColumn {
            remark: Some(REMARK.to_owned()),
            ..ProposedColumn::new(&name, "payload", options)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::expression::RowExpression;

    /// Returns the names of the columns that have the whole payload.
    fn names(proposed: (&str, &str), outline: &TableOutline) -> Vec<String> {
        let mut proposal = Proposal::default();
        let column = ProposedColumn::new(proposed.0, proposed.1, ColumnOptions::default());
        proposal.columns.add(column);
        proposal.keep_payload(outline);
        let whole = proposal
            .columns
            .columns()
            .filter(|column| column.from == "payload");
        whole.map(|column| column.name.clone()).collect()
    }

    #[test]
    fn the_payload_is_stored_once_and_a_field_keeps_its_name() {
        let id = ("id", "payload.id");
        let mut outline = TableOutline::default();
        assert_eq!(names(id, &outline), ["payload"]);
        assert_eq!(
            names(("payload", "payload.payload"), &outline),
            [SECOND_NAME]
        );
        assert_eq!(names(("body", "payload"), &outline), ["body"]);

        let whole = RowExpression::parse("payload").unwrap();
        outline.rows = Some(whole.clone());
        assert!(names(id, &outline).is_empty());
        outline.rows = None;
        outline.values.push(("all".to_owned(), whole));
        assert!(names(id, &outline).is_empty());
    }
}
