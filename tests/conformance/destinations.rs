//! For a sink with several destinations: one that fails stops no other, and its messages get dead
//! letters after `delivery.give_up_after` (docs/internals/guarantees.md#failed-writes).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::Sink;
use jetsink_disposition::GiveUpAfter;
use tokio::time::{Instant, sleep};

use super::DEADLINE;
use super::blame::until;
use super::pipeline::Pipeline;

const LIMIT: Duration = Duration::from_secs(1);
/// The verdict needs evidence from many writes, which take long at a slow sink on a busy machine.
/// So the test fails only after this many messages, also if [`DEADLINE`] has passed.
const ENOUGH_MESSAGES: u64 = 1500;

/// Whether the message of this sequence has the subject `orders.0`.
const fn is_for_failing(sequence: u64) -> bool {
    sequence.is_multiple_of(3)
}

/// Runs the test. The sink must have a destination for each of the subjects `orders.0`, `orders.1`
/// and `orders.2`, and the first must fail until `repair` is called. Returns the sequences that
/// must then be at the destinations, in their order.
///
/// # Panics
/// A message for a healthy destination waits or gets a dead letter, or one for the failing
/// destination gets none.
pub async fn run(sink: Arc<dyn Sink>, repair: impl AsyncFnOnce()) -> Vec<u64> {
    let mut pipeline = Pipeline::start(sink, Some(GiveUpAfter::Limit(LIMIT)));
    let began = Instant::now();
    pipeline.publish(30);
    while !pipeline.dead_letters().contains(&3) {
        let may_go_on = began.elapsed() < DEADLINE || pipeline.published() < ENOUGH_MESSAGES;
        assert!(may_go_on, "no message is given up");
        until("the healthy destinations store their messages", || {
            pipeline.unsettled().into_iter().all(is_for_failing)
        })
        .await;
        pipeline.publish(3);
        sleep(Duration::from_millis(20)).await;
    }
    assert!(began.elapsed() >= LIMIT);

    repair().await;
    let repaired = Instant::now();
    let mut is_stored_again = false;
    while !is_stored_again {
        assert!(
            repaired.elapsed() < DEADLINE,
            "the destination stays given up"
        );
        pipeline.publish(3);
        until("every message is settled", || {
            pipeline.unsettled().is_empty()
        })
        .await;
        is_stored_again = !pipeline.dead_letters().contains(&pipeline.published());
    }
    let letters = BTreeSet::from_iter(pipeline.dead_letters());
    assert!(letters.iter().copied().all(is_for_failing), "{letters:?}");
    let stored = (1..=pipeline.published()).filter(|sequence| !letters.contains(sequence));
    let stored = stored.collect();
    pipeline.stop().await;
    stored
}
