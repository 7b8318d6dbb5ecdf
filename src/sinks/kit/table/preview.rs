//! The row that a message would give, for `jetsink explain`. Without a connection only the declared
//! types are known.

use super::column_type::ColumnType;
use super::convert::{Converter, Value};
use super::layout::Layout;
use super::settings::TableSettings;
use super::sql::{Dialect, Table, TableColumn};
use crate::disposition::Refusal;
use crate::message::record::Record;
use crate::sinks::RowValue;

impl Dialect<'_> {
    /// The row in a table that has the declared types.
    ///
    /// # Errors
    /// The message would be refused.
    pub(in crate::sinks) fn preview(
        &self,
        settings: &TableSettings,
        record: &Record,
    ) -> Result<Vec<RowValue>, Refusal> {
        let layout = Layout::new(settings);
        let rows = settings.row(&layout, record)?;
        let columns = layout.columns.iter().map(|column| {
            let is_known = layout.is_builtin
                || column.source.identifies_message()
                || column.options.declared_type().is_some();
            let kind = if is_known {
                self.type_for(column, !column.options.required)
            } else {
                String::new()
            };
            let column_type = if is_known {
                (self.column_type)(&kind)
            } else {
                ColumnType::Other
            };
            TableColumn {
                name: column.name.clone(),
                kind,
                column_type,
                needs_value: false,
                default: None,
            }
        });
        let table = Table {
            columns: columns.collect(),
            ..Table::default()
        };
        let mut values = Vec::new();
        Converter::new(&layout, &table, self.text).convert(&rows, 0, &mut values)?;
        let described = table.columns.into_iter().zip(&layout.columns).zip(values);
        let row = described.map(|((found, column), value)| RowValue {
            is_converted: !found.kind.is_empty() && !matches!(value, Value::Unchecked(_)),
            uses_default: value == Value::Null && column.options.use_default,
            value: shown(&value),
            column: found.name,
            column_type: Some(found.kind).filter(|kind| !kind.is_empty()),
        });
        Ok(row.collect())
    }
}

fn shown(value: &Value<'_>) -> Option<String> {
    if let Value::Text(text) | Value::Unchecked(text) = value {
        return Some(text.to_string());
    }
    let bytes = if let Value::Bytes(bytes) = value {
        bytes.to_vec()
    } else {
        value.to_json()
    };
    let text = String::from_utf8(bytes)
        .unwrap_or_else(|error| error.as_bytes().escape_ascii().to_string());
    (*value != Value::Null).then_some(text)
}
