//! The times that programming languages print by default.
//!
//! Nothing here guesses. A zone name such as `CST` means several offsets, and `12/03/2026` means two
//! days, so such texts are not read.

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::Offset;

use super::{Unit, WrittenTime};
use crate::json;

const MAX_BYTES: usize = 160;
const DATE_FORMATS: [&str; 8] = [
    "%Y-%m-%d", "%b %d %Y", "%d %b %Y", "%B %d %Y", "%d %B %Y", "%d-%b-%Y", "%Y/%m/%d", "%d.%m.%Y",
];
const CLOCK_FORMATS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%.f %p", "%I:%M %p"];

impl WrittenTime {
    /// A text such as `Thu Dec 03 2026 10:00:00 GMT+0100` or `2026-12-03 10:00:00 +0100 CET`.
    pub fn printed(text: &str) -> Option<Self> {
        // The parser would turn a leap second into the second before it.
        if text.len() > MAX_BYTES || text.contains(":60") {
            return None;
        }
        if let Some(rest) = text.strip_prefix("/Date(") {
            return Self::of_dotnet(rest.strip_suffix(")/")?);
        }
        // After the offset, JavaScript and Java name the zone, and Go adds its monotonic clock.
        let mut endings = [" (", "[", " m="].into_iter();
        match endings.find_map(|start| text.split_once(start)) {
            Some((time, _)) => Self::standard(time)
                .or_else(|| Self::of_words(time))
                .filter(|time| time.offset.is_some()),
            None => Self::of_words(text),
        }
    }

    /// The object that PHP's `json_encode` makes of a `DateTime`.
    pub fn of_php(object: &str) -> Option<Self> {
        let keys = ["date", "timezone_type", "timezone"];
        if object.len() > MAX_BYTES || json::fields(object)?.len() != keys.len() {
            return None;
        }
        json::field(object, "timezone_type")?;
        let text_of = |name| json::string(json::field(object, name)?);
        Some(Self {
            local: Self::standard(&text_of("date")?)?.local,
            offset: Some(offset_of(&text_of("timezone")?)?),
        })
    }

    /// Milliseconds since 1970, and perhaps the offset of the publisher: `1796288400000+0100`.
    fn of_dotnet(text: &str) -> Option<Self> {
        let (number, zone) = match text.rfind(['+', '-']) {
            Some(sign @ 1..) => text.split_at(sign),
            Some(0) | None => (text, "Z"),
        };
        let offset = offset_of(zone)?;
        let utc = Self::counted(number, Unit::Ms)?.local;
        Some(Self {
            local: utc.checked_add(offset.duration_since(Offset::UTC)).ok()?,
            offset: Some(offset),
        })
    }

    /// A date in one or three words. The time of day and its zone can stand before the year.
    fn of_words(text: &str) -> Option<Self> {
        let words = text.split_whitespace();
        let mut words = words.map(|word| word.trim_end_matches(',')).peekable();
        words.next_if(|word| is_weekday(word));
        let mut date = Vec::new();
        while let Some(word) = words.next_if(|word| !word.contains(':')) {
            date.push(word);
        }
        let mut clock = words.next().unwrap_or("00:00").to_owned();
        clock.extend(words.next_if(|word| matches!(*word, "AM" | "PM")));
        let offset = words.peek().and_then(|word| offset_of(word));
        let zone = words.next_if(|_| offset.is_some());
        if zone.is_some_and(|zone| zone.starts_with(['+', '-'])) {
            // Go repeats the zone as its abbreviation, which can be a number too.
            words.next_if(|word| is_abbreviation(word) || offset_of(word) == offset);
        }
        date.extend(words);
        let mut formats = CLOCK_FORMATS.into_iter();
        let clock = formats.find_map(|format| Time::strptime(format, &clock).ok())?;
        Some(Self {
            local: date_of(&date.join(" "))?.to_datetime(clock),
            offset,
        })
    }
}

fn date_of(text: &str) -> Option<Date> {
    let mut formats = DATE_FORMATS.into_iter();
    let date = formats.find_map(|format| Date::strptime(format, text).ok())?;
    // `%Y` also reads a year of two digits, whose century is unknown.
    let year = format!("{:04}", date.year());
    let mut numbers = text.split(|sign: char| !sign.is_ascii_digit());
    numbers.any(|number| number == year).then_some(date)
}

/// `Z`, `UTC`, `+01`, `+0100` or `GMT+01:00`.
fn offset_of(word: &str) -> Option<Offset> {
    if matches!(word, "Z" | "UTC" | "GMT") {
        return Some(Offset::UTC);
    }
    let number = word.trim_start_matches("GMT").trim_start_matches("UTC");
    let mut formats = ["%z", "%:::z"].into_iter();
    formats.find_map(|format| strtime::parse(format, number).ok()?.offset())
}

fn is_weekday(word: &str) -> bool {
    ["%a", "%A"]
        .iter()
        .any(|format| strtime::parse(format, word).is_ok())
}

/// `DST`, and shorter words such as `BC` and `PM`, would change the time.
fn is_abbreviation(word: &str) -> bool {
    (3..=5).contains(&word.len())
        && word.bytes().all(|sign| sign.is_ascii_alphabetic())
        && !word.eq_ignore_ascii_case("DST")
}
