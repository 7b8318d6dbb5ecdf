//! One of several pipelines in a process, of a directory or of a partition: its task, and the
//! handle by which its supervisor controls it. `threads` is where it runs.

mod threads;

use std::convert::Infallible;
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

pub(super) use self::threads::Threads;
use super::systemd;
use crate::admin::{PipelineDescription, Pipelines};
use crate::base::error::chain;
use crate::config::{ConfigError, Effective, Loaded, Settings};
use crate::daemon::exit::Exit;
use crate::daemon::reload::{ReloadError, reload};
use crate::daemon::supervisor::{forward_stop, report_start};
use crate::diagnostics::Lifetime;
use crate::diagnostics::Warning;
use crate::nats::{OwnPulls, PollGroups};
use crate::operations::audit::find_lost_commits;
use crate::pipeline::{Backfill, Pipeline};
use crate::runner::Turns;
use crate::telemetry::{Health, Metrics, Spans, TerminalView};

/// What a pipeline gets beyond its longest stop, before the daemon exits without it.
pub(super) const STOP_MARGIN: Duration = Duration::from_secs(2);

/// A configuration that was read again, or what is wrong with it.
type Reloaded = Result<Loaded, Arc<ConfigError>>;

/// What all pipelines of the process use.
#[derive(Debug)]
pub(super) struct Shared {
    /// The pipelines that the admin listener reports.
    pub(super) shown: Pipelines,
    view: Option<TerminalView>,
    pings: Pings,
    spans: Option<Spans>,
    /// The queue in which pipelines on probation wait for each other.
    turns: Turns,
    polls: PollGroups,
}

impl Shared {
    pub(super) fn new(shown: Pipelines, spans: Option<Spans>, view: Option<TerminalView>) -> Self {
        Self {
            shown,
            view,
            pings: Pings::default(),
            spans,
            turns: Turns::new(),
            polls: PollGroups::default(),
        }
    }

    /// Shows a pipeline with these metrics and this health, in place of an earlier one.
    pub(super) fn show(
        &self,
        name: &str,
        metrics: Metrics,
        health: Health,
        status: PipelineDescription,
    ) -> Telemetry {
        let metrics = Arc::new(metrics);
        if let Some(view) = &self.view {
            view.add(Some(name), &metrics, &health);
        }
        self.shown
            .insert(name, Arc::clone(&metrics), health.clone(), status);
        Telemetry { metrics, health }
    }

    /// Feeds systemd's watchdog while all pipelines make progress. The future keeps no sender of
    /// spans alive.
    pub(super) fn feed_watchdog(&self) -> impl Future<Output = Infallible> + use<> {
        let (pings, shown) = (self.pings.clone(), self.shown.clone());
        async move {
            let is_alive = || async {
                pings.ping_all().await;
                shown.standing_still().is_empty()
            };
            systemd::feed_watchdog(is_alive).await
        }
    }
}

/// The running pipelines, for the watchdog.
#[derive(Clone, Debug, Default)]
struct Pings(Arc<Mutex<Vec<Weak<Pipeline>>>>);

impl Pings {
    fn add(&self, pipeline: &Arc<Pipeline>) {
        let mut pipelines = self.0.lock();
        pipelines.retain(|pipeline| pipeline.strong_count() > 0);
        pipelines.push(Arc::downgrade(pipeline));
    }

    /// Hangs as long as the task of any pipeline does.
    async fn ping_all(&self) {
        let pipelines: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        for pipeline in pipelines {
            pipeline.ping().await;
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Telemetry {
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
}

impl Telemetry {
    /// Begins or ends the warning of a failed reload.
    pub(super) fn note_reload(&self, result: Result<(), String>) {
        match result {
            Ok(()) => self.health.end_warning(Warning::ReloadFailed),
            Err(error) => self.health.warn(
                Warning::ReloadFailed,
                error,
                Lifetime::UntilEnded.duration(),
            ),
        }
    }
}

/// A pipeline that was started and has not ended yet.
#[derive(Debug)]
pub(super) struct Member {
    /// The settings with which the pipeline was started.
    pub(super) settings: Box<Settings>,
    stop: CancellationToken,
    reloads: watch::Sender<Option<Reloaded>>,
}

impl Member {
    /// Starts the pipeline on `threads`. The future ends when the pipeline and its threads have.
    pub(super) fn start(
        loaded: Loaded,
        threads: Threads,
        telemetry: &Telemetry,
        shared: &Shared,
        own_pulls: OwnPulls,
        backfill: Option<Backfill>,
    ) -> (Self, impl Future<Output = Exit> + use<>) {
        let member = Self {
            settings: Box::new(loaded.settings.clone()),
            stop: CancellationToken::new(),
            reloads: watch::Sender::new(None),
        };
        let task = Task {
            effective: Arc::new(loaded.effective),
            telemetry: telemetry.clone(),
            pings: shared.pings.clone(),
            polls: shared.polls.clone(),
            stop: member.stop.clone(),
            own_pulls,
            backfill,
        };
        let (spans, turns) = (shared.spans.clone(), shared.turns.clone());
        let running = task.run(loaded.settings, spans, turns, member.reloads.subscribe());
        let running = threads.handle().spawn(running);
        let end = async move {
            let exit = running.await.unwrap_or(Exit::Software);
            threads.shut_down().await;
            exit
        };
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
    pub(super) fn reload(&self, file: Reloaded) {
        self.reloads.send_replace(Some(file));
    }
}

/// Supervises one pipeline, on the threads of that pipeline.
struct Task {
    effective: Arc<Effective>,
    telemetry: Telemetry,
    pings: Pings,
    polls: PollGroups,
    stop: CancellationToken,
    own_pulls: OwnPulls,
    backfill: Option<Backfill>,
}

impl Task {
    async fn run(
        self,
        settings: Settings,
        spans: Option<Spans>,
        turns: Turns,
        reloads: watch::Receiver<Option<Reloaded>>,
    ) -> Exit {
        for warning in &settings.warnings {
            warn!("{warning}");
        }
        let Telemetry { metrics, health } = self.telemetry.clone();
        // This call reads files, but the runtime has no other task yet. A separate thread would
        // leave a mostly empty heap behind for each pipeline (adr/0018).
        let mut pipeline = match Pipeline::new(settings, metrics, health, spans) {
            Ok(pipeline) => pipeline.with_backfill(self.backfill.clone()),
            Err(error) => {
                let error = chain(&error);
                error!(error, "the pipeline cannot start");
                self.telemetry.health.note_fatal(error);
                return Exit::Configuration;
            }
        };
        pipeline.take_turns(turns);
        pipeline.share_polls(&self.polls);
        pipeline.count_pulls_in(self.own_pulls.clone());
        pipeline.audit_at_start(find_lost_commits);
        pipeline.start(&Handle::current());
        let pipeline = Arc::new(pipeline);
        self.pings.add(&pipeline);
        tokio::select! {
            biased;
            result = pipeline.stopped() => result.into(),
            never = forward_stop(&pipeline, &self.stop) => match never {},
            never = report_start(&pipeline) => match never {},
            never = self.apply_reloads(&pipeline, reloads) => match never {},
        }
    }

    async fn apply_reloads(
        &self,
        pipeline: &Arc<Pipeline>,
        mut reloads: watch::Receiver<Option<Reloaded>>,
    ) -> Infallible {
        let Telemetry { metrics, health } = &self.telemetry;
        while reloads.changed().await.is_ok() {
            let Some(file) = reloads.borrow_and_update().clone() else {
                continue;
            };
            let load = move |_: &Effective| file.map_err(ReloadError::InDirectory);
            let result = reload(pipeline, &self.effective, load, metrics, health).await;
            self.telemetry.note_reload(result);
        }
        pending().await
    }
}
