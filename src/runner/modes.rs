//! Decides what the runner may do in the modes that are active.
//!
//! Each part of the runner enters and leaves its own mode, and [`ActiveModes::limits`] combines
//! them. The strictest mode wins, with one exception: during a catch-up, the small pulls of trials,
//! of the breaker and of probation do not apply. `flow_control.rs` then fits the pull to the memory.

/// The number of new messages that a trial of the rejection breaker checks, and of withheld dead
/// letters that are published at once to make room.
pub(super) const TRIAL_SIZE: usize = 16;

/// The modes that restrict pulls or writes. The default value is the ordinary flow.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ActiveModes {
    /// The process stood still or was disconnected for longer than the ack wait, so its messages
    /// may be outdated.
    pub(super) freeze: bool,
    /// Another daemon works, or may be working.
    pub(super) standby: bool,
    /// Nothing is written until a probe of the sink passes.
    pub(super) hold: bool,
    /// Messages that are stuck here are about to go back to the server, for another daemon.
    pub(super) handover: bool,
    /// Unsent records are being recalled from the rounds, to keep the order of their keys.
    pub(super) key_recall: bool,
    /// After repeated crashes, pulls and writes alternate (`turns.rs`).
    pub(super) probation: bool,
    pub(super) rejection_breaker: RejectionBreakerMode,
    /// Probes pass but all writes fail, so only single messages are written. The next trial wants
    /// this many more messages to choose from.
    pub(super) trials: Option<usize>,
    /// Older messages are unsettled elsewhere. The wait for them wants this many more deliveries.
    pub(super) catch_up: Option<usize>,
    pub(super) backfill: Option<BackfillDemand>,
}

/// The state of `dead_letter.breaker`, which opens after too many rejections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RejectionBreakerMode {
    #[default]
    Closed,
    /// A few new messages may show whether the rejections are over.
    Trial,
    /// The next trial is not due, or the messages of a trial are being written.
    Waiting,
}

/// The messages that a run with a fixed range still expects.
#[derive(Clone, Copy, Debug)]
pub(super) struct BackfillDemand {
    pub(super) wanted: usize,
    pub(super) has_open_pulls: bool,
}

/// The kinds of work that the output may begin. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AllowedWork {
    Nothing,
    /// The dead letters that `delivery.dead_letter_sequences` asks for.
    ListedDeadLetters,
    /// Ending the waits of failed records, and asking the sink which messages it has.
    Verdicts,
    /// The rounds of retries, trials and suspects.
    Retries,
    /// The rounds of new batches.
    Batches,
}

/// The limits that the active modes set. `usize::MAX` leaves a limit to the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ModeLimits {
    /// The most messages that the open pulls may ask for.
    pub(super) max_pull: usize,
    pub(super) work: AllowedWork,
    /// The most rounds that may run at once.
    pub(super) max_rounds: usize,
    pub(super) max_batch_size: usize,
    /// A batch that is not full may wait for more messages although the sink is idle.
    pub(super) may_linger: bool,
    /// On probation, a batch lingers in the intake instead, unless a trial needs it at once.
    pub(super) may_linger_in_intake: bool,
    /// New messages may use all the memory for failed messages. Trials need messages to choose
    /// from, and a catch-up must hold all that an earlier process had.
    pub(super) may_fill_waiting_room: bool,
}

impl ActiveModes {
    pub(super) fn limits(&self) -> ModeLimits {
        let is_breaker_open = self.rejection_breaker != RejectionBreakerMode::Closed;
        let (max_rounds, max_batch_size) = if is_breaker_open {
            (1, TRIAL_SIZE)
        } else {
            (usize::MAX, usize::MAX)
        };

        let work = if self.freeze || self.hold {
            AllowedWork::Nothing
        } else if self.rejection_breaker == RejectionBreakerMode::Waiting {
            AllowedWork::ListedDeadLetters
        } else if self.key_recall {
            AllowedWork::Verdicts
        } else if self.trials.is_some() {
            AllowedWork::Retries
        } else {
            AllowedWork::Batches
        };

        let pull = if self.freeze
            || self.standby
            || self.waits_for_sink()
            || self.rejection_breaker == RejectionBreakerMode::Waiting
        {
            0
        } else if let Some(wanted) = self.catch_up {
            // A catch-up limits its own pulls by the delivery counts.
            wanted
        } else if self.probation {
            1
        } else {
            self.trials.unwrap_or(usize::MAX).min(max_batch_size)
        };

        ModeLimits {
            max_pull: self
                .backfill
                .map_or(pull, |backfill| pull.min(backfill.wanted)),
            work,
            max_rounds,
            max_batch_size,
            may_linger: !self.probation && !self.is_end_of_backfill(),
            may_linger_in_intake: !is_breaker_open && self.trials.is_none(),
            may_fill_waiting_room: self.trials.is_some() || self.catch_up.is_some(),
        }
    }

    /// Returns whether the state of the sink leaves no use for more messages.
    pub(super) fn waits_for_sink(&self) -> bool {
        self.hold || self.handover || self.trials == Some(0)
    }

    /// Returns whether all messages of a backfill have arrived.
    pub(super) fn is_end_of_backfill(&self) -> bool {
        self.backfill
            .is_some_and(|backfill| backfill.wanted == 0 && !backfill.has_open_pulls)
    }
}

#[cfg(test)]
mod tests {
    use super::AllowedWork::{Batches, ListedDeadLetters, Nothing, Retries, Verdicts};
    use super::*;

    const ANY: usize = usize::MAX;

    /// The largest pull, the work, the rounds at once, the batch size, and whether batches linger.
    type Row = (usize, AllowedWork, usize, usize, bool);

    /// Rows that begin with the same word are states of one mode.
    const TABLE: [(&str, Row); 15] = [
        ("ordinary", (ANY, Batches, ANY, ANY, true)),
        ("freeze", (0, Nothing, ANY, ANY, true)),
        ("hold", (0, Nothing, ANY, ANY, true)),
        ("standby", (0, Batches, ANY, ANY, true)),
        ("handover", (0, Batches, ANY, ANY, true)),
        ("recall", (ANY, Verdicts, ANY, ANY, true)),
        ("probation", (1, Batches, ANY, ANY, false)),
        ("breaker waiting", (0, ListedDeadLetters, 1, 16, true)),
        ("breaker trial", (16, Batches, 1, 16, true)),
        ("trials choosing", (20, Retries, ANY, ANY, true)),
        ("trials writing", (0, Retries, ANY, ANY, true)),
        ("catch-up", (50, Batches, ANY, ANY, true)),
        ("backfill pulling", (18, Batches, ANY, ANY, true)),
        ("backfill receiving", (0, Batches, ANY, ANY, true)),
        ("backfill ended", (0, Batches, ANY, ANY, false)),
    ];

    fn limits(names: &[&str]) -> ModeLimits {
        let backfill = |wanted, has_open_pulls| {
            Some(BackfillDemand {
                wanted,
                has_open_pulls,
            })
        };
        let mut modes = ActiveModes::default();
        for name in names {
            match *name {
                "freeze" => modes.freeze = true,
                "standby" => modes.standby = true,
                "hold" => modes.hold = true,
                "handover" => modes.handover = true,
                "recall" => modes.key_recall = true,
                "probation" => modes.probation = true,
                "breaker waiting" => modes.rejection_breaker = RejectionBreakerMode::Waiting,
                "breaker trial" => modes.rejection_breaker = RejectionBreakerMode::Trial,
                "trials choosing" => modes.trials = Some(20),
                "trials writing" => modes.trials = Some(0),
                "catch-up" => modes.catch_up = Some(50),
                "backfill pulling" => modes.backfill = backfill(18, false),
                "backfill receiving" => modes.backfill = backfill(0, true),
                "backfill ended" => modes.backfill = backfill(0, false),
                other => assert_eq!(other, "ordinary"),
            }
        }
        modes.limits()
    }

    fn row(names: &[&str]) -> Row {
        let allowed = limits(names);
        (
            allowed.max_pull,
            allowed.work,
            allowed.max_rounds,
            allowed.max_batch_size,
            allowed.may_linger,
        )
    }

    #[test]
    fn each_mode_has_its_limits() {
        for (name, expected) in TABLE {
            assert_eq!(row(&[name]), expected, "{name}");
            let allowed = limits(&[name]);
            let has_trials = name.starts_with("trials");
            assert_eq!(
                allowed.may_fill_waiting_room,
                has_trials || name == "catch-up"
            );
            assert_eq!(
                allowed.may_linger_in_intake,
                !has_trials && !name.starts_with("breaker")
            );
        }
    }

    #[test]
    fn the_stricter_of_two_modes_wins_except_for_the_pulls_of_a_catch_up() {
        for (index, (first, a)) in TABLE.into_iter().enumerate() {
            for (second, b) in TABLE.into_iter().skip(index) {
                if first.split(' ').next() == second.split(' ').next() {
                    continue;
                }
                let pull = match (first, second) {
                    ("probation" | "breaker trial" | "trials choosing", "catch-up") => b.0,
                    _ => a.0.min(b.0),
                };
                let expected = (pull, a.1.min(b.1), a.2.min(b.2), a.3.min(b.3), a.4 && b.4);
                assert_eq!(row(&[first, second]), expected, "{first} with {second}");
            }
        }
    }
}
