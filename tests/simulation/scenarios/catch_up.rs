//! With `delivery.strict` the order survives crashes and lost deliveries.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{Budget, Confirm};
use jetsink_diagnostics::NotReady;
use jetsink_doubles::Step;
use jetsink_runner::DeliverySettings;
use tokio::time::{Instant, advance};

use super::{count, dead_letter_sequences, publish, settle_and_check, stored_sequences, until};
use crate::model_stream::{DurableConfig, Network};
use crate::world::{Setup, World};

const ACK_WAIT: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_secs(600);

fn setup() -> Setup {
    Setup {
        delivery: DeliverySettings {
            batch_size: 50,
            strict: true,
            ..DeliverySettings::default()
        },
        durable: DurableConfig {
            ack_wait: ACK_WAIT,
            ..DurableConfig::default()
        },
        ..Setup::default()
    }
}

/// A world whose daemon was killed with a full memory, and is about to start again.
async fn after_a_crash(setup: Setup) -> World {
    let mut world = World::new(setup);
    publish(&world, 1_000);
    world.warehouses[0].set_latency(Duration::from_millis(500));
    world.start(0);
    until(&mut world, LONG, "the memory is full", |world| {
        world.in_hand() == 200
    })
    .await;
    world.crash(0, Duration::ZERO);
    world.warehouses[0].set_latency(Duration::from_millis(1));
    world
}

fn is_catching_up(world: &World) -> bool {
    let daemons = world.daemons.iter().flatten();
    let mut reasons = daemons.flat_map(|daemon| daemon.health.reasons());
    reasons.any(|(reason, _)| reason == NotReady::CatchingUp)
}

/// Returns how long it took.
async fn settle(world: &mut World) -> Duration {
    let began = Instant::now();
    settle_and_check(world, LONG, HashSet::new(), HashSet::new()).await;
    began.elapsed()
}

fn assert_in_order(world: &World, messages: u64) {
    assert_eq!(stored_sequences(world), Vec::from_iter(1..=messages));
    assert_eq!(world.abandoned_catch_ups(), 0);
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_the_daemon_says_that_it_waits_and_goes_on_after_one_ack_wait() {
    let mut world = after_a_crash(setup()).await;
    until(&mut world, ACK_WAIT / 4, "it catches up", is_catching_up).await;
    let took = settle(&mut world).await;
    assert!(took < ACK_WAIT + Duration::from_secs(2), "{took:?}");
    assert_in_order(&world, 1_000);
}

#[tokio::test(start_paused = true)]
async fn redeliveries_that_are_due_and_fill_the_memory_exactly_cost_no_second_ack_wait() {
    let mut world = after_a_crash(setup()).await;
    world.setup.durable.max_ack_pending = 200;
    world.restart_at[0] = Some(Instant::now() + 2 * ACK_WAIT);
    let took = settle(&mut world).await;
    assert!(took < 2 * ACK_WAIT + Duration::from_secs(2), "{took:?}");
    assert_in_order(&world, 1_000);
}

#[tokio::test(start_paused = true)]
async fn after_a_graceful_stop_nothing_waits() {
    let mut world = World::new(setup());
    for _ in 0..2 {
        publish(&world, 100);
        world.start(0);
        let took = settle(&mut world).await;
        assert!(took < Duration::from_secs(1), "{took:?}");
        world.stop(0).await.unwrap();
    }
    assert_in_order(&world, 200);
}

#[tokio::test(start_paused = true)]
async fn crashes_and_stops_while_catching_up_keep_the_order() {
    let mut world = after_a_crash(setup()).await;
    world.warehouses[0].set_latency(Duration::from_millis(500));
    // The last of these crashes makes suspects of the old messages, but not of the newer ones.
    for _ in 0..3 {
        until(&mut world, LONG, "it has caught up", |world| {
            world.in_hand() > 100 && !is_catching_up(world)
        })
        .await;
        world.crash(0, Duration::ZERO);
    }
    until(&mut world, LONG, "it catches up", is_catching_up).await;
    let ended = world.stop(0).await.unwrap();
    assert!(ended.drained && ended.unfinished == 0, "{ended:?}");
    world.warehouses[0].set_latency(Duration::from_millis(1));
    world.start(0);
    settle(&mut world).await;
    assert_in_order(&world, 1_000);
}

#[tokio::test(start_paused = true)]
async fn a_daemon_that_was_frozen_drops_its_messages_and_keeps_the_order() {
    let mut world = World::new(setup());
    publish(&world, 1_000);
    world.warehouses[0].set_latency(Duration::from_millis(500));
    world.start(0);
    until(&mut world, LONG, "the memory is full", |world| {
        world.in_hand() == 200
    })
    .await;
    let metrics = Arc::clone(&world.daemons[0].as_ref().unwrap().metrics);
    advance(2 * ACK_WAIT).await;
    let took = settle(&mut world).await;
    assert!(took < 2 * ACK_WAIT, "{took:?}");
    assert!(metrics.deliveries_dropped.value() >= 150);
    assert_in_order(&world, 1_000);
}

#[tokio::test(start_paused = true)]
async fn lost_deliveries_and_acknowledgements_keep_the_order() {
    let mut world = World::new(setup());
    publish(&world, 2_000);
    world.server.set_network(Network {
        lost_deliveries: 0.005,
        lost_settlements: 0.05,
        ..Network::default()
    });
    world.start(0);
    settle(&mut world).await;
    assert!(
        world.daemons[0]
            .as_ref()
            .unwrap()
            .metrics
            .redeliveries_received
            .value()
            > 0
    );
    assert_in_order(&world, 2_000);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_crashes_the_daemon_takes_no_other_to_the_crash_limit() {
    let mut world = World::new(setup());
    let messages = publish(&world, 1_000);
    world.poison.insert(400);
    world.start(0);
    let poison = HashSet::from([messages[399]]);
    settle_and_check(&mut world, LONG, HashSet::new(), poison).await;
    assert_eq!(dead_letter_sequences(&world), [400]);
    assert_eq!(world.warehouses[0].len(), 999);
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_when_the_stream_removes_the_missing_messages() {
    let mut world = after_a_crash(setup()).await;
    until(&mut world, LONG, "it catches up", is_catching_up).await;
    world.server.purge();
    let took = settle(&mut world).await;
    assert!(took < Duration::from_secs(2), "{took:?}");
    assert_eq!(world.abandoned_catch_ups(), 0);
}

#[tokio::test(start_paused = true)]
async fn more_missing_messages_than_fit_in_memory_keep_the_order() {
    let mut world = after_a_crash(setup()).await;
    world.setup.delivery.batch_size = 10;
    settle(&mut world).await;
    assert_in_order(&world, 1_000);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_another_client_keeps_is_awaited_until_the_memory_is_full_and_beyond() {
    let mut world = World::new(setup());
    world.setup.delivery.batch_size = 5;
    let messages = publish(&world, 100);
    let client = world.server.connect(Duration::from_secs(1));
    let one = Budget {
        messages: 1,
        bytes: usize::MAX,
    };
    let kept = client.source().pull(one).await.unwrap().remove(0);
    assert_eq!(kept.identity(), messages[0]);
    world.start(0);
    let mut details = String::new();
    for _ in 0..300 {
        client
            .acker()
            .extend(vec![kept.lease()], Confirm::Nothing)
            .await;
        world.pass(ACK_WAIT / 5).await;
        details += &format!("{:?}", world.daemons[0].as_ref().unwrap().health.reasons());
    }
    assert!(
        details.contains("overdue") && details.contains("raise delivery.max_in_flight_batches")
    );
    assert_eq!(stored_sequences(&world), [0; 0]);
    // The client ends, and the operator follows the advice.
    world.stop(0).await;
    world.setup.delivery.max_in_flight_batches = 100;
    world.start(0);
    settle(&mut world).await;
    assert_in_order(&world, 100);
}

#[tokio::test(start_paused = true)]
async fn two_daemons_on_a_shared_durable_keep_the_order() {
    let mut world = World::new(Setup {
        daemons: 2,
        ..setup()
    });
    publish(&world, 10_000);
    world.warehouses[0].set_latency(Duration::from_millis(100));
    world.start_all();
    let took = settle(&mut world).await;
    assert!(took < 4 * ACK_WAIT, "{took:?}");
    assert_in_order(&world, 10_000);
    let commits = count(&world, |step| matches!(step, Step::Committed { .. }));
    assert_eq!(commits, 10_000);
}
