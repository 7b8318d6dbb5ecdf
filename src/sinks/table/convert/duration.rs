//! Lengths of time, and times of day. The database reads their texts, but can misread a number:
//! MySQL takes 3600 for 00:36:00, and PostgreSQL takes microseconds for seconds.

use jetsink_base::time::{NANOSECONDS, Unit};

use super::number::Number;
use super::time::nanoseconds;
use super::{ColumnValue, ConversionError};
use crate::column_type::DurationKind;

const HOUR: i128 = 3600 * NANOSECONDS;
/// 838:59:59, the limit of MySQL.
const MAX_SIGNED_TIME: i128 = 839 * HOUR - NANOSECONDS;
/// The limit for an interval that is a number without a unit. PostgreSQL reads such a number as
/// seconds, and tables rely on that. From about three years on, a smaller unit is more likely.
const MAX_PLAIN_INTERVAL: i128 = 100_000_000 * NANOSECONDS;
/// The length of `093000`, a time of day in the basic format of ISO 8601.
const BASIC_FORMAT_DIGITS: usize = 6;

/// Converts a value for an interval or a time of day. Text passes unchanged, and a number needs a
/// `unit` unless it has only one reading. `is_json` says that the value is JSON other than a
/// string.
pub(super) fn duration(
    text: &str,
    is_json: bool,
    kind: DurationKind,
    unit: Option<Unit>,
) -> Result<ColumnValue<'_>, ConversionError> {
    let as_written = Ok(ColumnValue::Text(text.into()));
    let Some(number) = Number::parse(text) else {
        // A database would pick the digits out of an array such as `[9, 30]`.
        return if is_json {
            Err(ConversionError::NotDuration)
        } else {
            as_written
        };
    };
    let Some(unit) = unit else {
        let is_unambiguous = match kind {
            DurationKind::Interval => nanoseconds(&number, Unit::S)
                .is_some_and(|length| length.saturating_abs() < MAX_PLAIN_INTERVAL),
            DurationKind::IntervalOfUnit => true,
            DurationKind::TimeOfDay | DurationKind::SignedTime => {
                !is_json && number.plain_digits() == Some(BASIC_FORMAT_DIGITS)
            }
        };
        return match text {
            _ if is_unambiguous => as_written,
            "0" => Ok(ColumnValue::Text(clock_text(0).into())),
            _ => Err(ConversionError::NoUnit),
        };
    };
    let range = match kind {
        DurationKind::Interval | DurationKind::IntervalOfUnit => i128::MIN..=i128::MAX,
        DurationKind::TimeOfDay => 0..=24 * HOUR,
        DurationKind::SignedTime => -MAX_SIGNED_TIME..=MAX_SIGNED_TIME,
    };
    let length = nanoseconds(&number, unit).filter(|length| range.contains(length));
    let length = length.ok_or(ConversionError::DurationOutOfRange)?;
    Ok(ColumnValue::Text(clock_text(length).into()))
}

/// Formats a duration like `-100:30:00.250000`. All databases read this spelling, and none stores
/// more digits.
fn clock_text(nanoseconds: i128) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let microseconds = nanoseconds.unsigned_abs() / 1000;
    let seconds = microseconds / 1_000_000;
    format!(
        "{sign}{:02}:{:02}:{:02}.{:06}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        microseconds % 1_000_000
    )
}

#[cfg(test)]
mod tests {
    use super::DurationKind::{Interval, IntervalOfUnit, SignedTime, TimeOfDay};
    use super::*;

    #[test]
    fn a_number_needs_a_unit_and_must_fit() {
        let too_long = Err(ConversionError::DurationOutOfRange);
        for (json, kind, unit, expected) in [
            ("900000000", Interval, None, Err(ConversionError::NoUnit)),
            ("\"3600\"", SignedTime, None, Err(ConversionError::NoUnit)),
            ("120000", TimeOfDay, None, Err(ConversionError::NoUnit)),
            ("[9,30]", TimeOfDay, None, Err(ConversionError::NotDuration)),
            ("0", TimeOfDay, None, Ok("00:00:00.000000")),
            ("2592000", Interval, None, Ok("2592000")),
            ("3", IntervalOfUnit, None, Ok("3")),
            ("\"093000\"", TimeOfDay, None, Ok("093000")),
            ("\"1 day\"", Interval, Some(Unit::S), Ok("1 day")),
            ("900000000", Interval, Some(Unit::Us), Ok("00:15:00.000000")),
            ("40", Interval, Some(Unit::Days), Ok("960:00:00.000000")),
            ("-0.25", SignedTime, Some(Unit::S), Ok("-00:00:00.250000")),
            ("3020399", SignedTime, Some(Unit::S), Ok("838:59:59.000000")),
            ("3020400", SignedTime, Some(Unit::S), too_long),
            ("-1", TimeOfDay, Some(Unit::Ms), too_long),
            ("1e60", Interval, Some(Unit::S), too_long),
        ] {
            let text = json.trim_matches('"');
            let expected = expected.map(|text| ColumnValue::Text(text.into()));
            assert_eq!(duration(text, text == json, kind, unit), expected, "{json}");
        }
    }
}
