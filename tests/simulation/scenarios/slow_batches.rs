//! Batches for several URLs, one of which is slow. The subject of a message is its URL.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::Guarantee;
use jetsink_doubles::{DestinationFault, RecordFault};

use super::{dead_letter_sequences, publish, settle_and_check, stored_sequences};
use crate::invariants::order_is_kept;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);

fn world() -> World {
    let mut setup = Setup {
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.durable.max_ack_pending = 7500;
    setup.delivery.overtakes_slow_batches = true;
    setup.delivery.partial_outages.batches_by_destination = true;
    setup.delivery.partial_outages.looks_like_bad_messages = true;
    let mut world = World::new(setup);
    world.has_destinations = true;
    world.start_all();
    world
}

fn assert_order_of_each_url(world: &World) {
    let violations = order_is_kept(&world.journal().entries(), |identity| identity.sequence % 5);
    assert!(violations.is_empty(), "{violations:?}");
}

#[tokio::test(start_paused = true)]
async fn a_hanging_url_delays_the_others_by_five_seconds_at_most() {
    let mut world = world();
    world.warehouses[0].set_destination_fault("src.0", Some(DestinationFault::Hangs));
    for second in 1..=300_usize {
        publish(&world, 10);
        world.pass(SECOND).await;
        assert!(
            world.warehouses[0].len() >= 8 * second.saturating_sub(6),
            "{second}"
        );
    }
    world.warehouses[0].set_destination_fault("src.0", None);
    settle_and_check(&mut world, 120 * SECOND, HashSet::new(), HashSet::new()).await;
    assert_order_of_each_url(&world);
}

#[tokio::test(start_paused = true)]
async fn slow_responses_keep_the_order_of_each_url_and_a_late_refusal_is_found() {
    let mut world = world();
    world.warehouses[0].set_latency(6 * SECOND);
    world.warehouses[0].set_record_fault(11, Some(RecordFault::Refused));
    let mut published = Vec::new();
    for _ in 0..4 {
        published.extend(publish(&world, 20));
        world.pass(7 * SECOND).await;
    }
    settle_and_check(
        &mut world,
        600 * SECOND,
        HashSet::new(),
        [published[10]].into(),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), [11]);
    assert_order_of_each_url(&world);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fails_quickly_does_not_hold_up_its_url() {
    let mut world = world();
    world.warehouses[0].set_record_fault(1, Some(RecordFault::Individual));
    for _ in 0..3 {
        world.publish("src.a", false);
        world.pass(10 * SECOND).await;
    }
    assert_eq!(stored_sequences(&world), [2, 3]);
}
