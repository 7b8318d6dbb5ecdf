//! Starts the pipelines that follow each other in one place of the process, with what outlasts them.

use std::sync::{Arc, Weak};

use jetsink_admin::PipelineDescription;
use jetsink_config::Settings;
use jetsink_nats::{Connection, OwnPulls, PollGroups};
use jetsink_operations::audit::find_lost_commits;
use jetsink_operations::dead_letters::provision::create_letter_stream;
use jetsink_pipeline::{Backfill, Pipeline};
use jetsink_runner::Turns;
use jetsink_telemetry::{Health, Metrics, Spans};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::describe_pipeline;
use super::reload::ReloadError;
use super::workload::Launch;

/// What the admin listener shows of a pipeline.
#[derive(Clone, Debug)]
pub(super) struct Telemetry {
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
    pub(super) description: watch::Sender<PipelineDescription>,
}

/// The running pipelines, for the watchdog.
#[derive(Clone, Debug, Default)]
pub(super) struct Pings(Arc<Mutex<Vec<Weak<Pipeline>>>>);

impl Pings {
    fn add(&self, pipeline: &Arc<Pipeline>) {
        let mut pipelines = self.0.lock();
        pipelines.retain(|pipeline| pipeline.strong_count() > 0);
        pipelines.push(Arc::downgrade(pipeline));
    }

    /// Hangs as long as the task of any pipeline does.
    pub(super) async fn ping_all(&self) {
        let pipelines: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        for pipeline in pipelines {
            pipeline.ping().await;
        }
    }
}

/// What the pipelines of a process share if it has several.
#[derive(Clone, Debug)]
pub(super) struct Neighbourhood {
    /// The queue in which pipelines on probation wait for each other.
    pub(super) turns: Turns,
    pub(super) polls: PollGroups,
}

pub(super) struct Launcher {
    pub(super) telemetry: Telemetry,
    pub(super) workers: Handle,
    pub(super) spans: Option<Spans>,
    pub(super) pings: Pings,
    pub(super) neighbourhood: Option<Neighbourhood>,
    pub(super) own_pulls: OwnPulls,
    pub(super) backfill: Option<Backfill>,
    /// The connection of the preparation, until the first pipeline has it.
    pub(super) connection: Option<Connection>,
}

impl Launch for Launcher {
    type Workload = Pipeline;

    /// This reads files on the caller's thread. A separate thread would leave a mostly empty heap
    /// behind for each pipeline (adr/0018).
    fn launch(&mut self, settings: &Settings) -> Result<Arc<Pipeline>, ReloadError> {
        let Telemetry {
            metrics,
            health,
            description,
        } = self.telemetry.clone();
        let pipeline = Pipeline::new(settings.clone(), metrics, health, self.spans.clone())?;
        let mut pipeline = pipeline.with_backfill(self.backfill.clone());
        description.send_replace(describe_pipeline(settings));
        if let Some(Neighbourhood { turns, polls }) = &self.neighbourhood {
            pipeline.take_turns(turns.clone());
            pipeline.share_polls(polls);
        }
        pipeline.continue_on(self.connection.take());
        pipeline.count_pulls_in(self.own_pulls.clone());
        pipeline.audit_at_start(find_lost_commits);
        if settings.location.creates_letter_stream {
            pipeline.create_letter_stream_by(create_letter_stream);
        }
        pipeline.start(&self.workers);
        let pipeline = Arc::new(pipeline);
        self.pings.add(&pipeline);
        Ok(pipeline)
    }

    fn telemetry(&self) -> Vec<Telemetry> {
        vec![self.telemetry.clone()]
    }

    fn is_backfill(&self) -> bool {
        self.backfill.is_some()
    }
}
