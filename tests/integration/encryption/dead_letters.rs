//! Dead letters of encrypted subjects, and `jetsink dlq` with and without the key.

use std::collections::BTreeSet;
use std::env;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Jetsink, RawClient, Rig, RigPlan, Settings};
use serde_json::json;

use super::{CANARY, Keys, assert_daemon_hides, assert_hidden, body, json, visible_content};
use crate::dead_letters::max_deliver::{advisories_done, answer, make_advisories, take};

const RULES: &str = r#"
    [message_authenticity]
    enabled = true
    unmatched_subject_action = "allow"
    rules = [{ subject = "src.signed", algorithm = "hmac-sha256", key_id = "k", key_env = "KEY" }]
    [pre_sink_policy]
    enabled = true
    unmatched_subject_action = "allow"
    rules = [{ subject = "src.json", require_json = true }]
    [transform]
    rules = [{ subject = "src.transformed", keep = "payload.missing > 1" }]
"#;

async fn assert_letters_hide(rig: &Rig) {
    for letter in rig.client.messages("DLQ").await {
        assert_hidden(
            "a dead letter",
            [letter.headers.as_bytes(), &letter.payload].concat(),
        );
    }
}

#[tokio::test]
async fn every_way_to_a_dead_letter_is_encrypted() {
    let (rig, keys) = (
        RigPlan::unlimited_deliveries().start().await,
        Keys::new().await,
    );
    make_advisories(&rig).await;
    rig.client.publish("src.terminated", body(1)).await;
    answer(&rig, &take(&rig).await, "+TERM cannot parse CANARY-CANARY").await;
    rig.client.publish("src.crashing", body(2)).await;
    for _ in 0..4 {
        answer(&rig, &take(&rig).await, "-NAK").await;
    }
    let mut bodies = vec![body(1), body(2)];
    for (subject, payload) in [
        ("src.signed", body(3)),
        ("src.large", body(4).repeat(100)),
        ("src.json", format!("{{{CANARY}")),
        ("src.transformed", body(6)),
        ("src.refused", body(7)),
    ] {
        rig.client.publish(subject, payload.clone()).await;
        bodies.push(payload);
    }
    let endpoint = Endpoint::start();
    endpoint.answer(|request| match request.target.ends_with("refused") {
        true => (StatusCode::UNPROCESSABLE_ENTITY, CANARY).into_response(),
        false => StatusCode::OK.into_response(),
    });
    let mut settings = keys.encrypting(&rig.settings_for_small(), &["a"]);
    settings
        .merge(&Settings::parse(RULES))
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.url", format!("{}/{{tokens[1]}}", endpoint.url()))
        .set("sink.http.batch", "none")
        .set("logging.filter", "debug");

    let daemon = Daemon::start(&settings, &[("KEY", &format!("{}=", "A".repeat(43)))]);
    rig.publish_until_dead_letters("src.good", &[1, 2, 3, 4, 5, 6, 7])
        .await;
    // The header block has a wrong length, so it has the start of the body.
    let block = format!("NATS/1.0\r\n\r\n{CANARY}\r\n\r\n");
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.malformed", block.as_bytes(), body(8).as_bytes())
        .await;
    let malformed = rig.client.stream_info("SRC").await["state"]["last_seq"]
        .as_u64()
        .unwrap();
    rig.publish_until_dead_letters("src.good", &[malformed])
        .await;
    bodies.push(body(8));
    advisories_done(&rig).await;

    assert_daemon_hides(&daemon).await;
    assert_letters_hide(&rig).await;
    keys.write("jetsink.toml", settings.text());
    let mut letters = keys
        .run("dlq ls --format json")
        .await
        .assert_success()
        .lines();
    letters.sort_by_key(|letter| letter["stream_sequence"].as_u64());
    let reasons: Vec<_> = letters
        .iter()
        .map(|letter| letter["reason"].as_str().unwrap())
        .collect();
    let expected = "terminated_elsewhere suspected_crash algorithm_header_missing payload_too_large \
                    payload_not_json expression_failed sink_refused undeliverable_message";
    assert_eq!(reasons.join(" "), expected);
    for (letter, original) in letters.iter().zip(bodies) {
        assert_eq!(letter["encrypted"], true);
        let show = format!("dlq show {} --raw --key a.key", letter["sequence"]);
        assert_eq!(keys.run(&show).await.assert_success().text(), original);
    }
}

/// A rig with a dead letter in one message, and one in several. Returns their bodies.
async fn two_letters(plan: RigPlan) -> (Rig, Keys, [String; 2]) {
    let rig = plan.dead_letters("max_msg_size", 16_000).start().await;
    let keys = Keys::new().await;
    let bodies = [body(1).repeat(50), body(2).repeat(500)];
    for body in &bodies {
        rig.client.publish("src.a", body.clone()).await;
    }
    let daemon = Daemon::start(&keys.encrypting(&rig.settings_for_small(), &["a"]), &[]);
    rig.drained().await;
    daemon.stop().await;
    keys.write(
        "jetsink.toml",
        keys.encrypting(&rig.settings(), &["b"]).text(),
    );
    keys.write("plain.toml", rig.settings().text());
    (rig, keys, bodies)
}

/// `JETSINK_EARLIER` lists programs of earlier releases, as `PATH` lists folders. They must leave
/// the letters alone too.
#[tokio::test]
async fn without_the_key_a_letter_stays_and_with_it_the_original_returns() {
    let (rig, keys, bodies) = two_letters(RigPlan::unlimited_deliveries()).await;
    assert_letters_hide(&rig).await;
    let stored = rig.client.messages("DLQ").await;
    let (parts, whole): (Vec<_>, Vec<_>) = stored
        .iter()
        .partition(|letter| letter.header("Jetsink-Part").is_some());
    // What makes earlier releases pass over them.
    const SCHEMA: &str = "jetsink.dead_letter.sealed.v1";
    assert_eq!(whole[0].json()["schema"], SCHEMA);
    assert_eq!(whole[0].json().get("payload_base64"), None);
    assert_eq!(parts.len(), 2);
    for part in parts {
        assert_eq!(part.header("Jetsink-Schema"), Some(SCHEMA));
        assert!(part.header("Jetsink-Part").unwrap().starts_with("sealed:"));
    }

    let earlier = env::var_os("JETSINK_EARLIER").unwrap_or_default();
    let earlier = env::split_paths(&earlier).filter(|path| !path.as_os_str().is_empty());
    for program in earlier.chain([Jetsink::path()]) {
        for chosen in ["--all", "1 2 3"] {
            for flags in [
                "",
                " --through-pipeline",
                " --without-headers",
                " --to src.b --to-stream SRC",
                " --overwrite --keep-message-id --max-redrives 9 --rate 9",
                " --wait",
            ] {
                let redrive = format!("dlq redrive -c plain.toml --yes {chosen}{flags}");
                let ran = keys.run_program(&program, &redrive).await;
                assert_ne!(ran.code, Some(2), "{redrive}: {}", ran.err);
                assert_eq!(
                    rig.client.messages("SRC").await.len(),
                    2,
                    "{program:?} {redrive}"
                );
                assert_eq!(
                    rig.client.messages("DLQ").await.len(),
                    3,
                    "{program:?} {redrive}"
                );
            }
        }
    }
    assert!(!rig.sink().exists() || visible_content(&rig.sink()).is_empty());
    let kept = keys.run("dlq redrive --all --yes").await;
    assert!(
        kept.code == Some(1) && kept.err.contains("--key-file FILE"),
        "{kept:?}"
    );
    let wrong = keys.run("dlq redrive --all --yes --key-file b.key").await;
    assert!(
        wrong.code == Some(1) && wrong.err.contains("needs the key a"),
        "{wrong:?}"
    );
    let shown = keys.run("dlq show 1").await.assert_success().text();
    assert!(shown.contains("the payload is encrypted"), "{shown}");
    assert_eq!(keys.run("dlq show 1 --raw").await.out, b"");
    assert_eq!(
        keys.run("dlq ls")
            .await
            .assert_success()
            .text()
            .matches("(encrypted)")
            .count(),
        2
    );
    keys.run("audit").await.assert_success();

    keys.run("dlq export -o letters.jsonl")
        .await
        .assert_success();
    keys.run("dlq discard --all --yes --because test")
        .await
        .assert_success();
    assert_eq!(rig.client.messages("DLQ").await.len(), 0);
    keys.run("dlq import letters.jsonl --yes")
        .await
        .assert_success();
    keys.run("dlq redrive --all --yes --key-file a.key")
        .await
        .assert_success();
    let published = rig.client.messages("SRC").await.split_off(2).into_iter();
    let published: BTreeSet<_> = published.map(|message| message.payload).collect();
    assert_eq!(published, bodies.map(String::into_bytes).into());
    assert_eq!(rig.client.messages("DLQ").await.len(), 0);
}

#[tokio::test]
async fn a_redrive_through_the_pipeline_encrypts_again_and_refuses_a_moved_envelope() {
    let (rig, keys, bodies) =
        two_letters(RigPlan::unlimited_deliveries().source("retention", "workqueue")).await;
    let stored = rig.client.messages("DLQ").await;
    let whole = stored
        .iter()
        .find(|letter| letter.header("Jetsink-Part").is_none());
    let mut forged = whole.unwrap().json();
    forged["stream_sequence"] = json!(9);
    rig.client.publish("dlq.src", forged.to_string()).await;

    let ran = keys
        .run("dlq redrive --all --yes --through-pipeline --key-file a.key")
        .await;

    assert!(
        ran.code == Some(1) && ran.err.contains("belongs to another message"),
        "{ran:?}"
    );
    assert_eq!(rig.client.messages("DLQ").await.len(), 1);
    let records = visible_content(&rig.sink());
    assert_hidden("the sink", &records);
    let records = keys
        .decrypt("--key b.key", records)
        .await
        .assert_success()
        .lines();
    for (record, body) in records.iter().zip(&bodies) {
        assert_eq!(record["payload"]["payload"], *body);
    }
    assert_eq!(records.len(), 2);
}

#[tokio::test]
async fn a_letter_under_the_same_id_does_not_pass_for_the_encrypted_one() {
    let (rig, keys) = (
        RigPlan::unlimited_deliveries().start().await,
        Keys::new().await,
    );
    let settings = keys.encrypting(&rig.settings_for_small(), &["a"]);
    let original = body(1).repeat(50);
    rig.client.publish("src.a", original.clone()).await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;
    // A new durable of the same name gets the message again, as after a crash.
    rig.client.api("CONSUMER.DELETE.SRC.w", &json("{}")).await;
    let durable = json!({ "durable_name": "w", "ack_policy": "explicit" });
    rig.client.create_consumer("SRC", &durable).await;

    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;

    daemon.logs("jetsink cannot compare the two").await;
    assert_eq!(rig.dead_letters().await, [1, 1]);
    keys.write("jetsink.toml", settings.text());
    assert_eq!(
        keys.run("dlq show 2 --raw --key a.key")
            .await
            .assert_success()
            .text(),
        original
    );
}
