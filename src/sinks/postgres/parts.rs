//! Stores a batch with bad rows, and finds them within the server (`parts.sql`).
//!
//! A block of PL/pgSQL inserts a few messages at a time, and those of a failed part one by one.
//! Each attempt is a subtransaction, of which a transaction should have few. So a batch takes
//! several steps, and each step is a transaction and one round trip.

use jetsink_sinks_table::{TableLayout, TableSchema};
use serde::Deserialize;

use super::copy_text::text_literal;
use super::error::RowError;
use super::stage::{NUMBER_COLUMNS, insert, no_rows};

/// The temporary table. Its rows must outlast a commit, so each batch creates and drops it.
pub(super) const PARTS_TABLE: &str = "jetsink_parts";
pub(super) const DROP_PARTS: &str = "DROP TABLE IF EXISTS pg_temp.jetsink_parts";

/// The limit for one transaction. From 64 on, other sessions and standbys must search `pg_subtrans`
/// to see a row.
const MAX_SUBTRANSACTIONS: usize = 60;
/// A pattern for the SQLSTATEs that a row can cause without a `RAISE`. The session decides whether
/// each permits it to leave the row out.
const ERRORS_OF_ROWS: &str = "^(22|23|44|54|P0)";
/// The errors that end a step at once, since each further attempt could wait again.
const CONFLICTS: &str = "lock_not_available OR transaction_rollback";

const FIRST_PART_SIZE: usize = 16;
/// If bad messages are further apart than this, it is cheaper to repeat a `COPY` around each than to
/// insert in parts.
const MAX_BAD_MESSAGE_DISTANCE: usize = 400;

/// The SQL for one table.
pub(super) struct Parts {
    /// Creates the temporary table.
    pub(super) create: String,
    /// The PL/pgSQL block, as a string literal.
    block: String,
}

/// What one step has done.
#[derive(Deserialize)]
pub(super) struct Step {
    /// The number of the message with which the next step begins.
    pub(super) next: usize,
    /// The error of each message that the step has left out.
    pub(super) errors: Vec<RowError>,
}

impl Parts {
    /// `table` is quoted already.
    pub(super) fn new(table: &str, existing: &TableSchema, layout: &TableLayout) -> Self {
        let block = format!(
            include_str!("parts.sql"),
            parts = PARTS_TABLE,
            table = text_literal(table),
            insert = insert(table, "unnest(jetsink_part)", existing, layout).without_count(),
            errors_of_rows = ERRORS_OF_ROWS,
            conflicts = CONFLICTS,
            max_subtransactions = MAX_SUBTRANSACTIONS,
        );
        Self {
            // A pooler can keep the table of a client whose commit has failed.
            create: format!(
                "{DROP_PARTS}; CREATE TEMP TABLE {PARTS_TABLE} ({NUMBER_COLUMNS}) AS {}",
                no_rows(table, existing, layout)
            ),
            block: text_literal(&block),
        }
    }

    /// The statements whose last row is the [`Step`] as JSON. The numbers stand outside the block,
    /// so that `pg_stat_statements` has only one entry for it. Deferred constraints fail before the
    /// commit, while a pooler still lets jetsink drop the table.
    pub(super) fn step(&self, next: usize, part_size: usize) -> String {
        format!(
            "SELECT set_config('jetsink.next', '{next}', true), set_config('jetsink.part_size', '{part_size}', true); \
             DO {}; SET CONSTRAINTS ALL IMMEDIATE; SELECT current_setting('jetsink.step')",
            self.block
        )
    }
}

/// How frequent bad messages have been lately.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FailureRate {
    messages: usize,
    bad: usize,
}

impl FailureRate {
    /// Counts some messages, of which `bad` have failed at the server. Earlier counts fade.
    pub(super) const fn note(&mut self, messages: usize, bad: usize) {
        if self.messages > MAX_BAD_MESSAGE_DISTANCE {
            self.messages /= 2;
            self.bad /= 2;
        }
        self.messages += messages;
        self.bad += bad;
    }

    /// Whether bad messages are frequent enough to search for them within the server.
    pub(super) const fn is_high(self) -> bool {
        self.bad > 1 && self.messages / self.bad < MAX_BAD_MESSAGE_DISTANCE
    }

    /// How many messages to insert at once. The square root of the distance between bad messages
    /// needs the fewest statements.
    pub(super) fn part_size(self) -> usize {
        let distance = self.messages.checked_div(self.bad);
        distance.map_or(FIRST_PART_SIZE, |distance| {
            distance.clamp(1, MAX_BAD_MESSAGE_DISTANCE).isqrt()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_follow_the_share_of_bad_messages() {
        let mut frequency = FailureRate::default();
        for (bad, is_high, part_sizes) in [
            (500, true, 1..=1),
            (100, true, 3..=3),
            (10, true, 9..=10),
            (1, false, 20..=20),
            (0, false, 16..=16),
        ] {
            for _ in 0..10 {
                frequency.note(1000, bad);
            }
            assert_eq!(frequency.is_high(), is_high, "{bad}");
            assert!(part_sizes.contains(&frequency.part_size()), "{frequency:?}");
        }
    }
}
