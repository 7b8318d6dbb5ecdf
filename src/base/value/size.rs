//! Sizes as people write them: `8 MiB`, `64KiB`, `1.5 GB`, `10Mi`.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Units from large to small, with their length in bytes. The binary ones come first, so that [`format`] prefers them.
const UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
    ("B", 1),
];

/// A number of bytes as a setting: text such as `8 MiB` in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// The size of something in memory.
    #[must_use]
    pub fn of(bytes: usize) -> Self {
        Self(u64::try_from(bytes).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&format(self.0))
    }
}

/// Lets a `usize`, or an `Option` of one, be a size in the file: `#[serde(with = "ByteSize")]`.
impl ByteSize {
    /// Writes the size.
    ///
    /// # Errors
    /// The errors of the serializer.
    pub fn serialize<T: Copy + Into<Option<usize>>, S: Serializer>(
        bytes: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        Serialize::serialize(&(*bytes).into().map(Self::of), serializer)
    }

    /// Reads a size.
    ///
    /// # Errors
    /// The text is not a size.
    pub fn deserialize<'de, T: From<usize>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        let Self(bytes) = Deserialize::deserialize(deserializer)?;
        usize::try_from(bytes)
            .map(Into::into)
            .map_err(serde::de::Error::custom)
    }
}

/// The text is not a size, or the size is too large. The message does not quote the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it needs one number and a unit (B, KiB, MiB, GiB, TiB, kB, MB, GB, TB)")]
pub struct SizeError;

/// Reads a size such as `8 MiB` or `1.5 GiB`, rounded down to whole bytes. Spaces can stand before the unit. `mib` and the `Mi` of
/// Kubernetes are the same as `MiB`. `M` alone is refused: programs disagree about it. A number alone
/// means bytes.
///
/// # Errors
/// The text is not a size, or the size does not fit into 64 bits.
pub fn parse(text: &str) -> Result<u64, SizeError> {
    let text = text.trim();
    let end = text.find(|character: char| !character.is_ascii_digit() && character != '.');
    let (number, unit) = text.split_at(end.unwrap_or(text.len()));
    let unit = if unit.is_empty() {
        "B"
    } else {
        unit.trim_start()
    };
    let is_unit = |name: &str| {
        let short = name.strip_suffix('B').filter(|short| short.ends_with('i'));
        name.eq_ignore_ascii_case(unit)
            || short.is_some_and(|short| short.eq_ignore_ascii_case(unit))
    };
    let (_, length) = UNITS
        .iter()
        .find(|(name, _)| is_unit(name))
        .ok_or(SizeError)?;
    times(number, *length).ok_or(SizeError)
}

/// A decimal number times a unit, without the rounding of floats. There is no fraction of a byte.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if unit == 1 && !fraction.is_empty() {
        return None;
    }
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    u64::try_from(digits.checked_mul(unit.into())? / divisor).ok()
}

/// Writes a size so that [`parse`] reads it back, in the largest unit that divides it.
pub fn format(bytes: u64) -> String {
    let (unit, length) = UNITS
        .iter()
        .find(|(_, length)| bytes != 0 && bytes.is_multiple_of(*length))
        .unwrap_or(&("B", 1));
    format!("{} {unit}", bytes / length)
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format(self.0))
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse(&text).map(Self).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn sizes_are_read_exactly() {
        for (text, bytes) in [
            ("8 MiB", 8 << 20),
            ("64KiB", 64 << 10),
            ("64kib", 64 << 10),
            ("1 GB", 1_000_000_000),
            ("1.5 GiB", 3 << 29),
            ("4.35 MB", 4_350_000),
            ("1.1 KiB", 1126),
            ("8\u{a0}MiB", 8 << 20),
            ("10Mi", 10 << 20),
            ("0 B", 0),
            ("512 B", 512),
            ("18446744073709551615 B", u64::MAX),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn invalid_size_is_refused() {
        for text in [
            "",
            "1.5 B",
            "1.2.3 MiB",
            "1,5 MiB",
            ". MiB",
            "-1 B",
            "MiB",
            "8 M",
            "8 MiB 1 B",
            "18446744073709551616 B",
            "16777216 TiB",
        ] {
            assert_eq!(parse(text), Err(SizeError), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn parsing_is_total(text in any::<String>()) {
            if let Ok(bytes) = parse(&text) {
                prop_assert_eq!(parse(&format(bytes)), Ok(bytes));
            }
        }

        #[test]
        fn parsing_is_total_on_near_misses(text in "[0-9]{0,22} ?[kKMiGTB.]{0,4}") {
            if let Ok(bytes) = parse(&text) {
                prop_assert_eq!(parse(&format(bytes)), Ok(bytes));
            }
        }

        #[test]
        fn every_size_is_read_back(bytes in any::<u64>()) {
            prop_assert_eq!(parse(&format(bytes)), Ok(bytes));
        }
    }
}
