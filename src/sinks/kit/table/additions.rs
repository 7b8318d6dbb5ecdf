//! The columns that jetsink adds to an existing table, with `add_columns = true`.

use super::layout::{Column, Layout, Source};
use super::settings::TableSettings;
use super::sql::{Dialect, Table, TableColumn, quoted};
use crate::disposition::Fault;
use crate::jetstream::preflight::{Code, Finding};

/// A configured column that the table lacks.
#[derive(Debug)]
pub(in crate::sinks) struct Addition {
    /// The `ALTER TABLE`.
    pub(in crate::sinks) sql: String,
    column: TableColumn,
}

impl Dialect<'_> {
    /// The columns to add to the table `name`, which is quoted already. There are none if the table
    /// needs more than that: it is then probably not the table that the operator means.
    pub(in crate::sinks) fn additions(
        &self,
        name: &str,
        table: Option<&Table>,
        settings: &TableSettings,
    ) -> Vec<Addition> {
        let Some(table) = table.filter(|_| settings.add_columns) else {
            return Vec::new();
        };
        let layout = Layout::new(settings).for_table(Some(table));
        let is_new = |column: &&Column| {
            table.column(&column.name).is_none() && holds_only_a_value(column, &layout)
        };
        let addition = |column: &Column| {
            let kind = self.type_for(column, true);
            Addition {
                sql: format!(
                    "ALTER TABLE {name} ADD COLUMN {} {kind}",
                    quoted(&column.name)
                ),
                column: TableColumn {
                    name: column.name.clone(),
                    column_type: (self.column_type)(&kind),
                    kind,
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

    /// Gives `table` the columns that the daemon will add, so that a check sees the table as it will
    /// be. Returns a finding for each.
    pub(in crate::sinks) fn foresee_additions(
        &self,
        name: &str,
        table: Option<&mut Table>,
        settings: &TableSettings,
    ) -> Vec<Finding> {
        let Some(table) = table else {
            return Vec::new();
        };
        let mut findings = Vec::new();
        for Addition { sql, column } in self.additions(name, Some(table), settings) {
            let seen = format!("jetsink will add a column at its start: {sql}");
            findings.push(Finding::info(Code::SinkTable, seen));
            table.columns.push(column);
        }
        findings
    }
}

impl Addition {
    /// Judges the result of the statement. `table` was read after it, since another daemon can have
    /// added the column first.
    pub(in crate::sinks) fn conclude(
        &self,
        result: Result<(), Fault>,
        table: Option<&Table>,
    ) -> Result<(), Fault> {
        let name = &self.column.name;
        let is_there = table.is_some_and(|table| table.column(name).is_some());
        match result {
            Ok(()) => tracing::info!(sql = self.sql, "jetsink has added column {name}"),
            Err(_) if is_there => {}
            Err(fault) => {
                return Err(Fault::sink_down(format!(
                    "cannot add column {name}: {}; jetsink tries again, or run: {};",
                    fault.detail(),
                    self.sql
                )));
            }
        }
        Ok(())
    }
}

/// Whether old rows stay right with a NULL in this column.
fn holds_only_a_value(column: &Column, layout: &Layout) -> bool {
    let is_configured = matches!(
        column.source,
        Source::Other(_) | Source::Computed(_) | Source::Headers | Source::Payload
    );
    is_configured && !layout.is_builtin && !layout.key.contains(&column.name)
}

#[cfg(all(test, feature = "sqlite"))]
mod tests {
    use super::*;
    use crate::sinks::kit::table::SqlSettings as _;
    use crate::sinks::sqlite::SqliteSettings;

    /// The statements for a table that has `columns`, with a unique index on the first.
    fn statements(columns: &[&str], settings: &str) -> Vec<String> {
        let dialect = SqliteSettings::dialect();
        let column = |name: &&str| TableColumn {
            name: (*name).to_owned(),
            kind: "integer".into(),
            column_type: (dialect.column_type)("integer"),
            default: None,
            needs_value: false,
        };
        let table = Table {
            columns: columns.iter().map(column).collect(),
            unique: vec![vec![columns[0].to_owned()]],
            ..Table::default()
        };
        let settings = toml::from_str(&format!("table = 't'\n{settings}")).unwrap();
        let additions = dialect.additions("t", Some(&table), &settings);
        additions.into_iter().map(|one| one.sql).collect()
    }

    #[test]
    fn only_a_table_that_lacks_nothing_else_gets_columns() {
        let ours = ["id", "stream_created", "stream_sequence"];
        let columns = "columns = { id = 'payload.id', \
            'a\"b' = { from = 'payload.n', type = 'float', required = true } }";
        let chosen = format!("add_columns = true\nkey = ['id']\n{columns}");
        assert_eq!(
            statements(&ours, &chosen),
            [r#"ALTER TABLE t ADD COLUMN "a""b" real"#]
        );
        assert!(statements(&ours, &chosen.replace("true\nkey", "false\nkey")).is_empty());
        assert!(statements(&["id"], &chosen).is_empty());
        assert!(statements(&ours, &chosen.replace("['id']", "['id', 'a\"b']")).is_empty());
    }
}
