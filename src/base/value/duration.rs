//! Durations as people write them: `30s`, `500ms`, `1h30m`.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::{Spacing, SpanParser, SpanPrinter};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest duration. NATS sends durations as a signed 64-bit number of nanoseconds.
const MAX_DURATION: Duration = Duration::from_nanos(i64::MAX.unsigned_abs());

/// The word for a limit that never ends.
pub const NEVER: &str = "never";

/// A duration as a setting: text such as `1h30m` in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigDuration(pub Duration);

/// The text is not a duration, or the duration is too long. The message does not quote the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it needs a number and a unit (d, h, m, s, ms, us, ns)")]
pub struct DurationError;

/// Reads a duration such as `1h30m`. Spaces can separate the parts.
///
/// # Errors
/// The text is not a duration, or the duration does not fit into 64 bits of nanoseconds.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let span = SpanParser::new()
        .parse_span(text.trim())
        .map_err(|_| DurationError)?;
    let duration = span
        .to_duration(SpanRelativeTo::days_are_24_hours())
        .map_err(|_| DurationError)?;
    Duration::try_from(duration)
        .ok()
        .filter(|duration| *duration <= MAX_DURATION)
        .ok_or(DurationError)
}

/// Writes a duration so that [`parse`] reads it back.
pub fn format(duration: Duration) -> String {
    SpanPrinter::new()
        .spacing(Spacing::None)
        .unsigned_duration_to_string(&duration.min(MAX_DURATION))
}

impl Serialize for ConfigDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format(self.0))
    }
}

impl<'de> Deserialize<'de> for ConfigDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse(&text).map(Self).map_err(serde::de::Error::custom)
    }
}

/// Lets a `Duration`, or an `Option` of one, be text in the file: `#[serde(with = "ConfigDuration")]`.
impl ConfigDuration {
    /// Writes the duration.
    ///
    /// # Errors
    /// The errors of the serializer.
    pub fn serialize<T: Copy + Into<Option<Duration>>, S: Serializer>(
        duration: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        Serialize::serialize(&(*duration).into().map(Self), serializer)
    }

    /// Reads a duration.
    ///
    /// # Errors
    /// The text is not a duration.
    pub fn deserialize<'de, T: From<Duration>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        let Self(duration) = Deserialize::deserialize(deserializer)?;
        Ok(duration.into())
    }

    /// Reads a list of durations.
    ///
    /// # Errors
    /// A text is not a duration.
    pub fn several<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Duration>, D::Error> {
        let spans: Vec<Self> = Deserialize::deserialize(deserializer)?;
        Ok(spans.into_iter().map(Into::into).collect())
    }
}

impl From<ConfigDuration> for Duration {
    fn from(span: ConfigDuration) -> Self {
        span.0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn durations_are_read_exactly() {
        for (text, millis) in [
            ("30s", 30_000),
            ("500ms", 500),
            ("1h30m", 5_400_000),
            ("1h 30m", 5_400_000),
            ("2 d", 172_800_000),
            (" 1s ", 1_000),
            ("0s", 0),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse("1us1ns"), Ok(Duration::from_nanos(1_001)));
    }

    #[test]
    fn invalid_duration_is_refused() {
        for text in [
            "",
            "  ",
            "30",
            "1h30",
            "-1s",
            "s",
            "5m1h",
            "1s1s",
            "99999999999999999999s",
            "106752d",
            "1 month",
        ] {
            assert_eq!(parse(text), Err(DurationError), "{text:?}");
        }
    }

    #[test]
    fn durations_are_written_with_the_largest_units() {
        assert_eq!(format(Duration::from_secs(5400)), "1h30m");
        assert_eq!(format(Duration::from_millis(1_500)), "1s500ms");
        assert_eq!(format(Duration::ZERO), "0s");
    }

    proptest! {
        #[test]
        fn parsing_is_total(text in any::<String>()) {
            if let Ok(duration) = parse(&text) {
                prop_assert_eq!(parse(&format(duration)), Ok(duration));
            }
        }

        #[test]
        fn parsing_is_total_on_near_misses(text in "[0-9 dhmsun.]{0,24}") {
            if let Ok(duration) = parse(&text) {
                prop_assert_eq!(parse(&format(duration)), Ok(duration));
            }
        }

        #[test]
        fn every_duration_is_read_back(nanoseconds in 0..=i64::MAX.unsigned_abs()) {
            let duration = Duration::from_nanos(nanoseconds);
            prop_assert_eq!(parse(&format(duration)), Ok(duration));
        }
    }
}
