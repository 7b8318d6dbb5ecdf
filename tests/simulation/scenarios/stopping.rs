//! The orderly stop.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_doubles::{Conduct, Step};
use jetsink_runner::{DeliverySettings, Ended};
use tokio::time::{Instant, sleep};

use super::{count, publish, settle_and_check, stored_sequences, until, world_with};
use crate::model_stream::DeadLetterConduct;
use crate::world::{Setup, World};

const SHUTDOWN: Duration = Duration::from_secs(25);

fn setup() -> Setup {
    Setup {
        delivery: DeliverySettings {
            batch_size: 50,
            shutdown_timeout: SHUTDOWN,
            ..DeliverySettings::default()
        },
        ..Setup::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_in_full_flow_writes_what_is_in_hand_and_repeats_nothing() {
    let mut world = world_with(setup(), 3_000);
    world.warehouses[0].set_latency(Duration::from_millis(20));
    until(&mut world, Duration::from_secs(60), "full flow", |world| {
        world.warehouses[0].len() >= 500
    })
    .await;
    let ended = world.stop(0).await;
    assert_eq!(
        ended,
        Some(Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        })
    );
    assert_eq!(world.server.facts().map(|facts| facts.ack_pending), Some(0));
    world.start(0);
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
    assert_eq!(
        again, 0,
        "after an orderly stop the server delivers nothing again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stop_with_a_sink_that_hangs_ends_in_time_and_loses_nothing() {
    let mut world = world_with(setup(), 300);
    until(
        &mut world,
        Duration::from_secs(60),
        "some are stored",
        |world| world.warehouses[0].len() >= 30,
    )
    .await;
    world.warehouses[0].set_conduct(Conduct::Hangs);
    until(
        &mut world,
        Duration::from_secs(60),
        "some are in memory",
        |world| world.in_hand() >= 30,
    )
    .await;
    let began = Instant::now();
    let ended = world.stop(0).await.expect("it stops");
    assert!(
        began.elapsed() <= SHUTDOWN + Duration::from_millis(1),
        "{:?}",
        began.elapsed()
    );
    assert!(
        !ended.drained && ended.unfinished > 0 && ended.has_lost_nothing,
        "{ended:?}"
    );
    world.warehouses[0].set_conduct(Conduct::Works);
    world.start(0);
    settle_and_check(
        &mut world,
        Duration::from_secs(300),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(world.warehouses[0].len(), 300);
}

#[tokio::test(start_paused = true)]
async fn a_stop_on_hold_gives_everything_back_at_once() {
    let mut world = world_with(setup(), 300);
    world.warehouses[0].set_latency(Duration::from_secs(1));
    until(
        &mut world,
        Duration::from_secs(60),
        "some are in memory",
        |world| world.in_hand() >= 30,
    )
    .await;
    world.warehouses[0].set_conduct(Conduct::Down);
    let holds = |world: &World| !super::is_ready(world, 0);
    until(
        &mut world,
        Duration::from_secs(30),
        "the daemon holds",
        holds,
    )
    .await;
    let ended = world.stop(0).await;
    assert_eq!(
        ended,
        Some(Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        })
    );
    world.warehouses[0].set_conduct(Conduct::Works);
    let began = Instant::now();
    world.start(0);
    settle_and_check(
        &mut world,
        Duration::from_secs(60),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert!(
        began.elapsed() < world.setup.durable.ack_wait,
        "no message waits for an ack wait"
    );
}

/// If jetsink sends a nak while it has an open pull, the message comes back at once, again and again, until it is
/// suspected of crashes.
#[tokio::test(start_paused = true)]
async fn a_write_that_finds_the_sink_down_is_the_last_of_a_stop() {
    let mut world = world_with(setup(), 300);
    world.warehouses[0].set_latency(Duration::from_secs(6));
    until(&mut world, Duration::from_secs(60), "full flow", |world| {
        world.warehouses[0].len() >= 50 && world.in_hand() >= 150
    })
    .await;
    world.warehouses[0].set_conduct(Conduct::Down);
    let holds = |world: &World| !super::is_ready(world, 0);
    until(&mut world, SHUTDOWN, "the daemon holds", holds).await;
    let writes = world.warehouses[0].writes();
    let ended = world.stop(0).await.expect("it stops");
    assert!(ended.drained && ended.unfinished == 0, "{ended:?}");
    assert_eq!(world.warehouses[0].writes(), writes);
    world.warehouses[0].set_conduct(Conduct::Works);
    world.start(0);
    let limit = Duration::from_secs(120);
    settle_and_check(&mut world, limit, HashSet::new(), HashSet::new()).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_on_hold_with_a_wide_pull_open_spends_one_delivery_each() {
    let mut world = world_with(setup(), 3_000);
    until(
        &mut world,
        Duration::from_secs(60),
        "all is stored",
        |world| world.warehouses[0].len() == 3_000,
    )
    .await;
    world.pass(Duration::from_secs(6)).await;
    world.warehouses[0].set_conduct(Conduct::Down);
    publish(&world, 20);
    until(
        &mut world,
        Duration::from_secs(30),
        "the daemon holds",
        |world| !super::is_ready(world, 0),
    )
    .await;
    assert_eq!(
        world.stop(0).await,
        Some(Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        })
    );
    let twice = count(
        &world,
        |step| matches!(step, Step::Delivered { count, .. } if *count > 1),
    );
    assert_eq!(
        twice, 0,
        "the server delivers nothing again to the daemon that stops"
    );
    world.warehouses[0].set_conduct(Conduct::Works);
    world.start(0);
    settle_and_check(
        &mut world,
        Duration::from_secs(60),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(world.warehouses[0].len(), 3_020);
}

#[tokio::test(start_paused = true)]
async fn a_stop_on_hold_waits_for_no_probe_of_a_disk_that_hangs() {
    let mut world = world_with(setup(), 30);
    world.warehouses[0].set_conduct(Conduct::Hangs);
    let holds = |world: &World| {
        world
            .daemons
            .iter()
            .flatten()
            .all(|daemon| daemon.metrics.hold_active.value() == 1)
    };
    until(
        &mut world,
        Duration::from_secs(600),
        "the daemon holds",
        holds,
    )
    .await;
    // By then the daemon has begun its first probe, and has read the durable.
    world.pass(Duration::from_secs(15)).await;
    let began = Instant::now();
    assert_eq!(
        world.stop(0).await,
        Some(Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        })
    );
    assert!(
        began.elapsed() < Duration::from_secs(10),
        "{:?}",
        began.elapsed()
    );
    world.warehouses[0].set_conduct(Conduct::Works);
    world.start(0);
    settle_and_check(
        &mut world,
        Duration::from_secs(60),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
}

/// An idle daemon probes its sink from time to time. Messages that arrive meanwhile are written, also if the stop
/// begins at the same moment.
#[tokio::test(start_paused = true)]
async fn a_stop_while_an_idle_daemon_tries_its_sink_repeats_nothing() {
    let mut world = world_with(setup(), 0);
    world.warehouses[0].set_latency(Duration::from_secs(1));
    for step in 0..20 {
        world.start(0);
        world.pass(Duration::from_millis(5_000 + 300 * step)).await;
        publish(&world, 3);
        world.pass(Duration::from_millis(10)).await;
        assert_eq!(
            world.stop(0).await,
            Some(Ended {
                drained: true,
                unfinished: 0,
                has_lost_nothing: true,
            })
        );
    }
    assert_eq!(world.warehouses[0].len(), 60);
    let again = count(
        &world,
        |step| matches!(step, Step::Delivered { count, .. } if *count > 1),
    );
    assert_eq!(
        again, 0,
        "after an orderly stop the server delivers nothing again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stop_with_a_parked_message_outlasts_a_short_silence_of_the_server() {
    const SILENCE: Duration = Duration::from_secs(3);
    let mut world = world_with(setup(), 0);
    world.server.set_dead_letters(DeadLetterConduct::Missing);
    world.publish("src.a", true);
    world.pass(Duration::from_secs(15)).await;
    let connection = world.daemons[0].as_ref().unwrap().connection.clone();
    connection.disconnect();
    let began = Instant::now();
    let (ended, ()) = tokio::join!(world.stop(0), async {
        sleep(SILENCE).await;
        connection.reconnect();
    });
    assert_eq!(
        ended,
        Some(Ended {
            drained: true,
            unfinished: 1,
            has_lost_nothing: true,
        })
    );
    assert!(began.elapsed() < SHUTDOWN / 2, "{:?}", began.elapsed());
}

/// Returns a world in which a write of one message has just begun, and the number of messages in
/// memory.
async fn writing_singly(seconds_per_write: u64) -> (World, usize) {
    let mut setup = setup();
    setup.delivery.batch_size = 1;
    // With a limit, jetsink asks whether the stream still has a message before it returns it.
    setup.stream.max_messages = Some(1000);
    let mut world = world_with(setup, 20);
    world.warehouses[0].set_time_per_record(Duration::from_secs(seconds_per_write));
    until(
        &mut world,
        Duration::from_secs(600),
        "the flow is steady",
        |world| world.warehouses[0].len() >= 6,
    )
    .await;
    // The sink stores a record halfway through its write.
    world
        .pass(Duration::from_millis(seconds_per_write * 500 + 100))
        .await;
    let in_memory = usize::try_from(world.in_hand()).unwrap();
    assert!(in_memory >= 3);
    (world, in_memory)
}

#[tokio::test(start_paused = true)]
async fn a_stop_begins_only_the_writes_that_fit_into_its_time() {
    for (seconds_per_write, fitting) in [(1, 24), (5, 4), (9, 2), (13, 1), (20, 1)] {
        let (mut world, in_memory) = writing_singly(seconds_per_write).await;
        let before = world.warehouses[0].len();
        let expected = Ended {
            drained: true,
            unfinished: 0,
            has_lost_nothing: true,
        };
        assert_eq!(world.stop(0).await, Some(expected), "{seconds_per_write}");
        let written = world.warehouses[0].len() - before;
        assert_eq!(written, in_memory.min(fitting), "{seconds_per_write}");

        world.warehouses[0].set_time_per_record(Duration::ZERO);
        world.start(0);
        settle_and_check(
            &mut world,
            Duration::from_secs(60),
            HashSet::new(),
            HashSet::new(),
        )
        .await;
        assert!(stored_sequences(&world).into_iter().eq(1..=20));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_with_too_little_time_still_writes_messages_that_cannot_be_returned() {
    let (mut world, in_memory) = writing_singly(13).await;
    let before = world.warehouses[0].len();
    world.server.purge();
    // Only the running write is slow, which the stop cannot know.
    world.warehouses[0].set_time_per_record(Duration::ZERO);
    let ended = world.stop(0).await;
    assert_eq!(ended.map(|ended| ended.unfinished), Some(0));
    assert_eq!(world.warehouses[0].len() - before, in_memory);
}
