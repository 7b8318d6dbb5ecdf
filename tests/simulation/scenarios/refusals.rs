//! The sink refuses a burst of messages, or all of them (adr/0015).

use std::time::Duration;

use jetsink_diagnostics::NotReady;
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_runner::DeliverySettings;

use super::{dead_letter_sequences, is_ready, publish, until};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// A daemon with room for 100 messages, and a burst of refused ones in its stream.
fn world(burst: usize, change: impl FnOnce(&mut DeliverySettings)) -> World {
    let mut delivery = DeliverySettings {
        batch_size: 10,
        ..DeliverySettings::default()
    };
    change(&mut delivery);
    let durable = DurableConfig {
        max_ack_pending: 100,
        ..DurableConfig::default()
    };
    let mut world = World::new(Setup {
        delivery,
        durable,
        ..Setup::default()
    });
    for message in publish(&world, burst) {
        world.warehouses[0].set_record_fault(message.sequence, Some(RecordFault::Refused));
    }
    world.start_all();
    world
}

fn repair(world: &World, burst: u64) {
    for sequence in 1..=burst {
        world.warehouses[0].set_record_fault(sequence, None);
    }
}

#[tokio::test(start_paused = true)]
async fn the_default_wait_is_ten_minutes_and_a_quiet_time_or_a_stored_message_restores_readiness() {
    let mut world = world(2000, |_| {});
    world.pass(10 * MINUTE - Duration::from_secs(1)).await;
    assert_eq!(world.server.dead_letters().len(), 16);
    world.pass(MINUTE / 4).await;
    assert_eq!(world.server.dead_letters().len(), 2000);
    world.pass(9 * MINUTE).await;
    assert!(!is_ready(&world, 0));
    until(&mut world, 2 * MINUTE, "ready", |world| is_ready(world, 0)).await;
    world.warehouses[0].set_record_fault(2001, Some(RecordFault::Refused));
    publish(&world, 1);
    // The sink has still stored nothing, and the quiet time has earned it a new wait.
    world.pass(9 * MINUTE).await;
    assert_eq!(
        (is_ready(&world, 0), world.server.dead_letters().len()),
        (false, 2000)
    );
    world.pass(2 * MINUTE).await;
    assert_eq!(world.server.dead_letters().len(), 2001);
    publish(&world, 1);
    until(&mut world, MINUTE, "ready", |world| is_ready(world, 0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_repair_during_the_wait_stores_the_waiting_messages() {
    let mut world = world(300, |_| {});
    world.pass(5 * MINUTE).await;
    repair(&world, 300);
    world.pass(2 * MINUTE).await;
    assert_eq!(world.warehouses[0].len(), 284);
    assert!(is_ready(&world, 0));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_from_before_the_repair_is_not_final() {
    for seconds in 5..10 {
        let mut world = world(300, |_| {});
        // The sink decides halfway through a write, so a repair can come before its response.
        world.warehouses[0].set_latency(Duration::from_secs(4));
        let letters = |world: &World| world.server.dead_letters().len();
        until(&mut world, MINUTE, "the wait begins", |world| {
            letters(world) == 16
        })
        .await;
        world.pass(Duration::from_secs(seconds)).await;
        repair(&world, 300);
        world.warehouses[0].set_latency(Duration::from_millis(1));
        publish(&world, 1);
        until(&mut world, 2 * MINUTE, "all are settled", |world| {
            world.warehouses[0].len() + letters(world) == 301
        })
        .await;
        assert_eq!(letters(&world), 16, "repaired after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_outlasts_the_wait_causes_no_dead_letter() {
    for conduct in [
        Conduct::Down,
        Conduct::DownToWrites,
        Conduct::Transient { probe_passes: true },
    ] {
        let mut world = world(300, |_| {});
        world.pass(5 * MINUTE).await;
        world.warehouses[0].set_conduct(conduct);
        world.pass(HOUR).await;
        assert_eq!(world.server.dead_letters().len(), 16, "{conduct:?}");
        world.warehouses[0].set_conduct(Conduct::Works);
        world.pass(2 * MINUTE).await;
        assert_eq!(world.server.dead_letters().len(), 300, "{conduct:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn give_up_after_lets_refused_messages_leave_at_full_speed() {
    let mut world = world(2000, |delivery| {
        delivery.give_up_after = Some(GiveUpAfter::Limit(MINUTE))
    });
    publish(&world, 10);
    world.pass(MINUTE - Duration::from_secs(1)).await;
    assert!(world.server.dead_letters().len() < 100);
    until(&mut world, MINUTE / 4, "all are settled", |world| {
        world.warehouses[0].len() == 10 && world.server.dead_letters().len() == 2000
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn never_strict_and_the_order_of_keys_keep_the_pause() {
    let changes: [fn(&mut DeliverySettings); 3] = [
        |delivery| {
            delivery.keeps_key_order = true;
            delivery.partial_outages.needs_whole_history = true;
        },
        |delivery| delivery.give_up_after = Some(GiveUpAfter::Never),
        |delivery| delivery.strict = true,
    ];
    for change in changes {
        let mut world = world(300, change);
        world.pass(HOUR).await;
        assert_eq!(world.server.dead_letters().len(), 16);
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_is_reported_with_its_end_and_not_as_a_sink_that_is_down() {
    let mut world = world(300, |_| {});
    for (time, text) in [
        (MINUTE, "waits for a repair until"),
        (10 * MINUTE, "has passed"),
    ] {
        world.pass(time).await;
        let reasons = world.daemons[0].as_ref().unwrap().health.reasons();
        let detail = |wanted| reasons.iter().find(|(reason, _)| *reason == wanted);
        assert!(
            detail(NotReady::TooManyRejections)
                .unwrap()
                .1
                .contains(text)
        );
        assert_eq!(detail(NotReady::SinkDown), None);
    }
}

#[tokio::test(start_paused = true)]
async fn one_bad_message_at_a_start_does_not_wait_like_an_outage() {
    let changes: [fn(&mut DeliverySettings); 4] = [
        |_| {},
        |delivery| delivery.strict = true,
        |delivery| (delivery.strict, delivery.keeps_key_order) = (true, true),
        |delivery| {
            delivery.keeps_key_order = true;
            delivery.partial_outages.has_subjects_as_keys = true;
            delivery.partial_outages.needs_whole_history = true;
        },
    ];
    for change in changes {
        for fault in [RecordFault::Refused, RecordFault::RefusedSomewhere] {
            let mut world = world(0, change);
            world.warehouses[0].set_latency(MINUTE / 6);
            world.warehouses[0].set_record_fault(1, Some(fault));
            publish(&world, 40);
            until(&mut world, MINUTE, "a write runs", |world| {
                world.in_hand() > 20
            })
            .await;
            world.crash(0, Duration::ZERO);
            world.warehouses[0].set_latency(Duration::from_millis(1));
            assert!(world.settle_down(MINUTE).await, "{:?}", world.setup);
            assert_eq!(dead_letter_sequences(&world), [1], "{:?}", world.setup);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_good_message_in_twenty_ends_the_wait_within_a_minute() {
    for position in [0, 7, 19] {
        let mut world = world(19, |delivery| delivery.batch_size = 20);
        world.pass(MINUTE / 60).await;
        for message in publish(&world, 1000) {
            let fault = (message.sequence % 20 != position).then_some(RecordFault::Refused);
            world.warehouses[0].set_record_fault(message.sequence, fault);
        }
        until(&mut world, MINUTE, "a good message is stored", |world| {
            !world.warehouses[0].records().is_empty()
        })
        .await;
    }
}
