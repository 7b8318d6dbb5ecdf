//! The columns that jetsink adds to an existing table, with `add_columns = true`.

use jetsink_base::text::shell_word;
use jetsink_diagnostics::{Code, Detail, Finding};
use jetsink_sinks_contract::sql::failure::SqlFailure;

use super::dialect::Dialect;
use super::existing::{TableColumn, TableSchema};
use super::layout::{ColumnSource, LayoutColumn, TableLayout};
use super::settings::TableSettings;
use super::sql::quoted;

/// A configured column that the table lacks.
#[derive(Debug)]
pub struct ColumnAddition {
    /// The `ALTER TABLE`.
    pub sql: String,
    column: TableColumn,
}

impl Dialect<'_> {
    /// Returns the columns to add to the table `name`, which is quoted already. Returns none if the
    /// table would still be unusable afterwards, since it is then probably the wrong table.
    pub fn additions(
        &self,
        name: &str,
        table: Option<&TableSchema>,
        settings: &TableSettings,
    ) -> Vec<ColumnAddition> {
        if !settings.add_columns {
            return Vec::new();
        }
        let Some(table) = table else {
            return Vec::new();
        };
        let layout = TableLayout::new(settings).for_table(Some(table));
        let is_new = |column: &&LayoutColumn| {
            table.column(&column.name).is_none() && is_safe_to_add(column, &layout)
        };
        let addition = |column: &LayoutColumn| {
            let type_name = self.type_for(column, true);
            ColumnAddition {
                sql: format!(
                    "ALTER TABLE {name} ADD COLUMN {} {type_name}",
                    quoted(&column.name)
                ),
                column: TableColumn {
                    name: column.name.clone(),
                    column_type: (self.column_type)(&type_name),
                    type_name,
                    default: None,
                    needs_value: false,
                },
            }
        };
        let additions: Vec<_> = layout.columns.iter().filter(is_new).map(addition).collect();
        let mut extended = table.clone();
        let added = additions.iter().map(|addition| addition.column.clone());
        extended.columns.extend(added);
        match self.missing(name, Some(&extended), &layout) {
            Some(_) => Vec::new(),
            None => additions,
        }
    }

    /// Adds to `table` the columns that the daemon will add, so that a check sees the table as it
    /// will be. Returns a finding for each added column.
    pub(crate) fn simulate_additions(
        &self,
        name: &str,
        table: Option<&mut TableSchema>,
        settings: &TableSettings,
    ) -> Vec<Finding> {
        let Some(table) = table else {
            return Vec::new();
        };
        let mut findings = Vec::new();
        for ColumnAddition { sql, column } in self.additions(name, Some(table), settings) {
            let description = format!(
                "jetsink will add a column at startup: {sql}; {}",
                fill_advice(&column.name)
            );
            findings.push(Finding::info(Code::SinkTable, description));
            table.columns.push(column);
        }
        findings
    }
}

impl ColumnAddition {
    /// Logs the added column, or reports why the statement failed. `table` was read after the
    /// statement, since another daemon can have added the column first.
    pub(crate) fn report_result(
        &self,
        result: Result<(), SqlFailure>,
        table: Option<&TableSchema>,
    ) -> Result<(), SqlFailure> {
        let name = &self.column.name;
        let is_there = table.is_some_and(|table| table.column(name).is_some());
        match result {
            Ok(()) => tracing::info!(
                sql = self.sql,
                "jetsink has added column {name}; {}",
                fill_advice(name)
            ),
            Err(_) if is_there => {}
            Err(SqlFailure { cause, fault }) => {
                return Err(SqlFailure::new(
                    cause,
                    Detail::new(
                        format!(
                            "cannot add column {name}: {}; to add it yourself, run: {};",
                            fault.detail(),
                            self.sql
                        ),
                        fault.cause(),
                    ),
                ));
            }
        }
        Ok(())
    }
}

fn fill_advice(column: &str) -> String {
    format!(
        "earlier rows have NULL there; see jetsink audit --fill {}",
        shell_word(column)
    )
}

/// Returns whether existing rows stay correct with a NULL in this column.
pub(super) fn is_safe_to_add(column: &LayoutColumn, layout: &TableLayout) -> bool {
    let is_configured = matches!(
        column.source,
        ColumnSource::Path(_)
            | ColumnSource::Computed(_)
            | ColumnSource::Headers
            | ColumnSource::Payload
    );
    is_configured && !layout.is_builtin && !layout.key.contains(&column.name)
}
