//! A gateway responds to batches with 503, because of its rate limit or because of some messages.
//! The responses are the same, and jetsink must tell the two causes apart.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use jetsink_delivery::{Guarantee, Order};
use jetsink_disposition::Fault;
use jetsink_message::record::Record;
use jetsink_runner::DeliverySettings;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const FAILING: &str = "src.failing";

/// A world whose gateway asks `accepts` about each batch, and its count of requests.
fn world(
    accepts: impl Fn(&[&Record]) -> bool + Send + Sync + 'static,
) -> (World, Arc<AtomicUsize>) {
    let mut setup = Setup {
        delivery: DeliverySettings {
            batch_size: 100,
            order: Order::Any,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.durable.max_ack_pending = 1000;
    let mut world = World::new(setup);
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    world.gateway = Some(Arc::new(move |batch| {
        counted.fetch_add(1, Ordering::Relaxed);
        accepts(batch)
            .then_some(())
            .ok_or_else(|| Fault::throttled("503"))
    }));
    (world, requests)
}

/// Publishes ten messages, of which one is for the failing tenant.
fn publish_ten(world: &mut World) {
    world.publish(FAILING, false);
    for _ in 0..9 {
        world.publish("src.healthy", false);
    }
}

fn is_healthy(batch: &[&Record]) -> bool {
    batch.iter().all(|record| record.subject != FAILING)
}

#[tokio::test(start_paused = true)]
async fn messages_that_keep_getting_503_do_not_slow_down_the_others_in_their_batches() {
    for backlog in [0, 100] {
        let (mut world, _) = world(is_healthy);
        for _ in 0..backlog {
            publish_ten(&mut world);
        }
        world.start_all();
        for _ in 0..160 {
            publish_ten(&mut world);
            world.pass(SECOND / 4).await;
        }
        world.pass(5 * SECOND).await;
        assert_eq!(world.warehouses[0].len(), 9 * (backlog + 160));
        assert_eq!(world.server.dead_letters().len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_still_slows_batches_down() {
    // Requests per minute, and the share of its capacity that the gateway must get in percent.
    for (per_minute, least_percent) in [(12, 0), (60, 60), (300, 90)] {
        let interval = 60 * SECOND / u32::try_from(per_minute).unwrap();
        let next_token = Mutex::new(Instant::now());
        let (mut world, requests) = world(move |_| {
            let mut next_token = next_token.lock();
            let is_free = *next_token <= Instant::now();
            if is_free {
                let burst_began = Instant::now() - interval;
                *next_token = burst_began.max(*next_token) + interval;
            }
            is_free
        });
        for _ in 0..10 * per_minute {
            publish_ten(&mut world);
        }
        world.start_all();
        world.pass(60 * SECOND).await;
        let stored = world.warehouses[0].len();
        assert!(
            stored > least_percent * per_minute,
            "{stored} at {per_minute}"
        );
        let requests = requests.load(Ordering::Relaxed);
        assert!(requests < per_minute + 150, "{requests} at {per_minute}");
    }
}
