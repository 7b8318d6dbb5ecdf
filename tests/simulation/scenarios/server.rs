//! A server that goes backwards, and one whose statuses overtake its messages.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::Guarantee;

use super::{publish, settle_and_check, stored_sequences, until, world_with};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const LONG: Duration = Duration::from_secs(600);
/// Four batches, and a quarter of that for parked messages.
const MEMORY: usize = 250;

fn setup() -> Setup {
    let mut setup = Setup::default();
    setup.delivery.batch_size = 50;
    setup
}

/// A world with a slow sink that has stored some of 1,000 messages, and whose memory is full.
async fn in_mid_flow(setup: Setup) -> World {
    let mut world = world_with(setup, 1_000);
    world.warehouses[0].set_latency(Duration::from_millis(300));
    until(&mut world, LONG, "messages are in flight", |world| {
        world.warehouses[0].len() >= 300 && world.in_hand() >= 150
    })
    .await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_reset_with_messages_in_flight_replays_the_stream() {
    for strict in [false, true] {
        let mut setup = setup();
        setup.delivery.strict = strict;
        setup.guarantee = Guarantee::AtLeastOnce;
        let mut world = in_mid_flow(setup).await;
        let before = world.warehouses[0].len();
        world.server.reset_consumer(100);
        let time_limit = Duration::from_secs(30);
        settle_and_check(&mut world, time_limit, HashSet::new(), HashSet::new()).await;
        let since: HashSet<_> = stored_sequences(&world).into_iter().skip(before).collect();
        assert!((100..=1_000).all(|sequence| since.contains(&sequence)));
        assert!(!since.contains(&99));
    }
}

#[tokio::test(start_paused = true)]
async fn new_messages_that_get_the_sequences_of_lost_ones_are_stored() {
    let mut world = in_mid_flow(setup()).await;
    world.server.lose_writes(800);
    let new = publish(&world, 500);
    assert_eq!(new[0].sequence, 201);
    world.pass(Duration::from_secs(1)).await;
    world.server.reconnect_all();
    settle_and_check(&mut world, LONG, HashSet::new(), HashSet::new()).await;
    assert!(new.iter().all(|new| world.warehouses[0].holds(*new)));
}

#[tokio::test(start_paused = true)]
async fn on_a_replicated_durable_the_memory_is_bounded_and_the_order_survives_kills() {
    let mut setup = Setup {
        durable: DurableConfig {
            quorum_latency: Some(Duration::from_millis(20)),
            ..DurableConfig::default()
        },
        ..setup()
    };
    setup.delivery.strict = true;
    let mut world = world_with(setup, 5_000);
    world.warehouses[0].set_latency(Duration::from_millis(100));
    for kill in 1..=10 {
        until(&mut world, LONG, "more messages are stored", |world| {
            assert!(world.server.unsettled().len() <= MEMORY);
            world.warehouses[0].len() >= kill * 450
        })
        .await;
        world.crash(0, Duration::ZERO);
    }
    settle_and_check(&mut world, LONG, HashSet::new(), HashSet::new()).await;
    assert_eq!(stored_sequences(&world), Vec::from_iter(1..=5_000));
    assert_eq!(world.abandoned_catch_ups(), 0);
}
