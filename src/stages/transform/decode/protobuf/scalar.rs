//! Converts Protobuf's scalar values and enums from the wire format to JSON.

use prost_reflect::{EnumDescriptor, Kind};

use super::wire::{WireValue, read_varint};
use crate::transform::decode::error::DecodeCause;
use crate::transform::decode::reader::ByteCursor;
use crate::transform::decode::writer::{BoundedJsonWriter, name_of_non_finite};

/// A boolean, an integer or a string: the scalar types that can also be the key of a map.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyScalar<'body> {
    Boolean(bool),
    Signed(i64),
    Unsigned(u64),
    Text(&'body str),
}

impl<'body> KeyScalar<'body> {
    /// Interprets a wire value as `kind`. A number that does not fit the type is an error. Other
    /// decoders drop the upper bits, which changes the value when the producer's schema has a wider
    /// type.
    pub(super) fn read(kind: &Kind, value: WireValue<'body>) -> Result<Self, DecodeCause> {
        use WireValue::{Delimited, Fixed32, Fixed64, Varint};

        Ok(match (kind, value) {
            (Kind::Bool, Varint(bits @ (0 | 1))) => Self::Boolean(bits == 1),
            (Kind::Bool, Varint(_)) => return Err(DecodeCause::OutOfRange),
            (Kind::Int32, Varint(bits)) => {
                Self::Signed(narrow::<i32, _>(bits.cast_signed())?.into())
            }
            (Kind::Int64, Varint(bits)) => Self::Signed(bits.cast_signed()),
            (Kind::Sint32, Varint(bits)) => Self::Signed(narrow::<i32, _>(zigzag(bits))?.into()),
            (Kind::Sint64, Varint(bits)) => Self::Signed(zigzag(bits)),
            (Kind::Uint32, Varint(bits)) => Self::Unsigned(narrow::<u32, _>(bits)?.into()),
            (Kind::Uint64, Varint(bits)) => Self::Unsigned(bits),
            (Kind::Sfixed32, Fixed32(bytes)) => Self::Signed(i32::from_le_bytes(bytes).into()),
            (Kind::Sfixed64, Fixed64(bytes)) => Self::Signed(i64::from_le_bytes(bytes)),
            (Kind::Fixed32, Fixed32(bytes)) => Self::Unsigned(u32::from_le_bytes(bytes).into()),
            (Kind::Fixed64, Fixed64(bytes)) => Self::Unsigned(u64::from_le_bytes(bytes)),
            (Kind::String, Delimited(bytes)) => Self::Text(bytes.text()?),
            _ => return Err(DecodeCause::WireType),
        })
    }

    pub(super) fn write_as_key(self, json: &mut BoundedJsonWriter) -> Result<(), DecodeCause> {
        match self {
            Self::Boolean(value) => json.key(format_args!("{value}")),
            Self::Signed(number) => json.key(format_args!("{number}")),
            Self::Unsigned(number) => json.key(format_args!("{number}")),
            Self::Text(text) => json.key(text),
        }
    }

    fn write(self, json: &mut BoundedJsonWriter) -> Result<(), DecodeCause> {
        match self {
            Self::Boolean(value) => json.value(value),
            Self::Signed(number) => json.value(number),
            Self::Unsigned(number) => json.value(number),
            Self::Text(text) => json.value(text),
        }
    }
}

/// Writes a scalar or an enum as JSON. NaN and infinity become strings, and bytes become base64.
pub(super) fn write(
    kind: &Kind,
    value: WireValue<'_>,
    json: &mut BoundedJsonWriter,
) -> Result<(), DecodeCause> {
    match (kind, value) {
        (Kind::Float, WireValue::Fixed32(bytes)) => match f32::from_le_bytes(bytes) {
            number if number.is_finite() => json.value(number),
            number => json.value(name_of_non_finite(number.into())),
        },
        (Kind::Double, WireValue::Fixed64(bytes)) => match f64::from_le_bytes(bytes) {
            number if number.is_finite() => json.value(number),
            number => json.value(name_of_non_finite(number)),
        },
        (Kind::Bytes, WireValue::Delimited(bytes)) => json.base64(bytes.rest()),
        (Kind::Enum(descriptor), WireValue::Varint(bits)) => {
            write_enum(descriptor, narrow(bits.cast_signed())?, json)
        }
        _ => KeyScalar::read(kind, value)?.write(json),
    }
}

/// Returns the default value of a missing field. Its variant is the wire type of `kind`.
pub(super) fn zero(kind: &Kind) -> WireValue<'static> {
    match kind {
        Kind::Bool
        | Kind::Int32
        | Kind::Int64
        | Kind::Sint32
        | Kind::Sint64
        | Kind::Uint32
        | Kind::Uint64
        | Kind::Enum(_) => WireValue::Varint(0),
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => WireValue::Fixed32([0; 4]),
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => WireValue::Fixed64([0; 8]),
        Kind::String | Kind::Bytes | Kind::Message(_) => {
            WireValue::Delimited(ByteCursor::default())
        }
    }
}

/// Writes one occurrence of a repeated field: one item, or any number if they are packed.
pub(super) fn write_items(
    kind: &Kind,
    value: WireValue<'_>,
    json: &mut BoundedJsonWriter,
) -> Result<(), DecodeCause> {
    let mut packed = match (kind, value) {
        (Kind::String | Kind::Bytes, _) => return write_item(kind, value, json),
        (_, WireValue::Delimited(packed)) => packed,
        _ => return write_item(kind, value, json),
    };
    while !packed.is_empty() {
        let item = match zero(kind) {
            WireValue::Varint(_) => WireValue::Varint(read_varint(&mut packed)?),
            WireValue::Fixed32(_) => WireValue::Fixed32(packed.array()?),
            WireValue::Fixed64(_) => WireValue::Fixed64(packed.array()?),
            WireValue::Delimited(_) | WireValue::Group(_) => return Err(DecodeCause::WireType),
        };
        write_item(kind, item, json)?;
    }
    Ok(())
}

fn write_item(
    kind: &Kind,
    value: WireValue<'_>,
    json: &mut BoundedJsonWriter,
) -> Result<(), DecodeCause> {
    json.item()?;
    write(kind, value, json)
}

/// Writes the name of an enum value, or its number if the schema lacks the value.
fn write_enum(
    descriptor: &EnumDescriptor,
    number: i32,
    json: &mut BoundedJsonWriter,
) -> Result<(), DecodeCause> {
    if descriptor.full_name() == "google.protobuf.NullValue" && number == 0 {
        return json.raw("null");
    }
    match descriptor.get_value(number) {
        Some(value) => json.value(value.name()),
        None => json.value(number),
    }
}

fn narrow<Narrow: TryFrom<Wide>, Wide>(number: Wide) -> Result<Narrow, DecodeCause> {
    number.try_into().map_err(|_| DecodeCause::OutOfRange)
}

/// Decodes the ZigZag encoding of `sint32` and `sint64`.
const fn zigzag(bits: u64) -> i64 {
    (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()
}
