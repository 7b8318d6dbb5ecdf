//! Reads a time that a publisher has written, for a template such as `{payload.at:%Y-%m-%d}`.

use jetsink_base::time::{Unit, WrittenTime};
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::{Offset, TimeZone};

/// The time in UTC, by a format of strftime. `None` if the text is no time.
pub(crate) fn reformat(text: &str, format: &str) -> Option<String> {
    let utc = since_1970(text)
        .or_else(|| WrittenTime::standard(text))?
        .utc()?;
    match utc.to_zoned(TimeZone::UTC) {
        Ok(zoned) => strtime::format(format, &zoned).ok(),
        // Producers send 9999-12-31 for "never", which is too late for a time with a zone.
        Err(_) => {
            let mut fields = BrokenDownTime::from(utc);
            fields.set_offset(Some(Offset::UTC));
            fields.to_string(format).ok()
        }
    }
}

/// A plain number, whose unit follows from its digits.
fn since_1970(text: &str) -> Option<WrittenTime> {
    if !text
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.')
    {
        return None;
    }
    let digits = text.find('.').unwrap_or(text.len());
    WrittenTime::counted(text, Unit::by_digits(digits)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_in_its_usual_spellings() {
        for (text, expected) in [
            ("2026-03-01T10:00:00Z", "2026-03-01 10:00:00.000"),
            ("2026-03-01 00:30:00.25+01:00", "2026-02-28 23:30:00.250"),
            ("2026-03-01T10:00:00", "2026-03-01 10:00:00.000"),
            ("2026-03-01", "2026-03-01 00:00:00.000"),
            ("20260301", "2026-03-01 00:00:00.000"),
            ("9999-12-31T23:59:59Z", "9999-12-31 23:59:59.000"),
            ("1772359200", "2026-03-01 10:00:00.000"),
            ("1772359200.5", "2026-03-01 10:00:00.500"),
            ("1772359200123", "2026-03-01 10:00:00.123"),
            ("1772359200123456", "2026-03-01 10:00:00.123"),
            ("1772359200123456789", "2026-03-01 10:00:00.123"),
            ("946684800000", "2000-01-01 00:00:00.000"),
        ] {
            let formatted = reformat(text, "%F %T%.3f");
            assert_eq!(formatted.as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn other_values_are_no_time() {
        for text in [
            "",
            "0",
            "-177235920",
            "17723592001",
            "1.7e9",
            "01.03.2026",
            "2026-02-30",
            "2026-03-01T10:00:00[Europe/Rome]",
        ] {
            assert_eq!(reformat(text, "%F"), None, "{text}");
        }
    }
}
