//! A part of the destination fails: what waits, for how long, and what readiness says.

use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{Guarantee, Order};
use jetsink_diagnostics::NotReady;
use jetsink_disposition::GiveUpAfter;
use jetsink_doubles::{Conduct, DestinationFault, RecordFault};
use jetsink_runner::DeliverySettings;

use super::until;
use crate::model_stream::DurableConfig;
use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const FAILING: &str = "src.failing";

/// A daemon with room for 100 messages, in front of a sink that is like an HTTP endpoint.
fn world(change: impl FnOnce(&mut DeliverySettings)) -> World {
    let mut delivery = DeliverySettings {
        batch_size: 25,
        order: Order::Any,
        ..DeliverySettings::default()
    };
    delivery.partial_outages.looks_like_bad_messages = true;
    change(&mut delivery);
    let mut world = World::new(Setup {
        delivery,
        durable: DurableConfig {
            max_ack_pending: 125,
            ..DurableConfig::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    });
    world.has_destinations = true;
    world.start_all();
    world
}

fn limit(seconds: u32) -> impl FnOnce(&mut DeliverySettings) {
    move |delivery| delivery.give_up_after = Some(GiveUpAfter::Limit(seconds * SECOND))
}

fn fail(world: &World, fault: DestinationFault) {
    world.warehouses[0].set_destination_fault(FAILING, Some(fault));
}

/// Publishes four messages for healthy tenants each second, and one for the failing tenant.
async fn traffic(world: &mut World, seconds: usize) {
    for _ in 0..seconds {
        for subject in ["src.a", "src.b", FAILING, "src.c", "src.d"] {
            world.publish(subject, false);
            world.pass(SECOND / 5).await;
        }
    }
}

fn reasons(world: &World) -> Vec<ReasonCode> {
    let mut reasons: Vec<_> = world
        .server
        .dead_letters()
        .iter()
        .map(|letter| letter.reason)
        .collect();
    reasons.dedup();
    reasons
}

fn waiting(world: &World) -> String {
    let reasons = world.daemons[0].as_ref().unwrap().health.reasons();
    let waiting = reasons
        .into_iter()
        .find(|(reason, _)| *reason == NotReady::MessagesWaiting);
    waiting.map(|(_, detail)| detail).unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_deleted_tenant_pauses_the_flow_until_the_default_limit_and_then_no_more() {
    let mut world = world(|_| {});
    fail(&world, DestinationFault::Unclear);
    traffic(&mut world, 590).await;
    assert_eq!(reasons(&world), []);
    let text = waiting(&world);
    assert!(text.contains("so the flow pauses until 20"), "{text}");
    assert!(text.contains("delivery.give_up_after"), "{text}");
    assert!(text.contains("max_ack_pending"), "{text}");

    traffic(&mut world, 30).await;
    assert_eq!(reasons(&world), [ReasonCode::DestinationFailed]);
    assert_eq!(world.warehouses[0].len(), 4 * 620);
    assert!(world.server.dead_letters().len() >= 618);

    // A publisher that invents tenants causes no further pause.
    for number in 0..300 {
        let subject = format!("src.invented{number}");
        world.warehouses[0].set_destination_fault(&subject, Some(DestinationFault::Unclear));
        world.publish(&subject, false);
        traffic(&mut world, 1).await;
    }
    assert!(world.warehouses[0].len() >= 4 * 915);

    world.warehouses[0].set_destination_fault(FAILING, None);
    let stored = world.warehouses[0].len();
    traffic(&mut world, 10).await;
    assert!(world.warehouses[0].len() >= stored + 5 * 9);
}

#[tokio::test(start_paused = true)]
async fn down_and_slow_down_make_no_dead_letters_unless_the_limit_is_set() {
    for fault in [DestinationFault::Down, DestinationFault::Throttles(None)] {
        let mut world = world(|_| {});
        fail(&world, fault);
        traffic(&mut world, 90).await;
        assert_eq!(world.warehouses[0].len(), 4 * 90, "{fault:?}");
        traffic(&mut world, 900).await;
        assert_eq!(reasons(&world), []);
        let text = waiting(&world);
        assert!(text.contains("set delivery.give_up_after"), "{text}");

        world.warehouses[0].set_destination_fault(FAILING, None);
        until(&mut world, 60 * SECOND, "all are stored", |world| {
            world.warehouses[0].len() == 5 * 990
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_always_on_trial_is_given_up_with_its_destination() {
    for millis in [300, 700, 1000, 1700] {
        // A write takes longer than the delay between trials, so a trial is always in flight.
        let mut world = world(|delivery| {
            limit(5)(delivery);
            delivery.retry.initial = SECOND / 100;
            delivery.retry.max = SECOND / 10;
        });
        world.warehouses[0].set_latency(Duration::from_millis(millis));
        fail(&world, DestinationFault::Down);
        let mut failing = Vec::new();
        for _ in 0..90 {
            world.publish("src.a", false);
            world.publish("src.b", false);
            failing.push(world.publish(FAILING, false));
            world.pass(SECOND).await;
        }
        let letters = world.server.dead_letters();
        for identity in &failing[..60] {
            let is_given_up = letters.iter().any(|letter| letter.identity == *identity);
            assert!(
                is_given_up,
                "{millis} ms: {identity:?} of {} letters",
                letters.len()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn with_strict_no_destination_is_given_up() {
    let mut world = world(|delivery| {
        limit(5)(delivery);
        delivery.order = Order::Stream;
        delivery.strict = true;
    });
    fail(&world, DestinationFault::Unclear);
    traffic(&mut world, 100).await;
    assert_eq!((reasons(&world), world.warehouses[0].len()), (vec![], 2));
    let text = waiting(&world);
    assert!(text.contains("not apply with delivery.strict"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_total_outage_makes_no_dead_letters_and_starts_the_clock_anew() {
    let mut world = world(limit(40));
    fail(&world, DestinationFault::Unclear);
    traffic(&mut world, 30).await;
    world.warehouses[0].set_conduct(Conduct::Transient { probe_passes: true });
    traffic(&mut world, 10).await;
    world.pass(300 * SECOND).await;
    world.warehouses[0].set_conduct(Conduct::Works);
    until(&mut world, 60 * SECOND, "the outage ends", |world| {
        world.warehouses[0].len() > 4 * 30
    })
    .await;
    traffic(&mut world, 35).await;
    assert_eq!(reasons(&world), []);
    traffic(&mut world, 10).await;
    assert_eq!(reasons(&world), [ReasonCode::DestinationFailed]);
}

#[tokio::test(start_paused = true)]
async fn when_everything_is_throttled_or_fails_at_random_the_limit_does_not_apply() {
    let throttles = |asks_for_pause| Conduct::Throttles {
        per_second: 2,
        asks_for_pause,
    };
    let random = Conduct::FailsAtRandom {
        percent: 70,
        is_individual: true,
    };
    for conduct in [throttles(false), throttles(true), random] {
        let mut world = world(limit(2));
        world.warehouses[0].set_conduct(conduct);
        traffic(&mut world, 120).await;
        until(&mut world, 3_600 * SECOND, "all are stored", |world| {
            assert_eq!(reasons(world), [], "{conduct:?}");
            world.warehouses[0].len() == 5 * 120
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_convicted_message_is_retried_until_the_limit() {
    let mut world = world(limit(120));
    for sequence in [1, 2] {
        world.warehouses[0].set_record_fault(sequence, Some(RecordFault::Individual));
    }
    traffic(&mut world, 80).await;
    world.warehouses[0].set_record_fault(1, None);
    traffic(&mut world, 35).await;
    assert_eq!((reasons(&world), world.warehouses[0].len()), (vec![], 574));
    traffic(&mut world, 10).await;
    assert_eq!(reasons(&world), [ReasonCode::AttemptsExhausted]);
}

#[tokio::test(start_paused = true)]
async fn convicted_messages_give_way_oldest_first_when_their_room_is_needed() {
    let mut world = world(|delivery| delivery.give_up_after = Some(GiveUpAfter::Never));
    for second in 0..300 {
        world.warehouses[0].set_record_fault(6 * second + 1, Some(RecordFault::Individual));
        world.publish("src.a", false);
        traffic(&mut world, 1).await;
    }
    assert_eq!(world.warehouses[0].len(), 5 * 300);
    let letters = world.server.dead_letters();
    assert!((190..=220).contains(&letters.len()), "{}", letters.len());
    let newest = letters.iter().map(|letter| letter.identity.sequence).max();
    assert!(newest < Some(6 * 230), "{newest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_keeps_getting_down_at_a_healthy_destination_is_given_up_at_the_limit() {
    let mut world = world(limit(60));
    world.warehouses[0].set_record_fault(1, Some(RecordFault::Down));
    traffic(&mut world, 55).await;
    assert_eq!(reasons(&world), []);
    traffic(&mut world, 10).await;
    assert_eq!(reasons(&world), [ReasonCode::DestinationFailed]);
    assert_eq!(world.warehouses[0].len(), 5 * 65 - 1);
}

#[tokio::test(start_paused = true)]
async fn a_failing_destination_gets_few_requests() {
    let mut world = world(|_| {});
    fail(&world, DestinationFault::Down);
    traffic(&mut world, 80).await;
    let retries = world.warehouses[0].writes() - 5 * 80;
    assert!(retries < 30, "{retries}");
}
