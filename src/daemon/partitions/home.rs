//! Supervises a partition that belongs to this daemon, its *home*. The pipeline runs all the time.
//! A *guest*, another daemon that has taken the partition over, gives way when it sees this
//! pipeline's waiting pull.

use std::time::Duration;

use jetsink_base::backoff::Backoff;
use jetsink_base::value::duration;
use jetsink_diagnostics::NotReady;
use jetsink_nats::Occupancy;
use jetsink_telemetry::{Holder, Role};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::partition::{End, POLL_INTERVAL, Partition, holder_of};
use crate::exit::Exit;

/// A sink can pass its probes and still fail every write. The home would then take the partition
/// from a working guest again and again, so it backs off. Each pause doubles.
const BACKOFF: Backoff = Backoff::between(Duration::from_secs(30), Duration::from_secs(8 * 60));
/// After a run of this length the backoff starts over.
const BACKOFF_RESET_TIME: Duration = Duration::from_secs(30 * 60);

/// Runs the partition until the daemon stops or its pipeline fails.
pub(super) async fn supervise(partition: &Partition<'_>) -> Exit {
    let mut failures: u32 = 0;
    loop {
        let began = Instant::now();
        match partition.run_until(until_displaced(partition)).await {
            End::Final(exit) | End::Failed(exit) => return exit,
            End::Left => {}
        }
        if began.elapsed() >= BACKOFF_RESET_TIME {
            failures = 0;
        }
        failures = failures.saturating_add(1);
        let pause = back_off(partition, BACKOFF.delay_without_jitter(failures));
        partition.common.stop.run_until_cancelled(pause).await;
    }
}

/// Watches the running pipeline. Returns when it has failed to write, and a guest has the pin.
async fn until_displaced(partition: &Partition<'_>) {
    let (health, metrics) = (&partition.telemetry.health, &partition.telemetry.metrics);
    let received_before = metrics.messages_received.value();
    // What was stored when a write last failed. Giving the messages back ends `sink_down`, but
    // only a stored one shows that the sink works.
    let mut stored_at_failure = None;
    let mut was_displaced = false;
    loop {
        sleep(POLL_INTERVAL).await;
        let stored = metrics.messages_committed.value();
        let has_received = metrics.messages_received.value() > received_before;
        if has_received && health.has_reason(NotReady::SinkDown) {
            stored_at_failure = Some(stored);
        }
        if partition.is_pinned() && health.is_ready() {
            partition.report_role(Role::Home, Holder::ThisDaemon);
            was_displaced = false;
            continue;
        }
        let occupancy = partition.read().await.ok().flatten();
        let is_pinned_elsewhere =
            !partition.is_pinned() && occupancy.as_ref().is_some_and(Occupancy::is_pinned);
        let is_ours = partition.is_pinned() || (health.is_ready() && !is_pinned_elsewhere);
        let holder = match holder_of(occupancy.as_ref()) {
            Holder::AnotherDaemon if is_ours => Holder::ThisDaemon,
            holder @ (Holder::ThisDaemon
            | Holder::AnotherDaemon
            | Holder::Nobody
            | Holder::Unknown) => holder,
        };
        partition.report_role(Role::Home, holder);
        // A guest on the same disk has the lock, so the pipeline cannot pull before it is gone.
        if holder == Holder::AnotherDaemon && health.has_reason(NotReady::SinkLocked) {
            announce_while_locked(partition).await;
        }
        let is_displaced = is_pinned_elsewhere && stored_at_failure == Some(stored);
        // One read can show a pin that is on its way to this daemon.
        if was_displaced && is_displaced {
            return;
        }
        was_displaced = is_displaced;
    }
}

/// Keeps a pull waiting until the sink is open, or the durable is vacant.
async fn announce_while_locked(partition: &Partition<'_>) {
    let is_locked = || partition.telemetry.health.has_reason(NotReady::SinkLocked);
    let is_in_use =
        async || matches!(partition.read().await, Ok(Some(occupancy)) if !occupancy.is_vacant());
    while is_locked() && is_in_use().await {
        let announcement = partition.common.reader.announce(partition.consumer);
        // The server can end the pull at once.
        tokio::join!(announcement, sleep(POLL_INTERVAL));
    }
}

/// Leaves the partition to its guest for a while, or until that one is gone too.
async fn back_off(partition: &Partition<'_>, length: Duration) {
    let health = &partition.telemetry.health;
    let length_text = duration::format(length);
    warn!(
        rest = length_text,
        "the sink fails here, and another daemon has taken the partition over: this daemon tries again later"
    );
    health.reset(None);
    health.not_ready_as_warned(
        NotReady::SinkDown,
        format!("writes have failed here, and another daemon runs the partition; this daemon tries again within {length_text}"),
    );
    let end = Instant::now() + length;
    let mut was_vacant = false;
    while Instant::now() < end {
        health.progress();
        sleep(POLL_INTERVAL).await;
        let holder = holder_of(partition.read().await.ok().flatten().as_ref());
        partition.report_role(Role::Home, holder);
        let is_vacant = holder == Holder::Nobody;
        if was_vacant && is_vacant {
            return;
        }
        was_vacant = is_vacant;
    }
}
