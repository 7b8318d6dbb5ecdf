//! Signals, and messages to the service manager.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::checks::Gate;
use crate::config::{self, Effective, Environment};
use crate::nats::chain;
use crate::telemetry::{Health, Metrics, Reload};

/// The sections and keys that a reload can replace.
const RELOADED: [&str; 6] = [
    "message_authenticity",
    "message_metadata",
    "pre_sink_policy",
    "security_labels",
    "size_policy",
    "delivery.dead_letter_sequences",
];

/// The configuration with which the daemon has started.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) file: PathBuf,
    pub(super) effective: Effective,
    /// Tells the loop `delivery.dead_letter_sequences`.
    pub(super) dead_letter_sequences: watch::Sender<Vec<u64>>,
}

/// Begins the orderly stop at the first SIGTERM or SIGINT, and returns at the second. jetsink tells the service manager how long
/// the stop can take. Otherwise the service manager kills jetsink after its own time limit.
pub(super) async fn second_signal(stop: CancellationToken, may_take: Duration) {
    // Catches SIGXFSZ: a write above the file-size limit must fail, and not end the process.
    let _file_size_limit = signal(SignalKind::from_raw(25)).ok();
    let (mut terminate, mut interrupt) = (
        listen(SignalKind::terminate()),
        listen(SignalKind::interrupt()),
    );
    first_of(&mut terminate, &mut interrupt).await;
    info!("jetsink received a signal to stop");
    let may_take = u32::try_from(may_take.as_micros()).unwrap_or(u32::MAX);
    drop(tell_service_manager(vec![
        NotifyState::Stopping,
        NotifyState::ExtendTimeoutUsec(may_take),
    ]));
    stop.cancel();
    first_of(&mut terminate, &mut interrupt).await;
}

/// Reads the configuration again at every SIGHUP. The checks change at once, with their keys and JSON Schemas, and so does
/// `delivery.dead_letter_sequences`. Never ends.
pub(super) async fn reload_on_hangup(
    gate: Arc<Gate>,
    metrics: Arc<Metrics>,
    health: Health,
    started: Started,
) {
    let mut hangup = listen(SignalKind::hangup());
    let started = Arc::new(started);
    loop {
        received(&mut hangup).await;
        let has_keys = !gate.key_ids().is_empty();
        let (gate, started) = (Arc::clone(&gate), Arc::clone(&started));
        // Reading files can be slow, so it does not happen on the data path.
        let reloaded = match spawn_blocking(move || started.reload(&gate)).await {
            Ok(reloaded) => reloaded,
            Err(error) => Err(error.to_string()),
        };
        let outcome = match reloaded {
            Ok(done) => {
                info!("{done}");
                health.changed(done);
                Reload::Succeeded
            }
            Err(error) => {
                error!(
                    error,
                    "SIGHUP: the new configuration cannot be used; everything stays as it was. Correct it and send SIGHUP again"
                );
                health.changed(format!("SIGHUP: everything stays as it was: {error}"));
                Reload::Failed
            }
        };
        // Whatever makes a reload fail, the old keys stay in use. Without keys there is none that could be out of date.
        metrics
            .key_reloads
            .increment(if has_keys { outcome } else { Reload::Succeeded });
        metrics.reloads.increment(outcome);
    }
}

impl Started {
    /// Returns what has changed, in words.
    fn reload(&self, gate: &Gate) -> Result<String, String> {
        let loaded = config::reload(&self.file, &self.effective, &Environment::of_process())
            .map_err(|error| chain(&error))?;
        gate.replace(loaded.settings.gate)
            .map_err(|error| chain(&error))?;
        self.dead_letter_sequences
            .send_replace(loaded.settings.delivery.dead_letter_sequences);
        let mut changed = self.effective.changed(&loaded.effective);
        changed.retain(|path| !RELOADED.iter().any(|section| path.starts_with(section)));
        let done = format!(
            "SIGHUP: the checks are replaced; keys in use: {:?}",
            gate.key_ids()
        );
        if changed.is_empty() {
            return Ok(done);
        }
        Ok(format!(
            "{done}. These changes need a restart: {}",
            changed.join(", ")
        ))
    }
}

/// Reports to the watchdog of the service manager while `/livez` is good. Never ends.
pub(super) async fn keep_watchdog(health: Health) {
    let Some(limit) = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero()) else {
        return pending().await;
    };
    let mut ticks = interval((limit / 3).max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if health.is_alive() {
            // `tell_service_manager` logs errors.
            let _told = tell_service_manager(vec![NotifyState::Watchdog]).await;
        }
    }
}

/// Tells systemd, if it listens. The socket of systemd can be full while systemd is busy. The data path does not wait for it.
pub(super) fn tell_service_manager(states: Vec<NotifyState<'static>>) -> JoinHandle<()> {
    spawn_blocking(move || {
        if let Err(error) = sd_notify::notify(&states) {
            warn!(%error, "jetsink cannot report its state to systemd, so systemd can take it for dead and restart it");
        }
    })
}

fn listen(kind: SignalKind) -> Option<Signal> {
    signal(kind).ok()
}

async fn first_of(terminate: &mut Option<Signal>, interrupt: &mut Option<Signal>) {
    tokio::select! {
        () = received(terminate) => {}
        () = received(interrupt) => {}
    }
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => pending().await,
    }
}
