//! Decides how long a transaction waits for the locks of other sessions.
//!
//! All writes to a table share one connection, so one locked row delays all other rows. Once a
//! transaction has waited for the full timeout, the transactions of the next minute fail almost at
//! once at a lock. jetsink then finds the locked rows quickly, and retries them separately.

use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_sinks_kit::driver::Call;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The usual timeout. Short locks are normal, for example between two daemons.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after a lock timeout during which transactions do not wait for locks.
const CONTENTION_LIFETIME: Duration = Duration::from_secs(60);

/// Remembers when a write to the table last ran into the lock timeout.
#[derive(Debug, Default)]
pub struct LockContention {
    timed_out_at: Mutex<Option<Instant>>,
}

impl LockContention {
    /// Returns whether the next transaction must use the shortest timeout that the server has.
    pub fn are_contended(&self) -> bool {
        let timed_out_at = *self.timed_out_at.lock();
        timed_out_at.is_some_and(|time| time.elapsed() < CONTENTION_LIFETIME)
    }

    /// Records a failed write whose transaction `began` at this time. During contention, it tells
    /// the caller that the write has met a lock.
    pub fn note_failure(&self, call: &Call<'_>, fault: &Fault, began: Instant) {
        if !fault.is_throttling() {
            return;
        }
        if !self.are_contended() && began.elapsed() >= LOCK_TIMEOUT {
            *self.timed_out_at.lock() = Some(Instant::now());
        }
        if self.are_contended() {
            call.note_lock_conflict();
        }
    }
}
