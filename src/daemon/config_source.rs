//! Reads the file of a daemon again at each SIGHUP, with what the command line has added to it.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_config::{self as config, Environment, Loaded, Settings};
use jetsink_nats::BindMode;
use tokio::task::spawn_blocking;

use super::reload::{self, ReloadError, Reloads};
use super::signals::Listener;

/// Where the configuration of a daemon comes from.
#[derive(Clone, Debug)]
pub struct ConfigSource {
    /// `None`: the configuration was made from the command line.
    pub file: Option<PathBuf>,
    /// The command line has `--apply`.
    pub applies: bool,
}

impl ConfigSource {
    /// Sends the file after each SIGHUP. `first` is what the daemon has started with.
    pub(super) async fn follow(
        &self,
        first: &Arc<Loaded>,
        mut hangup: Listener,
        reloads: &Reloads,
    ) -> Infallible {
        loop {
            hangup.received().await;
            let Some(file) = self.file.clone() else {
                reload::log_absence_of_file();
                continue;
            };
            let first = Arc::clone(first);
            let applies = self.applies;
            // Reading files can be slow, and this thread has other work.
            let read = spawn_blocking(move || read(&file, &first, applies)).await;
            reloads.send(read.unwrap_or_else(|panic| Err(panic.into())));
        }
    }
}

fn read(file: &Path, first: &Loaded, applies: bool) -> Result<Loaded, ReloadError> {
    let mut loaded = config::reload(file, &first.effective, &Environment::of_process())?;
    let settings = &mut loaded.settings;
    if applies && settings.consumer.mode != BindMode::Reconcile {
        return Err(ReloadError::ApplyWithoutReconcile);
    }
    settings.consumer.apply |= applies;
    settings.location.clone_from(&first.settings.location);
    // A backfill runs only the partition of `--partition`.
    if let Some(partition) = first.settings.consumer.partition {
        let narrowed = settings.of_partition(partition);
        *settings = Settings {
            warnings: std::mem::take(&mut settings.warnings),
            ..narrowed.ok_or(ReloadError::Partitioning)?
        };
    }
    Ok(loaded)
}
