//! What an audit cannot account for is neither fine nor missing.

use std::fs;

use jetsink_harness::audit::{audit, counts, edit_records, finds_and_repairs, lose_next, store};
use jetsink_harness::{
    Daemon, Jetsink, Rig, RigPlan, Settings, ensure, eventually, jetsink, oversized, sequences,
    small,
};
use serde_json::{Value, json};

/// Runs a daemon until it has acknowledged all messages but these.
async fn store_all_but(rig: &Rig, settings: &Settings, waiting: u64) {
    let daemon = Daemon::start(settings, &[]);
    eventually("only the rejected messages wait", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let is_done = info["num_pending"] == 0 && info["num_ack_pending"] == waiting;
        ensure(is_done, info.to_string())
    })
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn an_audit_looks_past_messages_that_wait() {
    let rig = RigPlan::unlimited_deliveries()
        .durable("max_deliver", -1)
        .start()
        .await;
    let mut settings = rig.settings_for_small();
    settings.unset("dead_letter");
    rig.client.publish_many("src.a", oversized(1)).await;
    rig.client.publish_many("src.a", small(10)).await;
    store_all_but(&rig, &settings, 1).await;
    edit_records(&rig.sink(), &[5], &[]);
    let after = finds_and_repairs(&settings, &["5"]).await;
    assert_eq!(counts(&after), json!({ "stored": 10, "unsettled": 1 }));
    assert_eq!(after["complete"], true);

    // Of two waiting messages the server does not say which they are.
    rig.client.publish_many("src.a", oversized(1)).await;
    store_all_but(&rig, &settings, 2).await;
    edit_records(&rig.sink(), &[7], &[]);
    let report = audit(&settings, &[]).await;
    assert_eq!(
        report["unchecked"],
        json!({ "in_flight": ["1", "7", "12"] })
    );
    assert_eq!(report["missing_among_unchecked"], 1);
    assert_eq!(report["clean"], false);
    let repair = audit(&settings, &["--repair", "1..12", "--yes"]).await;
    assert_eq!(repair["repaired"], 0);
}

#[tokio::test]
async fn repair_of_messages_of_another_daemon_needs_a_flag() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings();
    let directory = rig.sink().join("{instance}");
    settings.set("sink.file.directory", directory.to_str().unwrap());
    rig.client.publish_many("src.a", small(3)).await;
    lose_next(&rig.client, "SRC").await;
    store(&rig, &settings).await;

    let report = audit(&settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": 2, "unchecked": 1 }));
    assert_eq!(report["unchecked"], json!({ "other_daemon": ["1"] }));
    assert_eq!([&report["clean"], &report["complete"]], [true, false]);
    assert_eq!(audit(&settings, &["--strict"]).await["clean"], false);
    let text = jetsink(&settings, &["audit"]).await.assert_success().text();
    assert!(
        !text.contains("Nothing is missing") && !text.contains("--repair"),
        "{text}"
    );
    let refused = audit(&settings, &["--repair", "1", "--yes"]).await;
    assert_eq!(refused["clean"], false);
    assert_eq!(sequences(&rig.sink()), [2, 3]);

    let words = ["--assume-one-daemon", "--repair", "1", "--yes"];
    assert_eq!(audit(&settings, &words).await["repaired"], 1);
    assert_eq!(audit(&settings, &["--strict"]).await["complete"], true);
}

#[tokio::test]
async fn the_directory_of_another_pipeline_does_not_count() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let settings = rig.settings();
    rig.client.publish_many("src.a", small(3)).await;
    store(&rig, &settings).await;
    edit_records(&rig.sink(), &[2], &[]);
    let mut nested = settings.clone();
    nested
        .set("consumer.durable", "review")
        .set("consumer.mode", "create_if_missing")
        .set(
            "sink.file.directory",
            rig.sink().join("review").to_str().unwrap(),
        );
    jetsink(&nested, &["run", "--until-end"])
        .await
        .assert_success();
    let report = audit(&settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": 2, "missing": 1 }));
}

#[tokio::test]
async fn messages_that_the_stream_discarded_unread_are_lost() {
    let rig = RigPlan::unlimited_deliveries()
        .source("max_msgs", 3)
        .start()
        .await;
    let mut settings = rig.settings();
    for count in [2, 5] {
        rig.client.publish_many("src.a", small(count)).await;
        store(&rig, &settings).await;
    }
    let report = audit(&settings, &[]).await;
    assert_eq!(report["lost"], json!(["3..4"]));
    assert_eq!(report["clean"], false);

    settings.merge(&Settings::parse("[[transform.rules]]\nkeep = 'true'"));
    let report = audit(&settings, &[]).await;
    assert_eq!(report["untraced"], json!(["3..4"]));
    assert_eq!([&report["clean"], &report["complete"]], [true, false]);
}

#[tokio::test]
async fn one_line_run_is_audited_with_the_same_flags() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let with_flags = async |words: &[&str]| {
        let flags = ["--server", &rig.server.url(), "--stream", "SRC", "--to"];
        let command = Jetsink::new().args(words).args(flags);
        command.arg(rig.sink()).run().await
    };
    with_flags(&["run", "--until-end"]).await.assert_success();
    edit_records(&rig.sink(), &[2], &[]);
    let audited = with_flags(&["audit", "--since", "1h", "--format", "json"]).await;
    let report: Value = serde_json::from_slice(&audited.out).unwrap();
    assert_eq!(counts(&report), json!({ "stored": 2, "missing": 1 }));
    with_flags(&["audit", "--repair", "2", "--yes"])
        .await
        .assert_success();
    assert_eq!(sequences(&rig.sink()), [1, 2, 3]);

    fs::write(rig.sink().join("merged.ndjson.xz"), "").unwrap();
    with_flags(&["audit"]).await.assert_success();
    assert_eq!(with_flags(&["audit", "--strict"]).await.code, Some(1));
}

#[tokio::test]
async fn markers_and_messages_before_the_durable_are_not_missing() {
    let plan = RigPlan::unlimited_deliveries()
        .source("allow_msg_ttl", true)
        .durable("deliver_policy", "new");
    let rig = plan.clone().start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.publish_many("src.a", small(3)).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let mut marker = async_nats::HeaderMap::new();
    marker.insert("Nats-Marker-Reason", "MaxAge");
    rig.client.publish_many("src.a", small(2)).await;
    rig.client.publish_with("src.a", marker, "").await;
    let settings = rig.settings();
    store(&rig, &settings).await;
    edit_records(&rig.sink(), &[5], &[]);
    let expected = json!({ "not_consumed": 3, "stored": 1, "missing": 1, "skipped": 1 });
    assert_eq!(
        counts(&audit(&settings, &["--since", "1h"]).await),
        expected
    );
}
