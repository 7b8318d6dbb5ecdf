//! Starts all partitions with one configuration: at the start, and when a reload restarts them.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_admin::Fleet;
use jetsink_base::pipeline_name;
use jetsink_config::Settings;
use jetsink_nats::{OccupancyReader, apply_context};
use jetsink_pipeline::{SetupError, check_offline, longest_stop};
use jetsink_telemetry::{Health, Metrics, MetricsError};
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::partition::{Common, Partition};
use super::placement::Placement;
use super::roster::Roster;
use super::{durables, fleet_of, guest, home};
use crate::exit::Exit;
use crate::launcher::Telemetry;
use crate::member::Shared;
use crate::reload::ReloadError;
use crate::workload::Launch;
use crate::{describe_pipeline, process};

/// More threads would not help a pipeline, and a daemon can come to run all partitions.
const MAX_WORKERS: usize = 2;

/// It must run in a `LocalSet`.
pub(super) struct PartitionLauncher {
    shared: Arc<Shared>,
    fleet: watch::Sender<Fleet>,
    /// That of each partition, in their order.
    telemetry: Vec<Telemetry>,
}

impl PartitionLauncher {
    pub(super) fn new(shared: Shared, fleet: watch::Sender<Fleet>) -> Self {
        Self {
            shared: Arc::new(shared),
            fleet,
            telemetry: Vec::new(),
        }
    }

    /// Makes the admin listener show these partitions. Those that it has shown keep their telemetry.
    fn show(&mut self, pipelines: &[Settings]) -> Result<(), MetricsError> {
        for number in pipelines.len()..self.telemetry.len() {
            self.shared.shown.remove(&number.to_string());
        }
        self.telemetry.truncate(pipelines.len());
        for (telemetry, settings) in self.telemetry.iter().zip(pipelines) {
            let description = describe_pipeline(settings);
            telemetry.description.send_replace(description);
        }
        for (number, settings) in (0..).zip(pipelines).skip(self.telemetry.len()) {
            let metrics = Metrics::of_partition(number)?;
            let name = number.to_string();
            let description = describe_pipeline(settings);
            let telemetry = self.shared.show(&name, metrics, Health::new(), description);
            self.telemetry.push(telemetry);
        }
        Ok(())
    }
}

impl Launch for PartitionLauncher {
    type Workload = Roster;

    fn launch(&mut self, settings: &Settings) -> Result<Arc<Roster>, ReloadError> {
        let placement = Placement::of(settings)?;
        // A daemon must not learn of a missing key or schema only when it steps in.
        check_offline(settings)?;
        let mut connection = settings.connection.clone();
        connection.name = format!("{} partitions", connection.name);
        if let Some(context) = &settings.context {
            apply_context(context, &mut connection).map_err(SetupError::from)?;
        }
        let pipelines = settings.pipelines();
        self.show(&pipelines)?;
        self.fleet.send_replace(fleet_of(settings, placement));

        let roster = Arc::new(Roster::new(settings.clone()));
        let homes = placement.homes().count().max(1);
        let common = Common {
            shared: Arc::clone(&self.shared),
            reader: OccupancyReader::new(connection),
            roster: Arc::clone(&roster),
            workers: process::workers().div_ceil(homes).min(MAX_WORKERS),
            longest_stop: longest_stop(settings),
            stop: roster.stop.clone(),
        };
        let telemetry = self.telemetry.clone();
        spawn_local(async move {
            let running = Box::pin(run(&common, placement, &pipelines, telemetry));
            // The daemon exits after a panic.
            let exit = AssertUnwindSafe(running).catch_unwind().await;
            common.reader.close().await;
            common.roster.note_exit(exit.unwrap_or(Exit::Software));
        });
        Ok(roster)
    }

    fn telemetry(&self) -> Vec<Telemetry> {
        self.telemetry.clone()
    }

    fn is_backfill(&self) -> bool {
        false
    }
}

async fn run(
    common: &Common,
    placement: Placement,
    pipelines: &[Settings],
    telemetry: Vec<Telemetry>,
) -> Exit {
    let numbered = (0..).zip(pipelines).zip(telemetry);
    let partitions = numbered.map(|((number, settings), telemetry)| {
        Partition::new(common, placement, number, settings, telemetry)
    });
    let partitions: Vec<_> = partitions.collect();
    announce(placement);
    let created = durables::create_missing(&common.reader, pipelines, &partitions);
    common.stop.run_until_cancelled(Box::pin(created)).await;
    common.roster.await_starts(placement.homes());
    run_all(&partitions, &common.stop).await
}

/// Runs until all partitions have stopped. They share one configuration, so the failure of one ends
/// all. Other daemons then step in.
async fn run_all(partitions: &[Partition<'_>], stop: &CancellationToken) -> Exit {
    let running = partitions.iter().map(|partition| {
        let supervised = Box::pin(async {
            let exit = match partition.rank {
                None => home::supervise(partition).await,
                Some(rank) => guest::supervise(partition, rank).await,
            };
            partition.telemetry.health.end_liveness();
            if !stop.is_cancelled() {
                error!(
                    cause = exit.meaning(),
                    "the partition has failed: jetsink stops the others"
                );
                stop.cancel();
            }
            exit
        });
        pipeline_name::scoped(&partition.name, supervised)
    });
    let exits: Vec<_> = running.collect::<FuturesUnordered<_>>().collect().await;
    exits.into_iter().max().unwrap_or(Exit::Success)
}

fn announce(placement: Placement) {
    let Placement {
        daemon, daemons, ..
    } = placement;
    if placement.is_spare() {
        info!(
            daemon,
            daemons,
            "this daemon is a spare: its number is consumer.partitions.daemons or higher, so it runs only partitions that no \
             other daemon runs"
        );
    } else {
        let partitions: Vec<_> = placement.homes().collect();
        info!(
            daemon,
            daemons,
            ?partitions,
            "this daemon is the home of these partitions"
        );
    }
}
