//! The names and numbers that tell one message from another.

use std::fmt;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;

/// The names of the stream and the durable. All deliveries of this process share them.
#[derive(Debug, PartialEq, Eq)]
pub struct SourceNames {
    /// The stream's name.
    pub stream: String,
    /// The durable consumer's name.
    pub consumer: String,
}

impl SourceNames {
    /// Both names, ready to be shared by every envelope.
    #[must_use]
    pub fn shared(stream: impl Into<String>, consumer: impl Into<String>) -> Arc<Self> {
        Arc::new(Self {
            stream: stream.into(),
            consumer: consumer.into(),
        })
    }
}

/// Identifies a message within its stream. The sequence alone is not enough: when a stream is created again or
/// restored, an old sequence can belong to a new message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Identity {
    /// The stream sequence.
    pub sequence: u64,
    /// When the stream stored the message.
    pub stored_at: Timestamp,
}

impl fmt::Display for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.sequence, self.stored_at.0)
    }
}

/// Tells the durable from earlier ones of the same name.
///
/// An acknowledgement for an earlier durable would settle a new message with the same sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Incarnation(pub i64);

impl Incarnation {
    /// The durable that was created at `created` (nanoseconds since 1970, from the server). A durable that is
    /// restored from a backup keeps this time. So `set_backs` counts how often this process has seen it go back to an
    /// earlier position.
    #[must_use]
    pub const fn of(created: i64, set_backs: u32) -> Self {
        Self(created.saturating_add(set_backs as i64))
    }
}
