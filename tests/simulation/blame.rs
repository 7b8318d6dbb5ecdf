//! One simulated run from one seed, with a sink that makes blame hard: it fails at random, throttles, and reports outages and bad
//! messages with the same unclear error.

use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_message::envelope::Identity;
use jetsink_runner::{DeliverySettings, TemporaryFailureAction};
use tokio::time::Instant;

use crate::invariants::{Expectations, no_good_dead_letter, stored_in_time, trace};
use crate::model_stream::DurableConfig;
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, World};

const MAX_DELAY: Duration = Duration::from_secs(3);
/// After the planned messages a good one comes this often at most, until all planned ones are settled.
const TRICKLE: Duration = Duration::from_millis(500);
/// Good messages keep coming, as the invariants require: the next one comes after this time also if the last one still waits.
const SLOWEST_TRICKLE: Duration = Duration::from_secs(15);

/// Everything that a seed decides.
#[derive(Debug)]
pub(crate) struct Case {
    seed: u64,
    setup: Setup,
    /// How the sink behaves outside of the outage.
    conduct: Conduct,
    /// The time in which every write fails with an unclear error, and the probe passes.
    outage: Range<Duration>,
    bad_fault: RecordFault,
    /// How long a good message may take after the outage.
    bound: Duration,
    /// For each message the pause before it, and whether it is bad.
    messages: Vec<(u64, bool)>,
}

impl Case {
    pub(crate) fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::seeded(seed);
        let is_individual = rng.below(2) == 0;
        let conduct = match rng.below(6) {
            0..3 => Conduct::FailsAtRandom {
                percent: pick(rng, &[10, 50, 90]),
                is_individual,
            },
            3 => Conduct::Throttles {
                per_second: pick(rng, &[5, 50]),
                asks_for_pause: rng.below(2) == 0,
            },
            _ => Conduct::Works,
        };
        let bad_per_mille = pick(rng, &[0, 1, 10, 100, 500]);
        let longest_pause = pick(rng, &[1, 1, 50, 1000]);
        let count = if bad_per_mille == 1 && longest_pause == 1 {
            1000
        } else {
            10 + rng.below(70)
        };
        let messages: Vec<_> = (0..count)
            .map(|_| (rng.below(longest_pause), rng.below(1000) < bad_per_mille))
            .collect();
        let outage_begins = Duration::from_millis(rng.below(count * longest_pause / 2 + 1));
        let outage = outage_begins..outage_begins + Duration::from_secs(pick(rng, &[0, 0, 2, 60]));
        let bad = messages.iter().filter(|(_, is_bad)| *is_bad).count();
        let bad_fault = if is_individual {
            RecordFault::Individual
        } else {
            pick(rng, &[RecordFault::Transient, RecordFault::SpoilsBatch])
        };
        let setup = setup(seed, bad, rng);
        let bound = MAX_DELAY * delays_of_a_good_message(conduct)
            + time_at_the_server(&setup, conduct, messages.len(), bad);
        Self {
            seed,
            setup,
            conduct,
            outage,
            bad_fault,
            bound,
            messages,
        }
    }

    /// Runs the case on the paused clock of the current runtime.
    pub(crate) async fn run(mut self) -> Result<u64, Failure> {
        let mut world = World::new(self.setup.clone());
        world.warehouses[0].set_seed(self.seed);
        world.start_all();
        let start = Instant::now();
        let (mut planned, mut bad) = (Vec::new(), HashSet::new());
        for (pause, is_bad) in &self.messages {
            self.pass(&mut world, start, Duration::from_millis(*pause))
                .await;
            let identity = world.publish("src.a", false);
            planned.push(identity);
            if *is_bad {
                world.warehouses[0].set_record_fault(identity.sequence, Some(self.bad_fault));
                bad.insert(identity);
            }
        }
        let is_stored = |world: &World, message: &Identity| world.warehouses[0].holds(*message);
        let good_ones_are_stored = |world: &World| {
            start.elapsed() >= self.outage.end
                && planned
                    .iter()
                    .all(|message| bad.contains(message) || is_stored(world, message))
        };
        self.trickle(&mut world, start, good_ones_are_stored).await;
        if matches!(self.conduct, Conduct::FailsAtRandom { percent: 90, .. }) {
            // Verdicts would take hours now, and none about a good message must come from the recovery.
            self.conduct = Conduct::Works;
        }
        self.trickle(&mut world, start, |world| {
            world.server.dead_letters().len() >= bad.len()
        })
        .await;
        self.pass(&mut world, start, Duration::ZERO).await;
        if !world.settle_down(self.bound).await {
            world
                .failures
                .push(format!("not settled: {:?}", world.server.unsettled()));
        }
        self.verdict(&world, bad)
    }

    /// Keeps good messages coming, slowly if the sink does not take them, until `is_reached`.
    async fn trickle(
        &self,
        world: &mut World,
        start: Instant,
        is_reached: impl Fn(&World) -> bool,
    ) {
        let deadline = Instant::now() + self.outage.end + 10 * self.bound;
        let mut latest: Option<(Identity, Instant)> = None;
        while !is_reached(world) && Instant::now() < deadline {
            let is_due = latest.is_none_or(|(message, published)| {
                world.warehouses[0].holds(message) || published.elapsed() >= SLOWEST_TRICKLE
            });
            if is_due {
                let message =
                    world.publish(&format!("src.{}", start.elapsed().as_secs() % 5), false);
                latest = Some((message, Instant::now()));
            }
            self.pass(world, start, TRICKLE).await;
        }
    }

    async fn pass(&self, world: &mut World, start: Instant, time: Duration) {
        let is_down = self.outage.contains(&start.elapsed());
        world.warehouses[0].set_conduct(if is_down {
            Conduct::Transient { probe_passes: true }
        } else {
            self.conduct
        });
        world.pass(time).await;
    }

    fn verdict(&self, world: &World, bad: HashSet<Identity>) -> Result<u64, Failure> {
        let entries = world.journal().entries();
        let mut violations = no_good_dead_letter(&entries, &bad);
        violations.extend(stored_in_time(
            &entries,
            &bad,
            self.outage.end + 2 * TRICKLE,
            self.bound,
        ));
        let expectations = Expectations {
            doomed: bad,
            crash_limit: u64::MAX,
            time_limit: Duration::from_secs(60) + self.setup.durable.ack_wait,
            complete: true,
            ..Expectations::default()
        };
        violations.extend(world.check(&expectations));
        if violations.is_empty() {
            return Ok(entries.len() as u64);
        }
        let lines: Vec<_> = violations
            .iter()
            .take(10)
            .map(ToString::to_string)
            .collect();
        Err(Failure {
            seed: self.seed,
            text: format!(
                "{self:?}\n{}\n\n{}",
                lines.join("\n"),
                trace(&entries, &violations)
            ),
        })
    }
}

/// How many of the longest delays a good message may wait, with the backlog ahead of it.
const fn delays_of_a_good_message(conduct: Conduct) -> u32 {
    if let Conduct::FailsAtRandom { percent: 90, .. } = conduct {
        2_000
    } else if let Conduct::FailsAtRandom { percent: 50, .. } | Conduct::Throttles { .. } = conduct {
        200
    } else {
        40
    }
}

/// How long the backlog can keep a good message at the server. A message that is given back stays in `max_ack_pending` until it
/// returns, so with a sink that fails or throttles, each full window of the backlog can cost the ack wait twice.
fn time_at_the_server(setup: &Setup, conduct: Conduct, messages: usize, bad: usize) -> Duration {
    let gives_back = setup.delivery.temporary_failure_action != TemporaryFailureAction::HoldBatch;
    let fails = matches!(
        conduct,
        Conduct::FailsAtRandom { .. } | Conduct::Throttles { .. }
    );
    let windows = if gives_back && fails {
        messages.div_ceil(setup.durable.max_ack_pending - bad)
    } else {
        1
    };
    // A message that was left unacknowledged comes back after the ack wait, twice at most.
    2 * setup.durable.ack_wait * u32::try_from(windows).unwrap()
}

/// Settings whose window has room for the `bad` messages, sometimes for no more.
fn setup(seed: u64, bad: usize, rng: &mut Rng) -> Setup {
    let order = pick(rng, &[Order::Stream, Order::Subject, Order::Any]);
    let actions = [
        TemporaryFailureAction::HoldBatch,
        TemporaryFailureAction::Nak,
        TemporaryFailureAction::LeaveUnacked,
    ];
    let max_in_flight_batches = 1 + size(rng, 4);
    let window = bad.max(8) + pick(rng, &[1, 20, 400]);
    let delivery = DeliverySettings {
        batch_size: window.div_ceil(max_in_flight_batches),
        max_in_flight_batches,
        max_attempts: pick(rng, &[1, 5]),
        retry: Backoff {
            max: MAX_DELAY,
            ..Backoff::default()
        },
        temporary_failure_action: if order == Order::Any {
            pick(rng, &actions)
        } else {
            actions[0]
        },
        order,
        ..DeliverySettings::default()
    };
    Setup {
        durable: DurableConfig {
            max_ack_pending: 2 * window,
            ..DurableConfig::default()
        },
        delivery,
        guarantee: pick(rng, &[Guarantee::EffectivelyOnce, Guarantee::AtLeastOnce]),
        seed,
        daemons: pick(rng, &[1, 1, 1, 2]),
        ..Setup::default()
    }
}
