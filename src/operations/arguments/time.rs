//! Parses the times that users write in flags such as `--since` (docs/guides/one-line.md#times).

use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::value::duration::parse as parse_duration;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::ArgumentError;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const NANOSECONDS_PER_SECOND: i128 = 1_000_000_000;

/// A time, and whether its text names the same instant when the command is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrittenTime {
    /// Such as `2026-11-30 14:00`.
    Absolute(Timestamp),
    /// Such as `2h` or `yesterday`.
    Relative(Timestamp),
}

impl WrittenTime {
    pub fn parse(text: &str) -> Result<Self, ArgumentError> {
        Self::parse_at(text, SystemClock.now())
    }

    pub const fn timestamp(self) -> Timestamp {
        match self {
            Self::Absolute(time) | Self::Relative(time) => time,
        }
    }

    /// Parses a time. Ages and words such as `yesterday` are relative to `now`.
    fn parse_at(text: &str, now: Timestamp) -> Result<Self, ArgumentError> {
        let text = text.trim();
        if let Ok(time) = text.parse::<jiff::Timestamp>() {
            return from_nanoseconds(time.as_nanosecond()).map(Self::Absolute);
        }
        // Parse ages before lowercasing the text, so that `1M` (a month?) is not read as a minute.
        if let Ok(age) = parse_duration(text.strip_suffix(" ago").unwrap_or(text)) {
            return Ok(Self::Relative(before(now, age)));
        }
        if let Some(seconds) = text.strip_prefix('@') {
            let seconds: i64 = seconds.parse().map_err(|_| ArgumentError::NotATime)?;
            let nanoseconds = i128::from(seconds) * NANOSECONDS_PER_SECOND;
            return from_nanoseconds(nanoseconds).map(Self::Absolute);
        }
        let text = text.to_lowercase();
        let text = text.strip_suffix("utc").unwrap_or(&text).trim_end();
        let (day, time_of_day) = text.split_once(' ').unwrap_or((text, ""));
        let on_day_of = |time: Timestamp| {
            let day = time.strftime("%Y-%m-%d").unwrap_or_default();
            on_day(&day, time_of_day).map(Self::Relative)
        };
        match day {
            "now" if time_of_day.is_empty() => Ok(Self::Relative(now)),
            "today" => on_day_of(now),
            "yesterday" => on_day_of(before(now, DAY)),
            _ => on_day(day, time_of_day).map(Self::Absolute),
        }
    }
}

/// Parses a date, a time or an age. A time without an offset is in UTC, like every time that
/// jetsink prints.
pub fn parse_time(text: &str) -> Result<Timestamp, ArgumentError> {
    WrittenTime::parse(text).map(WrittenTime::timestamp)
}

/// Combines a lowercase date with `time_of_day`, which can be empty or end with an offset. If `day`
/// already includes a time, as in `2026-11-30t14:00`, `time_of_day` is only the offset.
fn on_day(day: &str, time_of_day: &str) -> Result<Timestamp, ArgumentError> {
    let time_of_day = time_of_day.replace(' ', "");
    let has_one_digit_hour = time_of_day.find(':') == Some(1);
    let text = if time_of_day.is_empty() {
        day.to_owned()
    } else if day.contains('t') {
        format!("{day}{time_of_day}")
    } else if has_one_digit_hour {
        format!("{day}t0{time_of_day}")
    } else {
        format!("{day}t{time_of_day}")
    };
    if let Ok(time) = text.parse::<jiff::Timestamp>() {
        return from_nanoseconds(time.as_nanosecond());
    }
    // The parser would ignore a time zone in brackets.
    if text.contains('[') {
        return Err(ArgumentError::NotATime);
    }
    let civil: DateTime = text.parse().map_err(|_| ArgumentError::NotATime)?;
    let time = Offset::UTC.to_timestamp(civil);
    let time = time.map_err(|_| ArgumentError::TimeOutOfRange)?;
    from_nanoseconds(time.as_nanosecond())
}

fn from_nanoseconds(nanoseconds: i128) -> Result<Timestamp, ArgumentError> {
    i64::try_from(nanoseconds)
        .map(Timestamp)
        .map_err(|_| ArgumentError::TimeOutOfRange)
}

fn before(time: Timestamp, age: Duration) -> Timestamp {
    let age = i64::try_from(age.as_nanos()).unwrap_or(i64::MAX);
    Timestamp(time.0.saturating_sub(age))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        Timestamp::from_rfc3339(text).unwrap()
    }

    fn parse(text: &str) -> Result<WrittenTime, ArgumentError> {
        WrittenTime::parse_at(text, at("2026-12-01T10:30:00Z"))
    }

    #[test]
    fn a_date_is_absolute_and_in_utc_unless_it_has_an_offset() {
        for (text, expected) in [
            ("2026-11-30T22:36:27.5Z", "2026-11-30T22:36:27.5Z"),
            ("2026-11-30", "2026-11-30T00:00:00Z"),
            (" 2026-11-30 14:00 ", "2026-11-30T14:00:00Z"),
            ("2026-11-30 9:05", "2026-11-30T09:05:00Z"),
            ("2026-11-30T14:00:05", "2026-11-30T14:00:05Z"),
            ("2026-11-30 14:00:05 UTC", "2026-11-30T14:00:05Z"),
            ("2026-11-30 14:00+02", "2026-11-30T12:00:00Z"),
            ("2026-11-30 14:00:00 -0500", "2026-11-30T19:00:00Z"),
            ("2026-11-30T14:00 +02:00", "2026-11-30T12:00:00Z"),
            (
                "2026-11-30 14:00:00.25 +0000 UTC",
                "2026-11-30T14:00:00.25Z",
            ),
            ("@1796078187", "2026-11-30T22:36:27Z"),
        ] {
            let expected = WrittenTime::Absolute(at(expected));
            assert_eq!(parse(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn ages_and_the_names_of_days_are_relative() {
        for (text, expected) in [
            ("2h", "2026-12-01T08:30:00Z"),
            ("90 minutes ago", "2026-12-01T09:00:00Z"),
            ("1w", "2026-11-24T10:30:00Z"),
            ("now", "2026-12-01T10:30:00Z"),
            ("Today", "2026-12-01T00:00:00Z"),
            ("yesterday", "2026-11-30T00:00:00Z"),
            ("yesterday 18:00", "2026-11-30T18:00:00Z"),
            ("today 8:00 +01:00", "2026-12-01T07:00:00Z"),
        ] {
            let expected = WrittenTime::Relative(at(expected));
            assert_eq!(parse(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_text_with_several_meanings_is_refused() {
        for text in [
            "",
            "30",
            "14:00",
            "1M",
            "1 month",
            "11/12/2026",
            "2026-02-30",
            "2026-11-30 14:00 CET",
            "2026-11-30 14:00 UTC+2",
            "2026-11-30 2:00 pm",
            "2026-11-30T14:00[Europe/Berlin]",
            "now 14:00",
            "1796078187",
        ] {
            let parsed = parse(text);
            assert!(matches!(parsed, Err(ArgumentError::NotATime)), "{text}");
        }
        for text in ["9000-01-01", "@1796078187000"] {
            let parsed = parse(text);
            assert!(
                matches!(parsed, Err(ArgumentError::TimeOutOfRange)),
                "{text}"
            );
        }
    }
}
