//! jetsink reports when messages wait and none arrives, although nothing has failed.

use futures_util::StreamExt as _;
use jetsink_harness::{DEADLINE, RigPlan, ensure, holds_until, small};
use serde_json::json;
use tokio::time::timeout;

#[tokio::test]
async fn deliveries_that_somebody_else_keeps_are_named_until_they_are_settled() {
    let rig = RigPlan::unlimited_deliveries()
        .durable("max_ack_pending", 5)
        .start()
        .await;
    let expected = rig.client.publish_many("src.a", small(20)).await;
    let core = rig.client.core();
    let inbox = core.new_inbox();
    let mut taken = core.subscribe(inbox.clone()).await.unwrap();
    let pull = json!({ "batch": 5, "expires": 5_000_000_000_u64 }).to_string();
    core.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.SRC.w", inbox, pull.into())
        .await
        .unwrap();
    let mut kept = Vec::new();
    for _ in 0..5 {
        kept.push(timeout(DEADLINE, taken.next()).await.unwrap().unwrap());
    }
    let mut daemon = rig.daemon();
    daemon.not_ready_because("no_progress").await;
    let said = daemon.readiness().await.unwrap();
    let text = format!("{said:?}");
    assert!(
        text.contains("15 messages wait") && text.contains("max_ack_pending is 5"),
        "{text}"
    );
    for delivery in kept {
        core.publish(delivery.reply.unwrap(), "-NAK".into())
            .await
            .unwrap();
    }
    daemon.ready().await;
    rig.sink_holds(&expected).await;
    holds_until(daemon.idles(4), "an idle daemon is ready", async || {
        let seen = daemon.readiness().await?;
        ensure(seen.ready, format!("{seen:?}"))
    })
    .await;
    daemon.stop().await;
}
