//! One simulated run from one seed: settings, messages, faults, and what must be true afterwards.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{BacklogStrategy, Guarantee, Order};
use jetsink_doubles::{Conduct, Entry, RecordFault};
use jetsink_message::envelope::Identity;
use jetsink_runner::{AckConfirmation, DeliverySettings, TemporaryFailureAction};
use tokio::time::{Instant, sleep_until};

use crate::fault_plan::{Disturbance, FaultPlan, PlannedFault};
use crate::invariants::{Expectations, order_is_kept, trace};
use crate::model_stream::{
    DeadLetterConduct, DurableConfig, Network, Retention, Snapshot, StreamConfig,
};
use crate::world::{GROWN_BYTES, Setup, Treatment, World};

/// Everything that a seed decides.
pub(crate) struct Case {
    seed: u64,
    setup: Setup,
    plan: FaultPlan,
    /// For each message its time, its subject, and whether the checks reject it.
    messages: Vec<(Duration, String, bool)>,
    /// For each message, what the transform does with it.
    treatments: Vec<Treatment>,
    /// The faults of single records, by stream sequence.
    record_faults: BTreeMap<u64, RecordFault>,
    horizon: Duration,
    /// No process, client, connection or server ends, and leases are kept: nothing may look like a crash.
    nobody_dies: bool,
}

/// A failed run: its seed, and the text to print.
pub(crate) struct Failure {
    pub(crate) seed: u64,
    pub(crate) text: String,
}

impl fmt::Debug for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "seed {}: {} messages",
            self.seed,
            self.messages.len()
        )?;
        writeln!(formatter, "  {:?}", self.setup)?;
        writeln!(formatter, "  record faults {:?}", self.record_faults)?;
        for fault in &self.plan.faults {
            writeln!(
                formatter,
                "  {:>9.3} {:?}",
                fault.at.as_secs_f64(),
                fault.disturbance
            )?;
        }
        Ok(())
    }
}

impl Case {
    pub(crate) fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::seeded(seed);
        let horizon = Duration::from_secs(20 + rng.below(60));
        let count = rng.below(14);
        let mut plan = FaultPlan::seeded(rng, horizon, count);
        let few_attempts = rng.below(2) == 0;
        let mut setup = setup(seed, few_attempts, rng);
        vary_server(seed, &mut setup, &mut plan, horizon);
        vary_delivery(seed, &mut setup);
        let is_harmless = |fault: &PlannedFault| {
            matches!(
                fault.disturbance,
                Disturbance::Sink(_) | Disturbance::DeadLetters(_) | Disturbance::Purge
            )
        };
        let nobody_dies = setup.delivery.in_progress && plan.faults.iter().all(is_harmless);
        if nobody_dies {
            setup.delivery.crash_limit = 10;
        }
        let messages = messages(rng, horizon);
        let record_faults = record_faults(rng, &messages);
        let treatments = treatments(seed, messages.len());
        if treatments.contains(&Treatment::Grow) {
            setup.delivery.batch_bytes = 3 * GROWN_BYTES;
        }
        Self {
            seed,
            setup,
            plan,
            messages,
            treatments,
            record_faults,
            horizon,
            nobody_dies,
        }
    }

    /// Runs the case on the clock of the current runtime, which must be paused. Returns a digest of the journal: two versions of
    /// the loop that behave alike have the same digest.
    ///
    /// # Errors
    /// A text with the violations.
    pub(crate) async fn run(self) -> Result<u64, Failure> {
        let run = self.played().await;
        let mut digest = DefaultHasher::new();
        run.world
            .journal()
            .entries()
            .iter()
            .for_each(|entry| entry.to_string().hash(&mut digest));
        run.verdict(&self).map(|()| digest.finish())
    }

    /// Runs the case and returns its journal.
    pub(crate) async fn entries(self) -> Vec<Entry> {
        self.played().await.world.journal().entries()
    }

    /// Whether the order must hold, unless a daemon reports that it gave up.
    fn promises_order(&self) -> bool {
        let rewinds = self.plan.faults.iter().any(|fault| {
            matches!(
                fault.disturbance,
                Disturbance::RecreateConsumer
                    | Disturbance::RollBack
                    | Disturbance::SetBack
                    | Disturbance::LoseWrites(_)
                    | Disturbance::Reset(_)
            )
        });
        // A daemon that has lost the ownership of its messages drops them.
        self.setup.delivery.strict
            && self.setup.guarantee != Guarantee::OnceWithOneWriter
            && !self.setup.stream.removes_unsettled()
            && !rewinds
    }

    /// Whether each URL must keep its order: one daemon has all messages, and never loses any.
    fn promises_url_order(&self) -> bool {
        let delivery = &self.setup.delivery;
        delivery.keeps_key_order && !delivery.strict && self.setup.daemons == 1 && self.nobody_dies
    }

    async fn played(&self) -> Run {
        let mut run = Run::begin(self);
        if self.setup.allows_quiet {
            let all_are_quiet = |world: &World| {
                let mut daemons = world.daemons.iter().flatten();
                daemons.all(|daemon| daemon.health.activity().is_quiet())
            };
            let deadline = Instant::now() + Duration::from_secs(600);
            while !all_are_quiet(&run.world) {
                assert!(Instant::now() < deadline, "an idle daemon stays active");
                run.world.pass(Duration::from_secs(10)).await;
            }
        }
        run.play(self).await;
        run.mend();
        // Without other messages nothing shows that a record is to blame, so it waits until the sink takes it.
        if !run.world.settle_down(Duration::from_secs(90)).await {
            self.record_faults
                .keys()
                .for_each(|sequence| run.world.warehouses[0].set_record_fault(*sequence, None));
        }
        let time_limit = Duration::from_secs(7200);
        if !run.world.settle_down(time_limit).await {
            let left = run.world.server.unsettled();
            run.world.failures.push(format!(
                "not settled after {time_limit:?}: {:?}, unsettled {left:?}",
                run.world.server.facts()
            ));
        }
        // A status that is late in the network would keep its pull open during the stop.
        run.world.pass(Duration::from_secs(8)).await;
        run.stop_everybody().await;
        run
    }
}

fn setup(seed: u64, few_attempts: bool, rng: &mut Rng) -> Setup {
    let order = pick(rng, &[Order::Stream, Order::Subject, Order::Any]);
    let strict = order != Order::Any && rng.below(4) == 0;
    let temporary_failure_action = if order == Order::Any {
        pick(
            rng,
            &[
                TemporaryFailureAction::HoldBatch,
                TemporaryFailureAction::Nak,
                TemporaryFailureAction::LeaveUnacked,
            ],
        )
    } else {
        TemporaryFailureAction::HoldBatch
    };
    let max_deliver = (rng.below(5) == 0).then(|| 6 + rng.below(20));
    let delivery = DeliverySettings {
        batch_size: 1 + size(rng, 64),
        linger: Duration::from_millis(pick(rng, &[0, 0, 5])),
        max_in_flight_batches: 1 + size(rng, 4),
        max_attempts: if few_attempts { pick(rng, &[3, 5]) } else { 80 },
        crash_limit: if max_deliver.is_some() { 10 } else { 100_000 },
        retry: Backoff {
            initial: Duration::from_millis(50 + rng.below(250)),
            max: Duration::from_secs(3),
            ..Backoff::default()
        },
        temporary_failure_action,
        order,
        strict,
        in_progress: rng.below(8) != 0,
        in_progress_cap: Duration::from_secs(pick(rng, &[3600, 3600, 20])),
        ack_confirmation: AckConfirmation {
            enabled: rng.below(3) == 0,
        },
        write_timeout: Duration::from_secs(1 + rng.below(10)),
        shutdown_timeout: Duration::from_secs(7 + rng.below(20)),
        max_parked: pick(rng, &[None, Some(1), Some(5)]),
        ack_term_after_publish: rng.below(3) == 0,
        ..DeliverySettings::default()
    };
    Setup {
        stream: StreamConfig {
            retention: pick(
                rng,
                &[Retention::Limits, Retention::WorkQueue, Retention::Interest],
            ),
            max_per_subject: pick(rng, &[None, None, Some(1), Some(5)]),
            ..StreamConfig::default()
        },
        durable: DurableConfig {
            ack_wait: Duration::from_secs(2 + rng.below(29)),
            max_deliver,
            max_ack_pending: pick(rng, &[2, 10, 100, 1000]),
            forgetful: rng.below(2) == 0,
            ..DurableConfig::default()
        },
        delivery,
        guarantee: pick(
            rng,
            &[
                Guarantee::EffectivelyOnce,
                Guarantee::OnceWithOneWriter,
                Guarantee::AtLeastOnce,
            ],
        ),
        expires: Duration::from_secs(1 + rng.below(5)),
        seed,
        daemons: if strict { 1 } else { pick(rng, &[1, 1, 2]) },
        own_warehouses: false,
        allows_quiet: false,
    }
}

/// Some seeds have a replicated durable, and some a server that goes backwards, except those of
/// `seeds.txt`. This has a generator of its own, so that it changes nothing else of a case.
fn vary_server(seed: u64, setup: &mut Setup, plan: &mut FaultPlan, horizon: Duration) {
    if crate::seeds::that_failed_once().contains(&seed) {
        return;
    }
    let rng = &mut Rng::seeded(seed.rotate_left(32));
    if rng.below(4) == 0 {
        setup.durable.quorum_latency = Some(Duration::from_millis(pick(rng, &[1, 20, 700])));
        // After a lost delivery, the last pull also waits this long for a quorum.
        setup.delivery.shutdown_timeout += Duration::from_secs(5);
    }
    if rng.below(4) == 0 {
        plan.add_rewinds(rng, horizon);
    }
}

/// Some seeds have a retry limit, the order of URLs with or without `strict`, a window or quiet
/// mode, except those of `seeds.txt`. This has a generator of its own, so that it changes nothing
/// else of a case.
fn vary_delivery(seed: u64, setup: &mut Setup) {
    if crate::seeds::that_failed_once().contains(&seed) {
        return;
    }
    let rng = &mut Rng::seeded(seed.rotate_left(16));
    let delivery = &mut setup.delivery;
    delivery.retry.limit = pick(rng, &[None, None, None, None, Some(1), Some(3)]);
    setup.allows_quiet = rng.below(4) == 0;
    if !delivery.strict && rng.below(5) == 0 {
        delivery.keeps_key_order = true;
        delivery.order = Order::Any;
        delivery.temporary_failure_action = TemporaryFailureAction::HoldBatch;
        setup.guarantee = Guarantee::AtLeastOnce;
    } else if delivery.order == Order::Any && rng.below(2) == 0 {
        delivery.backlog_strategy = BacklogStrategy::Window;
        delivery.grows_from = Some(delivery.batch_size);
        delivery.batch_size *= 4;
    } else if delivery.strict && rng.below(2) == 0 {
        delivery.keeps_key_order = true;
        setup.guarantee = Guarantee::AtLeastOnce;
    }
}

fn messages(rng: &mut Rng, horizon: Duration) -> Vec<(Duration, String, bool)> {
    let count = 10 + rng.below(190);
    let bad_share = pick(rng, &[0, 0, 5, 20]);
    let mut at = Duration::ZERO;
    let mut messages = Vec::new();
    for _ in 0..count {
        // Mostly bursts.
        if rng.below(10) == 0 {
            at += Duration::from_millis(rng.below(4000));
        }
        let bad = rng.below(100) < bad_share;
        messages.push((at.min(horizon), format!("src.{}", rng.below(5)), bad));
    }
    messages
}

/// Every third seed has a transform, except those of `seeds.txt`, which must give the runs that
/// failed. It has a generator of its own, so that it changes nothing else of a case.
fn treatments(seed: u64, count: usize) -> Vec<Treatment> {
    if !seed.is_multiple_of(3) || crate::seeds::that_failed_once().contains(&seed) {
        return vec![Treatment::Keep; count];
    }
    let rng = &mut Rng::seeded(!seed);
    let skip_share = pick(rng, &[10, 50, 95]);
    let other = pick(rng, &[Treatment::Keep, Treatment::Grow]);
    let treatment = |_| {
        if rng.below(100) < skip_share {
            Treatment::Skip
        } else {
            other
        }
    };
    (0..count).map(treatment).collect()
}

fn record_faults(
    rng: &mut Rng,
    messages: &[(Duration, String, bool)],
) -> BTreeMap<u64, RecordFault> {
    let count = pick(rng, &[0, 0, 1, 3]);
    (0..count)
        .map(|_| {
            let fault = match rng.below(6) {
                0 => RecordFault::Refused,
                1 => RecordFault::RefusedSomewhere,
                2 => RecordFault::Transient,
                3 => RecordFault::TransientTimes(1 + u32::try_from(rng.below(3)).unwrap_or(0)),
                4 => RecordFault::SpoilsBatch,
                _ => RecordFault::Down,
            };
            (1 + rng.below(messages.len() as u64), fault)
        })
        .collect()
}

pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[size(rng, choices.len())]
}

pub(crate) fn size(rng: &mut Rng, below: usize) -> usize {
    usize::try_from(rng.below(below as u64)).unwrap_or(0)
}

/// The end of a disturbance that lasts for a while.
enum Mend {
    Reconnect(usize),
    ReconnectAll,
}

struct Run {
    world: World,
    bad: HashSet<Identity>,
    doomed: HashSet<Identity>,
    subjects: HashMap<Identity, String>,
    mends: Vec<(Instant, Mend)>,
    snapshot: Option<(Snapshot, HashSet<Identity>)>,
    rng: Rng,
    /// Nothing is lost between server and daemons, so the server's count of what is with a daemon is exact.
    exact: bool,
}

impl Run {
    fn begin(case: &Case) -> Self {
        let mut world = World::new(case.setup.clone());
        for (&sequence, &fault) in &case.record_faults {
            world.warehouses[0].set_record_fault(sequence, Some(fault));
        }
        let delivery = &case.setup.delivery;
        world.has_destinations = delivery.keeps_key_order;
        world.start_all();
        let lossy = case.plan.faults.iter().any(|fault| {
            matches!(
                fault.disturbance,
                Disturbance::Network(_)
                    | Disturbance::Cut(_)
                    | Disturbance::BreakClient
                    | Disturbance::KillServer(_)
                    | Disturbance::RedeliverNow
            )
        });
        let exact = !lossy
            && delivery.temporary_failure_action == TemporaryFailureAction::HoldBatch
            && delivery.in_progress
            && delivery.in_progress_cap > case.horizon;
        Self {
            world,
            bad: HashSet::new(),
            doomed: HashSet::new(),
            subjects: HashMap::new(),
            mends: Vec::new(),
            snapshot: None,
            rng: Rng::seeded(case.seed ^ 0x5EED),
            exact,
        }
    }

    /// Publishes, disturbs and supervises until the horizon.
    async fn play(&mut self, case: &Case) {
        let start = Instant::now();
        let mut messages = case.messages.iter().zip(&case.treatments).peekable();
        let mut faults = case.plan.faults.iter().peekable();
        let mut next_sample = start;
        loop {
            let now = Instant::now();
            while let Some(((_, subject, bad), treatment)) =
                messages.next_if(|((at, _, _), _)| start + *at <= now)
            {
                let identity = self.world.publish_for(subject, *bad, *treatment);
                self.subjects.insert(identity, subject.clone());
                if *bad {
                    self.bad.insert(identity);
                }
                if case.record_faults.contains_key(&identity.sequence) {
                    self.doomed.insert(identity);
                }
            }
            while let Some(fault) = faults.next_if(|fault| start + fault.at <= now) {
                self.disturb(&fault.disturbance).await;
            }
            self.mend_what_is_due();
            self.world.supervise().await;
            if now >= next_sample {
                self.world.sample(self.exact);
                next_sample = now + Duration::from_millis(500);
            }
            if now >= start + case.horizon && messages.peek().is_none() && faults.peek().is_none() {
                return;
            }
            let next = messages
                .peek()
                .map(|((at, _, _), _)| start + *at)
                .into_iter()
                .chain(faults.peek().map(|fault| start + fault.at))
                .chain([next_sample])
                .min()
                .unwrap_or(next_sample);
            sleep_until(next.max(now + Duration::from_millis(1))).await;
        }
    }

    async fn disturb(&mut self, disturbance: &Disturbance) {
        self.world.journal().note(format!("{disturbance:?}"));
        let now = Instant::now();
        let slot = size(&mut self.rng, self.world.daemons.len());
        match disturbance {
            Disturbance::Sink(conduct) => self.world.warehouses[0].set_conduct(*conduct),
            Disturbance::DeadLetters(conduct) => self.world.server.set_dead_letters(*conduct),
            Disturbance::Network(network) => self.world.server.set_network(network.clone()),
            Disturbance::Cut(pause) => {
                if let Some(daemon) = &self.world.daemons[slot] {
                    daemon.connection.disconnect();
                    self.mends.push((now + *pause, Mend::Reconnect(slot)));
                }
            }
            Disturbance::BreakClient => {
                if let Some(daemon) = &self.world.daemons[slot] {
                    daemon.connection.break_client();
                }
            }
            Disturbance::KillServer(pause) => {
                self.world.server.kill_server();
                self.mends.push((now + *pause, Mend::ReconnectAll));
            }
            Disturbance::RedeliverNow => {
                for sequence in self.world.server.unsettled().into_iter().take(5) {
                    self.world.server.redeliver_now(sequence);
                }
            }
            Disturbance::Crash(pause) => self.world.crash(slot, *pause),
            Disturbance::Stop(pause) => {
                self.world.stop(slot).await;
                self.world.restart_at[slot] = Some(Instant::now() + *pause);
            }
            Disturbance::RecreateConsumer => {
                self.world.server.delete_consumer();
                self.world.server.create_consumer();
            }
            Disturbance::Purge => self.world.server.purge(),
            Disturbance::RollBack => {
                for slot in 0..self.world.daemons.len() {
                    self.world.crash(slot, Duration::from_secs(2));
                }
                self.set_back();
            }
            Disturbance::SetBack => {
                self.set_back();
                self.mends
                    .push((now + Duration::from_secs(1), Mend::ReconnectAll));
            }
            Disturbance::LoseWrites(count) => {
                self.world.server.lose_writes(*count);
                self.mends
                    .push((now + Duration::from_secs(1), Mend::ReconnectAll));
            }
            Disturbance::Reset(back) => {
                let ack_floor = self.world.server.facts().map_or(0, |facts| facts.ack_floor);
                let sequence = ack_floor.saturating_sub(*back) + 1;
                self.world.server.reset_consumer(sequence);
            }
        }
        if self.snapshot.is_none() {
            self.snapshot = Some((self.world.server.snapshot(), self.doomed.clone()));
        }
    }

    /// Restores the stream to what it was at the first disturbance.
    fn set_back(&self) {
        if let Some((snapshot, _)) = self.snapshot.clone() {
            self.world.server.roll_back(snapshot);
        }
    }

    fn mend_what_is_due(&mut self) {
        let now = Instant::now();
        let (due, later): (Vec<_>, Vec<_>) = self.mends.drain(..).partition(|(at, _)| *at <= now);
        self.mends = later;
        for (_, mend) in due {
            match mend {
                Mend::Reconnect(slot) => {
                    if let Some(daemon) = &self.world.daemons[slot] {
                        daemon.connection.reconnect();
                    }
                }
                Mend::ReconnectAll => self.world.server.reconnect_all(),
            }
        }
    }

    /// Everything works from now on, except the records that have a fault of their own.
    fn mend(&mut self) {
        self.world.journal().note("everything is mended");
        self.world.warehouses[0].set_conduct(Conduct::Works);
        self.world.server.set_dead_letters(DeadLetterConduct::Works);
        self.world.server.set_network(Network::default());
        self.world.server.reconnect_all();
        self.mends.clear();
        for restart in &mut self.world.restart_at {
            if restart.is_some() {
                *restart = Some(Instant::now());
            }
        }
    }

    async fn stop_everybody(&mut self) {
        for slot in 0..self.world.daemons.len() {
            let ended = self.world.stop(slot).await;
            if let Some(ended) = ended.filter(|ended| !ended.drained || ended.unfinished > 0) {
                self.world.failures.push(format!(
                    "no message was left, but the stop ended as {ended:?}"
                ));
            }
        }
    }

    fn verdict(mut self, case: &Case) -> Result<(), Failure> {
        let setup = &case.setup;
        let crash_limit = match setup.durable.max_deliver {
            _ if case.nobody_dies => u64::MAX,
            Some(most) if most <= setup.delivery.crash_limit => most.saturating_sub(1).max(2),
            Some(_) | None => setup.delivery.crash_limit,
        };
        let mut faults = case.plan.faults.iter();
        if setup.delivery.retry.limit.is_some()
            && faults.any(|fault| matches!(fault.disturbance, Disturbance::Sink(_)))
        {
            // The price of a plain limit: an outage with unclear errors costs good messages a letter.
            let mut letters = self.world.server.dead_letters();
            letters.retain(|letter| letter.reason == ReasonCode::AttemptsExhausted);
            self.doomed
                .extend(letters.iter().map(|letter| letter.identity));
        }
        let expectations = Expectations {
            bad: self.bad,
            doomed: self.doomed,
            skipped: self.world.skipped.lock().clone(),
            crash_limit,
            max_deliver: setup.durable.max_deliver,
            stream_may_remove: setup.stream.removes_unsettled(),
            time_limit: Duration::from_secs(60) + setup.durable.ack_wait,
            complete: true,
        };
        let entries = self.world.journal().entries();
        let mut violations = self.world.check(&expectations);
        if case.promises_order() && self.world.abandoned_catch_ups() == 0 {
            let by_subject = setup.delivery.order == Order::Subject;
            let lane = |identity| self.subjects.get(&identity).filter(|_| by_subject);
            violations.extend(order_is_kept(&entries, lane));
        }
        if case.promises_url_order() {
            violations.extend(order_is_kept(&entries, |identity| {
                self.subjects.get(&identity)
            }));
        }
        if violations.is_empty() {
            return Ok(());
        }
        let mut text = format!("{case:?}\n");
        for violation in violations.iter().take(10) {
            text.push_str(&format!("{violation}\n"));
        }
        text.push_str(&format!(
            "({} violations)\n\n{}",
            violations.len(),
            trace(&entries, &violations)
        ));
        Err(Failure {
            seed: case.seed,
            text,
        })
    }
}
