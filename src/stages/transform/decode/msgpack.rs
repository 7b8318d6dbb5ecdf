//! Converts a MessagePack payload to JSON, writing each item as it is read.

use rmp::{Marker, decode};

use super::error::{DecodeCause, DecodeFailure};
use super::keys::OpenMapKeys;
use super::reader::ByteCursor;
use super::time;
use super::writer::BoundedJsonWriter;

/// The only extension type that the specification defines.
const TIMESTAMP: i8 = -1;

/// Converts the single MessagePack value in `input` to at most `limit` bytes of JSON.
pub(super) fn to_json(input: &[u8], limit: usize) -> Result<Vec<u8>, DecodeFailure> {
    let mut converter = MsgpackConverter {
        input: ByteCursor::new(input),
        json: BoundedJsonWriter::new(limit),
        keys: OpenMapKeys::default(),
    };
    converter.convert_value()?;
    if !converter.input.is_empty() {
        return Err(DecodeCause::TrailingBytes.at(converter.input.offset()));
    }
    Ok(converter.json.finish())
}

/// A scalar value, or the length of an array or map whose entries follow in the input.
enum MsgpackItem<'body> {
    Nil,
    Boolean(bool),
    Integer(i128),
    Float(f64),
    Text(&'body str),
    Binary(&'body [u8]),
    Extension(i8, ByteCursor<'body>),
    Array(u32),
    Map(u32),
}

struct MsgpackConverter<'body> {
    input: ByteCursor<'body>,
    json: BoundedJsonWriter,
    /// Detects duplicate keys in maps.
    keys: OpenMapKeys,
}

impl MsgpackConverter<'_> {
    /// Reads the next value, with all values nested in it, and writes it as JSON.
    fn convert_value(&mut self) -> Result<(), DecodeFailure> {
        let offset = self.input.offset();
        let here = |cause: DecodeCause| cause.at(offset);
        let written = match read_item(&mut self.input).map_err(here)? {
            MsgpackItem::Nil => self.json.raw("null"),
            MsgpackItem::Boolean(value) => self.json.value(value),
            MsgpackItem::Integer(number) => self.json.value(number),
            MsgpackItem::Float(number) => self.json.float_or_name(number),
            MsgpackItem::Text(text) => self.json.value(text),
            MsgpackItem::Binary(bytes) => self.json.base64(bytes),
            MsgpackItem::Extension(TIMESTAMP, data) => {
                timestamp(data).and_then(|time| self.json.value(time))
            }
            MsgpackItem::Extension(other, _) => Err(DecodeCause::Extension(other)),
            MsgpackItem::Array(length) => {
                self.json.open("[").map_err(here)?;
                for _ in 0..length {
                    self.json.item().map_err(here)?;
                    self.convert_value()?;
                }
                self.json.close("]")
            }
            MsgpackItem::Map(length) => {
                self.json.open("{").map_err(here)?;
                let first_key = self.keys.open();
                for _ in 0..length {
                    self.convert_key()?;
                    self.convert_value()?;
                }
                self.keys.close_if_unique(&self.json, first_key)?;
                self.json.close("}")
            }
        };
        written.map_err(here)
    }

    /// Reads and writes a map key. An integer key becomes a string, as JSON requires.
    fn convert_key(&mut self) -> Result<(), DecodeFailure> {
        let offset = self.input.offset();
        let written = match read_item(&mut self.input) {
            Ok(MsgpackItem::Text(text)) => self.keys.write(&mut self.json, text, offset),
            Ok(MsgpackItem::Integer(number)) => {
                self.keys
                    .write(&mut self.json, format_args!("{number}"), offset)
            }
            Ok(_) => Err(DecodeCause::KeyType),
            Err(cause) => Err(cause),
        };
        written.map_err(|cause| cause.at(offset))
    }
}

fn read_item<'body>(input: &mut ByteCursor<'body>) -> Result<MsgpackItem<'body>, DecodeCause> {
    Ok(match Marker::from_u8(input.peek()?) {
        Marker::Reserved => return Err(DecodeCause::Malformed),
        Marker::Null => {
            or_truncated(decode::read_nil(input))?;
            MsgpackItem::Nil
        }
        Marker::True | Marker::False => {
            MsgpackItem::Boolean(or_truncated(decode::read_bool(input))?)
        }
        Marker::FixPos(_)
        | Marker::FixNeg(_)
        | Marker::U8
        | Marker::U16
        | Marker::U32
        | Marker::U64
        | Marker::I8
        | Marker::I16
        | Marker::I32
        | Marker::I64 => MsgpackItem::Integer(or_truncated(decode::read_int(input))?),
        // Some encoders write a double as a float if that loses nothing, so all digits count.
        Marker::F32 => MsgpackItem::Float(or_truncated(decode::read_f32(input))?.into()),
        Marker::F64 => MsgpackItem::Float(or_truncated(decode::read_f64(input))?),
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
            let length = or_truncated(decode::read_str_len(input))?;
            MsgpackItem::Text(input.split(length)?.text()?)
        }
        Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => {
            let length = or_truncated(decode::read_bin_len(input))?;
            MsgpackItem::Binary(input.split(length)?.rest())
        }
        Marker::FixExt1
        | Marker::FixExt2
        | Marker::FixExt4
        | Marker::FixExt8
        | Marker::FixExt16
        | Marker::Ext8
        | Marker::Ext16
        | Marker::Ext32 => {
            let head = or_truncated(decode::read_ext_meta(input))?;
            MsgpackItem::Extension(head.typeid, input.split(head.size)?)
        }
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            MsgpackItem::Array(or_truncated(decode::read_array_len(input))?)
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            MsgpackItem::Map(or_truncated(decode::read_map_len(input))?)
        }
    })
}

/// The marker was checked, so a read can fail only at the end of the input.
fn or_truncated<T, E>(read: Result<T, E>) -> Result<T, DecodeCause> {
    read.map_err(|_| DecodeCause::Truncated)
}

/// Converts the data of a timestamp extension, in any of its three sizes, to RFC 3339.
fn timestamp(mut data: ByteCursor<'_>) -> Result<String, DecodeCause> {
    match data.rest().len() {
        4 => time::rfc3339(u32::from_be_bytes(data.array()?).into(), 0),
        8 => {
            // 30 bits of nanoseconds, then 34 bits of seconds.
            let both = u64::from_be_bytes(data.array()?);
            let seconds = both & ((1 << 34) - 1);
            time::rfc3339(seconds.cast_signed(), both >> 34)
        }
        12 => {
            let nanos = u32::from_be_bytes(data.array()?);
            time::rfc3339(i64::from_be_bytes(data.array()?), nanos)
        }
        _ => Err(DecodeCause::InvalidTime),
    }
}
