//! The part of a stream that an export selects, and its conversion to a range of sequences.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::StreamState;
use jetsink_nats::{NatsError, StreamPages};

/// A part of a stream. A message must meet all conditions.
#[derive(Clone, Debug)]
pub struct ExportRange {
    pub sequences: RangeInclusive<u64>,
    /// Stored at this time or later.
    pub since: Option<Timestamp>,
    /// Stored before this time.
    pub until: Option<Timestamp>,
    /// Only the last message of each subject, unless that is a delete.
    pub last_per_subject: bool,
    /// Only this many messages from the end, counting those that pass the stages.
    pub last: Option<u64>,
    /// Whether the export continues with new messages as they arrive (`--follow`).
    pub follows: bool,
}

impl ExportRange {
    /// Whether a sequence or a time ends the range.
    pub const fn has_end(&self) -> bool {
        self.until.is_some() || *self.sequences.end() < u64::MAX
    }

    /// Returns the sequences to read, limited to those that the stream has in `state`.
    ///
    /// `since` and `until` are each converted to a sequence once, instead of being compared with
    /// every message. So two adjacent exports leave no message out, even if the server's clock was
    /// set back.
    pub(super) async fn resolve(
        &self,
        pages: &StreamPages,
        state: &StreamState,
    ) -> Result<RangeInclusive<u64>, NatsError> {
        let present = state.first_seq.max(1)..=state.last_seq;
        let mut first = *self.sequences.start().max(present.start());
        let mut last = *self.sequences.end().min(present.end());
        if let Some(since) = self.since {
            first = first.max(pages.boundary(since, present.clone()).await?);
        }
        if let Some(until) = self.until {
            last = last.min(pages.boundary(until, present).await? - 1);
        }
        Ok(first..=last)
    }
}
