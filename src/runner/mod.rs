//! The loop: permits → pull → batch → settle.
//!
//! One task owns the flow. It pulls as many messages as the permits allow, puts each arrival into the in-hand map,
//! forms batches, and takes back the records that a round did not finish. Rounds, probes and requests to the server
//! run as tasks of the runner, so dropping the runner ends them all.
//!
//! The loop lives as long as the process. When a connection or a durable ends, the messages in memory stay there and are written;
//! the next binding settles them (`binding.rs`).

mod abandon;
mod ack_floor;
mod admit;
mod attempts;
mod binding;
mod blame;
mod breaker;
mod core;
mod drain;
mod experiment;
mod flow;
mod give_back;
mod hold;
mod in_hand;
mod lanes;
mod lease;
mod notices;
mod ownership;
mod parking;
mod publish_queue;
mod pulling;
mod refusals;
mod round;
mod settings;
mod settle;
mod standstill;
mod suspicion;
mod waiting;
mod writes;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

pub use binding::{Binding, Durable};
pub use settings::{
    AckConfirmation, BreakerSettings, DeliverySettings, Order, RejectionSettings,
    TemporaryFailureAction,
};

use self::attempts::Cause;
use self::binding::{Bound, Unbound};
use self::breaker::BreakerHold;
use self::core::Core;
use self::experiment::Experiment;
use self::hold::Hold;
use self::lanes::Lanes;
use self::pulling::is_outside;
use self::round::{RoundOutcome, Tried, Work};
use self::standstill::{Position, Standstill};
use self::suspicion::Suspicion;
use self::waiting::WaitReport;
use crate::clock::Clock;
use crate::delivery::{ConsumerFacts, Gate, Received, Sink, Source, SourceError};
use crate::disposition::Fault;
use crate::telemetry::{Health, Metrics, NotReady, Pause, Spans};

/// What the loop uses for its whole life. [`Binding`] has the rest.
#[derive(Clone)]
pub struct Ports {
    /// The checks before the sink.
    pub gate: Arc<dyn Gate>,
    /// The destination.
    pub sink: Arc<dyn Sink>,
    /// Wall clock.
    pub clock: Arc<dyn Clock>,
    /// `None` without a collector of traces.
    pub spans: Option<Spans>,
}

impl std::fmt::Debug for Ports {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Ports")
            .field("sink", &self.sink.name())
            .finish_non_exhaustive()
    }
}

/// How an orderly stop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// Every message in memory was stored or given back in time.
    pub drained: bool,
    /// Messages that are neither stored nor given back.
    pub unfinished: usize,
}

/// Why a binding ended. The messages in memory stay there.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RunError {
    /// The source has ended. This is never [`SourceError::Again`].
    #[error(transparent)]
    Ended(#[from] SourceError),
    /// An invariant is broken: a mistake in this program.
    #[error("internal error: {0}")]
    Bug(String),
}

/// The loop.
#[derive(Debug)]
pub struct Runner {
    source: Box<dyn Source>,
    core: Arc<Core>,
    lanes: Lanes,
    /// Records that failed and wait for their next try.
    retries: Vec<Tried>,
    experiment: Experiment,
    wait_report: WaitReport,
    /// `delivery.dead_letter_sequences`, as of the last reload.
    abandoned: watch::Receiver<Vec<u64>>,
    /// The stop has no time to send all messages in memory.
    is_cut_short: bool,
    /// Messages that were delivered so often that each is written alone.
    suspects: VecDeque<Received>,
    /// Messages for which the sink did not say in time whether it has them.
    unanswered: Vec<Received>,
    /// The ack wait of the bound durable, or of the last one.
    ack_wait: Duration,
    /// Why the current binding will end. It ends when its open pulls have ended.
    ending: Option<RunError>,
    /// Whether the stream of the bound durable, or of the last one, makes deletion markers.
    stream_makes_markers: bool,
    suspicion: Suspicion,
    permits: usize,
    /// Why the loop did not pull when this was last checked.
    pause: Option<Pause>,
    /// When that was.
    looked_at: Instant,
    /// Why the loop was not ready at that check.
    not_ready: Vec<(NotReady, Arc<str>)>,
    /// Why the orderly stop has begun.
    stopping: Option<Arc<str>>,
    hold: Option<Hold>,
    /// When to ask the server whether other daemons pull, so that they can get the messages that wait here; `None` while
    /// the server is asked.
    next_release: Option<Instant>,
    /// The last error of a sink that is down. It stays until a write shows that the sink works.
    sink_down: Option<Arc<str>>,
    /// Set while the breaker is open.
    breaker_hold: Option<BreakerHold>,
    /// Holds in a row without a committed record between them.
    holds_without_commit: u32,
    /// Work on messages in memory. An orderly stop waits for these tasks.
    tasks: JoinSet<TaskResult>,
    /// Probes and requests to the server. An orderly stop does not wait for them.
    questions: JoinSet<TaskResult>,
    /// Rounds that are running.
    running: usize,
    /// Those of them that retry waiting messages.
    retry_rounds: usize,
    background_tasks: JoinSet<()>,
    next_watch: Option<Instant>,
    standstill: Standstill,
}

/// The result of a task that the loop started.
#[derive(Debug)]
enum TaskResult {
    Round(RoundOutcome),
    /// The probe of a hold.
    Probed(Result<(), Fault>),
    /// A probe after writes that failed with an unclear error.
    ProbedOutage(Result<(), Fault>),
    /// The consumer info of the durable. `for_release`: a hold asked for it, to see whether other daemons pull.
    Facts {
        facts: Result<ConsumerFacts, SourceError>,
        for_release: bool,
        bound: Arc<Bound>,
    },
    /// Settlements that belong to no round were sent.
    Sent,
    /// Messages were given back to the server, except these.
    Kept(Vec<Work>),
    /// A message was settled unread. `Err`: the sink did not answer whether it has the message.
    Unread(Result<(), Box<Received>>),
}

impl Runner {
    /// A loop that waits for its first binding. `seed` is for jitter.
    #[must_use]
    pub fn new(
        ports: Ports,
        settings: DeliverySettings,
        telemetry: (Arc<Metrics>, Health),
        seed: u64,
    ) -> Self {
        let now = Instant::now();
        let lanes = Lanes::new(&settings, ports.sink.limits());
        // A write, its retry after the longest delay, and the time until the next check.
        let longest_round =
            2 * (settings.write_timeout + settings.retry.max) + settings.watch_interval;
        let suspicion = Suspicion::new(0, settings.crash_limit);
        let abandoned = watch::channel(settings.dead_letter_sequences.clone()).1;
        Self {
            source: Box::new(Unbound),
            core: Arc::new(Core::new(ports, settings, telemetry, seed)),
            lanes,
            retries: Vec::new(),
            experiment: Experiment::new(now),
            wait_report: WaitReport::new(now),
            abandoned,
            is_cut_short: false,
            suspects: VecDeque::new(),
            unanswered: Vec::new(),
            ack_wait: Duration::ZERO,
            ending: None,
            stream_makes_markers: false,
            suspicion,
            permits: 0,
            not_ready: Vec::new(),
            pause: None,
            looked_at: Instant::now(),
            stopping: None,
            hold: None,
            next_release: None,
            sink_down: None,
            breaker_hold: None,
            holds_without_commit: 0,
            tasks: JoinSet::new(),
            questions: JoinSet::new(),
            running: 0,
            retry_rounds: 0,
            background_tasks: JoinSet::new(),
            next_watch: None,
            standstill: Standstill::new(longest_round, now),
        }
    }

    /// Moves the messages of the bound durable until `stop`, then stops in order.
    ///
    /// # Errors
    /// See [`RunError`]. Call [`work_unbound`](Self::work_unbound) until there is a new binding for [`bind`](Self::bind).
    pub async fn run(&mut self, stop: &CancellationToken) -> Result<Ended, RunError> {
        loop {
            self.dispatch();
            tokio::select! {
                biased;
                () = stop.cancelled() => return self.stop("jetsink is stopping: it first finishes the messages in memory").await,
                step = self.step() => step?,
            }
        }
    }

    /// Waits for the next event and handles it. Cancel-safe: its only await point is the select.
    async fn step(&mut self) -> Result<(), RunError> {
        let budget = self.look_around();
        let wake = self.next_wake();
        self.source
            .stay_pinned(self.is_routine_probe() || (self.hold.is_none() && !self.is_narrowed()));
        let taken = tokio::select! {
            biased;
            Some(result) = self.tasks.join_next() => self.take_task_result(result),
            Some(result) = self.questions.join_next() => self.take_task_result(result),
            Some(ended) = self.background_tasks.join_next() => Err(bug(ended)),
            () = self.core.changed.notified() => Ok(()),
            pulled = self.source.pull(budget) => self.take_pulled(pulled),
            () = sleep_until(wake) => Ok(()),
        };
        match taken {
            // The durable still exists. So the open pulls end first, and their messages need no second delivery.
            Err(
                error @ RunError::Ended(SourceError::Changed { .. } | SourceError::Refused { .. }),
            ) => {
                self.ending.get_or_insert(error);
            }
            Err(error) => {
                self.unbind();
                return Err(error);
            }
            Ok(()) => {}
        }
        if self.source.open_pulls() == 0
            && let Some(error) = self.ending.take()
        {
            self.unbind();
            return Err(error);
        }
        self.tick();
        Ok(())
    }

    fn take_pulled(&mut self, pulled: Result<Vec<Received>, SourceError>) -> Result<(), RunError> {
        match pulled {
            Ok(received) => self.take_received(received),
            Err(SourceError::Again { detail }) => {
                debug!(detail, "the pull failed; jetsink pulls again soon");
                self.suspicion.restart();
                if let Some(left) = self.source.take_left_behind() {
                    self.suspicion.left_behind(left, Instant::now());
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn take_received(&mut self, received: Vec<Received>) {
        let now = Instant::now();
        // Messages that were read from the stream have no consumer sequence. They are not deliveries, so they do not
        // count.
        let counts = received
            .iter()
            .filter(|delivery| delivery.envelope().consumer_sequence > 0);
        let counts = counts.map(|delivery| delivery.envelope().delivery_count);
        self.suspicion
            .arrived(counts.clone().max().unwrap_or(0), now);
        self.core
            .metrics
            .messages_received
            .add(counts.clone().count());
        self.core
            .metrics
            .redeliveries_received
            .add(counts.filter(|count| *count > 1).count());
        if !received.is_empty() {
            self.standstill.moved(now);
        }
        let mut markers = Vec::new();
        for delivery in received {
            match delivery.into_marker(self.stream_makes_markers) {
                Ok(marker) => markers.push(marker.acknowledge()),
                Err(delivery) => self.take_in(*delivery, now),
            }
        }
        if !markers.is_empty() {
            info!(
                count = markers.len(),
                "jetsink acknowledges markers that the server has stored for deleted or expired messages, and does not write them to the sink"
            );
            self.core.metrics.markers_acknowledged.add(markers.len());
            let core = Arc::clone(&self.core);
            self.tasks.spawn(async move {
                settle::settle(&core, markers, core.confirm()).await;
                TaskResult::Sent
            });
        }
    }

    fn take_task_result(&mut self, result: Result<TaskResult, JoinError>) -> Result<(), RunError> {
        match result.map_err(|error| RunError::Bug(error.to_string()))? {
            TaskResult::Round(outcome) => self.take_round(outcome),
            TaskResult::Probed(probed) => self.take_probe(probed),
            TaskResult::ProbedOutage(probed) => self.take_outage_probe(probed),
            // The state can belong to an earlier binding of the durable. Then jetsink ignores it.
            TaskResult::Facts {
                facts,
                for_release,
                bound,
            } => {
                if self
                    .core
                    .bound()
                    .is_some_and(|present| Arc::ptr_eq(&present, &bound))
                {
                    self.take_facts(facts, for_release, &bound)?;
                }
            }
            TaskResult::Kept(work) => self.keep(work),
            TaskResult::Sent | TaskResult::Unread(Ok(())) => {}
            TaskResult::Unread(Err(received)) => {
                self.unanswered.push(*received);
                self.begin_hold("the sink does not answer whether it has a message");
            }
        }
        Ok(())
    }

    fn take_round(&mut self, outcome: RoundOutcome) {
        self.running = self.running.saturating_sub(1);
        self.standstill.moved(Instant::now());
        if outcome.committed {
            self.holds_without_commit = 0;
        }
        self.is_cut_short |= outcome.is_cut_short;
        self.note_round(&outcome);
        if !outcome.unacknowledged.is_empty() {
            let core = Arc::clone(&self.core);
            self.tasks.spawn(async move {
                settle::acknowledge(&core, outcome.unacknowledged).await;
                TaskResult::Sent
            });
        }
        self.keep(outcome.retries);
        self.end_trial();
        match outcome.hold {
            Some(detail) => self.begin_hold(&detail),
            // If writes still fail, readiness now has their error.
            None if outcome.committed || outcome.failed || !self.has_failed_before() => {
                self.end_sink_down()
            }
            None => {}
        }
    }

    /// Whether a record in memory failed at the sink and can fail again.
    fn has_failed_before(&self) -> bool {
        let has_failed = |tried: &Tried| {
            tried
                .history
                .cause()
                .is_some_and(|cause| cause != Cause::PartitionDown)
        };
        self.running > 0
            || self
                .retries
                .iter()
                .chain(self.lanes.tried())
                .any(has_failed)
    }

    fn take_facts(
        &mut self,
        facts: Result<ConsumerFacts, SourceError>,
        for_release: bool,
        bound: &Bound,
    ) -> Result<(), RunError> {
        let now = Instant::now();
        if for_release {
            self.release_if_others_pull(facts.as_ref().ok());
        } else {
            self.next_watch = Some(now + self.core.settings.watch_interval);
        }
        match facts {
            Ok(facts) if facts.incarnation != bound.durable.incarnation => {
                let detail = "the durable was replaced, or restored from a copy".into();
                return Err(SourceError::Gone { detail }.into());
            }
            Ok(facts) => {
                let metrics = &self.core.metrics;
                metrics.consumer_pending.set(facts.pending);
                metrics.consumer_ack_pending.set(facts.ack_pending);
                metrics.consumer_redelivered.set(facts.redelivered);
                metrics.consumer_ack_floor.set(facts.ack_floor);
                self.suspicion.settled_up_to(facts.ack_floor);
                self.core.ack_floor.send_replace(facts.ack_floor);
                self.make_room_for_trial(facts);
                let at = Position {
                    in_hand: self.core.in_hand.usage().batches.messages,
                    waits: self.is_held()
                        || self.breaker_hold.is_some()
                        || self.waits_for_dead_letter()
                        || self.waits_for_destination(),
                    open_pulls: self.source.open_pulls(),
                };
                self.standstill.look(facts, at, now);
                let next = self
                    .standstill
                    .next_look(self.core.settings.watch_interval, at.in_hand);
                self.next_watch = self.next_watch.map(|_| now + next);
            }
            Err(error @ (SourceError::Gone { .. } | SourceError::Changed { .. })) => {
                return Err(error.into());
            }
            Err(error) => {
                warn!(%error, "jetsink cannot read the state of the durable; it still stores messages, and asks again later");
            }
        }
        Ok(())
    }

    /// Whether a message without its dead letter holds the acknowledgements of those after it.
    fn waits_for_dead_letter(&self) -> bool {
        self.core.settles_together() && self.core.in_hand.usage().parked.messages > 0
    }

    /// Whether the loop is slow because of the destination, and not stuck: a long write makes progress, or the next try is not
    /// due yet.
    fn waits_for_destination(&self) -> bool {
        let pacer = &self.core.pacer;
        if self.running == 0 {
            return !self.retries.is_empty() || self.lanes.is_blocked();
        }
        pacer.paused_until().is_some()
            || pacer.last_progress().elapsed() < self.core.settings.write_timeout
    }

    /// Whether pulling has stopped for a reason outside of the loop.
    fn is_held(&self) -> bool {
        self.pause.is_some_and(is_outside)
    }

    /// Runs after each event: updates health and metrics, and starts what is due.
    fn tick(&mut self) {
        #[cfg(feature = "testing")]
        crate::failpoint::hit("runner.tick");
        self.core.health.progress();
        let usage = self.core.in_hand.usage();
        let metrics = &self.core.metrics;
        metrics
            .in_hand_messages
            .set(usage.batches.messages + usage.parked.messages);
        metrics
            .in_hand_bytes
            .set(usage.batches.bytes + usage.parked.bytes);
        metrics.parked_messages.set(usage.parked.messages);
        metrics.parked_bytes.set(usage.parked.bytes);
        metrics.suspicion_pull_cap.set(self.suspicion.cap());
        metrics
            .hold_active
            .set(i64::from(self.hold.is_some() && !self.is_routine_probe()));
        self.report_waiting();
        self.keep_breaker();
        if !self.is_held() || self.is_routine_probe() {
            self.core
                .writes
                .look(self.core.pacer.last_progress(), Instant::now());
        }
        self.core.notices.log_suppressed();
        self.ask_what_is_due();
    }
}

fn bug(ended: Result<(), JoinError>) -> RunError {
    RunError::Bug(ended.map_or_else(
        |error| error.to_string(),
        |()| "a background task ended".into(),
    ))
}
