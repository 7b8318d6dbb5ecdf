//! Compares a snapshot of a stream and its durable with the previous snapshot. Pure. The pipeline
//! takes a snapshot every `delivery.watch_interval`, shows it as metrics and logs the [`Notice`]s.
//! A notice comes only when something changes.
//!
//! This module watches the stream. `stages/watch` watches rules, and a *watcher* is a pipeline
//! without a sink.

mod changes;
mod grace;
mod interest;
mod lost;
#[cfg(test)]
mod tests;

use std::time::Duration;

use jetsink_diagnostics::Warning;

pub use self::changes::account_fill;
use self::grace::Grace;
pub use self::interest::Census;
use self::lost::Losses;
pub use self::lost::{delivered_or_reported, needs_next_message, removed_before_first_delivery};
use crate::api::StreamSnapshot;

/// A line for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The code of the change. It never changes.
    pub code: &'static str,
    /// Whether the line is a warning.
    pub warns: bool,
    /// What has changed, with figures.
    pub text: String,
}

impl Notice {
    fn warning(code: &'static str, text: String) -> Self {
        Self {
            code,
            warns: true,
            text,
        }
    }

    fn fact(code: &'static str, text: String) -> Self {
        Self {
            code,
            warns: false,
            text,
        }
    }
}

/// What has changed since the last snapshot.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Lines for the log.
    pub notices: Vec<Notice>,
    /// What an operator should look at now.
    pub warnings: Vec<(Warning, String)>,
    /// Messages that were published and never stored.
    pub vanished: u64,
    /// Messages deleted after they were delivered and before they were settled.
    pub deleted_in_flight: u64,
    /// Messages that were removed before they were delivered.
    pub removed_unread: u64,
    /// Messages were or may have been removed before their delivery, other than by newer values of
    /// their keys. It is also set if the removals raise no alarm because the durable is new.
    pub may_have_lost: bool,
    /// How many of the two, stream and durable, have a new leader.
    pub leader_changes: u64,
    /// How long the ack floor has not moved although messages were open.
    pub ack_floor_age: Duration,
    /// How full the limits are, in percent: messages and bytes of the stream, bytes of the account; 0 without a limit.
    pub fill: [u64; 3],
}

impl Report {
    /// Adds a warning. The log has it only when it `is_new`.
    fn warn(&mut self, warning: Warning, text: String, is_new: bool) {
        if is_new {
            self.notices
                .push(Notice::warning(warning.as_str(), text.clone()));
        }
        self.warnings.push((warning, text));
    }
}

/// Remembers the last snapshot.
#[derive(Debug, Default)]
pub struct Watch {
    before: Option<StreamSnapshot>,
    ack_floor_moved_at: Duration,
    first_sequence_moved_at: Duration,
    reported: Reported,
    losses: Losses,
    grace: Option<Grace>,
}

/// What was reported and still holds.
#[derive(Debug, Default)]
struct Reported {
    fill: [u64; 3],
    at_limit: bool,
    clogged: bool,
    reset: bool,
}

impl Watch {
    /// The number of deleted messages at the last snapshot. If it has grown, the deleted sequences are read.
    #[must_use]
    pub fn deleted_before(&self) -> Option<u64> {
        self.before
            .as_ref()
            .map(|before| before.stream.state.num_deleted)
    }

    /// Takes the snapshot from before the first pull. It also shows what was deleted while no daemon ran. `in_sink`: how many of the
    /// removed messages behind the position of the durable the sink has.
    pub fn take_first(&mut self, snapshot: StreamSnapshot, in_sink: u64) -> Report {
        let mut report = self.take(snapshot);
        if let Some(snapshot) = &self.before {
            lost::removed_while_away(snapshot, in_sink, &mut report);
            changes::report_reset_while_away(snapshot, &mut report);
        }
        report
    }

    /// Tolerates the first removals after the last snapshot, if its durable has never delivered.
    /// `is_created_now`: jetsink has just created the durable.
    pub fn begin_grace(&mut self, is_created_now: bool) {
        let first = self.before.as_ref();
        self.grace = first.and_then(|first| Grace::begin(first, is_created_now));
    }

    /// While the grace lasts, the time of its end. A snapshot at that time tells the tolerated
    /// removals from later ones.
    pub fn grace_end(&self) -> Option<Duration> {
        self.grace.as_ref().map(|grace| grace.end)
    }

    /// How many messages the report of the last snapshot proves to be lost.
    pub fn certain_loss(&self, report: &Report) -> u64 {
        let is_certain = report.may_have_lost && self.last().is_some_and(lost::can_prove_loss);
        if is_certain { report.removed_unread } else { 0 }
    }

    /// The last snapshot.
    pub const fn last(&self) -> Option<&StreamSnapshot> {
        self.before.as_ref()
    }

    /// Compares a snapshot with the last one.
    pub fn take(&mut self, mut snapshot: StreamSnapshot) -> Report {
        let before = self.before.take();
        let grace = self.grace.take();
        // One missing response does not mean that there is room again.
        snapshot.account = snapshot
            .account
            .or_else(|| before.as_ref()?.account.clone());
        let mut report = Report::default();
        let was_paused = before.as_ref().is_some_and(|before| before.durable.paused);
        self.note_times(before.as_ref(), &snapshot);
        if snapshot.durable.open() > 0 {
            report.ack_floor_age = snapshot.at.saturating_sub(self.ack_floor_moved_at);
        }
        if let Some(before) = before
            .as_ref()
            .filter(|before| snapshot.stream.is_same_as(before.stream.created_at()))
        {
            if changes::report_reset(before, &snapshot, &mut self.reported.reset, &mut report) {
                self.losses = Losses::starting_at(&snapshot);
            } else {
                self.losses.compare(before, &snapshot, &mut report);
                self.grace = grace.and_then(|grace| grace.apply(before, &snapshot, &mut report));
            }
            changes::compare(before, &snapshot, &mut report);
        } else {
            self.losses = Losses::starting_at(&snapshot);
        }
        changes::report_paused(&snapshot, was_paused, &mut report);
        changes::report_limits(&snapshot, &mut self.reported.fill, &mut report);
        changes::report_ack_pending(&snapshot, &mut self.reported.at_limit, &mut report);
        let age = snapshot.at.saturating_sub(self.first_sequence_moved_at);
        changes::report_clogged(&snapshot, age, &mut self.reported.clogged, &mut report);
        self.before = Some(snapshot);
        report
    }

    fn note_times(&mut self, before: Option<&StreamSnapshot>, snapshot: &StreamSnapshot) {
        let Some(before) = before else {
            self.ack_floor_moved_at = snapshot.at;
            self.first_sequence_moved_at = snapshot.at;
            return;
        };
        if before.durable.ack_floor.stream_seq != snapshot.durable.ack_floor.stream_seq
            || before.durable.open() == 0
        {
            self.ack_floor_moved_at = snapshot.at;
        }
        if before.stream.state.first_seq != snapshot.stream.state.first_seq
            || before.stream.state.messages == 0
        {
            self.first_sequence_moved_at = snapshot.at;
        }
    }
}
