//! `jetsink dlq redrive` does not send a message that would do harm. It says what the operator can do, and keeps the dead letter.

use async_nats::HeaderMap;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    Daemon, Rig, RigPlan, dlq, ensure, eventually, jetsink, letter, oversized, records,
};
use jetsink_message::envelope::builder::envelope;
use jetsink_message::envelope::{Envelope, SourceNames};
use serde_json::{Value, json};

const POLICY: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

/// Publishes a message to the source stream and makes its dead letter.
async fn rejected(rig: &Rig, subject: &str, headers: &[(&'static str, &'static str)], body: &str) {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.insert(*name, *value);
    }
    let sequence = rig.client.publish_with(subject, map, body.to_owned()).await;
    let stored = rig
        .client
        .api("STREAM.MSG.GET.SRC", &json!({ "seq": sequence }))
        .await;
    let stored_at = Timestamp::from_rfc3339(stored["message"]["time"].as_str().unwrap()).unwrap();
    let subject = stored["message"]["subject"].as_str().unwrap();
    let original = headers
        .iter()
        .fold(envelope(sequence), |own, (name, value)| {
            own.header(*name, *value)
        });
    let original = original.subject(subject).payload(body.to_owned()).build();
    let parts = letter(
        &Envelope {
            stored_at,
            ..original
        },
        POLICY,
        Format::Json,
        65_536,
    );
    rig.client.store_parts("dlq.src", parts).await;
}

/// Neither a dry run nor a real redrive sends the only dead letter, and both say why.
async fn assert_kept(rig: &Rig, more: &[&str], told: &[&str]) {
    let before = rig.client.stream_info("SRC").await["state"]["last_seq"].clone();
    for dry in [&["--dry-run"][..], &["--yes"]] {
        let ran = dlq(
            &rig.server,
            &[&["redrive", "--stream", "DLQ"], more, dry].concat(),
        )
        .await;
        let said = format!("{}{}", ran.text(), ran.err);
        assert!(told.iter().all(|part| said.contains(part)), "{said}");
    }
    assert_eq!(left(rig).await, 1);
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["last_seq"],
        before,
        "nothing was sent"
    );
}

#[tokio::test]
async fn a_newer_value_of_a_key_is_not_replaced() {
    let rig = RigPlan::default()
        .source("max_msgs_per_subject", 1)
        .start()
        .await;
    rejected(&rig, "src.limits", &[], "{\"max\":10}").await;
    rig.client.publish("src.limits", "{\"max\":500}").await;
    assert_kept(&rig, &[], &["message 2", "--through-pipeline"]).await;
    rig.client.api("STREAM.PURGE.SRC", &Value::Null).await;
    assert_kept(&rig, &[], &["was deleted there or has expired"]).await;
    dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--overwrite"],
    )
    .await
    .assert_success();
    assert_eq!(
        (left(&rig).await, rig.client.messages("SRC").await.len()),
        (0, 1)
    );
    // The rejected message is still the newest of its subject, so sending it again replaces nothing else.
    rejected(&rig, "src.other", &[], "{\"max\":20}").await;
    dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    let newest = rig.client.messages("SRC").await.pop().unwrap();
    assert_eq!(
        newest.header("Nats-Expected-Last-Subject-Sequence"),
        Some("4")
    );
}

#[tokio::test]
async fn an_unread_message_is_not_pushed_out_of_a_full_work_queue() {
    let plan = RigPlan::default()
        .source("retention", "workqueue")
        .source("max_msgs", 3);
    let rig = plan.start().await;
    rejected(&rig, "src.a", &[], "{}").await;
    for _ in 0..3 {
        rig.client.publish("src.a", "{}").await;
    }
    assert_kept(&rig, &[], &["remove unread messages"]).await;
}

#[tokio::test]
async fn a_message_that_needs_its_header_is_not_sent_without_it() {
    let plan = RigPlan::default()
        .source("allow_msg_schedules", true)
        .source("allow_msg_ttl", true);
    let rig = plan.clone().start().await;
    let schedule = [
        ("Nats-Schedule", "@every 1h"),
        ("Nats-Schedule-Target", "src.run"),
    ];
    rejected(&rig, "src.job", &schedule, "{}").await;
    assert_kept(&rig, &[], &["would end the schedule", "--through-pipeline"]).await;

    // This message could expire before `rejected` reads it back.
    let rig = plan.start().await;
    let original = envelope(1).subject("src.job").header("Nats-TTL", "1s");
    let original = Envelope {
        stored_at: SystemClock.now(),
        ..original.payload("{}").build()
    };
    let mut headers = HeaderMap::new();
    headers.insert("Nats-TTL", "1s");
    rig.client.publish_with("src.job", headers, "{}").await;
    let parts = letter(&original, POLICY, Format::Json, 65_536);
    rig.client.store_parts("dlq.src", parts).await;
    eventually("the message has expired", async || {
        let left = rig.client.stream_info("SRC").await["state"]["messages"].clone();
        ensure(left == 0, left.to_string())
    })
    .await;
    assert_kept(&rig, &[], &["its Nats-TTL ended at", "--through-pipeline"]).await;
}

#[tokio::test]
async fn a_message_is_sent_with_the_time_to_live_that_is_left() {
    let rig = RigPlan::default()
        .source("allow_msg_ttl", true)
        .start()
        .await;
    rejected(&rig, "src.lock", &[("Nats-TTL", "1h")], "{}").await;
    dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    let again = rig.client.message("SRC", 2).await.unwrap();
    let left: u64 = again
        .header("Nats-TTL")
        .unwrap()
        .strip_suffix('s')
        .unwrap()
        .parse()
        .unwrap();
    assert!((3000..3600).contains(&left), "{left}");
}

#[tokio::test]
async fn a_renamed_message_does_not_go_to_the_neighbour_who_has_that_name() {
    let transform = json!({ "src": "src.>", "dest": "orders.>" });
    let rig = RigPlan::default()
        .source("subject_transform", transform)
        .start()
        .await;
    rejected(&rig, "src.new", &[], "{}").await;
    assert_kept(&rig, &[], &["renames subjects", "with --to"]).await;
    let neighbour = json!({ "name": "BILLING", "subjects": ["orders.>"], "storage": "file" });
    rig.client.create_stream(&neighbour).await;
    assert_kept(&rig, &[], &["renames subjects", "with --to"]).await;
    assert_kept(
        &rig,
        &["--to", "orders.new"],
        &["renames subjects", "with --to"],
    )
    .await;
    assert!(rig.client.messages("BILLING").await.is_empty());
    dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--to", "src.new"],
    )
    .await
    .assert_success();
    assert_eq!(
        rig.client.message("SRC", 2).await.unwrap().subject,
        "orders.new"
    );
    assert_eq!(left(&rig).await, 0);
}

#[tokio::test]
async fn another_stream_confirms_only_when_it_is_named() {
    let rig = Rig::start().await;
    rejected(&rig, "src.a", &[], "{}").await;
    let mut source = rig.client.stream_info("SRC").await["config"].clone();
    source["subjects"] = json!(["elsewhere"]);
    rig.client.update_stream(&source).await;
    rig.client
        .create_stream(&json!({ "name": "NEW", "subjects": ["src.>"], "storage": "file" }))
        .await;
    assert_kept(&rig, &[], &["from stream SRC", "--to-stream NEW"]).await;
    assert_kept(&rig, &["--to-stream", "NOPE"], &["there is no stream NOPE"]).await;
    dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--to-stream", "NEW"],
    )
    .await
    .assert_success();
    assert_eq!(
        (left(&rig).await, rig.client.messages("NEW").await.len()),
        (0, 1)
    );
}

/// A message that is sent to the origin of a mirror also arrives in the mirror.
#[tokio::test]
async fn a_message_of_a_mirror_goes_to_where_the_mirror_has_it_from() {
    let rig = Rig::start().await;
    rig.client
        .create_stream(&json!({ "name": "COPY", "mirror": { "name": "SRC" }, "storage": "file" }))
        .await;
    let durable = json!({ "durable_name": "w", "ack_policy": "explicit" });
    rig.client.create_consumer("COPY", &durable).await;
    let original = envelope(1).source(SourceNames::shared("COPY", "w")).build();
    rig.client
        .store_parts("dlq.src", letter(&original, POLICY, Format::Json, 65_536))
        .await;
    let redrive = ["redrive", "--stream", "DLQ", "--yes"];
    let kept = dlq(&rig.server, &redrive).await;
    assert!(kept.err.contains("gets the original too"), "{kept:?}");
    rig.client.api("CONSUMER.DELETE.SRC.w", &json!(null)).await;
    dlq(&rig.server, &redrive).await.assert_success();
    assert_eq!(
        (left(&rig).await, rig.client.messages("SRC").await.len()),
        (0, 1)
    );
}

#[tokio::test]
async fn whoever_waits_learns_what_the_pipeline_made_of_it() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", oversized(1)).await;
    let strict = rig.settings_for_small();
    let mut daemon = Daemon::start(&strict, &[]);
    daemon.ready().await;
    rig.drained().await;
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, strict.text()).unwrap();
    let words = [
        "redrive",
        "-c",
        file.to_str().unwrap(),
        "--yes",
        "--wait=30s",
    ];
    let ran = dlq(&rig.server, &words).await;
    assert!(
        ran.code == Some(1) && ran.text().contains("accepted 0, rejected again 1"),
        "{ran:?}"
    );
    assert!(
        ran.err
            .contains("1: rejected again, payload_too_large: see jetsink dlq show 2"),
        "{}",
        ran.err
    );
    daemon.stop().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let ran = dlq(&rig.server, &words).await.assert_success();
    assert!(
        ran.text()
            .contains("redriven 1, kept 0; accepted 1, rejected again 0"),
        "{}",
        ran.text()
    );
    let original = &records(&rig.sink())[0].json["original"];
    assert_eq!(
        (&original["stream"], &original["stream_sequence"]),
        (&json!("SRC"), &json!(1))
    );
    daemon.stop().await;
}

#[tokio::test]
async fn the_permissions_say_that_they_lack_the_subjects_of_an_unfiltered_durable() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    let words = ["permissions", "--for", "dlq"];
    settings.unset("consumer.filter_subjects");
    let block = jetsink(&settings, &words).await.assert_success().text();
    assert!(
        block.contains("subjects of stream SRC are missing"),
        "{block}"
    );
    settings.set("consumer.filter_subjects", vec!["src.a"]);
    let block = jetsink(&settings, &words).await.assert_success().text();
    assert!(
        block.contains("\"src.a\"") && !block.contains("are missing"),
        "{block}"
    );
}
