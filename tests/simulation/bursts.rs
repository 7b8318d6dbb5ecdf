//! One simulated run from one seed, in which good messages follow a burst that the sink refuses.

use std::collections::HashSet;
use std::time::Duration;

use jetsink::disposition::{GiveUpAfter, Rng};
use jetsink::runner::{DeliverySettings, Order};
use jetsink::testing::RecordFault;
use jetsink::testing::model_stream::DurableConfig;
use tokio::time::Instant;

use crate::invariants::{Expectations, check, no_good_dead_letter};
use crate::workload::{Failure, pick, size};
use crate::world::{Setup, World};

const GOOD: usize = 30;
const MINUTE: Duration = Duration::from_secs(60);
/// At least 16 refused messages leave in this time: the longest delay of the breaker, and two polls.
const PER_TRIAL: Duration = Duration::from_secs(330);

/// I14: the good messages behind the burst are stored within a bound, and get no dead letter.
pub(crate) async fn run(seed: u64) -> Result<u64, Failure> {
    let rng = &mut Rng::seeded(seed);
    let has_limit = rng.below(3) == 0;
    let burst = 10 + size(rng, 120);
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
    let trials = if has_limit { 0 } else { burst.div_ceil(16) };
    let bound = 5 * MINUTE + PER_TRIAL * u32::try_from(trials).unwrap();
    let mut world = World::new(setup.clone());
    let publish = |number: usize| world.publish(&format!("src.{}", number % 5), false);
    let bad: HashSet<_> = (0..burst).map(publish).collect();
    (0..GOOD).map(publish).for_each(drop);
    for message in &bad {
        world.warehouses[0].set_record_fault(message.sequence, Some(fault));
    }
    world.start_all();
    let deadline = Instant::now() + bound;
    while world.warehouses[0].len() < GOOD && Instant::now() < deadline {
        world.pass(Duration::from_secs(1)).await;
    }

    let entries = world.journal().entries();
    let mut violations = no_good_dead_letter(&entries, &bad);
    let expectations = Expectations {
        doomed: bad,
        crash_limit: u64::MAX,
        time_limit: 2 * MINUTE,
        ..Expectations::default()
    };
    violations.extend(check(&entries, &expectations));
    let stored = world.warehouses[0].len();
    if stored == GOOD && violations.is_empty() && world.failures.is_empty() {
        return Ok(entries.len() as u64);
    }
    let letters = world.server.dead_letters().len();
    let text = format!(
        "{setup:?}\n{burst} times {fault:?}: {stored} stored and {letters} dead letters after {bound:?}\n{violations:?} {:?}",
        world.failures
    );
    Err(Failure { seed, text })
}
