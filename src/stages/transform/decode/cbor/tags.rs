//! The tags of CBOR that have a spelling in JSON. Any other tag is an error, since its content
//! alone would mean something else.

use super::item::{self, Item};
use crate::stages::transform::decode::error::Cause;
use crate::stages::transform::decode::reader::Reader;
use crate::stages::transform::decode::time::{self, NANOS_PER_SECOND};
use crate::stages::transform::decode::writer::Writer;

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
pub(super) fn convert(tag: u64, input: &mut Reader<'_>, json: &mut Writer) -> Result<(), Cause> {
    match (tag, item::read(input)?) {
        (TIME_TEXT | DATE_TEXT, Item::Text(text)) => json.value(text),
        (EPOCH_TIME, Item::Integer(seconds)) => {
            let seconds = seconds.try_into().map_err(|_| Cause::InvalidTime)?;
            json.value(time::rfc3339(seconds, 0)?)
        }
        (EPOCH_TIME, Item::Float(seconds)) => json.value(float_time(seconds)?),
        (POSITIVE_BIGNUM | NEGATIVE_BIGNUM, Item::Bytes(bytes)) => json.value(bignum(tag, &bytes)?),
        (DECIMAL_FRACTION, Item::Array(Some(2))) => {
            let exponent = decimal_part(input)?;
            let mantissa = decimal_part(input)?;
            json.raw(&decimal(mantissa, exponent)?)
        }
        (UUID, Item::Bytes(bytes)) => json.value(uuid(&bytes)?),
        (TIME_TEXT..=DECIMAL_FRACTION | UUID | DATE_TEXT, _) => Err(Cause::TagContent(tag)),
        _ => Err(Cause::Tag(tag)),
    }
}

/// Takes the shortest decimal that gives this float. Its exact value has digits that the producer
/// never meant: `.123` would become `.123000145`.
fn float_time(seconds: f64) -> Result<String, Cause> {
    let text = seconds.to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    if fraction.len() > 9 {
        return Err(Cause::InvalidTime);
    }
    let nanos: i128 = format!("{whole}{fraction:0<9}")
        .parse()
        .map_err(|_| Cause::InvalidTime)?;
    let per_second = i128::from(NANOS_PER_SECOND);
    let seconds = i64::try_from(nanos.div_euclid(per_second)).map_err(|_| Cause::InvalidTime)?;
    time::rfc3339(seconds, nanos.rem_euclid(per_second))
}

fn bignum(tag: u64, bytes: &[u8]) -> Result<i128, Cause> {
    let mut number: i128 = 0;
    for byte in bytes {
        number = number.checked_mul(256).ok_or(Cause::OutOfRange)? + i128::from(*byte);
    }
    Ok(if tag == NEGATIVE_BIGNUM {
        -1 - number
    } else {
        number
    })
}

fn decimal_part(input: &mut Reader<'_>) -> Result<i128, Cause> {
    let part = item::read(input)?;
    if let Item::Integer(number) = part {
        return Ok(number);
    }
    if let Item::Tag(tag @ (POSITIVE_BIGNUM | NEGATIVE_BIGNUM)) = part
        && let Item::Bytes(bytes) = item::read(input)?
    {
        return bignum(tag, &bytes);
    }
    Err(Cause::TagContent(DECIMAL_FRACTION))
}

/// A JSON number with the digits of the mantissa: 11990 and -2 give `119.90`.
fn decimal(mantissa: i128, exponent: i128) -> Result<String, Cause> {
    let places = usize::try_from(exponent.unsigned_abs())
        .ok()
        .filter(|places| *places <= MAX_EXPONENT)
        .ok_or(Cause::OutOfRange)?;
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

fn uuid(bytes: &[u8]) -> Result<String, Cause> {
    let bytes = bytes.try_into().map_err(|_| Cause::TagContent(UUID))?;
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    Ok(text)
}
