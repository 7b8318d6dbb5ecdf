//! Keeps one process of the plug-in. A new one starts only for a request, so the backoff of writes
//! and probes also limits restarts.

use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::Guarantee;
use jetsink_disposition::Fault;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};
use tracing::{debug, info, warn};

use super::error::{PluginError, StartError};
use super::launch::Environment;
use super::process::Process;
use super::protocol::{FailureKind, Response};
use super::settings::ExecSettings;
use super::stderr::LineBudget;

/// How long a process with outdated secrets gets to exit.
const ROTATION_GRACE: Duration = Duration::from_secs(1);

pub(super) struct Supervisor {
    settings: ExecSettings,
    process: Mutex<Option<Process>>,
    /// What the latest greeting has promised.
    guarantee: parking_lot::Mutex<Guarantee>,
    budget: Arc<LineBudget>,
}

impl Supervisor {
    pub(super) fn new(settings: ExecSettings) -> Self {
        Self {
            settings,
            process: Mutex::default(),
            guarantee: parking_lot::Mutex::new(Guarantee::AtLeastOnce),
            budget: Arc::default(),
        }
    }

    pub(super) fn guarantee(&self) -> Guarantee {
        *self.guarantee.lock()
    }

    /// Sends `count` records, one on each of the `lines`.
    pub(super) async fn request(&self, count: usize, lines: &[u8]) -> Result<Response, Fault> {
        let mut process = self.ready().await?;
        let response = process.request(count, lines).await;
        // The runner logs only some failed writes, and each end of a process needs its cause.
        Ok(response.inspect_err(log_restart)?)
    }

    /// Sends a batch without records.
    pub(super) async fn probe(&self) -> Result<(), Fault> {
        let mut process = self.ready().await?;
        let failure = match process.request(0, b"").await.inspect_err(log_restart) {
            Ok(Response::Failed(failure)) if failure.kind != FailureKind::Throttled => failure,
            Ok(Response::Failed(_) | Response::Results(_)) => return Ok(()),
            Err(error) => return Err(Fault::sink_down(format!("during a probe, {error}"))),
        };
        if Environment::read(&self.settings).is_ok_and(|now| !process.was_started_with(&now)) {
            info!("a secret of the plug-in has changed: jetsink restarts the plug-in");
            stop(&mut process, ROTATION_GRACE).await;
        }
        Err(Fault::sink_down(failure.explanation()))
    }

    /// A process that has greeted and waits for a request.
    pub(super) async fn ready(&self) -> Result<MappedMutexGuard<'_, Process>, StartError> {
        let mut slot = self.process.lock().await;
        if let Some(process) = slot.as_mut()
            && !is_usable(process)
        {
            // Two processes must never write at the same time.
            if !process.kill().await {
                return Err(StartError::StillRunning);
            }
            *slot = None;
        }
        let process = match slot.take() {
            Some(process) => process,
            None => {
                debug!(program = self.settings.program(), "starting the plug-in");
                Process::start(&self.settings, &self.budget)?
            }
        };
        let mut process = MutexGuard::map(slot, |slot| slot.insert(process));
        let guarantee = process.greeting().await?;
        *self.guarantee.lock() = guarantee;
        Ok(process)
    }

    /// Ends the plug-in's input, and kills it if it has not exited after `grace`.
    pub(super) async fn stop(&self, grace: Duration) {
        let process = self.process.lock().await.take();
        if let Some(mut process) = process.filter(|process| !process.is_killed()) {
            stop(&mut process, grace).await;
        }
    }
}

fn is_usable(process: &mut Process) -> bool {
    !process.is_killed() && process.check_idle().inspect_err(log_restart).is_ok()
}

fn log_restart(error: &PluginError) {
    warn!("jetsink restarts the plug-in: {error}");
}

async fn stop(process: &mut Process, grace: Duration) {
    if let Err(error) = process.stop(grace).await {
        tracing::debug!("the plug-in did not stop gracefully, which loses no message: {error}");
    }
}
