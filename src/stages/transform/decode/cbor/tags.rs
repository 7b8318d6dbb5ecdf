//! Converts CBOR's tagged times, big integers, decimals and UUIDs to JSON. Any other tag is an
//! error, since its content would mean something else without the tag.

use uuid::Uuid;

use super::item::{self, CborItem};
use crate::transform::decode::error::DecodeCause;
use crate::transform::decode::reader::ByteCursor;
use crate::transform::decode::time::{self, NANOS_PER_SECOND};
use crate::transform::decode::writer::BoundedJsonWriter;

const TIME_TEXT: u64 = 0;
const EPOCH_TIME: u64 = 1;
const POSITIVE_BIGNUM: u64 = 2;
const NEGATIVE_BIGNUM: u64 = 3;
const DECIMAL_FRACTION: u64 = 4;
const UUID: u64 = 37;
const DATE_TEXT: u64 = 1004;

/// Keeps a decimal with a mantissa of 128 bits within the range of a double, as strict JSON needs.
const MAX_EXPONENT: usize = 255;

/// Reads the content of a tag, and writes it.
pub(super) fn convert(
    tag: u64,
    input: &mut ByteCursor<'_>,
    json: &mut BoundedJsonWriter,
) -> Result<(), DecodeCause> {
    match (tag, item::read(input)?) {
        (TIME_TEXT | DATE_TEXT, CborItem::Text(text)) => json.value(text),
        (EPOCH_TIME, CborItem::Integer(seconds)) => {
            let seconds = seconds.try_into().map_err(|_| DecodeCause::InvalidTime)?;
            json.value(time::rfc3339(seconds, 0)?)
        }
        (EPOCH_TIME, CborItem::Float(seconds)) => json.value(float_time(seconds)?),
        (POSITIVE_BIGNUM | NEGATIVE_BIGNUM, CborItem::Bytes(bytes)) => {
            json.value(bignum(tag, &bytes)?)
        }
        (DECIMAL_FRACTION, CborItem::Array(Some(2))) => {
            let exponent = decimal_part(input)?;
            let mantissa = decimal_part(input)?;
            json.raw(&decimal(mantissa, exponent)?)
        }
        (UUID, CborItem::Bytes(bytes)) => json.value(uuid(&bytes)?),
        (TIME_TEXT..=DECIMAL_FRACTION | UUID | DATE_TEXT, _) => Err(DecodeCause::TagContent(tag)),
        _ => Err(DecodeCause::Tag(tag)),
    }
}

/// Formats seconds since 1970 as RFC 3339. Uses the shortest decimal that gives this float, because
/// its exact value has digits that the producer never meant: `.123` would become `.123000145`.
fn float_time(seconds: f64) -> Result<String, DecodeCause> {
    let text = seconds.to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    if fraction.len() > 9 {
        return Err(DecodeCause::InvalidTime);
    }
    let nanos: i128 = format!("{whole}{fraction:0<9}")
        .parse()
        .map_err(|_| DecodeCause::InvalidTime)?;
    let per_second = i128::from(NANOS_PER_SECOND);
    let seconds =
        i64::try_from(nanos.div_euclid(per_second)).map_err(|_| DecodeCause::InvalidTime)?;
    time::rfc3339(seconds, nanos.rem_euclid(per_second))
}

fn bignum(tag: u64, bytes: &[u8]) -> Result<i128, DecodeCause> {
    let mut number: i128 = 0;
    for byte in bytes {
        number = number.checked_mul(256).ok_or(DecodeCause::OutOfRange)? + i128::from(*byte);
    }
    Ok(if tag == NEGATIVE_BIGNUM {
        -1 - number
    } else {
        number
    })
}

/// Reads the exponent or the mantissa of a decimal fraction: an integer or a bignum.
fn decimal_part(input: &mut ByteCursor<'_>) -> Result<i128, DecodeCause> {
    let part = item::read(input)?;
    if let CborItem::Integer(number) = part {
        return Ok(number);
    }
    if let CborItem::Tag(tag @ (POSITIVE_BIGNUM | NEGATIVE_BIGNUM)) = part
        && let CborItem::Bytes(bytes) = item::read(input)?
    {
        return bignum(tag, &bytes);
    }
    Err(DecodeCause::TagContent(DECIMAL_FRACTION))
}

/// A JSON number with the digits of the mantissa: 11990 and -2 give `119.90`.
fn decimal(mantissa: i128, exponent: i128) -> Result<String, DecodeCause> {
    let places = usize::try_from(exponent.unsigned_abs())
        .ok()
        .filter(|places| *places <= MAX_EXPONENT)
        .ok_or(DecodeCause::OutOfRange)?;
    if exponent == 0 {
        return Ok(mantissa.to_string());
    }
    if exponent > 0 {
        return Ok(format!("{mantissa}e{exponent}"));
    }
    let sign = if mantissa < 0 { "-" } else { "" };
    let mut digits = format!("{:0width$}", mantissa.unsigned_abs(), width = places + 1);
    digits.insert(digits.len() - places, '.');
    Ok(format!("{sign}{digits}"))
}

fn uuid(bytes: &[u8]) -> Result<String, DecodeCause> {
    let id = Uuid::from_slice(bytes).map_err(|_| DecodeCause::TagContent(UUID))?;
    Ok(id.to_string())
}
