//! The sink refuses a burst of messages, or all of them (adr/0015).

use std::time::Duration;

use jetsink::disposition::GiveUpAfter;
use jetsink::runner::DeliverySettings;
use jetsink::testing::model_stream::DurableConfig;
use jetsink::testing::{Conduct, RecordFault};

use super::{publish, until};
use crate::world::{Setup, World};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// A daemon with room for 100 messages, and a burst of refused ones in its stream.
fn world(burst: usize, change: impl FnOnce(&mut DeliverySettings)) -> World {
    let mut delivery = DeliverySettings {
        batch_size: 10,
        ..DeliverySettings::default()
    };
    change(&mut delivery);
    let durable = DurableConfig {
        max_ack_pending: 100,
        ..DurableConfig::default()
    };
    let mut world = World::new(Setup {
        delivery,
        durable,
        ..Setup::default()
    });
    for message in publish(&world, burst) {
        world.warehouses[0].set_record_fault(message.sequence, Some(RecordFault::Refused));
    }
    world.start_all();
    world
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_refuses_everything_costs_few_dead_letters_an_hour() {
    let mut world = world(2000, |_| {});
    world.pass(HOUR).await;
    let first = world.server.dead_letters().len();
    world.pass(HOUR).await;
    let second = world.server.dead_letters().len() - first;
    println!("{first} dead letters in the first hour, {second} in the second");
    assert!((200..450).contains(&first) && (150..350).contains(&second));

    world.warehouses[0].set_conduct(Conduct::DownToWrites);
    for sequence in 1..=2000 {
        world.warehouses[0].set_record_fault(sequence, None);
    }
    world.pass(HOUR).await;
    assert_eq!(world.server.dead_letters().len(), first + second);
}

#[tokio::test(start_paused = true)]
async fn give_up_after_lets_refused_messages_leave_at_full_speed() {
    let mut world = world(2000, |delivery| {
        delivery.give_up_after = Some(GiveUpAfter::Limit(MINUTE))
    });
    publish(&world, 10);
    world.pass(MINUTE - Duration::from_secs(1)).await;
    assert!(world.server.dead_letters().len() < 100);
    until(&mut world, MINUTE / 4, "all are settled", |world| {
        world.warehouses[0].len() == 10 && world.server.dead_letters().len() == 2000
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn never_and_strict_keep_the_pause() {
    let changes: [fn(&mut DeliverySettings); 2] = [
        |delivery| delivery.give_up_after = Some(GiveUpAfter::Never),
        |delivery| delivery.strict = true,
    ];
    for change in changes {
        let mut world = world(300, change);
        world.pass(HOUR).await;
        assert_eq!(world.server.dead_letters().len(), 16);
    }
}
