//! A full dead-letter stream keeps the order, and a repair of the sink ends the wait. The subject of a
//! message is its URL.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::{Guarantee, Order};
use jetsink_diagnostics::NotReady;
use jetsink_doubles::RecordFault;
use jetsink_runner::DeliverySettings;

use super::{dead_letter_sequences, is_ready, settle_and_check, stored_sequences};
use crate::model_stream::DeadLetterConduct;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);

fn url_order(delivery: &mut DeliverySettings) {
    delivery.order = Order::Any;
    delivery.keeps_key_order = true;
    delivery.last_write_wins = true;
}

fn strict_url_order(delivery: &mut DeliverySettings) {
    delivery.strict = true;
    delivery.keeps_key_order = true;
    delivery.last_write_wins = true;
}

fn world(conduct: DeadLetterConduct, change: fn(&mut DeliverySettings)) -> World {
    let mut setup = Setup {
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    change(&mut setup.delivery);
    let mut world = World::new(setup);
    world.has_destinations = true;
    world.server.set_dead_letters(conduct);
    world.start_all();
    world
}

#[tokio::test(start_paused = true)]
async fn letters_are_stored_oldest_first_whenever_the_stream_gets_room() {
    for seconds in [1, 6, 17, 100] {
        let mut world = world(DeadLetterConduct::Full, |_| {});
        let mut bad = HashSet::new();
        for _ in 0..4 {
            bad.extend((0..10).map(|_| world.publish("src.a", true)));
            world.pass(seconds * SECOND / 4).await;
        }
        world.server.set_dead_letters(DeadLetterConduct::Works);
        settle_and_check(&mut world, 120 * SECOND, bad, HashSet::new()).await;
        let letters = world.server.dead_letters();
        assert!(
            letters
                .iter()
                .map(|letter| letter.identity.sequence)
                .eq(1..=40),
            "{letters:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_holds_only_its_url_until_its_letter_is_confirmed() {
    let mut world = world(DeadLetterConduct::Full, url_order);
    let bad = HashSet::from([world.publish("src.a", true)]);
    world.publish("src.a", false);
    world.publish("src.b", false);
    world.pass(100 * SECOND).await;
    assert!(world.stop(0).await.unwrap().drained);
    world.start_all();
    world.pass(100 * SECOND).await;
    assert_eq!(stored_sequences(&world), [3]);
    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, 120 * SECOND, bad, HashSet::new()).await;
    assert_eq!(stored_sequences(&world), [3, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_strict_order_flows_up_to_the_next_message_for_the_url_of_a_rejected_message() {
    let mut world = world(DeadLetterConduct::Full, strict_url_order);
    let bad = HashSet::from([world.publish("src.a", true)]);
    for subject in ["src.b", "src.a", "src.c"] {
        world.publish(subject, false);
    }
    world.pass(300 * SECOND).await;
    assert_eq!(stored_sequences(&world), [2]);
    let reasons = world.daemons[0].as_ref().unwrap().health.reasons();
    let [(NotReady::DeadLetterUnavailable, detail)] = &reasons[..] else {
        panic!("{reasons:?}")
    };
    assert!(detail.contains("delivery.strict"), "{detail}");
    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, 120 * SECOND, bad, HashSet::new()).await;
    assert_eq!(stored_sequences(&world), [2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_run_of_refusals_at_one_url_does_not_stop_a_strict_order_while_letters_are_stored() {
    let mut world = world(DeadLetterConduct::Works, strict_url_order);
    let refused: HashSet<_> = (0..40).map(|_| world.publish("src.a", false)).collect();
    for identity in &refused {
        world.warehouses[0].set_record_fault(identity.sequence, Some(RecordFault::Refused));
    }
    world.publish("src.a", false);
    settle_and_check(&mut world, 3 * SECOND, HashSet::new(), refused).await;
    assert_eq!(stored_sequences(&world), [41]);
}

#[tokio::test(start_paused = true)]
async fn a_run_of_refusals_is_not_overtaken_while_letters_are_unconfirmed() {
    for conduct in [DeadLetterConduct::Full, DeadLetterConduct::Silent] {
        let mut world = world(conduct, strict_url_order);
        let refused: HashSet<_> = (0..20)
            .map(|url| world.publish(&format!("src.{url}"), false))
            .collect();
        for identity in &refused {
            world.warehouses[0].set_record_fault(identity.sequence, Some(RecordFault::Refused));
        }
        world.publish("src.19", false);
        world.pass(20 * SECOND).await;
        assert!(world.warehouses[0].is_empty(), "{conduct:?}");
        world.server.set_dead_letters(DeadLetterConduct::Works);
        settle_and_check(&mut world, 120 * SECOND, HashSet::new(), refused).await;
        assert_eq!(stored_sequences(&world), [21]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repair_stores_a_refused_message_unless_that_could_do_harm() {
    type Case = (DeadLetterConduct, fn(&mut DeliverySettings), &'static [u64]);
    let cases: [Case; 6] = [
        (DeadLetterConduct::Full, url_order, &[1, 2]),
        (DeadLetterConduct::Full, |_| {}, &[2, 1]),
        (
            DeadLetterConduct::Full,
            |delivery| delivery.strict = true,
            &[2],
        ),
        (
            DeadLetterConduct::Full,
            |delivery| delivery.last_write_wins = true,
            &[2],
        ),
        (DeadLetterConduct::AnswerLost, url_order, &[]),
        (DeadLetterConduct::Full, strict_url_order, &[]),
    ];
    for (conduct, change, stored) in cases {
        let mut world = world(conduct, change);
        world.warehouses[0].set_record_fault(1, Some(RecordFault::Refused));
        let refused = HashSet::from([world.publish("src.a", false)]);
        world.publish("src.a", false);
        world.pass(100 * SECOND).await;
        assert!(!is_ready(&world, 0));
        world.warehouses[0].set_record_fault(1, None);
        world.pass(100 * SECOND).await;
        assert_eq!(stored_sequences(&world), stored);
        assert_eq!(is_ready(&world, 0), stored.contains(&1));
        world.server.set_dead_letters(DeadLetterConduct::Works);
        settle_and_check(&mut world, 120 * SECOND, HashSet::new(), refused).await;
        assert_eq!(
            dead_letter_sequences(&world).is_empty(),
            stored.contains(&1)
        );
    }
}
