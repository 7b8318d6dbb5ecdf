//! Infers the types of the columns that `--column` flags define, by evaluating their expressions on
//! recent messages.

use super::{ColumnProposer, DEFAULT_SAMPLE_SIZE};
use crate::base::json;
use crate::base::value::DataType;
use crate::config::Settings;
use crate::message::expression::{Item, RowExpression};
use crate::message::proposal::shape::Shape;
use crate::message::record::Record;
use crate::nats::{Connection, NatsError};

impl ColumnProposer {
    /// Returns the type of each value in the recent messages; `None` if no message has that value.
    pub(crate) async fn types_of(
        &self,
        values: &[&RowExpression],
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Vec<Option<DataType>>, NatsError> {
        let mut shapes: Vec<Option<Shape>> = vec![None; values.len()];
        let add = |record: &Record| {
            for (value, shape) in values.iter().zip(&mut shapes) {
                for result in self.results(value, record) {
                    shape.get_or_insert_default().add(&result, record.stored_at);
                }
            }
        };
        self.read_records(connection, settings, DEFAULT_SAMPLE_SIZE, add)
            .await?;
        Ok(shapes
            .into_iter()
            .map(|shape| shape.as_ref().map(storable_type))
            .collect())
    }

    /// Evaluates a column's expression on a message, and returns the result for each row as JSON. A
    /// message has several rows if the setting `rows` splits an array, and a delete has none.
    fn results(&self, value: &RowExpression, record: &Record) -> Vec<String> {
        if record.is_delete() || record.ends_key() {
            return Vec::new();
        }
        let body = record.json_body().skipping_byte_order_mark();
        let is_whole_payload = value
            .as_path()
            .is_some_and(|path| path.reads_body() && !path.is_within_payload());
        if is_whole_payload && let Some(json) = body.text() {
            return vec![json.to_owned()];
        }
        let mut evaluation = value.prepare(record, &body);
        let mut result_for =
            |item: Option<Item<'_>>| Some(evaluation.json(item).ok()??.into_owned());
        let Some(rows) = &self.table.rows else {
            return result_for(None).into_iter().collect();
        };
        let array = super::array_of(rows, record).unwrap_or_default();
        let items = json::items(&array)
            .unwrap_or_default()
            .into_iter()
            .enumerate();
        items
            .filter_map(|(index, json)| result_for(Some(Item { index, json })))
            .collect()
    }
}

/// Returns a type that accepts all observed values. If some are empty strings, that is text,
/// because a flag cannot set `empty_is_null`.
fn storable_type(shape: &Shape) -> DataType {
    if shape.has_empty_strings() {
        DataType::Text
    } else {
        shape.data_type()
    }
}
