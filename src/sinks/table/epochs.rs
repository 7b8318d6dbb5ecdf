//! Chooses the value of the column `stream_created`.
//!
//! In a table with the setting `key`, the message with the higher (`stream_created`, sequence)
//! keeps the row of a key. An *epoch* is a run of messages that share one `stream_created`. That
//! value is the stream's creation time as the server *reports* it, except in two cases.
//!
//! Some servers move the reported time forward. Every redelivered message would then look newer
//! than all rows. So if the stream is provably older than the server says, jetsink keeps the time
//! that the stream's rows already have.
//!
//! A server that has lost messages uses their sequences again: the stream *steps back*. New
//! messages would look older than the rows of the lost messages, so each step back starts an epoch
//! that is one microsecond later. For example, if a stream created at T loses the sequences 90 to
//! 100, its new messages from 90 on get T + 1 µs. All daemons compute the same value, and read it
//! from the table.

use jetsink_base::clock::Timestamp;
use jetsink_delivery::StreamAge;

use super::layout::{ColumnSource, TableLayout};
use super::sql::{literal, quoted};
use super::version::RowVersion;

/// In nanoseconds. Tables keep times to the microsecond.
const MICROSECOND: i64 = 1000;

/// How many steps back one stream can have. A creation time that is later by more microseconds
/// belongs to a re-created stream.
pub(super) const MAX_STEPS: i64 = 999;

/// A summary of the table's rows that have one value of `stream_created`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Epoch {
    created: Timestamp,
    first_sequence: u64,
    last_sequence: u64,
    /// When the stream stored the newest of these messages, if the table says it.
    last_stored_at: Option<Timestamp>,
}

/// The epoch that a step back has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StepBack {
    pub(super) created: Timestamp,
    /// The lowest sequence that is known to belong to the epoch.
    pub(super) first_sequence: u64,
}

/// A query with one row of four integers for each [`Epoch`].
#[derive(Debug)]
pub(crate) struct EpochQuery {
    columns: String,
    clauses: String,
}

/// Maps each sequence of one stream to its `stream_created`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Epochs {
    /// The earliest time at which the stream is known to have existed. Older messages are from an
    /// earlier stream of the same name.
    pub(super) began: Timestamp,
    /// The epochs that get no new messages, oldest first.
    closed: Vec<Epoch>,
    /// The `stream_created` of new messages, unless the stream has stepped back.
    current: Timestamp,
    steps: Vec<StepBack>,
}

impl EpochQuery {
    /// Builds the query. `microseconds` wraps an SQL time so that it gives microseconds since 1970.
    pub(super) fn new(
        layout: &TableLayout,
        stream: &str,
        microseconds: fn(&str) -> String,
    ) -> Self {
        let column = |source| layout.column_of(&source).map(quoted);
        let created = column(ColumnSource::StreamCreated).unwrap_or_default();
        let sequence = column(ColumnSource::StreamSequence).unwrap_or_default();
        let time =
            column(ColumnSource::Timestamp).map(|time| microseconds(&format!("max({time})")));
        let columns = [
            microseconds(&created),
            format!("min({sequence})"),
            format!("max({sequence})"),
            time.unwrap_or_else(|| "NULL".to_owned()),
        ];
        let of_stream =
            column(ColumnSource::Stream).map(|name| format!("WHERE {name} = {}", literal(stream)));
        let clauses = format!(
            "{} GROUP BY {created} ORDER BY {created} DESC LIMIT 1000",
            of_stream.unwrap_or_default()
        );
        Self {
            columns: columns.join(", "),
            clauses,
        }
    }

    pub(crate) fn sql(&self, table: &str) -> String {
        format!("SELECT {} FROM {table} {}", self.columns, self.clauses)
    }
}

impl Epoch {
    /// Reads a row of the [`EpochQuery`]. Returns `None` if jetsink has not written these rows.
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

    /// Returns the version of the epoch's newest row.
    pub(super) const fn newest(&self) -> RowVersion {
        RowVersion {
            created: self.created,
            sequence: self.last_sequence,
            stored_at: self.last_stored_at,
        }
    }

    pub(super) const fn as_step(&self) -> StepBack {
        StepBack {
            created: self.created,
            first_sequence: self.first_sequence,
        }
    }

    /// Merges each epoch that a step back has started into its predecessor. Returns one epoch for
    /// each creation time that a server has reported, and the steps. `created` is the time that the
    /// server reports now.
    pub(super) fn without_steps(
        in_table: &[Self],
        created: Timestamp,
    ) -> (Vec<Self>, Vec<StepBack>) {
        let created = truncate_to_microseconds(created);
        let mut in_table = in_table.to_vec();
        in_table.sort_by_key(|epoch| epoch.created);
        let mut joined: Vec<Self> = Vec::new();
        let mut steps = Vec::new();
        for epoch in in_table {
            let previous = joined.last().map(|previous| previous.created);
            let mut reported = [created].into_iter().chain(previous);
            let reported = reported
                .find(|reported| derives_from(epoch.created, *reported))
                .unwrap_or(epoch.created);
            if reported != epoch.created {
                steps.push(epoch.as_step());
            }
            let earlier = joined.pop_if(|previous| previous.created == reported);
            let first_sequence = earlier.map_or(u64::MAX, |earlier| earlier.first_sequence);
            joined.push(Self {
                created: reported,
                first_sequence: first_sequence.min(epoch.first_sequence),
                ..epoch
            });
        }
        (joined, steps)
    }
}

fn truncate_to_microseconds(Timestamp(time): Timestamp) -> Timestamp {
    Timestamp(time - time.rem_euclid(MICROSECOND))
}

/// Returns whether a value of `stream_created` is the reported creation time, or that of one of its
/// steps.
fn derives_from(created: Timestamp, reported: Timestamp) -> bool {
    (0..=MAX_STEPS * MICROSECOND).contains(&created.0.saturating_sub(reported.0))
}

impl Epochs {
    /// Returns the single epoch of a stream whose reported creation time is right.
    pub(super) fn since(created: Timestamp) -> Self {
        Self {
            began: created,
            current: truncate_to_microseconds(created),
            ..Self::default()
        }
    }

    /// Rebuilds the epochs from the table, for a stream that is older than the server says. It goes
    /// from the newest epoch back, for as long as the rows can be from this stream.
    ///
    /// `in_table` comes from [`Epoch::without_steps`]. `last_sequence` is the stream's last
    /// sequence, read after the table.
    pub(super) fn recover(mut in_table: Vec<Epoch>, age: StreamAge, last_sequence: u64) -> Self {
        let StreamAge {
            created,
            existed_at,
            is_proof_lasting,
        } = age;
        in_table.retain(|epoch| epoch.created <= created);
        in_table.sort_by_key(|epoch| epoch.created);
        let existed_at = truncate_to_microseconds(existed_at);
        let mut epochs: Vec<Epoch> = Vec::new();
        while let Some(epoch) = in_table.pop() {
            // Stop at the rows of an earlier stream: new messages would lose against them.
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
        // All daemons must agree on the time for new messages. If the evidence of the stream's age
        // can expire, a daemon that starts later takes the server's time, so this daemon does too.
        // Otherwise it keeps the old time, like a daemon that has run since before the change.
        let current = epochs
            .pop_if(|_| is_proof_lasting)
            .map_or_else(|| truncate_to_microseconds(created), |last| last.created);
        Self {
            began,
            closed: epochs,
            current,
            steps: Vec::new(),
        }
    }

    /// Returns the `stream_created` for the message with this sequence. It never falls as the
    /// sequence rises.
    pub(super) fn created_for(&self, sequence: u64) -> Timestamp {
        self.steps
            .iter()
            .filter(|step| step.first_sequence <= sequence)
            .map(|step| step.created)
            .fold(self.created_before_steps(sequence), Ord::max)
    }

    /// Returns the time that the message with this sequence had before any step back.
    pub(super) fn created_before_steps(&self, sequence: u64) -> Timestamp {
        self.closed
            .iter()
            .find(|epoch| sequence <= epoch.last_sequence)
            .map_or(self.current, |epoch| epoch.created)
    }

    /// Returns whether a row with this value of `stream_created` is from this stream.
    pub(super) fn contains(&self, created: Timestamp) -> bool {
        self.reported_times()
            .any(|reported| derives_from(created, reported))
    }

    fn reported_times(&self) -> impl Iterator<Item = Timestamp> {
        let closed = self.closed.iter().map(|epoch| epoch.created);
        closed.chain([self.current])
    }

    /// Returns whether a step back has started a later epoch at or below the sequence of this row.
    pub(super) fn supersedes(&self, row: RowVersion) -> bool {
        let is_later = |step: &StepBack| step.created > row.created;
        let mut steps = self.steps.iter();
        steps.any(|step| is_later(step) && step.first_sequence <= row.sequence)
    }

    /// Returns the epoch that follows the epoch of this row, beginning at `first_sequence`.
    pub(super) const fn step_after(row: RowVersion, first_sequence: u64) -> StepBack {
        StepBack {
            created: Timestamp(row.created.0.saturating_add(MICROSECOND)),
            first_sequence,
        }
    }

    /// Starts the step's epoch, or lowers its first sequence. Returns false if that changes
    /// nothing, or if the step's time does not belong to a step back of this stream.
    pub(super) fn add(&mut self, step: StepBack) -> bool {
        let is_step =
            self.contains(step.created) && self.reported_times().all(|time| time != step.created);
        let is_new = is_step && self.created_for(step.first_sequence) < step.created;
        if is_new {
            self.steps.retain(|known| known.created != step.created);
            self.steps.push(step);
        }
        is_new
    }

    pub(super) fn steps(&self) -> &[StepBack] {
        &self.steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times for sequences 3, 8 and 12, in microseconds. The server says 90; the stream existed
    /// at 50 and has 20 messages.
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
        let in_table: Vec<_> = rows.filter_map(|row| Epoch::read(&row)).collect();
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

    /// Reads a table whose stream has 20 messages. The times are in microseconds.
    fn times_with_steps(rows: &[[i64; 3]], created: i64, existed_at: i64) -> [i64; 3] {
        let age = StreamAge {
            created: Timestamp(created * 1000),
            existed_at: Timestamp(existed_at * 1000),
            is_proof_lasting: true,
        };
        let in_table = rows.iter().filter_map(|row| Epoch::read(&row.map(Some)));
        let (joined, steps) = Epoch::without_steps(&in_table.collect::<Vec<_>>(), age.created);
        let mut epochs = if existed_at < created {
            Epochs::recover(joined, age, 20)
        } else {
            Epochs::since(age.created)
        };
        for step in steps {
            epochs.add(step);
        }
        [3, 8, 12].map(|sequence| epochs.created_for(sequence).0 / 1000)
    }

    #[test]
    fn steps_back_are_read_from_the_table() {
        let two_steps = [[5000, 1, 30], [5001, 6, 25], [5002, 10, 11]];
        assert_eq!(times_with_steps(&two_steps, 5000, 5000), [5000, 5001, 5002]);
        assert_eq!(
            times_with_steps(&two_steps, 9000, 7000),
            [5000, 5001, 5002],
            "the server has also moved the creation time"
        );
        assert_eq!(
            times_with_steps(&two_steps, 9000, 9000),
            [9000; 3],
            "the steps are those of an earlier stream"
        );
        assert_eq!(
            times_with_steps(&[[5001, 6, 9]], 5000, 5000),
            [5000, 5001, 5001],
            "all rows from before the step are replaced"
        );
        assert_eq!(
            times_with_steps(&[[5001, 10, 25], [5002, 6, 7]], 5000, 5000),
            [5000, 5002, 5002],
            "the second step went further back"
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
