//! Infers the types of the columns that the user has written, as with `--column`, by evaluating their
//! expressions on recent messages.

use jetsink_base::json;
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_config::Settings;
use jetsink_message::expression::{Item, RowExpression};
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::snake_case;
use jetsink_message::proposal::shape::{Shape, declared_options};
use jetsink_message::record::{FieldPath, Record};
use jetsink_nats::{Connection, NatsError};
use jetsink_sinks_contract::TableOutline;

use super::proposal::SampledField;
use super::{ColumnProposer, DEFAULT_SAMPLE_SIZE};
use crate::arguments::ColumnFlag;

/// Most columns have a value in one of the newest messages, which spares a second whole sample.
const FIRST_EXAMPLE_MESSAGES: u64 = 20;

impl ColumnProposer {
    /// Returns the options that `jetsink columns` would propose for each column, from the recent
    /// messages; `None` if no message has its value.
    pub async fn types_of_flags(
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
            .map(|(column, shape)| {
                let written = column.data_type.as_ref();
                Some(sampled_options(
                    &column.value,
                    written,
                    &shape?,
                    &self.table,
                ))
            })
            .collect())
    }

    /// Returns a recent value of each column as JSON, for a person to see; `None` if no message has
    /// a value.
    pub async fn examples(
        &self,
        columns: &[ProposedColumn],
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Vec<Option<String>>, NatsError> {
        let parse = |column: &ProposedColumn| RowExpression::parse(&column.from).ok();
        let values: Vec<_> = columns.iter().map(parse).collect();
        let mut examples = vec![None; columns.len()];
        for messages in [FIRST_EXAMPLE_MESSAGES, DEFAULT_SAMPLE_SIZE] {
            let add = |record: &Record| {
                for (value, example) in values.iter().zip(&mut examples) {
                    if let (Some(value), None) = (value, &example) {
                        let mut results = self.results(value, record).into_iter();
                        *example = results.find(|json| json != "null");
                        if example.is_none()
                            && value.is_whole_payload()
                            && !record.payload.is_empty()
                        {
                            *example = Some(format!("({} bytes)", record.payload.len()));
                        }
                    }
                }
            };
            self.read_records(connection, settings, messages, add)
                .await?;
            if examples.iter().all(Option::is_some) {
                break;
            }
        }
        Ok(examples)
    }

    /// Evaluates a column's expression on a message, and returns the result for each row as JSON. A
    /// message has several rows if the setting `rows` splits an array, and a delete has none.
    pub(super) fn results(&self, value: &RowExpression, record: &Record) -> Vec<String> {
        if record.is_delete() || record.ends_key() {
            return Vec::new();
        }
        let body = record.json_body().skipping_byte_order_mark();
        if value.is_whole_payload()
            && let Some(json) = body.text()
        {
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

/// Returns the options for a new column of the table. They complete those that the user has
/// `written`, and never contradict them.
pub(super) fn completed_options(
    value: &RowExpression,
    written: &ColumnOptions,
    field: &SampledField,
    table: &TableOutline,
) -> ColumnOptions {
    let sampled = match &field.declared {
        Some(declared) => declared_options(&table.limits.lossless(declared.clone(), &field.shape)),
        None => sampled_options(value, written.data_type.as_ref(), &field.shape, table),
    };
    let completed = with_reading_of(&sampled, written);
    if written.declared_type().is_some() {
        return completed;
    }
    ColumnOptions {
        data_type: sampled.data_type,
        empty_is_null: written.empty_is_null || sampled.empty_is_null,
        ..completed
    }
}

/// Returns the `written` options with the `unit` and `format` of the `sampled` options, if the user
/// has set neither, and has not chosen another type.
pub(super) fn with_reading_of(sampled: &ColumnOptions, written: &ColumnOptions) -> ColumnOptions {
    let suits_type = match &written.data_type {
        None => true,
        Some(DataType::Date) => sampled.unit.is_some(),
        Some(data_type) => sampled.declared_type().as_ref() == Some(data_type),
    };
    if !suits_type || written.unit.is_some() || written.format.is_some() {
        return written.clone();
    }
    ColumnOptions {
        unit: sampled.unit,
        format: sampled.format.clone(),
        ..written.clone()
    }
}

fn sampled_options(
    value: &RowExpression,
    written_type: Option<&DataType>,
    shape: &Shape,
    table: &TableOutline,
) -> ColumnOptions {
    let unit = if matches!(written_type, Some(DataType::Timestamp | DataType::Date)) {
        // The type proves that the field is a time, whatever its name is.
        shape.unit("time")
    } else {
        shape.unit(&snake_case(&value.to_string()))
    };
    // The column's name is not known here, so any column of a table with a key could be that key.
    let field = value.as_path().filter(|_| table.key.is_empty());
    let is_measurement =
        |path: &FieldPath| shape.is_whole_measurement(&snake_case(&path.to_string()));
    let as_written = if field.is_some_and(is_measurement) {
        DataType::Float
    } else {
        table.limits.type_for(shape)
    };
    ColumnOptions {
        empty_is_null: shape.needs_empty_is_null(&as_written),
        data_type: Some(match unit {
            Some(_) => DataType::Timestamp,
            None => as_written,
        }),
        unit,
        ..ColumnOptions::default()
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_base::time::Unit;

    use super::*;

    #[test]
    fn a_unix_time_gets_its_unit_unless_the_user_has_chosen_otherwise() {
        let mut field = SampledField::default();
        field.add("1769000000", Timestamp(1_798_240_615_000_000_000), 0);
        let value = RowExpression::parse("payload.cancel_at").unwrap();
        for (data_type, unit, expected) in [
            (None, None, (Some(DataType::Timestamp), Some(Unit::S))),
            (
                Some(DataType::Date),
                None,
                (Some(DataType::Date), Some(Unit::S)),
            ),
            (
                Some(DataType::Integer),
                None,
                (Some(DataType::Integer), None),
            ),
            (None, Some(Unit::Ms), (None, Some(Unit::Ms))),
        ] {
            let written = ColumnOptions {
                data_type,
                unit,
                ..ColumnOptions::default()
            };
            let options = completed_options(&value, &written, &field, &TableOutline::default());
            assert_eq!((options.data_type, options.unit), expected);
        }
    }
}
