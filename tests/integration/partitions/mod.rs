//! `consumer.partitions`: several daemons share the partitions of a stream.

mod commands;
mod count;
mod failover;
mod malformed;
mod reload;

use jetsink_harness::{CommandOutput, Daemon, Jetsink, Rig, RigPlan, Settings, ensure, eventually};
use serde_json::{Value, json};

/// How many subjects [`publish`] uses. They are spread over all partitions.
const KEYS: usize = 24;

/// The stream `SRC` with `count` partitions by the second token.
fn stream(count: u32) -> Value {
    let destination = format!("{{{{partition({count},1)}}}}.src.{{{{wildcard(1)}}}}");
    let transform = json!({ "src": "src.*", "dest": destination });
    let plan = RigPlan::redelivering().source("subjects", json!(["src.*"]));
    plan.source("subject_transform", transform).source
}

async fn rig(count: u32) -> Rig {
    let plan = RigPlan {
        source: stream(count),
        ..RigPlan::default()
    };
    plan.start().await
}

/// The durables are `p-0`, `p-1` and so on. All daemons use the same directories.
fn settings(rig: &Rig, count: u32, daemons: u32) -> Settings {
    let directory = rig.sink().join("{partition}");
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("consumer.durable", "p")
        .set("consumer.ack_wait", "3s")
        .set("consumer.priority_timeout", "3s")
        .set("consumer.partitions.count", i64::from(count))
        .set("consumer.partitions.daemons", i64::from(daemons))
        .set("sink.file.directory", directory.to_str().unwrap());
    settings
}

fn daemon(settings: &Settings, number: u32) -> Daemon {
    Daemon::start(settings, &[("JETSINK_INSTANCE", &format!("test-{number}"))])
}

/// Publishes one message for each key. Returns their sequences.
async fn publish(rig: &Rig, body: &str) -> Vec<u64> {
    let mut sequences = Vec::new();
    for key in 0..KEYS {
        sequences.push(rig.client.publish(&format!("src.k{key}"), body).await);
    }
    sequences
}

async fn settled(rig: &Rig, count: u32) {
    for partition in 0..count {
        rig.settled("SRC", &format!("p-{partition}")).await;
    }
}

async fn status(daemon: &Daemon) -> Result<Value, String> {
    let (_, text) = daemon.status(&["--format", "json"]).await;
    serde_json::from_str(&text).map_err(|_| format!("no status: {}", daemon.log()))
}

/// Waits until the daemon has these roles, for the partitions in their order.
async fn has_roles(daemon: &Daemon, expected: &[&str]) {
    eventually(&format!("the roles {expected:?}"), async || {
        let status = status(daemon).await?;
        let role = |partition: usize| &status["partitions"][partition.to_string()]["role"];
        let roles: Vec<_> = (0..expected.len()).map(role).collect();
        ensure(
            roles
                .iter()
                .zip(expected)
                .all(|(role, name)| **role == *name),
            format!("{roles:?}\n{}", daemon.log()),
        )
    })
    .await;
}

/// Runs a command as an instance that is the home of no partition.
async fn run_command(settings: &Settings, line: &str) -> CommandOutput {
    let command = Jetsink::line(line).env("JETSINK_INSTANCE", "nameless");
    command.run_with(settings).await
}
