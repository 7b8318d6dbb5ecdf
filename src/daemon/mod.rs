//! The daemon: the process around a [`Pipeline`].
//!
//! It sets up threads, logs, the admin listener and traces, and supervises the pipeline. Only this
//! module knows signals, systemd and the exit codes of `jetsink run`.

mod exit;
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
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use self::exit::Exit;
use self::process::Runtimes;
use self::reload::ConfigSource;
use self::signals::{Listener, StopSignals};
use self::supervisor::supervise;
use crate::admin::Pipeline as PipelineStatus;
use crate::admin::{self, Admin, AdminError};
use crate::base::error::chain;
use crate::config::{Loaded, Settings};
use crate::pipeline::{Pipeline, longest_stop};
use crate::telemetry::{Health, Metrics, VERSION, logs};

/// How long the daemon waits for the last spans to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the daemon until it is told to stop.
#[must_use]
pub fn run(file: PathBuf, loaded: Loaded) -> ExitCode {
    let Loaded {
        settings,
        effective,
    } = loaded;
    let source = ConfigSource { file, effective };
    process::disable_huge_pages();
    process::raise_limit_on_open_files();
    let runtimes = match Runtimes::new() {
        Ok(runtimes) => runtimes,
        Err(error) => {
            // There are no logs yet.
            let text = format!(
                "jetsink cannot start: {error}; is the limit on open files (ulimit -n) high enough?\n"
            );
            let _nobody_may_listen = std::io::stderr().write_all(text.as_bytes());
            return Exit::Software.into();
        }
    };
    let exit = runtimes.control.block_on(async {
        let stop = CancellationToken::new();
        let longest_stop = longest_stop(&settings).saturating_add(FLUSH_TIMEOUT);
        tokio::select! {
            biased;
            () = second_signal(&stop, longest_stop) => Exit::Unfinished,
            exit = serve(settings, source, &stop, runtimes.workers.handle()) => exit,
        }
    });
    runtimes.shut_down();
    exit.into()
}

/// Begins the graceful stop at the first SIGTERM or SIGINT, and returns at the second.
async fn second_signal(stop: &CancellationToken, longest_stop: Duration) {
    let _file_size_limit = Listener::file_size_limit();
    let mut signals = StopSignals::listen();
    signals.received().await;
    info!("jetsink received a signal to stop");
    systemd::notify_stopping(longest_stop);
    stop.cancel();
    signals.received().await;
    warn!(
        "a second signal: jetsink ends at once. The server delivers its unfinished messages again, if their stream still has them"
    );
}

/// Starts logs, the admin listener and traces, and runs the pipeline to its end.
async fn serve(
    settings: Settings,
    source: ConfigSource,
    stop: &CancellationToken,
    workers: &Handle,
) -> Exit {
    // This fails only by a bug in jetsink, and there are no logs yet.
    let Ok(metrics) = Metrics::new().map(Arc::new) else {
        return Exit::Software;
    };
    if let Err(error) = logs::init(&settings.logging, metrics.log_lines_left_out.clone()) {
        return cannot_start(&error);
    }
    info!(version = %*VERSION, "jetsink starts");
    let health = Health::new();
    for warning in &settings.warnings {
        warn!("{warning}");
    }
    let admin_stop = CancellationToken::new();
    let admin = match start_admin(&settings, &metrics, &health, &admin_stop).await {
        Ok(admin) => admin,
        Err(error) => return cannot_start(&error),
    };
    #[cfg(feature = "otlp")]
    let (spans, export) = traces::start(&metrics).unzip();
    #[cfg(not(feature = "otlp"))]
    let spans = None;

    let exit = match Pipeline::new(settings, Arc::clone(&metrics), health.clone(), spans) {
        Ok(pipeline) => {
            Exit::from(supervise(pipeline, source, &metrics, &health, stop, workers).await)
        }
        Err(error) => cannot_start(&error),
    };

    #[cfg(feature = "otlp")]
    if let Some(export) = export {
        let _may_time_out = tokio::time::timeout(FLUSH_TIMEOUT, export).await;
    }
    admin_stop.cancel();
    if let Some(admin) = admin {
        admin.closed().await;
    }
    exit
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
    let pipeline = PipelineStatus {
        stream: settings.consumer.stream.to_string(),
        durable: settings.consumer.durable.to_string(),
        destination: settings.sink.chosen().destination(),
    };
    let metrics = Arc::clone(metrics);
    let admin = admin::serve(address, metrics, health.clone(), pipeline, stop.clone()).await?;
    Ok(Some(admin))
}

fn cannot_start(error: &dyn std::error::Error) -> Exit {
    error!(error = chain(error), "jetsink cannot start");
    Exit::Configuration
}
