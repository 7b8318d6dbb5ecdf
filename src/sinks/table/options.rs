//! The long form of a column: `total = { from = "payload.total", type = "decimal" }`.

use jetsink_base::value::ColumnOptions;
use jetsink_message::expression::RowExpression;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
