//! Watches the dead-letter stream. Somebody can delete or seal it, or it can be full. The operator
//! should learn this before the first rejection.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_base::backoff::{Backoff, Rng};
use jetsink_diagnostics::NotReady;
use tokio::time::timeout;

use crate::client::alarm::Alarm;
use crate::dead_letters::depth::Depth;
use crate::dead_letters::publish::NatsPublisher;
use crate::dead_letters::stream::Availability;

/// The time between two checks of a stream that accepts dead letters. Readiness changes within ten
/// seconds, also if two checks time out.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two checks of a stream that accepts none, or does not respond.
const FAILURE_BACKOFF: Backoff = Backoff {
    initial: Duration::from_secs(1),
    max: Duration::from_secs(8),
    multiplier: 2.0,
    jitter: 0.5,
    limit: None,
};
/// The time between two checks when the user has no permission to read the stream.
const DENIED_RETRY_DELAY: Duration = Duration::from_secs(600);

impl NatsPublisher {
    /// Checks the stream again and again, and reports changes. Runs until it is dropped.
    pub async fn watch(self: Arc<Self>) {
        // While the alarm is raised, the pipeline is not ready.
        let mut alarm = Alarm::new(&self.bound.connection, NotReady::DeadLetterUnavailable);
        let mut rng = Rng::random();
        // Failed checks in a row.
        let mut failures = 0u32;
        let mut wait = CHECK_INTERVAL;
        let mut name = None;
        // Counts this durable's stored dead letters, for a metric.
        let mut depth = Depth::default();
        let mut latest = (*self.stream()).clone();
        let activity = &self.bound.connection.activity;
        loop {
            let depth_update = timeout(wait, Box::pin(depth.update(&self, &latest)));
            let (_continues_later, ()) =
                tokio::join!(depth_update, activity.sleep(wait, QuietSleep::PollInterval));
            // Without a connection the daemon is not ready for another reason.
            if !self.bound.connection.is_connected() {
                wait = CHECK_INTERVAL;
                continue;
            }
            // `link` extends the timeout while deliveries can be queued ahead of the response.
            let availability = match self
                .bound
                .connection
                .link
                .timeout(CHECK_TIMEOUT, self.verify_again(name.take()))
                .await
            {
                Some(Ok(stream)) => {
                    latest.clone_from(&stream);
                    name = stream.name;
                    stream.availability
                }
                Some(Err(error)) => Availability::Closed(error.to_string()),
                None => Availability::Unresponsive(format!(
                    "the dead-letter stream does not respond within {CHECK_TIMEOUT:?}"
                )),
            };
            let detail = match availability {
                Availability::Open => {
                    (failures, wait) = (0, CHECK_INTERVAL);
                    alarm.clear();
                    continue;
                }
                Availability::Unknown => {
                    wait = DENIED_RETRY_DELAY;
                    continue;
                }
                // A single missing response does not affect readiness.
                Availability::Unresponsive(_) if failures == 0 => None,
                Availability::Closed(detail) | Availability::Unresponsive(detail) => Some(detail),
            };
            if let Some(detail) = detail {
                alarm.raise(&format!(
                    "rejected messages would wait on their stream: {detail}"
                ));
            }
            activity.wake();
            failures = failures.saturating_add(1);
            wait = FAILURE_BACKOFF.delay(failures, &mut rng);
        }
    }
}
