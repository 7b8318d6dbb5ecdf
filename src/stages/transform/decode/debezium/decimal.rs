//! Converts Kafka Connect's decimals to JSON. Such a decimal is a big-endian integer in two's
//! complement, in base64, and a *scale*: the number of digits after the point.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::ColumnValueError;

/// Enough for the 1,000 digits that PostgreSQL lets a column declare. The work grows with the
/// square of the length.
const MAX_BYTES: usize = 512;
const MAX_SCALE: usize = 1000;
/// Strict JSON has no number beyond the range of a double, so a longer one becomes a string.
const MAX_WHOLE_DIGITS: usize = 308;
/// The digits are computed in groups of nine.
const GROUP: u64 = 1_000_000_000;

/// Returns the decimal as JSON, without rounding. A negative scale appends zeros.
pub(super) fn to_json(base64: &str, scale: i32) -> Result<String, ColumnValueError> {
    let mut bytes = BASE64_STANDARD
        .decode(base64)
        .map_err(|_| ColumnValueError::Type)?;
    let places = usize::try_from(scale.unsigned_abs()).unwrap_or(usize::MAX);
    if bytes.len() > MAX_BYTES || places > MAX_SCALE {
        return Err(ColumnValueError::LongDecimal);
    }
    let is_negative = *bytes.first().ok_or(ColumnValueError::Type)? >= 0x80;
    if is_negative {
        negate(&mut bytes);
    }
    let mut number = digits(&bytes);
    let mut whole_digits = number.len();
    if scale > 0 {
        number = format!("{number:0>width$}", width = places + 1);
        whole_digits = number.len() - places;
        number.insert(whole_digits, '.');
    } else if number != "0" {
        number.push_str(&"0".repeat(places));
        whole_digits = number.len();
    }
    let sign = if is_negative { "-" } else { "" };
    let quote = if whole_digits > MAX_WHOLE_DIGITS {
        "\""
    } else {
        ""
    };
    Ok(format!("{quote}{sign}{number}{quote}"))
}

/// Negates a big-endian integer in two's complement.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// The decimal digits of an unsigned integer.
fn digits(bytes: &[u8]) -> String {
    // The lowest group comes first.
    let mut groups = vec![0];
    for byte in bytes {
        let mut carry = u64::from(*byte);
        for group in &mut groups {
            let value = *group * 256 + carry;
            *group = value % GROUP;
            carry = value / GROUP;
        }
        if carry > 0 {
            groups.push(carry);
        }
    }
    let mut digits = groups.pop().unwrap_or_default().to_string();
    digits.extend(groups.iter().rev().map(|group| format!("{group:09}")));
    digits
}
