//! To keep the order, jetsink collects new messages in memory while older, unsettled messages are
//! *missing*: they went to another process, or were lost in transit. This file decides what to pull
//! during such a wait, and when it ends. Pure: the caller passes the time.
//!
//! A pull cannot ask for redeliveries only. The server sends those that are due first, and then new
//! messages, which take the memory that the missing ones need. So the pulls grow while
//! redeliveries come, and pause after each new message.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::binding::Durable;
use crate::delivery_count::{RESERVED_DELIVERIES, can_spare_a_delivery};

/// The longest step of a durable's `backoff` that jetsink expects. Steps can be hours.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// The time that the server needs for its redeliveries after the ack wait.
const REDELIVERY_TIME: Duration = Duration::from_secs(3);
/// How many new messages jetsink takes in one ack wait, to see whether redeliveries are due.
const PROBES_PER_ACK_WAIT: u32 = 8;
/// A leader change takes the pin away too. Usually the next pull gets it back within this time.
const PIN_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Readiness does not mention a shorter wait.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
/// The time between two requests grows with the age of the wait, within these bounds.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(500);
/// The delivery count of a message at its first redelivery.
const FIRST_REDELIVERY: u64 = 2;

/// The limits of a wait, derived from the durable and the settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct CatchUpRules {
    /// After this time the server redelivers every message that nobody works on.
    pub(super) max_wait: Duration,
    /// The pause in pulling after a new message has come instead of a redelivery.
    probe_interval: Duration,
    crash_limit: u64,
    /// The durable allows no more unsettled messages than fit in memory.
    all_fit: bool,
    /// No other daemon keeps working, so the missing messages will come.
    is_sole_worker: bool,
}

impl CatchUpRules {
    /// `capacity`: how many messages fit in memory, with the parked ones.
    pub(super) fn new(
        durable: &Durable,
        crash_limit: u64,
        capacity: usize,
        is_sole_worker: bool,
    ) -> Self {
        Self {
            max_wait: durable
                .longest_ack_wait
                .min(MAX_BACKOFF)
                .max(durable.ack_wait),
            probe_interval: durable.ack_wait / PROBES_PER_ACK_WAIT,
            crash_limit,
            all_fit: durable
                .max_ack_pending
                .is_some_and(|limit| limit <= capacity),
            is_sole_worker,
        }
    }

    /// Returns whether a message with this delivery count can share the memory with others.
    pub(super) const fn may_collect(&self, deliveries: u64) -> bool {
        can_spare_a_delivery(deliveries, self.crash_limit)
    }

    /// Returns whether a collected message can go back to make room. It must keep its place in the
    /// order through the restart that a full memory asks for.
    pub(super) const fn may_return(&self, deliveries: u64) -> bool {
        self.may_collect(deliveries.saturating_add(RESERVED_DELIVERIES))
    }
}

/// The server's count of unsettled messages, compared with the memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnsettledCount {
    /// Unsettled messages that are not in memory.
    pub(super) missing: usize,
    /// Some of them were delivered more than once, so their counts can be high.
    pub(super) were_redelivered: bool,
    /// The number of messages that are held back in memory.
    pub(super) collected: usize,
    /// No message fits, and none will leave the memory.
    pub(super) is_memory_full: bool,
    /// The durable is pinned, but not to this daemon.
    pub(super) is_standing_by: bool,
}

/// The state of a wait after a count of the unsettled messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatchUpProgress {
    Waiting,
    /// Nothing is missing.
    Complete,
    /// The daemon that has the pin now needs the collected messages.
    PinLost,
    GivenUp(CatchUpFailure),
}

/// Why the order cannot be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CatchUpFailure {
    #[error(
        "another client seems to have the unsettled messages. Run one daemon, or set delivery.strict"
    )]
    SharedDurable,
    #[error(
        "a message is close to delivery.crash_limit or to max_deliver of the durable, so jetsink \
         takes one message at a time to find out whether one of them crashes it"
    )]
    NearCrashLimit,
}

/// The state of one wait.
#[derive(Debug)]
pub(super) struct CatchUpWait {
    rules: CatchUpRules,
    began: Instant,
    /// By this time the ack waits of all missing messages have ended.
    due: Instant,
    /// Redeliveries may have been lost since the last count, so their ack wait begins again.
    is_interrupted: bool,
    /// A delivery has gone elsewhere during the wait.
    has_gap: bool,
    /// The number of missing messages at the last count, less the redeliveries since.
    missing: usize,
    pull_size: PullSize,
    /// Redeliveries that were collected.
    redeliveries: usize,
    /// Redeliveries since the last new message.
    redelivery_streak: usize,
    next_pull: Instant,
    next_request: Instant,
    /// Until when a missing message has come, or can still be expected.
    expected_until: Instant,
    standing_by_since: Option<Instant>,
    detail: Option<Arc<str>>,
}

/// How many redeliveries a pull may bring, by their delivery counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PullSize {
    /// Each missing message was delivered once.
    Many,
    /// The next one can be close to the crash limit.
    One,
    /// A collected message is close to the crash limit.
    None,
}

impl CatchUpWait {
    pub(super) fn new(rules: CatchUpRules, now: Instant) -> Self {
        Self {
            rules,
            began: now,
            due: now + rules.max_wait,
            is_interrupted: false,
            has_gap: false,
            missing: 0,
            pull_size: PullSize::One,
            redeliveries: 0,
            redelivery_streak: 0,
            next_pull: now,
            next_request: now,
            expected_until: now,
            standing_by_since: None,
            detail: None,
        }
    }

    /// Notes that further deliveries have gone elsewhere, so that their ack wait begins only now.
    pub(super) const fn note_gap(&mut self) {
        self.is_interrupted = true;
        self.has_gap = true;
    }

    pub(super) const fn note_interruption(&mut self) {
        self.is_interrupted = true;
        self.redelivery_streak = 0;
        self.standing_by_since = None;
    }

    /// Notes that missing messages fit in memory again, so they get time to come.
    pub(super) fn note_room(&mut self, now: Instant) {
        self.expected_until = now + self.rules.max_wait;
    }

    pub(super) fn note_failed_request(&mut self, now: Instant) {
        self.note_interruption();
        self.next_request = now + MAX_INTERVAL;
    }

    /// Schedules the next pull: at once after a redelivery, and after a pause otherwise.
    pub(super) fn note_delivery(&mut self, is_redelivery: bool, now: Instant) {
        self.standing_by_since = None;
        if is_redelivery {
            self.redelivery_streak += 1;
            self.next_pull = now;
        } else {
            self.redelivery_streak = 0;
            self.next_pull = now + self.rules.probe_interval;
        }
    }

    /// Notes the arrival of a message that was not in memory. If it is a redelivery, one message
    /// fewer is missing.
    pub(super) fn note_collected(&mut self, deliveries: u64, now: Instant) {
        if deliveries <= 1 {
            return;
        }
        self.redeliveries += 1;
        self.expected_until = self.expected_until.max(now);
        self.missing = self.missing.saturating_sub(1);
        if !self.rules.may_collect(deliveries) {
            self.pull_size = PullSize::None;
        }
        if self.missing == 0 || self.pull_size == PullSize::None {
            self.next_request = now;
        }
    }

    /// Returns how many messages the open pulls can ask for together, if `room` more fit in memory.
    pub(super) fn wanted(&self, room: usize, now: Instant) -> usize {
        if now < self.next_pull {
            return 0;
        }
        let by_counts = match self.pull_size {
            PullSize::Many => self.redelivery_streak + 1,
            PullSize::One => 1,
            PullSize::None => 0,
        };
        let by_memory = if self.rules.all_fit || (now >= self.due && !self.is_interrupted) {
            room
        } else {
            // If all that come are new, the missing ones must still fit.
            room.saturating_sub(self.missing).div_ceil(2)
        };
        self.missing.min(by_counts).min(by_memory)
    }

    /// Decides from a new count whether the wait continues.
    pub(super) fn assess(
        &mut self,
        unsettled_count: UnsettledCount,
        now: Instant,
    ) -> CatchUpProgress {
        let has_other_messages = unsettled_count.missing > 0 || unsettled_count.collected > 1;
        if self.has_suspect() && has_other_messages {
            return CatchUpProgress::GivenUp(CatchUpFailure::NearCrashLimit);
        }
        if unsettled_count.missing == 0 {
            return CatchUpProgress::Complete;
        }
        self.update(unsettled_count, now);
        if self
            .standing_by_since
            .is_some_and(|since| now >= since + PIN_GRACE_PERIOD)
        {
            CatchUpProgress::PinLost
        } else if !self.rules.is_sole_worker && (self.has_gap || self.is_overdue(now)) {
            CatchUpProgress::GivenUp(CatchUpFailure::SharedDurable)
        } else {
            CatchUpProgress::Waiting
        }
    }

    /// Adapts the pull size, the deadlines and the text for readiness to a new count.
    fn update(&mut self, unsettled_count: UnsettledCount, now: Instant) {
        self.missing = unsettled_count.missing;
        if self.pull_size != PullSize::None {
            let is_risky =
                unsettled_count.were_redelivered || !self.rules.may_collect(FIRST_REDELIVERY);
            self.pull_size = if is_risky {
                PullSize::One
            } else {
                PullSize::Many
            };
        }
        if std::mem::take(&mut self.is_interrupted) {
            self.due = now + self.rules.max_wait;
        }
        if unsettled_count.is_standing_by {
            self.standing_by_since.get_or_insert(now);
            self.next_pull = now;
        }
        let age = self.age(now);
        self.next_request = now + (age / 2).clamp(MIN_INTERVAL, MAX_INTERVAL);
        if age >= NOTICE_AFTER {
            self.detail = Some(self.describe(unsettled_count, now).into());
        }
    }

    fn describe(&self, unsettled_count: UnsettledCount, now: Instant) -> String {
        let outlook = if unsettled_count.is_memory_full {
            "and the memory is full: raise delivery.max_in_flight_batches and reload, or stop any other client of the durable"
                .to_owned()
        } else if self.is_overdue(now) {
            "and overdue: stop any other client of the durable, or wait for the durable's backoff"
                .to_owned()
        } else {
            let seconds = self.due.duration_since(now).as_secs() + 1;
            format!("due within {seconds} s (the ack wait)")
        };
        format!(
            "to keep the order, jetsink first waits for unsettled messages that went to another \
             process or were lost on the way: {} missing, {outlook}",
            unsettled_count.missing
        )
    }

    /// Returns whether the missing messages would have come by now, unless somebody works on them.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        now >= self.due.max(self.expected_until) + REDELIVERY_TIME
    }

    /// Returns the time at which a pull or a request can become due.
    pub(super) const fn wake_times(&self) -> [Instant; 3] {
        [self.next_pull, self.next_request, self.due]
    }

    /// Returns whether a collected message is close to the crash limit.
    pub(super) fn has_suspect(&self) -> bool {
        self.pull_size == PullSize::None
    }

    pub(super) const fn next_request(&self) -> Instant {
        self.next_request
    }

    pub(super) const fn rules(&self) -> CatchUpRules {
        self.rules
    }

    pub(super) const fn redeliveries(&self) -> usize {
        self.redeliveries
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        now.duration_since(self.began)
    }

    pub(super) fn detail(&self) -> Option<Arc<str>> {
        self.detail.clone()
    }
}
