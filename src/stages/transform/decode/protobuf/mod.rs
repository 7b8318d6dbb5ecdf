//! Protobuf to JSON.
//!
//! prost-reflect supplies the descriptors, but its `DynamicMessage` is not used. That builds the
//! whole message before any limit applies, follows an `Any` in an `Any` to any depth, truncates
//! integers, and writes maps in a random order, so that a redelivered message would differ.

mod columns;
mod converter;
mod index;
mod paths;
mod scalar;
mod schema;
mod sources;
mod well_known;
mod wire;

use std::fmt;

use jetsink_base::text::counted;
use jetsink_message::proposal::declared::Declared;
use jetsink_message::record::{PathStep, ValueType};
use prost_reflect::MessageDescriptor;

use self::converter::ProtobufConverter;
pub use self::paths::NotInSchema;
pub(crate) use self::schema::SchemaError;
use super::error::DecodeFailure;
use super::{Decoded, ProtobufSettings};

/// The Protobuf message type with which a rule decodes its payloads.
#[derive(Clone)]
pub(crate) struct MessageType(MessageDescriptor);

impl MessageType {
    pub(super) fn load(settings: &ProtobufSettings) -> Result<Self, SchemaError> {
        schema::load(settings).map(Self)
    }

    /// The type of the value at a path into the JSON.
    pub(crate) fn type_at(&self, steps: &[PathStep]) -> Result<ValueType, NotInSchema> {
        paths::type_at(&self.0, steps)
    }

    /// Returns the column type of the value at a path, with its fields up to `depth` levels deep.
    /// Returns `None` if the schema does not describe that value.
    pub(crate) fn declared_at(&self, steps: &[PathStep], depth: usize) -> Option<Declared> {
        let node = paths::node_at(&self.0, steps).ok()??;
        Some(columns::declared(&node, depth))
    }

    pub(super) fn to_json(&self, input: &[u8], limit: usize) -> Result<Decoded, DecodeFailure> {
        ProtobufConverter::new(input, limit).convert(&self.0)
    }
}

/// Shows only the name: a schema can be long.
impl fmt::Debug for MessageType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.full_name())
    }
}

/// The fields of one body that the schema does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnknownFields {
    pub(crate) count: usize,
    /// The type of the message that has the first unknown field.
    pub(crate) message: String,
    /// The number of the first unknown field.
    pub(crate) number: u32,
}

impl fmt::Display for UnknownFields {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} that the schema does not have, the first with number {} in {}",
            counted(self.count, "field"),
            self.number,
            self.message
        )
    }
}
