//! Thousands of messages of one tenant wait, while those of the others flow.

use std::time::Duration;

use jetsink_delivery::{Guarantee, Order};
use jetsink_doubles::DestinationFault;
use jetsink_runner::DeliverySettings;

use crate::world::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const FAILING: &str = "src.failing";

/// Publishes `each` healthy and failing messages a second, and then only healthy ones for 30 seconds.
async fn traffic(world: &mut World, seconds: usize, each: usize) {
    for second in 0..seconds + 30 {
        if second < seconds {
            for _ in 0..each {
                world.publish("src.healthy", false);
                world.publish(FAILING, false);
            }
        } else {
            world.publish("src.healthy", false);
        }
        world.pass(SECOND).await;
    }
}

async fn healthy_messages_flow_across_a_restart(fault: DestinationFault, has_one_url: bool) {
    let mut setup = Setup {
        delivery: DeliverySettings {
            batch_size: 100,
            order: Order::Any,
            ..DeliverySettings::default()
        },
        guarantee: Guarantee::AtLeastOnce,
        ..Setup::default()
    };
    setup.durable.max_ack_pending = 5534;
    let mut world = World::new(setup);
    (world.has_destinations, world.has_one_url) = (true, has_one_url);
    world.warehouses[0].set_destination_fault(FAILING, Some(fault));
    world.start_all();
    traffic(&mut world, 48, 100).await;
    assert_eq!(world.warehouses[0].len(), 4830);
    world.stop(0).await;
    world.start_all();
    traffic(&mut world, 40, 5).await;
    assert_eq!(world.warehouses[0].len(), 5060);
    assert_eq!(world.server.dead_letters().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_down_at_its_own_url_stops_nobody() {
    healthy_messages_flow_across_a_restart(DestinationFault::Down, false).await;
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_down_at_the_shared_url_stops_nobody() {
    healthy_messages_flow_across_a_restart(DestinationFault::Down, true).await;
}
