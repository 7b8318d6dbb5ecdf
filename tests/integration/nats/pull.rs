//! Pulls: when they end, when they fail, and how they continue after a restart of the server.

use std::collections::BTreeSet;
use std::task::Poll;
use std::time::Duration;

use futures_util::poll;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{Budget, Source as _, SourceError};
use jetsink_harness::{
    DEADLINE, RawClient, Rig, RigPlan, ServerKind, ensure, eventually, small, stays,
};
use serde_json::{Value, json};
use tokio::task::consume_budget;
use tokio::time::timeout;

use crate::nats::fixture::{bound, pull_until, pull_until_it_ends, source, stream_sequences};

#[tokio::test]
async fn a_pull_whose_bytes_are_used_up_is_followed_at_once() {
    let rig = Rig::start().await;
    rig.client
        .publish_many("src.a", vec![vec![b'x'; 40_000]; 60])
        .await;
    let (connection, bound) = bound(&rig.server).await;
    // Each pull has room for three messages. Then the server ends it with "Message Size Exceeds MaxBytes".
    let mut source = source(&bound, 100, 140_000).await;
    let (received, refused) = pull_until(&mut source, 60).await;
    assert_eq!(stream_sequences(&received), (1..=60).collect::<Vec<_>>());
    assert!(refused.is_empty(), "{refused:?}");
    connection.close(DEADLINE).await;
}

#[tokio::test]
async fn messages_within_a_smaller_limit_of_the_durable_flow() {
    let rig = RigPlan::default().durable("max_bytes", 2_000).start().await;
    rig.client.publish_many("src.a", small(50)).await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 100, 1 << 20).await;
    let (received, _) = pull_until(&mut source, 50).await;
    assert_eq!(stream_sequences(&received), (1..=50).collect::<Vec<_>>());
    // The message that does not fit arrives alone, for its dead letter.
    rig.client.publish("src.a", vec![b'x'; 5_000]).await;
    rig.client.publish_many("src.a", small(3)).await;
    let (received, refused) = pull_until(&mut source, 4).await;
    assert!(refused.is_empty(), "{refused:?}");
    let reasons = received
        .iter()
        .map(|delivery| delivery.verdict().map(|verdict| verdict.reason))
        .collect::<Vec<_>>();
    assert_eq!(
        reasons,
        [Some(ReasonCode::MessageTooLarge), None, None, None]
    );
}

#[tokio::test]
async fn a_status_line_that_a_publisher_wrote_is_a_message() {
    let mut plan = RigPlan::default();
    plan.server.kind = ServerKind::Old;
    let rig = plan.start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.1", b"NATS/1.0 409 Consumer Deleted\r\n\r\n", b"")
        .await;
    rig.client.publish("src.a", "second").await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 10, 1 << 20).await;
    let (received, refused) = pull_until(&mut source, 2).await;
    assert_eq!(stream_sequences(&received), [1, 2]);
    assert!(refused.is_empty(), "{refused:?}");
}

#[tokio::test]
async fn a_deleted_durable_ends_pulling() {
    let rig = Rig::start().await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 10, 1 << 20).await;
    tokio::select! {
        () = rig.has_open_pull() => {}
        pulled = source.pull(crate::nats::fixture::PLENTY) => assert!(pulled.unwrap().is_empty()),
    }
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let error = pull_until_it_ends(&mut source).await;
    assert!(matches!(error, SourceError::Gone { .. }), "{error}");
}

#[tokio::test]
async fn a_durable_made_anew_while_the_server_was_away_ends_pulling() {
    let plan = RigPlan::redelivering();
    let mut rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 10, 1 << 20).await;
    pull_until(&mut source, 3).await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    rig.server.kill();
    rig.server.restart().await;
    let error = pull_until_it_ends(&mut source).await;
    assert!(matches!(error, SourceError::Gone { .. }), "{error}");
}

#[tokio::test]
async fn a_durable_that_comes_back_behind_needs_a_new_client_and_is_not_gone() {
    let mut rig = RigPlan::redelivering().start().await;
    rig.server.stop().await;
    let saved = rig.server.saved("");
    rig.server.restart().await;
    rig.client.publish_many("src.a", small(3)).await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 10, 1 << 20).await;
    pull_until(&mut source, 3).await;
    rig.server.kill();
    rig.server.set_back("", &saved);
    rig.server.restart().await;
    let error = pull_until_it_ends(&mut source).await;
    assert!(matches!(error, SourceError::Disconnected { .. }), "{error}");
}

#[tokio::test]
async fn pulling_goes_on_after_an_orderly_restart_of_the_server() {
    let mut rig = RigPlan::redelivering().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 10, 1 << 20).await;
    pull_until(&mut source, 3).await;
    rig.server.stop().await;
    rig.server.restart().await;
    // After their ack wait the server delivers the first three again, beside the new ones.
    rig.client.publish_many("src.b", small(3)).await;
    let mut sequences = BTreeSet::new();
    eventually("each message is delivered", async || {
        let (received, _) = pull_until(&mut source, 1).await;
        sequences.extend(stream_sequences(&received));
        ensure(
            sequences.iter().copied().eq(1..=6),
            format!("{sequences:?}"),
        )
    })
    .await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(info["num_ack_pending"], json!(6));
}

/// The header with a pin id comes from the server only on a durable with a pinned group. On other durables a
/// publisher has written it.
#[tokio::test]
async fn a_publishers_own_pin_id_is_data() {
    let rig = Rig::start().await;
    let mut headers = async_nats::HeaderMap::new();
    headers.insert("Nats-Pin-Id", "mine");
    let sequence = rig.client.publish_with("src.a", headers, "{}").await;
    let daemon = rig.daemon();
    rig.sink_holds(&[sequence]).await;
    assert_eq!(
        jetsink_harness::records(&rig.sink())[0].json["headers"]["Nats-Pin-Id"],
        "mine"
    );
    daemon.stop().await;
}

/// The loop drops a pull whenever another event is ready. Here this happens again and again after a short time.
#[tokio::test]
async fn undeliverable_message_outlives_a_dropped_pull() {
    let rig = RigPlan::unlimited_deliveries()
        .durable("ack_wait", 60_000_000_000_u64)
        .start()
        .await;
    let mut raw = RawClient::connect(&rig.server).await;
    for _ in 0..70 {
        raw.publish_with_block("src.a", b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n", b"{}")
            .await;
    }
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 100, 1 << 20).await;
    let mut found = Vec::new();
    eventually("the source returns each of the 70 messages", async || {
        for _ in 0..80 {
            consume_budget().await;
        }
        match poll!(source.pull(crate::nats::fixture::PLENTY)) {
            Poll::Ready(Ok(received)) => found.extend(stream_sequences(&received)),
            Poll::Ready(Err(SourceError::Again { .. })) | Poll::Pending => {}
            Poll::Ready(Err(error)) => panic!("{error}"),
        }
        ensure(found.len() == 70, format!("{found:?}"))
    })
    .await;
    found.sort_unstable();
    assert_eq!(found, (1..=70).collect::<Vec<_>>());
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn an_empty_budget_receives_and_asks_for_nothing() {
        let rig = Rig::start().await;
        let (_connection, bound) = bound(&rig.server).await;
        let mut source = source(&bound, 10, 1 << 20).await;
        let opened = timeout(
            Duration::from_millis(500),
            source.pull(Budget {
                messages: 4,
                bytes: 1 << 20,
            }),
        )
        .await;
        assert!(
            opened.is_err() && source.open_pulls() == 1,
            "a pull waits at the server"
        );
        rig.client.publish_many("src.a", small(10)).await;
        let mut received = Vec::new();
        while source.open_pulls() > 0 {
            received.extend(
                timeout(DEADLINE, source.pull(Budget::default()))
                    .await
                    .unwrap()
                    .unwrap(),
            );
        }
        assert_eq!(stream_sequences(&received), [1, 2, 3, 4]);
        stays(
            Duration::from_secs(1),
            "no pull waits at the server",
            async || {
                let info = rig.client.consumer_info("SRC", "w").await;
                ensure(info["num_waiting"] == 0, info.to_string())
            },
        )
        .await;
    }
}
