//! Polling with one deadline for all tests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The deadline for what must happen, however slow the machine is.
pub const DEADLINE: Duration = Duration::from_secs(240);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `JETSINK_TEST_DEADLINE` replaces [`DEADLINE`] for polling, in seconds. tests/soak.sh needs more
/// time, and a test that is known to fail needs less.
fn deadline() -> Duration {
    let seconds = std::env::var("JETSINK_TEST_DEADLINE");
    seconds.map_or(DEADLINE, |seconds| {
        Duration::from_secs(seconds.parse().unwrap())
    })
}

/// The result of one poll. `seen` is shown if the test fails.
pub fn ensure(condition: bool, seen: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(seen.into()) }
}

/// Calls `check` until it returns `Ok`. At the deadline the test fails with the last error.
/// The calls become rarer as the wait grows, which leaves the processor to the awaited work.
pub async fn eventually<T>(what: &str, check: impl AsyncFnMut() -> Result<T, String>) -> T {
    poll(POLL_INTERVAL, MAX_POLL_INTERVAL, what, check).await
}

/// As [`eventually`] without the back-off, for a check that produces load or times a fault.
pub async fn eventually_promptly<T>(
    what: &str,
    check: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    eventually_every(POLL_INTERVAL, what, check).await
}

/// As [`eventually`], with this time between two calls.
pub async fn eventually_every<T>(
    period: Duration,
    what: &str,
    check: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    poll(period, period, what, check).await
}

async fn poll<T>(
    min_interval: Duration,
    max_interval: Duration,
    what: &str,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let deadline = deadline();
    let began = Instant::now();
    let end = began + deadline;
    let mut seen = "nothing yet".to_owned();
    while Instant::now() < end {
        match timeout_at(end, check()).await {
            Ok(Ok(found)) => return found,
            Ok(Err(not_yet)) => seen = not_yet,
            Err(_elapsed) => break,
        }
        sleep((began.elapsed() / 10).clamp(min_interval, max_interval)).await;
    }
    panic!("not within {deadline:?}: {what}; seen last: {seen}");
}

/// Checks a promise about time. A busy machine can break it, so only a module named `timing` may
/// call this: `tests/run.sh full` runs those modules when no other test runs.
pub async fn within<T>(limit: Duration, what: &str, work: impl Future<Output = T>) -> T {
    let outcome = timeout(limit, work).await;
    outcome.unwrap_or_else(|_| panic!("not within {limit:?}: {what}"))
}

/// Checks that `check` returns no error before `event` has happened, nor right after it. The event
/// shows that the daemon has had the opportunity to break the state, however slow the machine is.
pub async fn holds_until<T>(
    event: impl Future<Output = T>,
    what: &str,
    mut check: impl AsyncFnMut() -> Result<(), String>,
) -> T {
    let has_happened = AtomicBool::new(false);
    let event = Box::pin(async {
        let outcome = event.await;
        has_happened.store(true, Ordering::Relaxed);
        outcome
    });
    let checks = async {
        loop {
            let is_last = has_happened.load(Ordering::Relaxed);
            if let Err(seen) = check().await {
                panic!("did not hold: {what}; seen: {seen}");
            }
            if is_last {
                break;
            }
            sleep(POLL_INTERVAL * 4).await;
        }
    };
    tokio::join!(event, checks).0
}

/// As [`holds_until`], for a fixed time. Only modules named `timing` and the stress tests may call
/// this.
pub async fn stays(duration: Duration, what: &str, check: impl AsyncFnMut() -> Result<(), String>) {
    holds_until(sleep(duration), what, check).await;
}

/// Spaces out a load, a fault or samples. The test must pass however much longer the pause lasts,
/// and must not assume that anything has happened meanwhile.
pub async fn pace(duration: Duration) {
    sleep(duration).await;
}
