//! A whole world on a paused clock: the model of the server, warehouses, and daemons that run the real runner under a
//! supervisor that starts them again.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use jetsink_base::activity::{QUIET_POLL_INTERVAL, QuietPace};
use jetsink_delivery::{BacklogStrategy, ConsumerFacts, Effect, Gate, Guarantee, Judgement};
use jetsink_diagnostics::NotReady;
use jetsink_disposition::{Death, LeftBehind};
use jetsink_doubles::builders::HeaderGate;
use jetsink_doubles::{Journal, ScriptedSink, Step, Warehouse};
use jetsink_message::envelope::{Headers, Identity};
use jetsink_message::record::{Content, Record};
use jetsink_runner::{Binding, DeliverySettings, Durable, Ended, Ports, RunError, Runner};
use jetsink_telemetry::{Health, Metrics};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::invariants::{self, Expectations, Violation};
use crate::model_stream::{DurableConfig, ModelConnection, ModelServer, StreamConfig};
use crate::process::Process;
use crate::simulated_http::{Endpoint, Gateway, SimulatedHttp};

/// The settings of a world.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) stream: StreamConfig,
    pub(crate) durable: DurableConfig,
    pub(crate) delivery: DeliverySettings,
    pub(crate) guarantee: Guarantee,
    pub(crate) expires: Duration,
    pub(crate) seed: u64,
    /// Daemons that share the durable.
    pub(crate) daemons: usize,
    /// Each daemon writes into a warehouse of its own.
    pub(crate) own_warehouses: bool,
    /// The daemons slow their timers down after two idle minutes.
    pub(crate) allows_quiet: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            stream: StreamConfig::default(),
            durable: DurableConfig::default(),
            delivery: DeliverySettings::default(),
            guarantee: Guarantee::EffectivelyOnce,
            expires: Duration::from_secs(5),
            seed: 1,
            daemons: 1,
            own_warehouses: false,
            allows_quiet: false,
        }
    }
}

/// What the transform of a daemon does with a message that is not bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
    Keep,
    Skip,
    /// Replaces the body by one of [`GROWN_BYTES`].
    Grow,
}

pub(crate) const GROWN_BYTES: usize = 4096;
const SKIP_HEADER: &str = "Test-Skip";
const GROW_HEADER: &str = "Test-Grow";

/// The stages of a daemon: they reject, skip or change messages that are marked so, and crash the
/// daemon on poisoned ones.
struct DeadlyGate {
    poison: HashSet<u64>,
    process: Process,
}

impl Gate for DeadlyGate {
    fn check_record(&self, record: &Record) -> Judgement {
        if self.poison.contains(&record.stream_sequence) {
            self.process.crash();
        }
        let mut judgement = HeaderGate.check_record(record);
        if record.headers.get(SKIP_HEADER).is_some() {
            judgement.effect = Effect::Skipped;
        } else if record.headers.get(GROW_HEADER).is_some() {
            let content = Content {
                payload: Some(Bytes::from_static(&[b'1'; GROWN_BYTES])),
                ..Content::default()
            };
            judgement.effect = Effect::Changed(Box::new(content));
        }
        judgement
    }
}

/// A daemon that runs.
pub(crate) struct Daemon {
    pub(crate) connection: ModelConnection,
    pub(crate) health: Health,
    pub(crate) metrics: Arc<Metrics>,
    sink: Arc<ScriptedSink>,
    died: Arc<AtomicBool>,
    stop: CancellationToken,
    task: JoinHandle<Result<Ended, RunError>>,
}

impl Daemon {
    pub(crate) fn number(&self) -> u32 {
        self.connection.id().0
    }

    /// Kills the daemon, as SIGKILL does. Nothing that it does has an effect any more.
    fn kill(&self) {
        self.connection.kill();
        self.sink.kill();
        self.task.abort();
    }
}

/// The part of a daemon's process around the loop: it binds the durable again when a binding ends.
struct Life {
    setup: Setup,
    server: ModelServer,
    connection: ModelConnection,
    stop: CancellationToken,
}

impl Life {
    async fn run(self, mut runner: Runner) -> Result<Ended, RunError> {
        loop {
            let error = match runner.run(&self.stop).await {
                Err(error @ RunError::Bug(_)) => return Err(error),
                Err(error) => error,
                Ok(ended) => return Ok(ended),
            };
            let number = self.connection.id().0;
            self.server
                .journal()
                .note(format!("daemon {number} binds anew: {error}"));
            let facts = tokio::select! {
                biased;
                () = self.stop.cancelled() => return runner.stop("jetsink is stopping: it first finishes the messages in memory").await,
                error = runner.work_unbound() => return Err(error),
                facts = self.next_facts() => facts,
            };
            self.connection.renew();
            let binding = binding(&self.setup, &self.connection, facts, None);
            runner.bind(binding, self.setup.delivery.batch_bytes, None);
        }
    }

    async fn next_facts(&self) -> ConsumerFacts {
        loop {
            sleep(RESTART_DELAY).await;
            if let Some(facts) = self.server.facts() {
                return facts;
            }
        }
    }
}

fn binding(
    setup: &Setup,
    connection: &ModelConnection,
    facts: ConsumerFacts,
    left_behind: Option<LeftBehind>,
) -> Binding {
    Binding {
        source: connection.source(),
        publisher: connection.publisher(),
        acker: connection.acker(),
        watch: connection.watch(),
        durable: Durable {
            incarnation: facts.incarnation,
            ack_wait: setup.durable.ack_wait,
            longest_ack_wait: setup.durable.ack_wait,
            is_pinned: false,
            max_ack_pending: Some(setup.durable.max_ack_pending),
            max_deliver: setup.durable.max_deliver,
            stream_makes_markers: false,
            stream_may_remove: setup.stream.removes_unsettled(),
            settles_together: false,
            unsettled: facts.ack_pending,
            waiting_pulls: facts.waiting_pulls,
            left_behind,
        },
    }
}

/// An endpoint that passes each message on to the scripted sink.
fn endpoint(sink: &Arc<ScriptedSink>) -> Arc<Endpoint> {
    let sink = Arc::clone(sink);
    Arc::new(move |envelope| Box::pin(Arc::clone(&sink).respond(envelope)))
}

/// The world. If no test has [checked](Self::check) its whole run, dropping it does.
pub(crate) struct World {
    pub(crate) setup: Setup,
    pub(crate) server: ModelServer,
    pub(crate) warehouses: Vec<Warehouse>,
    pub(crate) daemons: Vec<Option<Daemon>>,
    /// Messages that crash each daemon that reads them.
    pub(crate) poison: HashSet<u64>,
    /// Messages that crash each daemon that writes them.
    pub(crate) write_poison: HashSet<u64>,
    /// Published messages that the transform skips.
    pub(crate) skipped: Mutex<HashSet<Identity>>,
    /// When a daemon that is down is started again.
    pub(crate) restart_at: Vec<Option<Instant>>,
    /// The daemons send a request for each message, and its subject is its destination.
    pub(crate) has_destinations: bool,
    /// Those requests go to a single destination instead.
    pub(crate) has_one_url: bool,
    /// The daemons send a request for each batch, which passes this gateway.
    pub(crate) gateway: Option<Arc<Gateway>>,
    /// The daemons are backfills that end after this message.
    pub(crate) last_message: Option<Identity>,
    pub(crate) crashes: usize,
    pub(crate) failures: Vec<String>,
    /// Published messages that the checks reject.
    bad: Mutex<HashSet<Identity>>,
    /// The numbers of journal entries and of failures at the last check.
    checked: Mutex<Option<(usize, usize)>>,
    starts: u64,
    /// Of every daemon that has run, with its number.
    all_metrics: Vec<(u32, Arc<Metrics>)>,
}

/// How long the supervisor waits before it starts a daemon again that ended by itself.
const RESTART_DELAY: Duration = Duration::from_secs(1);

impl World {
    pub(crate) fn new(setup: Setup) -> Self {
        let server = ModelServer::new(setup.stream.clone(), setup.durable.clone(), setup.seed);
        let mut shared = Warehouse::new(server.journal().clone(), setup.guarantee);
        if setup.delivery.partial_outages.needs_whole_history {
            shared = shared.with_keys();
        }
        let warehouses = (0..setup.daemons)
            .map(|_| {
                if setup.own_warehouses {
                    Warehouse::new(server.journal().clone(), setup.guarantee)
                } else {
                    shared.clone()
                }
            })
            .collect();
        Self {
            server,
            warehouses,
            daemons: (0..setup.daemons).map(|_| None).collect(),
            poison: HashSet::new(),
            write_poison: HashSet::new(),
            skipped: Mutex::default(),
            restart_at: vec![None; setup.daemons],
            has_destinations: false,
            has_one_url: false,
            gateway: None,
            last_message: None,
            crashes: 0,
            failures: Vec::new(),
            bad: Mutex::default(),
            checked: Mutex::default(),
            starts: 0,
            all_metrics: Vec::new(),
            setup,
        }
    }

    pub(crate) fn journal(&self) -> &Journal {
        self.server.journal()
    }

    pub(crate) fn publish(&self, subject: &str, bad: bool) -> Identity {
        self.publish_body(subject, bad, "{\"v\":1}")
    }

    pub(crate) fn publish_for(&self, subject: &str, bad: bool, treatment: Treatment) -> Identity {
        let header = match treatment {
            Treatment::Skip if !bad => SKIP_HEADER,
            Treatment::Grow if !bad => GROW_HEADER,
            Treatment::Keep | Treatment::Skip | Treatment::Grow => {
                return self.publish(subject, bad);
            }
        };
        let mut headers = Headers::new();
        headers.append(header, "1");
        let published = self.server.publish(subject, headers, "{\"v\":1}");
        let identity = published.expect("the stream is there");
        if treatment == Treatment::Skip {
            self.skipped.lock().insert(identity);
        }
        identity
    }

    pub(crate) fn publish_body(
        &self,
        subject: &str,
        bad: bool,
        body: impl Into<Bytes>,
    ) -> Identity {
        let mut headers = Headers::new();
        if bad {
            headers.append(HeaderGate::HEADER, "1");
        }
        let identity = self
            .server
            .publish(subject, headers, body)
            .expect("the stream is there");
        if bad {
            self.bad.lock().insert(identity);
        }
        identity
    }

    /// Starts the daemon of this slot, unless it runs.
    pub(crate) fn start(&mut self, slot: usize) {
        self.restart_at[slot] = None;
        if self.daemons[slot].is_some() {
            return;
        }
        let Some(facts) = self.server.facts() else {
            self.restart_at[slot] = Some(Instant::now() + RESTART_DELAY);
            return;
        };
        self.starts += 1;
        let connection = self.server.connect(self.setup.expires);
        let sink = self.warehouses[slot].open();
        let died = Arc::new(AtomicBool::new(false));
        let process = Process {
            connection: connection.clone(),
            sink: Arc::clone(&sink),
            died: Arc::clone(&died),
        };
        let gate = DeadlyGate {
            poison: self.poison.clone(),
            process: process.clone(),
        };
        let ports = Ports {
            gate: Arc::new(gate),
            sink: if self.has_destinations {
                Arc::new(
                    SimulatedHttp::per_message(endpoint(&sink))
                        .with_one_url(self.has_one_url)
                        .with_batches(self.setup.delivery.partial_outages.batches_by_destination),
                )
            } else if let Some(gateway) = self.gateway.clone() {
                Arc::new(SimulatedHttp::per_batch(gateway, endpoint(&sink)))
            } else {
                process.sink_that_crashes_on(&self.write_poison)
            },
            clock: Arc::new(self.server.clock()),
            spans: None,
        };
        let left_behind = (facts.ack_pending > 0).then_some(LeftBehind {
            delivered: facts.delivered,
            death: Death::OfProcess {
                redelivered: facts.redelivered,
            },
            longest_ack_wait: self.setup.durable.ack_wait,
        });
        let (health, metrics) = (Health::new(), Arc::new(Metrics::new().expect("metrics")));
        health.clear(NotReady::Starting);
        if self.setup.allows_quiet {
            health.activity().allow_quiet(QuietPace {
                poll: QUIET_POLL_INTERVAL,
                probe: QUIET_POLL_INTERVAL,
            });
        }
        self.all_metrics
            .push((connection.id().0, Arc::clone(&metrics)));
        let mut runner = Runner::new(
            ports,
            self.setup.delivery.clone(),
            (Arc::clone(&metrics), health.clone()),
            self.setup.seed.wrapping_add(self.starts),
        );
        if let Some(last) = self.last_message {
            runner.end_after(last);
        }
        let stop = CancellationToken::new();
        let in_hand_limit = self.in_hand_limit();
        self.journal().write(Step::Started {
            daemon: connection.id().0,
            in_hand_limit,
        });
        let binding = binding(&self.setup, &connection, facts, left_behind);
        runner.bind(binding, self.setup.delivery.batch_bytes, None);
        let life = Life {
            setup: self.setup.clone(),
            server: self.server.clone(),
            connection: connection.clone(),
            stop: stop.clone(),
        };
        let task = tokio::spawn(life.run(runner));
        self.daemons[slot] = Some(Daemon {
            connection,
            health,
            metrics,
            sink,
            died,
            stop,
            task,
        });
    }

    pub(crate) fn start_all(&mut self) {
        for slot in 0..self.daemons.len() {
            self.start(slot);
        }
    }

    /// How many messages one daemon may have in memory: those of its batches, and parked and waiting ones.
    fn in_hand_limit(&self) -> usize {
        let delivery = &self.setup.delivery;
        let limit = self.setup.durable.max_ack_pending;
        let ceiling = delivery.batch_size * delivery.max_in_flight_batches;
        let wanted =
            delivery.grows_from.unwrap_or(delivery.batch_size) * delivery.max_in_flight_batches;
        let parked = delivery
            .max_parked
            .unwrap_or_else(|| (limit / 4).min(wanted / 4))
            .clamp(1, limit.div_ceil(2));
        let permits = if delivery.backlog_strategy == BacklogStrategy::LargeBatches {
            30_000
        } else {
            wanted
        };
        let working = permits.min(limit.saturating_sub(parked)).max(1) + parked;
        let waiting = if delivery.strict {
            0
        } else if delivery.backlog_strategy == BacklogStrategy::Window {
            limit
                .saturating_sub(working)
                .min(5_000.max(ceiling - wanted))
        } else {
            limit.saturating_sub(working).min(5_000)
        };
        working + waiting
    }

    /// Kills the daemon of this slot; it is started again after `pause`.
    pub(crate) fn crash(&mut self, slot: usize, pause: Duration) {
        if let Some(daemon) = self.daemons[slot].take() {
            daemon.kill();
            self.crashes += 1;
            self.journal()
                .note(format!("daemon {} is killed", daemon.number()));
            self.journal().write(Step::Ended {
                daemon: daemon.number(),
            });
        }
        self.restart_at[slot] = Some(Instant::now() + pause);
    }

    /// Asks the daemon of this slot to stop and waits for it.
    pub(crate) async fn stop(&mut self, slot: usize) -> Option<Ended> {
        let mut daemon = self.daemons[slot].take()?;
        let asked = Instant::now();
        self.journal()
            .note(format!("daemon {} is asked to stop", daemon.number()));
        daemon.stop.cancel();
        let longest = self.setup.delivery.shutdown_timeout + Duration::from_secs(1);
        let ended = tokio::time::timeout(longest, &mut daemon.task).await;
        let took = asked.elapsed();
        let number = daemon.number();
        daemon.kill();
        let ended = match ended {
            Ok(Ok(Ok(ended))) => {
                self.journal().write(Step::Stopped {
                    daemon: number,
                    unfinished: ended.unfinished,
                });
                self.journal()
                    .note(format!("daemon {number} stopped in {took:?}: {ended:?}"));
                Some(ended)
            }
            Ok(Ok(Err(error))) => {
                self.note_error(number, &error);
                None
            }
            Ok(Err(_)) if daemon.died.load(Ordering::SeqCst) => None,
            Ok(Err(error)) => {
                self.failures.push(format!(
                    "daemon {number} panicked while it stopped: {error}"
                ));
                None
            }
            Err(_) => {
                self.failures
                    .push(format!("daemon {number} did not stop within {longest:?}"));
                None
            }
        };
        self.journal().write(Step::Ended { daemon: number });
        ended
    }

    /// The supervisor's round: takes note of daemons that ended, and starts those whose time has come.
    pub(crate) async fn supervise(&mut self) {
        for slot in 0..self.daemons.len() {
            if self.daemons[slot]
                .as_ref()
                .is_some_and(|daemon| daemon.died.load(Ordering::SeqCst))
            {
                self.crash(slot, RESTART_DELAY);
            }
            if let Some(daemon) = self.daemons[slot].take_if(|daemon| daemon.task.is_finished()) {
                let number = daemon.number();
                daemon.connection.kill();
                daemon.sink.kill();
                match daemon.task.await {
                    Ok(Err(error)) => self.note_error(number, &error),
                    // A backfill ends by itself.
                    Ok(Ok(_)) if self.last_message.is_some() => {
                        self.journal().write(Step::Ended { daemon: number });
                        continue;
                    }
                    Ok(Ok(ended)) => self
                        .failures
                        .push(format!("daemon {number} ended unasked: {ended:?}")),
                    Err(error) => self
                        .failures
                        .push(format!("daemon {number} panicked: {error}")),
                }
                self.journal().write(Step::Ended { daemon: number });
                self.restart_at[slot] = Some(Instant::now() + RESTART_DELAY);
            }
            if self.restart_at[slot].is_some_and(|at| at <= Instant::now()) {
                self.start(slot);
            }
        }
    }

    fn note_error(&mut self, number: u32, error: &RunError) {
        self.journal()
            .note(format!("daemon {number} ended by itself: {error}"));
        if matches!(error, RunError::Bug(_)) {
            self.failures.push(format!("daemon {number}: {error}"));
        }
    }

    /// Writes the state of each daemon into the journal. `by_server`: the count of the server is exact, since no
    /// message is lost on the way.
    pub(crate) fn sample(&self, by_server: bool) {
        let backlog = self.backlog().unwrap_or(0);
        for daemon in self.daemons.iter().flatten() {
            let own = usize::try_from(daemon.metrics.in_hand_messages.value()).unwrap_or(0);
            let server = if by_server {
                self.server.held_by(daemon.connection.id())
            } else {
                0
            };
            let number = daemon.number();
            self.journal().write(Step::InFlight {
                daemon: number,
                deliveries: own.max(server),
            });
            self.journal().write(Step::Readiness {
                daemon: number,
                // A standby says that it does not work.
                ready: daemon.health.is_ready() && daemon.metrics.standing_by.value() == 0,
                backlog,
            });
        }
    }

    /// Messages to deliver or to settle; `None` when the durable is gone.
    pub(crate) fn backlog(&self) -> Option<u64> {
        self.server.backlog()
    }

    /// How many messages all daemons have in memory, by their own count. After a purge the server counts fewer.
    pub(crate) fn in_hand(&self) -> i64 {
        self.daemons
            .iter()
            .flatten()
            .map(|daemon| daemon.metrics.in_hand_messages.value())
            .sum()
    }

    /// How often daemons have reported that they cannot keep the order.
    pub(crate) fn abandoned_catch_ups(&self) -> u64 {
        let all = self.all_metrics.iter();
        all.map(|(_, metrics)| metrics.catch_ups_abandoned.value())
            .sum()
    }

    /// The numbers of the daemons that have abandoned a catch-up.
    pub(crate) fn daemons_that_gave_up(&self) -> HashSet<u32> {
        let all = self.all_metrics.iter();
        all.filter(|(_, metrics)| metrics.catch_ups_abandoned.value() > 0)
            .map(|(number, _)| *number)
            .collect()
    }

    /// Supervises until everything is settled, or until `time_limit` is over; says whether it is.
    pub(crate) async fn settle_down(&mut self, time_limit: Duration) -> bool {
        let give_up = Instant::now() + time_limit;
        loop {
            self.supervise().await;
            self.sample(false);
            if self.backlog() == Some(0) && self.in_hand() == 0 && self.server.under_way() == 0 {
                return true;
            }
            if Instant::now() >= give_up {
                return false;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// The broken invariants, and the daemons that have panicked or ended unasked.
    #[must_use]
    pub(crate) fn check(&self, expectations: &Expectations) -> Vec<Violation> {
        *self.checked.lock() = Some(self.extent());
        let mut violations = self
            .journal()
            .read(|entries| invariants::check(entries, expectations));
        violations.extend(self.failures.iter().map(|failure| Violation {
            invariant: "run",
            detail: failure.clone(),
            identity: None,
        }));
        violations
    }

    /// What holds in every run of this world, if the `doomed` messages may become dead letters.
    pub(crate) fn expectations(&self, doomed: HashSet<Identity>) -> Expectations {
        Expectations {
            bad: self.bad.lock().clone(),
            doomed,
            skipped: self.skipped.lock().clone(),
            crash_limit: self.setup.delivery.crash_limit,
            max_deliver: self.setup.durable.max_deliver,
            stream_may_remove: self.setup.stream.removes_unsettled(),
            time_limit: Duration::from_secs(60) + self.setup.durable.ack_wait,
            complete: self.backlog() == Some(0) && self.in_hand() == 0,
        }
    }

    fn extent(&self) -> (usize, usize) {
        (self.journal().read(<[_]>::len), self.failures.len())
    }

    /// Supervises for this time.
    pub(crate) async fn pass(&mut self, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.supervise().await;
            self.sample(false);
            let rest = until.saturating_duration_since(Instant::now());
            sleep(rest.min(Duration::from_millis(500))).await;
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        for daemon in self.daemons.iter_mut().flatten() {
            // The supervisor has not seen the daemons since its last round.
            let ended = (&mut daemon.task).now_or_never();
            if !daemon.died.load(Ordering::SeqCst)
                && let Some(failure @ (Err(_) | Ok(Err(RunError::Bug(_))))) = ended
            {
                self.failures
                    .push(format!("a daemon has failed: {failure:?}"));
            }
        }
        if *self.checked.lock() == Some(self.extent()) {
            return;
        }
        // Only the test knows which dead letters are right.
        let doomed = self
            .server
            .dead_letters()
            .iter()
            .map(|letter| letter.identity)
            .collect();
        let mut violations = self.check(&self.expectations(doomed));
        violations.truncate(10);
        assert!(
            violations.is_empty(),
            "seed {}: {violations:?}",
            self.setup.seed
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "a daemon has failed")]
    async fn a_world_fails_its_test_if_a_daemon_has_died_unnoticed() {
        let mut world = World::new(Setup::default());
        world.start_all();
        world.daemons[0].as_ref().unwrap().task.abort();
        sleep(RESTART_DELAY).await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "I3")]
    async fn a_world_checks_what_has_happened_since_the_last_check() {
        let world = World::new(Setup::default());
        let identity = world.publish("src.a", true);
        assert!(world.check(&world.expectations(HashSet::new())).is_empty());
        world.journal().write(Step::Committed { identity });
    }
}
