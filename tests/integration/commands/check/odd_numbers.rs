//! Numbers that a server accepts although they make no sense.

use jetsink_harness::{RigPlan, Sandbox, ServerKind, small};
use serde_json::json;

#[tokio::test]
async fn a_negative_max_bytes_is_no_limit() {
    let rig = RigPlan::unlimited_deliveries()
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
    let sandbox = Sandbox::start(ServerKind::Old).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({ "ack_wait": -1 })).await;
    sandbox
        .both_say(
            &sandbox.settings("A"),
            "ack_wait_too_short",
            "refusal",
            &["negative"],
        )
        .await;
}

#[tokio::test]
async fn sequences_that_the_server_cannot_read_are_refused() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream(
            "A",
            json!({ "subjects": ["a.>"], "first_seq": 1_u64 << 63 }),
        )
        .await;
    sandbox.durable("A", "w", json!({})).await;
    let sequence = sandbox.client.publish("a.x", "").await;
    assert!(
        sandbox.client.message("A", sequence).await.is_none(),
        "the server can read it: remove the finding"
    );
    sandbox
        .both_say(
            &sandbox.settings("A"),
            "sequence_too_high",
            "refusal",
            &["2^63"],
        )
        .await;
}
