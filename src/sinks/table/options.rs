//! The long form of a column: `total = { from = "payload.total", type = "decimal" }`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::base::time;
pub use crate::base::value::column_options::ColumnOptions;
use crate::base::value::{Checks, DataType};
use crate::message::expression::RowExpression;

/// A column as the configuration has it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum ColumnSetting {
    Short(RowExpression),
    Long {
        /// The field path or expression of the value.
        from: RowExpression,
        #[serde(flatten)]
        options: ColumnOptions,
    },
}

impl ColumnOptions {
    /// Refuses `insert_only` for a destination in which jetsink runs no `UPDATE`.
    pub(super) fn refuse_insert_only(&self, column: &str, checks: &mut Checks<'_>) {
        checks.require(
            !self.insert_only,
            &[&format!("columns.{column}.insert_only")],
            "works only in a table with ledger and key",
            "remove it",
        );
    }

    /// Finds options that contradict each other.
    pub(super) fn check(&self, column: &str, is_key: bool, checks: &mut Checks<'_>) {
        let key = |name: &str| format!("columns.{column}.{name}");
        let element = match self.declared_type() {
            Some(DataType::Array(element)) => Some(*element),
            scalar => scalar,
        };
        let is_time = matches!(element, Some(DataType::Timestamp | DataType::Date));
        checks.require(
            is_time || !self.describes_time(),
            &[&key("unit"), &key("format")],
            "describes a time, but the column has another type",
            "write type = \"timestamp\" or \"date\"",
        );
        checks.require(
            element == Some(DataType::Bytes) || !self.is_base64(),
            &[&key("format")],
            "base64 describes bytes, and the column has another type",
            "write type = \"bytes\"",
        );
        checks.require(
            self.time_format().is_none_or(time::is_format),
            &[&key("format")],
            "must give a whole date, and cannot read a zone name (%Z)",
            "write it like \"%d.%m.%Y %H:%M:%S %z\", with Z, UTC or GMT as plain letters, or \"base64\" for bytes",
        );
        checks.require(
            !(self.use_default && (self.required || is_key)),
            &[&key("use_default")],
            "has no effect: a message without a value for a required column or a key is a dead letter",
            "remove it",
        );
    }
}
