//! What one table knows about the history of its stream, and the decisions that need no request.

use std::time::Duration;

use tokio::time::Instant;

use super::proof::is_before;
use super::recent::Recent;
use crate::base::clock::Timestamp;
use crate::message::envelope::{Envelope, Identity, Origin};
use crate::sinks::kit::table::epochs::{Epoch, Epochs, Step};
use crate::sinks::kit::table::version::Version;

/// Messages ask for a scan of the table at most this often.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

/// A message that is being written.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks::kit::table) struct Message {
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

/// A message that this process has stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Suspect {
    /// Another message has arrived with its sequence.
    Lost(Identity),
    /// A message with a lower sequence has arrived after it.
    Overtaken(Identity),
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) epochs: Epochs,
    pub(super) recent: Recent,
    /// The newest row when the table was read, until it is compared with the stream.
    pub(super) unverified_row: Option<Version>,
    /// That row, if the stream has lost its message.
    pub(super) lost_row: Option<Version>,
    /// The highest sequence that a lost message is known to have had.
    lost_through: u64,
    /// How often the client had connected when the table was scanned; `None` after a bind.
    pub(super) scanned_at_connect: Option<u64>,
    /// The sequence of the newest row at that time.
    scanned_through: u64,
    scan_requested_at: Option<Instant>,
}

impl Message {
    /// `epochs` are those with which its rows were encoded.
    pub(in crate::sinks::kit::table) fn new(envelope: &Envelope, epochs: &Epochs) -> Self {
        let own = envelope.stream_sequence;
        let origin = Origin::of_redriven(&envelope.headers, &envelope.source.stream);
        let row_sequence = origin.map_or(own, |origin| origin.sequence.min(own));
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

    pub(super) const fn is_copy(&self) -> bool {
        self.row_sequence != self.identity.sequence
    }

    pub(super) const fn rank(&self) -> (Timestamp, u64) {
        (self.created, self.row_sequence)
    }

    /// Whether the row can be one that this message has written.
    pub(super) fn matches(&self, row: Version) -> bool {
        self.rank() == row.rank() && !self.is_later_than(row)
    }

    /// Whether the row says that its message was stored before this one.
    pub(super) fn is_later_than(&self, row: Version) -> bool {
        let is_earlier = |time| is_before(time, self.identity.stored_at);
        row.stored_at.is_some_and(is_earlier)
    }
}

impl State {
    pub(super) fn new(epochs: Epochs) -> Self {
        Self {
            epochs,
            ..Self::default()
        }
    }

    /// `in_table` can include the epochs of other streams.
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

    /// Whether to scan the table, since a row has kept out one of these messages although it has
    /// the message's own version. Without times, only the table's newest row can show whether it is
    /// the row of a lost message. A batch that has other reasons to meet its rows proves nothing.
    pub(super) fn requests_scan(&mut self, messages: &[Message]) -> bool {
        let is_new = |message: &Message| {
            message.arrival == Arrival::FirstDelivery
                && message.identity.sequence > self.scanned_through
                && !message.is_copy()
                && self.is_open(message)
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

    /// Whether the message can still need a later epoch.
    pub(super) fn is_open(&self, message: &Message) -> bool {
        !message.is_lost && !self.recent.contains(message.identity)
    }

    /// The stored message that these messages call into question.
    pub(super) fn suspect(&self, messages: &[Message]) -> Option<Suspect> {
        let last = self.recent.last()?;
        let mut behind = messages
            .iter()
            .filter(|message| message.identity.sequence <= last.sequence && self.is_open(message))
            .peekable();
        behind.peek()?;
        let replaced = behind.filter_map(|own| self.recent.with_same_sequence(own.identity));
        Some(match replaced.max() {
            Some(replaced) => Suspect::Lost(replaced),
            None => Suspect::Overtaken(last),
        })
    }

    /// The version of the row that this message has written.
    pub(super) fn version_of(&self, message: Identity) -> Version {
        Version {
            created: self.epochs.created_for(message.sequence),
            sequence: message.sequence,
            stored_at: Some(message.stored_at),
        }
    }

    /// The messages that would start the epoch after a lost row, lowest sequence first.
    pub(super) fn successors(&self, lost: Version, messages: &[Message]) -> Vec<Identity> {
        let mut successors: Vec<_> = messages
            .iter()
            .filter(|message| {
                let sequence = message.identity.sequence;
                sequence <= lost.sequence
                    && self.epochs.created_for(sequence) <= lost.created
                    && self.is_open(message)
                    && !self.precedes(message, lost)
            })
            .map(|message| message.identity)
            .collect();
        successors.sort_unstable();
        successors
    }

    /// Whether the message is from before the step back that lost this row. Clocks can go back, so
    /// times count only for a message that has been here before: a redelivery, or one from below an
    /// epoch that has begun already. In doubt a message is new, since dropping it would lose it.
    fn precedes(&self, message: &Message, lost: Version) -> bool {
        let is_repeated = match message.arrival {
            Arrival::FirstDelivery => self.epochs.supersedes(lost),
            Arrival::Redelivery => true,
            Arrival::Command => false,
        };
        is_repeated && lost.stored_at.is_some() && !message.is_later_than(lost)
    }

    /// Returns whether the step is news.
    pub(super) fn add_step(&mut self, step: Step, lost_through: u64) -> bool {
        let is_news = self.epochs.add(step);
        if is_news {
            let stored_through = self.recent.last().map_or(0, |last| last.sequence);
            self.lost_through = self.lost_through.max(lost_through).max(stored_through);
            self.recent.forget_from(step.first_sequence);
        }
        is_news
    }

    /// Whether both a lost message and a later one can have had this sequence.
    pub(super) fn is_reused(&self, sequence: u64) -> bool {
        sequence <= self.lost_through && self.has_stepped_back_by(sequence)
    }

    /// Whether the message would get a later epoch although it may be a lost one: it was delivered
    /// before the step back and has waited, or the epoch has begun since it was encoded.
    pub(super) fn needs_verdict(&self, message: &Message) -> bool {
        self.has_stepped_back_by(message.row_sequence)
            && self.is_open(message)
            && (message.created != self.created_for(message)
                || self.recent.has_later_predecessor(message.identity))
    }

    fn has_stepped_back_by(&self, sequence: u64) -> bool {
        let mut steps = self.epochs.steps().iter();
        steps.any(|step| step.first_sequence <= sequence)
    }

    /// The value of `stream_created` that the message must have now.
    pub(super) fn created_for(&self, message: &Message) -> Timestamp {
        if message.is_lost {
            self.epochs.created_before_steps(message.row_sequence)
        } else {
            self.epochs.created_for(message.row_sequence)
        }
    }

    /// Those of the rows that may have kept one of the messages out, the newest first.
    pub(super) fn rivals(&self, mut rows: Vec<Version>, messages: &[Message]) -> Vec<Version> {
        let mut by_rank: Vec<_> = messages.iter().collect();
        by_rank.sort_by_key(|message| message.rank());
        let Some(lowest) = by_rank.iter().find(|message| self.is_open(message)) else {
            return Vec::new();
        };
        let is_own = |row: Version| {
            let first = by_rank.partition_point(|message| message.rank() < row.rank());
            by_rank.get(first).is_some_and(|own| own.matches(row))
        };
        rows.retain(|row| {
            self.epochs.contains(row.created) && row.rank() >= lowest.rank() && !is_own(*row)
        });
        rows.sort_by_key(|row| std::cmp::Reverse(row.rank()));
        rows
    }
}
