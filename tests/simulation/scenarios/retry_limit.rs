//! `delivery.retry.limit`.

use std::collections::HashSet;
use std::time::Duration;

use jetsink::delivery::Guarantee;
use jetsink::testing::{Conduct, DestinationFault, RecordFault};

use super::{dead_letter_sequences, publish, settle_and_check};
use crate::world::{Setup, World};

const MINUTE: Duration = Duration::from_secs(60);

fn world(strict: bool, has_destinations: bool) -> World {
    let mut setup = Setup {
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.delivery.retry.limit = Some(3);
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
