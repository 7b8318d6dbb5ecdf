//! When to ask the server whether other daemons pull. If they do, they get the messages that cannot
//! be written here, so that a full disk here does not delay them. If they do not, jetsink keeps the
//! messages: naks would only raise their delivery counts.

use std::time::Duration;

use tokio::time::Instant;

/// The timer for that question. It runs for one ack wait.
#[derive(Debug, Default)]
pub(in crate::runner) struct Handover {
    /// When to ask next. `None` while the server is asked, and before the first binding.
    due: Option<Instant>,
    /// The ack wait of the current or the last durable.
    ack_wait: Duration,
    /// Whether that durable delivers to one daemon at a time.
    pub(in crate::runner) is_pinned: bool,
}

impl Handover {
    pub(super) fn bind(&mut self, ack_wait: Duration, now: Instant) {
        self.ack_wait = ack_wait;
        self.due.get_or_insert(now + ack_wait);
    }

    pub(in crate::runner) fn restart_timer(&mut self, now: Instant) {
        self.due = Some(now + self.ack_wait);
    }

    /// Stops the timer while the server is asked.
    pub(in crate::runner) const fn stop_timer(&mut self) {
        self.due = None;
    }

    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(in crate::runner) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// Whether the question is due, or in flight.
    pub(super) fn is_imminent(&self, now: Instant) -> bool {
        self.due.is_none_or(|due| due <= now)
    }
}
