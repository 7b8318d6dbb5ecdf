//! The sample of `check --connect` has the newest messages that match the durable's filters.

use jetsink_harness::{Proxy, Sandbox, ServerKind, Settings, on_both, small};
use serde_json::json;

use super::granted::restricted;

const OLD: &str = r#"{"new":false}"#;
const NEW: &str = r#"{"new":true}"#;

/// Settings under which the sample keeps the new messages, and skips the old ones.
fn keeping_new(sandbox: &Sandbox) -> Settings {
    let mut settings = sandbox.settings("SRC");
    let rules = "transform.rules = [{ keep = 'payload.new == true' }]";
    settings.merge(&Settings::parse(rules));
    settings
}

async fn publish(sandbox: &Sandbox, subject: &str, body: &str, count: usize) {
    let bodies = vec![body.as_bytes().to_vec(); count];
    sandbox.client.publish_many(subject, bodies).await;
}

/// The newest 500 messages of `src.a` are new. They lie in bursts, some far from the end of the stream.
async fn with_bursts(kind: ServerKind, retention: &str) -> Sandbox {
    let sandbox = Sandbox::start(kind).await;
    sandbox
        .stream("SRC", json!({ "retention": retention }))
        .await;
    let of_subject = |subject| json!({ "filter_subject": subject });
    sandbox.durable("SRC", "w", of_subject("src.a")).await;
    sandbox.durable("SRC", "other", of_subject("src.b")).await;
    publish(&sandbox, "src.a", OLD, 3000).await;
    publish(&sandbox, "src.a", NEW, 200).await;
    for _ in 0..150 {
        sandbox.client.publish_many("src.b", small(40)).await;
        publish(&sandbox, "src.a", NEW, 2).await;
    }
    sandbox.client.publish_many("src.b", small(3000)).await;
    sandbox
}

#[tokio::test]
async fn a_sparse_filter_gets_its_newest_messages_with_each_retention() {
    on_both(async |kind| {
        for retention in ["limits", "workqueue", "interest"] {
            let sandbox = with_bursts(kind, retention).await;
            let before = sandbox.client.stream_info("SRC").await;
            let checked = sandbox.check(&keeping_new(&sandbox)).await;
            checked.says("sample", "info", &["500 kept, 0 skipped"]);
            let after = sandbox.client.stream_info("SRC").await;
            assert_eq!(after["state"]["messages"], before["state"]["messages"]);
        }
    })
    .await;
}

#[tokio::test]
async fn a_user_who_may_not_create_a_consumer_gets_the_same_sample() {
    let mut sandbox = with_bursts(ServerKind::New, "limits").await;
    let mut settings = keeping_new(&sandbox);
    let block = r#"permissions: { publish: { deny: ["$JS.API.CONSUMER.CREATE.>"] } }"#;
    restricted(&mut sandbox, &mut settings, block).await;
    let checked = sandbox.check(&settings).await;
    checked.says("sample", "info", &["500 kept, 0 skipped"]);
    checked.is_silent_about("sample_missing");
}

#[tokio::test]
async fn a_sample_that_runs_out_of_time_has_the_newest_messages() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("SRC", json!({})).await;
    sandbox.durable("SRC", "w", json!({})).await;
    let padded = |is_new| json!({ "new": is_new, "pad": "x".repeat(8000) }).to_string();
    publish(&sandbox, "src.a", &padded(false), 300).await;
    publish(&sandbox, "src.a", &padded(true), 200).await;
    // In the sample's ten seconds, this link carries fewer than 100 messages.
    let proxy = Proxy::start(sandbox.server.port()).await;
    proxy.limit_rate(100_000);
    let mut settings = keeping_new(&sandbox);
    settings.set("nats.servers", vec![proxy.url()]);
    let checked = sandbox.check(&settings).await;
    checked.says("sample", "info", &[" kept, 0 skipped"]);
}
