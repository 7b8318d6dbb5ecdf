//! The setting `merge_key`: decides, without any I/O, which values of a message are older than
//! those in its row (docs/guides/own-tables.md#late-messages).
//!
//! For each row, the ledger records the *writer* of each parameter: the newest message that has
//! given it a value. An older message gets NULL for that parameter, which changes nothing.

use std::collections::BTreeMap;

use jetsink_message::envelope::Identity;
use serde::{Deserialize, Serialize};

use super::parameters::StatementProgram;
use crate::{ColumnValue, TimePrecision};

/// The stream sequence of a message, and its time in microseconds since 1970. Its JSON is a stored
/// format (docs/reference/formats.md#ledger).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ValueWriter(u64, i64);

/// The writer of each parameter of one row, by the parameter's name.
pub(super) type RowWriters = BTreeMap<String, ValueWriter>;

/// The parameters of the statements, each with its position.
pub(super) struct MergeParameters<'a> {
    program: &'a StatementProgram,
    key: Vec<usize>,
    others: Vec<(usize, &'a str)>,
}

/// What a message brings to its row.
pub(super) struct RowChange<'a> {
    pub(super) key_hash: u128,
    writer: ValueWriter,
    /// The message is redriven, restored or repaired.
    is_late: bool,
    /// The position and the name of each parameter that is neither NULL nor in the key.
    values: Vec<(usize, &'a str)>,
}

/// The writers that one transaction has read and changed, by the hash of their row's key.
#[derive(Debug, Default)]
pub(super) struct TransactionWriters {
    pub(super) stored: BTreeMap<u128, RowWriters>,
    /// The rows that messages have changed whose statements have succeeded.
    pub(super) changed: BTreeMap<u128, RowWriters>,
    /// The changes since the last savepoint, which can still be rolled back.
    pub(super) tentative: BTreeMap<u128, RowWriters>,
}

impl ValueWriter {
    /// The time tells a late message from the first messages of a stream that was created again.
    /// The sequence decides if a server's clock has gone back.
    const fn is_older_than(self, other: Self) -> bool {
        self.0 < other.0 && self.1 <= other.1
    }
}

impl RowChange<'_> {
    /// A late message can be from an earlier stream of this name, whose sequences say nothing.
    const fn is_older_than(&self, other: ValueWriter) -> bool {
        self.writer.is_older_than(other) || (self.is_late && self.writer.1 < other.1)
    }
}

impl<'a> MergeParameters<'a> {
    /// `names` are those of all configured parameters, in the order of their positions.
    pub(super) fn new(
        program: &'a StatementProgram,
        names: impl Iterator<Item = &'a str>,
        merge_key: &[String],
    ) -> Self {
        let (key, mut others): (Vec<_>, Vec<_>) = names
            .enumerate()
            .partition(|(_, name)| merge_key.iter().any(|of_key| of_key == name));
        // Only a word can be a statement's parameter, so the stored names need no escapes.
        others.retain(|(position, _)| program.reads(*position));
        Self {
            program,
            key: key.into_iter().map(|(position, _)| position).collect(),
            others,
        }
    }

    /// Describes a message that has these values. For a copy, `original` is the first message.
    pub(super) fn change(
        &self,
        original: Identity,
        is_late: bool,
        values: &[ColumnValue<'_>],
        precision: TimePrecision,
    ) -> RowChange<'a> {
        let has_value = |(position, _): &(usize, &str)| {
            values
                .get(*position)
                .is_some_and(|value| *value != ColumnValue::Null)
        };
        let key = self.key.iter().copied();
        RowChange {
            key_hash: self.program.hash_of(key, values, precision),
            writer: ValueWriter(original.sequence, original.stored_at.0 / 1000),
            is_late,
            values: self.others.iter().copied().filter(has_value).collect(),
        }
    }
}

impl TransactionWriters {
    /// Tentatively records the message as the writer of its values. Returns the positions of the
    /// parameters that have a newer writer instead.
    pub(super) fn merge(&mut self, change: &RowChange<'_>) -> Vec<usize> {
        if change.values.is_empty() {
            return Vec::new();
        }
        let hash = change.key_hash;
        let row = self.tentative.entry(hash).or_insert_with(|| {
            let known = self.changed.get(&hash).or_else(|| self.stored.get(&hash));
            known.cloned().unwrap_or_default()
        });
        let mut outdated = Vec::new();
        for &(position, name) in &change.values {
            match row.get_mut(name) {
                Some(writer) if change.is_older_than(*writer) => outdated.push(position),
                Some(writer) => *writer = change.writer,
                None => drop(row.insert(name.to_owned(), change.writer)),
            }
        }
        outdated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 2] = ["status", "total"];

    /// A message that has values for the parameters at these positions.
    fn change(key_hash: u128, (sequence, time): (u64, i64), given: &[usize]) -> RowChange<'static> {
        RowChange {
            key_hash,
            writer: ValueWriter(sequence, time),
            is_late: false,
            values: given.iter().map(|at| (*at, NAMES[*at])).collect(),
        }
    }

    #[test]
    fn a_late_message_keeps_only_the_values_that_no_newer_message_of_its_row_has() {
        let mut writers = TransactionWriters::default();
        assert!(writers.merge(&change(1, (9, 90), &[0])).is_empty());
        assert_eq!(writers.merge(&change(1, (5, 50), &[0, 1])), [0]);
        assert_eq!(writers.merge(&change(1, (4, 40), &[0, 1])), [0, 1]);
        assert_eq!(writers.merge(&change(1, (7, 70), &[0, 1])), [0]);
        assert!(writers.merge(&change(2, (1, 10), &[0, 1])).is_empty());
        assert_eq!(
            serde_json::to_string(&writers.tentative[&1]).unwrap(),
            r#"{"status":[9,90],"total":[7,70]}"#
        );
    }

    #[test]
    fn older_means_a_lower_sequence_and_no_later_time() {
        for (writer, is_older) in [
            ((4, 40), true),
            ((4, 50), true),
            ((5, 50), false),
            ((1, 60), false),
            ((6, 40), false),
        ] {
            let mut writers = TransactionWriters::default();
            writers.merge(&change(1, (5, 50), &[0]));
            let outdated = writers.merge(&change(1, writer, &[0]));
            assert_eq!(!outdated.is_empty(), is_older, "{writer:?}");
        }
    }

    #[test]
    fn a_message_that_is_rolled_back_is_no_writer() {
        let mut writers = TransactionWriters::default();
        writers.merge(&change(1, (5, 50), &[0]));
        writers.changed.append(&mut writers.tentative);
        writers.merge(&change(1, (9, 90), &[0, 1]));
        writers.tentative.clear();
        assert_eq!(writers.merge(&change(1, (3, 30), &[0, 1])), [0]);
    }

    #[test]
    fn a_late_message_is_also_older_by_its_time_alone() {
        for (writer, is_older) in [((6, 40), true), ((6, 50), false), ((4, 60), false)] {
            let mut writers = TransactionWriters::default();
            writers.merge(&change(1, (5, 50), &[0]));
            let late = RowChange {
                is_late: true,
                ..change(1, writer, &[0])
            };
            assert_eq!(!writers.merge(&late).is_empty(), is_older, "{writer:?}");
        }
    }
}
