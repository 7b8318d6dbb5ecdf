//! One simulated run from one seed, in which the sink refuses everything several times and is
//! repaired each time before `give_up_after`, while the operator restarts or kills the daemon.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_message::envelope::Identity;
use jetsink_runner::DeliverySettings;

use crate::workload::{Failure, pick, size};
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
/// The refusals before the wait begins.
const LETTERS_PER_OUTAGE: usize = 16;

struct Run {
    world: World,
    rng: Rng,
    /// The messages that the sink refuses even when it works.
    bad: HashSet<Identity>,
    bad_per_mille: u64,
}

fn setup(seed: u64, rng: &mut Rng) -> Setup {
    let order = pick(rng, &[Order::Stream, Order::Subject, Order::Any]);
    Setup {
        delivery: DeliverySettings {
            batch_size: pick(rng, &[10, 100]),
            max_in_flight_batches: 3 + size(rng, 2),
            order,
            keeps_key_order: order == Order::Any && rng.below(2) == 0,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        seed,
        ..Setup::default()
    }
}

impl Run {
    /// Publishes two messages each second.
    async fn traffic(&mut self, seconds: u64) {
        for _ in 0..2 * seconds {
            let subject = format!("src.{}", self.rng.below(40));
            let message = self.world.publish(&subject, false);
            if self.rng.below(1000) < self.bad_per_mille {
                let fault = Some(RecordFault::Refused);
                self.world.warehouses[0].set_record_fault(message.sequence, fault);
                self.bad.insert(message);
            }
            self.world.pass(SECOND / 2).await;
        }
    }

    fn good_letters(&self) -> usize {
        let letters = self.world.server.dead_letters();
        let is_good = |identity| !self.bad.contains(&identity);
        letters
            .iter()
            .filter(|letter| is_good(letter.identity))
            .count()
    }

    /// Returns how many good messages the outage has cost a dead letter.
    async fn outage(&mut self, restarts: u64) -> usize {
        let before = self.good_letters();
        self.world.warehouses[0].set_conduct(Conduct::Refuses);
        let seconds = pick(&mut self.rng, &[40, 90]);
        self.traffic(seconds).await;
        for _ in 0..restarts {
            if self.rng.below(2) == 0 {
                self.world.crash(0, Duration::ZERO);
            } else {
                self.world.stop(0).await;
            }
            self.world.start_all();
            self.traffic(40).await;
        }
        self.world.warehouses[0].set_conduct(Conduct::Works);
        let seconds = pick(&mut self.rng, &[60, 400]);
        self.traffic(seconds).await;
        self.good_letters() - before
    }
}

/// I14: an outage that ends before `give_up_after` costs only its first messages a dead letter.
pub(crate) async fn run(seed: u64) -> Result<u64, Failure> {
    let mut rng = Rng::seeded(seed);
    let mut run = Run {
        world: World::new(setup(seed, &mut rng)),
        bad: HashSet::new(),
        bad_per_mille: pick(&mut rng, &[0, 30]),
        rng,
    };
    run.world.has_destinations = run.world.setup.delivery.order == Order::Any;
    run.world.start_all();
    run.traffic(10).await;
    let mut costs = Vec::new();
    for _ in 0..=run.rng.below(3) {
        let restarts = run.rng.below(3);
        costs.push(run.outage(restarts).await);
    }
    let is_settled = run.world.settle_down(900 * SECOND).await;
    if is_settled && costs.iter().all(|cost| *cost <= LETTERS_PER_OUTAGE) {
        return Ok(run.world.journal().read(<[_]>::len) as u64);
    }
    let text = format!(
        "{:?}\nsettled: {is_settled}; dead letters of good messages in each outage: {costs:?}",
        run.world.setup
    );
    Err(Failure { seed, text })
}
