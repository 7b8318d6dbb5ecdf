//! Picks the table of a message, for the setting `tables`.

use jetsink_base::value::Checks;
use jetsink_disposition::Refusal;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::bucket_of;
use jetsink_message::record::{Record, Template};
use jetsink_sinks_contract::DestinationCheck;

use super::settings::TableSettings;

/// Each table has its own connection.
const MAX_TABLES: usize = 32;

/// The template of `table`, and the names that it may give.
#[derive(Debug)]
pub(super) struct TableRouter {
    template: Template,
    tables: Vec<String>,
}

impl TableRouter {
    /// Returns `None` without the setting `tables`. `table` is then a plain name, even if it has
    /// braces.
    pub(super) fn new(settings: &TableSettings) -> Option<Self> {
        let tables = &settings.mapping.tables;
        (!tables.is_empty()).then(|| Self {
            // The checks refuse a wrong template. The empty one names no table.
            template: Template::parse(&settings.table).unwrap_or_default(),
            tables: tables.clone(),
        })
    }

    /// Returns the position in `tables` of the table for this message.
    ///
    /// # Errors
    /// The message lacks a value of the template, or names another table.
    pub(super) fn route(&self, record: &Record) -> Result<usize, Refusal> {
        let mut name = String::new();
        self.template
            .fill(record, &mut name)
            .map_err(|missing| Refusal::by_sink(format!("table: {missing}")))?;
        let position = self.tables.iter().position(|table| *table == name);
        // The name has values of the message, so it is not shown.
        position.ok_or_else(|| {
            Refusal::by_sink(format!(
                "{} gives a name that is not in the setting tables",
                self.template
            ))
        })
    }
}

impl TableSettings {
    /// Returns the table's name for messages to the operator.
    pub(crate) fn describe(&self) -> String {
        format!("table {}", self.table)
    }

    /// Returns the name of the table. With the setting `sql`, the user's statements name the
    /// tables, so this is the name of the ledger, which records the applied messages.
    pub const fn shown_name(&self) -> &String {
        match self.ledger() {
            Some(ledger) if self.has_sql() => ledger,
            Some(_) | None => &self.table,
        }
    }

    /// Returns the name of each table, in the order of [`TableRouter::route`].
    pub fn table_names(&self) -> &[String] {
        match self.mapping.tables.as_slice() {
            [] => std::slice::from_ref(self.shown_name()),
            tables => tables,
        }
    }

    /// Returns a copy of the settings that knows whether the stream is a key-value bucket.
    pub(super) fn for_stream(&self, stream: &str) -> Self {
        let mut settings = self.clone();
        settings.mapping.is_bucket = bucket_of(stream).is_some();
        settings
    }

    /// Splits the settings into one copy for each table, without routing.
    pub(super) fn each_table(&self, stream: &str) -> Vec<Self> {
        let mut shared = self.for_stream(stream);
        shared.mapping.tables.clear();
        let single_table = |name: &String| Self {
            table: name.clone(),
            ..shared.clone()
        };
        self.table_names().iter().map(single_table).collect()
    }

    pub(super) fn check_routing(&self, checks: &mut Checks<'_>) {
        let tables = &self.mapping.tables;
        if tables.is_empty() {
            return;
        }
        match Template::parse(&self.table) {
            Ok(template) if template.is_fixed() => checks.refuse(
                "tables",
                "has no effect, since table is the same for every message",
                "write a template, like table = \"orders_{tokens[1]}\"",
            ),
            Ok(template) => checks.require(
                tables
                    .iter()
                    .all(|name| name.starts_with(template.prefix())),
                &["tables"],
                "has a name that the template in table cannot give",
                &format!("write whole names, which begin with {}", template.prefix()),
            ),
            Err(error) => checks.refuse("table", error.to_string(), error.remedy()),
        }
        checks.require(
            tables.len() <= MAX_TABLES,
            &["tables"],
            &format!("has more than {MAX_TABLES} tables, and each takes a connection"),
            "divide them among several pipelines, or use one table with a column for the value",
        );
    }
}

/// Joins the results of the checks of all tables.
pub(super) fn join_checks(mut checks: impl Iterator<Item = DestinationCheck>) -> DestinationCheck {
    let mut joined = checks.next().unwrap_or_default();
    for check in checks {
        if check.past != joined.past {
            joined.past = DestinationHistory::Unknown;
        }
        joined.to_be_created.extend(check.to_be_created);
        joined.missing_tables.extend(check.missing_tables);
        joined.hazards.extend(check.hazards);
        joined.unfit_table = joined.unfit_table.or(check.unfit_table);
        joined.outage = joined.outage.or(check.outage);
        joined.rows.extend(check.rows);
        for finding in check.findings {
            // What is wrong with the server is found with each table.
            if !joined.findings.contains(&finding) {
                joined.findings.push(finding);
            }
        }
    }
    joined
}
