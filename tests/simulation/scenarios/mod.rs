//! Named scenarios: one kind of trouble each, with the exact right outcome.

#[cfg(feature = "_full-tests")]
mod blame;
#[cfg(feature = "_full-tests")]
mod blocked_keys;
mod catch_up;
#[cfg(feature = "_full-tests")]
mod crashes;
#[cfg(feature = "_full-tests")]
mod dead_letters_down;
#[cfg(feature = "_full-tests")]
mod dead_letters_full;
#[cfg(feature = "_full-tests")]
mod large_batches;
#[cfg(feature = "_full-tests")]
mod long_outages;
mod order;
#[cfg(feature = "_full-tests")]
mod partial_outages;
#[cfg(feature = "_full-tests")]
mod refusals;
mod retry_limit;
mod server;
mod several_daemons;
mod sink_trouble;
#[cfg(feature = "_full-tests")]
mod slow_batches;
mod standby;
mod stopping;
#[cfg(feature = "_full-tests")]
mod throttled_batches;
mod too_many_rejections;
mod transform;
#[cfg(feature = "_full-tests")]
mod url_order;
#[cfg(feature = "_full-tests")]
mod waiting_room;
mod window;

use std::collections::HashSet;
use std::time::Duration;

use jetsink_doubles::Step;
use jetsink_message::envelope::Identity;
use tokio::time::{Instant, sleep};

use crate::invariants::Expectations;
use crate::model_stream::DeadLetter;
use crate::world::{Setup, World};

/// A running world with this many good messages.
fn world_with(setup: Setup, messages: usize) -> World {
    let mut world = World::new(setup);
    publish(&world, messages);
    world.start_all();
    world
}

fn publish(world: &World, messages: usize) -> Vec<Identity> {
    (0..messages)
        .map(|number| world.publish(&format!("src.{}", number % 5), false))
        .collect()
}

/// Lets the world run until `reached` is true, for `time_limit` at most.
async fn until(
    world: &mut World,
    time_limit: Duration,
    what: &str,
    reached: impl Fn(&World) -> bool,
) {
    let give_up = Instant::now() + time_limit;
    while !reached(world) {
        assert!(
            Instant::now() < give_up,
            "not within {time_limit:?}: {what}"
        );
        world.supervise().await;
        sleep(Duration::from_millis(10)).await;
    }
}

/// Publishes a good message each second until there are so many dead letters. Returns how many it has published.
async fn trickle_until_dead_letters(world: &mut World, letters: usize) -> usize {
    for published in 0..300 {
        if world.server.dead_letters().len() >= letters {
            return published;
        }
        publish(world, 1);
        world.pass(Duration::from_secs(1)).await;
    }
    panic!(
        "{letters} dead letters are missing: {:?}",
        world.server.unsettled()
    );
}

/// Lets everything settle and checks every invariant; `bad` and `doomed` are the messages that may be dead-lettered.
async fn settle_and_check(
    world: &mut World,
    time_limit: Duration,
    bad: HashSet<Identity>,
    doomed: HashSet<Identity>,
) {
    let began = Instant::now();
    assert!(
        world.settle_down(time_limit).await,
        "not settled within {time_limit:?}: {:?}",
        world.server.facts()
    );
    world
        .journal()
        .note(format!("settled after {:?}", began.elapsed()));
    let violations = world.check(&Expectations {
        bad,
        complete: true,
        ..world.expectations(doomed)
    });
    assert!(violations.is_empty(), "{violations:?}");
}

fn dead_letter_sequences(world: &World) -> Vec<u64> {
    let mut sequences: Vec<_> = world
        .server
        .dead_letters()
        .iter()
        .map(|letter: &DeadLetter| letter.identity.sequence)
        .collect();
    sequences.sort_unstable();
    sequences
}

fn stored_sequences(world: &World) -> Vec<u64> {
    world.warehouses[0]
        .records()
        .iter()
        .map(|record| record.identity.sequence)
        .collect()
}

fn is_ready(world: &World, slot: usize) -> bool {
    world.daemons[slot]
        .as_ref()
        .is_some_and(|daemon| daemon.health.is_ready())
}

/// How many steps of the journal fit the pattern.
fn count(world: &World, pattern: impl Fn(&Step) -> bool) -> usize {
    world
        .journal()
        .read(|entries| entries.iter().filter(|entry| pattern(&entry.step)).count())
}
