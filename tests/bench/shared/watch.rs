//! Reads the state of the durables of a run from the server.

use std::time::Duration;

use jetsink_harness::Client;
use serde_json::Value;
use tokio::time::{Instant, Interval, interval};

pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A run that takes longer has failed.
pub(crate) const DEADLINE: Duration = Duration::from_secs(600);

/// The durables of a run, all of one stream.
#[derive(Debug)]
pub(crate) struct Watch<'a> {
    client: &'a Client,
    stream: &'a str,
    durables: &'a [String],
    tick: Interval,
    deadline: Instant,
}

/// The state of all durables at one moment, summed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamSnapshot {
    pub(crate) at: Instant,
    /// Deliveries so far, repeated ones included.
    pub(crate) delivered: u64,
    /// Delivered and not acknowledged.
    pub(crate) unacknowledged: u64,
    /// Not acknowledged yet, whether delivered or not.
    pub(crate) left: u64,
}

impl<'a> Watch<'a> {
    pub(crate) fn of(client: &'a Client, stream: &'a str, durables: &'a [String]) -> Self {
        Self {
            client,
            stream,
            durables,
            tick: interval(LOOK_EVERY),
            deadline: Instant::now() + DEADLINE,
        }
    }

    /// Reads the state until the condition is true, and returns that state.
    pub(crate) async fn until(
        &mut self,
        mut condition: impl FnMut(&StreamSnapshot) -> bool,
    ) -> StreamSnapshot {
        loop {
            self.tick.tick().await;
            let look = self.look().await;
            if condition(&look) {
                return look;
            }
            let durables = self.durables;
            assert!(
                Instant::now() < self.deadline,
                "{durables:?}: not done in {DEADLINE:?}: {look:?}"
            );
        }
    }

    async fn look(&self) -> StreamSnapshot {
        let mut sum = StreamSnapshot {
            at: Instant::now(),
            delivered: 0,
            unacknowledged: 0,
            left: 0,
        };
        for durable in self.durables {
            let info = self.client.consumer_info(self.stream, durable).await;
            let count = |field: &Value| field.as_u64().unwrap();
            let unacknowledged = count(&info["num_ack_pending"]);
            sum.delivered += count(&info["delivered"]["consumer_seq"]);
            sum.unacknowledged += unacknowledged;
            sum.left += count(&info["num_pending"]) + unacknowledged;
        }
        sum.at = Instant::now();
        sum
    }
}
