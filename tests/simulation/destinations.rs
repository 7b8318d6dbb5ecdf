//! One simulated run from one seed, with a sink of several destinations. Some of them refuse, hang,
//! throttle or are down, also across restarts of the daemon.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{Guarantee, Order};
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::DestinationFault;
use jetsink_runner::DeliverySettings;

use crate::invariants::{Expectations, no_good_dead_letter, stored_in_time, trace};
use crate::model_stream::DurableConfig;
use crate::workload::{Failure, pick};
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(500);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// A verdict needs about 20 failures, each after a witness, and further failing messages arrive
/// between the witnesses.
const ROOM_FOR_WITNESSES: usize = 50;

/// Everything that a seed decides.
#[derive(Debug)]
pub(crate) struct Case {
    seed: u64,
    setup: Setup,
    limit: Duration,
    tenants: u64,
    /// The first tenants fail, and the others are healthy.
    failing: u64,
    messages_per_tick: u64,
    phases: Vec<Phase>,
}

/// A time in which the failing tenants respond alike.
#[derive(Debug)]
struct Phase {
    fault: DestinationFault,
    ticks: u64,
    restart: Restart,
}

/// How the daemon is restarted at the end of a phase.
#[derive(Clone, Copy, Debug)]
enum Restart {
    No,
    Graceful,
    Kill,
}

impl Case {
    pub(crate) fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::seeded(seed);
        let limit = pick(rng, &[5, 20, 45]) * SECOND;
        let order = pick(rng, &[Order::Any, Order::Any, Order::Stream]);
        let mut faults = vec![
            DestinationFault::Unclear,
            DestinationFault::Down,
            DestinationFault::Throttles(None),
            DestinationFault::Throttles(Some(2 * SECOND)),
            DestinationFault::Throttles(Some(300 * SECOND)),
        ];
        // Sequential requests wait for each other, also for those that hang.
        if order == Order::Any {
            faults.extend([DestinationFault::Hangs; 2]);
        }
        let restarts = [Restart::No, Restart::Graceful, Restart::Kill];
        let phases = (0..1 + rng.below(3)).map(|_| Phase {
            fault: pick(rng, &faults),
            ticks: 20 + rng.below(160),
            restart: pick(rng, &restarts),
        });
        let phases = phases.collect();
        let batch_size = pick(rng, &[50, 100]);
        let delivery = DeliverySettings {
            batch_size,
            order,
            give_up_after: Some(GiveUpAfter::Limit(limit)),
            write_timeout: WRITE_TIMEOUT,
            ..DeliverySettings::default()
        };
        let setup = Setup {
            durable: DurableConfig {
                max_ack_pending: 5 * batch_size,
                ..DurableConfig::default()
            },
            delivery,
            guarantee: Guarantee::AtLeastOnce,
            seed,
            ..Setup::default()
        };
        Self {
            seed,
            setup,
            limit,
            tenants: pick(rng, &[5, 10]),
            failing: pick(rng, &[1, 1, 2]),
            messages_per_tick: pick(rng, &[2, 10]),
            phases,
        }
    }

    /// Runs the case on the paused clock of the current runtime.
    pub(crate) async fn run(self) -> Result<u64, Failure> {
        let rng = &mut Rng::seeded(self.seed ^ 1);
        let mut world = World::new(self.setup.clone());
        world.has_destinations = true;
        world.start_all();
        let mut of_failing = HashSet::new();
        let mut has_room_for_witnesses = true;
        for phase in &self.phases {
            self.set_fault(&world, Some(phase.fault));
            world.journal().note(format!("{phase:?}"));
            for _ in 0..phase.ticks {
                for _ in 0..self.messages_per_tick {
                    let tenant = rng.below(self.tenants);
                    let message = world.publish(&subject(tenant), false);
                    of_failing.extend((tenant < self.failing).then_some(message));
                }
                world.pass(TICK).await;
            }
            match phase.restart {
                Restart::No => {}
                Restart::Graceful => drop(world.stop(0).await),
                Restart::Kill => world.crash(0, Duration::ZERO),
            }
            has_room_for_witnesses &=
                matches!(phase.restart, Restart::No) || self.leaves_room_for_witnesses(&world);
            world.start_all();
        }
        // The healthy tenants must catch up while the others still fail.
        for _ in 0..self.bound().as_secs() {
            world.publish(&subject(self.failing), false);
            world.pass(SECOND).await;
        }
        self.set_fault(&world, None);
        if !world.settle_down(600 * SECOND).await {
            let unsettled = world.server.unsettled();
            world.failures.push(format!("not settled: {unsettled:?}"));
        }
        let bound = if has_room_for_witnesses {
            self.bound()
        } else {
            Duration::MAX
        };
        self.verdict(&world, of_failing, bound)
    }

    /// A new daemon has no evidence. It needs some room besides the unsettled messages to find
    /// out that other destinations work, of which repeated restarts in a pause can leave too little.
    fn leaves_room_for_witnesses(&self, world: &World) -> bool {
        let unsettled = world.server.facts().unwrap().ack_pending;
        unsettled + ROOM_FOR_WITNESSES <= self.setup.durable.max_ack_pending
    }

    fn set_fault(&self, world: &World, fault: Option<DestinationFault>) {
        for tenant in 0..self.failing {
            world.warehouses[0].set_destination_fault(&subject(tenant), fault);
        }
    }

    /// How long a message of a healthy tenant may take. The clock starts anew with each restart, a
    /// kill costs an ack wait, and the evidence against a destination can need its timeouts.
    fn bound(&self) -> Duration {
        let each = self.limit + self.setup.durable.ack_wait + 2 * WRITE_TIMEOUT;
        each * u32::try_from(self.phases.len()).unwrap() + 15 * SECOND
    }

    /// I12: with `give_up_after`, the messages for healthy destinations are stored within a bound,
    /// and none of them gets a dead letter.
    fn verdict(
        &self,
        world: &World,
        of_failing: HashSet<jetsink_message::envelope::Identity>,
        bound: Duration,
    ) -> Result<u64, Failure> {
        let entries = world.journal().entries();
        let mut violations = no_good_dead_letter(&entries, &of_failing);
        violations.extend(stored_in_time(&entries, &of_failing, Duration::ZERO, bound));
        for violation in &mut violations {
            violation.invariant = "I12";
        }
        let expectations = Expectations {
            doomed: of_failing,
            crash_limit: u64::MAX,
            time_limit: 60 * SECOND + self.setup.durable.ack_wait,
            complete: true,
            ..Expectations::default()
        };
        violations.extend(world.check(&expectations));
        if violations.is_empty() {
            return Ok(entries.len() as u64);
        }
        let lines: Vec<_> = violations.iter().take(5).map(ToString::to_string).collect();
        let trace = trace(&entries, &violations);
        Err(Failure {
            seed: self.seed,
            text: format!("{self:?}\n{}\n\n{trace}", lines.join("\n")),
        })
    }
}

fn subject(tenant: u64) -> String {
    format!("src.{tenant}")
}
