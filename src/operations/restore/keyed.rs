//! Relates an archive to the stream that the server has now, and to the rows of a table with a key.
//!
//! Such a table keeps, for each key, the row of the later stream and then of the higher sequence.
//! That is right only if the sink knows which stream the messages are from, and if sequences of
//! one stream are compared.

use std::sync::Arc;

use super::{RestoreError, RestoreObstacle, RestoreSummary};
use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::delivery::StreamAge;
use crate::jetstream::preflight::DestinationHistory;
use crate::message::envelope::{Identity, SourceNames};
use crate::nats::{ApiError, Connection, StreamReader};
use crate::sinks::{
    ReadBackError, ReadScope, RecordTime, RecordVisitor, SinkSettings, StoredRecord,
};

/// Tables round times by less than this many nanoseconds.
const ROUNDING_NANOS: i64 = 1_000_000;
/// A table takes creation times that are closer than a millisecond for one stream.
const EPOCH_DISTANCE: i64 = 2_000_000;

/// Which stream the archived messages are from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchivedStream {
    /// The one that the server has.
    Present,
    /// One that is gone, or a part of its history that the server has lost.
    Gone {
        /// When the present stream of this name was created, and since when it is known to exist.
        successor: Option<(Timestamp, Timestamp)>,
    },
}

impl ArchivedStream {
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

    /// What the sink is told about a stream that is gone. Its creation time is not archived, so one
    /// is chosen that lets the table continue the rows that it has of that stream, and lets the
    /// messages of the successor replace them.
    pub(super) fn age(self, summary: &RestoreSummary, table: KeyedTableState) -> Option<StreamAge> {
        let Self::Gone { successor } = self else {
            return None;
        };
        let ended = successor.map_or_else(|| SystemClock.now(), |(_, since)| since);
        let ended = Timestamp(ended.0.saturating_sub(EPOCH_DISTANCE));
        let created = match table {
            // By this time a later restore recognizes the rows.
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

/// What a table has of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyedTableState {
    New,
    /// Rows with the times of their messages.
    WithTimes,
    /// Rows that have only a sequence and the creation time of their stream.
    WithoutTimes,
}

/// Refuses a table with a key, unless it is new or its rows fit the history of the archive.
pub(super) async fn check_table(
    sink: &dyn SinkSettings,
    source: &Arc<SourceNames>,
    summary: &RestoreSummary,
    archived_stream: ArchivedStream,
) -> Result<KeyedTableState, RestoreObstacle> {
    if matches!(
        sink.check_destination(source).await.past,
        DestinationHistory::New { .. }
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
    // No other stream of this name can have been created between the first and the last message.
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

/// The rows of the streams that were created between these times, and of the one before them.
const fn scope(stream_created: Timestamp, stream_existed_at: Timestamp) -> ReadScope {
    ReadScope {
        sequences: 0..=u64::MAX,
        stream_created,
        stream_existed_at,
    }
}

/// What the rows of a table show.
struct RowHistory {
    first: Identity,
    last: Identity,
    archived_stream: ArchivedStream,
    count: u64,
    has_foreign: bool,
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

    /// Whether the sequence and the time of a row disagree about its place among the messages. The
    /// row of a redriven message is later than its sequence says, which is harmless as long as the
    /// sink can ask the stream.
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
