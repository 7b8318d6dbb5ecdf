//! Counts the tasks that the output has started and that have not ended yet.
//!
//! Most of them are *rounds*, each of which checks, writes and settles one batch. The counts decide
//! how many more rounds may start.

use super::round::RoundPurpose;

/// The kinds of task that are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputTask {
    Round(RoundPurpose),
    /// Waits for a request that is still in flight after its round.
    LateRequest,
    /// Gives messages back to the server.
    GiveBack,
}

/// The running rounds, and the tasks that hold messages outside of a round.
#[derive(Debug, Default)]
pub(super) struct RunningRounds {
    /// The rounds that retry waiting records.
    retries: usize,
    other_rounds: usize,
    late_requests: usize,
    giving_back: usize,
    /// Whether the running round must run alone, because newer messages must not overtake its
    /// messages.
    is_exclusive: bool,
}

impl RunningRounds {
    pub(super) const fn begin(&mut self, task: OutputTask) {
        *self.counter(task) += 1;
    }

    pub(super) const fn end(&mut self, task: OutputTask) {
        *self.counter(task) -= 1;
        if matches!(task, OutputTask::Round(_)) {
            self.is_exclusive = false;
        }
    }

    const fn counter(&mut self, task: OutputTask) -> &mut usize {
        match task {
            OutputTask::Round(RoundPurpose::Retry) => &mut self.retries,
            OutputTask::Round(_) => &mut self.other_rounds,
            OutputTask::LateRequest => &mut self.late_requests,
            OutputTask::GiveBack => &mut self.giving_back,
        }
    }

    /// Lets no other round begin until the running round has ended.
    pub(super) const fn make_exclusive(&mut self) {
        self.is_exclusive = true;
    }

    /// Returns how many more rounds can begin, if `limit` rounds can run at once.
    pub(super) const fn free(&self, limit: usize) -> usize {
        let limit = if self.is_exclusive { 1 } else { limit };
        limit.saturating_sub(self.retries + self.other_rounds)
    }

    /// Returns how many of the free rounds can retry records. New messages keep half of the rounds,
    /// because waiting records can be slow to fail.
    pub(super) fn free_for_retries(&self, limit: usize) -> usize {
        let share = limit.div_ceil(2).saturating_sub(self.retries);
        share.min(self.free(limit))
    }

    pub(super) const fn is_writing(&self) -> bool {
        self.retries + self.other_rounds > 0
    }

    pub(super) const fn late_requests(&self) -> usize {
        self.late_requests
    }

    pub(super) const fn is_giving_back(&self) -> bool {
        self.giving_back > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_leave_half_of_the_rounds_to_new_messages() {
        let mut running = RunningRounds::default();
        assert_eq!(running.free_for_retries(1), 1);
        running.begin(OutputTask::Round(RoundPurpose::Retry));
        running.begin(OutputTask::Round(RoundPurpose::Retry));
        assert_eq!((running.free_for_retries(4), running.free(4)), (0, 2));
    }

    #[test]
    fn only_the_end_of_an_exclusive_round_lets_other_rounds_begin() {
        let mut running = RunningRounds::default();
        running.begin(OutputTask::LateRequest);
        running.begin(OutputTask::Round(RoundPurpose::Trial));
        running.make_exclusive();
        running.end(OutputTask::LateRequest);
        assert_eq!(running.free(4), 0);
        running.end(OutputTask::Round(RoundPurpose::Trial));
        assert_eq!((running.free(4), running.is_writing()), (4, false));
    }
}
