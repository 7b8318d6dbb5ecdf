//! Turns events of the connection into metrics and readiness.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jetsink_diagnostics::{Detail, NotReady, Warning};
use jetsink_nats::Observer;
use jetsink_telemetry::{Health, Metrics};

/// Updates metrics and readiness.
#[derive(Debug)]
pub(super) struct ConnectionObserver {
    metrics: Arc<Metrics>,
    health: Health,
    /// The number of permission denials since `PermissionDenied` was last cleared.
    denials: Arc<AtomicU64>,
    /// The durable of advisories. Without its permissions only dead letters of messages that
    /// exceeded `max_deliver` are missing.
    advisory_durable: String,
}

/// The server reports denials, but not their end. So after this time without one the permission
/// counts as granted.
const DENIAL_LIFETIME: Duration = Duration::from_secs(10);

/// Requests that jetsink can do without. A denial does no harm.
const OPTIONAL_OPERATIONS: [&str; 4] = [
    ".STREAM.INFO.",
    ".STREAM.NAMES",
    ".STREAM.MSG.GET.",
    ".CONSUMER.UNPIN.",
];

impl ConnectionObserver {
    pub(super) fn shared(
        metrics: Arc<Metrics>,
        health: Health,
        advisory_durable: String,
    ) -> Arc<dyn Observer> {
        Arc::new(Self {
            metrics,
            health,
            denials: Arc::default(),
            advisory_durable,
        })
    }

    /// Spawns the task that clears `PermissionDenied` once the denials have stopped.
    fn clear_when_quiet(&self) {
        let health = self.health.clone();
        let denials = Arc::clone(&self.denials);
        tokio::spawn(async move {
            let mut last_count = 0;
            while last_count != denials.load(Ordering::Acquire) {
                last_count = denials.load(Ordering::Acquire);
                tokio::time::sleep(DENIAL_LIFETIME).await;
            }
            denials.store(0, Ordering::Release);
            health.clear(NotReady::PermissionDenied);
        });
    }
}

impl Observer for ConnectionObserver {
    fn count(&self, write: &dyn Fn(&Metrics)) {
        write(&self.metrics);
    }

    fn readiness(&self, reason: NotReady, detail: Option<Detail>) {
        match detail {
            Some(detail) => self.health.not_ready(reason, detail),
            None => self.health.clear(reason),
        }
    }

    fn warning(&self, warning: Warning, text: &str) {
        self.health.raise(warning, "", text);
    }

    fn dead_letter_resize_command(&self, command: Option<String>) {
        self.health.remedies().resize_command = command;
    }

    fn permission_violation(&self, text: &str) {
        self.metrics.permission_violations.increment();
        let mut names = OPTIONAL_OPERATIONS
            .iter()
            .copied()
            .chain([self.advisory_durable.as_str()]);
        if names.any(|name| text.contains(name)) {
            return;
        }
        self.health
            .not_ready_as_warned(NotReady::PermissionDenied, text);
        if self.denials.fetch_add(1, Ordering::AcqRel) == 0 {
            self.clear_when_quiet();
        }
    }
}
