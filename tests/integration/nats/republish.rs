//! A stream that captures the `republish` of another one gets what jetsink publishes there. The server republishes every header,
//! so a condition such as `Nats-Expected-Stream` would make it drop the message.

use jetsink_harness::{Client, Daemon, RigPlan, dlq, ensure, eventually, oversized, small};
use serde_json::{Value, json};

fn republish(prefix: &str) -> Value {
    json!({ "src": format!("{prefix}.>"), "dest": format!("audit.{prefix}.>") })
}

async fn audited(client: &Client, expected: &[(&str, usize)]) {
    eventually("the audit stream has every message", async || {
        let stored = client.messages("AUDIT").await;
        let count = |prefix| {
            stored
                .iter()
                .filter(|own| own.subject.starts_with(&format!("audit.{prefix}.")))
                .count()
        };
        let found: Vec<_> = expected
            .iter()
            .map(|(prefix, _)| (*prefix, count(prefix)))
            .collect();
        ensure(found == expected, format!("{found:?}"))
    })
    .await;
}

#[tokio::test]
async fn copies_dead_letters_imports_and_redrives_are_republished() {
    // With one message for each subject a redrive must replace no newer one, which is a condition too.
    let plan = RigPlan::unlimited_deliveries()
        .source("republish", republish("src"))
        .source("max_msgs_per_subject", 1);
    let rig = plan
        .dead_letters("republish", republish("dlq"))
        .start()
        .await;
    let client = &rig.client;
    client
        .create_stream(&json!({ "name": "AUDIT", "subjects": ["audit.>"] }))
        .await;
    client
        .create_stream(
            &json!({ "name": "COPY", "subjects": ["copy.>"], "republish": republish("copy") }),
        )
        .await;
    client.publish_many("src.good", small(1)).await;
    client.publish_many("src.bad", oversized(1)).await;
    let mut settings = rig.settings_for_small();
    settings.unset("sink").set("sink.type", "nats");
    settings
        .set("sink.nats.subject", "copy.{subject}")
        .set("sink.nats.stream", "COPY");
    let daemon = Daemon::start(&settings, &[]);
    audited(client, &[("copy", 1), ("dlq", 1), ("src", 2)]).await;
    daemon.stop().await;

    let file = rig.folder().join("letters");
    std::fs::write(
        &file,
        dlq(&rig.server, &["export", "--stream", "DLQ"])
            .await
            .assert_success()
            .out,
    )
    .unwrap();
    dlq(&rig.server, &["redrive", "1", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    let import = ["import", file.to_str().unwrap(), "--stream", "DLQ", "--yes"];
    let elsewhere = dlq(&rig.server, &[&import[..], &["--to", "copy.x"]].concat()).await;
    assert!(
        elsewhere.err.contains("does not capture its subject"),
        "{elsewhere:?}"
    );
    dlq(&rig.server, &import).await.assert_success();
    audited(client, &[("copy", 1), ("dlq", 2), ("src", 3)]).await;
}

#[tokio::test]
async fn a_dead_letter_stays_when_another_stream_confirms_its_redrive() {
    let rig = RigPlan::redelivering().start().await;
    rig.client.publish_many("src.bad", oversized(1)).await;
    let daemon = Daemon::start(&rig.settings_for_small(), &[]);
    rig.drained().await;
    daemon.stop().await;
    rig.client
        .create_stream(&json!({ "name": "OTHER", "subjects": ["other.>"] }))
        .await;
    // jetsink cannot see a mapping.
    let mut rig = rig;
    rig.server
        .configure("max_payload: 65536\nmappings { \"src.bad\": \"other.bad\" }");
    rig.server.stop().await;
    rig.server.restart().await;
    let ran = dlq(&rig.server, &["redrive", "1", "--stream", "DLQ", "--yes"]).await;
    assert!(
        ran.code != Some(0) && ran.err.contains("not the expected stream SRC"),
        "{ran:?}"
    );
    assert_eq!(rig.dead_letters().await, [1]);
}
