//! The rules of the setting `follow_source` for the configured columns. The ledger converts the
//! other fields, because only it knows the table.

use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::record::SpecialNull;

use super::{MessageContext, RowContext};
use crate::layout::{LayoutColumn, TableLayout};

/// Refuses a `TRUNCATE` unless the whole key comes from the source's row. With any other key, the
/// table can also have the rows of other sources.
pub(super) fn check_truncate(
    layout: &TableLayout,
    message: &MessageContext<'_>,
) -> Result<(), Refusal> {
    // The event has no fields, apart from those that the transform sets.
    let is_from_source = |column: &&LayoutColumn| {
        column
            .source
            .as_field()
            .is_some_and(|field| !has_field(message, field))
    };
    match layout.key_columns().find(|column| !is_from_source(column)) {
        None => Ok(()),
        Some(column) => Err(Refusal::by_sink(format!(
            "the source table was truncated, and key column {} is not a plain field of its rows, so \
             jetsink cannot tell which rows to delete; remove the rows that the source no longer has",
            column.name
        ))),
    }
}

/// Returns whether the encoder accepts that a required column has no value. A truncate needs no
/// key, an unchanged value stays in the table, and a key without its field may have been renamed.
pub(super) fn is_left_to_ledger(
    column: &LayoutColumn,
    is_key: bool,
    message: &MessageContext<'_>,
    row: RowContext<'_>,
) -> bool {
    if row.is_delete {
        return message.record.is_truncate();
    }
    let Some(field) = column
        .source
        .as_path()
        .and_then(|path| path.enclosing_field())
    else {
        return false;
    };
    if is_key {
        return message.record.change().is_some() && !has_field(message, field);
    }
    let change = message.record.change();
    change.and_then(|change| change.special_null(field)) == Some(SpecialNull::Unchanged)
}

fn has_field(message: &MessageContext<'_>, name: &str) -> bool {
    message
        .body
        .text()
        .is_some_and(|row| json::field(row, name).is_some())
}
