//! The window of an endpoint that is fast, slow, or turns slow, with a distant server.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::{BacklogStrategy, Guarantee, Order};
use jetsink_doubles::RecordFault;
use jetsink_runner::{DeliverySettings, Ended};
use tokio::time::Instant;

use super::{settle_and_check, until, world_with};
use crate::model_stream::Network;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const ROUND_TRIP: Duration = Duration::from_millis(100);
/// The times of a write at which four writes store 100,000 and 400 messages a second.
const FAST: Duration = Duration::from_millis(4);
const SLOW: Duration = SECOND;

fn backlog(messages: usize, write_time: Duration) -> World {
    let mut setup = Setup {
        delivery: DeliverySettings {
            batch_size: 2500,
            grows_from: Some(100),
            backlog_strategy: BacklogStrategy::Window,
            order: Order::Any,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.durable.max_ack_pending = 10_134;
    // The model of a replicated durable uses jetsink's own rules for pulls.
    setup.durable.quorum_latency = Some(Duration::from_millis(1));
    setup.durable.max_batch = 5000;
    let world = world_with(setup, messages);
    world.server.set_network(Network {
        delivery_latency: ROUND_TRIP / 2,
        settlement_latency: ROUND_TRIP / 2,
        ..Network::default()
    });
    world.warehouses[0].set_latency(write_time);
    world
}

async fn store(world: &mut World, messages: usize) {
    until(world, 60 * SECOND, "the messages are stored", |world| {
        world.warehouses[0].len() >= messages
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_fast_endpoint_gets_thousands_of_messages_in_each_round_trip() {
    let mut world = backlog(60_000, FAST);
    let began = Instant::now();
    store(&mut world, 20_000).await;
    let ramp = began.elapsed();
    store(&mut world, 60_000).await;
    let steady = began.elapsed() - ramp;
    assert!(
        ramp < 16 * ROUND_TRIP && steady < 11 * ROUND_TRIP,
        "{ramp:?}, then {steady:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_endpoint_keeps_the_ordinary_window() {
    let mut world = backlog(5000, SLOW);
    until(&mut world, 60 * SECOND, "all are stored", |world| {
        assert!(world.in_hand() <= 400);
        world.warehouses[0].len() == 5000
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_returns_the_window_of_an_endpoint_that_has_turned_slow() {
    let mut world = backlog(40_000, FAST);
    store(&mut world, 15_000).await;
    world.warehouses[0].set_latency(SLOW);
    world.pass(SECOND).await;
    assert!(world.in_hand() > 5000, "{}", world.in_hand());
    let began = Instant::now();
    let clean = Ended {
        drained: true,
        unfinished: 0,
        has_lost_nothing: true,
    };
    assert_eq!(world.stop(0).await, Some(clean));
    assert!(began.elapsed() < 11 * SECOND, "{:?}", began.elapsed());
    world.warehouses[0].set_latency(FAST);
    world.start(0);
    settle_and_check(&mut world, 120 * SECOND, HashSet::new(), HashSet::new()).await;
}

#[tokio::test(start_paused = true)]
async fn a_wide_window_of_failing_messages_does_not_stop_the_others() {
    let mut world = backlog(22_000, FAST);
    for sequence in (10_000..22_000).step_by(2) {
        world.warehouses[0].set_record_fault(sequence, Some(RecordFault::Individual));
    }
    store(&mut world, 16_000).await;
}
