//! The first step of a rule: decompresses a body, and converts MessagePack, CBOR or Protobuf to
//! JSON.
//!
//! No decoder builds a tree of values. Each writes its output as it reads, and stops at the size
//! limit, so a small message cannot take much memory. A value that JSON cannot express is an error.

mod cbor;
mod compression;
mod debezium;
mod error;
mod keys;
mod msgpack;
mod protobuf;
mod reader;
mod settings;
mod time;
mod writer;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;

use jetsink_base::text::counted;

pub(crate) use self::debezium::DebeziumEvent;
use self::debezium::EventError;
pub use self::debezium::{DebeziumKind, DebeziumOrigin, ReplicaEvents};
pub(crate) use self::error::DecodeError;
use self::error::DecodeFailure;
pub use self::protobuf::NotInSchema;
pub(crate) use self::protobuf::{MessageType, SchemaError, UnknownFields};
pub(crate) use self::settings::{DecodeSettings, Encoding, ProtobufSettings};

/// The steps of one rule's `decode`.
#[derive(Debug)]
pub(crate) struct PayloadDecoder {
    steps: Vec<DecodeStep>,
    /// The most bytes that a step may produce.
    limit: usize,
    /// The result of `steps` is a Debezium change event, which [`Self::event`] reads.
    has_events: bool,
}

#[derive(Debug)]
enum DecodeStep {
    Gzip,
    Zstd,
    Msgpack,
    Cbor,
    Protobuf(MessageType),
}

/// A body after the last step.
pub(crate) struct Decoded {
    /// Strict JSON, unless all steps only decompress.
    pub(crate) body: Vec<u8>,
    /// The Protobuf fields that `body` lacks because the schema does not have them.
    pub(crate) unknown_fields: Option<UnknownFields>,
}

impl Decoded {
    /// Shows the body, so it is for `jetsink explain` and not for the log.
    pub(crate) const fn display(&self) -> impl fmt::Display {
        DisplayDecoded(self)
    }
}

struct DisplayDecoded<'a>(&'a Decoded);

impl fmt::Display for DisplayDecoded<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match str::from_utf8(&self.0.body) {
            Ok(text) => formatter.write_str(text)?,
            Err(_) => formatter.write_str(&counted(self.0.body.len(), "byte"))?,
        }
        match &self.0.unknown_fields {
            Some(unknown) => write!(formatter, ", without {unknown}"),
            None => Ok(()),
        }
    }
}

impl PayloadDecoder {
    /// Reads the Protobuf schema, if a step needs one.
    pub(crate) fn open(settings: &DecodeSettings) -> Result<Self, SchemaError> {
        let mut steps = Vec::new();
        for encoding in &settings.encodings {
            steps.push(match encoding {
                Encoding::Gzip => DecodeStep::Gzip,
                Encoding::Zstd => DecodeStep::Zstd,
                Encoding::Msgpack => DecodeStep::Msgpack,
                Encoding::Cbor => DecodeStep::Cbor,
                Encoding::Protobuf => DecodeStep::Protobuf(MessageType::load(&settings.protobuf)?),
                Encoding::Debezium => continue,
            });
        }
        Ok(Self {
            steps,
            limit: settings.limit,
            has_events: settings.is_debezium(),
        })
    }

    /// The Protobuf type of the bodies, if they have one.
    pub(crate) fn into_message_type(mut self) -> Option<MessageType> {
        let DecodeStep::Protobuf(message) = self.steps.pop()? else {
            return None;
        };
        Some(message)
    }

    /// Decompresses and parses a Debezium event. Returns `None` if the rule has another format; the
    /// caller then uses [`decode`](Self::decode).
    pub(crate) fn event(
        &self,
        body: &[u8],
        accepted: ReplicaEvents,
    ) -> Result<Option<DebeziumEvent>, DecodeError> {
        if !self.has_events {
            return Ok(None);
        }
        // A tombstone is not compressed.
        let event = if self.steps.is_empty() || body.is_empty() {
            debezium::read(body, self.limit, accepted)
        } else {
            debezium::read(&self.decode(body)?.body, self.limit, accepted)
        };
        match event {
            Ok(event) => Ok(Some(event)),
            Err(EventError::TooLarge) => Err(DecodeError::TooLarge {
                encoding: Encoding::Debezium,
                limit: self.limit,
            }),
            Err(error) => Err(DecodeError::Event(error)),
        }
    }

    /// Runs the steps in order, each on the output of the previous step.
    pub(crate) fn decode(&self, body: &[u8]) -> Result<Decoded, DecodeError> {
        let mut body = Cow::Borrowed(body);
        let mut unknown_fields = None;
        for step in &self.steps {
            let decoded = step
                .decode(&body, self.limit)
                .map_err(|failure| DecodeError::new(step.encoding(), &body, self.limit, failure))?;
            body = Cow::Owned(decoded.body);
            unknown_fields = decoded.unknown_fields;
        }
        let mut body = body.into_owned();
        // The limits of a batch count the length of a body, not its capacity.
        body.shrink_to_fit();
        Ok(Decoded {
            body,
            unknown_fields,
        })
    }
}

/// The encodings, in their order.
impl fmt::Display for PayloadDecoder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for step in &self.steps {
            write!(formatter, "{separator}{}", step.encoding())?;
            separator = ", ";
        }
        if self.has_events {
            write!(formatter, "{separator}{}", Encoding::Debezium)?;
        }
        Ok(())
    }
}

impl DecodeStep {
    fn decode(&self, input: &[u8], limit: usize) -> Result<Decoded, DecodeFailure> {
        let body = match self {
            Self::Gzip => compression::gzip(input, limit)?,
            Self::Zstd => compression::zstd(input, limit)?,
            Self::Msgpack => msgpack::to_json(input, limit)?,
            Self::Cbor => cbor::to_json(input, limit)?,
            Self::Protobuf(message_type) => return message_type.to_json(input, limit),
        };
        Ok(Decoded {
            body,
            unknown_fields: None,
        })
    }

    const fn encoding(&self) -> Encoding {
        match self {
            Self::Gzip => Encoding::Gzip,
            Self::Zstd => Encoding::Zstd,
            Self::Msgpack => Encoding::Msgpack,
            Self::Cbor => Encoding::Cbor,
            Self::Protobuf(_) => Encoding::Protobuf,
        }
    }
}
