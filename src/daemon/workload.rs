//! What a supervisor runs, and a reload replaces as a whole: one pipeline, or all partitions.

use std::sync::Arc;

use jetsink_config::Settings;
use jetsink_pipeline::{Pipeline, State};

use super::exit::Exit;
use super::launcher::Telemetry;
use super::reload::ReloadError;

/// Starts one workload after another, with the same telemetry.
pub(super) trait Launch: Send + Sync {
    type Workload: Workload;

    /// Starts a workload. The one before it has stopped.
    ///
    /// # Errors
    /// The settings cannot be used.
    fn launch(&mut self, settings: &Settings) -> Result<Arc<Self::Workload>, ReloadError>;

    /// The telemetry of each pipeline of the workload.
    fn telemetry(&self) -> Vec<Telemetry>;

    /// Whether the workload ends by itself with its range, and so cannot be restarted.
    fn is_backfill(&self) -> bool;
}

/// Runs once.
pub(super) trait Workload: Send + Sync + 'static {
    /// Refuses new settings before anything is swapped or stopped. It blocks.
    fn check(&self, new: &Settings) -> Result<(), ReloadError>;

    /// Applies settings that need no restart, or changes nothing. It blocks.
    fn swap(&self, new: &Settings) -> Result<(), ReloadError>;

    /// The ids of the keys that the authenticity rules use now.
    fn keys_in_use(&self) -> Vec<String>;

    /// Begins a graceful stop.
    fn begin_stop(&self);

    /// Waits for the end of the start, and returns whether it has succeeded. Cancel-safe.
    fn has_started(&self) -> impl Future<Output = bool> + Send;

    /// Waits for the end, on request or by itself. Cancel-safe.
    fn exit(&self) -> impl Future<Output = Exit> + Send;
}

impl Workload for Pipeline {
    fn check(&self, new: &Settings) -> Result<(), ReloadError> {
        Ok(self.check_successor(new)?)
    }

    fn swap(&self, new: &Settings) -> Result<(), ReloadError> {
        Ok(self.reload(new)?)
    }

    fn keys_in_use(&self) -> Vec<String> {
        self.key_ids()
    }

    fn begin_stop(&self) {
        self.stop();
    }

    async fn has_started(&self) -> bool {
        self.started().await == State::Running
    }

    async fn exit(&self) -> Exit {
        self.stopped().await.into()
    }
}
