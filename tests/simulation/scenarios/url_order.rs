//! Concurrent requests that keep the order of each URL. The subject of a message is its URL.

use std::collections::HashMap;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::{Conduct, DestinationFault, RecordFault};
use jetsink_runner::DeliverySettings;

use super::dead_letter_sequences;
use crate::workload::pick;
use crate::world::{Setup, Treatment, World};

const SECOND: Duration = Duration::from_secs(1);
const FAILING: &str = "src.failing";

/// A daemon with 100 permits, and a waiting room for 200 more messages.
fn world(change: impl FnOnce(&mut Setup)) -> World {
    let mut setup = Setup {
        delivery: DeliverySettings {
            batch_size: 25,
            order: Order::Any,
            keeps_key_order: true,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.delivery.partial_outages.looks_like_bad_messages = true;
    setup.durable.max_ack_pending = 325;
    change(&mut setup);
    let mut world = World::new(setup);
    world.has_destinations = true;
    world.warehouses[0].set_latency(SECOND / 50);
    world.start(0);
    world
}

/// Publishes a healthy message and one for the failing URL each second.
async fn traffic(world: &mut World, seconds: usize) {
    for _ in 0..seconds {
        world.publish(FAILING, false);
        world.publish("src.healthy", false);
        world.pass(SECOND).await;
    }
}

/// Not even a repeat may follow a newer message.
fn assert_order(world: &World) {
    let mut newest = HashMap::new();
    for record in world.warehouses[0].records() {
        let before = newest.insert(record.subject, record.identity);
        assert!(
            before <= Some(record.identity),
            "seed {}: {} after {before:?}",
            world.setup.seed,
            record.identity
        );
    }
}

#[test]
fn the_order_survives_random_failures_outages_kills_and_stops() {
    for seed in 1..=crate::scaled(12, 300) {
        // The tasks of a world end only with their runtime.
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap()
            .block_on(run_random_faults(seed));
    }
}

async fn run_random_faults(seed: u64) {
    let rng = &mut Rng::seeded(seed);
    let mut world = world(|setup| {
        setup.seed = seed;
        setup.delivery.batch_bytes = pick(rng, &[32 << 10, 1 << 20]);
    });
    let urls = pick(rng, &[1, 4, 40]);
    for _ in 0..4 {
        let at_random = Conduct::FailsAtRandom {
            percent: 10,
            is_individual: true,
        };
        let conduct = pick(
            rng,
            &[
                Conduct::Works,
                at_random,
                at_random,
                Conduct::Transient { probe_passes: true },
            ],
        );
        world.warehouses[0].set_conduct(conduct);
        world.warehouses[0].set_latency(pick(rng, &[SECOND / 50, SECOND]));
        world.warehouses[0].set_destination_fault(
            "src.0",
            pick(
                rng,
                &[
                    None,
                    None,
                    Some(DestinationFault::Hangs),
                    Some(DestinationFault::Throttles(Some(SECOND))),
                ],
            ),
        );
        for _ in 0..rng.below(150) {
            let treatment = pick(rng, &[Treatment::Keep, Treatment::Keep, Treatment::Grow]);
            world.publish_for(&format!("src.{}", rng.below(urls)), false, treatment);
        }
        world
            .pass(pick(rng, &[SECOND / 9, 3 * SECOND, 40 * SECOND]))
            .await;
        match rng.below(3) {
            0 => world.crash(0, Duration::ZERO),
            1 => drop(world.stop(0).await),
            _ => {}
        }
        world.start_all();
    }
    world.warehouses[0].set_conduct(Conduct::Works);
    world.warehouses[0].set_latency(SECOND / 50);
    world.warehouses[0].set_destination_fault("src.0", None);
    assert!(world.settle_down(300 * SECOND).await, "seed {seed}");
    assert_eq!(
        (dead_letter_sequences(&world), world.abandoned_catch_ups()),
        (vec![], 0),
        "seed {seed}"
    );
    assert_order(&world);
}

#[tokio::test(start_paused = true)]
async fn a_failing_url_uses_the_waiting_room_and_pauses_others_only_until_the_limit() {
    let mut world = world(|_| {});
    world.warehouses[0].set_destination_fault(FAILING, Some(DestinationFault::Unclear));
    traffic(&mut world, 250).await;
    assert_eq!(world.warehouses[0].len(), 250);
    traffic(&mut world, 340).await;
    assert_eq!(world.server.dead_letters().len(), 0);
    traffic(&mut world, 210).await;
    assert_eq!(world.warehouses[0].len(), 800);
    world.warehouses[0].set_destination_fault(FAILING, None);
    assert!(world.settle_down(120 * SECOND).await);
    assert_eq!(
        world.warehouses[0].len() + world.server.dead_letters().len(),
        1600
    );
    assert_order(&world);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_url_that_fills_the_memory_before_its_first_timeout_is_given_up() {
    let mut world = world(|_| {});
    world.warehouses[0].set_destination_fault(FAILING, Some(DestinationFault::Hangs));
    for number in 0..2000 {
        world.publish(
            if number % 4 == 0 {
                FAILING
            } else {
                "src.healthy"
            },
            false,
        );
    }
    world.pass(1500 * SECOND).await;
    assert_eq!(world.warehouses[0].len(), 1500);
}

#[tokio::test(start_paused = true)]
async fn a_bad_message_costs_the_later_messages_of_its_url_no_dead_letter() {
    let mut world = world(|_| {});
    world.warehouses[0].set_record_fault(3, Some(RecordFault::Individual));
    traffic(&mut world, 700).await;
    assert_eq!(
        (dead_letter_sequences(&world), world.warehouses[0].len()),
        (vec![3], 1399)
    );
    assert_order(&world);
}

#[tokio::test(start_paused = true)]
async fn a_stop_gives_back_the_queue_of_a_slow_url() {
    let mut world = world(|_| {});
    world.warehouses[0].set_latency(SECOND);
    for _ in 0..200 {
        world.publish("src.slow", false);
    }
    world.pass(10 * SECOND).await;
    assert!(world.stop(0).await.unwrap().drained);
    world.start_all();
    assert!(world.settle_down(300 * SECOND).await);
    assert_eq!(world.warehouses[0].len(), 200);
    assert_order(&world);
}
