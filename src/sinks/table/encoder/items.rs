//! Encodes one row for each item of an array in the message: the setting `rows`. With the setting
//! `parent_key`, the message also gets one row in a second table, for the parent of the items.

use std::borrow::Cow;

use jetsink_base::json::{Members, strict};
use jetsink_disposition::Refusal;
use jetsink_message::expression::{Failure, Item, RowExpression};
use jetsink_message::record::{JsonBody, PathValue, Record};

use super::{MessageContext, RowContext, RowEncoder};
use crate::rows::BatchRows;

const MAX_ITEMS: usize = 10_000;
/// The limit for all rows of one message. Each row repeats values of the message, so the size of
/// the message is no bound.
const MAX_ROWS_MIB: usize = 16;

/// Evaluates the expression `rows` for a message, and returns its JSON text.
fn array_of<'a>(
    rows: &RowExpression,
    record: &'a Record,
    body: &JsonBody<'a>,
) -> Result<Cow<'a, str>, Failure> {
    let found = match rows.as_path() {
        Some(path) if path.reads_body() && !body.is_json() => return Err(Failure::NotJson),
        // In an expression, `payload` alone would be text.
        Some(path) if path.reads_body() && !path.is_within_payload() => body.text().map(Cow::from),
        Some(path) => path
            .find(record, body)
            .map(|(PathValue::Text(json) | PathValue::Json(json))| json)
            // Text, such as a header, has not been validated yet.
            .filter(|json| path.is_within_payload() || strict(json.as_bytes()).is_some()),
        None => rows.prepare(record, body).json(None)?,
    };
    found.ok_or_else(|| Failure::Missing(rows.to_string()))
}

impl RowEncoder<'_> {
    /// Appends the rows of the items, and with `parent_key` the row of their parent.
    pub(super) fn write_array(
        &mut self,
        array: &RowExpression,
        message: &MessageContext<'_>,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        let layout = self.layout;
        let record = message.record;
        // A bare delete has no payload, and so no array.
        let is_bare_delete = self.is_bare_delete(record);
        if let (Some(parents), Some(parent_rows)) = (&layout.parents, &mut rows.parents) {
            let condition = layout.delete_when.as_ref();
            let is_about_parent = condition.is_some_and(|condition| !condition.reads_item());
            let is_delete = is_bare_delete
                || record.ends_key()
                || (is_about_parent && self.is_delete(message, None, &mut None)?);
            let row = RowContext {
                item: None,
                is_delete,
            };
            for column in &parents.columns {
                self.write_cell(column, message, row, &mut None, parent_rows)?;
            }
            // A parent that is stored without items marks all its stored items as deleted.
            if is_delete {
                return Ok(());
            }
        } else if layout.key.is_empty() && (is_bare_delete || record.ends_key()) {
            // Without a key, there is no row to delete.
            return Ok(());
        } else if is_bare_delete {
            return Err(Refusal::by_sink(
                "the delete has no items, so jetsink cannot tell which rows to delete; set parent_key",
            ));
        }
        self.write_items(array, message, rows)
    }

    /// Appends a row for each item. Refuses the whole message if an item fails or a limit is
    /// exceeded.
    fn write_items(
        &mut self,
        array: &RowExpression,
        message: &MessageContext<'_>,
        rows: &mut BatchRows,
    ) -> Result<(), Refusal> {
        let json = array_of(array, message.record, &message.body)
            .map_err(|failure| message.failed("rows", &failure))?;
        if !json.starts_with('[') {
            return Err(Refusal::by_sink(format!("rows: {array} is not an array")));
        }
        let layout = self.layout;
        let max_size = rows.size() + (MAX_ROWS_MIB << 20);
        let mut condition = None;
        let mut evaluations: Vec<_> = layout.columns.iter().map(|_| None).collect();
        // Values that do not depend on the item are copied from the first row of the same kind.
        let (mut first_upsert, mut first_delete) = (None, None);
        for (index, member) in Members::of(&json).enumerate() {
            if index == MAX_ITEMS {
                return Err(Refusal::by_sink(format!(
                    "rows: {array} has more than {MAX_ITEMS} items"
                )));
            }
            let of_item =
                |cause: Refusal| Refusal::by_sink(format!("item {index}: {}", cause.detail));
            let item = Some(Item {
                index,
                json: member.value,
            });
            let is_delete = layout.has_deletes
                && self
                    .is_delete(message, item, &mut condition)
                    .map_err(of_item)?;
            let first = if is_delete {
                &mut first_delete
            } else {
                &mut first_upsert
            };
            let row_number = rows.len();
            for (column, evaluation) in layout.columns.iter().zip(&mut evaluations) {
                match *first {
                    Some(first) if !column.source.differs_by_item() => rows.repeat_value(first),
                    Some(_) | None => self
                        .write_cell(
                            column,
                            message,
                            RowContext { item, is_delete },
                            evaluation,
                            rows,
                        )
                        .map_err(of_item)?,
                }
            }
            first.get_or_insert(row_number);
            if let Some(known) = layout.known_fields.as_ref().filter(|_| !is_delete) {
                rows.note_new_fields(row_number, known.new_in_item(member.value));
            }
            if rows.size() > max_size {
                return Err(Refusal::by_sink(format!(
                    "rows: the rows of the message take more than {MAX_ROWS_MIB} MiB; leave out large \
                     columns that each row repeats"
                )));
            }
        }
        Ok(())
    }
}
