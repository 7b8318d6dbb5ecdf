//! The daemon: the process around a [`Pipeline`], a `directory` of them, or `partitions`.
//!
//! It sets up threads, logs, the admin listener and traces, and supervises the pipeline. Only this
//! crate knows signals, systemd and the exit codes of `jetsink run`.
//!
//! | file | what it does |
//! |---|---|
//! | `lib.rs`, `process.rs`, `traces.rs` | start threads, logs, the admin listener and the export of traces |
//! | `preparation.rs` | runs the work that precedes the pipelines |
//! | `supervisor.rs`, `in_effect.rs` | supervise a workload and apply its reloads; the settings that it has, and can go back to |
//! | `workload.rs`, `launcher.rs` | what is supervised: one pipeline or all partitions; start a pipeline |
//! | `config_source.rs`, `reload.rs` | read the file again at SIGHUP; report the result of a reload |
//! | `signals.rs`, `systemd.rs` | the signals, and the notifications for systemd |
//! | `directory/` | which pipelines of a directory run (adr/0029) |
//! | `partitions/` | when this daemon runs each partition, as its home or as a guest |
//! | `member/` | one pipeline of a directory or a partition, on its threads |
//! | `reported_loss.rs` | notes in the durable that a backfill has reported a loss |
//! | `memory_limit.rs` | warns of a cgroup with too little memory |
//! | `exit.rs` | turns the end of the pipeline into an exit code |
//!
//! The main thread serves signals and the admin listener, so both respond when a runner hangs.

mod config_source;
pub mod directory;
mod exit;
mod in_effect;
mod launcher;
mod member;
mod memory_limit;
mod partitions;
mod preparation;
mod process;
mod reload;
mod reported_loss;
mod signals;
mod supervisor;
mod systemd;
#[cfg(feature = "otlp")]
mod traces;
mod workload;

use std::convert::Infallible;
use std::future::pending;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use jetsink_admin::{self as admin, Admin, AdminError, PipelineDescription};
use jetsink_base::error::chain;
use jetsink_config::{Loaded, Settings};
use jetsink_nats::OwnPulls;
use jetsink_pipeline::Backfill;
use jetsink_telemetry::{Health, LoggingSettings, Metrics, Spans, TerminalView, logs, version};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

pub use self::config_source::ConfigSource;
use self::exit::Exit;
use self::in_effect::InEffect;
use self::launcher::{Launcher, Pings, Telemetry};
pub use self::preparation::Preparation;
use self::process::Runtimes;
pub use self::process::worker_runtime;
use self::reload::Reloads;
pub use self::signals::survive_file_size_limit;
use self::signals::{Listener, StopSignals};
use self::supervisor::Supervisor;
use self::workload::Launch;

/// How long the daemon waits for the last spans to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the daemon until it is told to stop.
#[must_use]
pub fn run(file: PathBuf, loaded: Loaded) -> ExitCode {
    survive_file_size_limit();
    let source = ConfigSource {
        file: Some(file),
        applies: false,
    };
    run_pipeline(&source, loaded, Preparation::default(), None, None)
}

/// Runs the daemon until it is told to stop or its pipeline ends. Without a file SIGHUP changes
/// nothing. A `view` takes the place of the log.
pub fn run_pipeline(
    source: &ConfigSource,
    loaded: Loaded,
    mut preparation: Preparation,
    backfill: Option<Backfill>,
    view: Option<&TerminalView>,
) -> ExitCode {
    let loaded = Arc::new(loaded);
    let workers = preparation.take_workers();
    if loaded.settings.partitioned.is_some() {
        // Each partition has its own threads and connection.
        drop(workers);
        return partitions::run(source, &loaded, preparation, view);
    }
    process::raise_limit_on_open_files();
    let runtimes = match Runtimes::new(workers) {
        Ok(runtimes) => runtimes,
        Err(error) => return cannot_create_threads(&error),
    };
    let exit = runtimes.control.block_on(async {
        let stop = CancellationToken::new();
        tokio::select! {
            biased;
            () = second_signal(&stop) => Exit::Unfinished,
            exit = serve(&loaded, source, preparation, backfill, view, &stop, runtimes.workers.handle()) => exit,
        }
    });
    runtimes.shut_down();
    exit.into()
}

/// Runs a daemon whose pipelines have threads of their own. `serve` gets the token of the graceful
/// stop.
fn run_on_control_thread(serve: impl AsyncFnOnce(&CancellationToken) -> Exit) -> ExitCode {
    process::disable_huge_pages();
    process::raise_limit_on_open_files();
    let control = match process::control_runtime() {
        Ok(control) => control,
        Err(error) => return cannot_create_threads(&error),
    };
    let exit = control.block_on(async {
        let stop = CancellationToken::new();
        tokio::select! {
            biased;
            () = second_signal(&stop) => Exit::Unfinished,
            exit = serve(&stop) => exit,
        }
    });
    control.shutdown_timeout(Duration::from_millis(100));
    exit.into()
}

/// Begins the graceful stop at the first SIGTERM or SIGINT, and returns at the second.
async fn second_signal(stop: &CancellationToken) {
    let mut signals = StopSignals::listen();
    signals.received().await;
    info!("jetsink received a signal to stop");
    stop.cancel();
    signals.received_again().await;
    warn!(
        "a second signal: jetsink ends at once. The server delivers its unfinished messages again, if their stream still has them"
    );
}

/// Starts logs, the admin listener and traces, and runs the pipeline to its end.
async fn serve(
    loaded: &Arc<Loaded>,
    source: &ConfigSource,
    preparation: Preparation,
    backfill: Option<Backfill>,
    view: Option<&TerminalView>,
    stop: &CancellationToken,
    workers: &Handle,
) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let settings = &loaded.settings;
    let metrics = match start_logs(&settings.logging, view) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    memory_limit::warn_if_too_low([settings]);
    let health = Health::new();
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    let admin_stop = CancellationToken::new();
    let telemetry = Telemetry {
        metrics: Arc::clone(&metrics),
        health: health.clone(),
        description: watch::Sender::new(describe_pipeline(settings)),
    };
    let admin = match start_admin(settings, &telemetry, &admin_stop).await {
        Ok(admin) => admin,
        Err(error) => return cannot_start(&error),
    };
    // A connection stays on the threads that have opened it.
    let preparing = workers.spawn({
        let (stop, health) = (stop.clone(), health.clone());
        async move { preparation.complete(&stop, Some(&health)).await }
    });
    let prepared = match preparing.await {
        Ok(Some(prepared)) => prepared,
        unprepared => {
            finish(None, admin, &admin_stop).await;
            return unprepared.map_or(Exit::Software, |_stopped| Exit::Success);
        }
    };
    if let Some(view) = view {
        view.add(None, &metrics, &health);
    }
    let (spans, export) = start_traces(&metrics);

    let pings = Pings::default();
    let launcher = Launcher {
        telemetry,
        workers: workers.clone(),
        spans,
        pings: pings.clone(),
        neighbourhood: None,
        own_pulls: OwnPulls::default(),
        backfill: backfill.clone(),
        connection: prepared.connection,
    };
    let is_alive = || async {
        pings.ping_all().await;
        health.is_alive()
    };
    let exit = tokio::select! {
        exit = supervise_file(launcher, loaded, source, hangup, stop) => exit,
        never = systemd::feed_watchdog(is_alive) => match never {},
        never = systemd::show_status(|| health.why_not_ready().unwrap_or_default()) => match never {},
    };
    if let Some(backfill) = &backfill {
        reported_loss::note(backfill, settings).await;
    }

    finish(export, admin, &admin_stop).await;
    exit
}

/// Runs the workload of a single file to its end, and reloads it at each SIGHUP.
async fn supervise_file(
    launcher: impl Launch,
    loaded: &Arc<Loaded>,
    source: &ConfigSource,
    hangup: Listener,
    stop: &CancellationToken,
) -> Exit {
    let in_effect = InEffect::new(Arc::clone(loaded));
    let supervisor = match Supervisor::start(launcher, in_effect.clone(), stop.clone()) {
        Ok(supervisor) => supervisor,
        Err(error) => return cannot_start(&error),
    };
    let reloads = Reloads::default();
    tokio::select! {
        biased;
        never = announce_stop(stop, &in_effect) => match never {},
        exit = Box::pin(supervisor.run(reloads.subscribe())) => exit,
        never = source.follow(loaded, hangup, &reloads) => match never {},
    }
}

/// Tells systemd how long the stop can take, when it begins.
async fn announce_stop(stop: &CancellationToken, in_effect: &InEffect) -> Infallible {
    stop.cancelled().await;
    systemd::notify_stopping(in_effect.longest_stop().saturating_add(FLUSH_TIMEOUT));
    pending().await
}

/// Starts the log. Returns the metrics in which it counts dropped lines.
fn start_logs(
    settings: &LoggingSettings,
    view: Option<&TerminalView>,
) -> Result<Arc<Metrics>, Exit> {
    // This fails only by a bug in jetsink, and there are no logs yet.
    let metrics = Metrics::new().map_err(|_| Exit::Software)?;
    let left_out = metrics.log_lines_left_out.clone();
    let started = match view {
        Some(view) => logs::init_for_terminal(view, left_out),
        None => logs::init(settings, left_out),
    };
    started.map_err(|error| cannot_start(&error))?;
    info!(version = %version(), "jetsink starts");
    Ok(Arc::new(metrics))
}

/// The spans and the task that exports them, if a collector is named.
#[cfg(feature = "otlp")]
fn start_traces(metrics: &Metrics) -> (Option<Spans>, Option<JoinHandle<()>>) {
    traces::start(metrics).unzip()
}

#[cfg(not(feature = "otlp"))]
const fn start_traces(_: &Metrics) -> (Option<Spans>, Option<JoinHandle<()>>) {
    (None, None)
}

/// Sends the last spans, and closes the admin listener.
async fn finish(
    export: Option<JoinHandle<()>>,
    admin: Option<Admin>,
    admin_stop: &CancellationToken,
) {
    if let Some(export) = export {
        let _may_time_out = tokio::time::timeout(FLUSH_TIMEOUT, export).await;
    }
    admin_stop.cancel();
    if let Some(admin) = admin {
        admin.closed().await;
    }
}

/// Starts the admin listener, if the settings ask for one.
async fn start_admin(
    settings: &Settings,
    telemetry: &Telemetry,
    stop: &CancellationToken,
) -> Result<Option<Admin>, AdminError> {
    let Some(address) = settings.admin.listen else {
        return Ok(None);
    };
    let admin = admin::serve_pipeline(
        address,
        &settings.admin.allowed_hosts,
        Arc::clone(&telemetry.metrics),
        telemetry.health.clone(),
        telemetry.description.subscribe(),
        stop.clone(),
    )
    .await?;
    Ok(Some(admin))
}

fn describe_pipeline(settings: &Settings) -> PipelineDescription {
    PipelineDescription {
        names: admin::Pipeline {
            stream: settings.consumer.stream.to_string(),
            durable: settings.consumer.durable.to_string(),
            destination: settings.sink_facts().destination,
            has_ledger: settings.sink_facts().has_ledger(),
        },
        console_command: settings.location.console_command(),
        add_columns_command: settings.location.add_columns_command(),
    }
}

/// There are no logs yet.
fn cannot_create_threads(error: &std::io::Error) -> ExitCode {
    let text = format!(
        "jetsink cannot start: {error}; is the limit on open files (ulimit -n) high enough?\n"
    );
    let _nobody_may_listen = std::io::stderr().write_all(text.as_bytes());
    Exit::Software.into()
}

fn cannot_start(error: &dyn std::error::Error) -> Exit {
    error!(error = chain(error), "jetsink cannot start");
    Exit::Configuration
}
