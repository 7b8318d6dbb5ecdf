//! How long a transaction waits for the locks of other sessions.
//!
//! All rows of a table share one connection, so they all wait with a locked row. After one full
//! wait, transactions therefore hardly wait at all for a while. The locked rows are then found
//! quickly, and wait alone.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::disposition::Fault;
use crate::sinks::kit::driver::Call;

/// The usual timeout. Short locks are normal, for example between two daemons.
pub(in crate::sinks) const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// For how long transactions do not wait after that timeout has passed once.
const CONTENTION_LIFETIME: Duration = Duration::from_secs(60);

/// Whether another session has lately held a lock on a table for long.
#[derive(Debug, Default)]
pub(in crate::sinks) struct LockContention {
    timed_out_at: Mutex<Option<Instant>>,
}

impl LockContention {
    /// Whether the next transaction must use the shortest timeout that the server has.
    pub(in crate::sinks) fn are_contended(&self) -> bool {
        let timed_out_at = *self.timed_out_at.lock();
        timed_out_at.is_some_and(|time| time.elapsed() < CONTENTION_LIFETIME)
    }

    /// Records a failed write whose transaction `began` at this time. During contention, it tells
    /// the caller that the write has met a lock.
    pub(in crate::sinks) fn note_failure(&self, call: &Call<'_>, fault: &Fault, began: Instant) {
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
