//! Who is to blame for a failure: the message or the destination.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Guarantee;
use jetsink_diagnostics::NotReady;
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_runner::DeliverySettings;

use super::{
    dead_letter_sequences, is_ready, publish, settle_and_check, stored_sequences,
    trickle_until_dead_letters, until,
};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

fn world(
    delivery: DeliverySettings,
    faults: impl IntoIterator<Item = (u64, RecordFault)>,
) -> World {
    let mut world = World::new(Setup {
        delivery,
        ..Setup::default()
    });
    faults
        .into_iter()
        .for_each(|(sequence, fault)| world.warehouses[0].set_record_fault(sequence, Some(fault)));
    world.start_all();
    world
}

/// What readiness says about waiting messages.
fn waiting(world: &World) -> String {
    let reasons = world.daemons[0].as_ref().unwrap().health.reasons();
    reasons
        .into_iter()
        .find(|(reason, _)| *reason == NotReady::MessagesWaiting)
        .map(|(_, detail)| detail)
        .unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn on_a_quiet_stream_bad_messages_wait_are_named_and_delay_nobody() {
    let mut world = world(
        DeliverySettings::default(),
        [2, 3].map(|sequence| (sequence, RecordFault::Individual)),
    );
    for _ in 0..3 {
        publish(&world, 1);
        world.pass(SECOND).await;
    }
    world.pass(2 * HOUR).await;
    assert_eq!(dead_letter_sequences(&world), [0; 0]);
    assert_eq!(
        waiting(&world),
        "stream sequences 2, 3 wait; the cause for the first of them: scripted: this record only"
    );
    let metrics = &world.daemons[0].as_ref().unwrap().metrics;
    assert_eq!(metrics.waiting_messages.value(), 2);
    assert!(metrics.waiting_age.value() >= 7_200);
    assert_eq!(
        metrics.redeliveries_received.value(),
        0,
        "waiting messages keep their lease"
    );
    assert!(
        world.warehouses[0].writes() < 800,
        "{} writes",
        world.warehouses[0].writes()
    );

    publish(&world, 5);
    until(
        &mut world,
        SECOND,
        "the good messages are stored",
        |world| world.warehouses[0].len() == 6,
    )
    .await;
    trickle_until_dead_letters(&mut world, 2).await;
    world.pass(SECOND).await;
    assert_eq!(dead_letter_sequences(&world), [2, 3]);
    assert!(is_ready(&world, 0));
}

#[tokio::test(start_paused = true)]
async fn a_first_failure_costs_the_first_delay() {
    let mut world = world(
        DeliverySettings::default(),
        [(1, RecordFault::TransientTimes(1))],
    );
    publish(&world, 1);
    until(
        &mut world,
        Duration::from_millis(300),
        "the message is stored",
        |world| !world.warehouses[0].is_empty(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_message_for_which_the_sink_says_down_waits_alone_and_gets_no_dead_letter() {
    let mut world = world(DeliverySettings::default(), [(500, RecordFault::Down)]);
    publish(&world, 1_000);
    for _ in 0..600 {
        publish(&world, 1);
        world.pass(SECOND).await;
    }
    assert_eq!(
        (world.warehouses[0].len(), dead_letter_sequences(&world)),
        (1_599, vec![])
    );
    assert!(
        waiting(&world).starts_with("stream sequence 500 waits"),
        "{}",
        waiting(&world)
    );
}

#[tokio::test(start_paused = true)]
async fn bad_messages_that_fill_the_window_leave_room_for_witnesses() {
    let delivery = DeliverySettings {
        batch_size: 10,
        ..DeliverySettings::default()
    };
    let mut world = World::new(Setup {
        durable: DurableConfig {
            max_ack_pending: 50,
            ..DurableConfig::default()
        },
        delivery,
        ..Setup::default()
    });
    let messages = publish(&world, 1_000);
    let bad: Vec<_> = messages.into_iter().skip(100).step_by(2).take(42).collect();
    bad.iter().for_each(|message| {
        world.warehouses[0].set_record_fault(message.sequence, Some(RecordFault::Individual))
    });
    world.start_all();
    until(
        &mut world,
        60 * SECOND,
        "the good messages are stored",
        |world| world.warehouses[0].len() == 958,
    )
    .await;
    trickle_until_dead_letters(&mut world, 42).await;
    settle_and_check(
        &mut world,
        SECOND,
        HashSet::new(),
        bad.into_iter().collect(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_long_series_of_bad_messages_delays_the_good_ones_behind_it_only_briefly() {
    for fault in [RecordFault::Individual, RecordFault::SpoilsBatch] {
        // The good messages are on the stream already, or come when the trials have reached their longest delay.
        for pause in [Duration::ZERO, 600 * SECOND] {
            let mut world = world(
                DeliverySettings::default(),
                (1..=400).map(|sequence| (sequence, fault)),
            );
            publish(&world, 400);
            world.pass(pause).await;
            publish(&world, 20);
            until(
                &mut world,
                60 * SECOND,
                "the good messages are stored",
                |world| world.warehouses[0].len() == 20,
            )
            .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_with_an_unclear_error_gets_few_requests_and_keeps_the_order() {
    let mut world = world(DeliverySettings::default(), []);
    publish(&world, 3_000);
    world.warehouses[0].set_latency(SECOND);
    until(&mut world, 60 * SECOND, "some are stored", |world| {
        world.warehouses[0].len() >= 500
    })
    .await;
    world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
    world.warehouses[0].set_latency(Duration::from_millis(1));
    let before = world.warehouses[0].writes();
    world.pass(HOUR).await;
    assert!(
        world.warehouses[0].writes() - before < 450,
        "{} writes",
        world.warehouses[0].writes() - before
    );
    assert!(!is_ready(&world, 0));
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(&mut world, 40 * SECOND, HashSet::new(), HashSet::new()).await;
    assert!(stored_sequences(&world).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn with_strict_nothing_is_decided_until_the_operator_lists_the_message() {
    let strict = DeliverySettings {
        strict: true,
        ..DeliverySettings::default()
    };
    let mut world = world(strict, [(40, RecordFault::SpoilsBatch)]);
    let messages = publish(&world, 100);
    world.pass(HOUR / 2).await;
    assert!(stored_sequences(&world).into_iter().eq(1..40));
    assert!(
        waiting(&world).starts_with("stream sequence 40 waits"),
        "{}",
        waiting(&world)
    );

    world.stop(0).await;
    // A listed message that does not fail is stored as any other.
    world.setup.delivery.dead_letter_sequences = vec![40, 90];
    world.start_all();
    settle_and_check(
        &mut world,
        60 * SECOND,
        HashSet::new(),
        HashSet::from([messages[39]]),
    )
    .await;
    assert_eq!(world.server.dead_letters()[0].reason, ReasonCode::Abandoned);
    assert!(
        stored_sequences(&world)
            .into_iter()
            .eq((1..=100).filter(|sequence| *sequence != 40))
    );
}

#[tokio::test(start_paused = true)]
async fn a_message_that_the_sink_has_after_all_gets_no_dead_letter() {
    let mut world = World::new(Setup {
        guarantee: Guarantee::EffectivelyOnce,
        ..Setup::default()
    });
    world.warehouses[0].set_conduct(Conduct::LosesAnswer);
    world.start_all();
    publish(&world, 1);
    until(&mut world, SECOND, "the record is stored", |world| {
        !world.warehouses[0].is_empty()
    })
    .await;
    world.warehouses[0].set_record_fault(1, Some(RecordFault::Individual));
    world.warehouses[0].set_conduct(Conduct::Works);
    for _ in 0..60 {
        publish(&world, 1);
        world.pass(SECOND).await;
    }
    settle_and_check(&mut world, SECOND, HashSet::new(), HashSet::new()).await;
}
