//! Asks the stream whether it has lost a message. There are two proofs: the stream ends below the
//! sequence, or it has another message there. Both come from the server, never from a publisher.

use tokio::sync::OnceCell;

use crate::base::clock::Timestamp;
use crate::delivery::{StreamHistory, StreamUnavailable};
use crate::message::envelope::Identity;
use crate::sinks::kit::table::version::Version;

/// Times that differ by no more nanoseconds are equal. A table keeps fewer digits than the stream,
/// and no server comes back so soon.
const TOLERANCE: i64 = 1_000_000;

/// Whether the stream has a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Present,
    Lost,
    /// The stream has removed the message of this sequence, or jetsink may not read it.
    Unknown,
}

/// Some requests to the stream. It reads the stream's end once, so it must be younger than the rows
/// and messages that it judges.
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

    pub(super) async fn verdict(&self, message: Identity) -> Result<Verdict, StreamUnavailable> {
        if self.ends_below(message.sequence).await? {
            return Ok(Verdict::Lost);
        }
        Ok(match self.stream.stored_at(message.sequence).await? {
            Some(time) if are_equal(time, message.stored_at) => Verdict::Present,
            Some(_) => Verdict::Lost,
            None => Verdict::Unknown,
        })
    }

    /// Whether the message of this row is lost. A time that is later than the stream's proves
    /// nothing: a redriven copy has its own time, and the sequence that its headers name.
    pub(super) async fn is_row_lost(&self, row: Version) -> Result<bool, StreamUnavailable> {
        if self.ends_below(row.sequence).await? {
            return Ok(true);
        }
        let Some(of_row) = row.stored_at else {
            return Ok(false);
        };
        let of_stream = self.stream.stored_at(row.sequence).await?;
        Ok(of_stream.is_some_and(|of_stream| is_before(of_row, of_stream)))
    }
}

pub(super) const fn is_before(one: Timestamp, other: Timestamp) -> bool {
    one.0.saturating_add(TOLERANCE) < other.0
}

const fn are_equal(one: Timestamp, other: Timestamp) -> bool {
    !is_before(one, other) && !is_before(other, one)
}
