//! Paces a redrive into a stream with a short `max_age`, so that no message expires unread. Does no
//! I/O.
//!
//! The redriven messages (*copies*) are sent in *rounds*. A round begins when the *receivers*, the
//! consumers that get copies, have caught up with the previous round. As with a congestion window,
//! the size doubles after a fast round and halves after a slow round.
//!
//! The ack floor of a busy consumer stays behind a message that exceeded `max_deliver`. So progress
//! is read from the numbers of delivered and unacknowledged messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use tokio::time::Instant;

use super::usage::StreamUsage;

const MAX_ROUND_MESSAGES: u64 = 1024;
/// Rounds grow while they take less than this fraction of `max_age`.
const AGE_DIVISOR: u32 = 8;
/// A receiver may have this many unacknowledged messages beyond twice its usual number.
const EXTRA_UNACKNOWLEDGED: u64 = 32;
/// A consumer without an open pull counts as active for this long after a delivery.
const ACTIVE_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct ExpiryWindow {
    max_age: Duration,
    /// The durables whose dead letters are redriven, which must be running and finish each round.
    /// If the set is empty, that is required of every receiver.
    durables: BTreeSet<String>,
    receivers: BTreeMap<String, ReceiverProgress>,
    /// The size of the last round; 0 before the first.
    size: u64,
    /// How many more copies the round allows.
    left: u64,
    began: Instant,
    /// The stream's last sequence after the previous round. `None` while a round is being sent.
    end: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct ReceiverProgress {
    /// The undelivered and unacknowledged messages before the consumer's first copy.
    usual_backlog: u64,
    usual_unacknowledged: u64,
    /// The number of deliveries at the end of the last round.
    deliveries: u64,
}

impl ExpiryWindow {
    pub(super) const fn new(max_age: Duration, durables: BTreeSet<String>, now: Instant) -> Self {
        Self {
            max_age,
            durables,
            receivers: BTreeMap::new(),
            size: 0,
            left: 0,
            began: now,
            end: None,
        }
    }

    pub(super) const fn end_round(&mut self) {
        self.left = 0;
    }

    /// Counts a copy against the current round. If `usage` `is_fresh`, which means that no copy was
    /// sent since it was measured, begins a new round first. Fails if the copy has to wait, with
    /// the name of the awaited consumer if there is one.
    pub(super) fn take(
        &mut self,
        usage: &StreamUsage,
        subject: Option<&str>,
        is_fresh: bool,
        now: Instant,
    ) -> Result<(), Option<String>> {
        self.add_receivers(usage, subject);
        if is_fresh {
            self.begin_round(usage, now)?;
        }
        self.left = self.left.checked_sub(1).ok_or(None)?;
        Ok(())
    }

    /// Starts to track the consumers that get a copy with this subject, and records their usual
    /// backlogs.
    fn add_receivers(&mut self, usage: &StreamUsage, subject: Option<&str>) {
        for info in usage.consumers.iter().map(|consumer| &consumer.info) {
            let receives = || {
                is_active(info, usage.read_at)
                    && subject.is_none_or(|subject| info.config.delivers(subject))
            };
            if !self.receivers.contains_key(&info.name)
                && (self.durables.contains(&info.name) || receives())
            {
                let progress = ReceiverProgress {
                    usual_backlog: info.open(),
                    usual_unacknowledged: info.num_ack_pending,
                    deliveries: info.delivered.consumer_seq,
                };
                self.receivers.insert(info.name.clone(), progress);
            }
        }
    }

    /// Begins the next round if all receivers are ready. The error is that of [`Self::take`].
    fn begin_round(&mut self, usage: &StreamUsage, now: Instant) -> Result<(), Option<String>> {
        let has_just_ended = self.end.is_none();
        let end = *self.end.get_or_insert(usage.stream.state.last_seq);
        let elapsed = now.duration_since(self.began);
        // A backlog also disappears when its messages expire. So only a round that ended well
        // within `max_age` proves that a client reads.
        let is_proven = self.size > 0 && elapsed < self.max_age / 2;
        let round_time = self.max_age / AGE_DIVISOR;
        let mut has_durable = false;
        let mut awaited = None;
        for info in usage.consumers.iter().map(|consumer| &consumer.info) {
            let Some(progress) = self.receivers.get_mut(&info.name) else {
                continue;
            };
            if has_just_ended {
                progress.deliveries = info.delivered.consumer_seq;
            }
            let is_ready = if self.durables.is_empty() || self.durables.contains(&info.name) {
                has_durable = true;
                let is_running = is_proven
                    || has_client(info)
                    || info.delivered.consumer_seq > progress.deliveries;
                is_running && !info.paused && progress.has_caught_up(info, end)
            } else {
                // Another consumer may stay as far behind as it was, plus a message for each second
                // of a round.
                info.open() <= progress.usual_backlog + round_time.as_secs()
                    || progress.has_caught_up(info, end)
            };
            if !is_ready {
                awaited = Some(info.name.clone());
            }
        }
        if awaited.is_some() || !has_durable {
            return Err(awaited);
        }
        let size = if elapsed < round_time {
            self.size * 2
        } else {
            self.size / 2
        };
        self.size = size.clamp(1, MAX_ROUND_MESSAGES);
        self.left = self.size;
        self.began = now;
        self.end = None;
        Ok(())
    }
}

impl ReceiverProgress {
    /// Whether the consumer has probably processed the messages up to `end`: they are delivered,
    /// and it has no more unacknowledged messages than it has received since.
    fn has_caught_up(self, info: &ConsumerInfo, end: u64) -> bool {
        if info.open() == 0 || info.done_up_to() >= end {
            return true;
        }
        let later_sequences = info.delivered.stream_seq.saturating_sub(end);
        let later_deliveries = info.delivered.consumer_seq.saturating_sub(self.deliveries);
        let bound = 2 * self.usual_unacknowledged + EXTRA_UNACKNOWLEDGED;
        later_sequences > 0
            && info.num_ack_pending <= later_sequences.min(later_deliveries).min(bound)
    }
}

/// Whether a client has an open pull, or is subscribed to a push consumer.
const fn has_client(info: &ConsumerInfo) -> bool {
    info.num_waiting > 0 || info.push_bound
}

fn is_active(info: &ConsumerInfo, now: Timestamp) -> bool {
    let last_delivery = info.delivered.last_active.as_deref().map(nanoseconds);
    let has_delivered = last_delivery.is_some_and(|time| Timestamp(time).plus(ACTIVE_TIME) > now);
    !info.paused && (has_client(info) || has_delivered)
}

#[cfg(test)]
mod tests {
    use jetsink_jetstream::api::StreamInfo;

    use super::*;
    use crate::redrive::pacing::usage::ConsumerPosition;

    /// Begins a round at a stream that ends at sequence 9, and returns its size.
    fn round(window: &mut ExpiryWindow, info: ConsumerInfo, now: Instant) -> u64 {
        let mut stream = StreamInfo::default();
        stream.state.last_seq = 9;
        let usage = StreamUsage {
            stream,
            consumers: vec![ConsumerPosition {
                info,
                first_unread: 1,
            }],
            settled_bytes: 0,
            read_at: Timestamp(0),
        };
        window
            .take(&usage, None, true, now)
            .map_or(0, |()| window.size)
    }

    #[test]
    fn rounds_need_a_client_and_follow_its_speed() {
        let began = Instant::now();
        let mut window = ExpiryWindow::new(Duration::from_secs(80), [String::new()].into(), began);
        for (seconds, num_waiting, num_pending, size) in [
            (0, 0, 0, 0),
            (1, 1, 0, 1),
            (2, 1, 0, 2),
            (3, 0, 0, 4),
            (4, 1, 3, 0),
            (20, 1, 0, 2),
            (100, 0, 0, 0),
        ] {
            let durable = ConsumerInfo {
                num_waiting,
                num_pending,
                ..ConsumerInfo::default()
            };
            let now = began + Duration::from_secs(seconds);
            assert_eq!(round(&mut window, durable, now), size, "{seconds}");
        }
    }

    #[test]
    fn a_busy_consumer_needs_no_ack_floor_but_must_acknowledge() {
        for (delivered, unacknowledged, size) in [(14, 5, 1), (14, 10, 0), (11, 5, 0), (900, 50, 0)]
        {
            let now = Instant::now();
            let mut window =
                ExpiryWindow::new(Duration::from_secs(80), [String::new()].into(), now);
            let mut next_round = |delivered, num_ack_pending| {
                let mut info = ConsumerInfo {
                    push_bound: true,
                    num_ack_pending,
                    ..ConsumerInfo::default()
                };
                info.delivered.stream_seq = delivered;
                info.delivered.consumer_seq = delivered;
                round(&mut window, info, now)
            };
            assert_eq!(next_round(9, 5), 0);
            assert_eq!(next_round(delivered, unacknowledged), size, "{delivered}");
        }
    }
}
