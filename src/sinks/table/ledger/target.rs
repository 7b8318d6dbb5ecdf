//! Describes the application's table, and compares it with the configured columns, for a sink with
//! the setting `ledger`. The application owns that table, so each remedy changes jetsink's settings
//! where possible.

use jetsink_diagnostics::{Code, Finding};
use jetsink_sinks_sql_text::Grammar;

use crate::deletes::bucket_key_finding;
use crate::requirements::{unfit_option, unwritten_required_column};
use crate::review::short_uuid_keys;
use crate::{Dialect, TableLayout, TableSchema};

/// All that the statements for the application's table depend on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TargetTable {
    /// The value of the setting `table`.
    pub(super) name: String,
    pub(super) name_in_sql: String,
    pub(super) schema: TableSchema,
    pub(super) grammar: Grammar,
    /// Row-level security applies to jetsink's user.
    pub(super) has_row_security: bool,
    /// The database can make any statement fail at once when it meets a lock.
    pub(super) has_short_lock_timeout: bool,
    pub(super) is_replica: bool,
    /// For a replica: other tables can inherit from this table.
    pub(super) is_inheritable: bool,
    /// For a replica: the columns that an insert must supply, although a trigger may fill them for
    /// other sessions.
    pub(super) required_columns: Vec<String>,
}

/// Returns the reason why no message could be written into the table, if there is one.
pub(super) fn problem(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
    dialect: &Dialect<'_>,
) -> Option<String> {
    if let Some(absent) = layout.names().find(|column| table.column(column).is_none()) {
        let similar = table
            .similar(absent)
            .map(|similar| format!(" (did you mean {similar}?)"));
        return Some(format!(
            "table {name} has no column {absent}{}",
            similar.unwrap_or_default()
        ));
    }
    if !layout.follows_source
        && let Some(required) = unwritten_required_column(name, table, layout)
    {
        let hint = if layout.key.is_empty() {
            ""
        } else {
            "; with insert_only = true, updates keep the column's value"
        };
        return Some(required.description + hint);
    }
    if layout.follows_source && has_wider_key(table, layout) {
        return Some(format!(
            "table {name} has the primary key {}, so different rows would overwrite each other; add its \
             columns to key and columns, restart jetsink, and see docs/guides/replica.md#migrations",
            table.primary_key.join(", ")
        ));
    }
    let unfit = dialect
        .wrong_letter_case(name, table, layout)
        .or_else(|| unfit_option(name, table, layout));
    unfit.map(|unfit| unfit.description)
}

/// Returns whether a unique index prevents two rows with the same `key`.
fn has_unique_key(table: &TableSchema, layout: &TableLayout) -> bool {
    let mut indexes = table.unique.iter().filter(|index| !index.is_empty());
    indexes.any(|index| is_subset(index, &layout.key))
}

/// Returns whether `key` is only a part of the primary key, as after a migration that widens it.
fn has_wider_key(table: &TableSchema, layout: &TableLayout) -> bool {
    table.primary_key.len() > layout.key.len()
        && is_subset(&layout.key, &table.primary_key)
        && !has_unique_key(table, layout)
}

fn is_subset(columns: &[String], of: &[String]) -> bool {
    columns
        .iter()
        .all(|column| of.iter().any(|other| other.eq_ignore_ascii_case(column)))
}

/// Returns notes and warnings about things that work, but perhaps not as the user expects.
pub(super) fn findings(name: &str, table: &TableSchema, layout: &TableLayout) -> Vec<Finding> {
    let mut findings = short_uuid_keys(name, table, layout);
    if !layout.key.is_empty() && !has_unique_key(table, layout) {
        let description = format!(
            "table {name} has no unique index on {}: a message changes every row with its key, and \
             without any index it reads the whole table",
            layout.key.join(", ")
        );
        findings.push(Finding::info(Code::SinkTable, description));
    }
    findings.extend(bucket_key_finding(layout));
    findings
}

pub(super) fn row_security_finding(name: &str) -> Finding {
    let description = format!(
        "row-level security applies to the user in table {name}: a change that no policy allows waits or \
         becomes a dead letter, and the delete of a row that the user cannot see does nothing"
    );
    Finding::info(Code::SinkTable, description)
}

pub(super) fn cascade_finding(name: &str, child: &str) -> Finding {
    let description = format!(
        "a delete in table {name} cascades to table {child}: if this pipeline is behind, an old delete \
         also affects newer rows there; see docs/guides/own-tables.md#related-tables"
    );
    Finding::info(Code::SinkTable, description)
}
