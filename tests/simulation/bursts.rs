//! One simulated run from one seed, in which the sink refuses runs or a share of the messages.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::Order;
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::{RecordFault, Step};
use jetsink_message::envelope::Identity;
use jetsink_runner::DeliverySettings;
use tokio::time::Instant;

use crate::invariants::{Expectations, no_good_dead_letter};
use crate::model_stream::DurableConfig;
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, World};

const MINUTE: Duration = Duration::from_secs(60);
/// The time of the work, with the pulls of a backfill that expire.
const WORK: Duration = Duration::from_secs(20);
/// The most messages that the trials of a wait send in a minute.
const PROBES_PER_MINUTE: u64 = 20;

/// Publishes stretches of messages, each with its own share of refused ones. Returns all messages,
/// and the refused ones.
fn publish(world: &World, rng: &mut Rng) -> (Vec<Identity>, HashSet<Identity>) {
    let mut all = Vec::new();
    let mut refused = HashSet::new();
    for _ in 0..=size(rng, 4) {
        let percent = pick(rng, &[0, 30, 80, 90, 99, 100, 100]);
        for number in 0..=size(rng, 200) {
            let message = world.publish(&format!("src.{}", number % 5), false);
            all.push(message);
            if rng.below(100) < percent {
                refused.insert(message);
            }
        }
    }
    (all, refused)
}

/// How often refused messages were sent in a way that gave each its own result.
fn sent_alone(world: &World, refused: &HashSet<Identity>, fault: RecordFault) -> u64 {
    let warehouse = &world.warehouses[0];
    if world.has_destinations {
        return warehouse.writes() - warehouse.len() as u64;
    }
    let refused: HashSet<_> = refused.iter().map(|message| message.sequence).collect();
    let mut sent = 0;
    for entry in world.journal().entries() {
        if let Step::Wrote { sequences, .. } = entry.step
            && (sequences.len() == 1 || fault == RecordFault::Refused)
        {
            sent += sequences
                .iter()
                .filter(|sequence| refused.contains(sequence))
                .count();
        }
    }
    sent as u64
}

/// I14: each message is stored or has its dead letter within `give_up_after`, and the refused
/// messages are sent alone at most three times on average.
pub(crate) async fn run(seed: u64) -> Result<u64, Failure> {
    let rng = &mut Rng::seeded(seed);
    let has_limit = rng.below(4) > 0;
    let fault = pick(rng, &[RecordFault::Refused, RecordFault::RefusedSomewhere]);
    let setup = Setup {
        delivery: DeliverySettings {
            batch_size: pick(rng, &[5, 10, 50]),
            max_in_flight_batches: 1 + size(rng, 4),
            order: pick(rng, &[Order::Stream, Order::Subject, Order::Any]),
            give_up_after: has_limit.then_some(GiveUpAfter::Limit(MINUTE)),
            ..DeliverySettings::default()
        },
        durable: DurableConfig {
            max_ack_pending: pick(rng, &[30, 60, 1000]),
            ..DurableConfig::default()
        },
        seed,
        daemons: pick(rng, &[1, 1, 1, 2]),
        ..Setup::default()
    };
    let limit = if has_limit { MINUTE } else { 10 * MINUTE };
    // A second daemon can begin its own wait when the first hands its messages over.
    let handover = if setup.daemons > 1 {
        2 * setup.durable.ack_wait
    } else {
        Duration::ZERO
    };
    let bound = limit + handover + WORK;
    let mut world = World::new(setup.clone());
    let (all, bad) = publish(&world, rng);
    world.has_destinations = fault == RecordFault::Refused && rng.below(2) == 0;
    world.has_one_url = rng.below(2) == 0;
    world.last_message = all
        .last()
        .copied()
        .filter(|_| setup.daemons == 1 && rng.below(3) == 0);
    for message in &bad {
        world.warehouses[0].set_record_fault(message.sequence, Some(fault));
    }
    world.start_all();
    let began = Instant::now();
    let expected = (all.len() - bad.len(), bad.len());
    let outcome = |world: &World| (world.warehouses[0].len(), world.server.dead_letters().len());
    while outcome(&world) != expected && began.elapsed() < bound {
        world.pass(Duration::from_secs(1)).await;
    }

    let sent = sent_alone(&world, &bad, fault);
    let probes = PROBES_PER_MINUTE * began.elapsed().as_secs().div_ceil(60) * setup.daemons as u64;
    let max_sent = 3 * bad.len() as u64 + probes;
    let entries = world.journal().entries();
    let mut violations = no_good_dead_letter(&entries, &bad);
    let expectations = Expectations {
        doomed: bad,
        crash_limit: u64::MAX,
        time_limit: 2 * MINUTE,
        ..Expectations::default()
    };
    violations.extend(world.check(&expectations));
    let outcome = outcome(&world);
    if outcome == expected && sent <= max_sent && violations.is_empty() {
        return Ok(entries.len() as u64);
    }
    let text = format!(
        "{setup:?}\n{fault:?}: {outcome:?} of {expected:?} stored and dead-lettered after {bound:?}; {sent} of {max_sent} sent\n{violations:?}"
    );
    Err(Failure { seed, text })
}
