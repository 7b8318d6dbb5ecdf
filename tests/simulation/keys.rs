//! One simulated run from one seed, with one daemon and a sink whose keys are the subjects. The sink
//! fails in every way, as a whole and for single messages.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::{Conduct, RecordFault};
use jetsink_runner::DeliverySettings;

use crate::invariants::{Expectations, key_order_is_kept, no_good_dead_letter, trace};
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, Treatment, World};

const CONDUCTS: [Conduct; 12] = [
    Conduct::Works,
    Conduct::Works,
    Conduct::Down,
    Conduct::DownToWrites,
    Conduct::Transient { probe_passes: true },
    Conduct::Hangs,
    Conduct::HangsAfterStoring,
    Conduct::StoresHalf,
    Conduct::LosesAnswer,
    Conduct::FailsAtRandom {
        percent: 30,
        is_individual: true,
    },
    Conduct::FailsAtRandom {
        percent: 50,
        is_individual: false,
    },
    Conduct::Throttles {
        per_second: 50,
        asks_for_pause: false,
    },
];
const RECORD_FAULTS: [RecordFault; 7] = [
    RecordFault::Refused,
    RecordFault::RefusedSomewhere,
    RecordFault::Transient,
    RecordFault::Individual,
    RecordFault::TransientTimes(2),
    RecordFault::SpoilsBatch,
    RecordFault::Down,
];
/// How long the backlog may take once nothing fails any more.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(900);

fn setup(seed: u64, rng: &mut Rng) -> Setup {
    let mut delivery = DeliverySettings {
        batch_size: pick(rng, &[3, 20, 100]),
        max_in_flight_batches: 1 + size(rng, 4),
        order: pick(rng, &[Order::Stream, Order::Stream, Order::Subject]),
        retry: Backoff {
            max: Duration::from_secs(3),
            ..Backoff::default()
        },
        ..DeliverySettings::default()
    };
    // With the small size, the transform postpones a part of each batch.
    delivery.batch_bytes = pick(rng, &[delivery.batch_bytes, 16 << 10]);
    delivery.keeps_key_order = true;
    delivery.partial_outages.has_subjects_as_keys = seed.is_multiple_of(2);
    delivery.partial_outages.needs_whole_history = true;
    Setup {
        delivery,
        guarantee: pick(rng, &[Guarantee::EffectivelyOnce, Guarantee::AtLeastOnce]),
        seed,
        ..Setup::default()
    }
}

/// Runs the seed on the paused clock of the current runtime.
pub(crate) async fn run(seed: u64) -> Result<u64, Failure> {
    let rng = &mut Rng::seeded(seed);
    let mut world = World::new(setup(seed, rng));
    let warehouse = world.warehouses[0].clone();
    warehouse.set_seed(seed);
    warehouse.set_latency(Duration::from_millis(pick(rng, &[2, 40])));
    world.start_all();
    let key_count = pick(rng, &[1, 3, 30]);
    let faults_per_mille = pick(rng, &[0, 10, 100]);
    let treatments = [Treatment::Keep, Treatment::Grow, Treatment::Grow];
    let mut keys = HashMap::new();
    let mut doomed = HashSet::new();
    for _ in 0..12 {
        warehouse.set_conduct(pick(rng, &CONDUCTS));
        for _ in 0..pick(rng, &[1, 10, 60]) {
            let key = rng.below(key_count);
            let identity = world.publish_for(&format!("src.{key}"), false, pick(rng, &treatments));
            keys.insert(identity, key);
            if rng.below(1000) < faults_per_mille {
                warehouse.set_record_fault(identity.sequence, Some(pick(rng, &RECORD_FAULTS)));
                doomed.insert(identity);
            }
        }
        let pause = pick(rng, &[5, 100, 2000, 20_000]);
        world.pass(Duration::from_millis(pause)).await;
    }
    warehouse.set_conduct(Conduct::Works);
    world.pass(Duration::from_secs(20)).await;
    // A bad message that holds back all keys has no witness, and waits until it is repaired.
    for identity in &doomed {
        warehouse.set_record_fault(identity.sequence, None);
    }
    let mut problems = Vec::new();
    if !world.settle_down(RECOVERY_TIMEOUT).await {
        problems.push(format!("not settled: {:?}", world.server.unsettled()));
    }

    let entries = world.journal().entries();
    let mut violations = key_order_is_kept(&entries, |identity| keys[&identity]);
    violations.extend(no_good_dead_letter(&entries, &doomed));
    let expectations = Expectations {
        doomed,
        crash_limit: u64::MAX,
        time_limit: Duration::from_secs(60) + world.setup.durable.ack_wait,
        complete: true,
        ..Expectations::default()
    };
    violations.extend(world.check(&expectations));
    problems.extend(violations.iter().take(10).map(ToString::to_string));
    if problems.is_empty() {
        return Ok(entries.len() as u64);
    }
    let text = format!(
        "seed {seed}, {key_count} keys, {:?}\n{}\n\n{}",
        world.setup,
        problems.join("\n"),
        trace(&entries, &violations)
    );
    Err(Failure { seed, text })
}
