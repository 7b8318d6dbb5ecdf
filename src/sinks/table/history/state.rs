//! Tracks which messages a stream has lost, for one table with the setting `key`. This file has the
//! decisions that need no request to the server.
//!
//! Of two messages for a key, the higher *rank* (`stream_created`, sequence) keeps the row. A
//! stream *steps back* when its server loses messages, as in a crash, and reuses their sequences.
//! If the table has a row with sequence 100 and the stream restarts at 90, the new messages would
//! look older than that *lost row*. So they get a later `stream_created`, a new *epoch*. A *scan*
//! reads the existing epochs from the table.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Envelope, Identity, Origin};
use tokio::time::Instant;

use super::proof::is_before;
use super::recent::RecentMessages;
use crate::epochs::{Epoch, Epochs, StepBack};
use crate::version::RowVersion;

/// Messages ask for a scan of the table at most this often.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// A message that is being written, with the rank that its rows have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RankedMessage {
    pub(super) identity: Identity,
    /// The sequence in its rows, which for a redriven copy is that of the original.
    pub(super) row_sequence: u64,
    pub(super) arrival: Arrival,
    /// The value of `stream_created` in its rows.
    pub(crate) created: Timestamp,
    /// The stream has lost this message since delivering it.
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

/// The known epochs of a table, and the evidence of lost messages.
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
    /// The NATS client's count of connects at the last scan. `None` forces a new scan.
    pub(super) scanned_at_connect: Option<u64>,
    /// The sequence of the newest row at the last scan.
    scanned_through: u64,
    scan_requested_at: Option<Instant>,
}

impl RankedMessage {
    /// Ranks a message by the `epochs` with which its rows were encoded.
    pub(crate) fn new(envelope: &Envelope, epochs: &Epochs) -> Self {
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

    /// Returns whether the message is a redriven dead letter, which ranks with the sequence of its
    /// original.
    pub(super) const fn is_redriven(&self) -> bool {
        self.row_sequence != self.identity.sequence
    }

    pub(super) const fn rank(&self) -> (Timestamp, u64) {
        (self.created, self.row_sequence)
    }

    /// Returns whether the row can be one that this message has written.
    pub(super) fn matches(&self, row: RowVersion) -> bool {
        self.rank() == row.rank() && !self.is_later_than(row)
    }

    /// Returns whether the stream stored this message after the row's message. False if the table
    /// has no timestamp column.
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

    /// Returns whether to scan the table, after a message has met a row with its own rank. A true
    /// result starts the [`SCAN_INTERVAL`].
    ///
    /// Without a timestamp column, only the table's newest row can show whether such a row is lost.
    /// Redelivered, redriven and unordered messages meet existing rows anyway, so they cause no
    /// scan.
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

    /// Returns whether the message is neither lost nor stored already.
    pub(super) fn may_need_new_epoch(&self, message: &RankedMessage) -> bool {
        !message.is_lost && !self.recent.contains(message.identity)
    }

    /// Looks for a new message whose sequence is not above all recently stored sequences. Returns
    /// the stored message that this puts in doubt, or `None` if all new messages are in order.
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

    /// Returns the version of the row that this message has written.
    pub(super) fn version_of(&self, message: Identity) -> RowVersion {
        RowVersion {
            created: self.epochs.created_for(message.sequence),
            sequence: message.sequence,
            stored_at: Some(message.stored_at),
        }
    }

    /// Returns the messages that would start the epoch after a lost row, lowest sequence first.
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

    /// Returns whether the message was published before the step back that lost this row.
    ///
    /// Clocks can go back, so times are compared only for a redelivery, or if the new epoch has
    /// already begun at a higher sequence. Any other message counts as new, since skipping a new
    /// message would lose data.
    fn precedes(&self, message: &RankedMessage, lost: RowVersion) -> bool {
        let is_repeated = match message.arrival {
            Arrival::FirstDelivery => self.epochs.supersedes(lost),
            Arrival::Redelivery => true,
            Arrival::Command => false,
        };
        is_repeated && lost.stored_at.is_some() && !message.is_later_than(lost)
    }

    /// Records the start of an epoch, and that messages up to `lost_through` were lost. Returns
    /// whether the epochs have changed.
    pub(super) fn add_step(&mut self, step: StepBack, lost_through: u64) -> bool {
        let is_new = self.epochs.add(step);
        if is_new {
            let stored_through = self.recent.last().map_or(0, |last| last.sequence);
            self.lost_through = self.lost_through.max(lost_through).max(stored_through);
            self.recent.forget_from(step.first_sequence);
        }
        is_new
    }

    /// Returns whether both a lost message and a later one can have had this sequence.
    pub(super) fn is_reused(&self, sequence: u64) -> bool {
        sequence <= self.lost_through && self.has_stepped_back_by(sequence)
    }

    /// Returns whether to ask the stream for the message before giving it a later epoch. The
    /// message may itself be lost if the epoch began after it was encoded, or if it is older than a
    /// stored message with a lower sequence.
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

    /// Returns the value of `stream_created` that the message must have now.
    pub(super) fn created_for(&self, message: &RankedMessage) -> Timestamp {
        if message.is_lost {
            self.epochs.created_before_steps(message.row_sequence)
        } else {
            self.epochs.created_for(message.row_sequence)
        }
    }

    /// Returns the stored rows that may have kept one of the new messages out, the newest first.
    /// Rows of other streams, and rows that these messages have written, do not count.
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
