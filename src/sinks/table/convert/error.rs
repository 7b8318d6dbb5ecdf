//! Why a value does not fit its column.

use jetsink_disposition::Refusal;

/// The reason why a value does not fit its column. No error text quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ConversionError {
    #[error("the value is an empty string; to store NULL, set empty_is_null = true for the column")]
    Empty,
    #[error(
        "the value is not a number; for texts, give the column the type text in the configuration, and follow jetsink check --connect"
    )]
    NotNumber,
    #[error(
        "the number has a fraction; give the column the type decimal in the configuration, and follow jetsink check --connect"
    )]
    Fraction,
    #[error("the number is out of range; widen the column")]
    OutOfRange,
    #[error(
        "the number would lose its leading zeros; for codes, give the column the type text in the configuration, and follow jetsink check --connect; to drop the zeros, use int(…) or double(…) in from"
    )]
    Padded,
    #[error(
        "the number has more decimal places than the column; widen the column and its type in the configuration, or round in from"
    )]
    LostDecimals,
    #[error(
        "a float cannot hold all digits of the number; store it in a column for integers or text, or round it with double(…) in from"
    )]
    LostDigits,
    #[error("the database would drop digits of the number; give the parameter the type text")]
    TextThroughFloat,
    #[error("the text is too long; widen the column")]
    TooLong,
    #[error("the value is not true or false")]
    NotBoolean,
    #[error("the value is not a time, or is ambiguous; set format for the column")]
    NotTime,
    #[error(
        "the order of day and month, the century or the time zone would be a guess; set format for the column, or publish RFC 3339"
    )]
    GuessedTime,
    #[error("the value has a time of day, and the column only a date")]
    LostTimeOfDay,
    #[error("the value does not have the column's format")]
    NotInFormat,
    #[error(
        "the value is a number without a unit; set unit to s, ms, us, ns or days for the column"
    )]
    NoUnit,
    /// A dead letter outlives its run, so the text has the advice for a file and for a flag.
    #[error(
        "the value is a number without a unit; set unit to s, ms, us, ns or days, or in --column use timestamp_millis(…), or timestamp(…) for seconds"
    )]
    NoUnitOfUnixTime,
    #[error("the time is out of range; if it is a number, check the column's unit")]
    TimeOutOfRange,
    #[error("the value is not a time of day or a length of time")]
    NotDuration,
    #[error(
        "the time is out of range; check the column's unit, or give it the type timestamp if the number counts from 1970"
    )]
    DurationOutOfRange,
    #[error("this server misreads a fraction of a second before 1970")]
    EarlyFraction,
    #[error("the value does not have the declared type")]
    NotDeclaredType,
    #[error("the value is not a UUID")]
    NotUuid,
    #[error("the value is not base64")]
    NotBase64,
    #[error("the value is not UTF-8")]
    NotUtf8,
    #[error("the value has a NUL character, which the database cannot store in this type")]
    Nul,
    #[error("the value is not an array")]
    NotArray,
    #[error("the value is not an object")]
    NotObject,
    #[error("the value does not have the elements of the tuple")]
    NotTuple,
    #[error("an element is null")]
    NullElement,
    #[error("the array has an empty array in it")]
    EmptyDimension,
}

/// A value that its column does not take.
#[derive(Debug)]
pub(crate) struct UnfitValue {
    pub(crate) refusal: Refusal,
    /// The name and the type of the column, if a wider column would take the value.
    pub(crate) narrow_column: Option<String>,
}

impl ConversionError {
    /// Returns whether releases up to 0.10.0 stored such a value, with a change.
    pub(super) const fn was_once_stored(self) -> bool {
        matches!(
            self,
            Self::Padded | Self::LostDecimals | Self::LostDigits | Self::GuessedTime
        )
    }

    /// Returns whether the value is sound, and only too long or too precise for the column.
    pub(super) const fn needs_wider_column(self) -> bool {
        matches!(
            self,
            Self::Fraction
                | Self::OutOfRange
                | Self::Padded
                | Self::LostDecimals
                | Self::LostDigits
                | Self::LostTimeOfDay
                | Self::TextThroughFloat
                | Self::TooLong
        )
    }
}

impl From<Refusal> for UnfitValue {
    fn from(refusal: Refusal) -> Self {
        Self {
            refusal,
            narrow_column: None,
        }
    }
}
