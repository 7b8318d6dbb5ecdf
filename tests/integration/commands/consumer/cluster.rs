//! Replicas of a durable, in a cluster of three.

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Sandbox, Server, ServerKind, ServerPlan, eventually, free_port, on_both,
};
use serde_json::{Value, json};

use super::{answered, command, config, in_the_middle, pull_exactly, standing};

/// Starts three nodes. Returns two of them, and a sandbox with the third.
pub(crate) async fn cluster(kind: ServerKind) -> (Vec<Server>, Sandbox) {
    let ports = [free_port(), free_port(), free_port()];
    let routes = ports
        .map(|port| format!("\"nats://127.0.0.1:{port}\""))
        .join(", ");
    let mut nodes = Vec::new();
    for (number, port) in ports.iter().enumerate() {
        let extra = format!(
            "server_name: node{number}\ncluster {{ name: three, listen: \"127.0.0.1:{port}\", routes: [{routes}] }}"
        );
        nodes.push(Server::start(&ServerPlan { kind, extra }).await);
    }
    let server = nodes.pop().unwrap();
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let stream = json!({ "name": "A", "subjects": ["a.>"], "num_replicas": 3, "storage": "file", "retention": "limits" });
    eventually(
        "the cluster creates a stream with three replicas",
        async || client.try_api("STREAM.CREATE.A", &stream).await.map(drop),
    )
    .await;
    (nodes, Sandbox::on(server, client))
}

#[tokio::test]
async fn dead_letters_are_kept_by_as_many_servers_as_their_originals() {
    let (_nodes, sandbox) = cluster(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    sandbox.stream("DLQ", json!({ "discard": "new" })).await;
    let mut settings = sandbox.settings("A");
    settings.set("dead_letter.stream", "DLQ");
    let checked = sandbox.check(&settings).await;
    checked.says(
        "dead_letter_replicas",
        "warning",
        &["DLQ has 1 of the 3 replicas of stream A"],
    );
    let refused = sandbox
        .run(&settings, &["dlq", "init", "--without-advisories"])
        .await;
    assert!(
        refused.err.contains("num_replicas: it has 1, and needs 3"),
        "{refused:?}"
    );
    sandbox.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    sandbox
        .run(&settings, &["dlq", "init"])
        .await
        .assert_success();
    for stream in ["DLQ", "advisories-A-w"] {
        assert_eq!(
            sandbox.client.stream_info(stream).await["config"]["num_replicas"],
            3,
            "{stream}"
        );
    }
    sandbox
        .check(&settings)
        .await
        .is_silent_about("dead_letter_replicas");
}

#[tokio::test]
async fn replicas_change_in_place_but_for_old_servers_which_forget_the_position() {
    on_both(async |kind| {
        let (_nodes, sandbox) = cluster(kind).await;
        let mut settings = sandbox.settings("A");
        sandbox
            .durable(
                "A",
                "w",
                json!({ "ack_wait": 60_000_000_000_u64, "num_replicas": 1 }),
            )
            .await;
        in_the_middle(&sandbox).await;
        let before = standing(&sandbox).await;
        // The changes follow each other at once. No change may be lost while the server still applies the one before.
        for replicas in [3, 1, 3] {
            settings.set("consumer.replicas", replicas);
            if kind == ServerKind::New {
                command(&sandbox, &settings, &["apply", "--yes"])
                    .await
                    .assert_success();
                assert_eq!(config(&sandbox).await["num_replicas"], replicas);
            } else if replicas == 3 {
                let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
                assert!(
                    code == Some(78) && plan.to_string().contains("forget"),
                    "{plan:#}"
                );
                assert_eq!(config(&sandbox).await["num_replicas"], 1);
            }
        }
        eventually(
            "the durable has a leader and its old position",
            async || {
                let info = sandbox
                    .client
                    .try_api("CONSUMER.INFO.A.w", &Value::Null)
                    .await?;
                let now = standing(&sandbox).await;
                if now == before && info["cluster"]["leader"].is_string() {
                    return Ok(());
                }
                Err(format!("{now}, before {before}; {}", info["cluster"]))
            },
        )
        .await;
        // The durable continues at its old position.
        pull_exactly(&sandbox, 4, Some("+ACK")).await;
    })
    .await;
}
