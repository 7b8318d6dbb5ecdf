//! Maps the fields of a Protobuf schema to column types, for proposing a table. Each type holds
//! every value that the field can have after its conversion to JSON.

use jetsink_base::value::{DataType, Digits};
use jetsink_message::proposal::declared::Declared;
use prost_reflect::{Kind, MessageDescriptor};

use super::paths::FieldShape;
use super::well_known::WellKnown;

/// Returns the column type of a field, or the types of its fields if it is a message. Messages that
/// are nested more than `depth` levels deep get the type JSON, which also ends a recursive schema.
pub(super) fn declared(node: &FieldShape, depth: usize) -> Declared {
    if let FieldShape::Single(Kind::Message(message)) = node
        && WellKnown::of(message).is_none()
        && let Some(depth) = depth.checked_sub(1)
    {
        let fields = message.fields().map(|field| {
            (
                field.name().to_owned(),
                declared(&FieldShape::of(&field), depth),
            )
        });
        return Declared::Object(fields.collect());
    }
    Declared::Value(type_of_node(node))
}

fn type_of_node(node: &FieldShape) -> DataType {
    match node {
        FieldShape::Single(kind) => type_of(kind),
        FieldShape::List(kind) if type_of(kind) != DataType::Json => {
            DataType::Array(Box::new(type_of(kind)))
        }
        FieldShape::List(_) | FieldShape::Map(_) => DataType::Json,
    }
}

fn type_of(kind: &Kind) -> DataType {
    match kind {
        Kind::Message(message) => type_of_message(message),
        Kind::Bool => DataType::Boolean,
        Kind::String | Kind::Enum(_) => DataType::Text,
        Kind::Bytes => DataType::Bytes,
        Kind::Double | Kind::Float => DataType::Float,
        // An integer column is signed, and holds only half of these values.
        Kind::Uint64 | Kind::Fixed64 => DataType::Decimal(Some(Digits {
            precision: 20,
            scale: 0,
        })),
        Kind::Int32
        | Kind::Int64
        | Kind::Uint32
        | Kind::Sint32
        | Kind::Sint64
        | Kind::Fixed32
        | Kind::Sfixed32
        | Kind::Sfixed64 => DataType::Integer,
    }
}

fn type_of_message(message: &MessageDescriptor) -> DataType {
    match (WellKnown::of(message), message.get_field(1)) {
        (Some(WellKnown::Timestamp), _) => DataType::Timestamp,
        (Some(WellKnown::Duration), _) => DataType::Text,
        (Some(WellKnown::Wrapper), Some(field)) if field.kind().as_message().is_none() => {
            type_of(&field.kind())
        }
        _ => DataType::Json,
    }
}
