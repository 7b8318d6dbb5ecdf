//! Reads the data items of CBOR one at a time.

use std::borrow::Cow;

use ciborium_ll::{Decoder, Error, Header, simple};

use crate::transform::decode::error::DecodeCause;
use crate::transform::decode::reader::ByteCursor;

/// Ends an item of indefinite length.
const BREAK: u8 = 0xff;

/// Tags that add nothing to their content: URI, set, and the mark of self-described CBOR.
const TRANSPARENT_TAGS: [u64; 3] = [32, 258, 55799];

/// A scalar value, or the head of a tag, array or map whose content follows in the input. A length
/// of `None` is indefinite.
pub(super) enum CborItem<'body> {
    Null,
    Boolean(bool),
    Integer(i128),
    Float(f64),
    Text(Cow<'body, str>),
    Bytes(Cow<'body, [u8]>),
    Tag(u64),
    Array(Option<usize>),
    Map(Option<usize>),
}

/// Reads the next item, and skips the [`TRANSPARENT_TAGS`] before it.
pub(super) fn read<'body>(input: &mut ByteCursor<'body>) -> Result<CborItem<'body>, DecodeCause> {
    loop {
        return Ok(match header(input)? {
            Header::Tag(tag) if TRANSPARENT_TAGS.contains(&tag) => continue,
            Header::Tag(tag) => CborItem::Tag(tag),
            Header::Simple(simple::NULL) => CborItem::Null,
            Header::Simple(simple::FALSE) => CborItem::Boolean(false),
            Header::Simple(simple::TRUE) => CborItem::Boolean(true),
            Header::Simple(_) => return Err(DecodeCause::SimpleValue),
            Header::Positive(number) => CborItem::Integer(number.into()),
            Header::Negative(number) => CborItem::Integer(-1 - i128::from(number)),
            Header::Float(number) => CborItem::Float(number),
            Header::Text(Some(length)) => CborItem::Text(input.split(length)?.text()?.into()),
            Header::Text(None) => CborItem::Text(chunked_text(input)?.into()),
            Header::Bytes(Some(length)) => CborItem::Bytes(input.split(length)?.rest().into()),
            Header::Bytes(None) => CborItem::Bytes(chunked_bytes(input)?.into()),
            Header::Array(length) => CborItem::Array(length),
            Header::Map(length) => CborItem::Map(length),
            Header::Break => return Err(DecodeCause::Malformed),
        });
    }
}

/// Returns whether an array or a map has another entry. Decrements `remaining`, or, for an
/// indefinite length (`None`), consumes the final [`BREAK`].
pub(super) fn has_next(
    input: &mut ByteCursor<'_>,
    remaining: &mut Option<usize>,
) -> Result<bool, DecodeCause> {
    match remaining {
        Some(0) => Ok(false),
        Some(count) => {
            *count -= 1;
            Ok(true)
        }
        None if input.peek()? == BREAK => input.split(1).map(|_| false),
        None => Ok(true),
    }
}

fn header(input: &mut ByteCursor<'_>) -> Result<Header, DecodeCause> {
    let mut decoder = Decoder::from(input.rest());
    let header = decoder.pull().map_err(|error| match error {
        Error::Io(_) => DecodeCause::Truncated,
        Error::Syntax(_) => DecodeCause::Malformed,
    })?;
    input.split(decoder.offset())?;
    Ok(header)
}

/// Reads a string of indefinite length, and joins its chunks.
fn chunked_text(input: &mut ByteCursor<'_>) -> Result<String, DecodeCause> {
    let mut text = String::new();
    while has_next(input, &mut None)? {
        let Header::Text(Some(length)) = header(input)? else {
            return Err(DecodeCause::Malformed);
        };
        text.push_str(input.split(length)?.text()?);
    }
    Ok(text)
}

fn chunked_bytes(input: &mut ByteCursor<'_>) -> Result<Vec<u8>, DecodeCause> {
    let mut bytes = Vec::new();
    while has_next(input, &mut None)? {
        let Header::Bytes(Some(length)) = header(input)? else {
            return Err(DecodeCause::Malformed);
        };
        bytes.extend_from_slice(input.split(length)?.rest());
    }
    Ok(bytes)
}
