//! The note by which a clean stop keeps its deliveries from counting towards `delivery.crash_limit`.
//!
//! The server counts every delivery, and cannot tell a crash from a restart. A process that stops
//! cleanly has survived its messages, so it notes their counts, and later processes subtract them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ports::BoxFuture;

/// The messages up to `sequence` were delivered at most `deliveries` times before a clean stop.
/// The default excuses nothing. Durables store it as JSON, so its fields must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopNote {
    pub sequence: u64,
    pub deliveries: u64,
}

impl StopNote {
    /// How many deliveries of the message with this stream sequence do not count.
    pub const fn excused(self, sequence: u64) -> u64 {
        if sequence <= self.sequence {
            self.deliveries
        } else {
            0
        }
    }

    /// The note that covers the messages of both.
    pub fn merged(self, other: Self) -> Self {
        Self {
            sequence: self.sequence.max(other.sequence),
            deliveries: self.deliveries.max(other.deliveries),
        }
    }

    /// The note, unless all its messages are settled. Its count must not pass to later messages.
    pub fn above(self, ack_floor: u64) -> Option<Self> {
        (self.sequence > ack_floor).then_some(self)
    }
}

/// Where the note of one durable is kept.
pub trait StopNotes: fmt::Debug + Send + Sync {
    /// The note in the server's latest response about the durable.
    fn latest(&self) -> StopNote;

    /// Asks the server, with a deadline. Without a response, returns the latest note.
    fn read(&self) -> BoxFuture<'_, StopNote>;

    /// Merges this note into the stored one. Returns false if another try can do better.
    fn write(&self, note: StopNote) -> BoxFuture<'_, bool>;
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTE: StopNote = StopNote {
        sequence: 40,
        deliveries: 12,
    };

    #[test]
    fn a_note_excuses_only_its_own_messages_and_ends_with_them() {
        assert_eq!(
            [1, 40, 41].map(|sequence| NOTE.excused(sequence)),
            [12, 12, 0]
        );
        assert_eq!([39, 40].map(|floor| NOTE.above(floor)), [Some(NOTE), None]);
    }

    #[test]
    fn the_stored_form_is_fixed_and_tolerates_new_fields() {
        let stored = r#"{"sequence":40,"deliveries":12}"#;
        assert_eq!(serde_json::to_string(&NOTE).unwrap(), stored);
        let newer = stored.replace('}', r#","more":1}"#);
        assert_eq!(serde_json::from_str::<StopNote>(&newer).unwrap(), NOTE);
    }
}
