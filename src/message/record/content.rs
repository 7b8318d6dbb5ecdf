//! The parts of a message that a transform and encryption can replace.

use std::fmt;

use bytes::Bytes;

use super::Change;
use crate::envelope::{Envelope, Headers};

/// Other headers, another body, or both. A change is nothing else, so the subject and the identity
/// of a message always stay.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Content {
    /// `None`: they stay.
    pub headers: Option<Headers>,
    /// `None`: it stays.
    pub payload: Option<Bytes>,
    /// How many Protobuf fields the new body lacks because the schema does not have them.
    pub unknown_fields: usize,
    /// The new body is known to be strict JSON, so that it need not be parsed again.
    pub is_json: bool,
    /// The new body is the value of a rule's `payload` expression.
    pub is_computed: bool,
    /// The new body is an encrypted envelope.
    pub is_encrypted: bool,
    /// No transform had a part in the change.
    pub is_untransformed: bool,
    /// What the transform knows about the message as the change of a row.
    pub change: Option<Box<Change>>,
}

impl Content {
    /// No change yet, for a message that only encryption changes.
    pub fn untransformed() -> Self {
        Self {
            is_untransformed: true,
            ..Self::default()
        }
    }

    /// Exchanges these parts with those of the envelope. A second call undoes it.
    pub const fn swap(&mut self, envelope: &mut Envelope) {
        if let Some(headers) = &mut self.headers {
            std::mem::swap(headers, &mut envelope.headers);
        }
        if let Some(payload) = &mut self.payload {
            std::mem::swap(payload, &mut envelope.payload);
        }
    }
}

/// Shows no value.
impl fmt::Debug for Content {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Content")
            .field("headers", &self.headers)
            .field("payload_bytes", &self.payload.as_ref().map(Bytes::len))
            .finish()
    }
}
