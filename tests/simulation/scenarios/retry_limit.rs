//! `delivery.retry.limit`.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::Guarantee;
use jetsink_doubles::{Conduct, DestinationFault, RecordFault};

use super::{dead_letter_sequences, publish, settle_and_check};
use crate::model_stream::DeadLetterConduct;
use crate::world::{Setup, World};

const MINUTE: Duration = Duration::from_secs(60);

fn setup() -> Setup {
    let mut setup = Setup {
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.delivery.retry.limit = Some(3);
    setup
}

fn world(strict: bool, has_destinations: bool) -> World {
    let mut setup = setup();
    setup.delivery.strict = strict;
    let mut world = World::new(setup);
    world.has_destinations = has_destinations;
    world
}

#[tokio::test(start_paused = true)]
async fn only_the_message_that_fails_alone_three_times_gets_a_letter() {
    for strict in [false, true] {
        for (fault, has_destinations, letters) in [
            (RecordFault::SpoilsBatch, false, vec![7]),
            (RecordFault::Transient, false, vec![7]),
            (RecordFault::TransientTimes(3), true, vec![7]),
            (RecordFault::TransientTimes(2), true, vec![]),
        ] {
            let mut world = world(strict, has_destinations);
            world.warehouses[0].set_record_fault(7, Some(fault));
            let doomed = HashSet::from([publish(&world, 40)[6]]);
            world.start_all();
            settle_and_check(&mut world, MINUTE / 4, HashSet::new(), doomed).await;
            assert_eq!(dead_letter_sequences(&world), letters, "{fault:?} {strict}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_with_unclear_errors_makes_letters_promptly() {
    for has_destinations in [false, true] {
        let mut world = world(false, has_destinations);
        world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
        let doomed = publish(&world, 100).into_iter().collect();
        world.start_all();
        settle_and_check(&mut world, MINUTE, HashSet::new(), doomed).await;
        assert_eq!(dead_letter_sequences(&world).len(), 100);
    }
}

#[tokio::test(start_paused = true)]
async fn the_flow_resumes_after_an_outage_although_the_dead_letter_stream_stays_full() {
    for has_destinations in [false, true] {
        let mut setup = setup();
        setup.durable.max_ack_pending = 40;
        let mut world = World::new(setup);
        world.has_destinations = has_destinations;
        world.server.set_dead_letters(DeadLetterConduct::Full);
        world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
        publish(&world, 200);
        world.start_all();
        world.pass(2 * MINUTE).await;
        assert!(world.server.facts().unwrap().pending > 0, "the flow stops");
        world.warehouses[0].set_conduct(Conduct::Works);
        settle_and_check(&mut world, MINUTE, HashSet::new(), HashSet::new()).await;
        assert_eq!(world.warehouses[0].len(), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_gets_no_further_attempt_if_its_letter_may_be_stored() {
    let mut world = world(false, true);
    world.server.set_dead_letters(DeadLetterConduct::AnswerLost);
    world.warehouses[0].set_record_fault(1, Some(RecordFault::TransientTimes(3)));
    let doomed = publish(&world, 1).into_iter().collect();
    world.start_all();
    world.pass(MINUTE).await;
    world.server.set_dead_letters(DeadLetterConduct::Full);
    world.pass(5 * MINUTE).await;
    world.server.set_dead_letters(DeadLetterConduct::Works);
    settle_and_check(&mut world, MINUTE, HashSet::new(), doomed).await;
    assert!(world.warehouses[0].is_empty());
}

#[tokio::test(start_paused = true)]
async fn down_and_slow_down_do_not_count() {
    for fault in [DestinationFault::Down, DestinationFault::Throttles(None)] {
        let mut world = world(false, true);
        world.warehouses[0].set_destination_fault("src.0", Some(fault));
        publish(&world, 10);
        world.start_all();
        world.pass(5 * MINUTE).await;
        world.warehouses[0].set_destination_fault("src.0", None);
        settle_and_check(&mut world, 2 * MINUTE, HashSet::new(), HashSet::new()).await;
    }
}
