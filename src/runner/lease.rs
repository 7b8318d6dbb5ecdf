//! Keeps the server from redelivering the messages in memory. One timer covers all of them: queued, writing, parked
//! and publishing (adr/0008).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::core::Core;
use super::suspicion::may_lapse;
use crate::delivery::Confirm;

/// How often to check for a binding while there is none.
const UNBOUND: Duration = Duration::from_millis(100);

/// Sends in-progress for each message in memory every third of the ack wait. Never ends.
pub(super) async fn extend_leases(core: Arc<Core>) {
    let (ownership, mut is_confirmed) = (core.ownership.as_ref(), true);
    loop {
        let Some(bound) = core.bound() else {
            sleep(UNBOUND).await;
            continue;
        };
        let (now, third) = (Instant::now(), bound.durable.ack_wait / 3);
        let crash_limit = core.crash_limit.load(Ordering::Acquire);
        let may_lapse = |deliveries| {
            ownership.is_none()
                && !bound.durable.settles_together
                && may_lapse(deliveries, crash_limit)
        };
        let period = if is_confirmed { third } else { Duration::ZERO };
        let due = core
            .in_hand
            .due_leases(now, period, core.settings.in_progress_cap, may_lapse);
        let confirm = if ownership.is_some() {
            Confirm::Last
        } else {
            Confirm::Nothing
        };
        if !due.is_empty() {
            core.metrics.leases_extended.add(due.len());
            is_confirmed = bound.acker.extend(due, confirm).await || ownership.is_none();
        }
        if let Some(ownership) = ownership.filter(|_| is_confirmed) {
            ownership.confirmed(now, bound.durable.ack_wait);
        }
        let wake = Instant::now() + (third / 4).max(Duration::from_millis(10));
        sleep_until(wake).await;
        if let Some(ownership) = ownership.filter(|_| wake.elapsed() > third) {
            ownership.woke_late();
        }
    }
}
