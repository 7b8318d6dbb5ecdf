//! Where the last write wins, one daemon works and the others stand by, and a killed server sets no
//! key back. The subject of a message is its URL.

use std::time::Duration;

use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::Conduct;
use jetsink_runner::DeliverySettings;

use super::{is_ready, publish, stored_sequences, until};
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const ACK_WAIT: Duration = Duration::from_secs(30);

fn world(change: impl FnOnce(&mut Setup)) -> World {
    let mut setup = Setup {
        delivery: DeliverySettings {
            batch_size: 10,
            order: Order::Any,
            keeps_key_order: true,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        daemons: 2,
        own_warehouses: true,
        ..Setup::default()
    };
    change(&mut setup);
    let mut world = World::new(setup);
    world.has_destinations = true;
    world
}

/// A world in which daemon 0 works, and daemon 1 has come later.
async fn with_standby(change: impl FnOnce(&mut Setup)) -> World {
    let mut world = world(change);
    world.start(0);
    world.pass(SECOND).await;
    world.start(1);
    world.pass(2 * SECOND).await;
    world
}

async fn traffic(world: &mut World, seconds: usize) {
    for _ in 0..seconds {
        publish(world, 10);
        world.pass(SECOND).await;
    }
}

fn stored(world: &World) -> [usize; 2] {
    [0, 1].map(|slot| world.warehouses[slot].len())
}

fn standbys(world: &World) -> i64 {
    let daemons = world.daemons.iter().flatten();
    daemons
        .map(|daemon| daemon.metrics.standing_by.value())
        .sum()
}

#[tokio::test(start_paused = true)]
async fn a_second_daemon_is_ready_and_takes_over_after_a_stop() {
    let mut world = with_standby(|_| {}).await;
    traffic(&mut world, 60).await;
    assert_eq!((stored(&world), standbys(&world)), ([600, 0], 1));
    assert!(is_ready(&world, 0) && is_ready(&world, 1));
    world.stop(0).await;
    traffic(&mut world, 3).await;
    assert_eq!((stored(&world), standbys(&world)), ([600, 30], 0));
}

#[tokio::test(start_paused = true)]
async fn a_standby_takes_over_after_a_kill_and_from_a_sink_that_is_down() {
    for is_killed in [true, false] {
        let mut world = with_standby(|_| {}).await;
        world.warehouses[0].set_conduct(Conduct::Down);
        traffic(&mut world, 2).await;
        if is_killed {
            world.crash(0, 100 * ACK_WAIT);
        }
        let has_taken_over = |world: &World| stored(world) == [0, 20];
        until(&mut world, 2 * ACK_WAIT, "daemon 1 writes", has_taken_over).await;
        world.warehouses[0].set_conduct(Conduct::Works);
        world.pass(2 * ACK_WAIT).await;
        traffic(&mut world, 5).await;
        assert_eq!(stored(&world), [0, 70], "killed: {is_killed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_gets_all_messages_of_a_worker_whose_writes_fail_slowly() {
    for (order, seconds) in [
        (Order::Any, 1),
        (Order::Any, 20),
        (Order::Stream, 1),
        (Order::Stream, 20),
    ] {
        let mut world = with_standby(|setup| {
            setup.delivery.order = order;
            setup.delivery.partial_outages.has_subjects_as_keys = order == Order::Stream;
        })
        .await;
        world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
        world.warehouses[0].set_latency(seconds * SECOND);
        traffic(&mut world, 2).await;
        assert!(
            world.settle_down(12 * ACK_WAIT).await,
            "{order:?} {seconds}"
        );
        assert_eq!(stored(&world), [0, 20], "{order:?} {seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_daemons_that_start_together_one_gives_way() {
    for backlog in [0, 2_000] {
        let mut world = world(|_| {});
        publish(&world, backlog);
        for warehouse in &world.warehouses {
            warehouse.set_latency(SECOND / 10);
        }
        world.start_all();
        world.pass(ACK_WAIT / 2).await;
        assert_eq!(standbys(&world), 1, "{backlog}");
        assert!(world.settle_down(2 * ACK_WAIT).await, "{backlog}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_worker_keeps_its_work_and_no_message_nears_the_crash_limit() {
    let mut world = with_standby(|setup| {
        setup.delivery.order = Order::Stream;
        setup.delivery.batch_size = 1;
        setup.own_warehouses = false;
    })
    .await;
    world.warehouses[0].set_latency(20 * SECOND);
    publish(&world, 100);
    assert!(world.settle_down(110 * 20 * SECOND).await);
    assert_eq!(stored_sequences(&world), Vec::from_iter(1..=100));
}

#[tokio::test(start_paused = true)]
async fn without_an_order_between_daemons_both_work() {
    let changes: [fn(&mut Setup); 2] = [
        |setup| setup.delivery.keeps_key_order = false,
        |setup| setup.delivery.shares_durable = true,
    ];
    for change in changes {
        let mut world = with_standby(change).await;
        traffic(&mut world, 30).await;
        let [first, second] = stored(&world);
        assert!(first > 0 && second > 0 && first + second == 300);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_acknowledgement_the_server_forgets_is_not_written_again() {
    let mut redeliveries = 0;
    for milliseconds in 95..130 {
        let mut world = world(|setup| {
            setup.daemons = 1;
            setup.durable.forgetful = true;
        });
        world.warehouses[0].set_latency(SECOND / 20);
        for _ in 0..5 {
            world.publish("src.a", false);
        }
        world.start(0);
        world.pass(Duration::from_millis(milliseconds)).await;
        world.server.kill_server();
        world.server.reconnect_all();
        assert!(world.settle_down(3 * ACK_WAIT).await);
        assert_eq!(stored_sequences(&world), [1, 2, 3, 4, 5], "{milliseconds}");
        redeliveries += world.daemons[0]
            .as_ref()
            .unwrap()
            .metrics
            .redeliveries_received
            .value();
    }
    assert!(redeliveries > 0, "the server has forgotten nothing");
}

#[tokio::test(start_paused = true)]
async fn a_reset_durable_is_written_again() {
    let mut world = world(|setup| setup.daemons = 1);
    world.start(0);
    traffic(&mut world, 1).await;
    world.server.reset_consumer(4);
    assert!(world.settle_down(ACK_WAIT).await);
    assert_eq!(world.warehouses[0].len(), 17);
}
