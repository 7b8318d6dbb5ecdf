//! Compares the configured columns with an existing table, and chooses the change of the settings
//! with which jetsink can write there.

use super::catalog::{ColumnFallback, ExistingTable};
use crate::TableOutline;

/// The columns that jetsink creates if `columns` is not set, besides its bookkeeping columns.
pub const BUILTIN_COLUMNS: [&str; 4] = ["subject", "message_id", "headers", "payload"];
/// The columns by which jetsink recognizes a message in a table without a key.
pub const IDENTITY_COLUMNS: [&str; 3] = ["stream", "stream_sequence", "timestamp"];
/// The columns that jetsink can add for itself. The settings decide which of them a table has.
pub const BOOKKEEPING_COLUMNS: [&str; 8] = [
    "stream",
    "stream_sequence",
    "timestamp",
    "stream_created",
    "jetsink_version",
    "jetsink_timestamp",
    "item_index",
    "deleted",
];

/// A change of the settings that needs no SQL from the user.
#[derive(Debug, PartialEq, Eq)]
pub enum TableRepair {
    /// Take the columns, the key and the ledger from a proposal for this table.
    Propose,
    /// Give these columns names that the table of an application has.
    CorrectNames(Vec<String>),
    /// Let jetsink add the `absent` columns to its own table. The `kept` columns of its default
    /// table must be configured too, or new rows would lack their values.
    AddColumns {
        absent: Vec<String>,
        kept: Vec<&'static str>,
    },
}

impl TableOutline {
    /// For a table that the sink has refused. `None` if the table itself must change.
    pub fn repair_for(&self, table: &ExistingTable) -> Option<TableRepair> {
        let absent = self.absent_columns(table);
        let needs_sql = self.values.iter().any(|(name, value)| {
            absent.contains(name) && IDENTITY_COLUMNS.contains(&value.to_string().as_str())
        });
        // `add_columns` adds no column that identifies messages, and the name is no mistake.
        if needs_sql {
            return None;
        }
        let maps_sequence = self
            .values
            .iter()
            .any(|(_, value)| value.to_string() == "stream_sequence");
        if !has_column(table, "stream_sequence") && !maps_sequence {
            if !absent.is_empty() && !self.adds_columns {
                return Some(TableRepair::CorrectNames(absent));
            }
            let can_have_ledger = self.supports_ledger && self.rows.is_none();
            let lacks_proposal =
                self.values.is_empty() || IDENTITY_COLUMNS.iter().any(|name| self.configures(name));
            let helps = (can_have_ledger || lacks_proposal) && !self.adds_columns;
            return helps.then_some(TableRepair::Propose);
        }
        let is_default_table = BUILTIN_COLUMNS.iter().all(|name| has_column(table, name));
        if self.values.is_empty() {
            return (!is_default_table && !self.adds_columns).then_some(TableRepair::Propose);
        }
        let mut kept = BUILTIN_COLUMNS.to_vec();
        kept.retain(|name| is_default_table && !self.configures(name));
        let supplies_all = self
            .unsupplied_columns(table)
            .all(|name| kept.contains(&name) || BOOKKEEPING_COLUMNS.contains(&name));
        let keeps_key = self.key.is_empty() != has_column(table, "stream_created")
            && !absent.iter().any(|name| self.key.contains(name));
        let helps = !self.adds_columns && !absent.is_empty() && supplies_all && keeps_key;
        helps.then_some(TableRepair::AddColumns { absent, kept })
    }

    /// Whether the table has each configured column, and needs a value for no other.
    pub fn matches_columns_of(&self, table: &ExistingTable) -> bool {
        self.absent_columns(table).is_empty() && self.unsupplied_columns(table).next().is_none()
    }

    /// The configured columns that the table lacks.
    pub fn absent_columns(&self, table: &ExistingTable) -> Vec<String> {
        let names = self.values.iter().map(|(name, _)| name);
        names
            .filter(|name| !has_column(table, name))
            .cloned()
            .collect()
    }

    /// The columns that need a value, and are not configured.
    fn unsupplied_columns<'a>(&self, table: &'a ExistingTable) -> impl Iterator<Item = &'a str> {
        let columns = table.columns.iter();
        columns
            .filter(|column| column.fallback == ColumnFallback::Error)
            .map(|column| column.name.as_str())
            .filter(move |name| !self.configures(name))
    }

    pub fn configures(&self, column: &str) -> bool {
        self.values
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case(column))
    }
}

fn has_column(table: &ExistingTable, name: &str) -> bool {
    table
        .columns
        .iter()
        .any(|column| column.name.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use jetsink_message::expression::RowExpression;

    use super::*;
    use crate::sql::catalog::{ColumnContent, ColumnSql, ExistingColumn};

    /// Each column of the table needs a value.
    fn repair(existing: &str, configured: &str) -> Option<TableRepair> {
        let column = |name: &str| ExistingColumn {
            name: name.to_owned(),
            type_name: String::new(),
            content: ColumnContent::Other,
            is_nullable: false,
            fallback: ColumnFallback::Error,
            sql: ColumnSql::default(),
        };
        let value = |name: &str| (name.to_owned(), RowExpression::parse("payload.a").unwrap());
        let outline = TableOutline {
            supports_ledger: true,
            values: configured.split_whitespace().map(value).collect(),
            ..TableOutline::default()
        };
        outline.repair_for(&ExistingTable {
            columns: existing.split_whitespace().map(column).collect(),
            ..ExistingTable::default()
        })
    }

    #[test]
    fn the_table_of_an_application_never_gets_columns() {
        assert_eq!(repair("id total", ""), Some(TableRepair::Propose));
        assert_eq!(repair("id total", "ID"), Some(TableRepair::Propose));
        assert_eq!(
            repair("id total", "id totl"),
            Some(TableRepair::CorrectNames(vec!["totl".to_owned()]))
        );
    }

    #[test]
    fn a_table_without_a_ledger_gets_a_proposal_and_then_needs_sql() {
        let table = ExistingTable::default();
        let mut outline = TableOutline::default();
        assert_eq!(outline.repair_for(&table), Some(TableRepair::Propose));
        let value = RowExpression::parse("timestamp").unwrap();
        outline.values.push(("nats_timestamp".to_owned(), value));
        assert_eq!(outline.repair_for(&table), None);
    }

    #[test]
    fn columns_are_added_only_if_that_is_enough() {
        let addition = TableRepair::AddColumns {
            absent: vec!["total".to_owned()],
            kept: Vec::new(),
        };
        assert_eq!(repair("stream_sequence id", "id total"), Some(addition));
        assert_eq!(repair("stream_sequence id", "total"), None);
        assert_eq!(
            repair("stream_sequence stream_created id", "id total"),
            None
        );
    }
}
