//! Large batches for a table that is fast, slow, or turns slow.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_delivery::BacklogStrategy;
use jetsink_doubles::{Conduct, Step};
use jetsink_runner::Ended;
use tokio::time::Instant;

use super::{count, is_ready, settle_and_check, stored_sequences, until, world_with};
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
/// The times for one row at 10,000 and at 700 rows a second.
const FAST: Duration = Duration::from_micros(100);
const SLOW: Duration = Duration::from_micros(1430);
const CLEAN_STOP: Option<Ended> = Some(Ended {
    drained: true,
    unfinished: 0,
    has_lost_nothing: true,
});

fn backlog(messages: usize, time_per_row: Duration) -> World {
    let mut setup = Setup::default();
    setup.durable.max_ack_pending = 37_000;
    setup.delivery.batch_size = 10_000;
    setup.delivery.grows_from = Some(2000);
    setup.delivery.backlog_strategy = BacklogStrategy::LargeBatches;
    let world = world_with(setup, messages);
    world.warehouses[0].set_time_per_record(time_per_row);
    world
}

fn large_writes(world: &World) -> usize {
    count(
        world,
        |step| matches!(step, Step::Wrote { sequences, .. } if sequences.len() > 2000),
    )
}

fn unacknowledged(world: &World) -> usize {
    world.server.facts().unwrap().ack_pending
}

/// Runs until the table has this many rows, and asserts that the daemon stays ready.
async fn store_while_ready(world: &mut World, rows: usize) {
    until(world, 60 * SECOND, "ready", |world| is_ready(world, 0)).await;
    until(world, 120 * SECOND, "the rows are stored", |world| {
        assert!(is_ready(world, 0));
        world.warehouses[0].len() >= rows
    })
    .await;
}

/// Returns a world in which large batches await their turn, and the table has just turned slow.
async fn turning_slow() -> World {
    let mut world = backlog(50_000, FAST);
    store_while_ready(&mut world, 15_000).await;
    assert!(large_writes(&world) == 1 && world.in_hand() > 20_000);
    world.warehouses[0].set_time_per_record(SLOW);
    world
}

#[tokio::test(start_paused = true)]
async fn a_fast_table_gets_large_batches_and_a_stop_stores_them_all() {
    let mut world = backlog(50_000, FAST);
    store_while_ready(&mut world, 15_000).await;
    assert!(large_writes(&world) > 0 && world.in_hand() > 20_000);
    assert_eq!(world.stop(0).await, CLEAN_STOP);
    assert_eq!(unacknowledged(&world), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_table_gets_ordinary_batches_and_a_stop_stores_them_all() {
    let mut world = backlog(25_000, SLOW);
    store_while_ready(&mut world, 10_000).await;
    assert!(world.in_hand() <= 8000);
    assert_eq!(world.stop(0).await, CLEAN_STOP);
    assert_eq!((large_writes(&world), unacknowledged(&world)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_table_that_turns_slow_raises_no_alarm_and_keeps_the_order() {
    let mut world = turning_slow().await;
    store_while_ready(&mut world, 50_000).await;
    assert_eq!(large_writes(&world), 2, "later batches are divided");
    assert!(stored_sequences(&world).into_iter().eq(1..=50_000));
}

#[tokio::test(start_paused = true)]
async fn a_stop_returns_what_a_table_that_has_turned_slow_cannot_store_in_time() {
    for delay in [0, 2, 10, 20] {
        let mut world = turning_slow().await;
        world.pass(delay * SECOND).await;
        let (before, began) = (world.warehouses[0].len(), Instant::now());
        assert_eq!(world.stop(0).await, CLEAN_STOP, "{delay}");
        assert!(began.elapsed() < 17 * SECOND, "{delay}");
        let stored = stored_sequences(&world);
        assert!(
            stored.len() <= before + 10_000 && unacknowledged(&world) > 0,
            "{delay}"
        );
        assert!(
            stored.iter().copied().eq(1..=stored.len() as u64),
            "{delay}"
        );
        if delay == 20 {
            assert!(stored.len() >= before + 6000, "ordinary batches go on");
            world.start(0);
            settle_and_check(&mut world, 120 * SECOND, HashSet::new(), HashSet::new()).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_write_that_hangs_is_reported_after_the_time_of_five_ordinary_writes() {
    let mut world = turning_slow().await;
    world.warehouses[0].set_conduct(Conduct::Hangs);
    until(&mut world, 42 * SECOND, "the alarm", |world| {
        !is_ready(world, 0)
    })
    .await;
}
