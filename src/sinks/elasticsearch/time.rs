//! Converts the time of a field with `unit` or `format` to RFC 3339, which every `date` in a
//! mapping reads unless it names another format.

use jetsink_base::json;
use jetsink_base::time::{Unit, WrittenTime};
use jiff::Timestamp;
use jiff::tz::Offset;

/// The beginning of the year 1.
const FIRST_SECOND: i64 = -62_135_596_800;

/// Reads a JSON value in the format, as a number of the unit, or as RFC 3339. `None`: it is none of
/// these, or lies outside the years 1 to 9999.
pub(super) fn parse(value: &str, unit: Option<Unit>, format: Option<&str>) -> Option<Timestamp> {
    let content = json::string(value);
    let text = content.as_deref().unwrap_or(value);
    let instant = |time: WrittenTime| Offset::UTC.to_timestamp(time.utc()?).ok();
    format
        .and_then(|format| instant(WrittenTime::with_format(text, format)?))
        .or_else(|| instant(WrittenTime::counted(text, unit?)?))
        .or_else(|| text.parse().ok())
        .filter(|time| time.as_second() >= FIRST_SECOND)
}

#[cfg(test)]
mod tests {
    use jetsink_base::time::is_format;

    use super::*;

    #[test]
    fn a_number_counts_in_its_unit() {
        for (value, unit, expected) in [
            ("1798240615", Unit::S, Some("2026-12-25T23:16:55Z")),
            (
                "\"1798240615.25\"",
                Unit::S,
                Some("2026-12-25T23:16:55.25Z"),
            ),
            ("1.798240615E9", Unit::S, Some("2026-12-25T23:16:55Z")),
            (
                "1798240615000000001",
                Unit::Ns,
                Some("2026-12-25T23:16:55.000000001Z"),
            ),
            ("-1.5", Unit::Days, Some("1969-12-30T12:00:00Z")),
            (
                "\"2026-01-01T01:00:00+01:00\"",
                Unit::Ms,
                Some("2026-01-01T00:00:00Z"),
            ),
            ("1798240615000", Unit::S, None),
            ("-99999999999", Unit::S, None),
            ("1e999", Unit::S, None),
            ("\"\"", Unit::S, None),
            ("\".-5\"", Unit::S, None),
            ("[1]", Unit::S, None),
        ] {
            let time = parse(value, Some(unit), None).map(|time| time.to_string());
            assert_eq!(time.as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn a_text_follows_its_format() {
        let read = |value, format| parse(value, None, Some(format)).map(|time| time.to_string());
        let local = read("\"03.02.2026 10:00\"", "%d.%m.%Y %H:%M");
        assert_eq!(local.unwrap(), "2026-02-03T10:00:00Z");
        let zoned = read("\"03/Feb/2026:10:00:00 +0200\"", "%d/%b/%Y:%T %z");
        assert_eq!(zoned.unwrap(), "2026-02-03T08:00:00Z");
        assert_eq!(read("17", "%d.%m.%Y"), None);
        assert!(is_format("%Y%m%d") && !is_format("epoch_second") && !is_format("%H:%M"));
    }
}
