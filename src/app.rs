//! The composition root: the only file that names every module.
//!
//! The sink and the delivery loop exist as long as the process: the sink has a lock, and the loop has messages that are not stored.
//! The connection and the binding of the durable can end earlier. `binding_loop.rs` makes new ones, with growing delays.

mod binding_loop;
mod observer;
mod open_sink;
mod preflight;
mod signals;
mod stream_watch;
#[cfg(feature = "otlp")]
mod traces;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

pub(crate) use self::open_sink::{check_destination, open as open_sink};
pub(crate) use self::preflight::{plan, wanted_ack_pending};

use self::signals::Started;
use crate::checks::Gate;
use crate::config::{Loaded, Settings};
use crate::nats::{AdvisoryMemory, Quarantine, apply_context, chain};
use crate::telemetry::{Health, Metrics, Pipeline, Spans, VERSION, admin, logs};

/// `EX_CONFIG` of sysexits: a person must change the configuration, here or at the server.
const EXIT_CONFIG: u8 = 78;
/// `EX_UNAVAILABLE`: the stream or the durable does not exist.
const EXIT_UNAVAILABLE: u8 = 69;
/// `EX_SOFTWARE`: an error in jetsink.
const EXIT_SOFTWARE: u8 = 70;
/// The orderly stop did not end in time, or a second signal cut it short.
const EXIT_UNFINISHED: u8 = 1;
/// How long the connection, and then the sink, can take to close after `delivery.shutdown_timeout`: together with its
/// default of 25 s this stays below the 30 s that Kubernetes gives.
const CLOSE: Duration = Duration::from_secs(2);

/// Runs the daemon until it is told to stop.
#[must_use]
pub fn run(file: PathBuf, loaded: Loaded) -> ExitCode {
    let Loaded {
        settings,
        effective,
    } = loaded;
    let dead_letter_sequences = watch::Sender::new(settings.delivery.dead_letter_sequences.clone());
    let started = Started {
        file,
        effective,
        dead_letter_sequences,
    };
    // jetsink would not use most of a huge page (adr/0018). If the kernel refuses, jetsink only needs more memory.
    let _in_small_pages = rustix::thread::disable_transparent_huge_pages(true);
    raise_limit_on_open_files();
    let (control, workers) = match runtimes() {
        Ok(runtimes) => runtimes,
        Err(error) => {
            // There are no logs yet.
            let text = format!(
                "jetsink cannot start: {error}; is the limit on open files (ulimit -n) high enough?\n"
            );
            let _nobody_may_listen = std::io::stderr().write_all(text.as_bytes());
            return ExitCode::from(EXIT_SOFTWARE);
        }
    };
    let code = control.block_on(async {
        let stop = CancellationToken::new();
        let may_take = settings.delivery.shutdown_timeout.saturating_add(3 * CLOSE);
        tokio::select! {
            biased;
            () = signals::second_signal(stop.clone(), may_take) => {
                warn!("a second signal: jetsink ends at once. The server delivers its unfinished messages again, if their stream still has them");
                ExitCode::from(EXIT_UNFINISHED)
            }
            code = start(settings, started, stop, workers.handle()) => code,
        }
    });
    // A write that hangs in the kernel must not keep the process.
    workers.shutdown_timeout(Duration::from_millis(500));
    control.shutdown_timeout(Duration::from_millis(100));
    code
}

/// The main thread serves signals and the admin listener, so both answer when the loop hangs. The workers move the messages. The loop
/// runs there with the NATS client, because waking another thread for each message is expensive.
///
/// There is one worker fewer than cores, but at least one: the threads that write files or run slow checks need a core too
/// (docs/internals/performance.md#threads-and-batches).
fn runtimes() -> std::io::Result<(Runtime, Runtime)> {
    let workers = std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1));
    Ok((
        Builder::new_current_thread().enable_all().build()?,
        Builder::new_multi_thread()
            .worker_threads(workers)
            .enable_all()
            .build()?,
    ))
}

/// Raises the soft limit on open files to the hard limit.
fn raise_limit_on_open_files() {
    let limit = getrlimit(Resource::Nofile);
    let _as_before = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
}

async fn start(
    mut settings: Settings,
    started: Started,
    stop: CancellationToken,
    workers: &Handle,
) -> ExitCode {
    // An error in jetsink. Logging has not started.
    let Ok(metrics) = Metrics::new().map(Arc::new) else {
        return ExitCode::from(EXIT_SOFTWARE);
    };
    if let Err(error) = logs::init(&settings.logging, metrics.log_lines_left_out.clone()) {
        return config_error(&error);
    }
    info!(version = %*VERSION, "jetsink starts");
    let health = Health::new();
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    if let Some(context) = settings.context.clone()
        && let Err(error) = apply_context(&context, &mut settings.connection)
    {
        return config_error(&error);
    }
    let (quarantine, advisories) = (Arc::new(Quarantine::default()), Arc::default());
    let admin_stop = CancellationToken::new();
    let admin = match settings.admin.listen {
        None => None,
        Some(listen) => {
            let (metrics, health) = (Arc::clone(&metrics), health.clone());
            match admin::serve(
                listen,
                metrics,
                health,
                pipeline(&settings),
                admin_stop.clone(),
            )
            .await
            {
                Ok(admin) => Some(admin),
                Err(error) => return config_error(&error),
            }
        }
    };
    #[cfg(feature = "otlp")]
    let (spans, sending) = traces::start(&metrics).unzip();
    #[cfg(not(feature = "otlp"))]
    let spans = None;
    let code = match Gate::open(settings.gate.clone()) {
        Ok(gate) => {
            let gate = Arc::new(gate);
            say_what_is_checked(&gate);
            let dead_letter_sequences = started.dead_letter_sequences.subscribe();
            let reloading = signals::reload_on_hangup(
                Arc::clone(&gate),
                Arc::clone(&metrics),
                health.clone(),
                started,
            );
            let app = App {
                settings,
                gate,
                metrics,
                health,
                stop,
                quarantine,
                advisories,
                spans,
                dead_letter_sequences,
            };
            tokio::select! {
                biased;
                () = reloading => ExitCode::from(EXIT_SOFTWARE),
                code = async { workers.spawn(run_with_watchdog(app)).await } => code.unwrap_or_else(|_panic| ExitCode::from(EXIT_SOFTWARE)),
            }
        }
        Err(error) => config_error(&error),
    };
    #[cfg(feature = "otlp")]
    if let Some(sending) = sending {
        // The last spans. They are not worth a longer wait.
        let _sent = timeout(CLOSE, sending).await;
    }
    admin_stop.cancel();
    if let Some(admin) = admin {
        admin.closed().await;
    }
    code
}

/// What the daemon carries, for `/status`.
fn pipeline(settings: &Settings) -> Pipeline {
    Pipeline {
        stream: settings.consumer.stream.to_string(),
        durable: settings.consumer.durable.to_string(),
        destination: settings.sink.chosen().destination(),
    }
}

/// Logs which keys are in use and which checks are off.
fn say_what_is_checked(gate: &Gate) {
    let absent = gate.absent_checks();
    if !absent.is_empty() {
        info!(
            checks = absent.join(", "),
            "these checks are off: messages pass without them"
        );
    }
    let key_ids = gate.key_ids();
    if !key_ids.is_empty() {
        info!(
            ?key_ids,
            "jetsink has read the keys of the authenticity rules"
        );
    }
}

fn config_error(error: &dyn std::error::Error) -> ExitCode {
    error!(error = chain(error), "jetsink cannot start");
    ExitCode::from(EXIT_CONFIG)
}

struct App {
    settings: Settings,
    gate: Arc<dyn crate::delivery::Gate>,
    metrics: Arc<Metrics>,
    health: Health,
    stop: CancellationToken,
    /// Messages that end the NATS client, as far as they are known.
    quarantine: Arc<Quarantine>,
    /// What the reader of advisories remembers over all connections.
    advisories: Arc<AdvisoryMemory>,
    /// `None` without a collector of traces.
    spans: Option<Spans>,
    dead_letter_sequences: watch::Receiver<Vec<u64>>,
}

/// Reports to the watchdog in the same task as the loop: if the loop hangs, the watchdog gets no report either.
async fn run_with_watchdog(app: App) -> ExitCode {
    tokio::select! {
        biased;
        () = signals::keep_watchdog(app.health.clone()) => ExitCode::from(EXIT_SOFTWARE),
        code = Box::pin(run_with_sink(app)) => code,
    }
}

async fn run_with_sink(app: App) -> ExitCode {
    let sink = match open_sink::open(&app.settings, &app.health, &app.stop).await {
        Ok(Some(sink)) => sink,
        // Stopped while it waited for the sink.
        Ok(None) => return ExitCode::SUCCESS,
        Err(error) => return config_error(&*error),
    };
    let code = app.run_until_stopped(&sink).await;
    match timeout(CLOSE, sink.close(CLOSE)).await {
        Ok(Ok(())) => {}
        Ok(Err(fault)) => warn!(
            detail = fault.detail(),
            "the sink could not finish its last work: the next start does the rest. All acknowledged messages are stored"
        ),
        Err(_) => warn!(
            "the sink did not close in time: jetsink exits without waiting for it. All acknowledged messages are stored"
        ),
    }
    code
}
