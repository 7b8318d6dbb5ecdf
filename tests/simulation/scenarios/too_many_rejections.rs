//! After a bad deployment all messages are rejected, and the breaker opens (adr/0015).

use std::collections::HashSet;
use std::time::Duration;

use jetsink_diagnostics::NotReady;
use jetsink_runner::{BreakerSettings, DeliverySettings};
use tokio::time::Instant;

use super::{dead_letter_sequences, is_ready, publish, settle_and_check, until};
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const LIMIT: usize = 20;
/// How many messages may be dead-lettered in half an hour while the breaker is open: 16 in each of its trials.
const SOME: usize = 16 * 12;

fn setup(breaker: Option<BreakerSettings>) -> Setup {
    let delivery = DeliverySettings {
        batch_size: 20,
        max_in_flight_batches: 2,
        breaker,
        ..DeliverySettings::default()
    };
    Setup {
        delivery,
        ..Setup::default()
    }
}

fn breaker() -> Option<BreakerSettings> {
    Some(BreakerSettings {
        rejected: LIMIT,
        of: 50,
    })
}

fn holds(world: &World) -> bool {
    let daemon = world.daemons[0].as_ref().expect("it runs");
    daemon
        .health
        .reasons()
        .iter()
        .any(|(reason, _)| *reason == NotReady::TooManyRejections)
}

#[tokio::test(start_paused = true)]
async fn a_bad_deploy_does_not_empty_the_stream_into_the_dead_letters() {
    let mut world = World::new(setup(breaker()));
    publish(&world, 200);
    let bad: HashSet<_> = (0..1_000).map(|_| world.publish("src.a", true)).collect();
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(60),
        "the breaker is open, and readiness says so",
        holds,
    )
    .await;
    world.pass(Duration::from_secs(1_800)).await;
    assert!(holds(&world));
    assert_eq!(
        world.warehouses[0].len(),
        200,
        "the sink has the good messages from before"
    );
    let letters = dead_letter_sequences(&world).len();
    assert!(
        letters <= LIMIT + SOME,
        "{letters} dead letters in half an hour"
    );
    // The operator restarts the daemon without a breaker.
    world.stop(0).await;
    world.setup = setup(None);
    world.start_all();
    settle_and_check(&mut world, Duration::from_secs(300), bad, HashSet::new()).await;
    assert_eq!(
        dead_letter_sequences(&world).len(),
        1_000,
        "each rejected message has one dead letter"
    );
}

#[tokio::test(start_paused = true)]
async fn after_a_burst_of_bad_messages_it_goes_on_by_itself() {
    let mut world = World::new(setup(breaker()));
    let bad: HashSet<_> = (0..30).map(|_| world.publish("src.a", true)).collect();
    publish(&world, 500);
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(60),
        "the breaker is open, and readiness says so",
        holds,
    )
    .await;
    settle_and_check(&mut world, Duration::from_secs(300), bad, HashSet::new()).await;
    assert_eq!(
        dead_letter_sequences(&world).len(),
        30,
        "each rejected message has one dead letter"
    );
    assert_eq!(world.warehouses[0].len(), 500);
    assert!(is_ready(&world, 0));
}

#[tokio::test(start_paused = true)]
async fn a_stop_while_it_holds_gives_everything_back() {
    let mut world = World::new(setup(breaker()));
    let bad: HashSet<_> = (0..100).map(|_| world.publish("src.a", true)).collect();
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(60),
        "the breaker is open, and readiness says so",
        holds,
    )
    .await;
    let ended = world.stop(0).await.expect("it stops");
    assert!(ended.drained, "{ended:?}");
    world.setup = setup(None);
    world.start_all();
    settle_and_check(&mut world, Duration::from_secs(300), bad, HashSet::new()).await;
    assert_eq!(
        dead_letter_sequences(&world).len(),
        100,
        "each rejected message has one dead letter"
    );
}

/// Hundreds of bad messages arrive, then the producer is mended. The withheld ones leave no room for new messages.
async fn a_mended_producer_is_noticed(daemons: usize, max_ack_pending: usize) {
    let mut world = World::new(Setup {
        durable: DurableConfig {
            max_ack_pending,
            ..DurableConfig::default()
        },
        daemons,
        ..setup(breaker())
    });
    let bad: HashSet<_> = (0..400).map(|_| world.publish("src.a", true)).collect();
    publish(&world, 100);
    world.start_all();
    until(
        &mut world,
        Duration::from_secs(60),
        "the breaker is open, and readiness says so",
        holds,
    )
    .await;
    world.pass(Duration::from_secs(1_800)).await;
    let letters = dead_letter_sequences(&world).len();
    assert!(
        letters <= (LIMIT + SOME) * daemons,
        "{letters} dead letters in half an hour"
    );
    let mut good = 100;
    let give_up = Instant::now() + Duration::from_secs(12 * 3_600);
    while (0..daemons).any(|slot| !is_ready(&world, slot)) {
        assert!(Instant::now() < give_up, "{:?}", world.server.facts());
        good += publish(&world, 5).len();
        world.pass(Duration::from_secs(60)).await;
    }
    settle_and_check(&mut world, Duration::from_secs(300), bad, HashSet::new()).await;
    assert_eq!(
        dead_letter_sequences(&world).len(),
        400,
        "each rejected message has one dead letter"
    );
    assert_eq!(world.warehouses[0].len(), good);
    assert!((0..daemons).all(|slot| is_ready(&world, slot)));
}

#[tokio::test(start_paused = true)]
async fn a_mended_producer_is_noticed_when_every_permit_is_withheld() {
    a_mended_producer_is_noticed(1, 1_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_mended_producer_is_noticed_when_the_durable_delivers_no_more() {
    a_mended_producer_is_noticed(2, 60).await;
}
