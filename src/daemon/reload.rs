//! How a reload is asked for, why it can fail, and how its result reaches the log, the status and
//! the metrics. `supervisor` carries it out.

use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_config::{ConfigError, Loaded};
use jetsink_diagnostics::{Lifetime, Warning};
use jetsink_pipeline::{SetupError, SuccessorError, is_of_process};
use jetsink_stages::GateError;
use jetsink_telemetry::{Health, MetricsError, Reload};
use tokio::sync::watch;
use tokio::task::JoinError;
use tracing::{error, info};

use super::launcher::Telemetry;
use super::partitions::NoNumber;

/// Why a configuration cannot be put into effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReloadError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("{}", .0.brief())]
    InDirectory(Arc<ConfigError>),
    #[error("--apply needs consumer.mode = \"reconcile\"")]
    ApplyWithoutReconcile,
    #[error("a reload cannot add or remove consumer.partitions; restart jetsink")]
    Partitioning,
    #[error(transparent)]
    NoNumber(#[from] NoNumber),
    #[error("a backfill cannot change {} while it runs; stop it, and run it again", .0.join(", "))]
    Backfill(Vec<String>),
    #[error(transparent)]
    Refused(#[from] SuccessorError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Checks(#[from] GateError),
    #[error("the pipeline cannot start with the new settings: {0}")]
    FailedStart(String),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    #[error(transparent)]
    Panicked(#[from] JoinError),
}

/// A configuration that was read again, or what is wrong with it.
pub(super) type Request = Result<Loaded, Arc<ReloadError>>;

/// Passes reloads to a supervisor. One that is busy gets only the last.
#[derive(Debug, Default)]
pub(super) struct Reloads(watch::Sender<Option<Request>>);

impl Reloads {
    pub(super) fn send(&self, file: Result<Loaded, ReloadError>) {
        self.0.send_replace(Some(file.map_err(Arc::new)));
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Option<Request>> {
        self.0.subscribe()
    }
}

/// Reports the reloads of one pipeline, or of all partitions.
pub(super) struct Reporter {
    /// The configuration with which the process has set up its log and its admin listener.
    first: Arc<Loaded>,
    /// The warnings of the configuration in effect, which the log has had.
    known_warnings: Vec<String>,
}

impl Reporter {
    pub(super) fn new(first: Arc<Loaded>) -> Self {
        Self {
            known_warnings: first.settings.warnings.clone(),
            first,
        }
    }

    /// The reload is under way, and the result follows when the pipeline has started.
    pub(super) fn restarts(shown: &[Telemetry], keys: &[String]) {
        let text = format!("SIGHUP: the pipeline restarts to apply {}", keys.join(", "));
        info!("{text}");
        for Telemetry { health, .. } in shown {
            health.changed(text.clone());
            health.end_warning(Warning::ReloadFailed);
        }
    }

    /// `new` is in effect. `key_ids` are the keys of its authenticity rules.
    pub(super) fn succeeded(&mut self, shown: &[Telemetry], new: &Loaded, key_ids: &[String]) {
        let mut waiting = self.first.effective.changed_with_secrets(&new.effective);
        waiting.retain(|key| is_of_process(key));
        let summary = summary(key_ids, &waiting);
        for telemetry in shown {
            let health = &telemetry.health;
            self.raise_new_warnings(health, &new.settings.warnings);
            health.changed(summary.clone());
            health.end_warning(Warning::ReloadFailed);
            note_restart(&waiting, health);
            telemetry.metrics.key_reloads.increment(Reload::Succeeded);
            telemetry.metrics.reloads.increment(Reload::Succeeded);
        }
        info!("{summary}");
        self.known_warnings.clone_from(&new.settings.warnings);
    }

    /// The old settings stay in effect, with the keys `key_ids`.
    pub(super) fn failed(shown: &[Telemetry], error: &ReloadError, key_ids: &[String]) {
        let error = chain(error);
        error!(
            error,
            "SIGHUP: the new configuration cannot be used; everything stays as it was. Correct it and send SIGHUP again"
        );
        // Without keys, none can be out of date.
        let key_outcome = if key_ids.is_empty() {
            Reload::Succeeded
        } else {
            Reload::Failed
        };
        for telemetry in shown {
            let health = &telemetry.health;
            health.changed(format!("SIGHUP: everything stays as it was: {error}"));
            let lasts = Lifetime::UntilEnded.duration();
            health.warn(Warning::ReloadFailed, error.clone(), lasts);
            telemetry.metrics.key_reloads.increment(key_outcome);
            telemetry.metrics.reloads.increment(Reload::Failed);
        }
    }

    /// Gives the warnings that a start would give, except those that were given before.
    fn raise_new_warnings(&self, health: &Health, warnings: &[String]) {
        health.retain_causes(Warning::ReloadWarned, |text| {
            warnings.iter().any(|warning| warning == text)
        });
        for warning in warnings {
            if !self.known_warnings.contains(warning) {
                health.raise(Warning::ReloadWarned, warning, warning);
            }
        }
    }
}

pub(super) fn log_absence_of_file() {
    info!("SIGHUP: there is no configuration file to reload");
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
