//! The table settings that go beyond copying fields into one row, and their checks: computed
//! columns, a row for each *item* of an array, several tables, and deletes.

use std::collections::BTreeMap;

use jetsink_base::value::Checks;
use jetsink_message::expression::RowExpression;

use super::layout::{DELETED, ITEM_INDEX, TableLayout};
use super::ledger::LedgerKeys;

/// The keys `rows`, `parent_key`, `tables`, `delete_when`, `ledger` and `sql`, and the columns
/// whose value is no bare field path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowMapping {
    /// The expression of each column whose value is no bare field path.
    pub(super) computed: BTreeMap<String, RowExpression>,
    /// The array of which each item gets a row.
    pub(super) rows: Option<RowExpression>,
    /// The names of all tables, if messages go to several.
    pub(super) tables: Vec<String>,
    pub(super) delete_when: Option<RowExpression>,
    /// The columns that identify the parent of the items.
    pub(super) parent_key: Vec<String>,
    pub(super) ledger: LedgerKeys,
    pub(super) known_fields: Vec<String>,
    pub(super) keep_headers: Vec<String>,
    /// The transform can mark messages as deletes.
    pub(super) expects_deletes: bool,
    /// The stream is a key-value bucket. Set by `TableSettings::for_stream`.
    pub(super) is_bucket: bool,
}

impl RowMapping {
    /// Finds settings that contradict each other, or that would drop items.
    pub(super) fn check(&self, layout: &TableLayout, checks: &mut Checks<'_>) {
        match &self.rows {
            Some(rows) => check_rows(rows, layout, checks),
            None => self.refuse_items(checks),
        }
        if self.delete_when.is_some() {
            checks.require(
                !layout.key.is_empty(),
                &["delete_when"],
                "a delete needs a key to find its row",
                "set key",
            );
        }
        if self.delete_when.is_some() || self.expects_deletes || !self.parent_key.is_empty() {
            checks.require(
                layout.key.is_empty() || layout.marks_deleted(),
                &["columns"],
                &format!("in a table with deletes, jetsink writes the column {DELETED} itself"),
                "remove it from columns, or give your column another name",
            );
        }
    }

    /// Refuses each expression that reads `item`, for settings without `rows`.
    fn refuse_items(&self, checks: &mut Checks<'_>) {
        let columns = self.computed.iter();
        let columns = columns.map(|(name, value)| (format!("columns.{name}"), value));
        let condition = self.delete_when.iter();
        for (key, value) in columns.chain(condition.map(|value| ("delete_when".into(), value))) {
            checks.require(
                !value.reads_item(),
                &[&key],
                "reads an item, and rows is not set",
                "name the array, like rows = \"payload.items\"",
            );
        }
    }
}

/// Checks that the items of a message get distinct rows.
fn check_rows(rows: &RowExpression, layout: &TableLayout, checks: &mut Checks<'_>) {
    checks.require(
        !rows.reads_item(),
        &["rows"],
        "reads an item, but must give the array of all items",
        "write it like rows = \"payload.items\"",
    );
    let mut configured = layout.names().filter(|name| *name != ITEM_INDEX);
    checks.require(
        configured.any(|name| layout.differs_by_item(name)),
        &["rows"],
        "no column reads item, so the rows of a message would be equal",
        "add a line such as sku = \"item.sku\" to columns",
    );
    checks.require(
        layout.key.is_empty() || layout.key.iter().any(|name| layout.differs_by_item(name)),
        &["key"],
        "no column of the key reads item, so only the last item of a message would be kept",
        &format!("add a column that reads item to key, or {ITEM_INDEX}"),
    );
}
