//! SIGHUP: reads the file once, for the pipelines that run and for those that start later.

use std::convert::Infallible;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{error, info};

use super::partition::Partition;
use crate::base::error::chain;
use crate::config::{self, Environment, Loaded, Settings};
use crate::daemon::reload::{ConfigSource, ReloadError};
use crate::daemon::signals::Listener;
use crate::pipeline::{check_reload, take_reloadable};
use crate::stages::{Gate, GateError};
use crate::telemetry::Reload;

pub(super) struct Reloader {
    source: ConfigSource,
    /// The settings of the start, with what a reload can change.
    current: Mutex<Settings>,
    /// The last valid file.
    latest: watch::Sender<Arc<Loaded>>,
}

impl Reloader {
    /// Reads the keys and schemas once, so that a daemon does not learn of a missing one only when
    /// it steps in.
    pub(super) fn new(source: ConfigSource, settings: Settings) -> Result<Self, GateError> {
        Gate::open(settings.gate.clone())?;
        let loaded = Loaded {
            settings: settings.clone(),
            effective: (*source.effective).clone(),
        };
        Ok(Self {
            source,
            current: Mutex::new(settings),
            latest: watch::Sender::new(Arc::new(loaded)),
        })
    }

    /// The configuration with which the pipeline of a partition starts now.
    pub(super) fn current(&self, partition: u32) -> Option<Loaded> {
        Some(Loaded {
            settings: self.current.lock().of_partition(partition)?,
            effective: (*self.source.effective).clone(),
        })
    }

    /// The valid files from now on.
    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<Loaded>> {
        self.latest.subscribe()
    }

    pub(super) async fn follow(
        &self,
        mut hangup: Listener,
        partitions: &[Partition<'_>],
    ) -> Infallible {
        loop {
            hangup.received().await;
            let result = self.reload().await.map_err(|error| chain(&error));
            if let Err(error) = &result {
                error!(
                    error,
                    "SIGHUP: the new configuration cannot be used; everything stays as it was. Correct it and send SIGHUP again"
                );
            }
            for partition in partitions {
                if result.is_err() {
                    partition
                        .telemetry
                        .metrics
                        .reloads
                        .increment(Reload::Failed);
                }
                partition.telemetry.note_reload(result.clone());
            }
        }
    }

    async fn reload(&self) -> Result<(), ReloadError> {
        let Some(file) = self.source.file.clone() else {
            info!("SIGHUP: there is no configuration file to reload");
            return Ok(());
        };
        let first = Arc::clone(&self.source.effective);
        let in_use = self.current.lock().clone();
        // Reading files can be slow, and this thread has other work.
        let loaded = spawn_blocking(move || {
            let loaded = config::reload(&file, &first, &Environment::of_process())?;
            check_reload(&in_use, &loaded.settings)?;
            Ok::<_, ReloadError>(loaded)
        });
        let mut loaded = loaded.await??;
        let mut current = self.current.lock();
        take_reloadable(&mut current, &loaded.settings);
        // A partition starts without the warnings of the configuration, and would take all for new.
        let known = std::mem::replace(&mut current.warnings, loaded.settings.warnings.clone());
        drop(current);
        let warnings = &mut loaded.settings.warnings;
        warnings.retain(|warning| !known.contains(warning));
        self.latest.send_replace(Arc::new(loaded));
        info!("SIGHUP: the new configuration is valid, and goes to all partitions");
        Ok(())
    }
}
