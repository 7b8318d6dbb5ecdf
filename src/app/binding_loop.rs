//! Connects, binds the durable and runs the delivery loop until the binding ends; then begins again. The loop keeps its messages
//! in between.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use super::observer::AppObserver;
use super::preflight::{self, wanted_ack_pending};
use super::stream_watch::StreamWatch;
use super::{
    App, CLOSE, EXIT_CONFIG, EXIT_SOFTWARE, EXIT_UNAVAILABLE, EXIT_UNFINISHED, open_sink, signals,
};
use crate::clock::SystemClock;
use crate::delivery::{DeadLetterPublisher, Sink, SourceError};
use crate::disposition::{Backoff, Death, LeftBehind, Rng};
use crate::jetstream::limit;
use crate::nats::{
    AdvisoryReader, BindPlan, BoundConsumer, Connection, IsolatingSource, NatsAcker, NatsError,
    NatsPublisher, NoDeadLetters, OnGone, PullSettings, advisory_durable, bind, chain,
};
use crate::preflight::Past;
use crate::runner::{Binding, Durable, Ended, Ports, RunError, Runner};
use crate::sinks::DestinationCheck;
use crate::telemetry::NotReady;
use crate::watch::Watch;

/// After a binding that lasted this long, the delays start from the shortest again.
const HEALTHY: Duration = Duration::from_secs(60);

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

/// What the next binding takes over.
struct Last {
    sink: Arc<dyn Sink>,
    connection: Option<Connection>,
    bound: Option<BoundConsumer>,
}

impl Last {
    fn was_bound(&self) -> bool {
        self.bound.is_some()
    }

    async fn close(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.close(CLOSE).await;
        }
    }
}

impl App {
    /// Binds the durable again and again until jetsink is stopped, or until only a person can help. Meanwhile the loop stores the
    /// messages in memory.
    pub(super) async fn run_until_stopped(&self, sink: &Arc<dyn Sink>) -> ExitCode {
        let ports = Ports {
            gate: Arc::clone(&self.gate),
            sink: Arc::clone(sink),
            clock: Arc::new(SystemClock),
            spans: self.spans.clone(),
        };
        let telemetry = (Arc::clone(&self.metrics), self.health.clone());
        let seed = Rng::random().next_u64();
        let mut runner = Runner::new(ports, self.settings.delivery.clone(), telemetry, seed);
        runner.follow_dead_letter_sequences(self.dead_letter_sequences.clone());
        let mut last = Last {
            sink: Arc::clone(sink),
            connection: None,
            bound: None,
        };
        let code = self.binding_loop(&mut runner, &mut last).await;
        last.close().await;
        code
    }

    async fn binding_loop(&self, runner: &mut Runner, last: &mut Last) -> ExitCode {
        let backoff = Backoff {
            max: Duration::from_secs(10),
            ..Backoff::default()
        };
        let mut rng = Rng::random();
        let mut failures = 0u32;
        loop {
            let (began, isolated) = (Instant::now(), self.quarantine.isolated());
            // Waiting for a server or a durable counts as progress. Otherwise a liveness probe would restart jetsink.
            self.health.progress();
            let end = self.run_binding(runner, last).await;
            if let Some(code) = self.judge(&end, last.was_bound()) {
                if last.was_bound()
                    && !matches!(
                        end,
                        BindingEnd::Stopped(_) | BindingEnd::Ended(RunError::Bug(_))
                    )
                {
                    let _exits_anyway = runner
                        .stop("the durable is gone: jetsink stores the messages in memory, then exits")
                        .await;
                }
                return code;
            }
            if !end.keeps_connection() {
                last.close().await;
            }
            // If jetsink has found a malformed message that ended the client, that is progress. So the delays start from the
            // shortest again.
            let was_good = began.elapsed() >= HEALTHY || self.quarantine.isolated() > isolated;
            failures = if was_good {
                1
            } else {
                failures.saturating_add(1)
            };
            tokio::select! {
                () = sleep(backoff.delay(failures, &mut rng)) => {}
                // `run_binding` also checks for the stop, and stops in order.
                () = self.stop.cancelled() => {}
                error = runner.work_unbound() => {
                    let code = self.judge(&BindingEnd::Ended(error), last.was_bound());
                    return code.unwrap_or_else(|| ExitCode::from(EXIT_SOFTWARE));
                }
            }
        }
    }

    /// The exit code, if jetsink must end.
    fn judge(&self, end: &BindingEnd, was_bound: bool) -> Option<ExitCode> {
        match end {
            BindingEnd::Stopped(ended) if ended.drained => {
                info!(
                    unfinished = ended.unfinished,
                    "jetsink has stopped normally"
                );
                Some(ExitCode::SUCCESS)
            }
            BindingEnd::Stopped(ended) if ended.unfinished == 0 => {
                error!(
                    unfinished = ended.unfinished,
                    "delivery.shutdown_timeout is over, and the server has not confirmed all acknowledgements or ended all pulls. jetsink \
                     has no message that it has not stored. The server can deliver stored messages again"
                );
                Some(ExitCode::from(EXIT_UNFINISHED))
            }
            BindingEnd::Stopped(ended) => {
                error!(
                    unfinished = ended.unfinished,
                    "jetsink exits before it has finished all messages: delivery.shutdown_timeout is over. The lines above say what happens to them"
                );
                Some(ExitCode::from(EXIT_UNFINISHED))
            }
            BindingEnd::Ended(RunError::Bug(detail)) => {
                error!(
                    detail,
                    "internal error: jetsink exits; the server delivers its unfinished messages again, if their stream still has them"
                );
                Some(ExitCode::from(EXIT_SOFTWARE))
            }
            BindingEnd::Ended(RunError::Ended(error)) => self.judge_ended(error),
            BindingEnd::NotBound(error) => self.judge_not_bound(error, was_bound),
        }
    }

    fn judge_ended(&self, error: &SourceError) -> Option<ExitCode> {
        match error {
            SourceError::Gone { .. } => {
                let then = match self.settings.consumer.on_gone {
                    OnGone::Wait => "waits until stream and durable exist again",
                    OnGone::Exit => "exits",
                };
                error!(
                    error = format!("{error}{}", self.last_position()),
                    "jetsink stops pulling, writes the messages that it already has to the sink, and then {then} (consumer.on_gone)"
                );
                self.health.not_ready(
                    NotReady::ConsumerGone,
                    format!("{error}{}", self.last_position()),
                );
                return self.exit_if_gone();
            }
            SourceError::Disconnected { .. } => {
                error!(%error, "jetsink connects again with a new client; nothing is lost");
                self.health
                    .not_ready(NotReady::Disconnected, error.to_string());
                // A new connection clears `Disconnected`. This reason stays until the durable is bound too.
                self.health
                    .not_ready(NotReady::ConsumerUnbound, error.to_string());
            }
            SourceError::Changed { .. } | SourceError::Again { .. } => {
                warn!(%error, "jetsink stops pulling and checks the durable again; `error` says why. If the durable is usable, jetsink pulls again");
                self.health
                    .not_ready(NotReady::ConsumerUnbound, error.to_string());
            }
            SourceError::Refused { .. } => {
                error!(%error, "the server refuses the pulls: jetsink checks the durable and tries again");
                self.health
                    .not_ready(NotReady::PullRefused, error.to_string());
            }
        }
        None
    }

    fn judge_not_bound(&self, error: &NatsError, was_bound: bool) -> Option<ExitCode> {
        let text = chain(error);
        let exit = match (error, was_bound) {
            (NatsError::Missing(_), true) => self.exit_if_gone(),
            (NatsError::Missing(_), false) => Some(ExitCode::from(EXIT_UNAVAILABLE)),
            _ => (error.is_configuration() && !was_bound).then(|| ExitCode::from(EXIT_CONFIG)),
        };
        let then = if exit.is_some() {
            "exits"
        } else {
            "tries again"
        };
        error!(error = text, "jetsink cannot use the durable, and {then}");
        match error {
            NatsError::Missing(_) => {
                self.health.not_ready(
                    NotReady::ConsumerGone,
                    format!("{text}{}", self.last_position()),
                );
            }
            NatsError::Connect(_) => self.health.not_ready(NotReady::Disconnected, text),
            NatsError::Secret(_)
            | NatsError::Settings(_)
            | NatsError::Api(_)
            | NatsError::Drift { .. }
            | NatsError::Changed(_)
            | NatsError::Malformed { .. }
            | NatsError::DeadLetterStream(_) => {
                self.health.not_ready(NotReady::ConsumerUnbound, text)
            }
        }
        exit
    }

    /// The position of a durable that is gone: a new one can go on from there.
    fn last_position(&self) -> String {
        match self.metrics.consumer_ack_floor.value() {
            0 => String::new(),
            settled => format!("; all messages up to stream sequence {settled} were settled"),
        }
    }

    fn exit_if_gone(&self) -> Option<ExitCode> {
        (self.settings.consumer.on_gone == OnGone::Exit).then(|| ExitCode::from(EXIT_UNAVAILABLE))
    }

    /// Connects, binds the durable and runs the loop until the binding ends.
    async fn run_binding(&self, runner: &mut Runner, last: &mut Last) -> BindingEnd {
        let is_start = !last.was_bound();
        let bound = tokio::select! {
            biased;
            () = self.stop.cancelled() => None,
            error = runner.work_unbound() => return BindingEnd::Ended(error),
            bound = Box::pin(self.connect_and_bind(last)) => Some(bound),
        };
        let (binding, bound, mut beside) = match bound {
            Some(Ok(bound)) => bound,
            Some(Err(error)) => return BindingEnd::NotBound(error),
            None => {
                return runner
                    .stop("jetsink is stopping: it first finishes the messages in memory")
                    .await
                    .map_or_else(BindingEnd::Ended, BindingEnd::Stopped);
            }
        };
        let mut watch = StreamWatch {
            bound: bound.clone(),
            every: self.settings.delivery.watch_interval,
            metrics: Arc::clone(&self.metrics),
            health: self.health.clone(),
            watch: Watch::default(),
            began: Instant::now(),
        };
        if is_start {
            watch.look_at_the_start(&*last.sink).await;
        }
        // These reasons belong to the last binding. Reasons about the sink and acknowledgements belong to the loop and stay.
        for reason in [
            NotReady::Starting,
            NotReady::Disconnected,
            NotReady::ConsumerUnbound,
            NotReady::ConsumerGone,
            NotReady::NoQuorum,
            NotReady::PullRefused,
            NotReady::DeadLetterUnavailable,
            NotReady::DeadLetterNotConfigured,
            NotReady::NoProgress,
        ] {
            self.health.clear(reason);
        }
        info!(
            stream = self.settings.consumer.stream,
            durable = self.settings.consumer.durable,
            server_version = bound.connection().server_version(),
            created = bound.created_now,
            "jetsink has bound the durable and pulls messages"
        );
        drop(signals::tell_service_manager(vec![
            sd_notify::NotifyState::Ready,
        ]));
        beside.spawn(watch.run());
        last.bound = Some(bound);
        runner.bind(binding);
        runner
            .run(&self.stop)
            .await
            .map_or_else(BindingEnd::Ended, BindingEnd::Stopped)
    }

    /// Connects and binds the durable. Dropping the set ends the tasks that belong to the binding.
    async fn connect_and_bind(
        &self,
        last: &mut Last,
    ) -> Result<(Binding, BoundConsumer, JoinSet<()>), NatsError> {
        let connection = match &last.connection {
            Some(connection) => connection.clone(),
            None => {
                let consumer = &self.settings.consumer;
                let durable = advisory_durable(&consumer.stream, &consumer.durable);
                let observer =
                    AppObserver::shared(Arc::clone(&self.metrics), self.health.clone(), durable);
                let connection = Connection::open(&self.settings.connection, observer).await?;
                last.connection.insert(connection).clone()
            }
        };
        let bound = Box::pin(self.bind(&connection, last)).await?;
        if let Some(stream) = &bound.stream {
            connection
                .describe_stream(&*last.sink, stream, Some(&bound.info))
                .await;
        }
        let mut beside = JoinSet::new();
        let publisher = self.publisher(&bound, last, &mut beside).await?;
        let delivery = &self.settings.delivery;
        let durable = durable(&bound, !last.was_bound());
        let pulls = PullSettings {
            messages: (delivery
                .batch_size
                .saturating_mul(delivery.max_in_flight_batches)
                / 2)
            .max(1),
            bytes: delivery.batch_bytes,
            bytes_give_way: self.settings.defaulted.batch_bytes,
            expires: self.settings.consumer.expires,
            crash_limit: durable.max_deliver.map_or(delivery.crash_limit, |most| {
                delivery.crash_limit.min(most.saturating_sub(1))
            }),
        };
        // The channel holds one message that the server gave up on.
        let (to_loop, given_up) = mpsc::channel(1);
        let source = IsolatingSource::open(&bound, pulls, given_up).await?;
        beside.spawn(bound.clone().watch_quorum());
        if let Some(dead_letter) = &self.settings.dead_letter {
            let (may_create, memory) = (
                self.settings.consumer.may_create(),
                Arc::clone(&self.advisories),
            );
            let sink = Arc::clone(&last.sink);
            let advisories = AdvisoryReader::new(
                &bound,
                &dead_letter.advisories,
                may_create,
                to_loop,
                sink,
                memory,
            );
            beside.spawn(advisories.run(delivery.watch_interval));
        }
        let binding = Binding {
            source: Box::new(source),
            publisher,
            acker: Arc::new(NatsAcker::new(&bound)),
            watch: Arc::new(bound.clone()),
            durable,
        };
        Ok((binding, bound, beside))
    }

    /// Binds the durable, and checks that nothing keeps the daemon from running.
    async fn bind(&self, connection: &Connection, last: &Last) -> Result<BoundConsumer, NatsError> {
        let is_start = !last.was_bound();
        let destination = if is_start {
            open_sink::check_destination(&self.settings).await
        } else {
            DestinationCheck::default()
        };
        let fed_by = match &destination.past {
            Past::FedBy { stream_created } => Some(*stream_created),
            Past::New { .. } | Past::Unknown => None,
        };
        if is_start {
            Box::pin(preflight::look_before(
                connection,
                &self.settings,
                &destination.past,
            ))
            .await?;
        }
        let plan = BindPlan {
            last: last.bound.clone(),
            bound_before: last.bound.as_ref().map(BoundConsumer::stream_created),
            fed_by,
            wanted_ack_pending: wanted_ack_pending(&self.settings.delivery),
            quarantine: Arc::clone(&self.quarantine),
        };
        let bound = bind(connection, &self.settings.consumer, plan).await?;
        for warning in &bound.warnings {
            warn!("{warning}");
        }
        preflight::look(
            connection,
            &self.settings,
            &bound,
            is_start.then_some(destination),
        )
        .await?;
        Ok(bound)
    }

    async fn publisher(
        &self,
        bound: &BoundConsumer,
        last: &Last,
        beside: &mut JoinSet<()>,
    ) -> Result<Arc<dyn DeadLetterPublisher>, NatsError> {
        let Some(settings) = &self.settings.dead_letter else {
            return Ok(Arc::new(NoDeadLetters));
        };
        let publisher = Arc::new(NatsPublisher::new(
            bound,
            settings.clone(),
            last.sink.name(),
        ));
        match publisher.look().await {
            // The dead-letter stream was usable when jetsink started, and broke later. So jetsink stores good messages, keeps rejected
            // ones waiting, and is not ready.
            Err(NatsError::Missing(detail) | NatsError::DeadLetterStream(detail))
                if last.was_bound() =>
            {
                warn!(
                    detail,
                    "the dead-letter stream cannot be used: rejected messages wait for it, all others are stored"
                );
            }
            looked => looked?,
        }
        beside.spawn(Arc::clone(&publisher).watch());
        Ok(publisher)
    }
}

/// What the loop has to know about the durable. `is_start`: this process binds it for the first time.
fn durable(bound: &BoundConsumer, is_start: bool) -> Durable {
    let (info, config) = (&bound.info, &bound.info.config);
    Durable {
        incarnation: bound.incarnation(),
        ack_wait: Duration::from_nanos(config.shortest_wait()),
        max_ack_pending: limit(config.max_ack_pending)
            .and_then(|limit| usize::try_from(limit).ok()),
        max_deliver: limit(config.max_deliver),
        stream_makes_markers: bound
            .stream
            .as_ref()
            .is_some_and(|stream| stream.config.makes_markers()),
        // Without permission to read the stream jetsink assumes that the stream has limits.
        stream_may_remove: bound
            .stream
            .as_ref()
            .is_none_or(|stream| stream.config.removes_unsettled()),
        settles_together: config.settles_together(),
        // Only what an earlier process left. The source knows what a client of this process left.
        left_behind: (is_start && info.num_ack_pending > 0).then(|| LeftBehind {
            delivered: info.delivered.stream_seq,
            death: Death::OfProcess {
                redelivered: usize::try_from(info.num_redelivered).unwrap_or(usize::MAX),
            },
            longest_ack_wait: Duration::from_nanos(config.longest_wait()),
        }),
    }
}
