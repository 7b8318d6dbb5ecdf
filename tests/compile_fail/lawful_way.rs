//! The correct way to settle messages. It compiles, so the other programs fail for the reason that they state.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BatchOrder, DeadLetterPublisher, Gate, Received, Rejected, Screened, Settlement, Sink, Turn,
    write,
};

pub(crate) async fn sink_way(
    delivery: Received,
    gate: &dyn Gate,
    sink: &dyn Sink,
) -> Vec<Settlement> {
    let Screened::Admitted(admitted) = delivery.screen(gate) else {
        return Vec::new();
    };
    let outcome = write(
        vec![admitted],
        sink,
        Turn::now(),
        Duration::from_secs(1),
        BatchOrder::Kept,
    )
    .await;
    outcome
        .committed
        .into_iter()
        .map(|committed| committed.acknowledge())
        .collect()
}

pub(crate) async fn dead_letter_way(
    rejected: Rejected,
    publisher: &dyn DeadLetterPublisher,
) -> Option<Settlement> {
    let dead_lettered = rejected.dead_letter(publisher, Timestamp(0)).await.ok()?;
    Some(dead_lettered.terminate())
}
