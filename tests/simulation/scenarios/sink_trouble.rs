//! A sink that fails for all records, and records that fail alone.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Guarantee;
use jetsink_doubles::{Conduct, RecordFault};

use super::{
    dead_letter_sequences, is_ready, publish, settle_and_check, trickle_until_dead_letters, until,
    world_with,
};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

fn setup() -> Setup {
    Setup {
        durable: DurableConfig {
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        ..Setup::default()
    }
}

/// Two thousand messages are in memory when the sink begins to fail; it fails for a minute.
async fn outage(conduct: Conduct, says_so: bool) {
    let mut world = world_with(setup(), 6_000);
    world.warehouses[0].set_latency(Duration::from_secs(10));
    until(
        &mut world,
        Duration::from_secs(300),
        "2,000 in memory",
        |world| world.in_hand() >= 2_000,
    )
    .await;
    world.warehouses[0].set_conduct(conduct);
    world.warehouses[0].set_latency(Duration::from_millis(1));
    world.pass(Duration::from_secs(60)).await;
    assert!(
        !says_so || !is_ready(&world, 0),
        "the daemon is not ready after an outage of a minute"
    );
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(
        &mut world,
        Duration::from_secs(300),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), Vec::<u64>::new());
    assert_eq!(world.warehouses[0].len(), 6_000);
    assert!(is_ready(&world, 0));
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_is_down_for_a_minute_costs_nothing() {
    outage(Conduct::Down, true).await;
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_fails_with_its_probe_for_a_minute_costs_nothing() {
    outage(
        Conduct::Transient {
            probe_passes: false,
        },
        true,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_sink_whose_probe_passes_while_writes_fail_for_a_minute_costs_nothing() {
    outage(Conduct::Transient { probe_passes: true }, false).await;
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_hangs_for_a_minute_costs_nothing() {
    outage(Conduct::Hangs, false).await;
}

/// The deadline of a write does not include the time in which the batch waits for the batches before it.
#[tokio::test(start_paused = true)]
async fn a_sink_that_is_slow_but_in_time_writes_nothing_twice() {
    let mut world = world_with(
        Setup {
            guarantee: Guarantee::AtLeastOnce,
            ..setup()
        },
        5_000,
    );
    let latency = world.setup.delivery.write_timeout.mul_f64(0.7);
    world.warehouses[0].set_latency(latency);
    settle_and_check(&mut world, latency * 40, HashSet::new(), HashSet::new()).await;
    assert_eq!(world.warehouses[0].len(), 5_000);
}

/// Writes run into their deadline one after the other, and then a probe does.
#[tokio::test(start_paused = true)]
async fn a_sink_that_hangs_is_not_called_well_between_two_writes() {
    let mut world = world_with(setup(), 1);
    world.warehouses[0].set_conduct(Conduct::Hangs);
    until(
        &mut world,
        Duration::from_secs(60),
        "the daemon is not ready",
        |world| !is_ready(world, 0),
    )
    .await;
    for _ in 0..6_000 {
        world.pass(Duration::from_millis(100)).await;
        assert!(!is_ready(&world, 0), "{:?}", world.server.facts());
    }
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert!(is_ready(&world, 0));
}

/// A message at the crash limit is not written, so no write says that the sink hangs.
#[tokio::test(start_paused = true)]
async fn a_sink_that_does_not_say_what_it_has_is_down() {
    let mut setup = setup();
    setup.delivery.crash_limit = 2;
    let mut world = world_with(setup, 1);
    world.warehouses[0].set_latency(Duration::from_secs(20));
    until(
        &mut world,
        Duration::from_secs(60),
        "the message is in memory",
        |world| world.in_hand() == 1,
    )
    .await;
    world.crash(0, Duration::from_secs(1));
    world.pass(Duration::from_secs(5)).await;
    world.warehouses[0].set_conduct(Conduct::Hangs);
    world.pass(Duration::from_secs(120)).await;
    for _ in 0..600 {
        world.pass(Duration::from_secs(1)).await;
        assert!(!is_ready(&world, 0), "{:?}", world.server.facts());
    }
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
}

/// One record among a thousand good ones has a fault of its own.
async fn one_bad_record(fault: RecordFault, reason: ReasonCode) {
    let mut world = World::new(setup());
    let messages = publish(&world, 1_001);
    world.warehouses[0].set_record_fault(500, Some(fault));
    world.start_all();
    let good_ones = |world: &World| world.warehouses[0].len() == 1_000;
    until(
        &mut world,
        Duration::from_secs(10),
        "every good record is stored",
        good_ones,
    )
    .await;
    let later = trickle_until_dead_letters(&mut world, 1).await;
    settle_and_check(
        &mut world,
        Duration::from_secs(600),
        HashSet::new(),
        HashSet::from([messages[499]]),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), [500]);
    assert_eq!(world.server.dead_letters()[0].reason, reason);
    assert_eq!(world.warehouses[0].len(), 1_000 + later);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_always_fails_is_dead_lettered_alone() {
    one_bad_record(RecordFault::Transient, ReasonCode::AttemptsExhausted).await;
}

#[tokio::test(start_paused = true)]
async fn a_record_that_fails_its_whole_batch_is_dead_lettered_alone() {
    one_bad_record(RecordFault::SpoilsBatch, ReasonCode::AttemptsExhausted).await;
}

#[tokio::test(start_paused = true)]
async fn a_record_that_is_refused_is_dead_lettered_alone() {
    one_bad_record(RecordFault::Refused, ReasonCode::SinkRefused).await;
}

#[tokio::test(start_paused = true)]
async fn a_record_for_which_its_batch_is_refused_is_found_and_dead_lettered_alone() {
    one_bad_record(RecordFault::RefusedSomewhere, ReasonCode::SinkRefused).await;
}

/// One message is tried again and again, alone, when the connection is lost and comes back; others flow all the same.
#[tokio::test(start_paused = true)]
async fn a_record_that_is_tried_again_stops_nobody_after_a_reconnect() {
    let mut world = World::new(setup());
    let faulty = world.publish("src.a", false);
    world.warehouses[0].set_record_fault(faulty.sequence, Some(RecordFault::Transient));
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(10),
        "sink probed",
        |world| world.warehouses[0].probes() > 0,
    )
    .await;
    for _ in 0..3 {
        world.daemons[0]
            .as_ref()
            .expect("it runs")
            .connection
            .disconnect();
        world.pass(Duration::from_secs(2)).await;
        world.daemons[0]
            .as_ref()
            .expect("it runs")
            .connection
            .reconnect();
        let before = world.warehouses[0].len();
        publish(&world, 100);
        let flows = |world: &World| world.warehouses[0].len() == before + 100;
        until(
            &mut world,
            Duration::from_secs(10),
            "the daemon writes good messages",
            flows,
        )
        .await;
    }
    trickle_until_dead_letters(&mut world, 1).await;
    settle_and_check(
        &mut world,
        Duration::from_secs(600),
        HashSet::new(),
        HashSet::from([faulty]),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), [faulty.sequence]);
}

#[tokio::test(start_paused = true)]
async fn after_a_refused_record_had_seemed_an_outage_an_idle_stream_is_ready() {
    let mut world = World::new(setup());
    let faulty = world.publish("src.a", false);
    world.warehouses[0].set_record_fault(faulty.sequence, Some(RecordFault::Down));
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(10),
        "the daemon is not ready",
        |world| !is_ready(world, 0),
    )
    .await;
    world.warehouses[0].set_record_fault(faulty.sequence, Some(RecordFault::Refused));
    settle_and_check(
        &mut world,
        Duration::from_secs(600),
        HashSet::new(),
        HashSet::from([faulty]),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), [faulty.sequence]);
    assert!(
        is_ready(&world, 0),
        "{:?}",
        world.daemons[0]
            .as_ref()
            .map(|daemon| daemon.health.reasons())
    );
}
