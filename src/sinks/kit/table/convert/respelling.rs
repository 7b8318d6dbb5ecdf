//! The last step for the few columns that store a converted value in another spelling.

use super::Value;
use super::number::Number;
use crate::base::value::DataType;
use crate::sinks::kit::table::column_type::ColumnType;
use crate::sinks::kit::table::existing::{Table, TableColumn};
use crate::sinks::kit::table::layout::Column;
use crate::sinks::kit::table::normal_form::NormalForm;
use crate::sinks::kit::table::rows::Field;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Respelling {
    UuidAsBytes,
    /// In lower case, with hyphens.
    UuidAsText,
    /// Each value is a number, and gets its shortest spelling.
    Number,
    /// The same only for the numbers of JSON. The string `"1.0"` can be a version.
    JsonNumber,
}

impl Respelling {
    pub(super) fn of(column: &Column, is_key: bool, table: &Table) -> Option<Self> {
        let found = table.column(&column.name)?;
        let declared = column.options.declared_type();
        if declared == Some(DataType::Uuid) && holds_uuid_bytes(found) {
            return Some(Self::UuidAsBytes);
        }
        let form = NormalForm::of(column, &found.kind, &found.column_type)
            .filter(|form| is_key && table.normal_forms.contains(form))?;
        Some(match (form, declared) {
            (NormalForm::Uuids, _) => Self::UuidAsText,
            (NormalForm::Numbers, None | Some(DataType::Text)) => Self::JsonNumber,
            (NormalForm::Numbers, Some(_)) => Self::Number,
        })
    }

    /// `value` is the result of converting `field`.
    pub(super) fn apply(self, field: Field<'_>, value: &mut Value<'_>) {
        let Value::Text(text) = &*value else {
            return;
        };
        let respelt = match self {
            Self::UuidAsBytes => {
                uuid(text).map(|id| Value::Bytes(id.to_be_bytes().to_vec().into()))
            }
            Self::UuidAsText => uuid(text).map(|id| Value::Text(uuid_text(id).into())),
            Self::JsonNumber if !matches!(field, Field::Json(_)) => None,
            Self::Number | Self::JsonNumber if !text.contains(['.', 'e', 'E']) => None,
            Self::Number | Self::JsonNumber => Number::parse(text)
                .and_then(|number| number.shortest())
                .map(|number| Value::Text(number.into())),
        };
        if let Some(respelt) = respelt {
            *value = respelt;
        }
    }
}

/// Whether the column has room for the bytes of a UUID, but not for its text.
fn holds_uuid_bytes(column: &TableColumn) -> bool {
    (column.column_type == ColumnType::Bytes && column.kind.ends_with("binary(16)"))
        || (column.column_type == ColumnType::Text && column.kind.contains("FixedString(16)"))
}

fn uuid(text: &str) -> Option<u128> {
    u128::from_str_radix(&text.replace('-', ""), 16).ok()
}

fn uuid_text(id: u128) -> String {
    let mut text = format!("{id:032x}");
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    text
}
