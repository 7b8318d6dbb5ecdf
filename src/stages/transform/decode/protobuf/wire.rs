//! The wire format of Protobuf: fields with a number and a value whose type the schema gives.

use jetsink_base::json::MAX_DEPTH;

use crate::transform::decode::error::DecodeCause;
use crate::transform::decode::reader::ByteCursor;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const START_GROUP: u64 = 3;
const END_GROUP: u64 = 4;
const FIXED_32: u64 = 5;

const MAX_FIELD_NUMBER: u32 = (1 << 29) - 1;

#[derive(Clone, Copy)]
pub(super) enum WireValue<'body> {
    Varint(u64),
    Fixed64([u8; 8]),
    Fixed32([u8; 4]),
    Delimited(ByteCursor<'body>),
    /// The fields between the start and the end of a group.
    Group(ByteCursor<'body>),
}

impl<'body> WireValue<'body> {
    /// The fields of a nested message.
    pub(super) fn fields(self) -> Result<ByteCursor<'body>, DecodeCause> {
        match self {
            Self::Delimited(fields) | Self::Group(fields) => Ok(fields),
            Self::Varint(_) | Self::Fixed64(_) | Self::Fixed32(_) => Err(DecodeCause::WireType),
        }
    }
}

/// Reads the number and the value of the next field.
pub(super) fn read_field<'body>(
    input: &mut ByteCursor<'body>,
) -> Result<(u32, WireValue<'body>), DecodeCause> {
    let (number, wire_type) = read_key(input)?;
    Ok((number, read_value(input, number, wire_type, 0)?))
}

pub(super) fn read_varint(input: &mut ByteCursor<'_>) -> Result<u64, DecodeCause> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = input.array()?;
        // The tenth byte has room for one bit.
        if shift == 63 && byte > 1 {
            break;
        }
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DecodeCause::Malformed)
}

/// Reads a field's tag, and returns the field number and the wire type.
fn read_key(input: &mut ByteCursor<'_>) -> Result<(u32, u64), DecodeCause> {
    let key = read_varint(input)?;
    match u32::try_from(key >> 3) {
        Ok(number @ 1..=MAX_FIELD_NUMBER) => Ok((number, key & 7)),
        Ok(_) | Err(_) => Err(DecodeCause::Malformed),
    }
}

fn read_value<'body>(
    input: &mut ByteCursor<'body>,
    number: u32,
    wire_type: u64,
    open_groups: usize,
) -> Result<WireValue<'body>, DecodeCause> {
    Ok(match wire_type {
        VARINT => WireValue::Varint(read_varint(input)?),
        FIXED_64 => WireValue::Fixed64(input.array()?),
        FIXED_32 => WireValue::Fixed32(input.array()?),
        DELIMITED => {
            let length = read_varint(input)?;
            WireValue::Delimited(input.split(length)?)
        }
        START_GROUP => WireValue::Group(read_group(input, number, open_groups + 1)?),
        _ => return Err(DecodeCause::Malformed),
    })
}

/// Reads up to the end tag of a proto2 group, and returns the bytes before that tag. `open_groups`
/// is the depth of nesting.
fn read_group<'body>(
    input: &mut ByteCursor<'body>,
    group_number: u32,
    open_groups: usize,
) -> Result<ByteCursor<'body>, DecodeCause> {
    if open_groups > MAX_DEPTH {
        return Err(DecodeCause::TooDeep);
    }
    let mut start = *input;
    loop {
        let length = input.offset() - start.offset();
        let (number, wire_type) = read_key(input)?;
        if wire_type == END_GROUP && number == group_number {
            return start.split(length);
        }
        read_value(input, number, wire_type, open_groups)?;
    }
}
