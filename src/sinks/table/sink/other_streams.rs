//! Finds the messages that a table with `key` has skipped although they may be newer than their rows.
//!
//! Versions compare the creation times of streams first. That is right for a stream that replaces
//! another. But if two streams write one key, the stream that was created later always wins.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::driver::Call;

use super::keyed::KeyedTable;
use crate::layout::original_of;
use crate::rows::BatchRows;
use crate::version::RowVersion;

/// A message that competes with the row of another stream.
#[derive(Clone, Copy, Debug)]
struct Contender {
    /// The `stream_created` of its rows.
    created: Timestamp,
    /// For a redriven dead letter, the time of its original.
    stored_at: Timestamp,
    is_redelivered: bool,
}

impl Contender {
    fn new(message: &Envelope, created: Timestamp) -> Self {
        let original = original_of(message);
        let Timestamp(time) = original.map_or(message.stored_at, |original| original.stored_at);
        Self {
            created,
            // A row has no more digits.
            stored_at: Timestamp(time / 1000 * 1000),
            is_redelivered: message.delivery_count > 1 && original.is_none(),
        }
    }

    /// Returns whether the row, which is from another stream, wins without being the later message.
    /// A row without a time is certainly later only than what predates its stream. It can also have
    /// replaced the row that a redelivered message has written before.
    fn is_hidden_by(self, row: RowVersion) -> bool {
        row.created > self.created
            && match row.stored_at {
                Some(stored_at) => stored_at < self.stored_at,
                None => row.created < self.stored_at && !self.is_redelivered,
            }
    }
}

impl KeyedTable<'_> {
    /// Returns those of the ascending `positions` whose messages must be refused. `conflicting` has
    /// the versions that the write has returned; only a row of another stream there costs a query.
    pub(super) async fn hidden_by_other_streams(
        &self,
        rows: &Arc<BatchRows>,
        conflicting: &[RowVersion],
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<usize>, Fault> {
        if conflicting.is_empty() {
            return Ok(Vec::new());
        }
        let epochs = self.history.epochs();
        let is_of_other_stream = |row: &&RowVersion| !epochs.contains(row.created);
        let is_hidden = |position: usize, versions: &[RowVersion]| {
            let index = position.checked_sub(call.positions().start);
            let message = index.and_then(|index| call.messages().get(index));
            message.is_some_and(|message| {
                let message = Contender::new(message, epochs.created_for(message.stream_sequence));
                let mut rivals = versions.iter().filter(is_of_other_stream);
                rivals.any(|row| message.is_hidden_by(*row))
            })
        };
        // The rows of an earlier stream lose against each message.
        let rivals = conflicting.iter().filter(|row| row.created > epochs.began);
        let rivals: Vec<_> = rivals.filter(is_of_other_stream).copied().collect();
        let mut suspects = positions.to_vec();
        suspects.retain(|position| !rivals.is_empty() && is_hidden(*position, &rivals));
        if suspects.is_empty() {
            return Ok(suspects);
        }
        let rows = (rows.parents.as_deref())
            .map_or_else(|| Arc::clone(rows), |parents| Arc::new(parents.clone()));
        let table = self.target.version_table();
        let mut stored = table.look_up(&rows, &suspects, call).await?;
        stored.retain(|message| is_hidden(message.position, &message.versions));
        Ok(stored.iter().map(|message| message.position).collect())
    }
}

pub(super) fn other_stream_refusal() -> Refusal {
    Refusal::by_sink(
        "another stream has written the row of its key, and that stream wins because it was created later, \
         although this message may be newer; write each key from one stream, or add the stream to the key",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_skipped_only_if_the_row_of_another_stream_can_be_later() {
        // The message's stream was created at 10, and has stored it at 50.
        for (created, stored_at, is_redelivered, is_hidden) in [
            (20, Some(40), false, true),
            (20, Some(40), true, true),
            (20, Some(50), false, false),
            (20, Some(60), false, false),
            (5, Some(40), false, false),
            (20, None, false, true),
            (20, None, true, false),
            (60, None, false, false),
        ] {
            let message = Contender {
                created: Timestamp(10),
                stored_at: Timestamp(50),
                is_redelivered,
            };
            let row = RowVersion {
                created: Timestamp(created),
                sequence: 1,
                stored_at: stored_at.map(Timestamp),
            };
            assert_eq!(message.is_hidden_by(row), is_hidden, "{row:?} {message:?}");
        }
    }
}
