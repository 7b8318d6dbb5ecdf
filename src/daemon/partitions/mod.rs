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
//! | `launcher` | starts all partitions, and again when a reload restarts them |
//! | `roster` | applies a reload to the pipelines that run, and to those that start later |

mod durables;
mod evidence;
mod guest;
mod home;
mod launcher;
mod partition;
mod placement;
mod roster;

use std::process::ExitCode;
use std::sync::Arc;

use jetsink_admin::{self as admin, Fleet, Pipelines};
use jetsink_config::{Loaded, Settings};
use jetsink_telemetry::TerminalView;
use tokio::sync::watch;
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use self::launcher::PartitionLauncher;
pub(super) use self::placement::NoNumber;
use self::placement::Placement;
use super::exit::Exit;
use super::member::Shared;
use super::signals::Listener;
use super::{
    ConfigSource, Preparation, cannot_start, describe_pipeline, finish, run_on_control_thread,
    start_logs, start_traces, supervise_file,
};

/// Runs this daemon's share of the partitions, until a signal comes or one of its own fails.
pub(super) fn run(
    source: &ConfigSource,
    loaded: &Arc<Loaded>,
    preparation: Preparation,
    view: Option<&TerminalView>,
) -> ExitCode {
    run_on_control_thread(async move |stop| {
        let serving = Box::pin(serve(source, loaded, preparation, view, stop));
        LocalSet::new().run_until(serving).await
    })
}

async fn serve(
    source: &ConfigSource,
    loaded: &Arc<Loaded>,
    preparation: Preparation,
    view: Option<&TerminalView>,
    stop: &CancellationToken,
) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let settings = &loaded.settings;
    let metrics = match start_logs(&settings.logging, view) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    super::memory_limit::warn_if_too_low([settings]);
    let fleet = match Placement::of(settings) {
        Ok(placement) => watch::Sender::new(fleet_of(settings, placement)),
        Err(error) => return cannot_start(&error),
    };

    let pipelines = Pipelines::default();
    let admin_stop = CancellationToken::new();
    let mut admin = None;
    if let Some(address) = settings.admin.listen {
        let shown = (Arc::clone(&metrics), pipelines.clone());
        let hosts = &settings.admin.allowed_hosts;
        let fleet = fleet.subscribe();
        match admin::serve_partitions(address, hosts, shown, fleet, admin_stop.clone()).await {
            Ok(started) => admin = Some(started),
            Err(error) => return cannot_start(&error),
        }
    }
    if preparation.complete(stop, None).await.is_none() {
        finish(None, admin, &admin_stop).await;
        return Exit::Success;
    }
    let (spans, export) = start_traces(&metrics);

    let shared = Shared::new(pipelines, spans, view.cloned());
    let systemd = shared.inform_systemd("partition");
    let launcher = PartitionLauncher::new(shared, fleet);
    let exit = tokio::select! {
        exit = supervise_file(launcher, loaded, source, hangup, stop) => exit,
        never = systemd => match never {},
    };
    finish(export, admin, &admin_stop).await;
    exit
}

fn fleet_of(settings: &Settings, placement: Placement) -> Fleet {
    Fleet {
        pipeline: describe_pipeline(settings).names,
        daemon: placement.daemon,
        daemons: placement.daemons,
    }
}
