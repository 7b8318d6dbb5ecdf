//! `jetsink dlq redrive` of dead letters that leave out headers or body: it reads the original from the source stream, if it is
//! still there.

use async_nats::HeaderMap;
use jetsink_harness::{
    CommandOutput, Daemon, Rig, RigPlan, ServerKind, Settings, dlq, eventually, oversized, records,
};
use jetsink_message::envelope::Metadata;
use jetsink_stages::authenticity::{
    Algorithm, AuthenticityHeaders, SignedField, SigningInput, SigningKey,
};
use serde_json::{Value, json};

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

async fn redrive(rig: &Rig, more: &[&str]) -> CommandOutput {
    dlq(
        &rig.server,
        &[&["redrive", "--stream", "DLQ", "--yes"], more].concat(),
    )
    .await
}

/// Publishes a large message with these headers and lets the daemon dead-letter it.
async fn reject(rig: &Rig, settings: &Settings, headers: HeaderMap) {
    let sequence = rig
        .client
        .publish_with("src.a", headers, oversized(1).remove(0))
        .await;
    let mut daemon = Daemon::start(settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [sequence]);
}

const RULES: &str = r#"
    [message_authenticity]
    enabled = true
    [[message_authenticity.rules]]
    subject = ">"
    algorithm = "hmac-sha256"
    key_id = "k1"
    key_file = "@KEY@"
"#;

fn signed(key: &SigningKey, id: &str, payload: &[u8]) -> HeaderMap {
    let metadata = Metadata::default();
    let input = SigningInput {
        subject: "src.a",
        message_id: Some(id),
        metadata: &metadata,
        payload,
    };
    let signature = key.sign(
        "k1",
        &[SignedField::Subject, SignedField::MessageId],
        &input,
    );
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Msg-Id", id);
    for (name, value) in signature.headers(&AuthenticityHeaders::default()) {
        headers.insert(name, value);
    }
    headers
}

/// All settings are the defaults, apart from the limit that was too low and is now raised.
async fn a_signed_message_comes_back_on(kind: ServerKind) {
    let rig = RigPlan::default().on(kind).start().await;
    let key = SigningKey::generate(Algorithm::HmacSha256).unwrap();
    let file = rig.folder().join("key");
    std::fs::write(&file, key.secret_text().expose()).unwrap();
    let rules = Settings::parse(&RULES.replace("@KEY@", file.to_str().unwrap()));
    let (mut strict, mut mended) = (rig.settings_for_small(), rig.settings());
    strict.merge(&rules);
    mended.merge(&rules);
    reject(
        &rig,
        &strict,
        signed(&key, "order-17", &oversized(1).remove(0)),
    )
    .await;

    let mut daemon = Daemon::start(&mended, &[]);
    daemon.ready().await;
    let ran = redrive(&rig, &[]).await.assert_success();
    assert!(ran.text().contains("redriven 1, kept 0"), "{}", ran.text());
    assert_eq!(left(&rig).await, 0);
    eventually("the sink has the message", async || {
        if records(&rig.sink()).len() == 1 {
            Ok(())
        } else {
            Err(format!("{:?}", rig.dead_letters().await))
        }
    })
    .await;
    daemon.stop().await;
    let record = &records(&rig.sink())[0].json;
    assert_eq!(
        (&record["message_id"], &record["stream_sequence"]),
        (&json!("order-17"), &json!(2))
    );
    assert_eq!(left(&rig).await, 0, "it was not rejected again");
}

#[tokio::test]
async fn a_signed_message_comes_back_by_one_command() {
    tokio::join!(
        a_signed_message_comes_back_on(ServerKind::New),
        a_signed_message_comes_back_on(ServerKind::Old)
    );
}

/// The dead letter is the only copy, so it has the signature unless `redact_headers` lists that.
#[tokio::test]
async fn a_signed_message_of_a_work_queue_comes_back_when_its_letter_kept_the_signature() {
    let rig = RigPlan::default()
        .source("retention", "workqueue")
        .start()
        .await;
    let key = SigningKey::generate(Algorithm::HmacSha256).unwrap();
    let file = rig.folder().join("key");
    std::fs::write(&file, key.secret_text().expose()).unwrap();
    let rules = Settings::parse(&RULES.replace("@KEY@", file.to_str().unwrap()));
    let mut strict = rig.settings_for_small();
    strict.merge(&rules);
    let signature = vec!["Nats-Sinks-Authenticity-Signature"];
    strict.set("dead_letter.redact_headers", signature);
    reject(
        &rig,
        &strict,
        signed(&key, "order-17", &oversized(1).remove(0)),
    )
    .await;
    let ran = redrive(&rig, &[]).await;
    let told = [
        "Nats-Sinks-Authenticity-Signature",
        "dead_letter.keep_headers",
        "jetsink sign",
    ];
    assert!(
        ran.code == Some(1) && told.iter().all(|text| ran.err.contains(text)),
        "{}",
        ran.err
    );
    assert_eq!(left(&rig).await, 1);

    rig.client.api("STREAM.PURGE.DLQ", &Value::Null).await;
    strict.unset("dead_letter.redact_headers");
    reject(
        &rig,
        &strict,
        signed(&key, "order-18", &oversized(1).remove(0)),
    )
    .await;
    redrive(&rig, &[]).await.assert_success();
    let mut mended = rig.settings();
    mended.merge(&rules);
    let mut daemon = Daemon::start(&mended, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(
        records(&rig.sink())[0].json["message_id"],
        json!("order-18")
    );
}

/// Starts a rig with one dead letter. `key` is false, so the letter lacks the headers or the body.
async fn lacking(key: &str, format: &str) -> Rig {
    let rig = Rig::start().await;
    let mut settings = rig.settings_for_small();
    settings
        .set(&format!("dead_letter.{key}"), false)
        .set("dead_letter.format", format);
    let mut headers = HeaderMap::new();
    headers.insert("Tenant", "a");
    reject(&rig, &settings, headers).await;
    rig
}

#[tokio::test]
async fn omitted_parts_of_a_letter_come_from_the_source_stream() {
    for (key, lack) in [
        ("include_headers", "does not have the original's headers"),
        ("include_payload", "does not have the payload"),
    ] {
        for format in ["json", "original"] {
            let rig = lacking(key, format).await;
            let dry = redrive(&rig, &["--dry-run", "--format", "json"])
                .await
                .assert_success()
                .lines();
            assert_eq!(dry[0]["redrive"], true, "{key} {format}: {dry:?}");
            redrive(&rig, &[]).await.assert_success();
            let again = rig.client.message("SRC", 2).await.unwrap();
            assert_eq!(
                (again.header("Tenant"), again.payload == oversized(1)[0]),
                (Some("a"), true)
            );

            let rig = lacking(key, format).await;
            rig.client
                .api("STREAM.MSG.DELETE.SRC", &json!({ "seq": 1 }))
                .await;
            for more in [&["--dry-run"][..], &[]] {
                let ran = redrive(&rig, more).await;
                let said = format!("{}{}", ran.text(), ran.err);
                assert!(
                    said.contains(lack) && said.contains("no longer has message 1"),
                    "{key} {format}: {said}"
                );
            }
            assert_eq!(left(&rig).await, 1, "{key} {format}");
        }
    }
}

/// A stream that was created again has other messages with the same sequences.
#[tokio::test]
async fn another_message_is_not_taken_for_the_original() {
    let rig = Rig::start().await;
    let mut settings = rig.settings_for_small();
    settings.set("dead_letter.include_payload", false);
    reject(&rig, &settings, HeaderMap::new()).await;
    let config = rig.client.stream_info("SRC").await["config"].clone();
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    rig.client.create_stream(&config).await;
    rig.client.publish("src.a", "{}").await;
    let ran = redrive(&rig, &[]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("stream SRC has another message 1 now"),
        "{}",
        ran.err
    );
    assert_eq!(
        (left(&rig).await, rig.client.messages("SRC").await.len()),
        (1, 1)
    );
}
