//! An interest stream does not keep messages that were published before the durable existed.

use jetsink_harness::{Daemon, RigPlan, ServerKind, on_both};
use serde_json::Value;

async fn earlier_messages_are_gone(kind: ServerKind) {
    let mut plan = RigPlan::default().source("retention", "interest");
    plan.server.kind = kind;
    let rig = plan.start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    for _ in 0..3 {
        rig.client.publish("src.a", "{}").await;
    }
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["messages"],
        0,
        "confirmed, and not kept"
    );
    let mut settings = rig.settings();
    settings.set("consumer.mode", "create_if_missing");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    assert!(
        daemon
            .log()
            .contains("interest retention, new durable: earlier messages"),
        "{}",
        daemon.log()
    );
    let created = rig.client.consumer_info("SRC", "w").await["created"].clone();
    for _ in 0..3 {
        rig.client.publish("src.a", "{}").await;
    }
    rig.sink_holds(&[4, 5, 6]).await;
    rig.drained().await;
    daemon.stop().await;
    // The durable stays when the daemon stops, so the stream keeps new messages for the next daemon.
    assert_eq!(
        rig.client.consumer_info("SRC", "w").await["created"],
        created
    );
    rig.client.publish("src.a", "{}").await;
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 1);
    let daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&[4, 5, 6, 7]).await;
    assert!(
        !daemon.log().contains("new durable: earlier messages"),
        "it was there already: {}",
        daemon.log()
    );
    daemon.stop().await;
    assert_eq!(
        rig.client.consumer_info("SRC", "w").await["created"],
        created
    );
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn an_interest_stream_keeps_nothing_that_came_before_the_durable_and_it_is_said() {
    on_both(earlier_messages_are_gone).await;
}
