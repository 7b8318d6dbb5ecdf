//! Reads the data items of CBOR one at a time.

use std::borrow::Cow;

use ciborium_ll::{Decoder, Error, Header, simple};

use crate::stages::transform::decode::error::Cause;
use crate::stages::transform::decode::reader::Reader;

/// Ends an item of indefinite length.
const BREAK: u8 = 0xff;

/// Tags that add nothing to their content: URI, set, and the mark of self-described CBOR.
const TRANSPARENT_TAGS: [u64; 3] = [32, 258, 55799];

/// A value, or the head of one that contains others. A length of `None` is indefinite.
pub(super) enum Item<'body> {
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

pub(super) fn read<'body>(input: &mut Reader<'body>) -> Result<Item<'body>, Cause> {
    loop {
        return Ok(match header(input)? {
            Header::Tag(tag) if TRANSPARENT_TAGS.contains(&tag) => continue,
            Header::Tag(tag) => Item::Tag(tag),
            Header::Simple(simple::NULL) => Item::Null,
            Header::Simple(simple::FALSE) => Item::Boolean(false),
            Header::Simple(simple::TRUE) => Item::Boolean(true),
            Header::Simple(_) => return Err(Cause::SimpleValue),
            Header::Positive(number) => Item::Integer(number.into()),
            Header::Negative(number) => Item::Integer(-1 - i128::from(number)),
            Header::Float(number) => Item::Float(number),
            Header::Text(Some(length)) => Item::Text(input.split(length)?.text()?.into()),
            Header::Text(None) => Item::Text(chunked_text(input)?.into()),
            Header::Bytes(Some(length)) => Item::Bytes(input.split(length)?.rest().into()),
            Header::Bytes(None) => Item::Bytes(chunked_bytes(input)?.into()),
            Header::Array(length) => Item::Array(length),
            Header::Map(length) => Item::Map(length),
            Header::Break => return Err(Cause::Malformed),
        });
    }
}

/// Whether an array or a map has another entry. Counts it, or consumes the break.
pub(super) fn has_next(
    input: &mut Reader<'_>,
    remaining: &mut Option<usize>,
) -> Result<bool, Cause> {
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

fn header(input: &mut Reader<'_>) -> Result<Header, Cause> {
    let mut decoder = Decoder::from(input.rest());
    let header = decoder.pull().map_err(|error| match error {
        Error::Io(_) => Cause::Truncated,
        Error::Syntax(_) => Cause::Malformed,
    })?;
    input.split(decoder.offset())?;
    Ok(header)
}

fn chunked_text(input: &mut Reader<'_>) -> Result<String, Cause> {
    let mut text = String::new();
    while has_next(input, &mut None)? {
        let Header::Text(Some(length)) = header(input)? else {
            return Err(Cause::Malformed);
        };
        text.push_str(input.split(length)?.text()?);
    }
    Ok(text)
}

fn chunked_bytes(input: &mut Reader<'_>) -> Result<Vec<u8>, Cause> {
    let mut bytes = Vec::new();
    while has_next(input, &mut None)? {
        let Header::Bytes(Some(length)) = header(input)? else {
            return Err(Cause::Malformed);
        };
        bytes.extend_from_slice(input.split(length)?.rest());
    }
    Ok(bytes)
}
