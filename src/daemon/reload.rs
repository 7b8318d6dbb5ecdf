//! Reads the configuration again, and applies what a running pipeline can change.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::task::{JoinError, spawn_blocking};
use tracing::{error, info};

use crate::base::error::chain;
use crate::config::{self, ConfigError, Effective, Environment, Loaded};
use crate::diagnostics::Warning;
use crate::pipeline::{Pipeline, is_reloadable};
use crate::stages::GateError;
use crate::telemetry::{Health, Metrics, Reload};

/// The configuration with which a pipeline was started.
#[derive(Debug)]
pub(super) struct ConfigSource {
    /// `None`: the configuration was made from the command line.
    pub(super) file: Option<PathBuf>,
    pub(super) effective: Arc<Effective>,
}

/// Why a reload has changed nothing.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReloadError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{}", .0.brief())]
    InDirectory(Arc<ConfigError>),
    #[error(transparent)]
    Checks(#[from] GateError),
    #[error(transparent)]
    Panicked(#[from] JoinError),
}

impl ConfigSource {
    /// Reloads the pipeline from its file.
    pub(super) async fn reload(
        &self,
        pipeline: &Arc<Pipeline>,
        metrics: &Metrics,
        health: &Health,
    ) {
        let Some(file) = self.file.clone() else {
            info!("SIGHUP: there is no configuration file to reload");
            return;
        };
        let load = move |first: &Effective| {
            config::reload(&file, first, &Environment::of_process()).map_err(ReloadError::from)
        };
        let _is_reported = reload(pipeline, &self.effective, load, metrics, health).await;
    }
}

/// Reloads a pipeline that was started with `first`, and reports the result in the log, the status
/// and the metrics.
///
/// # Errors
/// Why nothing has changed.
pub(super) async fn reload(
    pipeline: &Arc<Pipeline>,
    first: &Arc<Effective>,
    load: impl FnOnce(&Effective) -> Result<Loaded, ReloadError> + Send + 'static,
    metrics: &Metrics,
    health: &Health,
) -> Result<(), String> {
    let has_keys = !pipeline.key_ids().is_empty();
    // Reading files can be slow, and this thread has other work.
    let applied = spawn_blocking({
        let pipeline = Arc::clone(pipeline);
        let first = Arc::clone(first);
        move || apply(&pipeline, &first, load(&first)?)
    });
    let (outcome, result) = match applied.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(need_restart) => {
            let summary = summary(&pipeline.key_ids(), &need_restart);
            info!("{summary}");
            health.changed(summary);
            note_restart(&need_restart, health);
            (Reload::Succeeded, Ok(()))
        }
        Err(error) => {
            let error = chain(&error);
            error!(
                error,
                "SIGHUP: the new configuration cannot be used; everything stays as it was. Correct it and send SIGHUP again"
            );
            health.changed(format!("SIGHUP: everything stays as it was: {error}"));
            (Reload::Failed, Err(error))
        }
    };
    // After any failure the old keys stay in use. Without keys, none can be out of date.
    let key_outcome = if has_keys { outcome } else { Reload::Succeeded };
    metrics.key_reloads.increment(key_outcome);
    metrics.reloads.increment(outcome);
    result
}

/// Returns the keys that have changed and need a restart.
fn apply(
    pipeline: &Pipeline,
    first: &Effective,
    loaded: Loaded,
) -> Result<Vec<String>, ReloadError> {
    pipeline.reload(loaded.settings)?;
    let mut changed = first.changed_with_secrets(&loaded.effective);
    changed.retain(|key| !is_reloadable(key));
    Ok(changed)
}

fn note_restart(keys: &[String], health: &Health) {
    let warning = Warning::RestartNeeded;
    health.end_warning(warning);
    if keys.is_empty() {
        return;
    }
    let detail = format!(
        "jetsink uses the old values of these keys until a restart: {}",
        keys.join(", ")
    );
    health.raise(warning, "", &detail);
}

fn summary(key_ids: &[String], need_restart: &[String]) -> String {
    let keys = if key_ids.is_empty() {
        String::new()
    } else {
        format!("; key IDs in use: {key_ids:?}")
    };
    let replaced = format!("SIGHUP: the configuration was reloaded{keys}");
    if need_restart.is_empty() {
        return replaced;
    }
    format!(
        "{replaced}. These changes need a restart: {}",
        need_restart.join(", ")
    )
}
