//! Writes the well-known types of `google.protobuf` in their special JSON forms, such as a
//! `Timestamp` as an RFC 3339 string.
//!
//! The parameter `message` locates the fields of the message to write, in the converter's index of
//! the payload.

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use super::converter::ProtobufConverter;
use super::index::OccurrenceRange;
use super::scalar::KeyScalar;
use super::wire::WireValue;
use crate::transform::decode::error::DecodeCause;
use crate::transform::decode::time;

#[derive(Clone, Copy)]
pub(super) enum WellKnown {
    Timestamp,
    Duration,
    /// A message that stands for its only field: a wrapper, a `Struct` or a `ListValue`.
    Wrapper,
    Value,
    Any,
}

impl WellKnown {
    pub(super) fn of(descriptor: &MessageDescriptor) -> Option<Self> {
        match descriptor.full_name().strip_prefix("google.protobuf.")? {
            "Timestamp" => Some(Self::Timestamp),
            "Duration" => Some(Self::Duration),
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value"
            | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" | "Struct"
            | "ListValue" => Some(Self::Wrapper),
            "Value" => Some(Self::Value),
            "Any" => Some(Self::Any),
            _ => None,
        }
    }

    pub(super) fn write(
        self,
        converter: &mut ProtobufConverter<'_>,
        descriptor: &MessageDescriptor,
        message: &OccurrenceRange,
    ) -> Result<(), DecodeCause> {
        match self {
            Self::Timestamp => {
                let (seconds, nanos) = seconds_and_nanos(converter, message)?;
                converter.json.value(time::rfc3339(seconds, nanos)?)
            }
            Self::Duration => {
                let (seconds, nanos) = seconds_and_nanos(converter, message)?;
                converter.json.value(time::duration(seconds, nanos)?)
            }
            Self::Wrapper => {
                let field = descriptor.get_field(1).ok_or(DecodeCause::WireType)?;
                let found = converter.occurrences(&field, message);
                converter.write_field(&field.kind(), field.cardinality(), found)
            }
            Self::Value => write_value(converter, descriptor, message),
            Self::Any => write_any(converter, descriptor, message),
        }
    }
}

fn seconds_and_nanos(
    converter: &mut ProtobufConverter<'_>,
    message: &OccurrenceRange,
) -> Result<(i64, i64), DecodeCause> {
    let seconds = field_by_number(converter, message, 1, &Kind::Int64)?;
    let nanos = field_by_number(converter, message, 2, &Kind::Int32)?;
    match (seconds, nanos) {
        (WireValue::Varint(seconds), WireValue::Varint(nanos)) => {
            Ok((seconds.cast_signed(), nanos.cast_signed()))
        }
        _ => Err(DecodeCause::WireType),
    }
}

/// Writes a `Value` as the member of its `oneof` that is set, or as `null`.
fn write_value(
    converter: &mut ProtobufConverter<'_>,
    descriptor: &MessageDescriptor,
    message: &OccurrenceRange,
) -> Result<(), DecodeCause> {
    for field in descriptor.fields() {
        let found = converter.occurrences(&field, message);
        if found.is_empty() {
            continue;
        }
        let kind = field.kind();
        if kind != Kind::Double {
            return converter.write_field(&kind, field.cardinality(), found);
        }
        // Here the string "NaN" would be taken for a `string_value`.
        let WireValue::Fixed64(bytes) = converter.last_value(&kind, found)? else {
            return Err(DecodeCause::WireType);
        };
        return converter.json.float(f64::from_le_bytes(bytes));
    }
    converter.json.raw("null")
}

/// Writes an `Any` as an object with `@type` and the decoded content. A type that the schema lacks
/// is an error, because the transform could not mask fields in content that stays base64.
fn write_any(
    converter: &mut ProtobufConverter<'_>,
    descriptor: &MessageDescriptor,
    message: &OccurrenceRange,
) -> Result<(), DecodeCause> {
    let fields = field_by_number(converter, message, 2, &Kind::Bytes)?.fields()?;
    let url = field_by_number(converter, message, 1, &Kind::String)?;
    let KeyScalar::Text(url) = KeyScalar::read(&Kind::String, url)? else {
        return Err(DecodeCause::WireType);
    };
    converter.json.open("{")?;
    if !url.is_empty() || !fields.is_empty() {
        let name = url.rsplit('/').next().unwrap_or(url);
        let content = descriptor
            .parent_pool()
            .get_message_by_name(name)
            // This pool has the well-known types, which a schema need not import.
            .or_else(|| DescriptorPool::global().get_message_by_name(name))
            .ok_or(DecodeCause::UnknownAnyType)?;
        converter.json.key("@type")?;
        converter.json.value(url)?;
        if WellKnown::of(&content).is_some() {
            converter.json.key("value")?;
            converter.with_fields(&content, fields, ProtobufConverter::write_message)?;
        } else {
            converter.with_fields(&content, fields, ProtobufConverter::write_members)?;
        }
    }
    converter.json.close("}")
}

fn field_by_number<'body>(
    converter: &mut ProtobufConverter<'body>,
    message: &OccurrenceRange,
    number: u32,
    kind: &Kind,
) -> Result<WireValue<'body>, DecodeCause> {
    converter.last_value(kind, converter.index.field(message, number))
}
