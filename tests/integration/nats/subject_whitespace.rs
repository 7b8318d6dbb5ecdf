//! White space in a subject ends the connection only if the delivery has a header block.

use jetsink_harness::{Daemon, RawClient, RigPlan};

use crate::nats::unreadable_messages::isolated;

/// Without headers, the client splits the line of a delivery at spaces only.
#[tokio::test]
async fn white_space_in_a_subject_is_malformed_only_with_headers() {
    let rig = RigPlan::redelivering().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a\u{a0}b", b"NATS/1.0\r\nA: 1\r\n\r\n", b"{}")
        .await;
    raw.publish("src.a\x0bb", b"{}").await;
    raw.publish("src.a\u{a0}b", b"{}").await;
    raw.publish_with_block("src.a\u{a0}b", b"NATS/1.0\r\n\r\n", b"{}")
        .await;
    // The search reads only unsettled messages.
    raw.pull_and_leave(4).await;
    let daemon = rig.daemon();
    isolated(&rig, &[1, 4], 4).await;
    daemon.stop().await;
}

#[tokio::test]
async fn white_space_in_a_subject_is_malformed_if_the_server_adds_a_header() {
    let pinned = RigPlan::redelivering()
        .durable("priority_groups", vec!["jetsink"])
        .durable("priority_policy", "pinned_client")
        .durable("priority_timeout", 3_000_000_000_u64);
    for (plan, key, value) in [
        (
            RigPlan::redelivering().durable("headers_only", true),
            "consumer.headers_only",
            "expected",
        ),
        (pinned, "consumer.priority_group", "jetsink"),
    ] {
        let rig = plan.start().await;
        RawClient::connect(&rig.server)
            .await
            .publish("src.a\u{a0}b", b"{}")
            .await;
        rig.client.publish("src.a", "{}").await;
        let daemon = Daemon::start(rig.settings().set(key, value), &[]);
        isolated(&rig, &[1], 2).await;
        daemon.stop().await;
    }
}
