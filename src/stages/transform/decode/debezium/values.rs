//! Converts one column value of a Debezium event to readable JSON: for example, a decimal in base64
//! to a number, and a count of days to a date.

use std::borrow::Cow;

use jetsink_base::json::{self, Members};

use super::schema::{ConnectLogicalType, ConnectSchema};
use super::{ColumnValueError, decimal, members};
use crate::transform::decode::time::{NANOS_PER_SECOND, fraction, rfc3339};

const SECONDS_PER_DAY: i64 = 86_400;

/// The number that Debezium sends for PostgreSQL's timestamp `infinity`, in every unit.
const INFINITY: i64 = 9_223_372_036_825_200_000;
const NEGATIVE_INFINITY: i64 = -9_223_372_036_832_400_000;

/// The number that Debezium sends for the date `infinity`. It is negative because of an overflow.
const INFINITE_DATE: i64 = -2_147_472_692;
const NEGATIVE_INFINITE_DATE: i64 = -2_147_472_691;

/// Converts a JSON value according to its schema. `limit` is the most bytes of a converted array.
pub(super) fn convert<'a>(
    json: &'a str,
    schema: &ConnectSchema,
    limit: usize,
) -> Result<Cow<'a, str>, ColumnValueError> {
    if json == "null" {
        return Ok(json.into());
    }
    let string = || json::string(json).ok_or(ColumnValueError::Type);
    let integer = || json.parse::<i64>().map_err(|_| ColumnValueError::Type);
    let converted = match schema.logical_type() {
        ConnectLogicalType::AsWritten => return Ok(json.into()),
        // The converter's `decimal.format=NUMERIC`.
        ConnectLogicalType::Decimal(_) if json.parse::<f64>().is_ok() => return Ok(json.into()),
        ConnectLogicalType::Decimal(scale) => {
            decimal::to_json(&string()?, scale.ok_or(ColumnValueError::Type)?)?
        }
        ConnectLogicalType::VariableDecimal => variable_decimal(json)?,
        ConnectLogicalType::Json => {
            let text = string()?;
            let not_json = || ColumnValueError::NotJson(json::why_not_strict(text.as_bytes()));
            json::strict(text.as_bytes())
                .ok_or_else(not_json)?
                .to_owned()
        }
        ConnectLogicalType::Date => json::quoted(&date(integer()?)?),
        ConnectLogicalType::Timestamp(unit_nanos) => {
            json::quoted(&timestamp(integer()?, unit_nanos)?)
        }
        ConnectLogicalType::Duration(unit_nanos) => json::quoted(&duration(integer()?, unit_nanos)),
        ConnectLogicalType::WithZone => json::quoted(string()?.trim_end_matches('Z')),
        ConnectLogicalType::Array(items) => array(json, items, limit)?,
    };
    Ok(converted.into())
}

fn variable_decimal(json: &str) -> Result<String, ColumnValueError> {
    let [scale, value] = members(json, ["scale", "value"]);
    let scale = scale.and_then(|scale| scale.parse().ok());
    let (value, scale) = value
        .and_then(json::string)
        .zip(scale)
        .ok_or(ColumnValueError::Type)?;
    decimal::to_json(&value, scale)
}

fn array(json: &str, items: &ConnectSchema, limit: usize) -> Result<String, ColumnValueError> {
    if !json.starts_with('[') {
        return Err(ColumnValueError::Type);
    }
    let mut converted = String::from('[');
    for (index, item) in Members::of(json).enumerate() {
        if index > 0 {
            converted.push(',');
        }
        converted.push_str(&convert(item.value, items, limit)?);
        if converted.len() > limit {
            return Err(ColumnValueError::TooLarge);
        }
    }
    converted.push(']');
    Ok(converted)
}

fn date(days: i64) -> Result<String, ColumnValueError> {
    match days {
        INFINITE_DATE => return Ok("infinity".to_owned()),
        NEGATIVE_INFINITE_DATE => return Ok("-infinity".to_owned()),
        _ => {}
    }
    let midnight = rfc3339(days.saturating_mul(SECONDS_PER_DAY), 0_u32);
    let midnight = midnight.map_err(|_| ColumnValueError::TimeOutOfRange)?;
    Ok(midnight.trim_end_matches("T00:00:00Z").to_owned())
}

/// Formats `count` units since 1970 as RFC 3339. Debezium reads a timestamp without a zone as UTC,
/// so formatting in UTC restores the source's date and time.
fn timestamp(count: i64, unit_nanos: i128) -> Result<String, ColumnValueError> {
    match count {
        INFINITY | i64::MAX => Ok("infinity".to_owned()),
        NEGATIVE_INFINITY | i64::MIN => Ok("-infinity".to_owned()),
        _ => {
            let nanoseconds = i128::from(count) * unit_nanos;
            let second = i128::from(NANOS_PER_SECOND);
            let seconds = i64::try_from(nanoseconds.div_euclid(second)).unwrap_or(i64::MAX);
            rfc3339(seconds, nanoseconds.rem_euclid(second))
                .map_err(|_| ColumnValueError::TimeOutOfRange)
        }
    }
}

/// Formats `count` units as `HH:MM:SS`, which SQL reads both as a time of day and as an interval.
fn duration(count: i64, unit_nanos: i128) -> String {
    let sign = if count < 0 { "-" } else { "" };
    let nanoseconds = (i128::from(count) * unit_nanos).abs();
    let second = i128::from(NANOS_PER_SECOND);
    let seconds = nanoseconds / second;
    format!(
        "{sign}{:02}:{:02}:{:02}{}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        fraction(u32::try_from(nanoseconds % second).unwrap_or_default())
    )
}
