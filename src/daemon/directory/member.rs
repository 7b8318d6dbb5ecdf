//! The handle by which the directory controls one pipeline, which is supervised on its own threads.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use jetsink_base::error::chain;
use jetsink_config::directory::{PipelineFile, conflict};
use jetsink_config::{ConfigError, Loaded, Problem};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use crate::exit::Exit;
use crate::in_effect::InEffect;
use crate::launcher::Launcher;
use crate::member::Threads;
use crate::reload::{ReloadError, Reloads};
use crate::reported_loss;
use crate::supervisor::Supervisor;

/// A pipeline that was started and has not ended yet.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) in_effect: InEffect,
    stop: CancellationToken,
    reloads: Reloads,
}

impl Member {
    /// Starts the pipeline on `threads`. The future ends when the pipeline and its threads have.
    pub(super) fn start(
        loaded: Loaded,
        launcher: Launcher,
        threads: Threads,
    ) -> (Self, BoxFuture<'static, Exit>) {
        let loaded = Arc::new(loaded);
        let member = Self {
            in_effect: InEffect::new(Arc::clone(&loaded)),
            stop: CancellationToken::new(),
            reloads: Reloads::default(),
        };
        let in_effect = member.in_effect.clone();
        let stop = member.stop.clone();
        let reloads = member.reloads.subscribe();
        let end = threads.run(async move {
            for warning in &loaded.settings.warnings {
                warn!("{warning}");
            }
            let health = launcher.telemetry.health.clone();
            let backfill = launcher.backfill.clone();
            let supervisor = match Supervisor::start(launcher, in_effect, stop) {
                Ok(supervisor) => supervisor,
                Err(error) => {
                    let error = chain(&error);
                    error!(error, "the pipeline cannot start");
                    health.note_fatal(error);
                    return Exit::Configuration;
                }
            };
            let exit = Box::pin(supervisor.run(reloads)).await;
            if let Some(backfill) = &backfill {
                reported_loss::note(backfill, &loaded.settings).await;
            }
            exit
        });
        (member, end)
    }

    /// Begins a graceful stop.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Passes on the file as it is now. If it is wrong, the pipeline goes on as before.
    pub(super) fn reload(&self, file: Result<Loaded, Arc<ConfigError>>) {
        self.reloads.send(file.map_err(ReloadError::InDirectory));
    }

    /// Why `file` cannot run beside this pipeline, whose own file can say something else by now.
    pub(super) fn conflict(&self, name: &str, file: &PipelineFile) -> Option<Problem> {
        let all = self.in_effect.all();
        all.iter()
            .find_map(|loaded| conflict(file, name, &loaded.settings))
    }
}
