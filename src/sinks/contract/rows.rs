//! The rows that a message would give, for previews.

use serde::Serialize;

/// The result of [`Tabular::rows`](super::abilities::Tabular::rows).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRows {
    /// The name of the table, if the sink gives it.
    pub table: Option<String>,
    /// The rows, in the order of their items.
    pub rows: Vec<Vec<RowValue>>,
}

impl TableRows {
    /// The one row of a sink that names no table.
    pub fn single(row: Vec<RowValue>) -> Self {
        Self {
            table: None,
            rows: vec![row],
        }
    }

    /// The first row; empty if there is none.
    #[must_use]
    pub fn into_first(self) -> Vec<RowValue> {
        self.rows.into_iter().next().unwrap_or_default()
    }
}

/// One column of [`Tabular::rows`](super::abilities::Tabular::rows).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RowValue {
    /// The name of the column.
    pub column: String,
    /// Its type in the database; `None` if only the database knows it.
    #[serde(rename = "type")]
    pub column_type: Option<String>,
    /// The value as text; `None` if the message has none.
    pub value: Option<String>,
    /// The value is known to fit. Otherwise the table decides.
    pub is_converted: bool,
    /// The column gets its default, since the message has no value.
    pub uses_default: bool,
}
