//! The daemon: the process around a [`Pipeline`], a `directory` of them, or `partitions`.
//!
//! It sets up threads, logs, the admin listener and traces, and supervises the pipeline. Only this
//! module knows signals, systemd and the exit codes of `jetsink run`.
//!
//! | file | what it does |
//! |---|---|
//! | `mod.rs`, `process.rs`, `traces.rs` | start threads, logs, the admin listener and the export of traces |
//! | `preparation.rs` | runs the work that precedes the pipelines |
//! | `supervisor.rs` | starts the pipeline, and connects it to `signals.rs`, `reload.rs` and `systemd.rs` |
//! | `directory/` | the same for a directory: which pipelines run (adr/0029) |
//! | `partitions/` | the same for partitions: when this daemon runs each, as its home or as a guest |
//! | `member/` | one pipeline of a directory or a partition, on its threads |
//! | `memory_limit.rs` | warns of a cgroup with too little memory |
//! | `exit.rs` | turns the end of the pipeline into an exit code |
//!
//! The main thread serves signals and the admin listener, so both respond when a runner hangs.

pub(crate) mod directory;
mod exit;
mod member;
mod memory_limit;
mod partitions;
mod preparation;
mod process;
mod reload;
mod signals;
mod supervisor;
mod systemd;
#[cfg(feature = "otlp")]
mod traces;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use self::exit::Exit;
pub(crate) use self::preparation::Preparation;
use self::process::Runtimes;
use self::reload::ConfigSource;
use self::signals::{Listener, StopSignals};
use self::supervisor::supervise;
use crate::admin::PipelineDescription;
use crate::admin::{self, Admin, AdminError};
use crate::base::error::chain;
use crate::config::{Loaded, Settings};
use crate::pipeline::{Backfill, Pipeline, longest_stop};
use crate::telemetry::{Health, LoggingSettings, Metrics, Spans, TerminalView, VERSION, logs};

/// How long the daemon waits for the last spans to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the daemon until it is told to stop.
#[must_use]
pub fn run(file: PathBuf, loaded: Loaded) -> ExitCode {
    run_pipeline(Some(file), loaded, Preparation::default(), None, None)
}

/// Runs the daemon until it is told to stop or its pipeline ends. Without a file SIGHUP changes
/// nothing. A `view` takes the place of the log.
pub(crate) fn run_pipeline(
    file: Option<PathBuf>,
    loaded: Loaded,
    preparation: Preparation,
    backfill: Option<Backfill>,
    view: Option<&TerminalView>,
) -> ExitCode {
    let Loaded {
        settings,
        effective,
    } = loaded;
    let effective = Arc::new(effective);
    let source = ConfigSource { file, effective };
    if settings.partitioned.is_some() {
        return partitions::run(source, settings, preparation, view);
    }
    process::disable_huge_pages();
    process::raise_limit_on_open_files();
    let runtimes = match Runtimes::new() {
        Ok(runtimes) => runtimes,
        Err(error) => return cannot_create_threads(&error),
    };
    let exit = runtimes.control.block_on(async {
        let stop = CancellationToken::new();
        let longest_stop = longest_stop(&settings).saturating_add(FLUSH_TIMEOUT);
        tokio::select! {
            biased;
            () = second_signal(&stop, Some(longest_stop)) => Exit::Unfinished,
            exit = serve(settings, source, preparation, backfill, view, &stop, runtimes.workers.handle()) => exit,
        }
    });
    runtimes.shut_down();
    exit.into()
}

/// Runs a daemon whose pipelines have threads of their own. `serve` gets the token of the graceful
/// stop.
fn run_on_control_thread(
    longest_stop: Option<Duration>,
    serve: impl AsyncFnOnce(&CancellationToken) -> Exit,
) -> ExitCode {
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
            () = second_signal(&stop, longest_stop) => Exit::Unfinished,
            exit = serve(&stop) => exit,
        }
    });
    control.shutdown_timeout(Duration::from_millis(100));
    exit.into()
}

/// Begins the graceful stop at the first SIGTERM or SIGINT, and returns at the second. Tells systemd
/// how long the stop can take, if that is known in advance.
async fn second_signal(stop: &CancellationToken, longest_stop: Option<Duration>) {
    let _file_size_limit = Listener::file_size_limit();
    let mut signals = StopSignals::listen();
    signals.received().await;
    info!("jetsink received a signal to stop");
    if let Some(longest_stop) = longest_stop {
        systemd::notify_stopping(longest_stop);
    }
    stop.cancel();
    signals.received_again().await;
    warn!(
        "a second signal: jetsink ends at once. The server delivers its unfinished messages again, if their stream still has them"
    );
}

/// Starts logs, the admin listener and traces, and runs the pipeline to its end.
async fn serve(
    settings: Settings,
    source: ConfigSource,
    preparation: Preparation,
    backfill: Option<Backfill>,
    view: Option<&TerminalView>,
    stop: &CancellationToken,
    workers: &Handle,
) -> Exit {
    // Without a handler SIGHUP ends the process, so the handler comes first.
    let hangup = Listener::hangup();
    let metrics = match start_logs(&settings.logging, view) {
        Ok(metrics) => metrics,
        Err(exit) => return exit,
    };
    memory_limit::warn_if_too_low([&settings]);
    let health = Health::new();
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    let admin_stop = CancellationToken::new();
    let admin = match start_admin(&settings, &metrics, &health, &admin_stop).await {
        Ok(admin) => admin,
        Err(error) => return cannot_start(&error),
    };
    if !preparation.complete(stop, Some(&health)).await {
        finish(None, admin, &admin_stop).await;
        return Exit::Success;
    }
    if let Some(view) = view {
        view.add(None, &metrics, &health);
    }
    let (spans, export) = start_traces(&metrics);

    let exit = match Pipeline::new(settings, Arc::clone(&metrics), health.clone(), spans) {
        Ok(pipeline) => {
            let pipeline = pipeline.with_backfill(backfill);
            Exit::from(supervise(pipeline, source, hangup, &metrics, &health, stop, workers).await)
        }
        Err(error) => cannot_start(&error),
    };

    finish(export, admin, &admin_stop).await;
    exit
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
    info!(version = %*VERSION, "jetsink starts");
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
    metrics: &Arc<Metrics>,
    health: &Health,
    stop: &CancellationToken,
) -> Result<Option<Admin>, AdminError> {
    let Some(address) = settings.admin.listen else {
        return Ok(None);
    };
    let pipeline = describe_pipeline(settings);
    let (hosts, metrics) = (&settings.admin.allowed_hosts, Arc::clone(metrics));
    let admin = admin::serve_pipeline(
        address,
        hosts,
        metrics,
        health.clone(),
        pipeline,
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
            destination: settings.sink.chosen().destination(),
            has_ledger: settings.sink.chosen().has_ledger(),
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
