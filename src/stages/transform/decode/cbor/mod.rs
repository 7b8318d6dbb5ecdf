//! Converts a CBOR payload (RFC 8949) to JSON, writing each item as it is read.

mod item;
mod tags;

use self::item::CborItem;
use super::error::{DecodeCause, DecodeFailure};
use super::keys::OpenMapKeys;
use super::reader::ByteCursor;
use super::writer::BoundedJsonWriter;

/// Converts the single CBOR value in `input` to at most `limit` bytes of JSON.
pub(super) fn to_json(input: &[u8], limit: usize) -> Result<Vec<u8>, DecodeFailure> {
    let mut converter = CborConverter {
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

struct CborConverter<'body> {
    input: ByteCursor<'body>,
    json: BoundedJsonWriter,
    /// Detects duplicate keys in maps.
    keys: OpenMapKeys,
}

impl CborConverter<'_> {
    /// Reads the next value, with all values nested in it, and writes it as JSON.
    fn convert_value(&mut self) -> Result<(), DecodeFailure> {
        let offset = self.input.offset();
        let here = |cause: DecodeCause| cause.at(offset);
        let written = match item::read(&mut self.input).map_err(here)? {
            CborItem::Null => self.json.raw("null"),
            CborItem::Boolean(value) => self.json.value(value),
            CborItem::Integer(number) => self.json.value(number),
            CborItem::Float(number) => self.json.float_or_name(number),
            CborItem::Text(text) => self.json.value(text),
            CborItem::Bytes(bytes) => self.json.base64(&bytes),
            CborItem::Tag(tag) => tags::convert(tag, &mut self.input, &mut self.json),
            CborItem::Array(mut remaining) => {
                self.json.open("[").map_err(here)?;
                while item::has_next(&mut self.input, &mut remaining).map_err(here)? {
                    self.json.item().map_err(here)?;
                    self.convert_value()?;
                }
                self.json.close("]")
            }
            CborItem::Map(mut remaining) => {
                self.json.open("{").map_err(here)?;
                let first_key = self.keys.open();
                while item::has_next(&mut self.input, &mut remaining).map_err(here)? {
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
        let written = match item::read(&mut self.input) {
            Ok(CborItem::Text(text)) => self.keys.write(&mut self.json, text, offset),
            Ok(CborItem::Integer(number)) => {
                self.keys
                    .write(&mut self.json, format_args!("{number}"), offset)
            }
            Ok(_) => Err(DecodeCause::KeyType),
            Err(cause) => Err(cause),
        };
        written.map_err(|cause| cause.at(offset))
    }
}
