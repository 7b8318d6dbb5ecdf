//! A finished proposal, and its text in TOML.

use crate::base::text::on_one_line;
use crate::message::proposal::names::toml_string;

/// The columns of a table, and the other settings of the sink that they need.
#[derive(Debug, Default)]
pub(crate) struct Proposal {
    /// The columns of the setting `key`. Empty if none is proposed.
    pub(crate) key: Vec<String>,
    pub(crate) ledger: Option<String>,
    /// Whether each item of the payload gets a row.
    pub(super) has_rows: bool,
    /// The columns of a new table, for a configuration that cannot take the setting `rows`.
    pub(super) without_rows: Option<String>,
    /// Says where the columns come from.
    pub(crate) heading: String,
    /// The lines of the section `columns`.
    pub(crate) columns: String,
    /// What the user should know before the first run.
    pub(crate) notes: Vec<String>,
    pub(crate) misfit: Option<TableMisfit>,
}

/// Why an existing table would take no row with the proposed columns.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TableMisfit {
    #[error("no column of table {0} is named like a field of the messages")]
    NoColumn(String),
    #[error("table {table} needs a value for {}, which the messages do not supply", columns.join(", "))]
    Unsupplied { table: String, columns: Vec<String> },
}

/// A setting beside `table`.
pub(crate) struct ProposedSetting {
    pub(crate) key: &'static str,
    /// The value in TOML.
    pub(crate) value: String,
    pub(crate) purpose: &'static str,
}

impl Proposal {
    pub(crate) fn settings(&self) -> Vec<ProposedSetting> {
        let mut settings = Vec::new();
        if self.has_rows {
            settings.push(ProposedSetting {
                key: "rows",
                value: toml_string("payload"),
                purpose: "a row for each item",
            });
        }
        if !self.key.is_empty() {
            let columns: Vec<_> = self.key.iter().map(|name| toml_string(name)).collect();
            settings.push(ProposedSetting {
                key: "key",
                value: format!("[{}]", columns.join(", ")),
                purpose: "a newer message replaces the row of its key",
            });
        }
        if let Some(ledger) = &self.ledger {
            settings.push(ProposedSetting {
                key: "ledger",
                value: toml_string(ledger),
                purpose: "jetsink records the applied messages in this table",
            });
        }
        settings
    }

    /// The lines for a configuration that ends in the section of its sink.
    pub(crate) fn text(&self, sink: &str) -> String {
        let mut text = String::new();
        for ProposedSetting {
            key,
            value,
            purpose,
        } in self.settings()
        {
            text.push_str(&format!("{key} = {value}  # in [sink.{sink}]: {purpose}\n"));
        }
        if !text.is_empty() {
            text.insert(0, '\n');
        }
        text + &self.section(sink, &self.columns)
    }

    /// The lines for a configuration that ends in another section, and the settings that the user
    /// must then add.
    pub(crate) fn text_without_settings(&self, sink: &str) -> (String, Vec<ProposedSetting>) {
        match &self.without_rows {
            Some(columns) => (self.section(sink, columns), Vec::new()),
            None => (self.section(sink, &self.columns), self.settings()),
        }
    }

    fn section(&self, sink: &str, columns: &str) -> String {
        let heading = on_one_line(&self.heading);
        format!("\n# {heading}\n[sink.{sink}.columns]\n{columns}")
    }
}
