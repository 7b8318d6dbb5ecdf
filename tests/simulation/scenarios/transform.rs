//! Messages that a transform skips, or makes larger.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_doubles::{Conduct, Step};
use jetsink_runner::DeliverySettings;

use super::{count, settle_and_check, stored_sequences};
use crate::world::{GROWN_BYTES, Setup, Treatment, World};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn skipped_messages_are_acknowledged_and_counted_and_cost_no_write() {
    let mut world = World::new(Setup::default());
    for _ in 0..5000 {
        world.publish_for("src.a", false, Treatment::Skip);
    }
    world.start_all();
    settle_and_check(&mut world, TIMEOUT, HashSet::new(), HashSet::new()).await;
    assert_eq!(count(&world, |step| matches!(step, Step::Wrote { .. })), 0);
    let metrics = &world.daemons[0].as_ref().unwrap().metrics;
    assert_eq!(metrics.messages_skipped.value(), 5000);
    assert_eq!(metrics.messages_committed.value(), 0);
}

/// 200 messages that grow, with batches that have room for 200 before and 4 after the transform.
fn world_with_growing_messages(strict: bool) -> World {
    let world = World::new(Setup {
        delivery: DeliverySettings {
            batch_size: 100,
            batch_bytes: 4 * GROWN_BYTES,
            strict,
            ..DeliverySettings::default()
        },
        ..Setup::default()
    });
    for _ in 0..200 {
        world.publish_for("src.a", false, Treatment::Grow);
    }
    world
}

#[tokio::test(start_paused = true)]
async fn the_output_of_a_transform_ends_a_batch_and_the_order_stays() {
    let mut world = world_with_growing_messages(false);
    world.start_all();
    settle_and_check(&mut world, TIMEOUT, HashSet::new(), HashSet::new()).await;
    assert_eq!(stored_sequences(&world), Vec::from_iter(1..=200));
    let larger_than = |size: usize| {
        count(
            &world,
            |step| matches!(step, Step::Wrote { sequences, .. } if sequences.len() > size),
        )
    };
    assert!(larger_than(3) > 0);
    assert_eq!(larger_than(4), 0);
    let records = world.warehouses[0].records();
    assert!(
        records
            .iter()
            .all(|record| record.payload.len() == GROWN_BYTES)
    );
}

#[tokio::test(start_paused = true)]
async fn postponed_messages_keep_their_order_through_an_outage() {
    let mut world = world_with_growing_messages(true);
    world.start_all();
    for conduct in [Conduct::Works, Conduct::Down].repeat(10) {
        world.warehouses[0].set_conduct(conduct);
        world.pass(Duration::from_millis(7)).await;
    }
    world.warehouses[0].set_conduct(Conduct::Works);
    settle_and_check(&mut world, TIMEOUT, HashSet::new(), HashSet::new()).await;
    assert_eq!(stored_sequences(&world), Vec::from_iter(1..=200));
}
