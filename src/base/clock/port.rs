//! The wall clock as a port.
//!
//! Delays and deadlines use tokio's clock, which tests can pause. Only times that leave the process, such as `failed_at`,
//! need the wall clock. They use this port, so that a test knows the time to expect.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use super::Timestamp;

/// Tells the wall-clock time.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The time now.
    fn now(&self) -> Timestamp;
}

/// The machine's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place that reads the wall clock"
    )]
    fn now(&self) -> Timestamp {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Timestamp(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
    }
}
