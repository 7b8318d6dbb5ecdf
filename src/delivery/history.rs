//! The port by which a sink learns whether its stream has lost messages and reused their sequences.

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Headers, Identity};

use super::ports::BoxFuture;

/// Reads what a stream has now.
pub trait StreamHistory: Send + Sync {
    /// How often the client has connected so far. After each reconnect the server may have
    /// restarted.
    fn connects(&self) -> u64;

    /// Whether the durable delivers at least the newest message of each subject that the stream had
    /// when the durable was created.
    fn reads_every_key(&self) -> bool {
        false
    }

    /// The last sequence of the stream. `None`: the stream is gone, or jetsink may not read it.
    fn last_sequence(&self) -> BoxFuture<'_, Result<Option<u64>, StreamUnavailable>>;

    /// When the stream stored the message that has this sequence. `None`: the stream has no such
    /// message, or jetsink may not read it.
    fn stored_at(
        &self,
        sequence: u64,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, StreamUnavailable>>;

    /// The headers of the message that has this sequence. `None`: the stream has no such message,
    /// or jetsink may not read it.
    fn headers(&self, _sequence: u64) -> BoxFuture<'_, Result<Option<Headers>, StreamUnavailable>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The stream's first message with this sequence or a higher one. `None`: there certainly is
    /// no such message.
    fn first_from(
        &self,
        _sequence: u64,
    ) -> BoxFuture<'_, Result<Option<Identity>, StreamUnavailable>> {
        Box::pin(std::future::ready(Err(StreamUnavailable::new(
            "the stream cannot be searched",
        ))))
    }
}

/// The stream cannot be read now. A later request can succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct StreamUnavailable {
    /// The cause.
    pub detail: String,
}

impl StreamUnavailable {
    /// With this cause.
    #[must_use]
    pub fn new(detail: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
        }
    }
}
