//! Turns a change event of Debezium into its row (docs/guides/table-recipes.md#debezium).
//!
//! An event is JSON with the operation in `op` (create, read, update, delete or truncate) and the
//! row in `before` and `after`. It can be wrapped as `{"schema": …, "payload": …}`. With that
//! schema, encoded values such as decimals and dates are converted to readable JSON.

mod decimal;
mod doubts;
mod kind;
mod schema;
mod values;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use jetsink_base::json::{self, Members};
use jetsink_message::record::{Change, ChangeKind, FieldName, SpecialNull, Spelling, unavailable};

pub use self::kind::{DebeziumKind, DebeziumOrigin};
use self::schema::{ConnectLogicalType, ConnectSchema};
use super::error::DecodeCause;
use super::writer::BoundedJsonWriter;

/// The events that only a replica with `follow_source` can apply. Without its flag, such an event
/// is an error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaEvents {
    /// An update with the placeholder for an unchanged long value.
    pub placeholders: bool,
    pub truncates: bool,
}

/// A message on a subject of Debezium.
pub(crate) enum DebeziumEvent {
    /// An empty message that follows a delete, for the log compaction of Kafka.
    Tombstone,
    Row {
        /// The row after the change, or before a delete. It is empty for a truncate.
        json: Vec<u8>,
        /// Debezium's `op`.
        operation: &'static str,
        change: Change,
    },
}

/// Why an event gives no row. The texts name columns of the source, and never a value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EventError {
    #[error("the payload is not JSON: {0}")]
    NotJson(String),
    #[error(
        "the payload is not the change of a row; name the subject of one source table in \
         consumer.filter_subjects, and do not let Debezium flatten its events"
    )]
    NoChange,
    #[error(
        "the source table was truncated, and jetsink cannot tell which rows to delete; remove the \
         rows that the source no longer has. A replica with follow_source does that itself, if its \
         durable has one subject and no partitions; see docs/reference/replica.md#truncate"
    )]
    Truncated,
    #[error(
        "the event has no row in {0}; the source must be a relational table with a primary key or \
         REPLICA IDENTITY FULL"
    )]
    NoRow(&'static str),
    #[error("the schema of the event does not describe its row")]
    NoSchema,
    #[error("field {0} {explanation}", explanation = unavailable::EXPLANATION)]
    Unavailable(FieldName),
    #[error("field {field}: {cause}")]
    Value {
        field: FieldName,
        cause: ColumnValueError,
    },
    #[error("the row is too large")]
    TooLarge,
}

/// Why a value cannot be converted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ColumnValueError {
    #[error("the value does not have the type that the schema of the event gives it")]
    Type,
    #[error("the time is outside the years 1 to 9999")]
    TimeOutOfRange,
    #[error("the decimal has too many digits; set decimal.handling.mode=string in Debezium")]
    LongDecimal,
    #[error("the value is not strict JSON: {0}")]
    NotJson(String),
    #[error("the value is too large")]
    TooLarge,
}

impl EventError {
    pub(super) fn unavailable(field: &str) -> Self {
        Self::Unavailable(FieldName::new(field))
    }
}

// Writing a row can fail only at the size limit.
impl From<DecodeCause> for EventError {
    fn from(_: DecodeCause) -> Self {
        Self::TooLarge
    }
}

/// Reads an event, with or without its schema. `limit` is the most bytes of the row.
pub(super) fn read(
    body: &[u8],
    limit: usize,
    accepted: ReplicaEvents,
) -> Result<DebeziumEvent, EventError> {
    if body.is_empty() {
        return Ok(DebeziumEvent::Tombstone);
    }
    let text = json::strict(body).ok_or_else(|| EventError::NotJson(json::why_not_strict(body)))?;
    let (schema, event) = match members(text, ["schema", "payload"]) {
        [Some(schema), Some(payload)] => (Some(schema).filter(|json| *json != "null"), payload),
        [_, _] => (None, text),
    };
    if event == "null" {
        return Ok(DebeziumEvent::Tombstone);
    }
    let [operation, before, after, source] = members(event, ["op", "before", "after", "source"]);
    let (operation, kind) = match operation.and_then(json::string).as_deref() {
        Some("c") => ("c", ChangeKind::Row),
        Some("r") if source.is_some_and(is_incremental) => ("r", ChangeKind::Row),
        Some("r") => ("r", ChangeKind::SnapshotRow),
        Some("u") => ("u", ChangeKind::Row),
        Some("d") => ("d", ChangeKind::Delete),
        Some("t") if accepted.truncates => {
            return Ok(DebeziumEvent::Row {
                json: b"{}".into(),
                operation: "t",
                change: Change::plain(ChangeKind::Truncate),
            });
        }
        Some("t") => return Err(EventError::Truncated),
        Some(_) | None => return Err(EventError::NoChange),
    };
    let is_delete = kind == ChangeKind::Delete;
    let (side, row) = if is_delete {
        ("before", before)
    } else {
        ("after", after)
    };
    let row = row.filter(|row| row.starts_with('{'));
    let row = row.ok_or(EventError::NoRow(side))?;
    let schema = schema.map(|json| ConnectSchema::of_row(json, side).ok_or(EventError::NoSchema));
    let schema = schema.transpose()?;
    let mut change = Change::plain(kind);
    let has_before = before.is_some_and(|row| row != "null");
    change.doubt = match operation {
        "u" if !has_before => doubts::of_update(row, schema.as_ref(), source),
        "d" => doubts::of_delete(row, schema.as_ref(), source),
        _ => None,
    };
    let keeps_placeholders = accepted.placeholders && operation == "u";
    let json = write_row(row, schema.as_ref(), &mut change, keeps_placeholders, limit)?;
    change.spelling = schema.map_or(Spelling::Unconverted, |schema| {
        Spelling::Converted(schema.field_types())
    });
    Ok(DebeziumEvent::Row {
        json,
        operation,
        change,
    })
}

/// Whether the field `source` of an event names an incremental snapshot, which runs beside the
/// changes and so leaves no gap.
fn is_incremental(source: &str) -> bool {
    members(source, ["snapshot"]) == [Some("\"incremental\"")]
}

/// Returns the JSON text of each named field of `object`, in the order of `names`.
fn members<'a, const N: usize>(object: &'a str, names: [&str; N]) -> [Option<&'a str>; N] {
    let mut values = [None; N];
    for member in Members::of(object) {
        let name = member.name();
        for (value, wanted) in values.iter_mut().zip(names) {
            if name.as_deref() == Some(wanted) {
                *value = Some(member.value);
            }
        }
    }
    values
}

/// Converts each column of `row`, and returns the new JSON object. Notes its special nulls in
/// `change`.
fn write_row(
    row: &str,
    schema: Option<&ConnectSchema>,
    change: &mut Change,
    keeps_placeholders: bool,
    limit: usize,
) -> Result<Vec<u8>, EventError> {
    let mut out = BoundedJsonWriter::new(limit);
    out.open("{")?;
    for (position, member) in Members::of(row).enumerate() {
        let name = member.name().unwrap_or_default();
        out.key(&*name)?;
        let field = schema.map(|row| row.field(position, &name).ok_or(EventError::NoSchema));
        let field = field.transpose()?;
        let value = convert(member.value, field, limit);
        match value {
            Ok(Some(json)) => {
                let is_json_null = json == "null"
                    && member.value != "null"
                    && matches!(
                        field.map(ConnectSchema::logical_type),
                        Some(ConnectLogicalType::Json)
                    );
                if is_json_null {
                    change
                        .special_nulls
                        .push((name.into(), SpecialNull::JsonNull));
                }
                out.raw(&json)?;
            }
            // A delete needs only its key, and the sink refuses it if that is null.
            Ok(None) | Err(_) if change.is_delete() => out.raw("null")?,
            Ok(None) if keeps_placeholders => {
                change
                    .special_nulls
                    .push((name.into(), SpecialNull::Unchanged));
                out.raw("null")?;
            }
            Ok(None) => return Err(EventError::unavailable(&name)),
            Err(ColumnValueError::TooLarge) => return Err(EventError::TooLarge),
            Err(cause) => {
                let field = FieldName::new(&name);
                return Err(EventError::Value { field, cause });
            }
        }
    }
    out.close("}")?;
    Ok(out.finish())
}

/// Converts the value of one column. Returns `None` if Debezium has sent its placeholder for a
/// value that the source's log does not contain.
fn convert<'a>(
    json: &'a str,
    schema: Option<&ConnectSchema>,
    limit: usize,
) -> Result<Option<Cow<'a, str>>, ColumnValueError> {
    if unavailable::is_within(json) {
        return Ok(None);
    }
    let Some(schema) = schema else {
        return Ok(Some(json.into()));
    };
    let converted = values::convert(json, schema, limit)?;
    // An array of decimals shows the placeholder only now.
    let is_unavailable = json.starts_with('[') && unavailable::is_within(&converted);
    Ok((!is_unavailable).then_some(converted))
}
