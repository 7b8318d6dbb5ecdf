//! Infers the types of the columns that `--column` flags define, by evaluating their expressions on
//! recent messages.

use super::{ColumnProposer, DEFAULT_SAMPLE_SIZE};
use crate::base::json;
use crate::base::value::{ColumnOptions, DataType};
use crate::config::Settings;
use crate::message::expression::{Item, RowExpression};
use crate::message::proposal::names::snake_case;
use crate::message::proposal::shape::Shape;
use crate::message::record::Record;
use crate::nats::{Connection, NatsError};
use crate::operations::arguments::ColumnFlag;

impl ColumnProposer {
    /// Returns the options that `jetsink columns` would propose for each column, from the recent
    /// messages; `None` if no message has its value.
    pub(crate) async fn types_of_flags(
        &self,
        columns: &[ColumnFlag],
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Vec<Option<ColumnOptions>>, NatsError> {
        let mut shapes: Vec<Option<Shape>> = vec![None; columns.len()];
        let add = |record: &Record| {
            for (column, shape) in columns.iter().zip(&mut shapes) {
                for result in self.results(&column.value, record) {
                    shape.get_or_insert_default().add(&result, record.stored_at);
                }
            }
        };
        self.read_records(connection, settings, DEFAULT_SAMPLE_SIZE, add)
            .await?;
        let shapes = columns.iter().zip(shapes);
        Ok(shapes
            .map(|(column, shape)| Some(self.sampled_options(column, &shape?)))
            .collect())
    }

    fn sampled_options(&self, column: &ColumnFlag, shape: &Shape) -> ColumnOptions {
        let unit = if matches!(column.data_type, Some(DataType::Timestamp | DataType::Date)) {
            // The type proves that the field is a time, whatever its name is.
            shape.unit("time")
        } else {
            shape.unit(&snake_case(&column.value.to_string()))
        };
        let as_written = shape.data_type();
        ColumnOptions {
            empty_is_null: shape.needs_empty_is_null(&as_written),
            data_type: Some(match unit {
                Some(_) => DataType::Timestamp,
                None => self.table.limits.sized(&as_written).unwrap_or(as_written),
            }),
            unit,
            ..ColumnOptions::default()
        }
    }

    /// Evaluates a column's expression on a message, and returns the result for each row as JSON. A
    /// message has several rows if the setting `rows` splits an array, and a delete has none.
    pub(super) fn results(&self, value: &RowExpression, record: &Record) -> Vec<String> {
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
