//! The dead-letter stream does not confirm.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_diagnostics::NotReady;
use jetsink_doubles::Step;
use jetsink_runner::DeliverySettings;

use super::{count, dead_letter_sequences, is_ready, publish, settle_and_check, until};
use crate::model_stream::{DeadLetterConduct, DurableConfig, Network};
use crate::world::{Setup, World};

const MAX_PARKED: usize = 10;

fn setup() -> Setup {
    Setup {
        delivery: DeliverySettings {
            batch_size: 10,
            max_in_flight_batches: 2,
            max_parked: Some(MAX_PARKED),
            ..DeliverySettings::default()
        },
        durable: DurableConfig {
            ack_wait: Duration::from_secs(10),
            ..DurableConfig::default()
        },
        ..Setup::default()
    }
}

async fn good_ones_flow_until_the_parking_is_full(conduct: DeadLetterConduct) {
    let mut world = World::new(setup());
    world.server.set_dead_letters(conduct);
    let mut bad = HashSet::new();
    for _ in 0..MAX_PARKED {
        bad.insert(world.publish("src.a", true));
        publish(&world, 20);
    }
    world.start_all();
    let good = MAX_PARKED * 20;
    let flows = |world: &World| world.warehouses[0].len() == good;
    until(
        &mut world,
        Duration::from_secs(120),
        "good messages flow past parked ones",
        flows,
    )
    .await;
    let says_so = |world: &World| {
        let daemon = world.daemons[0].as_ref().expect("it runs");
        daemon
            .health
            .reasons()
            .iter()
            .any(|(reason, _)| *reason == NotReady::DeadLetterUnavailable)
    };
    until(
        &mut world,
        Duration::from_secs(10),
        "readiness names the dead-letter stream",
        says_so,
    )
    .await;

    for _ in 0..50 {
        bad.insert(world.publish("src.a", true));
    }
    publish(&world, 200);
    world.pass(Duration::from_secs(120)).await;
    assert_eq!(
        world.warehouses[0].len(),
        good,
        "the daemon takes no message while max_parked messages wait"
    );
    let settled = count(
        &world,
        |step| matches!(step, Step::Settled { identity, .. } if bad.contains(identity)),
    );
    assert_eq!(settled, 0, "no ack, no term, no nak without a dead letter");

    world.server.set_dead_letters(DeadLetterConduct::Works);
    let expected: HashSet<_> = bad.iter().map(|identity| identity.sequence).collect();
    settle_and_check(&mut world, Duration::from_secs(120), bad, HashSet::new()).await;
    let letters = dead_letter_sequences(&world);
    assert_eq!(
        letters.len(),
        expected.len(),
        "each rejected message has one dead letter"
    );
    assert_eq!(letters.into_iter().collect::<HashSet<_>>(), expected);
    assert_eq!(world.warehouses[0].len(), good + 200);
    assert!(is_ready(&world, 0));
}

#[tokio::test(start_paused = true)]
async fn without_a_dead_letter_stream_good_ones_flow_until_the_parking_is_full() {
    good_ones_flow_until_the_parking_is_full(DeadLetterConduct::Missing).await;
}

#[tokio::test(start_paused = true)]
async fn with_a_full_dead_letter_stream_good_ones_flow_until_the_parking_is_full() {
    good_ones_flow_until_the_parking_is_full(DeadLetterConduct::Full).await;
}

#[tokio::test(start_paused = true)]
async fn with_a_silent_dead_letter_stream_good_ones_flow_until_the_parking_is_full() {
    good_ones_flow_until_the_parking_is_full(DeadLetterConduct::Silent).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_whose_confirmation_is_lost_is_stored_once() {
    let mut world = World::new(setup());
    world.server.set_dead_letters(DeadLetterConduct::AnswerLost);
    let bad = HashSet::from([world.publish("src.a", true)]);
    world.start_all();
    world.pass(Duration::from_secs(60)).await;
    let settled = count(&world, |step| matches!(step, Step::Settled { .. }));
    assert_eq!((settled, dead_letter_sequences(&world)), (0, vec![1]));
    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, Duration::from_secs(60), bad, HashSet::new()).await;
    assert_eq!(dead_letter_sequences(&world), [1]);
}

fn waits_for_a_dead_letter(world: &World) -> bool {
    let daemon = world.daemons[0].as_ref().expect("it runs");
    daemon
        .health
        .reasons()
        .iter()
        .any(|(reason, _)| *reason == NotReady::DeadLetterUnavailable)
}

/// A dead-letter stream with room for small letters only.
#[tokio::test(start_paused = true)]
async fn a_letter_that_is_refused_is_tried_at_its_own_pace_and_holds_up_no_other() {
    let mut world = World::new(setup());
    world
        .server
        .set_dead_letters(DeadLetterConduct::FullAbove(1000));
    let mut bad = HashSet::from([world.publish_body("src.a", true, vec![b'x'; 5000])]);
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(10),
        "a letter waits",
        waits_for_a_dead_letter,
    )
    .await;
    let rest = |world: &World, small: usize| {
        world.server.dead_letter_tries() - u64::try_from(small).expect("a small number")
    };
    for small in 1..=600 {
        bad.insert(world.publish("src.a", true));
        let confirmed = |world: &World| world.server.dead_letters().len() == small;
        until(
            &mut world,
            Duration::from_secs(1),
            "a small letter is confirmed at once",
            confirmed,
        )
        .await;
        assert!(
            waits_for_a_dead_letter(&world),
            "the daemon is not ready while a letter waits"
        );
        world.pass(Duration::from_millis(100)).await;
        assert!(
            waits_for_a_dead_letter(&world),
            "the daemon is not ready while a letter waits"
        );
    }
    assert!(
        rest(&world, 600) < 12,
        "a minute: {} tries",
        rest(&world, 600)
    );
    // For ten minutes only the large dead letter waits. The next small letter must not wait for the next try of the large
    // one.
    world.pass(Duration::from_secs(600)).await;
    assert!(
        rest(&world, 600) < 60,
        "ten minutes more: {} tries",
        rest(&world, 600)
    );
    bad.insert(world.publish("src.a", true));
    let confirmed = |world: &World| world.server.dead_letters().len() == 601;
    until(
        &mut world,
        Duration::from_secs(1),
        "a small letter is confirmed at once",
        confirmed,
    )
    .await;

    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, Duration::from_secs(60), bad, HashSet::new()).await;
    assert!(is_ready(&world, 0));
}

/// The daemon loses its connection for a second while it publishes hundreds of dead letters. That counts as one failure,
/// not as hundreds.
#[tokio::test(start_paused = true)]
async fn a_hiccup_of_the_dead_letter_stream_costs_no_half_minute() {
    let mut world = World::new(Setup {
        durable: DurableConfig {
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        ..Setup::default()
    });
    let slow = Network {
        settlement_latency: Duration::from_millis(500),
        ..Network::default()
    };
    world.server.set_network(slow);
    let bad: HashSet<_> = (0..2_000).map(|_| world.publish("src.a", true)).collect();
    world.start_all();
    let are_under_way = |world: &World| world.server.dead_letters().len() >= 700;
    until(
        &mut world,
        Duration::from_secs(10),
        "700 letters are stored",
        are_under_way,
    )
    .await;
    let connection = world.daemons[0]
        .as_ref()
        .expect("it runs")
        .connection
        .clone();
    connection.disconnect();
    world.pass(Duration::from_secs(1)).await;
    connection.reconnect();
    world.server.set_network(Network::default());
    settle_and_check(&mut world, Duration::from_secs(5), bad, HashSet::new()).await;
    assert!(is_ready(&world, 0));
}

/// While nothing is confirmed, few dead letters are tried, however many wait.
#[tokio::test(start_paused = true)]
async fn a_dead_letter_stream_that_is_gone_is_not_stormed() {
    let mut world = World::new(Setup {
        durable: DurableConfig {
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        ..Setup::default()
    });
    world.server.set_dead_letters(DeadLetterConduct::Missing);
    let bad: HashSet<_> = (0..2_000).map(|_| world.publish("src.a", true)).collect();
    world.start_all();
    world.pass(Duration::from_secs(600)).await;
    let tries = world.server.dead_letter_tries();
    assert!(tries < 400, "{tries} tries in ten minutes");
    // Longer than `in_progress_cap`, which does not apply to messages that wait for their dead letter.
    world.pass(Duration::from_secs(5_000)).await;
    let again = count(
        &world,
        |step| matches!(step, Step::Delivered { count, .. } if *count > 1),
    );
    assert_eq!(
        again, 0,
        "the daemon keeps the messages that wait, and none is delivered again"
    );
    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, Duration::from_secs(60), bad, HashSet::new()).await;
}
