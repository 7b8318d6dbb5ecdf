//! Checks that an archive can safely be restored into a table that keeps one row per key.
//!
//! Such a table decides which of two messages is newer by the creation time of their streams, and
//! then by their sequences. An archive does not record the creation time. Moreover, a stream that
//! was recreated or lost writes reuses its sequences, and so begins a new *history*.
//!
//! This file finds out whether the archived stream still exists, and chooses a creation time for it
//! if not. It refuses a table with rows of another history, where old values could replace new
//! ones.

use std::sync::Arc;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_delivery::StreamAge;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_nats::{ApiError, Connection, StreamReader};
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::{ReadBackError, ReadScope, RecordTime, RecordVisitor, StoredRecord};

use super::{RestoreError, RestoreObstacle, RestoreSummary};

/// Tables round times by less than this many nanoseconds.
const ROUNDING_NANOS: i64 = 1_000_000;
/// Two milliseconds in nanoseconds. This keeps two creation times safely apart, since a table
/// treats times within one millisecond as the same stream.
const EPOCH_DISTANCE: i64 = 2_000_000;

/// Whether the server still has the stream that the archived messages came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchivedStream {
    /// The server's current stream stored the messages.
    Present,
    /// The stream was deleted, or has lost this part of its history. A current stream of the same
    /// name is its *successor*.
    Gone {
        /// When the present stream of this name was created, and since when it is known to exist.
        successor: Option<(Timestamp, Timestamp)>,
    },
}

impl ArchivedStream {
    /// Decides by comparing the last archived message with the server's message of that sequence.
    /// If that cannot be read, it is enough that the stream is old enough to have stored it.
    pub(super) async fn of(
        connection: &Connection,
        summary: &RestoreSummary,
    ) -> Result<Self, RestoreError> {
        let stream = match connection.stream(&summary.stream).await {
            Err(ApiError::StreamNotFound) => return Ok(Self::Gone { successor: None }),
            found => found?,
        };
        let last = summary.last;
        let exists_since = Timestamp(stream.exists_since());
        let reader = StreamReader::new(connection, &summary.stream);
        let is_present = stream.state.last_seq >= last.sequence
            && match reader.get(last.sequence).await {
                // The messages of a mirror are older than the mirror.
                Err(ApiError::MessageNotFound | ApiError::Denied(_) | ApiError::LeafLink(_)) => {
                    exists_since <= last.stored_at || stream.config.mirror.is_some()
                }
                found => found?.stored_at == last.stored_at,
            };
        let successor = Some((Timestamp(stream.created_at()), exists_since));
        Ok(if is_present {
            Self::Present
        } else {
            Self::Gone { successor }
        })
    }

    /// Returns the creation time that the sink should assume for a stream that is gone, or `None`
    /// if the stream is present.
    ///
    /// The time is late enough to cover the table's existing rows of that stream. It is before the
    /// successor's creation, so the successor's messages replace the restored rows.
    pub(super) fn age(self, summary: &RestoreSummary, table: KeyedTableState) -> Option<StreamAge> {
        let Self::Gone { successor } = self else {
            return None;
        };
        let ended = successor.map_or_else(|| SystemClock.now(), |(_, since)| since);
        let ended = Timestamp(ended.0.saturating_sub(EPOCH_DISTANCE));
        let created = match table {
            // A later restore recognizes the rows by this creation time.
            KeyedTableState::New => summary.first.stored_at,
            KeyedTableState::WithoutTimes => summary.last.stored_at,
            KeyedTableState::WithTimes => ended,
        };
        Some(StreamAge {
            created: created.min(ended),
            existed_at: summary.first.stored_at,
            is_proof_lasting: true,
        })
    }
}

/// The kind of rows that the table has for streams of this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyedTableState {
    /// The table is missing, or has no such rows.
    New,
    /// Rows with the times of their messages.
    WithTimes,
    /// Rows that have only a sequence and the creation time of their stream.
    WithoutTimes,
}

/// Reads the table and returns its state. Fails if its rows are, or may be, from another history
/// than the archive.
pub(super) async fn check_table(
    sink: &SinkTable,
    source: &Arc<SourceNames>,
    summary: &RestoreSummary,
    archived_stream: ArchivedStream,
) -> Result<KeyedTableState, RestoreObstacle> {
    if matches!(
        sink.chosen().check_destination(source).await.past,
        DestinationHistory::New
    ) {
        return Ok(KeyedTableState::New);
    }
    let read = async |created: Timestamp, existed_at: Timestamp| {
        let mut rows = RowHistory::new(summary, archived_stream);
        let mut reader = sink.read_back(source)?;
        reader.read(&scope(created, existed_at), &mut rows).await?;
        Ok::<_, ReadBackError>(rows)
    };
    let unknown = |error: ReadBackError| RestoreObstacle::HistoryUnknown(error.to_string());
    let other_history = || RestoreObstacle::OtherHistory(summary.stream.clone());
    let far_future = Timestamp(i64::MAX / 2);
    let all = read(far_future, Timestamp(0)).await;
    if all.as_ref().is_ok_and(|all| all.has_foreign) {
        return Err(other_history());
    }
    let ArchivedStream::Gone { successor } = archived_stream else {
        // The sink orders the messages of the present stream as it does for a daemon.
        return Ok(KeyedTableState::WithTimes);
    };
    let all = all.map_err(unknown)?;
    if all.count == 0 {
        return Ok(KeyedTableState::New);
    }
    if let Some((created, exists_since)) = successor {
        let rows = read(created, exists_since).await.map_err(unknown)?;
        if rows.has_successor {
            return Err(other_history());
        }
    }
    if !all.has_untimed {
        return Ok(KeyedTableState::WithTimes);
    }
    // Rows without timestamps are safe only if their stream's creation time lies between the first
    // and the last archived message. No other stream of this name can have been created then, so an
    // earlier restore of these messages wrote them.
    let before = Timestamp(summary.first.stored_at.0.saturating_sub(EPOCH_DISTANCE));
    let earlier = read(before, Timestamp(0)).await.map_err(unknown)?;
    let not_later = read(summary.last.stored_at, Timestamp(0)).await;
    if earlier.count > 0 || not_later.map_err(unknown)?.count < all.count {
        return Err(RestoreObstacle::HistoryUnknown(
            "the stream is gone, the table has no column for timestamp, and its first rows are not \
             from a restore of these messages"
                .to_owned(),
        ));
    }
    Ok(KeyedTableState::WithoutTimes)
}

/// Selects the rows of the streams that were created between `stream_existed_at` and
/// `stream_created`, and of the last stream before them.
const fn scope(stream_created: Timestamp, stream_existed_at: Timestamp) -> ReadScope {
    ReadScope {
        sequences: 0..=u64::MAX,
        stream_created,
        stream_existed_at,
    }
}

/// Visits the rows of a table, and collects the signs of another history.
struct RowHistory {
    /// The first archived message.
    first: Identity,
    /// The last archived message.
    last: Identity,
    archived_stream: ArchivedStream,
    count: u64,
    /// A row is from another history.
    has_foreign: bool,
    /// A row has no timestamp.
    has_untimed: bool,
    /// A row can be from the stream that has followed the archived one.
    has_successor: bool,
}

impl RowHistory {
    const fn new(summary: &RestoreSummary, archived_stream: ArchivedStream) -> Self {
        Self {
            first: summary.first,
            last: summary.last,
            archived_stream,
            count: 0,
            has_foreign: false,
            has_untimed: false,
            has_successor: false,
        }
    }

    /// Whether a row is from another history, because its sequence and its timestamp put it on
    /// different sides of an archived message.
    ///
    /// A redriven message has its original's sequence and a later timestamp. So a late row is
    /// accepted while the stream is present, since the sink can then ask the stream.
    fn is_foreign(&self, sequence: u64, stored_at: i64) -> bool {
        let is_too_early = |message: Identity| {
            sequence >= message.sequence && stored_at < message.stored_at.0 - ROUNDING_NANOS
        };
        let is_too_late =
            sequence <= self.last.sequence && stored_at > self.last.stored_at.0 + ROUNDING_NANOS;
        is_too_early(self.first)
            || is_too_early(self.last)
            || (is_too_late && self.archived_stream != ArchivedStream::Present)
    }
}

impl RecordVisitor for RowHistory {
    fn record(&mut self, record: StoredRecord) {
        self.count += 1;
        let stored_at = match record.stored_at {
            RecordTime::Exact(time) => time.0,
            RecordTime::Microseconds(time) | RecordTime::NotEarlier(time) => {
                time.saturating_mul(1000)
            }
            RecordTime::Unrecorded => {
                self.has_untimed = true;
                self.has_successor = true;
                return;
            }
        };
        self.has_foreign |= self.is_foreign(record.sequence, stored_at);
        if let ArchivedStream::Gone {
            successor: Some((_, exists_since)),
        } = self.archived_stream
        {
            self.has_successor |= stored_at >= exists_since.0 - ROUNDING_NANOS;
        }
    }

    fn warn(&mut self, _warning: String) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_foreign_if_its_time_and_its_sequence_disagree() {
        const SECOND: i64 = 1_000_000_000;
        let at = |sequence, seconds: i64| Identity {
            sequence,
            stored_at: Timestamp(seconds * SECOND),
        };
        let rows = |archived_stream| RowHistory {
            first: at(10, 100),
            last: at(20, 200),
            archived_stream,
            count: 0,
            has_foreign: false,
            has_untimed: false,
            has_successor: false,
        };
        let gone = rows(ArchivedStream::Gone { successor: None });
        for (sequence, seconds, is_foreign) in [
            (5, 50, false),
            (15, 150, false),
            (25, 250, false),
            (15, 50, true),
            (25, 150, true),
            (5, 250, true),
        ] {
            let found = gone.is_foreign(sequence, seconds * SECOND);
            assert_eq!(found, is_foreign, "{sequence} at {seconds}");
        }
        assert!(!rows(ArchivedStream::Present).is_foreign(5, 250 * SECOND));
    }
}
