//! The rows that a message would give, for `jetsink explain` and `jetsink test`. Without a
//! connection only the declared types are known.

use std::borrow::Cow;

use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::record::Record;
use jetsink_sinks_contract::{RowValue, SinkInput, TableRows};

use super::column_type::ColumnType;
use super::convert::{ColumnValue, RowConverter};
use super::dialect::Dialect;
use super::existing::{TableColumn, TableSchema};
use super::layout::{ColumnSource, TableLayout};
use super::rows::Lack;
use super::settings::TableSettings;

impl Dialect<'_> {
    /// Returns the schema that the configuration implies. A column without a known type has an
    /// empty type name.
    pub(super) fn declared_table(&self, layout: &TableLayout) -> TableSchema {
        let columns = layout.columns.iter().map(|column| {
            let is_known = layout.is_builtin
                || column.source.identifies_message()
                || column.source == ColumnSource::ItemIndex
                || column.options.declared_type().is_some();
            let type_name = if is_known {
                self.type_for(
                    column,
                    !column.options.required || layout.delete_clears(column),
                )
            } else {
                String::new()
            };
            let column_type = if is_known {
                (self.column_type)(&type_name)
            } else {
                ColumnType::Other
            };
            TableColumn {
                name: column.name.clone(),
                type_name,
                column_type,
                needs_value: false,
                default: None,
            }
        });
        TableSchema {
            columns: columns.collect(),
            ..TableSchema::default()
        }
    }

    /// Returns the rows that the message would get in a table with the declared types.
    ///
    /// # Errors
    /// The message would be refused.
    pub fn preview(&self, settings: &TableSettings, record: &Record) -> Result<TableRows, Refusal> {
        let name = settings.table_of(record)?;
        let layout = TableLayout::new(&settings.for_stream(&record.source.stream));
        let rows = settings.rows(&layout, record)?;
        let row_count = if record.is_truncate() { 0 } else { rows.len() };
        let layout = layout.into_parameters();
        let table = self.declared_table(&layout);
        let converter = RowConverter::new(&layout, &table, self.text);
        let preview = |row| {
            let mut values = Vec::new();
            converter.convert(&rows, row, &mut values)?;
            let described = table.columns.iter().zip(&layout.columns).zip(values);
            let nulls = Vec::from_iter(rows.lacking(row, Lack::Null));
            let row = described
                .enumerate()
                .map(|(position, ((existing, column), value))| RowValue {
                    is_converted: !existing.type_name.is_empty()
                        && !matches!(value, ColumnValue::Unchecked(_)),
                    uses_default: value == ColumnValue::Null
                        && column.options.use_default
                        && !nulls.contains(&position),
                    value: display_text(&value),
                    column: existing.name.clone(),
                    column_type: Some(existing.type_name.clone())
                        .filter(|type_name| !type_name.is_empty()),
                });
            Ok(row.chain(followed_fields(&layout, record)).collect())
        };
        Ok(TableRows {
            table: Some(name.clone()),
            rows: (0..row_count)
                .map(preview)
                .collect::<Result<_, Refusal>>()?,
        })
    }
}

impl TableSettings {
    /// Names the column of the rows whose value only a write knows.
    pub(super) fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        if let Some(refusal) = self.refuses(record) {
            return Err(refusal);
        }
        let mut input = SinkInput::default();
        let layout = TableLayout::new(&self.for_stream(&record.source.stream));
        for column in &layout.into_parameters().columns {
            if column.source == ColumnSource::StreamCreated {
                let name = &column.name;
                input.add_note(&format!(
                    "a run fills {name} with the time at which the stream was created"
                ));
            }
        }
        Ok(input)
    }
}

/// With `follow_source`: returns the fields that go into the columns of their names, unconverted.
fn followed_fields(layout: &TableLayout, record: &Record) -> Vec<RowValue> {
    let row = record
        .json()
        .filter(|_| layout.follows_source && !record.ends_key());
    let is_unchanged = |name: &str| {
        record
            .change()
            .is_some_and(|change| change.unchanged_fields().any(|field| field == name))
    };
    let fields = row.and_then(json::fields).unwrap_or_default().into_iter();
    fields
        .filter(|(name, _)| {
            !layout.names().any(|column| column == name)
                && !layout.names_field(name)
                && !is_unchanged(name)
        })
        .map(|(name, value)| RowValue {
            column: name.into_owned(),
            value: (value != "null").then(|| {
                json::string(value)
                    .unwrap_or(Cow::Borrowed(value))
                    .into_owned()
            }),
            ..RowValue::default()
        })
        .collect()
}

/// Formats a value for the user. Returns `None` for NULL.
fn display_text(value: &ColumnValue<'_>) -> Option<String> {
    if let ColumnValue::Text(text) | ColumnValue::Unchecked(text) = value {
        return Some(text.to_string());
    }
    let bytes = if let ColumnValue::Bytes(bytes) = value {
        bytes.to_vec()
    } else {
        value.to_json()
    };
    let text = String::from_utf8(bytes)
        .unwrap_or_else(|error| error.as_bytes().escape_ascii().to_string());
    (*value != ColumnValue::Null).then_some(text)
}
