//! Sinks that publish to the servers of jetsink.

use jetsink_harness::{Daemon, Sandbox, ensure, eventually, on_both, small};
use serde_json::json;

use super::granted::restricted;

#[tokio::test]
async fn the_nats_sink_works_with_the_printed_permissions_and_the_check_stores_nothing() {
    on_both(async |kind| {
        let mut sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox
            .stream("COPIES", json!({ "duplicate_window": 5_000_000_000_u64 }))
            .await;
        let mut settings = sandbox.settings("A");
        settings
            .unset("sink")
            .set("sink.type", "nats")
            .set("sink.nats.stream", "COPIES");
        settings.set("sink.nats.subject", "copies.{subject}");
        let block = sandbox
            .run(&settings, &["permissions"])
            .await
            .assert_success()
            .text();
        restricted(&mut sandbox, &mut settings, &block).await;
        for subject in ["copies.all", "copies.{subject}"] {
            settings.set("sink.nats.subject", subject);
            let checked = sandbox.check(&settings).await;
            checked.is_silent_about("permission_missing");
            checked.says("sink_forgets_soon", "warning", &["5s", "duplicate window"]);
            assert_eq!(
                sandbox.client.stream_info("COPIES").await["state"]["last_seq"],
                0
            );
        }
        sandbox.client.publish_many("a.b", small(3)).await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        eventually("the messages are copied", async || {
            let copied = sandbox.client.stream_info("COPIES").await["state"]["messages"].clone();
            ensure(copied == 3, copied.to_string())
        })
        .await;
        daemon.stop().await;
    })
    .await;
}
