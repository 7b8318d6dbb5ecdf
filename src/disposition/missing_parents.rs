//! Sets the deadline of a row that cannot be stored because its parent row, the target of a foreign
//! key, is missing (docs/internals/guarantees.md#missing-parents). This file reads no clock: the
//! caller passes the time, and the `limit` of the wait.
//!
//! Normally each row gets its own deadline. Rows that lack their parents without a stored message
//! between them are a *streak*. A streak of more than [`MAX_IN_A_ROW`] rows starts or extends the
//! *run*. All rows of the run share one deadline, so that its later rows do not each stop the flow
//! for the whole limit again.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

use super::give_up::MAX_IN_A_ROW;

/// The wait of one record for its parent row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParentWait {
    /// No time limit applies. The record becomes a dead letter only if it keeps failing while other
    /// records are stored.
    Unlimited,
    /// The wait ends at this time, which is the record's own.
    Alone(Instant),
    /// The wait ends at this time, which the whole run shares.
    InRun(Instant),
    /// The record gets a dead letter if its parent is still missing.
    Over,
}

/// The recent rows without parents.
#[derive(Debug, Default)]
pub struct MissingParents {
    /// The rows since the last stored message.
    streak: Option<MissingParentStreak>,
    /// The long streaks, merged. Unlike a streak, the run continues when an unrelated message is
    /// stored.
    run: Option<MissingParentStreak>,
}

#[derive(Clone, Debug)]
struct MissingParentStreak {
    rows: usize,
    sequences: RangeInclusive<u64>,
    deadline: Instant,
    last_row: Instant,
}

impl ParentWait {
    pub(crate) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Alone(deadline) | Self::InRun(deadline) => Some(deadline),
            Self::Unlimited | Self::Over => None,
        }
    }

    /// Whether the record should now get its last try.
    pub fn has_expired(self, now: Instant) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
    }
}

impl MissingParents {
    /// Notes a stored message. If the message has waited for its parent, the parents' pipeline is
    /// only behind, so later rows get a full wait again.
    pub const fn note_stored(&mut self, has_waited: bool) {
        self.streak = None;
        if has_waited {
            self.run = None;
        }
    }

    /// Notes the first failure of a row without its parent.
    pub fn note_missing(&mut self, sequence: u64, limit: Duration, now: Instant) {
        // Forget a streak or run whose deadline and last row are both more than `limit` ago.
        for streak in [&mut self.streak, &mut self.run] {
            streak
                .take_if(|streak| now.duration_since(streak.last_row.max(streak.deadline)) > limit);
        }
        let streak = self.streak.get_or_insert_with(|| MissingParentStreak {
            rows: 0,
            sequences: sequence..=sequence,
            deadline: now + limit,
            last_row: now,
        });
        streak.add(sequence, now);
        if streak.rows > MAX_IN_A_ROW {
            self.run
                .get_or_insert_with(|| streak.clone())
                .add(sequence, now);
        }
    }

    /// Returns the wait of the row with this stream sequence, which has just failed. The row keeps
    /// its `earlier` wait, unless it has become part of the run or its deadline has passed.
    pub fn wait_of(
        &self,
        sequence: u64,
        earlier: Option<ParentWait>,
        limit: Duration,
        now: Instant,
    ) -> ParentWait {
        let run = self
            .run
            .as_ref()
            .filter(|run| run.sequences.contains(&sequence));
        let wait = match (earlier, run) {
            (Some(wait @ (ParentWait::InRun(_) | ParentWait::Over)), _)
            | (Some(wait @ ParentWait::Alone(_)), None) => wait,
            (_, Some(run)) => ParentWait::InRun(run.deadline),
            (None | Some(ParentWait::Unlimited), None) => ParentWait::Alone(now + limit),
        };
        if wait.has_expired(now) {
            ParentWait::Over
        } else {
            wait
        }
    }
}

impl MissingParentStreak {
    fn add(&mut self, sequence: u64, now: Instant) {
        self.rows += 1;
        self.sequences =
            sequence.min(*self.sequences.start())..=sequence.max(*self.sequences.end());
        self.last_row = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    /// Returns the wait of the first row.
    fn fail(
        state: &mut MissingParents,
        sequences: RangeInclusive<u64>,
        now: Instant,
    ) -> ParentWait {
        for sequence in sequences.clone() {
            state.note_missing(sequence, LIMIT, now);
        }
        state.wait_of(*sequences.start(), None, LIMIT, now)
    }

    #[test]
    fn a_run_has_one_wait_and_a_single_row_has_its_own() {
        let mut state = MissingParents::default();
        let began = Instant::now();
        let end = began + LIMIT;
        assert_eq!(fail(&mut state, 1..=16, began), ParentWait::Alone(end));
        assert_eq!(
            fail(&mut state, 17..=99, began + LIMIT / 2),
            ParentWait::InRun(end)
        );
        assert_eq!(fail(&mut state, 100..=100, end), ParentWait::Over);
        state.note_stored(false);
        assert_eq!(fail(&mut state, 102..=199, end), ParentWait::Over);
        state.note_stored(false);
        assert_eq!(
            fail(&mut state, 201..=201, end),
            ParentWait::Alone(end + LIMIT)
        );
    }

    #[test]
    fn a_parent_that_arrives_or_a_quiet_time_gives_the_next_run_a_full_wait() {
        for (has_waited, pause) in [(true, LIMIT), (false, 3 * LIMIT)] {
            let mut state = MissingParents::default();
            let began = Instant::now();
            fail(&mut state, 1..=99, began);
            state.note_stored(has_waited);
            let now = began + pause;
            assert_eq!(
                fail(&mut state, 101..=199, now),
                ParentWait::InRun(now + LIMIT)
            );
        }
    }
}
