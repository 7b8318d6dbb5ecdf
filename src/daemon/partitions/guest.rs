//! Supervises a partition that belongs to another daemon, its *home*. This daemon stands by, runs
//! the partition as a *guest* while nobody uses the durable, and gives way to any other client.

use std::time::Duration;

use jetsink_diagnostics::NotReady;
use jetsink_nats::{BindMode, Occupancy};
use jetsink_telemetry::{Holder, Role};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use super::evidence::{Rivalry, Vacancy};
use super::partition::{End, POLL_INTERVAL, Partition, holder_of};
use crate::exit::Exit;

/// Between two reads of a durable while a decision is near.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The pipeline sends no pulls while its durable is read, so that must not take long.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// After its pipeline has failed, a guest leaves the partition to the others for this long.
const DELAY_AFTER_FAILURE: Duration = Duration::from_secs(30);

/// Looks after the partition until the daemon stops.
pub(super) async fn supervise(partition: &Partition<'_>, rank: u32) -> Exit {
    let health = &partition.telemetry.health;
    let timeout = partition.consumer.priority_timeout.unwrap_or_default();
    let mut vacancy = Vacancy::new(rank, timeout, Instant::now());
    loop {
        let standing_by = Box::pin(stand_by(partition, &mut vacancy));
        let stop = &partition.common.stop;
        if stop.run_until_cancelled(standing_by).await.is_none() {
            return Exit::Success;
        }
        warn!("no daemon runs the partition: this one steps in as a guest");
        health.changed("stepped in as a guest".into());
        partition.report_role(Role::Guest, Holder::Nobody);
        let delay = match partition.run_until(until_rival(partition)).await {
            End::Final(exit) => return exit,
            End::Failed(exit) => {
                let cause = health.fatal().unwrap_or_else(|| exit.meaning().into());
                error!(
                    cause,
                    "this daemon cannot run the partition as a guest, and stands by again"
                );
                health.changed(format!("failed as a guest: {cause}"));
                DELAY_AFTER_FAILURE
            }
            End::Left => {
                health.changed("gave way to another daemon".into());
                Duration::ZERO
            }
        };
        vacancy.restart(Instant::now() + delay);
        health.reset(None);
        partition.report_role(Role::Standby, Holder::Unknown);
    }
}

/// Returns when it is this daemon's turn to step in.
async fn stand_by(partition: &Partition<'_>, vacancy: &mut Vacancy) {
    // The default mode creates durables on the first run only. The home knows whether this is one.
    let consumer = partition.consumer;
    let may_create = consumer.may_create() && consumer.mode != BindMode::CreateForFirstRun;
    loop {
        let read_at = Instant::now();
        let read = partition.read().await;
        partition.show_error(read.as_ref().err());
        partition.telemetry.health.clear(NotReady::Starting);
        let occupancy = read.ok();
        let holder = holder_of(occupancy.as_ref().and_then(Option::as_ref));
        partition.report_role(Role::Standby, holder);
        // A missing durable counts as vacant if this daemon may create it.
        let occupancy =
            occupancy.and_then(|found| found.or_else(|| may_create.then(Occupancy::default)));
        let is_due = vacancy.observe(occupancy.as_ref(), read_at);
        // With a sink that is down, a guest would only use up the deliveries of messages.
        if is_due && !partition.common.shared.shown.is_sink_down_at_home() {
            return;
        }
        let is_decision_near = !is_due && vacancy.is_due_within(POLL_INTERVAL, Instant::now());
        sleep(if is_decision_near {
            FAST_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        })
        .await;
    }
}

/// Returns when the guest's pipeline has to give way.
async fn until_rival(partition: &Partition<'_>) {
    let mut rivalry = Rivalry::new(partition.consumer.expires);
    let mut has_backlog = false;
    loop {
        let is_pinned = partition.is_pinned();
        let is_decision_near = !is_pinned && rivalry.is_suspected();
        sleep(if is_decision_near {
            FAST_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        })
        .await;
        let read = timeout(MAX_PAUSE, partition.read());
        let counted = partition
            .own_pulls
            .count_during(has_backlog, Box::pin(read));
        let (Ok(Ok(Some(occupancy))), own_pulls) = counted.await else {
            continue;
        };
        has_backlog = occupancy.num_pending > 0;
        let is_pinned = partition.is_pinned();
        let is_pinned_elsewhere = !is_pinned && occupancy.is_pinned();
        let holder = if is_pinned || (own_pulls > 0 && !is_pinned_elsewhere) {
            Holder::ThisDaemon
        } else {
            holder_of(Some(&occupancy))
        };
        partition.report_role(Role::Guest, holder);
        let has_rival = is_pinned_elsewhere || occupancy.num_waiting > own_pulls;
        if rivalry.observe(has_rival, is_pinned, Instant::now()) {
            info!(
                "another daemon wants the partition: this guest finishes its messages and gives way"
            );
            return;
        }
    }
}
