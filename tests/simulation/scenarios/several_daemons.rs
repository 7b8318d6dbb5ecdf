//! Daemons that share a durable, and copies of one message.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{Guarantee, Order, SettlementKind};
use jetsink_diagnostics::NotReady;
use jetsink_doubles::{Conduct, Step};
use jetsink_runner::DeliverySettings;

use super::{count, publish, settle_and_check, stored_sequences, until, world_with};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const ACK_WAIT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The sink of one of two daemons fails while both have messages in memory; the other one gets them within `time_limit`.
async fn does_not_starve_its_sibling(conduct: Conduct, time_limit: Duration) {
    let mut world = World::new(Setup {
        durable: DurableConfig {
            ack_wait: ACK_WAIT,
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        delivery: DeliverySettings {
            batch_size: 50,
            write_timeout: WRITE_TIMEOUT,
            ..DeliverySettings::default()
        },
        daemons: 2,
        own_warehouses: true,
        ..Setup::default()
    });
    world.start_all();
    world.warehouses[0].set_latency(Duration::from_secs(5));
    world.warehouses[1].set_latency(Duration::from_secs(5));
    publish(&world, 300);
    let both_hold = |world: &World| {
        world
            .daemons
            .iter()
            .flatten()
            .all(|daemon| daemon.metrics.in_hand_messages.value() >= 50)
    };
    until(
        &mut world,
        Duration::from_secs(60),
        "both daemons have messages in memory",
        both_hold,
    )
    .await;
    world.warehouses[0].set_conduct(conduct);
    for warehouse in &world.warehouses {
        warehouse.set_latency(Duration::from_millis(1));
    }
    let everything = |world: &World| {
        world
            .warehouses
            .iter()
            .map(jetsink_doubles::Warehouse::len)
            .sum::<usize>()
            >= 300
    };
    until(
        &mut world,
        time_limit,
        "the sibling has stored everything",
        everything,
    )
    .await;
    assert!(!super::is_ready(&world, 0) && super::is_ready(&world, 1));
    settle_and_check(&mut world, ACK_WAIT, HashSet::new(), HashSet::new()).await;
}

#[tokio::test(start_paused = true)]
async fn a_daemon_with_a_full_disk_does_not_starve_its_sibling() {
    does_not_starve_its_sibling(Conduct::Down, ACK_WAIT * 2).await;
}

/// Three writes run into their deadline, one after the other, before the sink counts as down.
#[tokio::test(start_paused = true)]
async fn a_daemon_with_a_disk_that_hangs_does_not_starve_its_sibling() {
    does_not_starve_its_sibling(Conduct::Hangs, WRITE_TIMEOUT * 8 + ACK_WAIT * 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_daemon_keeps_its_leases_while_the_sink_is_down() {
    let mut world = world_with(
        Setup {
            durable: DurableConfig {
                ack_wait: ACK_WAIT,
                ..DurableConfig::default()
            },
            ..Setup::default()
        },
        100,
    );
    world.warehouses[0].set_latency(Duration::from_secs(2));
    until(
        &mut world,
        Duration::from_secs(60),
        "some are in memory",
        |world| world.in_hand() >= 50,
    )
    .await;
    world.warehouses[0].set_conduct(Conduct::Down);
    world.pass(ACK_WAIT * 6).await;
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    let again = count(
        &world,
        |step| matches!(step, Step::Delivered { count, .. } if *count > 1),
    );
    assert_eq!(again, 0, "the server delivered nothing twice");
}

/// The server delivers a message again while the sink still writes it.
async fn second_delivery_in_hand(conduct: Conduct, records: usize) {
    let mut world = world_with(
        Setup {
            durable: DurableConfig {
                ack_wait: ACK_WAIT,
                ..DurableConfig::default()
            },
            guarantee: Guarantee::AtLeastOnce,
            ..Setup::default()
        },
        1,
    );
    world.warehouses[0].set_latency(Duration::from_secs(2));
    until(
        &mut world,
        Duration::from_secs(10),
        "the message is in memory",
        |world| world.in_hand() == 1,
    )
    .await;
    world.warehouses[0].set_conduct(conduct);
    world.server.redeliver_now(1);
    let twice = |world: &World| count(world, |step| matches!(step, Step::Delivered { .. })) == 2;
    until(
        &mut world,
        Duration::from_secs(10),
        "the server has delivered the message twice",
        twice,
    )
    .await;
    world.pass(Duration::from_secs(1)).await;
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(stored_sequences(&world), vec![1; records]);
    let acks = count(&world, |step| {
        matches!(
            step,
            Step::Settled {
                kind: SettlementKind::Ack,
                ..
            }
        )
    });
    assert_eq!(acks, 2, "both deliveries are settled");
}

#[tokio::test(start_paused = true)]
async fn a_second_delivery_shares_the_commit_of_the_first() {
    second_delivery_in_hand(Conduct::Works, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_delivery_shares_the_commit_of_a_retry_of_the_first() {
    second_delivery_in_hand(
        Conduct::Transient {
            probe_passes: false,
        },
        1,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_second_delivery_shares_the_dead_letter_of_the_first() {
    let mut world = World::new(Setup::default());
    world
        .server
        .set_dead_letters(crate::model_stream::DeadLetterConduct::Missing);
    let bad = HashSet::from([world.publish("src.a", true)]);
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(10),
        "the message is in memory",
        |world| world.in_hand() == 1,
    )
    .await;
    world.server.redeliver_now(1);
    world.pass(Duration::from_secs(10)).await;
    world
        .server
        .set_dead_letters(crate::model_stream::DeadLetterConduct::Works);
    settle_and_check(&mut world, Duration::from_secs(120), bad, HashSet::new()).await;
    let acks = count(&world, |step| {
        matches!(
            step,
            Step::Settled {
                kind: SettlementKind::Ack,
                ..
            }
        )
    });
    assert_eq!((world.server.dead_letters().len(), acks), (1, 2));
}

/// A write takes longer than the ack wait, and the sink looks for its messages only when it begins. One daemon loses the server
/// for a while, so the other one gets its messages.
#[tokio::test(start_paused = true)]
async fn a_daemon_without_a_connection_writes_nothing_that_its_sibling_can_get() {
    let mut rng = Rng::seeded(1);
    for round in 0..20 {
        let setup = Setup {
            durable: DurableConfig {
                ack_wait: ACK_WAIT,
                ..DurableConfig::default()
            },
            delivery: DeliverySettings {
                write_timeout: Duration::from_secs(60),
                linger: Duration::from_secs(1),
                order: Order::Any,
                ..DeliverySettings::default()
            },
            guarantee: Guarantee::OnceWithOneWriter,
            daemons: 2,
            seed: round,
            ..Setup::default()
        };
        let mut world = world_with(setup, 0);
        world.pass(Duration::from_secs(1)).await;
        world.warehouses[0].set_latency(Duration::from_secs(10 + rng.below(50)));
        publish(&world, 40);
        world
            .pass(Duration::from_millis(1_000 + rng.below(10_000)))
            .await;
        let connection = world.daemons[0]
            .as_ref()
            .expect("it runs")
            .connection
            .clone();
        connection.disconnect();
        world.pass(Duration::from_millis(rng.below(60_000))).await;
        connection.reconnect();
        settle_and_check(
            &mut world,
            Duration::from_secs(1200),
            HashSet::new(),
            HashSet::new(),
        )
        .await;
        let mut stored = stored_sequences(&world);
        stored.sort_unstable();
        assert_eq!(stored, (1..=40).collect::<Vec<_>>(), "round {round}");
    }
}

/// The server confirms in-progress too late during each write, so jetsink aborts every write.
#[tokio::test(start_paused = true)]
async fn lost_ownership_counts_against_neither_the_sink_nor_the_messages() {
    let setup = Setup {
        durable: DurableConfig {
            ack_wait: ACK_WAIT,
            ..DurableConfig::default()
        },
        delivery: DeliverySettings {
            linger: Duration::from_secs(1),
            order: Order::Any,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::OnceWithOneWriter,
        ..Setup::default()
    };
    let mut world = world_with(setup, 0);
    world.pass(Duration::from_secs(1)).await;
    world.warehouses[0].set_latency(3 * ACK_WAIT);
    publish(&world, 40);
    let daemon = world.daemons[0].as_ref().expect("it runs");
    let (connection, health) = (daemon.connection.clone(), daemon.health.clone());
    for _ in 0..20 {
        connection.disconnect();
        world.pass(ACK_WAIT.mul_f64(0.6)).await;
        connection.reconnect();
        world.pass(ACK_WAIT.mul_f64(0.3)).await;
    }
    let reasons = health.reasons();
    assert!(
        matches!(&reasons[..], [(NotReady::NoProgress, detail)] if detail.contains("raise the ack wait")),
        "{reasons:?}"
    );

    settle_and_check(&mut world, 10 * ACK_WAIT, HashSet::new(), HashSet::new()).await;
    // The first message does not wait for the others. Failures would have split their batch.
    let writes = count(&world, |step| matches!(step, Step::Wrote { .. }));
    assert_eq!(writes, 2);
    assert!(health.is_ready(), "{:?}", health.reasons());
}
