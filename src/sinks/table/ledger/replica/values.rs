//! Restores the values of a replica that the decoded row of an event cannot express. Expressions
//! and other sinks read that row, so its spelling must stay.

use jetsink_base::json::{self, Members};
use jetsink_base::value::DataType;
use jetsink_disposition::Refusal;
use jetsink_message::record::{Change, SpecialNull};
use jetsink_sinks_contract::sql::catalog::SpecialType;
use serde::de::IgnoredAny;

use crate::ledger::Parameter;
use crate::{ColumnType, ColumnValue};

/// Returns whether [`source_value`] can have a result for this parameter. A key keeps its spelling,
/// because the ledger has its hash.
pub(in crate::ledger) fn may_need_restoring(parameter: &Parameter) -> bool {
    !parameter.is_key
        && (parameter.value_type == ColumnType::Json
            || SpecialType::of(&parameter.column.type_name).is_some())
}

/// Returns the value that the source has in `field`, whose JSON in the row is `json`, for a
/// parameter that [`may_need_restoring`]. `None`: the usual conversion is right.
///
/// # Errors
/// The column would misread the value.
pub(in crate::ledger) fn source_value<'a>(
    parameter: &Parameter,
    change: &Change,
    field: &str,
    json: &'a str,
) -> Result<Option<ColumnValue<'a>>, Refusal> {
    if json == "null" {
        let is_document = parameter.value_type == ColumnType::Json
            && change.special_null(field) == Some(SpecialNull::JsonNull);
        return Ok(is_document.then(|| ColumnValue::Json(json.into())));
    }
    let declared = change.field_type(field);
    let refuse = |what: &str| {
        Err(Refusal::by_sink(format!(
            "column {} ({}): Debezium sends {what}, which jetsink cannot convert",
            parameter.column.name, parameter.column.type_name
        )))
    };
    let is_object = json.starts_with('{');
    match SpecialType::of(&parameter.column.type_name) {
        Some(SpecialType::Hstore) if is_object => {
            Ok(Some(ColumnValue::Text(hstore_text(json).into())))
        }
        Some(SpecialType::Spatial) if is_object && json::field(json, "wkb").is_some() => {
            refuse("a geometry as an object")
        }
        Some(SpecialType::SparseVector) if is_object => refuse("a sparse vector as an object"),
        // Some values in base64 also look like a number, or like a string of bits.
        Some(SpecialType::Bits) if declared == Some(&DataType::Bytes) => refuse("bits as bytes"),
        // PostgreSQL's `bit(1)` does not read a boolean.
        Some(SpecialType::Bits) if parameter.value_type != ColumnType::Boolean => Ok(match json {
            "true" => Some(ColumnValue::Text("1".into())),
            "false" => Some(ColumnValue::Text("0".into())),
            _ => None,
        }),
        // MariaDB's JSON is a text type. It also allows documents that are not strict JSON.
        None if declared == Some(&DataType::Text) => Ok(json::string(json)
            .filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
            .map(ColumnValue::Json)),
        _ => Ok(None),
    }
}

/// Writes a JSON object as the text of an hstore.
pub(super) fn hstore_text(object: &str) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pairs = Members::of(object).map(|member| {
        let value = match json::string(member.value) {
            Some(text) => quoted(&text),
            None if member.value == "null" => "NULL".to_owned(),
            None => quoted(member.value),
        };
        format!("{}=>{value}", quoted(&member.name().unwrap_or_default()))
    });
    pairs.collect::<Vec<_>>().join(",")
}
