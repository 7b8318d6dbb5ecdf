//! Outages of hours that the daemons survive. No process crashes, so no message may be suspected, however often it
//! was delivered.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_delivery::Order;
use jetsink_doubles::Conduct;
use jetsink_runner::{DeliverySettings, TemporaryFailureAction};
use tokio::time::Instant;

use super::{is_ready, publish, settle_and_check, until};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

fn setup(daemons: usize, temporary_failure_action: TemporaryFailureAction) -> Setup {
    let order = if temporary_failure_action == TemporaryFailureAction::HoldBatch {
        Order::Stream
    } else {
        Order::Any
    };
    let retry = Backoff {
        max: Duration::from_secs(3),
        ..Backoff::default()
    };
    Setup {
        durable: DurableConfig {
            ack_wait: Duration::from_secs(10),
            ..DurableConfig::default()
        },
        delivery: DeliverySettings {
            temporary_failure_action,
            order,
            retry,
            ..DeliverySettings::default()
        },
        daemons,
        ..Setup::default()
    }
}

/// For hours the destination accepts nothing, but from time to time a probe passes.
async fn flapping(daemons: usize, action: TemporaryFailureAction) {
    let mut world = World::new(setup(daemons, action));
    let rng = &mut Rng::seeded(7);
    publish(&world, 20);
    world.warehouses[0].set_latency(Duration::from_secs(2));
    world.start_all();
    let end = Instant::now() + Duration::from_secs(crate::scaled(2, 4) * 3_600);
    while Instant::now() < end {
        world.warehouses[0].set_conduct(Conduct::DownToWrites);
        world
            .pass(Duration::from_millis(1_000 + rng.below(3_000)))
            .await;
        let down = if rng.below(2) == 0 {
            Conduct::Down
        } else {
            Conduct::Transient {
                probe_passes: false,
            }
        };
        world.warehouses[0].set_conduct(down);
        world.pass(Duration::from_secs(5 + rng.below(30))).await;
    }
    assert_eq!(world.server.dead_letters(), []);
    world.warehouses[0].set_conduct(Conduct::Works);
    world.warehouses[0].set_latency(Duration::from_millis(1));
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(world.server.dead_letters(), []);
    // One daemon can store everything while the other still waits for its next probe.
    let all_are_ready = |world: &World| (0..daemons).all(|slot| is_ready(world, slot));
    until(
        &mut world,
        Duration::from_secs(5),
        "all daemons are ready",
        all_are_ready,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_flaps_for_hours_costs_a_lone_daemon_nothing() {
    flapping(1, TemporaryFailureAction::HoldBatch).await;
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_flaps_for_hours_costs_two_daemons_nothing() {
    flapping(2, TemporaryFailureAction::HoldBatch).await;
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_flaps_for_hours_costs_nothing_with_naks() {
    flapping(2, TemporaryFailureAction::Nak).await;
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_flaps_for_hours_costs_nothing_with_silence() {
    flapping(2, TemporaryFailureAction::LeaveUnacked).await;
}

/// Restarting a daemon many times while its destination is down must not dead-letter the first messages.
#[tokio::test(start_paused = true)]
async fn restarts_during_an_outage_cost_nothing() {
    let mut world = World::new(setup(1, TemporaryFailureAction::HoldBatch));
    publish(&world, 3);
    world.warehouses[0].set_conduct(Conduct::Down);
    for _ in 0..40 {
        world.start_all();
        world.pass(Duration::from_secs(60)).await;
        assert!(!is_ready(&world, 0));
        world.stop(0).await;
    }
    world.warehouses[0].set_conduct(Conduct::Works);
    world.start_all();
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(world.server.dead_letters(), []);
}
