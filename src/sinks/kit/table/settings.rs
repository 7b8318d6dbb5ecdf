//! The settings that all databases have.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::epochs::Epochs;
use super::layout::Layout;
use super::rows::{RowEncoder, Rows};
use crate::disposition::Refusal;
use crate::envelope::Envelope;
use crate::record::{FieldPath, PayloadMode};
use crate::setting::Checks;

/// The table, and what jetsink writes into it. Put this into the settings of a sink with `#[serde(flatten)]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TableSettings {
    /// The table. Without `columns`, jetsink creates it if it does not exist. Required.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub table: String,
    /// For a table of your own: the field path of the value for each column. Not set: jetsink has a table of its own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, FieldPath>,
    /// Columns that tell rows apart: a newer message replaces the row of an older one. Not set: each message has its own row.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<String>,
    /// How the column of the payload contains a payload that is not JSON.
    pub payload_mode: PayloadMode,
}

impl TableSettings {
    /// Checks the values.
    pub(in crate::sinks) fn check(&self, checks: &mut Checks<'_>) {
        if self.table.is_empty() {
            checks.missing("table", "write the name of the table");
        }
        let layout = Layout::new(self);
        let names: Vec<_> = layout.names().collect();
        for name in self
            .columns
            .keys()
            .filter(|name| names.iter().filter(|own| *own == name).count() > 1)
        {
            checks.refuse(
                "columns",
                format!(
                    "jetsink needs the value of its field {name} too, and {name} is the name of your column"
                ),
                format!("give the field another column, with a line such as nats_{name} = \"{name}\""),
            );
        }
        for name in self
            .key
            .iter()
            .filter(|name| !layout.names().any(|own| own == name.as_str()))
        {
            let remedy = "add the column to columns, or name one that is there";
            checks.refuse(
                "key",
                format!("{name} is not a column that jetsink writes"),
                remedy,
            );
        }
    }

    /// Why the table cannot have a row for this message.
    pub(in crate::sinks) fn refuses(&self, envelope: &Envelope) -> Option<Refusal> {
        let layout = Layout::new(self);
        RowEncoder::new(&layout, self.payload_mode, &Epochs::default())
            .write(envelope, &mut Rows::new(&layout))
            .err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(text: &str) -> Vec<String> {
        let settings: TableSettings = toml::from_str(text).unwrap();
        let mut checks = Checks::new("sink.sqlite", Vec::new());
        settings.check(&mut checks);
        checks
            .into_findings()
            .0
            .into_iter()
            .map(|mistake| mistake.wrong.what)
            .collect()
    }

    #[test]
    fn columns_that_jetsink_needs_itself_are_refused() {
        assert_eq!(mistakes("table = \"a\""), [""; 0]);
        assert_eq!(
            mistakes("table = \"a\"\ncolumns = { id = \"payload.id\" }\nkey = [\"id\"]"),
            [""; 0]
        );
        assert_eq!(mistakes(""), ["is missing"]);
        let own = "table = \"a\"\ncolumns = { stream = \"stream\", timestamp = \"payload.time\" }";
        assert_eq!(mistakes(own).len(), 1);
        assert_eq!(
            mistakes(&own.replace("stream =", "at = \"timestamp\", stream =")),
            [""; 0]
        );
        assert_eq!(
            mistakes("table = \"a\"\nkey = [\"id\"]"),
            ["id is not a column that jetsink writes"]
        );
    }
}
