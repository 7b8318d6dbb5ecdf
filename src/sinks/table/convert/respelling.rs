//! Normalizes UUIDs and numbers after their conversion, so that `1.0` and `1` are the same key in a
//! text column. Also packs a UUID for a column of 16 bytes.

use jetsink_base::value::DataType;

use super::ColumnValue;
use super::number::Number;
use crate::column_type::ColumnType;
use crate::existing::{TableColumn, TableSchema};
use crate::layout::LayoutColumn;
use crate::normal_form::NormalForm;
use crate::rows::MessageValue;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Respelling {
    UuidAsBytes,
    /// In lower case, with hyphens.
    UuidAsText,
    /// Each value is a number, and gets its shortest spelling.
    Number,
    /// As `Number`, but only for JSON numbers: the string `"1.0"` can be a version.
    JsonNumber,
}

impl Respelling {
    /// Returns the respelling that the column needs, if any. Keys are normalized only in a table
    /// that is marked as having normalized keys: in other tables, a new spelling would give a key a
    /// second row.
    pub(super) fn of(column: &LayoutColumn, is_key: bool, table: &TableSchema) -> Option<Self> {
        let existing = table.column(&column.name)?;
        let declared = column.options.declared_type();
        if declared == Some(DataType::Uuid) && holds_uuid_bytes(existing) {
            return Some(Self::UuidAsBytes);
        }
        let form = NormalForm::of(column, &existing.type_name, &existing.column_type)
            .filter(|form| is_key && table.normal_forms.contains(form))?;
        Some(match (form, declared) {
            (NormalForm::Uuids, _) => Self::UuidAsText,
            (NormalForm::Numbers, None | Some(DataType::Text)) => Self::JsonNumber,
            (NormalForm::Numbers, Some(_)) => Self::Number,
        })
    }

    /// Rewrites `value`, which is the result of converting `field`.
    pub(super) fn apply(self, field: MessageValue<'_>, value: &mut ColumnValue<'_>) {
        let ColumnValue::Text(text) = &*value else {
            return;
        };
        let respelt = match self {
            Self::UuidAsBytes => {
                uuid(text).map(|id| ColumnValue::Bytes(id.to_be_bytes().to_vec().into()))
            }
            Self::UuidAsText => uuid(text).map(|id| ColumnValue::Text(uuid_text(id).into())),
            Self::JsonNumber if !matches!(field, MessageValue::Json(_)) => None,
            Self::Number | Self::JsonNumber if !text.contains(['.', 'e', 'E']) => None,
            Self::Number | Self::JsonNumber => Number::parse(text)
                .and_then(|number| number.shortest())
                .map(|number| ColumnValue::Text(number.into())),
        };
        if let Some(respelt) = respelt {
            *value = respelt;
        }
    }
}

/// Returns whether the column has room for the bytes of a UUID, but not for its text.
fn holds_uuid_bytes(column: &TableColumn) -> bool {
    (column.column_type == ColumnType::Bytes && column.type_name.ends_with("binary(16)"))
        || (column.column_type == ColumnType::Text && column.type_name.contains("FixedString(16)"))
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
