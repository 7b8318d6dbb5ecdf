//! Reads the times that publishers write: RFC 3339, a format of strftime, a number since 1970, or
//! what a programming language prints by default (`printed.rs`).
//!
//! No function knows the names of zones, which would need the time zone database. Each caller
//! decides which of the spellings it takes, and in which order.

mod printed;

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time, datetime};
use jiff::fmt::strtime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use serde::{Deserialize, Serialize};

pub const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
pub const NANOSECONDS: i128 = 1_000_000_000;
/// An `i128` has room for these digits and for the nanoseconds of a day.
const MAX_DIGITS: usize = 24;

/// The unit of a time since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    Days,
    S,
    Ms,
    Us,
    Ns,
}

impl Unit {
    /// The unit of a number with so many digits. That is unambiguous from March 1973 to 2286.
    pub const fn by_digits(digits: usize) -> Option<Self> {
        match digits {
            9 | 10 => Some(Self::S),
            12 | 13 => Some(Self::Ms),
            15 | 16 => Some(Self::Us),
            18 | 19 => Some(Self::Ns),
            _ => None,
        }
    }

    /// The name in a configuration.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Days => "days",
            Self::S => "s",
            Self::Ms => "ms",
            Self::Us => "us",
            Self::Ns => "ns",
        }
    }

    pub const fn nanoseconds(self) -> i128 {
        match self {
            Self::Days => 86_400 * NANOSECONDS,
            Self::S => NANOSECONDS,
            Self::Ms => 1_000_000,
            Self::Us => 1_000,
            Self::Ns => 1,
        }
    }
}

/// A time as a message has it.
#[derive(Clone, Copy, Debug)]
pub struct WrittenTime {
    pub local: DateTime,
    pub offset: Option<Offset>,
}

impl WrittenTime {
    /// RFC 3339, also with a space for the `T`, without an offset, or without a time of day.
    pub fn standard(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        if pieces.time_zone_annotation().is_some() && pieces.offset().is_none() {
            return None;
        }
        Some(Self {
            local: pieces
                .date()
                .to_datetime(pieces.time().unwrap_or(Time::MIN)),
            offset: pieces.to_numeric_offset(),
        })
    }

    pub fn with_format(text: &str, format: &str) -> Option<Self> {
        let fields = strtime::parse(format, text).ok()?;
        if fields.iana_time_zone().is_some() {
            return None;
        }
        let (local, offset) = match fields.timestamp() {
            Some(time) => (Offset::UTC.to_datetime(time), Some(Offset::UTC)),
            None => (fields.to_datetime().ok()?, fields.offset()),
        };
        Some(Self { local, offset })
    }

    pub fn since_1970(nanoseconds: i128) -> Option<Self> {
        let seconds = i64::try_from(nanoseconds / NANOSECONDS).ok()?;
        let rest = i32::try_from(nanoseconds % NANOSECONDS).ok()?;
        Some(Self {
            local: EPOCH.checked_add(SignedDuration::new(seconds, rest)).ok()?,
            offset: Some(Offset::UTC),
        })
    }

    /// A decimal number of the unit, without the digits beyond nanoseconds. This computes with
    /// integers, since a double cannot hold nanoseconds since 1970.
    pub fn counted(number: &str, unit: Unit) -> Option<Self> {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let places = fraction.len().min(MAX_DIGITS.saturating_sub(whole.len()));
        let digits: i128 = format!("{whole}{}", fraction.get(..places)?).parse().ok()?;
        let exponent: i32 = exponent.parse().ok()?;
        let exponent = exponent.checked_sub(i32::try_from(places).ok()?)?;
        let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
        let scaled = digits.checked_mul(unit.nanoseconds())?;
        Self::since_1970(if exponent < 0 {
            scaled / scale
        } else {
            scaled.checked_mul(scale)?
        })
    }

    /// A time without an offset is in UTC.
    pub fn utc(&self) -> Option<DateTime> {
        let offset = self.offset.unwrap_or(Offset::UTC);
        self.local
            .checked_sub(SignedDuration::from_secs(offset.seconds().into()))
            .ok()
    }
}

/// Whether a time that is written in this format can be read again.
pub fn is_format(format: &str) -> bool {
    let sample = jiff::Timestamp::constant(1_798_240_615, 0).to_zoned(TimeZone::UTC);
    let text = strtime::format(format, &sample);
    text.is_ok_and(|text| WrittenTime::with_format(&text, format).is_some())
}
