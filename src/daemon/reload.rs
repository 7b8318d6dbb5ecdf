//! Reads the configuration again, and applies what a running pipeline can change.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::task::{JoinError, spawn_blocking};
use tracing::{error, info};

use crate::base::error::chain;
use crate::config::{self, ConfigError, Effective, Environment};
use crate::pipeline::{Pipeline, is_reloadable};
use crate::stages::GateError;
use crate::telemetry::{Health, Metrics, Reload};

/// The configuration with which a pipeline was started.
#[derive(Debug)]
pub(super) struct ConfigSource {
    pub(super) file: PathBuf,
    pub(super) effective: Effective,
}

/// Why a reload has changed nothing.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Checks(#[from] GateError),
    #[error(transparent)]
    Panicked(#[from] JoinError),
}

/// Reloads the pipeline, and reports the result in the log, the status and the metrics.
pub(super) async fn reload(
    pipeline: &Arc<Pipeline>,
    source: &Arc<ConfigSource>,
    metrics: &Metrics,
    health: &Health,
) {
    let has_keys = !pipeline.key_ids().is_empty();
    // Reading files can be slow, and this thread also serves signals and the admin listener.
    let applied = spawn_blocking({
        let pipeline = Arc::clone(pipeline);
        let source = Arc::clone(source);
        move || apply(&pipeline, &source)
    });
    let outcome = match applied.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(need_restart) => {
            let summary = summary(&pipeline.key_ids(), &need_restart);
            info!("{summary}");
            health.changed(summary);
            Reload::Succeeded
        }
        Err(error) => {
            let error = chain(&error);
            error!(
                error,
                "SIGHUP: the new configuration cannot be used; everything stays as it was. Correct it and send SIGHUP again"
            );
            health.changed(format!("SIGHUP: everything stays as it was: {error}"));
            Reload::Failed
        }
    };
    // After any failure the old keys stay in use. Without keys, none can be out of date.
    let key_outcome = if has_keys { outcome } else { Reload::Succeeded };
    metrics.key_reloads.increment(key_outcome);
    metrics.reloads.increment(outcome);
}

/// Returns the keys that have changed and need a restart.
fn apply(pipeline: &Pipeline, source: &ConfigSource) -> Result<Vec<String>, ReloadError> {
    let loaded = config::reload(&source.file, &source.effective, &Environment::of_process())?;
    pipeline.reload(loaded.settings)?;
    let mut changed = source.effective.changed(&loaded.effective);
    changed.retain(|key| !is_reloadable(key));
    Ok(changed)
}

fn summary(key_ids: &[String], need_restart: &[String]) -> String {
    let replaced = format!("SIGHUP: the checks are replaced; keys in use: {key_ids:?}");
    if need_restart.is_empty() {
        return replaced;
    }
    format!(
        "{replaced}. These changes need a restart: {}",
        need_restart.join(", ")
    )
}
