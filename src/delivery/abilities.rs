//! What only some open sinks can do: remember their messages, and rehearse a write.

use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;

use super::history::StreamHistory;
use super::ports::{BoxFuture, OlderStream};

/// What a sink knows of the messages that it has stored, and what it must learn to tell them apart.
pub trait Memory: Send + Sync {
    /// Whether this message is stored already. `Some(false)` when the sink remembers no messages,
    /// `None` when it cannot look now. jetsink asks again after `None`, and publishes no dead
    /// letter until then.
    fn remembers(&self, _identity: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(std::future::ready(Some(false)))
    }

    /// How many messages with these sequences, which the stream stored in this time, are in the
    /// sink. jetsink asks this when it does not know the exact time. `Some(0)` when the sink
    /// remembers no messages, `None` when it cannot look now.
    fn count_remembered(
        &self,
        _sequences: RangeInclusive<u64>,
        _stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(std::future::ready(Some(0)))
    }

    /// Learns when its stream was created, in nanoseconds since 1970: after each bind, before the
    /// first message. This tells the stream from others of the same name. Without the permission to
    /// read the stream, jetsink cannot say it.
    ///
    /// `older` is given if the stream existed before that time. A sink that takes the higher sequence
    /// for the newer message needs `history`, since a server that has lost writes uses their
    /// sequences again. A restore has none.
    fn note_stream(
        &self,
        _created: i64,
        _older: Option<OlderStream>,
        _history: Option<Arc<dyn StreamHistory>>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Learns that everything up to this stream sequence is settled. The sink can forget these
    /// messages some minutes later.
    fn note_ack_floor(&self, _sequence: u64) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Deletes the live keys whose last message has expired, and returns their number. Only a mirror
    /// that stores each key's sequence can do that. jetsink asks only when the sink has every message.
    ///
    /// # Errors
    /// The destination may still have such keys.
    fn delete_expired(&self, _messages: ExpiredMessages) -> BoxFuture<'_, Result<u64, Fault>> {
        Box::pin(std::future::ready(Ok(0)))
    }
}

/// The messages that a key-value bucket no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiredMessages {
    /// The bucket has existed since this time.
    pub since: Timestamp,
    /// The first sequence that is not expired.
    pub first_sequence: u64,
    /// The time of that message, unless the bucket is empty. A redriven message is younger than the
    /// sequence in its row says.
    pub first_time: Option<Timestamp>,
}

/// Remembers no message.
pub(super) struct NoMemory;

impl Memory for NoMemory {}

/// Tries a record that the sink has stored before, and changes nothing at the destination. This shows
/// whether the sink or the messages are to blame for failures.
pub trait Rehearsal: Send + Sync {
    /// Whether the sink would still take that record. `None`: it cannot find out. jetsink asks when
    /// the sink refuses nearly everything.
    fn still_accepts(&self) -> BoxFuture<'_, Option<bool>>;

    /// As [`still_accepts`](Self::still_accepts), but `None` unless the record has taken every step of
    /// a new one, which a conflict can prevent. `Some(true)` counts like another stored message.
    fn rehearse(&self) -> BoxFuture<'_, Option<bool>>;
}
