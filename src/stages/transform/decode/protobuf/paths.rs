//! Looks up a field path, such as `payload.items[0].sku`, in a Protobuf schema. This finds misspelt
//! paths, and the type that a value will have in the decoded JSON, without any message.

use jetsink_base::text::nearest;
use jetsink_message::record::{PathStep, ValueType};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::WellKnown;

/// The error for a path that the schema does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotInSchema {
    /// A field with a similar name, at the step that fails.
    pub(crate) nearest: Option<String>,
}

/// Whether a field is singular, repeated or a map, with the type of its values.
pub(super) enum FieldShape {
    Single(Kind),
    List(Kind),
    Map(Kind),
}

/// Returns the JSON type of the value at a path below the message `root`.
pub(super) fn type_at(
    root: &MessageDescriptor,
    steps: &[PathStep],
) -> Result<ValueType, NotInSchema> {
    Ok(match node_at(root, steps)? {
        Some(FieldShape::Single(kind)) => type_of(&kind),
        Some(FieldShape::List(_) | FieldShape::Map(_)) => ValueType::Container,
        None => ValueType::Unknown,
    })
}

/// Returns the shape of the value at a path. Returns `None` if the path leads into an extension or
/// a well-known type, such as `Struct`, whose content is not checked.
pub(super) fn node_at(
    root: &MessageDescriptor,
    steps: &[PathStep],
) -> Result<Option<FieldShape>, NotInSchema> {
    let mut node = FieldShape::Single(Kind::Message(root.clone()));
    for step in steps {
        node = match (node, step) {
            (FieldShape::Single(Kind::Message(message)), _)
                if WellKnown::of(&message).is_some() =>
            {
                return Ok(None);
            }
            (FieldShape::Single(Kind::Message(message)), PathStep::Field(name)) => {
                match message.get_field_by_name(name) {
                    Some(field) => FieldShape::of(&field),
                    None if message.get_extension_by_json_name(name).is_some() => {
                        return Ok(None);
                    }
                    None => return Err(nearest_field(&message, name)),
                }
            }
            (FieldShape::List(kind), PathStep::Item(_))
            | (FieldShape::Map(kind), PathStep::Field(_)) => FieldShape::Single(kind),
            (FieldShape::Single(_) | FieldShape::List(_) | FieldShape::Map(_), _) => {
                return Err(NotInSchema { nearest: None });
            }
        };
    }
    Ok(Some(node))
}

impl FieldShape {
    pub(super) fn of(field: &FieldDescriptor) -> Self {
        let kind = field.kind();
        match kind.as_message() {
            Some(entry) if field.is_map() => Self::Map(entry.map_entry_value_field().kind()),
            _ if field.is_list() => Self::List(kind),
            _ => Self::Single(kind),
        }
    }
}

fn type_of(kind: &Kind) -> ValueType {
    match kind {
        Kind::Message(message) if WellKnown::of(message).is_some() => ValueType::Unknown,
        Kind::Message(_) => ValueType::Container,
        Kind::Enum(values) => {
            let values = values.values();
            ValueType::Enum(
                values
                    .map(|value| (value.name().to_owned(), value.number()))
                    .collect(),
            )
        }
        Kind::Bool => ValueType::Boolean,
        Kind::String | Kind::Bytes => ValueType::Text,
        Kind::Double
        | Kind::Float
        | Kind::Int32
        | Kind::Int64
        | Kind::Uint32
        | Kind::Uint64
        | Kind::Sint32
        | Kind::Sint64
        | Kind::Fixed32
        | Kind::Fixed64
        | Kind::Sfixed32
        | Kind::Sfixed64 => ValueType::Number,
    }
}

fn nearest_field(message: &MessageDescriptor, name: &str) -> NotInSchema {
    let names = message.fields().map(|field| field.name().to_owned());
    let max_typos = (name.len() / 3).max(1);
    NotInSchema {
        nearest: nearest(name, names, max_typos),
    }
}
