//! The value of `stream_created` for the messages of a stream.
//!
//! Some servers move the creation time of a stream forward. With the new time, every message that is delivered again would look newer
//! than all rows. So if the stream is provably older than the server says, jetsink keeps the time that its rows have.

use super::layout::{Layout, Source};
use super::sql::{literal, quoted};
use crate::base::clock::Timestamp;
use crate::delivery::StreamAge;

/// The rows with one value of `stream_created`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epoch {
    created: Timestamp,
    first_sequence: u64,
    last_sequence: u64,
    /// When the stream stored the newest of these messages, if the table says it.
    last_stored_at: Option<Timestamp>,
}

/// A query with one row of integers for each [`Epoch`].
#[derive(Debug)]
pub(in crate::sinks) struct EpochQuery {
    columns: String,
    clauses: String,
}

/// The creation times in the rows of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Epochs {
    /// The stream existed at this time. Older messages are from an earlier stream of its name.
    pub(super) began: Timestamp,
    /// Those that get no new messages, oldest first.
    closed: Vec<Epoch>,
    /// The time for new messages.
    pub(super) current: Timestamp,
}

impl EpochQuery {
    /// `microseconds` gives the SQL for a time as microseconds since 1970.
    pub(super) fn new(layout: &Layout, stream: &str, microseconds: fn(&str) -> String) -> Self {
        let column = |source| layout.column_of(&source).map(quoted);
        let created = column(Source::StreamCreated).unwrap_or_default();
        let sequence = column(Source::StreamSequence).unwrap_or_default();
        let mut columns = vec![
            microseconds(&created),
            format!("min({sequence})"),
            format!("max({sequence})"),
        ];
        columns.extend(column(Source::Timestamp).map(|time| microseconds(&format!("max({time})"))));
        let of_stream =
            column(Source::Stream).map(|name| format!("WHERE {name} = {}", literal(stream)));
        let clauses = format!(
            "{} GROUP BY {created} ORDER BY {created} DESC LIMIT 1000",
            of_stream.unwrap_or_default()
        );
        Self {
            columns: columns.join(", "),
            clauses,
        }
    }

    pub(in crate::sinks) fn sql(&self, table: &str) -> String {
        format!("SELECT {} FROM {table} {}", self.columns, self.clauses)
    }
}

impl Epoch {
    /// Reads a row of the [`EpochQuery`]. `None`: jetsink has not written these rows.
    pub(super) fn read(row: &[Option<i64>]) -> Option<Self> {
        let number = |column: usize| row.get(column).copied().flatten();
        let time = |column| Some(Timestamp(number(column)?.checked_mul(1000)?));
        Some(Self {
            created: time(0)?,
            first_sequence: number(1)?.try_into().ok()?,
            last_sequence: number(2)?.try_into().ok()?,
            last_stored_at: time(3),
        })
    }
}

impl Epochs {
    /// For a stream whose creation time is not in doubt.
    pub(super) const fn since(created: Timestamp) -> Self {
        Self {
            began: created,
            closed: Vec::new(),
            current: created,
        }
    }

    /// For a stream that is older than the server says. `last_sequence` is that of the stream, read after the table.
    pub(super) fn recover(mut in_table: Vec<Epoch>, age: StreamAge, last_sequence: u64) -> Self {
        let StreamAge {
            created,
            existed_at,
            is_proof_lasting,
        } = age;
        in_table.retain(|epoch| epoch.created <= created);
        in_table.sort_by_key(|epoch| epoch.created);
        // Tables keep microseconds.
        let existed_at = Timestamp(existed_at.0 - existed_at.0.rem_euclid(1000));
        let mut epochs: Vec<Epoch> = Vec::new();
        while let Some(epoch) = in_table.pop() {
            // Taking the rows of an earlier stream for this one's would make its messages lose against them.
            let is_in_order = epochs
                .last()
                .map_or(epoch.last_sequence <= last_sequence, |next| {
                    epoch.last_sequence < next.first_sequence
                });
            if !is_in_order
                || epoch
                    .last_stored_at
                    .is_some_and(|stored_at| stored_at < existed_at)
            {
                break;
            }
            epochs.push(epoch);
            if epoch.created <= existed_at {
                break;
            }
        }
        epochs.reverse();
        let began = epochs
            .first()
            .map_or(existed_at, |first| first.created.min(existed_at));
        // All daemons must agree on the time for new messages. One that starts when the proof is gone takes the server's time, and
        // one that has run since before the change keeps the old time.
        let current = epochs
            .pop_if(|_| is_proof_lasting)
            .map_or(created, |last| last.created);
        Self {
            began,
            closed: epochs,
            current,
        }
    }

    /// The time for the message with this sequence.
    pub(super) fn created_for(&self, sequence: u64) -> Timestamp {
        self.closed
            .iter()
            .find(|epoch| sequence <= epoch.last_sequence)
            .map_or(self.current, |epoch| epoch.created)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times for sequences 3, 8 and 12, in microseconds. The server says 90; the stream existed at 50 and has 20 messages.
    fn times(rows: &[&[i64]]) -> [i64; 3] {
        times_with_proof(rows, true)
    }

    fn times_with_proof(rows: &[&[i64]], is_proof_lasting: bool) -> [i64; 3] {
        let age = StreamAge {
            created: Timestamp(90_000),
            existed_at: Timestamp(50_000),
            is_proof_lasting,
        };
        let rows = rows
            .iter()
            .map(|row| row.iter().copied().map(Some).collect::<Vec<_>>());
        let in_table = rows.filter_map(|row| Epoch::read(&row)).collect();
        let epochs = Epochs::recover(in_table, age, 20);
        [3, 8, 12].map(|sequence| epochs.created_for(sequence).0 / 1000)
    }

    #[test]
    fn a_stream_keeps_the_time_of_its_rows() {
        assert_eq!(times(&[]), [90; 3]);
        assert_eq!(times(&[&[40, 1, 10]]), [40; 3]);
        assert_eq!(times(&[&[40, 2, 10, 60], &[10, 1, 1, 20]]), [40; 3]);
        assert_eq!(
            times(&[&[40, 2, 10], &[10, 1, 1]]),
            [40; 3],
            "10 is an earlier stream"
        );
    }

    #[test]
    fn new_messages_get_the_time_of_the_server_if_the_proof_will_expire() {
        assert_eq!(times_with_proof(&[&[40, 1, 10]], false), [40, 40, 90]);
    }

    #[test]
    fn rows_with_several_times_keep_their_order() {
        assert_eq!(
            times(&[&[40, 1, 5], &[70, 6, 9], &[90, 11, 11]]),
            [40, 70, 90]
        );
    }

    #[test]
    fn a_stream_that_was_created_again_still_wins() {
        assert_eq!(
            times(&[&[10, 1, 21]]),
            [90; 3],
            "the table has a sequence that the stream never had"
        );
        assert_eq!(
            times(&[&[10, 1, 10, 45]]),
            [90; 3],
            "all rows are older than the stream"
        );
        assert_eq!(
            times(&[&[10, 1, 10], &[90, 1, 2]]),
            [90; 3],
            "the sequences began again"
        );
    }
}
