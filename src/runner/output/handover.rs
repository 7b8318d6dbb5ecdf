//! The timer of a *handover*, in which jetsink gives the messages that it cannot write back to the
//! server, so that a full disk here does not keep other daemons from storing them.
//!
//! When the timer expires, the event loop asks the server whether other daemons pull. If none does,
//! jetsink keeps the messages, because naks would only raise their delivery counts.

use std::time::Duration;

use tokio::time::Instant;

/// Decides when to ask whether other daemons pull. The timer runs for one ack wait.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    /// When to ask next. `None` while the server is asked, and before the first binding.
    due: Option<Instant>,
    /// The ack wait of the current or the last durable.
    ack_wait: Duration,
    /// Whether one daemon at a time works on that durable.
    pub(crate) has_one_worker: bool,
    /// Since when this daemon has had no pull, so that a standby can show itself.
    paused_since: Option<Instant>,
}

impl Handover {
    /// Takes over the ack wait of a newly bound durable, and starts the timer unless it is running.
    pub(super) fn bind(&mut self, ack_wait: Duration, now: Instant) {
        self.ack_wait = ack_wait;
        self.due.get_or_insert(now + ack_wait);
    }

    pub(crate) fn restart_timer(&mut self, now: Instant) {
        self.due = Some(now + self.ack_wait);
        self.paused_since = None;
    }

    /// Returns for how long this daemon has paused its pulls. The first call begins the pause.
    pub(crate) fn pause(&mut self, now: Instant) -> Duration {
        now - *self.paused_since.get_or_insert(now)
    }

    /// Stops the timer while the server is asked.
    pub(crate) const fn stop_timer(&mut self) {
        self.due = None;
    }

    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// Returns whether the question is due, or in flight.
    pub(super) fn is_imminent(&self, now: Instant) -> bool {
        self.due.is_none_or(|due| due <= now)
    }
}
