//! One simulated run from one seed, in which the last write of each key wins, while connections
//! break, the server is killed, and up to three daemons come and go. The subject of a message is its key.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::Conduct;
use jetsink_runner::DeliverySettings;

use crate::invariants::Expectations;
use crate::model_stream::{DurableConfig, Network};
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);

fn world(seed: u64, rng: &mut Rng) -> World {
    let mut delivery = DeliverySettings {
        batch_size: pick(rng, &[1, 20, 100]),
        order: pick(rng, &[Order::Any, Order::Stream]),
        keeps_key_order: true,
        // Probation is the one thing that outranks the order.
        crash_limit: 100,
        ..DeliverySettings::default()
    };
    delivery.partial_outages.has_subjects_as_keys = rng.below(2) == 0;
    let mut world = World::new(Setup {
        delivery,
        durable: DurableConfig {
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        daemons: 1 + size(rng, 3),
        seed,
        ..Setup::default()
    });
    world.has_destinations = true;
    world.warehouses[0].set_latency(pick(rng, &[SECOND / 500, SECOND / 10]));
    world
}

/// Begins one kind of trouble.
async fn disturb(world: &mut World, rng: &mut Rng) {
    let slot = size(rng, world.daemons.len());
    let pause = pick(rng, &[Duration::ZERO, 20 * SECOND]);
    match rng.below(8) {
        0 | 1 => {
            let daemons = world.daemons[slot].iter();
            daemons.for_each(|daemon| daemon.connection.disconnect());
        }
        2 => world.server.kill_server(),
        3 => {
            for sequence in world.server.unsettled().into_iter().take(5) {
                world.server.redeliver_now(sequence);
            }
        }
        4 => world.crash(slot, pause),
        5 => drop(world.stop(slot).await),
        6 => world.warehouses[0].set_conduct(Conduct::Down),
        _ => world.server.set_network(Network {
            lost_deliveries: 0.1,
            ..Network::default()
        }),
    }
}

fn mend(world: &mut World) {
    world.warehouses[0].set_conduct(Conduct::Works);
    world.server.set_network(Network::default());
    world.server.reconnect_all();
    world.start_all();
}

/// I13: once everything is settled, the last write of each key is its newest message.
pub(crate) async fn run(seed: u64) -> Result<u64, Failure> {
    let rng = &mut Rng::seeded(seed);
    let mut world = world(seed, rng);
    world.start_all();
    let keys = pick(rng, &[1, 5, 50]);
    let mut expected = BTreeMap::new();
    let mut publish = |world: &World, rng: &mut Rng| {
        for _ in 0..pick(rng, &[0, 3, 60]) {
            let key = format!("src.{}", rng.below(keys));
            expected.insert(key.clone(), world.publish(&key, false));
        }
    };
    for _ in 0..=rng.below(5) {
        publish(&world, rng);
        world
            .pass(pick(rng, &[SECOND / 100, SECOND / 3, 9 * SECOND]))
            .await;
        disturb(&mut world, rng).await;
        publish(&world, rng);
        world
            .pass(pick(rng, &[SECOND, 12 * SECOND, 90 * SECOND]))
            .await;
        mend(&mut world);
    }
    publish(&world, rng);
    let is_settled = world.settle_down(600 * SECOND).await;
    let records = world.warehouses[0].records().into_iter();
    let state = BTreeMap::from_iter(records.map(|record| (record.subject, record.identity)));
    let violations = world.check(&Expectations {
        // A simulated daemon does not report that it is disconnected.
        time_limit: 600 * SECOND,
        ..world.expectations(HashSet::new())
    });
    if is_settled
        && violations.is_empty()
        && state == expected
        && world.server.dead_letters().is_empty()
    {
        return Ok(world.journal().read(<[_]>::len) as u64);
    }
    expected.retain(|key, newest| state.get(key) != Some(newest));
    let entries = world.journal().entries();
    let journal = Vec::from_iter(entries.iter().map(ToString::to_string)).join("\n");
    let text = format!(
        "seed {seed}, {:?}\n{journal}\nsettled: {is_settled}; not the last write: {expected:?}; {violations:?}",
        world.setup
    );
    Err(Failure { seed, text })
}
