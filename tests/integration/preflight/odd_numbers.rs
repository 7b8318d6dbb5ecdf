//! Numbers that a server accepts although they make no sense.

use serde_json::json;

use super::bench::Bench;
use crate::harness::{RigPlan, ServerKind, small};

#[tokio::test]
async fn a_negative_max_bytes_is_no_limit() {
    let rig = RigPlan::patient()
        .on(ServerKind::Old)
        .durable("max_bytes", -1)
        .start()
        .await;
    rig.client.publish_many("src.a", small(2)).await;
    let _daemon = rig.daemon();
    rig.sink_holds(&[1, 2]).await;
}

#[tokio::test]
async fn a_negative_ack_wait_is_refused() {
    let bench = Bench::start(ServerKind::Old).await;
    bench.stream("A", json!({})).await;
    bench.durable("A", "w", json!({ "ack_wait": -1 })).await;
    bench
        .both_say(
            &bench.settings("A"),
            "ack_wait_too_short",
            "refusal",
            &["negative"],
        )
        .await;
}

#[tokio::test]
async fn sequences_that_the_server_cannot_read_are_refused() {
    let bench = Bench::start(ServerKind::New).await;
    bench
        .stream(
            "A",
            json!({ "subjects": ["a.>"], "first_seq": 1_u64 << 63 }),
        )
        .await;
    bench.durable("A", "w", json!({})).await;
    let sequence = bench.client.publish("a.x", "").await;
    assert!(
        bench.client.message("A", sequence).await.is_none(),
        "the server can read it: remove the finding"
    );
    bench
        .both_say(
            &bench.settings("A"),
            "sequence_too_high",
            "refusal",
            &["2^63"],
        )
        .await;
}
