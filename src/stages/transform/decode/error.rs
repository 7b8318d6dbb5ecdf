//! The errors of decoding a payload. A [`DecodeCause`] says what is wrong, a [`DecodeFailure`] adds
//! the position, and a [`DecodeError`] adds the encoding. No error quotes a value of the payload.

use std::fmt;

use jetsink_base::json::{self, MAX_DEPTH};
use jetsink_base::position::Position;

use super::Encoding;
use super::debezium::EventError;

/// Completes "the payload looks like …" for a payload that begins with a zero byte and a four-byte
/// schema id. Ids are far below 2²⁴, so the second byte is zero too.
const SCHEMA_REGISTRY: &str = "one with the header of a schema registry, which jetsink does not \
    read; publish it with a serializer that uses no registry";

/// Why a body cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("{encoding}: the decoded payload is larger than transform.max_decoded_bytes ({limit})")]
    TooLarge { encoding: Encoding, limit: usize },
    #[error("{encoding}: the payload is empty")]
    Empty { encoding: Encoding },
    #[error("{encoding}: {failure}")]
    Invalid {
        encoding: Encoding,
        failure: DecodeFailure,
    },
    /// The usual mistake: `decode` does not name what the producer sends.
    #[error("{encoding}: {failure}; the payload looks like {actual}")]
    OtherEncoding {
        encoding: Encoding,
        failure: DecodeFailure,
        actual: &'static str,
    },
    #[error("debezium: {0}")]
    Event(EventError),
}

impl DecodeError {
    /// The error for a field of a Debezium event that has the placeholder instead of its value.
    pub(crate) fn unavailable(field: &str) -> Self {
        Self::Event(EventError::unavailable(field))
    }

    /// Where decoding stopped, in the input of the step that failed.
    pub(crate) const fn position(&self) -> Option<Position> {
        match self {
            Self::Invalid { failure, .. } | Self::OtherEncoding { failure, .. } => {
                Some(Position::Byte(failure.offset))
            }
            Self::TooLarge { .. } | Self::Empty { .. } | Self::Event(_) => None,
        }
    }

    /// Creates the error for a failed step. If the first bytes of `input` suggest another encoding,
    /// the error names that encoding.
    pub(super) fn new(
        encoding: Encoding,
        input: &[u8],
        limit: usize,
        failure: DecodeFailure,
    ) -> Self {
        if failure.cause == DecodeCause::TooLarge {
            return Self::TooLarge { encoding, limit };
        }
        let actual = match input {
            [] if encoding != Encoding::Protobuf => return Self::Empty { encoding },
            [0x1f, 0x8b, ..] if encoding != Encoding::Gzip => "gzip",
            [0x28, 0xb5, 0x2f, 0xfd, ..] if encoding != Encoding::Zstd => "zstd",
            [b'{' | b'[', ..] if json::strict(input).is_some() => "JSON",
            [0, 0, _, _, _, _, ..] => SCHEMA_REGISTRY,
            _ => return Self::Invalid { encoding, failure },
        };
        Self::OtherEncoding {
            encoding,
            failure,
            actual,
        }
    }
}

/// A cause and its position in the input of a step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DecodeFailure {
    pub(super) cause: DecodeCause,
    /// The number of bytes before the item.
    pub(super) offset: usize,
    /// The full name of a Protobuf field, from the schema.
    pub(super) field: Option<String>,
}

impl fmt::Display for DecodeFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} at offset {}", self.cause, self.offset)?;
        match &self.field {
            Some(field) => write!(formatter, " (field {field})"),
            None => Ok(()),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecodeCause {
    #[error("too much output")]
    TooLarge,
    #[error("more than {MAX_DEPTH} levels of nesting")]
    TooDeep,
    #[error("the payload ends inside the value")]
    Truncated,
    #[error("invalid encoding")]
    Malformed,
    #[error("trailing bytes after the value")]
    TrailingBytes,
    /// The text of the library, which is one of a fixed list.
    #[error("{0}")]
    Decompression(String),
    #[error("a string that is not UTF-8")]
    NotUtf8,
    #[error("JSON cannot express the NaN or infinity")]
    NotFinite,
    #[error("JSON cannot express the undefined or simple value")]
    SimpleValue,
    #[error("a number out of range")]
    OutOfRange,
    #[error("a time that is invalid or outside the years 1 to 9999")]
    InvalidTime,
    #[error("an invalid duration")]
    InvalidDuration,
    #[error("a map key that is neither a string nor an integer")]
    KeyType,
    #[error("a duplicate map key")]
    DuplicateKey,
    #[error("unsupported extension type {0}")]
    Extension(i8),
    #[error("unsupported tag {0}")]
    Tag(u64),
    #[error("invalid content of tag {0}")]
    TagContent(u64),
    #[error("a wire type that does not match the schema")]
    WireType,
    #[error("a required field is missing from the message")]
    MissingField,
    #[error("the schema lacks the type of the Any")]
    UnknownAnyType,
}

impl DecodeCause {
    pub(super) const fn at(self, offset: usize) -> DecodeFailure {
        DecodeFailure {
            cause: self,
            offset,
            field: None,
        }
    }
}
