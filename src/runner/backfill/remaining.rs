//! How many messages of a range can still arrive. Pure.
//!
//! A pull cannot name a last sequence, and each message that it brings in vain costs that message
//! a delivery (adr/0016). So a backfill asks for no more messages than its range can have left.

use std::time::Duration;

use tokio::time::Instant;

use crate::delivery::ConsumerFacts;

/// Between two single pulls that wait for a redelivery. Until one is due, the server responds to
/// each with a message after the range.
const PAUSE: Duration = Duration::from_secs(1);
/// About how many arrivals the mean gap between their sequences covers.
const WINDOW: u64 = 16;

/// An estimate, which each arrival lowers and the state of the durable corrects.
#[derive(Debug)]
pub(super) struct Remaining {
    /// The last stream sequence of the range.
    last: u64,
    /// The highest stream sequence that the durable has delivered.
    delivered: u64,
    /// Messages that were never delivered, at most.
    new: u64,
    /// Messages that are unsettled and not in this process, at most.
    elsewhere: u64,
    /// Redeliveries in a row. While they come, the pulls grow.
    streak: u64,
    /// The stream sequence of the latest arrival, and its time.
    latest: Option<(u64, Instant)>,
    /// The moving mean of the gap between two arrivals, times [`WINDOW`]. With a filter, only some
    /// sequences are messages of the durable.
    gaps: u64,
}

impl Remaining {
    /// Allows no pull before the first [`correct`](Self::correct).
    pub(super) const fn unknown(last: u64) -> Self {
        Self {
            last,
            delivered: 0,
            new: 0,
            elsewhere: 0,
            streak: 0,
            latest: None,
            gaps: WINDOW,
        }
    }

    /// Takes the state of the durable, of whose unsettled messages this process has `here`.
    pub(super) fn correct(&mut self, facts: &ConsumerFacts, here: usize) {
        let elsewhere = u64::try_from(facts.ack_pending.saturating_sub(here)).unwrap_or(u64::MAX);
        self.delivered = facts.delivered;
        self.new = facts.pending.min(self.last.saturating_sub(facts.delivered));
        self.elsewhere = elsewhere.min(self.last.saturating_sub(facts.ack_floor));
    }

    /// Notes that the range is not settled, whatever the numbers say.
    pub(super) const fn expect_more(&mut self) {
        if self.new == 0 && self.elsewhere == 0 {
            self.elsewhere = 1;
        }
    }

    pub(super) fn note_arrival(&mut self, sequence: u64, now: Instant) {
        if let Some((before, _)) = self.latest.replace((sequence, now)) {
            let gap = sequence.saturating_sub(before).max(1);
            self.gaps = (self.gaps - self.gaps / WINDOW).saturating_add(gap);
        }
        if sequence > self.delivered.min(self.last) {
            let room = self.last.saturating_sub(sequence);
            self.new = self.new.saturating_sub(1).min(room);
            self.streak = 0;
        } else {
            self.elsewhere = self.elsewhere.saturating_sub(1);
            self.streak = if self.elsewhere == 0 {
                0
            } else {
                self.streak + 1
            };
        }
        self.delivered = self.delivered.max(sequence);
    }

    /// How many messages the open pulls can ask for together.
    pub(super) fn wanted(&self, now: Instant) -> usize {
        let is_pause_over = self.latest.is_none_or(|(_, at)| now >= at + PAUSE);
        let redeliveries = if self.streak > 0 {
            self.streak + 1
        } else {
            u64::from(self.new == 0 && is_pause_over)
        };
        let wanted = self.new.saturating_add(redeliveries.min(self.elsewhere));
        usize::try_from(wanted.min(self.likely())).unwrap_or(usize::MAX)
    }

    /// How many messages follow the latest one in the range, if the gaps stay as they are.
    fn likely(&self) -> u64 {
        let position = self.latest.map_or(0, |(sequence, _)| sequence);
        let sequences = self.last.saturating_sub(position);
        (sequences.saturating_mul(WINDOW) / self.gaps).max(1)
    }
}
