//! Parses times and dates, and formats them so that the database cannot misread them. A spelling
//! that jetsink does not know is passed on as `ColumnValue::Unchecked` if it leaves the
//! database nothing to guess, and is refused otherwise.
//!
//! Key columns (`is_key`) have exceptions. Earlier releases let the database interpret some
//! spellings, and a key must stay equal to the keys already stored, so that interpretation stays.

use jetsink_base::time::{EPOCH, Unit, WrittenTime};
use jetsink_base::value::ColumnOptions;
use jiff::civil::{DateTime, datetime};
use jiff::tz::Offset;

use super::cast::CastContext;
use super::notation::{has_two_offsets, needs_guess};
use super::number::{ExtraDigits, Number};
use super::{ColumnValue, ConversionError};

const SECONDS_PER_DAY: i128 = 86_400;

/// The range of times that a column holds, in UTC, and how its database parses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLimits {
    pub first: DateTime,
    pub last: DateTime,
    pub reader: TimeReader,
    /// The number of fractional digits to which the database rounds. `None` if it truncates.
    pub rounds_to: Option<u32>,
}

/// How the database reads the text of a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeReader {
    /// The database does not interpret the time. It gets one fixed spelling, which sorts correctly
    /// as text.
    None,
    /// The database reads many spellings, and refuses what it cannot store (PostgreSQL).
    Strict,
    /// As `Strict`, but the column ignores the offset.
    StrictWithoutOffset,
    /// The database guesses what a text means, and can store another time for one that is out of
    /// range (ClickHouse).
    Guessing {
        /// Whether it reads the fraction of a second before 1970 correctly.
        early_fractions: bool,
    },
}

impl TimeReader {
    const fn guesses(self) -> bool {
        matches!(self, Self::Guessing { .. })
    }
}

impl TimeLimits {
    /// The years 1 to 9999, stored as text.
    pub const AS_TEXT: Self = Self {
        first: datetime(1, 1, 1, 0, 0, 0, 0),
        last: DateTime::MAX,
        reader: TimeReader::None,
        rounds_to: None,
    };

    /// Cuts a fraction that the database would round up to the next second, and so perhaps to the
    /// next year.
    fn without_carry(&self, time: DateTime) -> DateTime {
        const MICROSECONDS: i32 = 1_000_000;
        let Some(digits) = self.rounds_to else {
            return time;
        };
        let step = 10_i32.pow(6_u32.saturating_sub(digits));
        let rounded = (time.subsec_nanosecond() + 500) / 1000;
        if rounded + step / 2 < MICROSECONDS {
            return time;
        }
        let last = time.with().subsec_nanosecond((MICROSECONDS - step) * 1000);
        last.build().unwrap_or(time)
    }

    fn check(&self, time: DateTime) -> Result<DateTime, ConversionError> {
        if (self.first..=self.last).contains(&time) {
            Ok(time)
        } else {
            Err(ConversionError::TimeOutOfRange)
        }
    }
}

/// Converts a value for a timestamp column. `is_json` says that the value is JSON other than a
/// string.
pub(super) fn timestamp<'a>(
    text: &'a str,
    is_json: bool,
    limits: &TimeLimits,
    cast: &CastContext<'_>,
) -> Result<ColumnValue<'a>, ConversionError> {
    if cast.is_key && is_leap_second_for_database(text, limits.reader, cast.options) {
        return Ok(ColumnValue::Text(text.into()));
    }
    let Some(mut time) = parse(text, is_json, limits.reader.guesses(), limits, cast)? else {
        if has_misread_zone(text, limits.reader) {
            return Err(ConversionError::NotTime);
        }
        return unknown_spelling(text, limits, cast.options);
    };
    if !cast.is_key {
        time.local = limits.without_carry(time.local);
    }
    format_unambiguously(time, limits).map(|text| ColumnValue::Text(text.into()))
}

/// Formats the time as RFC 3339 in UTC. A time without an offset gets none if the database applies
/// a time zone itself.
fn format_unambiguously(time: WrittenTime, limits: &TimeLimits) -> Result<String, ConversionError> {
    let Some(utc) = time.utc().filter(|utc| limits.check(*utc).is_ok()) else {
        // With an offset, .NET's smallest and largest time leave the years 1 to 9999.
        if limits.reader != TimeReader::Strict {
            return Err(ConversionError::TimeOutOfRange);
        }
        let offset = time.offset.ok_or(ConversionError::TimeOutOfRange)?;
        return Ok(format!("{}{offset}", limits.check(time.local)?));
    };
    let zone = if time.offset.is_some() { "Z" } else { "" };
    match limits.reader {
        TimeReader::None => Ok(format!("{utc:.6}Z")),
        TimeReader::Guessing {
            early_fractions: false,
        } if utc < EPOCH && utc.subsec_nanosecond() != 0 => Err(ConversionError::EarlyFraction),
        TimeReader::Strict | TimeReader::StrictWithoutOffset | TimeReader::Guessing { .. } => {
            Ok(format!("{utc}{zone}"))
        }
    }
}

/// Returns whether the text is a leap second that PostgreSQL must parse itself. Stored keys have
/// the following second, whereas jetsink would read the preceding second.
fn is_leap_second_for_database(text: &str, reader: TimeReader, options: &ColumnOptions) -> bool {
    let keeps_offset = |time: WrittenTime| {
        let is_utc = time.offset.is_none_or(|offset| offset == Offset::UTC);
        reader == TimeReader::Strict || (reader == TimeReader::StrictWithoutOffset && is_utc)
    };
    let misses_format = |format| WrittenTime::with_format(text, format).is_none();
    (text.get(16..19) == Some(":60") || text.get(11..15) == Some("5960"))
        && !text.ends_with(']')
        && options.time_format().is_none_or(misses_format)
        && WrittenTime::standard(text).is_some_and(keeps_offset)
}

/// Converts a value for a date column. A timestamp gives the date as written, without a shift to
/// UTC.
pub(super) fn date<'a>(
    text: &'a str,
    is_json: bool,
    limits: &TimeLimits,
    cast: &CastContext<'_>,
) -> Result<ColumnValue<'a>, ConversionError> {
    match parse(text, is_json, false, limits, cast)? {
        Some(time) => {
            let day = limits.check(time.local.start_of_day())?;
            let must_be_exact =
                cast.extra_digits == ExtraDigits::Refused && cast.options.data_type.is_none();
            if must_be_exact && time.local != time.local.start_of_day() {
                return Err(ConversionError::LostTimeOfDay);
            }
            Ok(ColumnValue::Text(day.date().to_string().into()))
        }
        None => unknown_spelling(text, limits, cast.options),
    }
}

/// Parses a time by the column's format, as a well-known text, or as a number since 1970. With
/// `guesses_unit`, the length of a number implies its unit. Returns `None` for an unknown spelling.
fn parse(
    text: &str,
    is_json: bool,
    guesses_unit: bool,
    limits: &TimeLimits,
    cast: &CastContext<'_>,
) -> Result<Option<WrittenTime>, ConversionError> {
    let options = cast.options;
    if let Some(format) = options.time_format()
        && let Some(mut time) = WrittenTime::with_format(text, format)
    {
        if time.offset.is_none() && !cast.is_key && names_utc(format) {
            time.offset = Some(Offset::UTC);
        }
        return Ok(Some(time));
    }
    let Some(number) = Number::parse(text) else {
        // A database would pick the digits out of an array such as `[2026, 1]`.
        if is_json {
            return WrittenTime::of_php(text)
                .map(Some)
                .ok_or(ConversionError::NotTime);
        }
        let time = WrittenTime::standard(text).or_else(|| with_separate_zone(text));
        // ClickHouse has its own reading of some printed times. It adds up Go's `-0300 -03`.
        if options.time_format().is_some() || (cast.is_key && limits.reader.guesses()) {
            return Ok(time);
        }
        return Ok(time.or_else(|| WrittenTime::printed(text)));
    };
    let unit = match options.unit {
        None if guesses_unit => number.plain_digits().and_then(unit_by_length),
        configured => configured,
    };
    if let Some(unit) = unit {
        let time = nanoseconds(&number, unit).and_then(WrittenTime::since_1970);
        return time.map(Some).ok_or(ConversionError::TimeOutOfRange);
    }
    let compact = match text.len() {
        8 if !is_json => WrittenTime::with_format(text, "%Y%m%d"),
        14 if !is_json => WrittenTime::with_format(text, "%Y%m%d%H%M%S"),
        _ => None,
    };
    compact.map(Some).ok_or(ConversionError::NoUnitOfUnixTime)
}

/// Returns whether the format has UTC as plain text, as `%H:%M:%SZ` does.
fn names_utc(format: &str) -> bool {
    let directives = format.split('%').skip(1);
    let literals = directives.filter_map(|part| Some(part.split_once(char::is_alphabetic)?.1));
    literals
        // `GMT +0100` is another zone.
        .filter(|literal| !literal.contains(|character| matches!(character, '1'..='9')))
        .flat_map(|literal| literal.split([' ', '(', ')', '[', ']']))
        .map(|word| word.trim_start_matches(['.', ':', '0']))
        .any(|word| matches!(word, "Z" | "UTC" | "GMT" | "+00" | "+0000" | "+00:00"))
}

/// Returns the unit in which ClickHouse reads a number with so many digits.
fn unit_by_length(digits: usize) -> Option<Unit> {
    match digits {
        12 | 15 | 18 => None,
        _ => Unit::by_digits(digits),
    }
}

/// Converts a number of this unit to nanoseconds, and rounds as PostgreSQL does. Returns `None` if
/// the result is too large.
pub(super) fn nanoseconds(number: &Number<'_>, unit: Unit) -> Option<i128> {
    let (places, factor) = match unit {
        Unit::Days => (9, SECONDS_PER_DAY),
        Unit::S => (9, 1),
        Unit::Ms => (6, 1),
        Unit::Us => (3, 1),
        Unit::Ns => (0, 1),
    };
    let shifted = number.shifted(places).ok()?.integer.parse::<i128>().ok()?;
    shifted.checked_mul(factor)
}

/// Parses a time whose zone follows a space: `2026-12-26 10:00:00 UTC` or `… +0200`.
fn with_separate_zone(text: &str) -> Option<WrittenTime> {
    let (time, zone) = text.rsplit_once(' ')?;
    let offset = if matches!(zone, "UTC" | "GMT") {
        "Z"
    } else {
        zone
    };
    let time = WrittenTime::standard(&format!("{time}{offset}"))?;
    offset.starts_with(['Z', '+', '-']).then_some(time)
}

/// Leaves a spelling such as `infinity` or `2026-12-26 10:00 Europe/Berlin` to a database that can
/// be trusted with it.
fn unknown_spelling<'a>(
    text: &'a str,
    limits: &TimeLimits,
    options: &ColumnOptions,
) -> Result<ColumnValue<'a>, ConversionError> {
    // The database could swap day and month of a text that misses the format by a little.
    if options.time_format().is_some() {
        return Err(ConversionError::NotInFormat);
    }
    // Only a key of ClickHouse comes here in a notation that jetsink reads.
    let is_guess = if WrittenTime::printed(text).is_some() {
        has_two_offsets(text)
    } else {
        needs_guess(text)
    };
    if is_guess {
        return Err(ConversionError::GuessedTime);
    }
    let is_safe = match limits.reader {
        TimeReader::None => false,
        // PostgreSQL would read the digits of `1798240615 UTC` as year, month and day.
        TimeReader::Strict | TimeReader::StrictWithoutOffset => digit_groups(text).count() != 1,
        TimeReader::Guessing { .. } => has_year_within(text, limits) && !is_impossible_date(text),
    };
    if is_safe {
        Ok(ColumnValue::Unchecked(text.into()))
    } else {
        Err(ConversionError::NotTime)
    }
}

/// Returns whether PostgreSQL would take another point in time from a spelling that jetsink does
/// not know. It reads `GMT+2` as two hours behind UTC, and a column without a zone ignores every
/// zone.
fn has_misread_zone(text: &str, reader: TimeReader) -> bool {
    let Some((_, time)) = text.split_once(':') else {
        return false;
    };
    let zone = time
        .trim_start_matches(|character: char| {
            character.is_ascii_digit() || ":.".contains(character)
        })
        .to_ascii_uppercase();
    let offset = zone.find(['+', '-']).map(|start| zone.split_at(start));
    let is_nonzero = |(_, offset): &(&str, &str)| {
        let offset = offset.split_whitespace().next().unwrap_or_default();
        offset.contains(|digit| ('1'..='9').contains(&digit))
    };
    let offset = offset.filter(is_nonzero);
    match reader {
        TimeReader::Strict => {
            offset.is_some_and(|(name, _)| name.ends_with("GMT") || name.ends_with("UTC"))
        }
        TimeReader::StrictWithoutOffset => {
            let mut words = zone.split(|character: char| !character.is_ascii_alphabetic());
            offset.is_some()
                || words.any(|word| {
                    !matches!(
                        word,
                        "" | "AM" | "PM" | "AD" | "BC" | "Z" | "UT" | "UTC" | "GMT"
                    )
                })
        }
        TimeReader::None | TimeReader::Guessing { .. } => false,
    }
}

fn digit_groups(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_digit())
        .filter(|digits| !digits.is_empty())
}

/// Returns whether the text has a day and a year, and the column holds all of that year.
fn has_year_within(text: &str, limits: &TimeLimits) -> bool {
    let has_day = digit_groups(text).any(|digits| digits.len() <= 2);
    let year = digit_groups(text)
        .find(|digits| digits.len() == 4)
        .and_then(|year| year.parse::<i16>().ok());
    has_day && year.is_some_and(|year| (limits.first.year()..limits.last.year()).contains(&year))
}

/// Returns whether the text begins like RFC 3339 with a day or an hour that does not exist.
fn is_impossible_date(text: &str) -> bool {
    let has_shape = |start: &str, shape: &str| {
        let mut pairs = start.bytes().zip(shape.bytes());
        pairs.all(|(character, wanted)| match wanted {
            b'0' => character.is_ascii_digit(),
            b'T' => matches!(character, b'T' | b't' | b' '),
            wanted => character == wanted,
        })
    };
    ["0000-00-00", "0000-00-00T00:00:00"].iter().any(|shape| {
        text.get(..shape.len())
            .is_some_and(|start| has_shape(start, shape) && WrittenTime::standard(start).is_none())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_that_postgresql_would_misread_or_ignore_is_recognized() {
        for (reader, text, is_misread) in [
            (TimeReader::Strict, "12/26/2026 10:00 +0200", false),
            (TimeReader::Strict, "12/26/2026 10:00 GMT+0200", true),
            (TimeReader::Strict, "12/26/2026 10:00 GMT+0000", false),
            (
                TimeReader::StrictWithoutOffset,
                "12/26/2026 10:00 +0200",
                true,
            ),
            (
                TimeReader::StrictWithoutOffset,
                "26 Dec 2026 10:00 CET",
                true,
            ),
            (
                TimeReader::StrictWithoutOffset,
                "12/26/2026 10:00 PM GMT",
                false,
            ),
        ] {
            assert_eq!(has_misread_zone(text, reader), is_misread, "{text}");
        }
    }
}
