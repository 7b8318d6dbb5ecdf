//! Daemons that crash.

use std::collections::HashSet;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Guarantee;
use jetsink_doubles::{Conduct, Step};
use jetsink_message::envelope::Identity;
use tokio::time::{Instant, sleep};

use super::{count, dead_letter_sequences, publish, settle_and_check, until, world_with};
use crate::model_stream::{DurableConfig, Network};
use crate::workload::pick;
use crate::world::{Setup, World};

const ACK_WAIT: Duration = Duration::from_secs(10);

fn setup() -> Setup {
    Setup {
        durable: DurableConfig {
            ack_wait: ACK_WAIT,
            max_ack_pending: 10_000,
            ..DurableConfig::default()
        },
        ..Setup::default()
    }
}

#[tokio::test(start_paused = true)]
async fn three_crashes_with_two_thousand_in_hand_are_no_livelock() {
    let mut world = world_with(setup(), 2_000);
    for crash in 0..3 {
        world.warehouses[0].set_latency(Duration::from_secs(60));
        let loaded = |world: &World| {
            let pending = world.server.facts().map_or(0, |facts| facts.ack_pending);
            // The third daemon is on probation: it has one batch in memory.
            pending == 2_000 && world.in_hand() >= if crash == 2 { 500 } else { 1_000 }
        };
        if crash == 0 {
            until(
                &mut world,
                Duration::from_secs(600),
                "2,000 in memory",
                |world| world.in_hand() >= 2_000,
            )
            .await;
        } else {
            until(
                &mut world,
                Duration::from_secs(600),
                "many messages are in memory again",
                loaded,
            )
            .await;
        }
        world.crash(0, Duration::from_secs(1));
        world.pass(Duration::from_secs(1)).await;
    }
    world.warehouses[0].set_latency(Duration::from_millis(1));
    let began = Instant::now();
    settle_and_check(
        &mut world,
        Duration::from_secs(300),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert!(
        began.elapsed() < ACK_WAIT * 2 + Duration::from_secs(60),
        "{:?}",
        began.elapsed()
    );
    assert_eq!(dead_letter_sequences(&world), Vec::<u64>::new());
    assert_eq!(world.warehouses[0].len(), 2_000);
}

#[tokio::test(start_paused = true)]
async fn messages_with_deliveries_to_spare_are_written_together_after_crashes() {
    for (crashes, linger, most_writes) in [(2, 10, 2), (4, 10, 2), (2, 0, 5), (4, 0, 5)] {
        let mut setup = setup();
        setup.delivery.linger = Duration::from_secs(60);
        setup.delivery.batch_size = 2_000;
        let mut world = world_with(setup, 1_000);
        for _ in 0..crashes {
            until(&mut world, ACK_WAIT * 3, "all are in memory", |world| {
                world.in_hand() == 1_000
            })
            .await;
            world.crash(0, Duration::from_secs(1));
        }
        world.setup.delivery.linger = Duration::from_secs(linger);
        let before = world.warehouses[0].writes();
        settle_and_check(&mut world, ACK_WAIT * 4, HashSet::new(), HashSet::new()).await;
        assert_eq!(world.warehouses[0].len(), 1_000);
        let writes = world.warehouses[0].writes() - before;
        assert!(writes <= most_writes, "{crashes} crashes: {writes} writes");
    }
}

/// Up to three messages crash a check or a write, in a stream that keeps growing.
#[tokio::test(start_paused = true)]
async fn messages_that_crash_a_check_or_a_write_cost_no_neighbour_a_dead_letter() {
    for seed in 1..=12 {
        let rng = &mut Rng::seeded(seed);
        let mut setup = Setup { seed, ..setup() };
        setup.delivery.crash_limit = pick(rng, &[3, 4, 6, 10, 10, 14]);
        setup.delivery.batch_size = pick(rng, &[5, 500]);
        setup.delivery.linger = Duration::from_secs(pick(rng, &[0, 0, 3]));
        setup.delivery.strict = rng.below(4) == 0;
        setup.durable.quorum_latency = pick(rng, &[None, Some(Duration::from_millis(2))]);
        let mut world = World::new(setup);
        let messages = publish(&world, 60);
        let poison: HashSet<_> = (0..=rng.below(3)).map(|_| pick(rng, &messages)).collect();
        let sequences = poison.iter().map(|identity| identity.sequence).collect();
        if seed % 2 == 0 {
            world.poison = sequences;
        } else {
            world.write_poison = sequences;
        }
        assert_only_poison_is_dead_lettered(world, poison).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_crashes_several_daemons_in_turn_costs_no_neighbour_a_dead_letter() {
    for daemons in [2, 3] {
        let mut world = World::new(Setup { daemons, ..setup() });
        let poison = publish(&world, 300)[100];
        world.write_poison.insert(poison.sequence);
        assert_only_poison_is_dead_lettered(world, HashSet::from([poison])).await;
    }
}

/// Starts the daemons, and publishes good messages until the poison has its dead letters.
async fn assert_only_poison_is_dead_lettered(mut world: World, poison: HashSet<Identity>) {
    let mut expected: Vec<_> = poison.iter().map(|identity| identity.sequence).collect();
    expected.sort_unstable();
    world.start_all();
    let end = Instant::now() + Duration::from_secs(1_800);
    while world.server.dead_letters().len() < poison.len() && Instant::now() < end {
        publish(&world, 1);
        world.pass(Duration::from_millis(400)).await;
    }
    settle_and_check(&mut world, Duration::from_secs(600), HashSet::new(), poison).await;
    assert_eq!(dead_letter_sequences(&world), expected, "{:?}", world.setup);
}

/// One message crashes each daemon that reads it. The other messages must not pay for it.
async fn poison(neighbours: usize, position: usize) {
    let mut world = World::new(setup());
    let messages = publish(&world, neighbours + 1);
    let poison = messages[position];
    world.poison.insert(poison.sequence);
    world.start_all();
    settle_and_check(
        &mut world,
        Duration::from_secs(3_600),
        HashSet::new(),
        HashSet::from([poison]),
    )
    .await;
    assert_eq!(dead_letter_sequences(&world), [poison.sequence]);
    assert_eq!(
        world.server.dead_letters()[0].reason,
        ReasonCode::SuspectedCrash
    );
    assert_eq!(world.warehouses[0].len(), neighbours);
    let limit = usize::try_from(world.setup.delivery.crash_limit).expect("a small number");
    assert_eq!(
        world.crashes,
        limit - 1,
        "the delivery that reaches the limit is not read any more"
    );
}

#[tokio::test(start_paused = true)]
async fn poison_is_dead_lettered_at_the_crash_limit_and_its_neighbours_are_not() {
    poison(50, 25).await;
}

#[tokio::test(start_paused = true)]
async fn poison_at_the_head_is_dead_lettered_and_its_neighbours_are_not() {
    poison(1_000, 0).await;
}

#[tokio::test(start_paused = true)]
async fn poison_in_a_flood_is_dead_lettered_and_its_neighbours_are_not() {
    poison(3_000, 1_500).await;
}

#[tokio::test(start_paused = true)]
async fn neighbours_of_poison_pay_nothing_while_other_messages_keep_coming() {
    for (crash_limit, seed) in [(10, 1), (10, 2), (4, 3), (3, 4), (3, 5)] {
        let mut setup = Setup { seed, ..setup() };
        setup.delivery.crash_limit = crash_limit;
        let mut world = World::new(setup);
        let messages = publish(&world, 20);
        let poison = messages[3];
        world.poison.insert(poison.sequence);
        world.start_all();
        let end = Instant::now() + Duration::from_secs(1_800);
        while world.server.dead_letters().is_empty() && Instant::now() < end {
            publish(&world, 1);
            world.pass(Duration::from_millis(200)).await;
        }
        settle_and_check(
            &mut world,
            Duration::from_secs(600),
            HashSet::new(),
            HashSet::from([poison]),
        )
        .await;
        assert_eq!(
            dead_letter_sequences(&world),
            [poison.sequence],
            "crash limit {crash_limit}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn poison_anywhere_is_dead_lettered_and_its_neighbours_are_not() {
    for seed in 1..=crate::scaled(8, 40) {
        let mut rng = Rng::seeded(seed);
        let neighbours = usize::try_from(5 + rng.below(400)).expect("a small number");
        let position = usize::try_from(rng.below(neighbours as u64)).expect("a small number");
        poison(neighbours, position).await;
    }
}

/// A world whose first daemon has poison at the crash limit, and whose sink hangs when it is asked
/// whether it has the message.
async fn with_undecided_poison(mut setup: Setup) -> (World, Identity) {
    setup.delivery.crash_limit = 3;
    let mut world = World::new(setup);
    let poison = publish(&world, 1)[0];
    world.poison.insert(poison.sequence);
    world.start(0);
    until(&mut world, ACK_WAIT * 10, "two crashes", |world| {
        world.crashes == 2
    })
    .await;
    // After the last probe of the idle sink, so that the daemon still pulls.
    world.pass(ACK_WAIT - Duration::from_secs(1)).await;
    world.warehouses[0].set_conduct(Conduct::Hangs);
    world.pass(ACK_WAIT / 2).await;
    assert_eq!(world.in_hand(), 1);
    (world, poison)
}

#[tokio::test(start_paused = true)]
async fn poison_at_the_crash_limit_stays_unread_through_a_handover() {
    let mut setup = setup();
    setup.daemons = 2;
    setup.own_warehouses = true;
    let (mut world, poison) = with_undecided_poison(setup).await;
    world.start(1);
    world.pass(Duration::from_secs(300)).await;
    world.warehouses[0].set_conduct(Conduct::Works);
    assert!(world.settle_down(Duration::from_secs(600)).await);
    assert_eq!(dead_letter_sequences(&world), [poison.sequence]);
    assert_eq!(world.crashes, 2);
    // The second daemon rightly idles while the first, which is not ready, keeps the message.
    let mut expectations = world.expectations(HashSet::from([poison]));
    expectations.time_limit += Duration::from_secs(300);
    let violations = world.check(&expectations);
    assert!(violations.is_empty(), "{violations:?}");
}

#[tokio::test(start_paused = true)]
async fn poison_at_the_crash_limit_stays_unread_through_a_stop() {
    // A message that the stream no longer has cannot be given back.
    for is_purged in [false, true] {
        let mut setup = setup();
        setup.delivery.write_timeout = Duration::from_secs(2);
        let (mut world, poison) = with_undecided_poison(setup).await;
        if is_purged {
            world.server.purge();
        }
        // The daemon would read the message as soon as the sink answers again.
        let warehouse = world.warehouses[0].clone();
        let repair = async {
            sleep(Duration::from_secs(1)).await;
            warehouse.set_conduct(Conduct::Works);
        };
        let (ended, ()) = tokio::join!(world.stop(0), repair);
        assert!(ended.is_some_and(|ended| ended.drained), "{ended:?}");
        world.start(0);
        assert!(world.settle_down(Duration::from_secs(600)).await);
        assert_eq!(dead_letter_sequences(&world), [poison.sequence]);
        assert_eq!(world.crashes, 2);
    }
}

/// No ack reaches the server. So it delivers every message again until the crash limit, although the messages are stored.
async fn acks_never_arrive(guarantee: Guarantee) -> World {
    let mut setup = setup();
    setup.guarantee = guarantee;
    setup.delivery.crash_limit = 4;
    let mut world = world_with(setup, 20);
    world.server.set_network(Network {
        lost_settlements: 1.0,
        ..Network::default()
    });
    for _ in 0..4 {
        world.pass(ACK_WAIT / 2).await;
        world.crash(0, ACK_WAIT);
        world.pass(ACK_WAIT + Duration::from_secs(1)).await;
    }
    world.server.set_network(Network::default());
    let arrivals = |world: &World| {
        count(world, |step| {
            matches!(step, Step::Delivered { count: 4.., .. })
        })
    };
    until(
        &mut world,
        ACK_WAIT * 3,
        "the crash limit is reached",
        |world| arrivals(world) > 0,
    )
    .await;
    settle_and_check(
        &mut world,
        Duration::from_secs(300),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    world
}

#[tokio::test(start_paused = true)]
async fn remembered_message_is_no_suspected_crash() {
    let world = acks_never_arrive(Guarantee::EffectivelyOnce).await;
    assert_eq!(dead_letter_sequences(&world), Vec::<u64>::new());
    assert_eq!(world.warehouses[0].len(), 20);
}

#[tokio::test(start_paused = true)]
async fn forgotten_message_is_stored_or_dead_lettered() {
    let world = acks_never_arrive(Guarantee::AtLeastOnce).await;
    let suspected = world.server.dead_letters();
    assert!(
        !suspected.is_empty(),
        "a sink without a memory cannot say that it has the messages"
    );
    assert!(
        suspected
            .iter()
            .all(|letter| letter.reason == ReasonCode::SuspectedCrash)
    );
}

#[tokio::test(start_paused = true)]
async fn deliveries_that_a_killed_server_forgets_are_deduplicated() {
    let mut setup = setup();
    setup.durable.forgetful = true;
    setup.guarantee = Guarantee::EffectivelyOnce;
    let mut world = world_with(setup, 500);
    until(
        &mut world,
        Duration::from_secs(60),
        "some are stored",
        |world| world.warehouses[0].len() >= 100,
    )
    .await;
    world.server.kill_server();
    world.pass(Duration::from_secs(1)).await;
    world.server.reconnect_all();
    settle_and_check(
        &mut world,
        Duration::from_secs(120),
        HashSet::new(),
        HashSet::new(),
    )
    .await;
    assert_eq!(world.warehouses[0].len(), 500);
}
