//! Notifications for systemd. Without systemd they do nothing.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tracing::warn;

const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// systemd drops a notification of more than 4096 bytes.
const MAX_STATUS_BYTES: usize = 4000;

/// Reports that the start is complete.
pub(super) fn notify_ready() {
    drop(notify(|| sd_notify::notify(&[NotifyState::Ready])));
}

/// Reports that the stop has begun, and how long it can take. Otherwise systemd would kill jetsink
/// after its own timeout.
pub(super) fn notify_stopping(longest_stop: Duration) {
    let microseconds = u32::try_from(longest_stop.as_micros()).unwrap_or(u32::MAX);
    let states = [
        NotifyState::Stopping,
        NotifyState::ExtendTimeoutUsec(microseconds),
    ];
    drop(notify(move || sd_notify::notify(&states)));
}

/// Feeds the watchdog while `is_alive` returns true in time.
pub(super) async fn feed_watchdog<F: Future<Output = bool>>(
    is_alive: impl Fn() -> F,
) -> Infallible {
    let Some(limit) = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero()) else {
        return pending().await;
    };
    let mut ticks = interval((limit / 3).max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if is_alive().await {
            let _logs_its_errors = notify(|| sd_notify::notify(&[NotifyState::Watchdog])).await;
        }
    }
}

/// Keeps the text of `systemctl status` current. `status` returns one line, or an empty text.
pub(super) async fn show_status(status: impl Fn() -> String) -> Infallible {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return pending().await;
    }
    let mut shown = String::new();
    loop {
        let mut text = status();
        while text.len() > MAX_STATUS_BYTES {
            text.pop();
        }
        if text != shown {
            shown.clone_from(&text);
            let send = move || sd_notify::notify(&[NotifyState::Status(&text)]);
            let _logs_its_errors = notify(send).await;
        }
        sleep(STATUS_INTERVAL).await;
    }
}

/// Sends on the blocking pool, since the socket can be full while systemd is busy.
fn notify(send: impl FnOnce() -> io::Result<()> + Send + 'static) -> JoinHandle<()> {
    spawn_blocking(move || {
        if let Err(error) = send() {
            warn!(%error, "jetsink cannot report its state to systemd, so systemd may assume that it hangs and restart it");
        }
    })
}
