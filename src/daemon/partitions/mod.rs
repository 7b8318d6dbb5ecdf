//! The daemon for a configuration with `consumer.partitions` (docs/guides/scaling.md#partitions).
//!
//! Each partition is a pipeline with a pinned durable. The daemons do not talk to each other: each
//! derives its roles from its number, and sees the others only in the state of the durables.
//!
//! Each partition belongs to one daemon, its *home*. The other daemons are *standbys*. If nobody
//! pulls from the durable, a standby runs the partition as a *guest* until the home returns.
//!
//! | file | what it does |
//! |---|---|
//! | `placement` | the home of each partition, and the order in which the others step in |
//! | `durables` | creates the durables of all partitions at the start |
//! | `partition` | runs the pipeline of one partition for a while |
//! | `home` | supervises a partition that belongs to this daemon |
//! | `guest` | stands by for another daemon's partition, steps in, and gives way |
//! | `evidence` | decides from the state of a durable when to step in and when to give way |
//! | `reloads` | applies SIGHUP to the pipelines that run, and to those that start later |

mod durables;
mod evidence;
mod guest;
mod home;
mod partition;
mod placement;
mod reloads;

use std::process::ExitCode;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use self::partition::{Common, Partition};
use self::placement::Placement;
use self::reloads::Reloader;
use super::exit::Exit;
use super::member::Shared;
use super::reload::ConfigSource;
use super::signals::Listener;
use super::{
    FLUSH_TIMEOUT, Preparation, cannot_start, describe_pipeline, finish, process,
    run_on_control_thread, start_logs, start_traces, systemd,
};
use crate::admin::{self, Fleet, Pipelines};
use crate::base::pipeline_name;
use crate::config::Settings;
use crate::nats::{OccupancyReader, apply_context};
use crate::pipeline::longest_stop;
use crate::telemetry::TerminalView;

/// More threads would not help a pipeline, and a daemon can come to run all partitions.
const MAX_WORKERS: usize = 2;

/// Runs this daemon's share of the partitions, until a signal comes or one of its own fails.
pub(super) fn run(
    source: ConfigSource,
    settings: Settings,
    preparation: Preparation,
    view: Option<&TerminalView>,
) -> ExitCode {
    let longest_stop = longest_stop(&settings).saturating_add(FLUSH_TIMEOUT);
    run_on_control_thread(Some(longest_stop), async move |stop| {
        Box::pin(serve(source, settings, preparation, view, stop)).await
    })
}

async fn serve(
    source: ConfigSource,
    settings: Settings,
    preparation: Preparation,
    view: Option<&TerminalView>,
    stop: &CancellationToken,
) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let metrics = match start_logs(&settings.logging, view) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    super::memory_limit::warn_if_too_low([&settings]);
    let placement = match Placement::of(&settings) {
        Ok(placement) => placement,
        Err(error) => return cannot_start(&error),
    };
    let mut connection = settings.connection.clone();
    connection.name = format!("{} partitions", connection.name);
    if let Some(context) = &settings.context
        && let Err(error) = apply_context(context, &mut connection)
    {
        return cannot_start(&error);
    }
    let reloader = match Reloader::new(source, settings.clone()) {
        Ok(reloader) => reloader,
        Err(error) => return cannot_start(&error),
    };

    let pipelines = Pipelines::default();
    let admin_stop = CancellationToken::new();
    let mut admin = None;
    if let Some(address) = settings.admin.listen {
        let fleet = Fleet {
            pipeline: describe_pipeline(&settings).names,
            daemon: placement.daemon,
            daemons: placement.daemons,
        };
        let shown = (Arc::clone(&metrics), pipelines.clone());
        let hosts = &settings.admin.allowed_hosts;
        match admin::serve_partitions(address, hosts, shown, fleet, admin_stop.clone()).await {
            Ok(started) => admin = Some(started),
            Err(error) => return cannot_start(&error),
        }
    }
    if !preparation.complete(stop, None).await {
        finish(None, admin, &admin_stop).await;
        return Exit::Success;
    }
    let (spans, export) = start_traces(&metrics);

    let homes = placement.homes().count().max(1);
    let common = Common {
        shared: Shared::new(pipelines, spans, view.cloned()),
        reader: OccupancyReader::new(connection),
        reloader,
        workers: process::workers().div_ceil(homes).min(MAX_WORKERS),
        stop: stop.child_token(),
    };
    let exit = supervise(&common, placement, &settings, hangup).await;
    let Common { shared, reader, .. } = common;
    // The export of traces ends with its last sender.
    drop(shared);
    reader.close().await;
    finish(export, admin, &admin_stop).await;
    exit
}

async fn supervise(
    common: &Common,
    placement: Placement,
    settings: &Settings,
    hangup: Listener,
) -> Exit {
    let pipelines = settings.pipelines();
    let partitions = (0..)
        .zip(&pipelines)
        .map(|(number, settings)| Partition::new(common, placement, number, settings));
    let partitions: Vec<_> = match partitions.collect() {
        Ok(partitions) => partitions,
        Err(error) => return cannot_start(&error),
    };
    announce(placement);
    let work = async {
        let created = durables::create_missing(&common.reader, &pipelines, &partitions);
        common.stop.run_until_cancelled(Box::pin(created)).await;
        if placement.is_spare() {
            systemd::notify_ready();
        }
        run_all(&partitions, &common.stop).await
    };
    tokio::select! {
        exit = Box::pin(work) => exit,
        never = common.reloader.follow(hangup, &partitions) => match never {},
        never = common.shared.feed_watchdog() => match never {},
    }
}

/// Runs until all partitions have stopped. They share one configuration, so the failure of one ends
/// the daemon, as that of a single pipeline does. Other daemons then step in.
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
                    "the partition has failed: jetsink stops the others, then exits"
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
        warn!(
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
