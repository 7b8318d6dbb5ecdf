//! The task of a running pipeline: opens the sink, runs the binding loop, and closes the sink.
//!
//! The sink and the runner outlast connections and bindings, since the sink has a lock and the runner
//! has messages that are not stored. A hold ends them as a stop does, and the pipeline starts afresh.

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use jetsink_base::backoff::Rng;
use jetsink_base::clock::SystemClock;
use jetsink_base::value::duration;
use jetsink_config::Settings;
use jetsink_delivery::Sink;
use jetsink_diagnostics::NotReady;
use jetsink_nats::{Connection, OwnPulls, SharedPolls};
use jetsink_runner::{Ports, Runner, Turns};
use jetsink_sinks_kit::disk::refresh_state_times;
use jetsink_stages::Gate;
use jetsink_telemetry::{Health, MessageTotals, Metrics, Spans};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::backfill::Backfill;
use super::binder::{Binder, CLOSE_TIMEOUT, LetterStreamCreation};
use super::binding_loop::BindingLoop;
use super::changes::{LedgerAudit, RecordKeeper};
use super::clearance::{Clearance, Cleared};
use super::comparison::Comparison;
use super::lost_interest::LostInterest;
use super::open_sink::{OpenSinkError, open_sink, report_refusal};
use super::quiet;
use super::rule_watch::{RuleWatch, new_field_advice};
use super::state::{PipelineError, State};

/// A pipeline's task before it runs.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) settings: Settings,
    pub(super) gate: Arc<Gate>,
    pub(super) record: Arc<RecordKeeper>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
    pub(super) spans: Option<Spans>,
    /// The turns that the pipelines of a process take while they are on probation after a crash.
    pub(super) turns: Option<Turns>,
    /// The count of this pipeline's open pulls, which tells them from those of other daemons.
    pub(super) own_pulls: OwnPulls,
    pub(super) shared_polls: SharedPolls,
    /// The connection of the steps before the start.
    pub(super) connection: Option<Connection>,
    pub(super) start_audit: Option<LedgerAudit>,
    pub(super) letter_stream_creation: Option<LetterStreamCreation>,
    pub(super) dead_letter_sequences: watch::Receiver<Vec<u64>>,
    /// Changes at each successful reload.
    pub(super) reloads: watch::Receiver<()>,
    pub(super) state: watch::Sender<State>,
    pub(super) stop: CancellationToken,
    /// Liveness checks of the daemon, each with the channel for its response.
    pub(super) pings: mpsc::Receiver<oneshot::Sender<()>>,
    /// Set if the pipeline ends when a range of the stream is settled.
    pub(super) backfill: Option<Backfill>,
}

impl Task {
    /// Runs the pipeline to its end, and publishes that end as its state, also after a panic.
    pub(super) async fn run(self: Box<Self>) {
        let state = self.state.clone();
        // Nothing that a panic could leave half changed is used afterwards.
        let result = AssertUnwindSafe(self.respond_while_running())
            .catch_unwind()
            .await;
        let result = result.unwrap_or(Err(PipelineError::Internal));
        state.send_replace(State::Stopped(result));
    }

    /// Responds to pings in the same task as the runner, so that none succeeds while it hangs.
    async fn respond_while_running(mut self: Box<Self>) -> Result<(), PipelineError> {
        let (_, no_pings) = mpsc::channel(1);
        let mut pings = std::mem::replace(&mut self.pings, no_pings);
        let connection = self.connection.take();
        let mut running = Box::pin(self.run_between_holds(connection));
        loop {
            tokio::select! {
                biased;
                Some(ping) = pings.recv() => {
                    let _receiver_may_be_gone = ping.send(());
                }
                result = &mut running => return result,
            }
        }
    }

    async fn run_between_holds(
        &self,
        mut connection: Option<Connection>,
    ) -> Result<(), PipelineError> {
        let (settings, health) = (&self.settings, &self.health);
        health.remedies().is_watcher = settings.consumer.watches();
        health.remedies().redrive_advice = Some(settings.redrive_advice());
        // Dropping the set ends its tasks.
        let mut timers = JoinSet::new();
        timers.spawn(expire_data_keys(Arc::clone(&self.gate)));
        let rule_watch = Arc::new(RuleWatch::new(
            Arc::clone(&self.gate),
            health.clone(),
            Arc::clone(&self.metrics),
            new_field_advice(settings),
        ));
        if !settings.consumer.watches() {
            timers.spawn(Arc::clone(&rule_watch).follow(self.backfill.is_some()));
        }
        let mut clearance = Clearance {
            settings,
            record: &self.record,
            metrics: &self.metrics,
            health,
            shared_polls: &self.shared_polls,
            audit: self.start_audit,
            backfill: self.backfill.as_ref(),
            has_run: false,
        };
        let mut reloads = self.reloads.clone();
        loop {
            let obtaining = Box::pin(clearance.obtain(connection.take(), &mut reloads));
            let Some(cleared) = self.stop.run_until_cancelled(obtaining).await else {
                return Ok(());
            };
            let hold = self.stop.child_token();
            let result = Box::pin(self.run_sink(cleared?, &hold, &rule_watch)).await;
            if result.is_err() || self.stop.is_cancelled() || !hold.is_cancelled() {
                return result;
            }
            clearance.has_run = true;
            self.metrics.clear_activity();
            health.reset(Some(NotReady::Starting));
        }
    }

    /// Opens the sink, moves messages until `hold` is cancelled or the pipeline ends, and closes the sink.
    async fn run_sink(
        &self,
        cleared: Cleared,
        hold: &CancellationToken,
        rule_watch: &RuleWatch,
    ) -> Result<(), PipelineError> {
        let (settings, health, stop) = (&self.settings, &self.health, &self.stop);
        let backfill = self.backfill.as_ref();
        let comparison = Arc::new(Comparison::new(
            health.clone(),
            Arc::clone(&self.metrics),
            settings.consumer.partitions.count,
            self.backfill.clone(),
            Arc::clone(&self.record),
            hold.clone(),
            cleared.expects_new_destination,
        ));
        let opening = open_sink(settings, health, stop, backfill, cleared.checked);
        let opened = stop.run_until_cancelled(opening).await;
        let (sink, check) = match opened.unwrap_or(Err(OpenSinkError::Stopped)) {
            Ok(opened) => opened,
            Err(OpenSinkError::Stopped) => return Ok(()),
            Err(error @ OpenSinkError::Refused(_)) => return Err(report_refusal(health, &error)),
        };
        let mut timers = JoinSet::new();
        if let Some(directory) = settings.sink_facts().kind.directory() {
            refresh_state_times(directory.to_owned()).await;
            timers.spawn(refresh_state_daily(directory.to_owned()));
        }
        if backfill.is_none() {
            if let Some(pace) = quiet::pace(settings, &*sink) {
                health.activity().allow_quiet(pace);
            }
            mention_small_files(settings);
        }
        let binder = Binder::new(
            settings,
            &self.gate,
            Arc::clone(&sink),
            &self.metrics,
            health,
            Arc::clone(&comparison),
            self.own_pulls.clone(),
        );
        let binding_loop = BindingLoop {
            runner: self.runner(&sink, hold),
            binder: binder
                .sharing(self.shared_polls.clone())
                .recording(Arc::clone(&self.record))
                .creating_letter_stream(self.letter_stream_creation)
                .connected(cleared.connection)
                .knowing_destination(check),
            lost_interest: LostInterest::new(settings, health),
            settings,
            metrics: &self.metrics,
            health,
            state: &self.state,
            stop: hold,
            pipeline_stop: stop,
            backfill,
        };
        let result = Box::pin(binding_loop.run()).await;
        comparison.report_notices(sink.take_notices());
        if stop.is_cancelled() || !hold.is_cancelled() {
            rule_watch.finish(backfill, settings.logging.format);
            // A backfill has a summary of its own.
            if result.is_ok() && backfill.is_none() {
                log_totals(&self.metrics);
            }
        }
        match backfill.filter(|backfill| backfill.is_settled()) {
            // No later start finishes the work of this sink, so it gets more time.
            Some(backfill) => {
                let limit = settings.delivery.shutdown_timeout.max(CLOSE_TIMEOUT);
                if close(&*sink, limit).await {
                    backfill.note_complete();
                }
            }
            None => _ = close(&*sink, CLOSE_TIMEOUT).await,
        }
        result
    }

    /// A runner that begins a `hold` at a message which no rule protects.
    fn runner(&self, sink: &Arc<dyn Sink>, hold: &CancellationToken) -> Runner {
        let ports = Ports {
            gate: Arc::<Gate>::clone(&self.gate),
            sink: Arc::clone(sink),
            clock: Arc::new(SystemClock),
            spans: self.spans.clone(),
        };
        let telemetry = (Arc::clone(&self.metrics), self.health.clone());
        let seed = Rng::random().next_u64();
        let mut delivery = self.settings.delivery.clone();
        delivery.idle_probe &= !self.settings.consumer.watches();
        let mut runner = Runner::new(ports, delivery, telemetry, seed);
        runner.follow_dead_letter_sequences(self.dead_letter_sequences.clone());
        if let Some(turns) = &self.turns {
            runner.take_turns(turns.clone());
        }
        if !self.settings.consumer.watches() {
            let (record, hold) = (Arc::clone(&self.record), hold.clone());
            runner.bar(Box::new(move |deliveries| {
                record
                    .find_unprotected(deliveries)
                    .inspect(|_| hold.cancel())
            }));
        }
        runner
    }
}

/// Returns whether the sink has finished its last work within `limit`.
async fn close(sink: &dyn Sink, limit: Duration) -> bool {
    match timeout(limit, sink.close(limit)).await {
        Ok(Ok(())) => return true,
        Ok(Err(fault)) => warn!(
            detail = fault.detail(),
            "the sink could not close cleanly, and finishes its work at the next start. All acknowledged messages are stored"
        ),
        Err(_) => warn!(
            "the sink did not close in time: jetsink exits without waiting for it. All acknowledged messages are stored"
        ),
    }
    false
}

/// Discards the data keys of encryption regularly, to limit what a memory dump can reveal. The
/// timer is here because the stages do not read the clock.
async fn expire_data_keys(gate: Arc<Gate>) {
    const DATA_KEY_LIFETIME: std::time::Duration = std::time::Duration::from_secs(60);
    loop {
        tokio::time::sleep(DATA_KEY_LIFETIME).await;
        gate.forget_data_keys();
    }
}

async fn refresh_state_daily(directory: PathBuf) {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    loop {
        tokio::time::sleep(DAY).await;
        refresh_state_times(directory.clone()).await;
    }
}

fn log_totals(metrics: &Metrics) {
    let totals = MessageTotals::of(metrics);
    info!(
        stored = totals.stored,
        skipped = totals.skipped,
        dead_letters = totals.dead_letters,
        "the totals of this run"
    );
}

/// The default `linger` suits a bucket, but fills a disk with thousands of files a day.
fn mention_small_files(settings: &Settings) {
    if settings.defaulted.linger && settings.sink_facts().delivery.has_file_per_batch {
        info!(
            "while messages trickle in, jetsink writes a small file every {}; for fewer and larger files, set \
             delivery.linger to the time that a message may wait, such as 10m",
            duration::format(settings.delivery.linger)
        );
    }
}
