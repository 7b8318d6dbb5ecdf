//! A message that blocks the only key, so that no other message can show whether the sink works.

use std::time::Duration;

use jetsink_delivery::{Guarantee, Order};
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_runner::DeliverySettings;

use super::{dead_letter_sequences, stored_sequences};
use crate::model_stream::DeadLetterConduct;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// The ways in which a sink can send the messages of a key: the order, and the size of a batch.
const SINKS: [(Order, usize); 3] = [(Order::Any, 100), (Order::Stream, 1), (Order::Stream, 100)];

/// A world with 100 messages of one key, of which the `bad` ones always fail.
fn world((order, batch_size): (Order, usize), bad: &[u64]) -> World {
    let mut setup = Setup {
        delivery: DeliverySettings {
            order,
            batch_size,
            keeps_key_order: true,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.delivery.partial_outages.looks_like_bad_messages = true;
    let mut world = World::new(setup);
    world.has_destinations = true;
    for _ in 0..100 {
        world.publish("src.a", false);
    }
    for sequence in bad {
        world.warehouses[0].set_record_fault(*sequence, Some(RecordFault::Individual));
    }
    world
}

fn assert_outcome(world: &World, bad: &[u64]) {
    let good = (1..=100).filter(|sequence| !bad.contains(sequence));
    let outcome = (dead_letter_sequences(world), stored_sequences(world));
    assert_eq!(outcome, (bad.to_vec(), good.collect()), "{:?}", world.setup);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_bad_message_waits_for_the_limit() {
    let bad = Vec::from_iter([3].into_iter().chain(20..36).chain([50, 99]));
    for sink in SINKS {
        let mut world = world(sink, &bad);
        world.start_all();
        world.pass(10 * MINUTE - SECOND).await;
        assert_eq!(stored_sequences(&world), [1, 2]);
        assert!(world.settle_down(2 * MINUTE).await, "{sink:?}");
        assert_outcome(&world, &bad);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backfill_waits_for_half_a_minute() {
    for sink in SINKS {
        let mut world = world(sink, &[3]);
        world.last_message = Some(world.publish("src.other", true));
        world.start_all();
        world.pass(29 * SECOND).await;
        assert_eq!(stored_sequences(&world), [1, 2]);
        world.pass(45 * SECOND).await;
        assert_eq!(dead_letter_sequences(&world), [3, 101]);
        assert_eq!(world.warehouses[0].len(), 99);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_outage_gives_no_dead_letter() {
    for sink in SINKS {
        let mut world = world(sink, &[]);
        world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
        world.start_all();
        world.pass(45 * MINUTE).await;
        world.warehouses[0].set_conduct(Conduct::Works);
        assert!(world.settle_down(2 * MINUTE).await, "{sink:?}");
        assert_outcome(&world, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn never_and_a_long_run_of_bad_messages_keep_the_key_waiting() {
    for (give_up_after, bad) in [(Some(GiveUpAfter::Never), 1..=1), (None, 1..=17)] {
        let bad = Vec::from_iter(bad);
        let mut world = world(SINKS[1], &bad);
        world.setup.delivery.give_up_after = give_up_after;
        world.start_all();
        world.pass(30 * MINUTE).await;
        for sequence in bad {
            world.warehouses[0].set_record_fault(sequence, None);
        }
        assert!(world.settle_down(2 * MINUTE).await);
        assert_outcome(&world, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_before_the_dead_letter_repeats_the_message_that_has_passed() {
    for (sink, is_killed) in SINKS
        .into_iter()
        .flat_map(|sink| [(sink, true), (sink, false)])
    {
        let mut world = world(sink, &[1]);
        world.server.set_dead_letters(DeadLetterConduct::Full);
        world.start_all();
        world.pass(15 * MINUTE).await;
        world.warehouses[0].set_record_fault(1, None);
        world.pass(2 * MINUTE).await;
        assert_eq!(stored_sequences(&world), [2], "{sink:?}");
        if is_killed {
            world.crash(0, Duration::ZERO);
        } else {
            assert!(world.stop(0).await.unwrap().drained);
        }
        world.start_all();
        assert!(world.settle_down(3 * MINUTE).await, "{sink:?}");
        let expected = Vec::from_iter([2].into_iter().chain(1..=100));
        assert_eq!(stored_sequences(&world), expected, "{sink:?}");
    }
}

/// A world like that of a command or of the user's SQL, with 100 messages on three subjects.
fn with_subjects_as_keys(batch_size: usize) -> World {
    let mut setup = Setup::default();
    setup.delivery.batch_size = batch_size;
    setup.delivery.keeps_key_order = true;
    setup.delivery.partial_outages.has_subjects_as_keys = true;
    setup.delivery.partial_outages.looks_like_bad_messages = true;
    // The scripted sink then has keys.
    setup.delivery.partial_outages.needs_whole_history = true;
    let world = World::new(setup);
    for sequence in 1..=100 {
        world.publish(&format!("src.{}", sequence % 3), false);
    }
    world
}

#[tokio::test(start_paused = true)]
async fn subjects_keep_the_order_of_the_stream_through_a_brief_failure_and_a_refusal() {
    for (fault, bad) in [
        (RecordFault::TransientTimes(2), &[][..]),
        (RecordFault::Refused, &[4]),
    ] {
        let mut world = with_subjects_as_keys(1);
        world.warehouses[0].set_record_fault(4, Some(fault));
        world.start_all();
        assert!(world.settle_down(MINUTE).await);
        assert_outcome(&world, bad);
    }
}

#[tokio::test(start_paused = true)]
async fn subjects_keep_the_order_of_the_stream_through_an_outage() {
    for (batch_size, seconds) in [(1, 1), (1, 9), (1, 200), (20, 1), (20, 9), (20, 200)] {
        let mut world = with_subjects_as_keys(batch_size);
        world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
        world.start_all();
        world.pass(seconds * SECOND).await;
        world.warehouses[0].set_conduct(Conduct::Works);
        assert!(world.settle_down(2 * MINUTE).await);
        assert_outcome(&world, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_keeps_failing_holds_all_subjects_unless_only_subjects_keep_their_order() {
    for (order, is_held) in [(Order::Stream, true), (Order::Subject, false)] {
        let mut world = with_subjects_as_keys(1);
        world.setup.delivery.order = order;
        world.warehouses[0].set_record_fault(1, Some(RecordFault::Individual));
        world.start_all();
        world.pass(9 * MINUTE).await;
        let mut stored = stored_sequences(&world);
        stored.sort_unstable();
        let others = (1..=100).filter(|sequence| !is_held && sequence % 3 != 1);
        assert_eq!(stored, Vec::from_iter(others));
        assert!(world.settle_down(3 * MINUTE).await);
        assert_eq!(dead_letter_sequences(&world), [1]);
    }
}
