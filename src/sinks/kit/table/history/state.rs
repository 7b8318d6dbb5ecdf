//! What one table knows about lost writes of its stream, and the decisions that need no request.
//!
//! Of two rows of a key, the higher rank (`stream_created`, sequence) wins. A stream "steps back"
//! when its server loses messages and reuses their sequences. The new messages then get a later
//! `stream_created`, a new epoch, so that they win against the rows of the lost messages. A scan
//! reads the existing epochs from the table.

use std::time::Duration;

use tokio::time::Instant;

use super::proof::is_before;
use super::recent::RecentMessages;
use crate::base::clock::Timestamp;
use crate::message::envelope::{Envelope, Identity, Origin};
use crate::sinks::kit::table::epochs::{Epoch, Epochs, StepBack};
use crate::sinks::kit::table::version::RowVersion;

/// Messages ask for a scan of the table at most this often.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// A message that is being written.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks::kit::table) struct RankedMessage {
    pub(super) identity: Identity,
    /// The sequence in its rows, which for a redriven copy is that of the original.
    pub(super) row_sequence: u64,
    pub(super) arrival: Arrival,
    /// The value of `stream_created` in its rows.
    pub(in crate::sinks::kit::table) created: Timestamp,
    /// The stream has lost it since it was delivered.
    pub(super) is_lost: bool,
}

/// How a message has reached the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    FirstDelivery,
    Redelivery,
    /// By `audit --repair` or `dlq redrive --through-pipeline`.
    Command,
}

/// A message that this process has stored, and why the stream may have lost it.
#[derive(Clone, Copy, Debug)]
pub(super) enum LossEvidence {
    /// Another message has arrived with its sequence.
    Lost(Identity),
    /// A message with a lower sequence has arrived after it.
    Overtaken(Identity),
}

#[derive(Debug, Default)]
pub(super) struct HistoryState {
    pub(super) epochs: Epochs,
    /// The messages that this process has stored last.
    pub(super) recent: RecentMessages,
    /// The newest row when the table was read, until it is compared with the stream.
    pub(super) unverified_row: Option<RowVersion>,
    /// The table's newest row, if the comparison has shown that the stream has lost its message.
    pub(super) lost_row: Option<RowVersion>,
    /// The highest sequence that a lost message is known to have had.
    lost_through: u64,
    /// How often the client had connected when the table was scanned; `None` after a bind.
    pub(super) scanned_at_connect: Option<u64>,
    /// The sequence of the newest row at the last scan.
    scanned_through: u64,
    scan_requested_at: Option<Instant>,
}

impl RankedMessage {
    /// `epochs` are those with which its rows were encoded.
    pub(in crate::sinks::kit::table) fn new(envelope: &Envelope, epochs: &Epochs) -> Self {
        let sequence = envelope.stream_sequence;
        let origin = Origin::of_redriven(&envelope.headers, &envelope.source.stream);
        let row_sequence = origin.map_or(sequence, |origin| origin.sequence.min(sequence));
        let arrival = match (envelope.consumer_sequence, envelope.delivery_count) {
            (0, _) => Arrival::Command,
            (_, 0 | 1) => Arrival::FirstDelivery,
            _ => Arrival::Redelivery,
        };
        Self {
            identity: envelope.identity(),
            row_sequence,
            arrival,
            created: epochs.created_for(row_sequence),
            is_lost: false,
        }
    }

    /// Whether the message is a redriven dead letter, which ranks with the sequence of its
    /// original.
    pub(super) const fn is_redriven(&self) -> bool {
        self.row_sequence != self.identity.sequence
    }

    pub(super) const fn rank(&self) -> (Timestamp, u64) {
        (self.created, self.row_sequence)
    }

    /// Whether the row can be one that this message has written.
    pub(super) fn matches(&self, row: RowVersion) -> bool {
        self.rank() == row.rank() && !self.is_later_than(row)
    }

    /// Whether the row says that its message was stored before this one.
    pub(super) fn is_later_than(&self, row: RowVersion) -> bool {
        let is_earlier = |time| is_before(time, self.identity.stored_at);
        row.stored_at.is_some_and(is_earlier)
    }
}

impl HistoryState {
    pub(super) fn new(epochs: Epochs) -> Self {
        Self {
            epochs,
            ..Self::default()
        }
    }

    /// Records the epochs that a scan has found. They can include those of other streams.
    pub(super) fn note_scan(&mut self, in_table: &[Epoch]) {
        for epoch in in_table {
            self.add_step(epoch.as_step(), 0);
        }
        let rows = in_table.iter().map(Epoch::newest);
        let rows = rows.filter(|row| self.epochs.contains(row.created));
        let lost = rows.clone().filter(|row| self.epochs.supersedes(*row));
        let lost_through = lost.map(|row| row.sequence).max().unwrap_or_default();
        let newest = rows.max_by_key(|row| row.rank());
        self.lost_through = self.lost_through.max(lost_through);
        self.scanned_through = newest.map_or(0, |row| row.sequence);
        self.unverified_row = newest;
    }

    /// Whether to scan the table, after a new message has met a row that has its version already.
    /// Without a timestamp column, only the table's newest row can show whether that row is from a
    /// lost message. Redelivered, redriven and unordered messages meet rows anyway, and prove
    /// nothing.
    pub(super) fn requests_scan(&mut self, messages: &[RankedMessage]) -> bool {
        let is_new = |message: &RankedMessage| {
            message.arrival == Arrival::FirstDelivery
                && message.identity.sequence > self.scanned_through
                && !message.is_redriven()
                && self.may_need_new_epoch(message)
        };
        let is_due = |requested: Instant| requested.elapsed() >= SCAN_INTERVAL;
        let is_requested = messages.iter().all(is_new)
            && messages.is_sorted_by_key(|message| message.row_sequence)
            && self.scan_requested_at.is_none_or(is_due);
        if is_requested {
            self.scan_requested_at = Some(Instant::now());
        }
        is_requested
    }

    /// Whether the message is neither lost nor stored already.
    pub(super) fn may_need_new_epoch(&self, message: &RankedMessage) -> bool {
        !message.is_lost && !self.recent.contains(message.identity)
    }

    /// The stored message that may be lost, if one of these messages is not above all stored
    /// sequences.
    pub(super) fn loss_evidence(&self, messages: &[RankedMessage]) -> Option<LossEvidence> {
        let last = self.recent.last()?;
        let mut behind = messages
            .iter()
            .filter(|message| {
                message.identity.sequence <= last.sequence && self.may_need_new_epoch(message)
            })
            .peekable();
        behind.peek()?;
        let replaced =
            behind.filter_map(|message| self.recent.with_same_sequence(message.identity));
        Some(match replaced.max() {
            Some(replaced) => LossEvidence::Lost(replaced),
            None => LossEvidence::Overtaken(last),
        })
    }

    /// The version of the row that this message has written.
    pub(super) fn version_of(&self, message: Identity) -> RowVersion {
        RowVersion {
            created: self.epochs.created_for(message.sequence),
            sequence: message.sequence,
            stored_at: Some(message.stored_at),
        }
    }

    /// The messages that would start the epoch after a lost row, lowest sequence first.
    pub(super) fn successors(&self, lost: RowVersion, messages: &[RankedMessage]) -> Vec<Identity> {
        let mut successors: Vec<_> = messages
            .iter()
            .filter(|message| {
                let sequence = message.identity.sequence;
                sequence <= lost.sequence
                    && self.epochs.created_for(sequence) <= lost.created
                    && self.may_need_new_epoch(message)
                    && !self.precedes(message, lost)
            })
            .map(|message| message.identity)
            .collect();
        successors.sort_unstable();
        successors
    }

    /// Whether the message is from before the step back that lost this row. Clocks can go back, so
    /// times count only for a redelivery, or for a message from below an epoch that has begun
    /// already. Otherwise a message counts as new, since dropping it would lose it.
    fn precedes(&self, message: &RankedMessage, lost: RowVersion) -> bool {
        let is_repeated = match message.arrival {
            Arrival::FirstDelivery => self.epochs.supersedes(lost),
            Arrival::Redelivery => true,
            Arrival::Command => false,
        };
        is_repeated && lost.stored_at.is_some() && !message.is_later_than(lost)
    }

    /// Records the start of an epoch. Returns whether that has changed anything.
    pub(super) fn add_step(&mut self, step: StepBack, lost_through: u64) -> bool {
        let is_new = self.epochs.add(step);
        if is_new {
            let stored_through = self.recent.last().map_or(0, |last| last.sequence);
            self.lost_through = self.lost_through.max(lost_through).max(stored_through);
            self.recent.forget_from(step.first_sequence);
        }
        is_new
    }

    /// Whether both a lost message and a later one can have had this sequence.
    pub(super) fn is_reused(&self, sequence: u64) -> bool {
        sequence <= self.lost_through && self.has_stepped_back_by(sequence)
    }

    /// Whether the message would get a later epoch although it may be a lost one: it was delivered
    /// before the step back and has waited, or the epoch has begun since it was encoded.
    pub(super) fn needs_presence_check(&self, message: &RankedMessage) -> bool {
        self.has_stepped_back_by(message.row_sequence)
            && self.may_need_new_epoch(message)
            && (message.created != self.created_for(message)
                || self.recent.has_later_predecessor(message.identity))
    }

    fn has_stepped_back_by(&self, sequence: u64) -> bool {
        let mut steps = self.epochs.steps().iter();
        steps.any(|step| step.first_sequence <= sequence)
    }

    /// The value of `stream_created` that the message must have now.
    pub(super) fn created_for(&self, message: &RankedMessage) -> Timestamp {
        if message.is_lost {
            self.epochs.created_before_steps(message.row_sequence)
        } else {
            self.epochs.created_for(message.row_sequence)
        }
    }

    /// The rows that may have won against one of the messages, the newest first.
    pub(super) fn conflicting_versions(
        &self,
        mut rows: Vec<RowVersion>,
        messages: &[RankedMessage],
    ) -> Vec<RowVersion> {
        let mut by_rank: Vec<_> = messages.iter().collect();
        by_rank.sort_by_key(|message| message.rank());
        let Some(lowest) = by_rank
            .iter()
            .find(|message| self.may_need_new_epoch(message))
        else {
            return Vec::new();
        };
        let is_from_batch = |row: RowVersion| {
            let first = by_rank.partition_point(|message| message.rank() < row.rank());
            by_rank
                .get(first)
                .is_some_and(|message| message.matches(row))
        };
        rows.retain(|row| {
            self.epochs.contains(row.created) && row.rank() >= lowest.rank() && !is_from_batch(*row)
        });
        rows.sort_by_key(|row| std::cmp::Reverse(row.rank()));
        rows
    }
}
