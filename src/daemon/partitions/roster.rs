//! The partitions as one workload: which pipelines run, and the settings of those that start later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use jetsink_base::pipeline_name;
use jetsink_config::Settings;
use jetsink_pipeline::{Pipeline, check_offline};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::partition::name_of;
use super::placement::Placement;
use crate::exit::Exit;
use crate::launcher::Launcher;
use crate::reload::ReloadError;
use crate::workload::{Launch as _, Workload};

pub(super) struct Roster {
    /// Locked during a swap, so that no pipeline starts with the old settings and misses the new.
    settings: Mutex<Settings>,
    pipelines: Mutex<BTreeMap<u32, Weak<Pipeline>>>,
    /// The home partitions that have not started yet. `None` while the durables are being created.
    starting: watch::Sender<Option<BTreeSet<u32>>>,
    exit: watch::Sender<Option<Exit>>,
    /// Stops all partitions.
    pub(super) stop: CancellationToken,
}

impl Roster {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings: Mutex::new(settings),
            pipelines: Mutex::default(),
            starting: watch::Sender::new(None),
            exit: watch::Sender::new(None),
            stop: CancellationToken::new(),
        }
    }

    /// Starts the pipeline of a partition, with the settings of the last reload. It blocks.
    pub(super) fn launch(
        &self,
        partition: u32,
        mut launcher: Launcher,
    ) -> Result<Arc<Pipeline>, ReloadError> {
        let all = self.settings.lock();
        let own = all.of_partition(partition);
        let pipeline = launcher.launch(&own.ok_or(ReloadError::Partitioning)?)?;
        let running = Arc::downgrade(&pipeline);
        self.pipelines.lock().insert(partition, running);
        Ok(pipeline)
    }

    /// The start is over when these partitions have started.
    pub(super) fn await_starts(&self, homes: impl Iterator<Item = u32>) {
        self.starting.send_replace(Some(homes.collect()));
    }

    pub(super) fn note_start(&self, partition: u32) {
        self.starting.send_modify(|starting| {
            if let Some(homes) = starting {
                homes.remove(&partition);
            }
        });
    }

    pub(super) fn note_exit(&self, exit: Exit) {
        self.exit.send_replace(Some(exit));
    }

    fn running(&self) -> Vec<(u32, Arc<Pipeline>)> {
        let pipelines = self.pipelines.lock();
        let all = pipelines.iter();
        all.filter_map(|(partition, pipeline)| Some((*partition, pipeline.upgrade()?)))
            .collect()
    }

    /// Calls `action` for each running pipeline with its part of `all`, up to the first error.
    fn for_each_running(
        &self,
        all: &Settings,
        action: fn(&Pipeline, &Settings) -> Result<(), ReloadError>,
    ) -> Result<(), ReloadError> {
        for (partition, pipeline) in self.running() {
            if let Some(own) = all.of_partition(partition) {
                pipeline_name::scope(&name_of(partition), || action(&pipeline, &own))?;
            }
        }
        Ok(())
    }
}

impl Workload for Roster {
    fn check(&self, new: &Settings) -> Result<(), ReloadError> {
        Placement::of(new)?;
        // A spare runs no pipeline that would check them.
        check_offline(new)?;
        self.for_each_running(new, Pipeline::check)
    }

    fn swap(&self, new: &Settings) -> Result<(), ReloadError> {
        let mut settings = self.settings.lock();
        if let Err(error) = self.for_each_running(new, Pipeline::swap) {
            let _has_failed_anyway = self.for_each_running(&settings, Pipeline::swap);
            return Err(error);
        }
        settings.clone_from(new);
        Ok(())
    }

    fn keys_in_use(&self) -> Vec<String> {
        let first = self.running().into_iter().next();
        first.map_or_else(Vec::new, |(_, pipeline)| pipeline.key_ids())
    }

    fn begin_stop(&self) {
        self.stop.cancel();
    }

    async fn has_started(&self) -> bool {
        let is_over =
            |homes: &Option<BTreeSet<u32>>| homes.as_ref().is_some_and(BTreeSet::is_empty);
        self.starting.subscribe().wait_for(is_over).await.is_ok()
    }

    async fn exit(&self) -> Exit {
        let mut exits = self.exit.subscribe();
        let exit = exits.wait_for(Option::is_some).await;
        exit.ok().and_then(|exit| *exit).unwrap_or(Exit::Software)
    }
}
