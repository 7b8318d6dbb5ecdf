//! Polling with deadlines.

use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

/// The deadline for what must happen, however slow the machine is. A promise about time has a shorter deadline of its own.
pub(crate) const SOON: Duration = Duration::from_secs(120);
const POLL_EVERY: Duration = Duration::from_millis(25);

/// Calls `look` again and again until it returns `Ok`. At the deadline it fails the test and prints the last error of `look`.
pub(crate) async fn eventually<T>(
    deadline: Duration,
    what: &str,
    look: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    eventually_every(POLL_EVERY, deadline, what, look).await
}

/// As [`eventually`], with this time between two calls.
pub(crate) async fn eventually_every<T>(
    period: Duration,
    deadline: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let end = Instant::now() + deadline;
    let mut tick = interval(period);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = "nothing yet".to_owned();
    loop {
        tick.tick().await;
        match timeout_at(end, look()).await {
            Ok(Ok(found)) => return found,
            Ok(Err(not_yet)) => seen = not_yet,
            Err(_elapsed) => panic!("not within {deadline:?}: {what}; seen last: {seen}"),
        }
        assert!(
            Instant::now() < end,
            "not within {deadline:?}: {what}; seen last: {seen}"
        );
    }
}

/// Checks for the whole `duration` that `look` returns no error.
pub(crate) async fn stays(
    duration: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> Result<(), String>,
) {
    let end = Instant::now() + duration;
    let mut tick = interval(POLL_EVERY * 4);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while Instant::now() < end {
        tick.tick().await;
        if let Err(seen) = look().await {
            panic!("did not stay for {duration:?}: {what}; seen: {seen}");
        }
    }
}
