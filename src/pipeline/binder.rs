//! Connects to the server, binds the durable, and makes the ports by which the runner reaches it.
//!
//! A watcher (`consumer.mode = "watch"`) never pulls from its durable, which belongs to an
//! application. Its only messages are those that the server's advisories name.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use jetsink_config::Settings;
use jetsink_delivery::{BoxFuture, DeadLetterPublisher, Sink};
use jetsink_disposition::{Death, LeftBehind};
use jetsink_jetstream::api::limit;
use jetsink_jetstream::preflight::may_drop_large_redeliveries;
use jetsink_nats::{
    AdvisoryMemory, AdvisoryReader, AwaitedPublisher, BindPlan, BoundConsumer, Connection,
    ConsumerSettings, IsolatingSource, LetterEncryption, NatsAcker, NatsError, NatsPublisher,
    NoDeadLetters, Observer, OwnPulls, PullSettings, Quarantine, SharedPolls, StreamCreator,
    Watched, advisory_durable, bind,
};
use jetsink_runner::{Binding, Durable, max_pull_messages};
use jetsink_sinks_contract::DestinationCheck;
use jetsink_stages::Gate;
use jetsink_telemetry::{Health, Metrics};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

use super::changes::{RecordKeeper, check_letters_in_memory};
use super::comparison::Comparison;
use super::observer::ConnectionObserver;
use super::open_sink;
use super::preflight::{self, wanted_ack_pending};

/// How long the connection, and then the sink, can take to close. With the default of 25 s for
/// `delivery.shutdown_timeout` the stop stays below the 30 s that Kubernetes gives.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the dead-letter stream of these settings. The daemon supplies it, since provisioning
/// belongs to a higher layer. The error is a text for the operator.
pub(crate) type LetterStreamCreation =
    fn(Settings, Connection) -> BoxFuture<'static, Result<(), String>>;

/// A durable that has just been bound.
pub(super) struct NewBinding {
    pub(super) binding: Binding,
    pub(super) consumer: BoundConsumer,
    /// The bytes that one pull may ask for, unless the durable allows fewer.
    pub(super) pull_bytes: usize,
    /// The tasks that belong to the binding. Dropping the set ends them.
    pub(super) tasks: JoinSet<()>,
}

/// Makes the bindings of one pipeline, and keeps what each passes on to the next.
pub(super) struct Binder<'a> {
    settings: &'a Settings,
    gate: &'a Gate,
    sink: Arc<dyn Sink>,
    metrics: &'a Arc<Metrics>,
    health: &'a Health,
    /// Warns if stream, durable and sink contradict each other.
    comparison: Arc<Comparison>,
    connection: Option<Connection>,
    /// What the sink has just seen, for the first attempt to bind.
    destination: Mutex<Option<DestinationCheck>>,
    last_bound: Option<BoundConsumer>,
    /// Messages that end the NATS client, as far as they are known.
    quarantine: Arc<Quarantine>,
    /// What the reader of advisories remembers over all connections.
    advisories: Arc<AdvisoryMemory>,
    letter_encryption: Arc<LetterEncryption>,
    /// The count of this pipeline's open pulls, which tells them from those of other daemons.
    own_pulls: OwnPulls,
    shared_polls: SharedPolls,
    /// `None` for a watcher, whose durable is an application's.
    record: Option<Arc<RecordKeeper>>,
    letter_stream_creation: Option<LetterStreamCreation>,
}

impl<'a> Binder<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        gate: &'a Arc<Gate>,
        sink: Arc<dyn Sink>,
        metrics: &'a Arc<Metrics>,
        health: &'a Health,
        comparison: Arc<Comparison>,
        own_pulls: OwnPulls,
    ) -> Self {
        Self {
            settings,
            gate,
            sink,
            metrics,
            health,
            comparison,
            connection: None,
            destination: Mutex::default(),
            last_bound: None,
            quarantine: Arc::default(),
            advisories: Arc::default(),
            letter_encryption: Arc::new(LetterEncryption::new(Arc::<Gate>::clone(gate))),
            own_pulls,
            shared_polls: SharedPolls::default(),
            record: None,
            letter_stream_creation: None,
        }
    }

    pub(super) fn sharing(self, shared_polls: SharedPolls) -> Self {
        Self {
            shared_polls,
            ..self
        }
    }

    pub(super) fn recording(self, record: Arc<RecordKeeper>) -> Self {
        Self {
            record: (!self.settings.consumer.watches()).then_some(record),
            ..self
        }
    }

    pub(super) fn creating_letter_stream(self, creation: Option<LetterStreamCreation>) -> Self {
        Self {
            letter_stream_creation: creation,
            ..self
        }
    }

    /// Makes the first binding use this connection, if there is one.
    pub(super) fn connected(self, connection: Option<Connection>) -> Self {
        Self { connection, ..self }
    }

    /// Spares the first binding its own check of the destination, if there is one.
    pub(super) fn knowing_destination(self, check: Option<DestinationCheck>) -> Self {
        let destination = Mutex::new(check);
        Self {
            destination,
            ..self
        }
    }

    pub(super) const fn sink(&self) -> &Arc<dyn Sink> {
        &self.sink
    }

    pub(super) fn comparison(&self) -> Arc<Comparison> {
        Arc::clone(&self.comparison)
    }

    pub(super) fn quarantine(&self) -> &Quarantine {
        &self.quarantine
    }

    /// Whether the pipeline has ever used a binding.
    pub(super) const fn was_bound(&self) -> bool {
        self.last_bound.is_some()
    }

    /// The open connection, if the pipeline has ever used a binding.
    pub(super) fn connection_after_start(&self) -> Option<&Connection> {
        self.connection.as_ref().filter(|_| self.was_bound())
    }

    /// Notes that the pipeline uses this binding. The next one must be of the same stream.
    pub(super) fn note_bound(&mut self, consumer: BoundConsumer) {
        self.last_bound = Some(consumer);
    }

    /// Closes the connection, so that the next binding opens a new one.
    pub(super) async fn disconnect(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.close(CLOSE_TIMEOUT).await;
        }
    }

    /// Binds the durable, on the open connection if there is one.
    pub(super) async fn connect_and_bind(&mut self) -> Result<NewBinding, NatsError> {
        let connection = Box::pin(self.connect()).await?;
        let (bound, destination) = Box::pin(self.bind(&connection)).await?;
        let mut tasks = JoinSet::new();
        let (checked, publisher) = join(
            Box::pin(self.check_bound(&bound, destination)),
            Box::pin(self.publisher(&bound, &mut tasks)),
        )
        .await;
        checked?;
        if let Some(stream) = &bound.stream {
            connection
                .describe_stream(&*self.sink, stream, Some(&bound.info))
                .await;
        }
        if !self.settings.consumer.watches() {
            Box::pin(self.comparison.at_bind(&bound, &*self.sink)).await;
            tasks.spawn(
                self.comparison()
                    .follow_sink(Arc::clone(&self.sink), connection.clone()),
            );
        }
        let publisher = publisher?;
        if let Some(record) = &self.record {
            tasks.spawn(Box::pin(Arc::clone(record).keep_current(bound.clone())));
        }
        let delivery = &self.settings.delivery;
        let watches = self.settings.consumer.watches();
        let durable = if watches {
            watched_durable(&bound)
        } else {
            durable(&bound, !self.was_bound())
        };
        let pull_bytes = self.pull_bytes(&bound);
        let pulls = self.pull_settings(&durable, pull_bytes);
        // The channel takes the messages that the server gave up on from the advisory reader to the
        // source.
        let (to_runner, given_up) = mpsc::channel(if watches { Watched::QUEUE } else { 1 });
        let (source, watch) = if watches {
            Watched::open(&bound, given_up).await?
        } else {
            let mut source = Box::pin(IsolatingSource::open(&bound, pulls, given_up)).await?;
            if durable.can_risk_a_connection_at_start(delivery) {
                source.skip_first_search();
            }
            (Box::new(source) as _, Arc::new(bound.clone()) as _)
        };
        tasks.spawn(Box::pin(bound.clone().watch_quorum()));
        if let Some(dead_letter) = &self.settings.dead_letter {
            let may_create = self.settings.consumer.may_create();
            let state = Arc::clone(&self.advisories);
            let sink = Arc::clone(&self.sink);
            let advisories = AdvisoryReader::new(
                &bound,
                &dead_letter.advisories,
                may_create,
                to_runner,
                sink,
                state,
            );
            let advisories = advisories.for_watcher(watches);
            // Spawning copies a future several times, and a thread keeps the stack that it has used.
            tasks.spawn(Box::pin(advisories.run(delivery.watch_interval)));
        }
        let binding = Binding {
            source,
            publisher,
            acker: Arc::new(NatsAcker::new(&bound)),
            watch,
            durable,
        };
        Ok(NewBinding {
            binding,
            consumer: bound,
            pull_bytes,
            tasks,
        })
    }

    /// Records the pipeline, if it has stored its first message just before it ends.
    pub(super) async fn finish_record(&self) {
        if let Some((record, bound)) = self.record.as_ref().zip(self.last_bound.as_ref()) {
            let update = Box::pin(record.update_if_due(bound));
            let _left_to_next_run = timeout(CLOSE_TIMEOUT, update).await;
        }
    }

    async fn connect(&mut self) -> Result<Connection, NatsError> {
        if let Some(connection) = &self.connection {
            return Ok(connection.clone());
        }
        let connection =
            connect(self.settings, self.metrics, self.health, &self.shared_polls).await?;
        Ok(self.connection.insert(connection).clone())
    }

    /// Returns `delivery.batch_bytes`, raised to the largest message if the server needs that.
    fn pull_bytes(&self, bound: &BoundConsumer) -> usize {
        let batch_bytes = self.settings.delivery.batch_bytes;
        let connection = bound.connection();
        let is_pulled = !self.settings.consumer.watches();
        if is_pulled
            && may_drop_large_redeliveries(&connection.server_version(), bound.stream.as_deref())
        {
            batch_bytes.max(connection.largest_message())
        } else {
            batch_bytes
        }
    }

    fn pull_settings(&self, durable: &Durable, bytes: usize) -> PullSettings {
        let delivery = &self.settings.delivery;
        PullSettings {
            messages: max_pull_messages(delivery),
            bytes,
            bytes_give_way: true,
            expires: self.settings.consumer.expires,
            crash_limit: durable
                .max_deliver
                .map_or(delivery.crash_limit, |max_deliver| {
                    delivery.crash_limit.min(max_deliver.saturating_sub(1))
                }),
        }
    }

    /// Binds the durable. At the start, also returns what the sink has seen at its destination.
    async fn bind(
        &self,
        connection: &Connection,
    ) -> Result<(BoundConsumer, DestinationCheck), NatsError> {
        let is_start = !self.was_bound();
        let known = self.destination.lock().take();
        let destination = match known {
            Some(known) => known,
            None if is_start => open_sink::check_sink(self.settings).await,
            None => DestinationCheck::default(),
        };
        if is_start {
            Box::pin(preflight::check_before_binding(
                connection,
                self.settings,
                &destination.past,
            ))
            .await?;
        }
        let plan = BindPlan {
            last: self.last_bound.clone(),
            bound_before: self.last_bound.as_ref().map(BoundConsumer::stream_created),
            fed_by: destination.past.fed_by(),
            wanted_ack_pending: wanted_ack_pending(self.settings),
            quarantine: Arc::clone(&self.quarantine),
        };
        let consumer = Box::new(ConsumerSettings {
            record: self.record.as_ref().map(|record| record.encoded(is_start)),
            ..self.settings.consumer.clone()
        });
        let mut bound = Box::pin(bind(connection, &consumer, plan)).await?;
        bound.own_pulls = self.own_pulls.clone();
        for warning in &bound.warnings {
            warn!("{warning}");
        }
        Ok((bound, destination))
    }

    /// Checks that nothing keeps the pipeline from running.
    async fn check_bound(
        &self,
        bound: &BoundConsumer,
        destination: DestinationCheck,
    ) -> Result<(), NatsError> {
        let is_start = !self.was_bound();
        Box::pin(preflight::check_bound(
            bound.connection(),
            self.settings,
            self.gate,
            bound,
            is_start.then_some(destination),
            &self.comparison,
        ))
        .await?;
        if let Some(record) = self.record.as_ref().filter(|_| is_start) {
            let checked = record.check_first_binding(&bound.info);
            checked.map_err(|refusal| NatsError::Settings(refusal.on_one_line()))?;
        }
        Ok(())
    }

    async fn publisher(
        &self,
        bound: &BoundConsumer,
        tasks: &mut JoinSet<()>,
    ) -> Result<Arc<dyn DeadLetterPublisher>, NatsError> {
        // `jetsink run --to` can start before its dead-letter stream exists, and then awaits it.
        let awaited = self.settings.awaited_dead_letter.as_deref();
        let Some(settings) = self.settings.dead_letter.as_ref().or(awaited) else {
            return Ok(Arc::new(NoDeadLetters));
        };
        let publisher = NatsPublisher::new(bound, settings.clone(), self.sink.profile().name);
        let publisher = Arc::new(publisher.with_encryption(Arc::clone(&self.letter_encryption)));
        if self.settings.dead_letter.is_none() {
            let publisher = Arc::new(AwaitedPublisher::new(publisher, self.stream_creator(bound)));
            tasks.spawn(Box::pin(Arc::clone(&publisher).watch()));
            return Ok(publisher);
        }
        match publisher.look().await {
            // The dead-letter stream was usable when jetsink started, and broke later. So jetsink
            // stores good messages, keeps rejected ones waiting, and is not ready.
            Err(NatsError::Missing(detail) | NatsError::DeadLetterStream(detail))
                if self.was_bound() =>
            {
                warn!(
                    detail,
                    "the dead-letter stream cannot be used: rejected messages wait for it, all others are stored"
                );
            }
            checked => checked?,
        }
        let source = bound.stream.as_ref();
        if let Some(source) = source.filter(|_| publisher.is_in_memory() && !self.was_bound()) {
            let checked = check_letters_in_memory(self.settings, &source.config);
            checked.map_err(|refusal| NatsError::Settings(refusal.on_one_line()))?;
        }
        tasks.spawn(Box::pin(Arc::clone(&publisher).watch()));
        Ok(publisher)
    }

    fn stream_creator(&self, bound: &BoundConsumer) -> Option<StreamCreator> {
        let create = self.letter_stream_creation?;
        let mut settings = self.settings.clone();
        settings.dead_letter = settings.awaited_dead_letter.take().map(|awaited| *awaited);
        let connection = bound.connection().clone();
        Some(Box::new(move || {
            create(settings.clone(), connection.clone())
        }))
    }
}

/// Opens a connection that reports to the pipeline's metrics and health.
pub(super) async fn connect(
    settings: &Settings,
    metrics: &Arc<Metrics>,
    health: &Health,
    shared_polls: &SharedPolls,
) -> Result<Connection, NatsError> {
    let observer = observer(settings, metrics, health);
    let connection = Box::pin(Connection::open(&settings.connection, observer)).await?;
    Ok(connection.of_pipeline(health.activity(), shared_polls))
}

pub(super) fn observer(
    settings: &Settings,
    metrics: &Arc<Metrics>,
    health: &Health,
) -> Arc<dyn Observer> {
    let durable = advisory_durable(&settings.consumer.stream, &settings.consumer.durable);
    ConnectionObserver::shared(Arc::clone(metrics), health.clone(), durable)
}

/// What the runner has to know about the durable. `is_start`: the pipeline binds it for the first
/// time.
fn durable(bound: &BoundConsumer, is_start: bool) -> Durable {
    let info = &bound.info;
    let config = &info.config;
    Durable {
        incarnation: bound.incarnation(),
        ack_wait: Duration::from_nanos(config.shortest_wait()),
        longest_ack_wait: Duration::from_nanos(config.longest_wait()),
        is_pinned: !config.priority_groups.is_empty(),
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
        unsettled: usize::try_from(info.num_ack_pending).unwrap_or(usize::MAX),
        waiting_pulls: usize::try_from(info.num_waiting).unwrap_or(usize::MAX),
        // Only the unsettled deliveries of an earlier process. The source reports those of this
        // process's earlier connections.
        left_behind: (is_start && info.num_ack_pending > 0).then(|| LeftBehind {
            delivered: info.delivered.stream_seq,
            death: Death::OfProcess {
                redelivered: usize::try_from(info.num_redelivered).unwrap_or(usize::MAX),
            },
            longest_ack_wait: Duration::from_nanos(config.longest_wait()),
        }),
    }
}

/// The limits of an application's durable do not bind its watcher, which takes no deliveries.
fn watched_durable(bound: &BoundConsumer) -> Durable {
    Durable {
        incarnation: bound.incarnation(),
        ack_wait: Watched::ACK_WAIT,
        longest_ack_wait: Watched::ACK_WAIT,
        is_pinned: false,
        max_ack_pending: None,
        max_deliver: None,
        stream_makes_markers: false,
        stream_may_remove: false,
        settles_together: false,
        unsettled: 0,
        waiting_pulls: 0,
        left_behind: None,
    }
}
