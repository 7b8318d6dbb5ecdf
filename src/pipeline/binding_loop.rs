//! Runs the runner on one binding after another, and decides when the pipeline must end. The runner
//! keeps its messages in between (adr/0023). A backfill is a run that ends when a range of the
//! stream is settled.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use jetsink_base::backoff::{Backoff, Rng};
use jetsink_config::Settings;
use jetsink_delivery::SourceError;
use jetsink_diagnostics::{NotReady, RemedyContext};
use jetsink_jetstream::api::limit;
use jetsink_nats::{BoundConsumer, DurableStopNotes, NatsError, OnGone};
use jetsink_runner::{BackfillEnd, Ended, RunError, Runner};
use jetsink_telemetry::{Health, Metrics};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::backfill::{Backfill, LoadCount};
use super::bind_failure::BindFailures;
use super::binder::{Binder, NewBinding};
use super::expired_keys::ExpiredKeys;
use super::interest_watch::InterestWatch;
use super::lost_interest::LostInterest;
use super::state::{PipelineError, State};
use super::stream_watch::StreamWatch;
use super::watcher;

/// After a binding that lasted this long, the delays start from the shortest again.
const BACKOFF_RESET_INTERVAL: Duration = Duration::from_secs(60);

/// The reasons for not being ready that a new binding ends. Those about the sink and about
/// acknowledgements belong to the runner, and stay.
const ENDED_BY_BINDING: [NotReady; 9] = [
    NotReady::Starting,
    NotReady::Disconnected,
    NotReady::ConsumerUnbound,
    NotReady::ConsumerGone,
    NotReady::NoQuorum,
    NotReady::PullRefused,
    NotReady::DeadLetterUnavailable,
    NotReady::DeadLetterNotConfigured,
    NotReady::NoProgress,
];

/// How one binding of the durable ended, or why there was none.
enum BindingEnd {
    Stopped(Ended),
    Ended(RunError),
    NotBound(NatsError),
}

impl BindingEnd {
    /// Whether the next binding can use the same connection. Dead letters go through it meanwhile.
    const fn keeps_connection(&self) -> bool {
        match self {
            Self::Ended(RunError::Ended(SourceError::Disconnected { .. }) | RunError::Bug(_)) => {
                false
            }
            Self::Ended(RunError::Ended(_)) | Self::NotBound(NatsError::Missing(_)) => true,
            Self::Stopped(_) | Self::NotBound(_) => false,
        }
    }
}

/// The loop of one pipeline over its bindings.
pub(super) struct BindingLoop<'a> {
    pub(super) runner: Runner,
    pub(super) binder: Binder<'a>,
    pub(super) lost_interest: LostInterest<'a>,
    pub(super) settings: &'a Settings,
    pub(super) metrics: &'a Arc<Metrics>,
    pub(super) health: &'a Health,
    pub(super) state: &'a watch::Sender<State>,
    /// Ends the loop, for a stop of the pipeline or for a hold.
    pub(super) stop: &'a CancellationToken,
    /// Tells the two apart.
    pub(super) pipeline_stop: &'a CancellationToken,
    pub(super) backfill: Option<&'a Backfill>,
}

impl BindingLoop<'_> {
    /// Binds the durable again and again until the pipeline is stopped, or until only a person can
    /// help. Meanwhile the runner stores the messages in memory.
    pub(super) async fn run(mut self) -> Result<(), PipelineError> {
        let result = self.bind_repeatedly().await;
        let given_back = self.runner.give_back_unwritten().await;
        self.binder.finish_record().await;
        if let Some(backfill) = self.backfill {
            let has_ended = result.is_ok() && !self.begins_hold();
            if let Some(end) = self.runner.backfill_end().filter(|_| has_ended) {
                backfill.note_end(end, given_back);
            }
            if self.runner.has_given_up() {
                backfill.note_given_up(&self.health.remedies().with_redrive_advice(
                    "the sink refuses every message, and the backfill has given up on it.",
                ));
            }
        }
        self.binder.disconnect().await;
        result
    }

    fn begins_hold(&self) -> bool {
        self.stop.is_cancelled() && !self.pipeline_stop.is_cancelled()
    }

    async fn bind_repeatedly(&mut self) -> Result<(), PipelineError> {
        let backoff = Backoff {
            max: Duration::from_secs(10),
            ..Backoff::default()
        };
        let mut rng = Rng::random();
        let mut failures = 0u32;
        loop {
            let began = Instant::now();
            // The number of messages found so far whose delivery ends the connection.
            let isolated = self.binder.quarantine().isolated();
            // Waiting for a server or a durable counts as progress. Otherwise a liveness probe
            // would restart jetsink.
            self.health.progress();
            let mut end = self.run_binding().await;
            let is_urgent = self.check_interest(&mut end).await;
            if let ControlFlow::Break(result) = self.handle_end(&end) {
                let can_still_store = !matches!(
                    end,
                    BindingEnd::Stopped(_) | BindingEnd::Ended(RunError::Bug(_))
                );
                if self.binder.was_bound() && can_still_store {
                    let reason =
                        "the durable is gone: jetsink stores the messages in memory, then exits";
                    let _ends_anyway = self.runner.stop(reason).await;
                }
                return result;
            }
            if !end.keeps_connection() {
                self.binder.disconnect().await;
            }
            if is_urgent {
                continue;
            }
            // Finding a malformed message that ended the client is progress too.
            let has_progressed = began.elapsed() >= BACKOFF_RESET_INTERVAL
                || self.binder.quarantine().isolated() > isolated;
            failures = if has_progressed {
                1
            } else {
                failures.saturating_add(1)
            };
            tokio::select! {
                () = sleep(backoff.delay(failures, &mut rng)) => {}
                // `run_binding` sees the stop too, and stops the runner gracefully.
                () = self.stop.cancelled() => {}
                error = self.runner.work_unbound() => {
                    let result = self.handle_end(&BindingEnd::Ended(error)).break_value();
                    return result.unwrap_or(Err(PipelineError::Internal));
                }
            }
        }
    }

    /// If something is gone, finds out whether it is the durable of an interest stream. Returns
    /// whether the next binding must follow at once, to replace it.
    async fn check_interest(&mut self, end: &mut BindingEnd) -> bool {
        let Some(connection) = self.binder.connection_after_start() else {
            return false;
        };
        match end {
            BindingEnd::Ended(RunError::Ended(SourceError::Gone { .. })) => {
                if self.lost_interest.is_replaceable(connection).await {
                    return true;
                }
                self.lost_interest.check(connection).await;
            }
            BindingEnd::NotBound(NatsError::Missing(text)) => {
                // The usual advice, to choose a start sequence first, would prolong the loss.
                if let Some(problem) = self.lost_interest.check(connection).await {
                    *text = problem;
                }
            }
            // The server may have refused the replacement.
            BindingEnd::NotBound(NatsError::Api(_) | NatsError::Settings(_))
                if self.settings.consumer.replaces_deleted() =>
            {
                self.lost_interest.check(connection).await;
            }
            BindingEnd::Stopped(_) | BindingEnd::Ended(_) | BindingEnd::NotBound(_) => {}
        }
        false
    }

    /// Connects, binds the durable and runs the runner until the binding ends.
    async fn run_binding(&mut self) -> BindingEnd {
        let binding = Box::pin(self.binder.connect_and_bind());
        let bound = tokio::select! {
            biased;
            () = self.stop.cancelled() => None,
            error = self.runner.work_unbound() => return BindingEnd::Ended(error),
            bound = binding => Some(bound),
        };
        if let Some(Ok(bound)) = &bound
            && let ControlFlow::Break(end) = Box::pin(self.begin_backfill(&bound.consumer)).await
        {
            return end;
        }
        let ended = match bound {
            Some(Ok(bound)) => self.run_bound(bound).await,
            Some(Err(error)) => return BindingEnd::NotBound(error),
            None => self.stop_unbound().await,
        };
        ended.map_or_else(BindingEnd::Ended, BindingEnd::Stopped)
    }

    /// Stops the runner gracefully while it has no binding.
    async fn stop_unbound(&mut self) -> Result<Ended, RunError> {
        let reason = "jetsink is stopping: it first finishes the messages in memory";
        self.runner.stop(reason).await
    }

    /// At the first binding of a backfill, tells the runner where to end. Breaks if it has nothing
    /// to pull.
    async fn begin_backfill(&mut self, consumer: &BoundConsumer) -> ControlFlow<BindingEnd> {
        let Some(backfill) = self.backfill.filter(|_| !self.binder.was_bound()) else {
            return ControlFlow::Continue(());
        };
        let begun = backfill.begin(consumer, self.metrics);
        match self.stop.run_until_cancelled(begun).await {
            Some(Ok(Some(last))) => {
                self.runner.end_after(last);
                return ControlFlow::Continue(());
            }
            Some(Err(error)) => return ControlFlow::Break(BindingEnd::NotBound(error)),
            Some(Ok(None)) => {
                // The range can be empty because its messages have expired.
                let mut watch = self.stream_watch(consumer);
                let expired_keys = self.expired_keys(consumer);
                let reading = Box::pin(async {
                    watch.read_before_first_pull(&**self.binder.sink()).await;
                    if let Some(mut expired_keys) = expired_keys {
                        expired_keys.look().await;
                    }
                });
                if self.stop.run_until_cancelled(reading).await.is_some() {
                    backfill.note_end(BackfillEnd::Settled, 0);
                }
            }
            None => {}
        }
        ControlFlow::Break(BindingEnd::Stopped(Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        }))
    }

    fn expired_keys(&self, consumer: &BoundConsumer) -> Option<ExpiredKeys> {
        let sink = self.binder.sink();
        ExpiredKeys::new(consumer, sink, self.settings, self.health, self.backfill)
    }

    fn stream_watch(&self, consumer: &BoundConsumer) -> StreamWatch {
        StreamWatch::new(
            consumer.clone(),
            self.settings.delivery.watch_interval,
            Arc::clone(self.metrics),
            self.health.clone(),
            self.binder.comparison(),
            self.runner.unstored(),
            self.backfill.cloned(),
        )
    }

    async fn run_bound(&mut self, bound: NewBinding) -> Result<Ended, RunError> {
        let NewBinding {
            binding,
            consumer,
            pull_bytes,
            mut tasks,
        } = bound;
        let mut watch = self.stream_watch(&consumer);
        // A watcher does not monitor the stream: its state and losses concern the watched
        // application.
        let reads_stream = !self.settings.consumer.watches();
        if reads_stream && !self.binder.was_bound() {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return self.stop_unbound().await,
                error = self.runner.work_unbound() => return Err(error),
                () = watch.read_before_first_pull(&**self.binder.sink()) => {}
            }
        }
        info!(
            stream = self.settings.consumer.stream,
            durable = self.settings.consumer.durable,
            server_version = consumer.connection().server_version(),
            created = consumer.created_now,
            "{}",
            if reads_stream {
                "jetsink has bound the durable and pulls messages"
            } else {
                "jetsink watches the durable"
            }
        );
        note_set_up(&mut self.health.remedies(), self.settings, &consumer);
        self.lost_interest.end();
        for reason in ENDED_BY_BINDING {
            self.health.clear(reason);
        }
        self.state.send_modify(|state| {
            if *state == State::Starting {
                *state = State::Running;
            }
        });
        if reads_stream {
            if let Some(watch) =
                InterestWatch::new(&consumer, self.settings, self.metrics, self.health)
            {
                tasks.spawn(Box::pin(watch.run()));
            }
        } else {
            watcher::report_presence(&consumer, self.settings, self.health);
            tasks.spawn(watcher::watch_account(
                consumer.clone(),
                Arc::clone(self.metrics),
                self.health.clone(),
            ));
        }
        let stop_notes = reads_stream
            .then(|| Arc::new(DurableStopNotes::new(&consumer, &self.settings.consumer)) as _);
        let expired_keys = self.expired_keys(&consumer);
        let load = match self.backfill {
            Some(backfill) => {
                Box::pin(LoadCount::begin(&consumer, self.binder.sink(), backfill)).await
            }
            None => None,
        };
        self.binder.note_bound(consumer);
        self.runner.bind(binding, pull_bytes, stop_notes);
        if self.backfill.is_some() {
            let ended = Box::pin(self.run_backfill(watch)).await?;
            if self.runner.backfill_end() == Some(BackfillEnd::Settled) {
                let finishing = Box::pin(async {
                    if let Some(mut expired_keys) = expired_keys {
                        expired_keys.look().await;
                    }
                    OptionFuture::from(load.map(LoadCount::end)).await;
                });
                self.stop.run_until_cancelled(finishing).await;
            }
            Ok(ended)
        } else {
            if let Some(expired_keys) = expired_keys {
                tasks.spawn(Box::pin(expired_keys.run()));
            }
            if reads_stream {
                tasks.spawn(Box::pin(async move { match watch.run().await {} }));
            }
            self.runner.run(self.stop).await
        }
    }

    /// Runs the runner beside the watch, which then looks for losses a last time.
    async fn run_backfill(&mut self, mut watch: StreamWatch) -> Result<Ended, RunError> {
        let ended = tokio::select! {
            biased;
            never = watch.run() => match never {},
            ended = self.runner.run(self.stop) => ended?,
        };
        // After a signal, nobody wants to wait for a server that may be down.
        let seconds = if self.stop.is_cancelled() { 1 } else { 10 };
        let is_settled = self.runner.backfill_end() == Some(BackfillEnd::Settled);
        watch
            .read_after_last_pull(is_settled, Duration::from_secs(seconds))
            .await;
        Ok(ended)
    }

    fn failures(&self) -> BindFailures<'_> {
        BindFailures::new(self.settings, self.metrics, self.health)
    }

    /// Reports the end of a binding in the log and in readiness. Breaks if the pipeline must end.
    fn handle_end(&self, end: &BindingEnd) -> ControlFlow<Result<(), PipelineError>> {
        let fatal = match end {
            BindingEnd::Stopped(_) if self.begins_hold() => return ControlFlow::Break(Ok(())),
            BindingEnd::Stopped(ended) => {
                return ControlFlow::Break(report_stop(*ended, self.backfill.is_some()));
            }
            BindingEnd::Ended(RunError::Bug(detail)) => {
                error!(
                    detail,
                    "internal error: jetsink exits; the server delivers its unfinished messages again, if their stream still has them"
                );
                Some(PipelineError::Internal)
            }
            BindingEnd::Ended(RunError::Ended(error)) => self.handle_source_error(error),
            BindingEnd::NotBound(error) => self.failures().report(error, self.binder.was_bound()),
        };
        fatal.map_or(ControlFlow::Continue(()), |error| {
            ControlFlow::Break(Err(error))
        })
    }

    /// Returns the error with which the pipeline must end, if it must.
    fn handle_source_error(&self, error: &SourceError) -> Option<PipelineError> {
        match error {
            // The next binding reads the advisories without the durable, and warns of its absence.
            SourceError::Gone { .. }
                if self.settings.consumer.watches()
                    && self.failures().fatal_if_gone().is_none() =>
            {
                info!(%error, "jetsink checks the watched durable again");
            }
            // The application may edit its durable, and a watcher has no pulls to stop.
            SourceError::Changed { .. } if self.settings.consumer.watches() => {
                info!(%error, "jetsink checks the watched durable again");
            }
            SourceError::Gone { .. } => {
                let next_action = match self.settings.consumer.on_gone {
                    OnGone::Wait => "waits until stream and durable exist again",
                    OnGone::Exit => "exits",
                };
                let detail = format!("{error}{}", self.failures().last_position());
                error!(
                    error = detail,
                    "jetsink stops pulling, writes the messages that it already has to the sink, and then {next_action} (consumer.on_gone)"
                );
                self.failures()
                    .report_durable(NotReady::ConsumerGone, &detail);
                // The check of the dead-letter stream has ended with the binding. If rejected
                // messages wait, the runner gives this reason again.
                self.health.clear(NotReady::DeadLetterUnavailable);
                return self
                    .failures()
                    .fatal_if_gone()
                    .inspect(|_| self.health.note_fatal(detail));
            }
            SourceError::Disconnected { .. } => {
                error!(%error, "jetsink connects again with a new client; nothing is lost");
                self.health
                    .not_ready_as_warned(NotReady::Disconnected, error.to_string());
                // A new connection clears `Disconnected`. This reason stays until the durable is
                // bound too.
                self.health
                    .not_ready_as_warned(NotReady::ConsumerUnbound, error.to_string());
            }
            SourceError::Changed { .. } | SourceError::Again { .. } => {
                warn!(%error, "jetsink stops pulling and checks the durable again; `error` says why. If the durable is usable, jetsink pulls again");
                self.health
                    .not_ready_as_warned(NotReady::ConsumerUnbound, error.to_string());
            }
            SourceError::Refused { .. } => {
                error!(%error, "the server refuses the pulls: jetsink checks the durable and tries again");
                self.health
                    .not_ready_as_warned(NotReady::PullRefused, error.to_string());
            }
        }
        None
    }
}

fn note_set_up(remedies: &mut RemedyContext, settings: &Settings, consumer: &BoundConsumer) {
    let dead_letter = settings.dead_letter.as_ref();
    remedies.is_in_directory = settings.location.is_in_directory();
    remedies.has_unlimited_deliveries = limit(consumer.info.config.max_deliver).is_none();
    remedies.removes_exhausted =
        dead_letter.is_some_and(|letters| letters.advisories.remove_exhausted);
    remedies.has_retry_limit = settings.delivery.retry.limit.is_some();
}

/// A daemon's next start finishes what the stream still has, but a backfill's work is not done then.
fn report_stop(ended: Ended, is_backfill: bool) -> Result<(), PipelineError> {
    let unfinished = ended.unfinished;
    if ended.drained || (ended.has_lost_nothing && !is_backfill) {
        info!(unfinished, "jetsink has stopped normally");
        return Ok(());
    }
    if unfinished == 0 {
        error!(
            unfinished,
            "delivery.shutdown_timeout has expired, and the server has not confirmed all acknowledgements or ended all pulls. No \
             unstored message is left in memory, but the server may redeliver stored messages"
        );
    } else {
        error!(
            unfinished,
            "jetsink exits before it has finished all messages: delivery.shutdown_timeout has expired. The lines above say what \
             happens to them"
        );
    }
    Err(PipelineError::ShutdownTimeout { unfinished })
}
