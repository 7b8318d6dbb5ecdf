//! `jetsink consumer` and `consumer.mode = "reconcile"`: the plan, the changes, and the options that jetsink never changes.

mod apply;
mod changed;
pub(super) mod cluster;
mod create;
mod documented;
mod existing;
mod filters;
mod placeholder;
mod plan;
mod start;

use jetsink_harness::{CommandOutput, Sandbox, ServerKind, Settings, ensure, eventually, small};
use serde_json::{Value, json};

/// A server with stream `A` (`a.>`), and the settings of durable `w` in mode `reconcile`.
async fn prepared(kind: ServerKind) -> (Sandbox, Settings) {
    let sandbox = Sandbox::start(kind).await;
    sandbox.stream("A", json!({})).await;
    let mut settings = sandbox.settings("A");
    settings.set("consumer.mode", "reconcile");
    (sandbox, settings)
}

/// Three messages are acknowledged, two are delivered and not settled, four wait. After that nothing changes for a
/// minute.
async fn in_the_middle(sandbox: &Sandbox) {
    for (count, settlement) in [(3, Some("+ACK")), (2, None)] {
        sandbox.client.publish_many("a.a", small(count)).await;
        pull_exactly(sandbox, count, settlement).await;
    }
    sandbox.client.publish_many("a.a", small(4)).await;
    // The server counts them for the durable a moment later.
    eventually("four messages wait", async || {
        let pending = &sandbox.client.consumer_info("A", "w").await["num_pending"];
        ensure(*pending == 4, pending.to_string())
    })
    .await;
}

/// Pulls until `count` messages have come. In a cluster a pull can end empty while the durable's server still catches up.
async fn pull_exactly(sandbox: &Sandbox, count: usize, settlement: Option<&'static str>) {
    let mut pulled = 0;
    eventually("the durable delivers the messages", async || {
        pulled += sandbox.pull("A", "w", settlement).await;
        ensure(pulled >= count, format!("{pulled} of {count}"))
    })
    .await;
    assert_eq!(pulled, count, "the durable delivers no other messages");
}

async fn config(sandbox: &Sandbox) -> Value {
    sandbox.client.consumer_info("A", "w").await["config"].clone()
}

/// The position of the durable, and its time of creation.
async fn standing(sandbox: &Sandbox) -> Value {
    let info = sandbox.client.consumer_info("A", "w").await;
    let sequences = |name: &str| json!([info[name]["consumer_seq"], info[name]["stream_seq"]]);
    json!([
        info["created"],
        sequences("delivered"),
        sequences("ack_floor"),
        info["num_ack_pending"],
        info["num_pending"],
        info["num_redelivered"]
    ])
}

async fn command(sandbox: &Sandbox, settings: &Settings, words: &[&str]) -> CommandOutput {
    sandbox
        .run(settings, &[&["consumer"], words].concat())
        .await
}

/// `consumer plan` or `apply` as JSON, and its exit code.
async fn answered(sandbox: &Sandbox, settings: &Settings, words: &[&str]) -> (Option<i32>, Value) {
    let ran = command(sandbox, settings, &[words, &["--format", "json"]].concat()).await;
    let answer = serde_json::from_slice(&ran.out).unwrap_or_else(|_| panic!("{ran:?}"));
    (ran.code, answer)
}

/// The entry of the plan for a field: verdict, server, file.
fn said(plan: &Value, field: &str) -> Option<(String, Value, Value)> {
    let found = plan["fields"]
        .as_array()
        .unwrap()
        .iter()
        .find(|own| own["field"] == field)?;
    Some((
        found["verdict"].as_str().unwrap().to_owned(),
        found["server"].clone(),
        found["file"].clone(),
    ))
}
