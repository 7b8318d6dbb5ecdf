//! `jetsink dlq` in difficult cases: the target is full or stores nothing, another person works on the same dead
//! letters, the stream reaches its limits meanwhile, or subjects are made to mislead.

use std::collections::BTreeMap;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    DEADLINE, Daemon, RawClient, Rig, RigPlan, ServerKind, dlq, ensure, eventually, letter,
    on_both, oversized, start_dlq,
};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;
use tokio::time::timeout;

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);

async fn letters(rig: &Rig, numbers: std::ops::RangeInclusive<u64>) {
    let parts = numbers.flat_map(|number| {
        let body = format!("{{\"number\":{number}}}");
        letter(
            &envelope(number).payload(body).build(),
            SIZE,
            Format::Json,
            65_536,
        )
    });
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

/// How often each number was stored in a stream.
async fn numbers(rig: &Rig, stream: &str) -> BTreeMap<u64, usize> {
    let mut found = BTreeMap::new();
    for message in rig.client.messages(stream).await {
        *found
            .entry(message.json()["number"].as_u64().unwrap())
            .or_default() += 1;
    }
    found
}

async fn a_full_stream_on(kind: ServerKind) {
    let plan = RigPlan::default().on(kind).source("discard", "new");
    let rig = plan.clone().source("max_msgs", 5).start().await;
    letters(&rig, 1..=100).await;
    let words = ["redrive", "--stream", "DLQ", "--yes"];
    let ran = dlq(&rig.server, &words).await;
    assert_ne!(ran.code, Some(0));
    assert!(
        ran.err.contains("publishes in a row were refused") && ran.err.contains("maximum messages"),
        "{}",
        ran.err
    );
    assert_eq!(
        (left(&rig).await, numbers(&rig, "SRC").await.len()),
        (95, 5)
    );
    rig.client
        .update_stream(&plan.source("max_msgs", -1).source)
        .await;
    dlq(&rig.server, &words).await.assert_success();
    assert_eq!(left(&rig).await, 0);
    assert_eq!(
        numbers(&rig, "SRC").await,
        (1..=100).map(|number| (number, 1)).collect()
    );
}

#[tokio::test]
async fn a_full_stream_takes_what_it_can_and_the_rest_stays() {
    on_both(a_full_stream_on).await;
}

async fn a_stream_that_keeps_nothing_on(kind: ServerKind) {
    let rig = RigPlan::default().on(kind).start().await;
    letters(&rig, 1..=50).await;
    let events = json!({ "name": "EVENTS", "subjects": ["events.>"], "retention": "interest", "storage": "file" });
    rig.client.create_stream(&events).await;
    let words = [
        "redrive",
        "--stream",
        "DLQ",
        "--yes",
        "--to",
        "events.again",
    ];
    let ran = dlq(&rig.server, &words).await;
    assert_eq!(ran.code, Some(1), "{}", ran.text());
    assert!(
        ran.err
            .contains("EVENTS has interest retention and no consumer"),
        "{}",
        ran.err
    );
    assert_eq!(
        left(&rig).await,
        50,
        "no letter is deleted before its message is stored"
    );
    let durable = json!({ "durable_name": "c", "ack_policy": "explicit", "deliver_policy": "all" });
    rig.client.create_consumer("EVENTS", &durable).await;
    // The stream remembers the ids of removed messages during its duplicate window.
    let elsewhere = json!({ "name": "EVENTS2", "subjects": ["events2.>"], "retention": "interest", "storage": "file" });
    rig.client.create_stream(&elsewhere).await;
    rig.client.create_consumer("EVENTS2", &durable).await;
    let words = [
        "redrive",
        "--stream",
        "DLQ",
        "--yes",
        "--to",
        "events2.again",
    ];
    dlq(&rig.server, &words).await.assert_success();
    assert_eq!(
        (left(&rig).await, numbers(&rig, "EVENTS2").await.len()),
        (0, 50)
    );
}

#[tokio::test]
async fn a_stream_that_keeps_nothing_gets_no_letter() {
    tokio::join!(
        a_stream_that_keeps_nothing_on(ServerKind::New),
        a_stream_that_keeps_nothing_on(ServerKind::Old)
    );
}

/// The stream has a consumer, but none for this subject. So the stream confirms the message and does not store it.
async fn a_subject_that_no_consumer_filters_on(kind: ServerKind) {
    let rig = RigPlan::default().on(kind).start().await;
    letters(&rig, 1..=3).await;
    let orders = json!({ "name": "ORDERS", "subjects": ["orders.>"], "retention": "interest", "storage": "file" });
    rig.client.create_stream(&orders).await;
    let durable = json!({ "durable_name": "c", "ack_policy": "explicit", "deliver_policy": "all",
                          "filter_subject": "orders.new" });
    rig.client.create_consumer("ORDERS", &durable).await;
    for dry in [&["--dry-run"][..], &["--yes"]] {
        let words = [
            &["redrive", "--stream", "DLQ", "--to", "orders.repair"],
            dry,
        ]
        .concat();
        let ran = dlq(&rig.server, &words).await;
        let said = format!("{}{}", ran.text(), ran.err);
        assert!(
            said.contains("none of its consumers has a filter for this subject"),
            "{said}"
        );
        assert_eq!(
            left(&rig).await,
            3,
            "no letter is deleted before its message is stored"
        );
    }
    assert_eq!(
        rig.client.stream_info("ORDERS").await["state"]["last_seq"],
        0,
        "no message was sent to a subject that no consumer reads"
    );
    let words = ["redrive", "--stream", "DLQ", "--yes", "--to", "orders.new"];
    dlq(&rig.server, &words).await.assert_success();
    assert_eq!(
        (left(&rig).await, numbers(&rig, "ORDERS").await.len()),
        (0, 3)
    );
}

#[tokio::test]
async fn a_letter_stays_when_no_consumer_of_an_interest_stream_filters_its_subject() {
    tokio::join!(
        a_subject_that_no_consumer_filters_on(ServerKind::New),
        a_subject_that_no_consumer_filters_on(ServerKind::Old)
    );
}

#[tokio::test]
async fn letter_that_is_discarded_meanwhile_is_not_sent_long_after() {
    let rig = RigPlan::default()
        .dead_letters("allow_direct", true)
        .start()
        .await;
    letters(&rig, 1..=300).await;
    let words = ["redrive", "--stream", "DLQ", "--yes", "--rate", "20"];
    let child = start_dlq(&rig.server, &words);
    eventually("the redrive is at work", async || {
        let sent = rig.client.stream_info("SRC").await["state"]["last_seq"]
            .as_u64()
            .unwrap();
        ensure(sent >= 20, sent.to_string())
    })
    .await;
    let discard = [
        "discard",
        "--stream",
        "DLQ",
        "--all",
        "--because",
        "a test",
        "--yes",
    ];
    dlq(&rig.server, &discard).await.assert_success();
    let sent = numbers(&rig, "SRC").await.len();
    let output = timeout(DEADLINE, child.wait_with_output())
        .await
        .expect("the redrive does not end")
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let all = numbers(&rig, "SRC").await;
    assert!(
        all.len() <= sent + 50,
        "{sent} were sent before, and {} in all",
        all.len()
    );
    assert!(all.values().all(|count| *count == 1) && left(&rig).await == 0);
    assert!(said.contains("gone already"), "{said}");
}

#[tokio::test]
async fn a_stream_that_runs_over_meanwhile_costs_no_other_letter() {
    let plan = RigPlan::default()
        .dead_letters("allow_direct", true)
        .dead_letters("discard", "old");
    let rig = plan.dead_letters("max_msgs", 100).start().await;
    letters(&rig, 1..=100).await;
    let words = [
        "redrive", "--stream", "DLQ", "--yes", "--rate", "100", "--format", "json",
    ];
    let child = start_dlq(&rig.server, &words);
    eventually("the redrive is at work", async || {
        let sent = rig.client.stream_info("SRC").await["state"]["last_seq"]
            .as_u64()
            .unwrap();
        ensure(sent >= 10, sent.to_string())
    })
    .await;
    letters(&rig, 1001..=1100).await;
    let output = timeout(DEADLINE, child.wait_with_output())
        .await
        .expect("the redrive does not end")
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let sent = numbers(&rig, "SRC").await;
    assert!(
        sent.iter()
            .all(|(number, count)| *number <= 100 && *count == 1),
        "{sent:?}"
    );
    dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    let sent = numbers(&rig, "SRC").await;
    assert!(
        (1001..=1100).all(|number| sent.get(&number) == Some(&1)),
        "{sent:?}"
    );
    assert_eq!(left(&rig).await, 0);
}

async fn misleading_subjects_on(kind: ServerKind) {
    let rig = RigPlan::unlimited_deliveries().on(kind).start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    let body = oversized(1).remove(0);
    let subjects = [
        "src.\u{1b}[2J\u{1b}[31m",
        "src.日本.🦀",
        "src.\u{202e}gnp",
        "src.*",
        "src.Nats-Msg-Id.Nats-Rollup",
        "src.\u{85}x",
    ];
    for subject in subjects {
        raw.publish(subject, &body).await;
    }
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let json = dlq(&rig.server, &["ls", "--stream", "DLQ", "--format", "json"])
        .await
        .assert_success();
    let mut found: Vec<_> = json
        .lines()
        .iter()
        .map(|line| line["subject"].as_str().unwrap().to_owned())
        .collect();
    found.sort_unstable();
    let mut expected = subjects;
    expected.sort_unstable();
    assert_eq!(found, expected, "{kind:?}: each as it was");
    for words in [
        &["ls"][..],
        &["stats"],
        &["show", "1"],
        &["show", "3"],
        &["tail", "--no-follow"],
        &["redrive", "--dry-run"],
    ] {
        let ran = dlq(&rig.server, &[words, &["--stream", "DLQ"]].concat())
            .await
            .assert_success();
        let said = format!("{}{}", ran.text(), ran.err);
        assert!(
            !said.contains(['\u{1b}', '\u{202e}', '\u{85}']),
            "{words:?}: {said:?}"
        );
    }
    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("name another subject with --to"),
        "{}",
        ran.err
    );
    assert!(!ran.err.contains(['\u{1b}', '\u{85}']), "{:?}", ran.err);
    assert_eq!(
        left(&rig).await,
        2,
        "two have subjects that no client can use: {}",
        ran.err
    );
    let mut again: Vec<_> = rig
        .client
        .messages("SRC")
        .await
        .split_off(6)
        .into_iter()
        .map(|one| one.subject)
        .collect();
    again.sort_unstable();
    let is_publishable = |subject: &&str| *subject != subjects[0] && *subject != subjects[5];
    assert_eq!(
        again,
        expected
            .into_iter()
            .filter(is_publishable)
            .collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn subjects_that_are_made_to_mislead_mislead_nobody() {
    on_both(misleading_subjects_on).await;
}

/// A publisher to the dead-letter stream must not gain the permissions of the person who redrives. The stream name
/// becomes part of a subject, and a line break in it would end the line of the protocol.
#[tokio::test]
async fn a_stream_name_in_a_letter_is_no_line_on_the_wire() {
    let rig = Rig::start().await;
    rig.client.publish("src.a", "{}").await;
    for has_body in [false, true] {
        let stream = "SRC 0\r\n\r\nPUB $JS.API.STREAM.PURGE.SRC 0\r\n\r\nPUB x";
        let mut record = json!({
            "schema": "jetsink.dead_letter.v1", "subject": "src.a", "stream": stream, "stream_sequence": 1, "consumer": "w",
            "reason": "sink_refused", "timestamp": "2026-11-30T22:36:27Z", "headers": {}, "payload": {},
        });
        if has_body {
            record["payload_base64"] = json!("e30=");
            record["headers_redacted"] = json!(["Cookie"]);
        }
        rig.client.publish("dlq.src", record.to_string()).await;
        let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
        assert_eq!(ran.code, Some(1), "{}", ran.err);
        assert_eq!(
            rig.client.messages("SRC").await.len(),
            1,
            "the stream was purged"
        );
    }
}

#[tokio::test]
async fn a_forged_letter_commands_no_server() {
    let rig = Rig::start().await;
    rig.client.publish("src.a", "{}").await;
    for (number, subject) in (1..).zip(["$JS.API.STREAM.PURGE.SRC", "$JS.API.STREAM.DELETE.SRC"]) {
        let parts = letter(
            &envelope(number).subject(subject).payload("{}").build(),
            SIZE,
            Format::Json,
            65_536,
        );
        rig.client.store_parts("dlq.src", parts).await;
    }
    let exported = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success();
    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("commands to the server"),
        "{}",
        ran.err
    );
    assert_eq!(left(&rig).await, 2);
    let forged = exported
        .text()
        .replace("\"dlq.src\"", "\"$JS.API.STREAM.PURGE.SRC\"");
    assert!(forged.contains("PURGE"), "{forged}");
    let file = rig.folder().join("letters");
    std::fs::write(&file, forged).unwrap();
    let ran = dlq(
        &rig.server,
        &["import", file.to_str().unwrap(), "--stream", "DLQ", "--yes"],
    )
    .await;
    assert!(
        ran.code == Some(1) && ran.text().contains("refused 2"),
        "{}",
        ran.text()
    );
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 1);
}
