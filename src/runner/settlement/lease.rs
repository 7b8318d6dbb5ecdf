//! Keeps the server from redelivering the messages in memory. A message's *lease* is its running
//! ack wait, which an in-progress reply restarts. One timer covers all messages, whether they are
//! queued, being written or waiting for a dead letter (adr/0008).

use std::time::Duration;

use jetsink_delivery::Confirm;
use tokio::time::{Instant, sleep, sleep_until};

use super::ownership::Ownership;
use crate::context::RunnerContext;
use crate::delivery_count::may_let_lease_expire;
use crate::freeze::FreezeDetector;

/// How often to check for a binding while there is none.
const BINDING_POLL_INTERVAL: Duration = Duration::from_millis(100);
const LEASES_PER_ACK_WAIT: u32 = 3;
/// How often due leases are looked for within one lease interval.
const CHECKS_PER_LEASE: u32 = 4;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Sends in-progress for each message in memory every third of the ack wait. If the sink needs
/// `ownership` (no other daemon may get a message during its write), or if a standby could take
/// over, the server must confirm these replies. Never ends.
pub(super) async fn extend_leases(
    context: &RunnerContext,
    ownership: Option<&Ownership>,
    freeze: &FreezeDetector,
) {
    let cap = context.settings.in_progress_cap;
    let mut is_confirmed = true;
    let mut may_have_standby = false;
    loop {
        let Some(bound) = context.binding.get() else {
            if may_have_standby {
                is_confirmed = false;
                freeze.note_extension(Instant::now(), is_confirmed);
            }
            sleep(BINDING_POLL_INTERVAL).await;
            continue;
        };
        let now = Instant::now();
        may_have_standby = bound.durable.needs_standby(&context.settings);
        let lease_interval = bound.durable.ack_wait / LEASES_PER_ACK_WAIT;
        let crash_limit = context.binding.crash_limit();
        let may_let_lease_expire = |deliveries| {
            ownership.is_none()
                && !bound.durable.settles_together
                && may_let_lease_expire(deliveries, crash_limit)
        };
        // After an unconfirmed reply, all leases are due again at once.
        let period = if is_confirmed {
            lease_interval
        } else {
            Duration::ZERO
        };
        let due = context
            .unacked
            .due_leases(now, period, cap, may_let_lease_expire);
        let confirm = if ownership.is_some() || may_have_standby {
            Confirm::Last
        } else {
            Confirm::Nothing
        };
        context.metrics.leases_extended.add(due.len());
        is_confirmed =
            due.is_empty() || bound.acker.extend(due, confirm).await || confirm == Confirm::Nothing;
        if may_have_standby {
            freeze.note_extension(now, is_confirmed);
        }
        if is_confirmed && let Some(ownership) = ownership {
            ownership.confirmed(now, bound.durable.ack_wait);
        }
        // A quiet pipeline has no messages, but ownership must stay current for the next one.
        if ownership.is_none() {
            context.activity.active().await;
        }
        let wake = Instant::now() + (lease_interval / CHECKS_PER_LEASE).max(MIN_CHECK_INTERVAL);
        sleep_until(wake).await;
        let was_frozen = wake.elapsed() > lease_interval;
        if was_frozen && let Some(ownership) = ownership {
            ownership.note_freeze();
        }
    }
}
