//! Estimates how many messages can still arrive in a *backfill*, a run that ends at a given stream
//! sequence.
//!
//! A pull cannot name a last sequence, and each message that it brings in vain costs that message
//! a delivery (adr/0016). So a backfill asks for no more messages than its range can have left.

use std::time::Duration;

use jetsink_delivery::ConsumerFacts;
use tokio::time::Instant;

/// The time between two single pulls that wait for a redelivery. Until a redelivery is due, the
/// server responds to each pull with a message after the range.
const REDELIVERY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// About how many arrivals the mean gap between their sequences covers.
const GAP_WINDOW: u64 = 16;

/// An estimate, which each arrival lowers and the state of the durable corrects.
#[derive(Debug)]
pub(super) struct RemainingMessages {
    /// The last stream sequence of the range.
    last: u64,
    /// The highest stream sequence that the durable has delivered.
    delivered: u64,
    /// Messages that were never delivered, at most.
    undelivered: u64,
    /// Messages that are unsettled and not in this process, at most.
    elsewhere: u64,
    /// Redeliveries in a row. While they come, the pulls grow.
    redelivery_streak: u64,
    /// The stream sequence of the latest arrival, and its time.
    latest: Option<(u64, Instant)>,
    /// The moving mean of the gap between two arrivals, times [`GAP_WINDOW`]. With a filter, only
    /// some sequences are messages of the durable.
    scaled_mean_gap: u64,
}

impl RemainingMessages {
    /// Creates an estimate that allows no pull before the first [`correct`](Self::correct).
    pub(super) const fn unknown(last: u64) -> Self {
        Self {
            last,
            delivered: 0,
            undelivered: 0,
            elsewhere: 0,
            redelivery_streak: 0,
            latest: None,
            scaled_mean_gap: GAP_WINDOW,
        }
    }

    /// Corrects the estimate from the state of the durable. This process has `in_memory` of its
    /// unsettled messages.
    pub(super) fn correct(&mut self, facts: &ConsumerFacts, in_memory: usize) {
        let elsewhere =
            u64::try_from(facts.ack_pending.saturating_sub(in_memory)).unwrap_or(u64::MAX);
        self.delivered = facts.delivered;
        self.undelivered = facts.pending.min(self.last.saturating_sub(facts.delivered));
        self.elsewhere = elsewhere.min(self.last.saturating_sub(facts.ack_floor));
    }

    /// Raises an estimate of zero to one message, because the range is known to be unsettled.
    pub(super) const fn expect_more(&mut self) {
        if self.undelivered == 0 && self.elsewhere == 0 {
            self.elsewhere = 1;
        }
    }

    /// Lowers the estimate after a delivery, and updates the mean gap between sequences.
    pub(super) fn note_arrival(&mut self, sequence: u64, now: Instant) {
        if let Some((before, _)) = self.latest.replace((sequence, now)) {
            let gap = sequence.saturating_sub(before).max(1);
            self.scaled_mean_gap =
                (self.scaled_mean_gap - self.scaled_mean_gap / GAP_WINDOW).saturating_add(gap);
        }
        let is_new_or_beyond_range = sequence > self.delivered.min(self.last);
        if is_new_or_beyond_range {
            let room = self.last.saturating_sub(sequence);
            self.undelivered = self.undelivered.saturating_sub(1).min(room);
            self.redelivery_streak = 0;
        } else {
            self.elsewhere = self.elsewhere.saturating_sub(1);
            self.redelivery_streak = if self.elsewhere == 0 {
                0
            } else {
                self.redelivery_streak + 1
            };
        }
        self.delivered = self.delivered.max(sequence);
    }

    /// Returns how many messages the open pulls can ask for together.
    pub(super) fn wanted(&self, now: Instant) -> usize {
        let is_pause_over = self
            .latest
            .is_none_or(|(_, at)| now >= at + REDELIVERY_POLL_INTERVAL);
        let redeliveries = if self.redelivery_streak > 0 {
            self.redelivery_streak + 1
        } else {
            u64::from(self.undelivered == 0 && is_pause_over)
        };
        let wanted = self
            .undelivered
            .saturating_add(redeliveries.min(self.elsewhere));
        usize::try_from(wanted.min(self.estimate_from_gaps())).unwrap_or(usize::MAX)
    }

    /// Returns how many messages follow the latest one in the range, if the gaps stay as they are.
    fn estimate_from_gaps(&self) -> u64 {
        let position = self.latest.map_or(0, |(sequence, _)| sequence);
        let sequences = self.last.saturating_sub(position);
        (sequences.saturating_mul(GAP_WINDOW) / self.scaled_mean_gap).max(1)
    }
}
