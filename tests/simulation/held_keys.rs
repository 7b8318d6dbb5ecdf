//! One simulated run from one seed, in which rejected messages wait for a dead-letter stream that
//! comes and goes, while the sink is repaired and the daemon restarts. The subject of a message is
//! its URL or key.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::{Entry, RecordFault, Step};
use jetsink_message::envelope::Identity;
use jetsink_runner::DeliverySettings;

use crate::invariants::{Violation, keys_wait_for_letters, order_is_kept, trace};
use crate::model_stream::{DeadLetterConduct, DurableConfig};
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, Treatment, World};

/// The configurations that keep the order of each URL or key through a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pipeline {
    /// PUT to a URL template.
    DefaultOrder,
    /// `delete_when` with `strict = false`.
    Deletes,
    /// `delete_when`, or PUT with `strict`.
    StrictUrls,
    /// Kafka with a `key` and `strict`.
    StrictKeys,
}

const PIPELINES: [Pipeline; 4] = [
    Pipeline::DefaultOrder,
    Pipeline::Deletes,
    Pipeline::StrictUrls,
    Pipeline::StrictKeys,
];
const DEAD_LETTER_CONDUCTS: [DeadLetterConduct; 5] = [
    DeadLetterConduct::Works,
    DeadLetterConduct::Full,
    DeadLetterConduct::Full,
    DeadLetterConduct::Missing,
    DeadLetterConduct::Silent,
];
const RECORD_FAULTS: [RecordFault; 3] = [
    RecordFault::Refused,
    RecordFault::Refused,
    RecordFault::Individual,
];
/// How long the backlog may take once nothing fails any more.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

fn world(seed: u64, pipeline: Pipeline, rng: &mut Rng) -> World {
    let mut delivery = DeliverySettings {
        batch_size: pick(rng, &[3, 20, 100]),
        max_in_flight_batches: 1 + size(rng, 4),
        retry: Backoff {
            max: Duration::from_secs(3),
            limit: Some(2),
            ..Backoff::default()
        },
        crash_limit: 100,
        last_write_wins: true,
        ..DeliverySettings::default()
    };
    // With the small size, the transform postpones a part of each batch.
    delivery.batch_bytes = pick(rng, &[delivery.batch_bytes, 16 << 10]);
    delivery.strict = matches!(pipeline, Pipeline::StrictUrls | Pipeline::StrictKeys);
    delivery.keeps_key_order = true;
    delivery.partial_outages.needs_whole_history = pipeline == Pipeline::StrictKeys;
    delivery.order = match pipeline {
        Pipeline::DefaultOrder => Order::Any,
        Pipeline::Deletes => Order::Stream,
        Pipeline::StrictUrls | Pipeline::StrictKeys => {
            pick(rng, &[Order::Stream, Order::Stream, Order::Subject])
        }
    };
    let mut world = World::new(Setup {
        delivery,
        durable: DurableConfig {
            ack_wait: Duration::from_secs(8),
            ..DurableConfig::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        seed,
        ..Setup::default()
    });
    world.has_destinations = pipeline != Pipeline::StrictKeys;
    world
}

fn repair(world: &World, doomed: &HashSet<Identity>) {
    for identity in doomed {
        world.warehouses[0].set_record_fault(identity.sequence, None);
    }
}

/// I11, without the `doomed` messages: after a restart, a rejected message can be stored behind
/// newer messages of other keys.
fn good_ones_keep_order(entries: &[Entry], doomed: &HashSet<Identity>) -> Vec<Violation> {
    let mut of_good = entries.to_vec();
    of_good.retain(
        |entry| matches!(entry.step, Step::Committed { identity } if !doomed.contains(&identity)),
    );
    order_is_kept(&of_good, |_| ())
}

/// A run without a violation.
pub(crate) struct PassedRun {
    pub(crate) digest: u64,
    /// I15 has exempted no message.
    pub(crate) is_fully_checked: bool,
}

/// Runs the seed on the paused clock of the current runtime.
pub(crate) async fn run(seed: u64) -> Result<PassedRun, Failure> {
    let rng = &mut Rng::seeded(seed);
    let pipeline = pick(rng, &PIPELINES);
    let mut world = world(seed, pipeline, rng);
    world.start_all();
    let key_count = pick(rng, &[1, 3, 30]);
    let mut keys = HashMap::new();
    let mut doomed = HashSet::new();
    let mut problems = Vec::new();
    for _ in 0..8 {
        let conduct = pick(rng, &DEAD_LETTER_CONDUCTS);
        world.server.set_dead_letters(conduct);
        for _ in 0..pick(rng, &[1, 10, 30]) {
            let key = rng.below(key_count);
            let is_bad = rng.below(20) == 0;
            let treatment = pick(rng, &[Treatment::Keep, Treatment::Grow]);
            let identity = world.publish_for(&format!("src.{key}"), is_bad, treatment);
            keys.insert(identity, key);
            if rng.below(8) == 0 {
                let fault = pick(rng, &RECORD_FAULTS);
                world.warehouses[0].set_record_fault(identity.sequence, Some(fault));
                doomed.insert(identity);
            }
        }
        let pause = pick(rng, &[5, 2000, 12_000]);
        world.pass(Duration::from_millis(pause)).await;
        if rng.below(3) == 0 {
            repair(&world, &doomed);
        }
        if rng.below(3) == 0 {
            let ended = world.stop(0).await;
            if !ended.is_some_and(|ended| ended.drained) {
                problems.push("a stop did not end in time".to_owned());
            }
            world.start_all();
        }
    }
    world.server.set_dead_letters(DeadLetterConduct::Works);
    repair(&world, &doomed);
    if !world.settle_down(RECOVERY_TIMEOUT).await {
        problems.push(format!("not settled: {:?}", world.server.unsettled()));
    }

    let entries = world.journal().entries();
    // A daemon with little memory can report that it gives up the order after a restart.
    let gave_up = world.daemons_that_gave_up();
    let overtakings = keys_wait_for_letters(&entries, |identity| keys[&identity], &gave_up);
    let mut violations = overtakings.violations;
    let delivery = &world.setup.delivery;
    if gave_up.is_empty() && delivery.strict && delivery.order == Order::Stream {
        violations.extend(good_ones_keep_order(&entries, &doomed));
    }
    violations.extend(world.check(&world.expectations(doomed)));
    problems.extend(violations.iter().take(10).map(ToString::to_string));
    if problems.is_empty() {
        return Ok(PassedRun {
            digest: entries.len() as u64,
            is_fully_checked: overtakings.exempt == 0,
        });
    }
    let text = format!(
        "seed {seed}, {pipeline:?}, {key_count} keys, {:?}\n{}\n\n{}",
        world.setup,
        problems.join("\n"),
        trace(&entries, &violations)
    );
    Err(Failure { seed, text })
}

/// Each stop costs the waiting messages a delivery. Near the crash limit a daemon gives up its
/// catch-up, so only the order of the redeliveries keeps the newer message behind.
#[tokio::test(start_paused = true)]
async fn repeated_stops_keep_a_message_behind_a_rejected_one_of_its_key() {
    for pipeline in PIPELINES {
        let mut world = world(1, pipeline, &mut Rng::seeded(1));
        world.setup.delivery.crash_limit = 10;
        world.server.set_dead_letters(DeadLetterConduct::Full);
        let refused = world.publish_for("src.a", false, Treatment::Keep);
        world.warehouses[0].set_record_fault(refused.sequence, Some(RecordFault::Refused));
        world.publish_for("src.a", false, Treatment::Keep);
        for _ in 0..8 {
            world.start_all();
            world.pass(Duration::from_secs(12)).await;
            assert!(world.stop(0).await.is_some_and(|ended| ended.drained));
        }
        let doomed = HashSet::from([refused]);
        repair(&world, &doomed);
        world.server.set_dead_letters(DeadLetterConduct::Works);
        world.start_all();
        assert!(world.settle_down(RECOVERY_TIMEOUT).await, "{pipeline:?}");
        assert!(world.abandoned_catch_ups() > 0, "{pipeline:?}");

        let entries = world.journal().entries();
        let mut violations = keys_wait_for_letters(&entries, |_| (), &HashSet::new()).violations;
        violations.extend(world.check(&world.expectations(doomed)));
        assert!(
            violations.is_empty(),
            "{pipeline:?}\n{}",
            trace(&entries, &violations)
        );
    }
}
