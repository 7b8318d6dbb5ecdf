//! Asks the stream whether it has lost a message, as a server can in a crash. There are two proofs:
//! the stream ends below the sequence, or it has a message with another time there. Both come from
//! the server, never from a publisher.

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{StreamHistory, StreamUnavailable};
use jetsink_message::envelope::Identity;
use tokio::sync::OnceCell;

use crate::version::RowVersion;

/// Times that are this close count as equal. A table keeps fewer digits than the stream, and no
/// server restarts so fast.
const TOLERANCE_NANOSECONDS: i64 = 1_000_000;

/// Whether the stream has a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    Lost,
    /// The stream has removed the message of this sequence, or jetsink may not read it.
    Unknown,
}

/// Queries that share one reading of the stream's last sequence. Create this value after the rows
/// and messages in question were read, or newer sequences would look lost.
pub(super) struct StreamQueries<'a> {
    stream: &'a dyn StreamHistory,
    last_sequence: OnceCell<Option<u64>>,
}

impl<'a> StreamQueries<'a> {
    pub(super) fn new(stream: &'a dyn StreamHistory) -> Self {
        Self {
            stream,
            last_sequence: OnceCell::new(),
        }
    }

    pub(super) async fn ends_below(&self, sequence: u64) -> Result<bool, StreamUnavailable> {
        let read = || self.stream.last_sequence();
        let last = self.last_sequence.get_or_try_init(read).await?;
        Ok(last.is_some_and(|last| last < sequence))
    }

    pub(super) async fn presence(&self, message: Identity) -> Result<Presence, StreamUnavailable> {
        if self.ends_below(message.sequence).await? {
            return Ok(Presence::Lost);
        }
        Ok(match self.stream.stored_at(message.sequence).await? {
            Some(time) if are_equal(time, message.stored_at) => Presence::Present,
            Some(_) => Presence::Lost,
            None => Presence::Unknown,
        })
    }

    /// Returns whether the stream has provably lost the message that wrote this row.
    ///
    /// A row whose time is later than the stream's proves nothing: a redriven dead letter writes
    /// its own, later time together with the sequence of its original.
    pub(super) async fn is_row_lost(&self, row: RowVersion) -> Result<bool, StreamUnavailable> {
        if self.ends_below(row.sequence).await? {
            return Ok(true);
        }
        let Some(row_time) = row.stored_at else {
            return Ok(false);
        };
        let stream_time = self.stream.stored_at(row.sequence).await?;
        Ok(stream_time.is_some_and(|stream_time| is_before(row_time, stream_time)))
    }
}

/// Returns whether `time` is earlier than `other` by more than the tolerance.
pub(super) const fn is_before(time: Timestamp, other: Timestamp) -> bool {
    time.0.saturating_add(TOLERANCE_NANOSECONDS) < other.0
}

const fn are_equal(time: Timestamp, other: Timestamp) -> bool {
    !is_before(time, other) && !is_before(other, time)
}
