//! The setting `parent_key`: each message lists all *items* of one *parent*, such as the lines of
//! an order. Stored items that the parent's newest message no longer lists are marked as deleted.
//! This file has the settings, the checks and the SQL for that.
//!
//! A message's *version* is (`stream_created`, sequence). The item rows cannot show the newest
//! version of a parent, since its newest message may have no items. So a second table,
//! `<table>_parents`, has one row for each parent. It is an ordinary table with `key`, and jetsink
//! reads it instead of the items to compare versions and to audit.

use std::collections::BTreeMap;

use jetsink_base::value::{Checks, DataType};
use jetsink_disposition::Refusal;

use super::convert::{ColumnValue, RowConverter};
use super::layout::{ColumnSource, DELETED, TableLayout};
use super::mapping::RowMapping;
use super::rows::BatchRows;
use super::settings::TableSettings;
use super::sql::{list, quoted};

const SUFFIX: &str = "_parents";
/// PostgreSQL truncates longer names, which could give both tables the same name.
pub(super) const MAX_NAME_BYTES: usize = 63;

/// For each row, its values as SQL literals, or the refusal for a value that does not fit its
/// column.
pub type Literals = Vec<Result<Vec<String>, Refusal>>;

/// A parent and the version of its newest message. Its items with older versions are to be deleted.
#[derive(Debug)]
pub(crate) struct ParentVersion {
    /// The SQL condition that selects the items of the parent.
    pub(super) items: String,
    /// The `stream_created` of the parent's newest message, as an SQL literal.
    pub(super) created: String,
    pub(super) sequence: u64,
}

impl TableSettings {
    /// Derives the settings of the table of parents, which keeps only the parent key and the
    /// columns that identify a message. Returns `None` without `parent_key`.
    pub(super) fn of_parents(&self) -> Option<Self> {
        let key = &self.mapping.parent_key;
        if key.is_empty() {
            return None;
        }
        let items = TableLayout::without_parents(self);
        let is_kept = |name: &String| {
            let mut columns = items.columns.iter();
            key.contains(name)
                || columns.any(|column| column.name == *name && column.source.identifies_message())
        };
        let tables = self.mapping.tables.iter();
        Some(Self {
            table: format!("{}{SUFFIX}", self.table),
            columns: filter_columns(&self.columns, is_kept),
            column_options: filter_columns(&self.column_options, is_kept),
            column_order: self.column_order.clone(),
            key: key.clone(),
            mapping: RowMapping {
                computed: filter_columns(&self.mapping.computed, is_kept),
                tables: tables.map(|name| format!("{name}{SUFFIX}")).collect(),
                keep_headers: self.mapping.keep_headers.clone(),
                ..RowMapping::default()
            },
            ..Self::default()
        })
    }

    pub(super) fn check_parent_key(&self, layout: &TableLayout, checks: &mut Checks<'_>) {
        let parent_key = &self.mapping.parent_key;
        if parent_key.is_empty() {
            return;
        }
        checks.require(
            layout.has_items(),
            &["parent_key"],
            "names the parent of items, and rows is not set",
            "name the array, like rows = \"payload.items\"",
        );
        checks.require(
            self.key.starts_with(parent_key),
            &["parent_key"],
            "must be the beginning of key, so that the index finds the items of a parent",
            "write it like key = [\"order_id\", \"sku\"] and parent_key = [\"order_id\"]",
        );
        let columns = layout.columns.iter();
        for column in columns.filter(|column| parent_key.contains(&column.name)) {
            let name = &column.name;
            checks.require(
                !column.source.differs_by_item(),
                &["parent_key"],
                &format!("column {name} reads the item, so it has no value for an empty array"),
                "take its value from the subject, or from the payload outside the array",
            );
            // A database can round other types, and would then not find the value again.
            let is_exact = matches!(
                column.options.data_type,
                Some(DataType::Text | DataType::Integer | DataType::Uuid)
            );
            checks.require(
                is_exact,
                &["parent_key"],
                &format!("column {name} needs a type for the table of parents"),
                "give it the type \"text\", \"integer\" or \"uuid\"",
            );
        }
        let max_bytes = MAX_NAME_BYTES - SUFFIX.len();
        let fits = |name: &String| name.rsplit('.').next().unwrap_or(name).len() <= max_bytes;
        checks.require(
            self.table_names().iter().all(fits),
            &["parent_key"],
            &format!("the table name is too long to append {SUFFIX}"),
            &format!("use a name of at most {max_bytes} bytes"),
        );
    }
}

fn filter_columns<T: Clone>(
    columns: &BTreeMap<String, T>,
    is_kept: impl Fn(&String) -> bool,
) -> BTreeMap<String, T> {
    let mut columns = columns.clone();
    columns.retain(|name, _| is_kept(name));
    columns
}

impl RowConverter {
    /// Converts all rows to SQL literals. `spell` formats one value, given the position of its
    /// column.
    pub fn literals(
        &self,
        rows: &BatchRows,
        spell: impl Fn(usize, &ColumnValue<'_>) -> Result<String, Refusal>,
    ) -> Literals {
        let of_row = |row| {
            let mut values = Vec::new();
            self.convert(rows, row, &mut values)?;
            let values = values.iter().enumerate();
            values.map(|(column, value)| spell(column, value)).collect()
        };
        (0..rows.len()).map(of_row).collect()
    }
}

impl TableLayout {
    /// Returns an `UPDATE` for each parent, which clears its outdated items, marks them as deleted
    /// and gives them the parent's version. `deleted` is the SQL literal for true.
    pub(crate) fn delete_items_by_update(
        &self,
        table: &str,
        parents: &[ParentVersion],
        deleted: &str,
    ) -> String {
        let cleared = self.clearing_assignments();
        let flag = quoted(DELETED);
        let created = list(self.column_of(&ColumnSource::StreamCreated));
        let sequence = list(self.column_of(&ColumnSource::StreamSequence));
        let statements = parents.iter().map(|newest| {
            format!(
                "UPDATE {table} SET {cleared}{flag} = {deleted}, {created} = {}, {sequence} = {} \
                 WHERE {} AND ({flag} = {deleted}) IS NOT TRUE AND ({}) IS NOT TRUE",
                newest.created,
                newest.sequence,
                newest.items,
                self.up_to_date_condition(newest)
            )
        });
        statements.collect::<Vec<_>>().join("; ")
    }

    /// Returns the `INSERT` that marks the outdated items of these parents as deleted in
    /// ClickHouse, where an inserted row with a higher version replaces the old row.
    pub(crate) fn delete_items_by_insert(
        &self,
        table: &str,
        parents: &[ParentVersion],
        deleted: &str,
    ) -> String {
        // Builds an expression that picks, for each item row, the value of that row's parent.
        let by_parent = |value: fn(&ParentVersion) -> String| {
            let cases = parents.iter();
            let cases = cases.map(|newest| format!("{}, {}, ", newest.items, value(newest)));
            let otherwise = parents.first().map(value).unwrap_or_default();
            format!("multiIf({}{otherwise})", cases.collect::<String>())
        };
        let columns = self.columns.iter();
        let (names, values): (Vec<_>, Vec<_>) = columns
            .filter(|column| !self.delete_clears(column))
            .map(|column| {
                let value = if column.source == ColumnSource::StreamCreated {
                    by_parent(|newest| newest.created.clone())
                } else if column.source == ColumnSource::StreamSequence {
                    by_parent(|newest| newest.sequence.to_string())
                } else if column.source == ColumnSource::Deleted {
                    deleted.to_owned()
                } else {
                    quoted(&column.name)
                };
                (column.name.as_str(), value)
            })
            .unzip();
        let outdated = parents.iter().map(|newest| {
            format!(
                "({} AND NOT ({}))",
                newest.items,
                self.up_to_date_condition(newest)
            )
        });
        format!(
            "INSERT INTO {table} ({}) SELECT {} FROM {table} FINAL WHERE ifNull({}, 0) = 0 AND ({})",
            list(names),
            values.join(", "),
            quoted(DELETED),
            outdated.collect::<Vec<_>>().join(" OR ")
        )
    }

    /// Returns the condition that a row is from the newest message of its parent, or from a later
    /// one.
    fn up_to_date_condition(&self, newest: &ParentVersion) -> String {
        let created = list(self.column_of(&ColumnSource::StreamCreated));
        let sequence = list(self.column_of(&ColumnSource::StreamSequence));
        format!(
            "{created} > {time} OR ({created} = {time} AND {sequence} >= {})",
            newest.sequence,
            time = newest.created
        )
    }
}
