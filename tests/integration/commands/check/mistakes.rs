//! Mistakes of a first configuration: each start ends with a line that names the place and the remedy.

use std::net::TcpListener;

use jetsink_harness::{
    Daemon, Sandbox, ServerKind, Settings, ensure, eventually, on_both, sequences, small,
};
use serde_json::json;
use toml::Value;

#[tokio::test]
async fn every_mistake_is_told_with_its_place_and_its_remedy() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    sandbox
        .durable("A", "push", json!({ "deliver_subject": "somewhere" }))
        .await;
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let cases: [(&str, Value, i32, &[&str]); 8] = [
        (
            "consumer.stream",
            "B".into(),
            69,
            &["stream B does not exist", "correct consumer.stream"],
        ),
        (
            "consumer.durable",
            "push".into(),
            78,
            &["push consumer", "jetsink consumer plan"],
        ),
        (
            "consumer.filter_subjects",
            vec!["b.>"].into(),
            78,
            &["filter_subjects", "b.>", "correct the file"],
        ),
        (
            "dead_letter.subject",
            "letters.w".into(),
            69,
            &["dead_letter.subject letters.w", "jetsink dlq init"],
        ),
        (
            "dead_letter.stream",
            "DQL".into(),
            78,
            &["dead_letter.stream is DQL", "captured by DLQ", "captures"],
        ),
        (
            "nats.tls.ca_file",
            "/nowhere/ca.pem".into(),
            78,
            &["nats.tls.ca_file", "/nowhere/ca.pem"],
        ),
        (
            "nats.credentials_file",
            "/nowhere/a.creds".into(),
            78,
            &["nats.credentials_file", "/nowhere/a.creds"],
        ),
        (
            "admin.listen",
            taken.into(),
            78,
            &["in use", "set admin.listen"],
        ),
    ];
    for (key, value, code, words) in cases {
        let mut settings = sandbox.settings("A");
        settings.set(key, value);
        let ran = sandbox.run(&settings, &["run"]).await;
        let told = |line: &str| words.iter().all(|word| line.contains(word));
        assert!(
            ran.code == Some(code) && ran.err.lines().any(told),
            "{key}: {words:?} in {ran:?}"
        );
    }
}

/// The stdout sink remembers no message. With a mistyped durable name the server would deliver the whole stream again.
#[tokio::test]
async fn a_new_durable_must_be_asked_for_where_the_sink_remembers_nothing() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.client.publish_many("a.x", small(3)).await;
    let mut settings = sandbox.settings("A");
    settings
        .unset("sink")
        .set("sink.type", "stdout")
        .set("consumer.durable", "mistyped");
    sandbox.check(&settings).await.says(
        "durable_missing",
        "refusal",
        &["mistyped", "consumer.mode"],
    );
    let mut daemon = Daemon::start(&settings, &[]);
    assert_eq!(daemon.exit_code().await, Some(69), "{}", daemon.log());
    for (key, value) in [
        ("consumer.mode", "create_if_missing"),
        ("consumer.deliver_policy", "all"),
    ] {
        let mut asked = settings.clone();
        asked.set(key, value).set("consumer.durable", value);
        let mut daemon = Daemon::start(&asked, &[]);
        daemon.ready().await;
        daemon.stop().await;
    }
    // The server can deliver nothing again from an empty stream, so the daemon creates the durable.
    sandbox.stream("EMPTY", json!({})).await;
    settings.set("consumer.stream", "EMPTY");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_filter_that_matches_nothing_is_said_until_something_was_delivered() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.client.publish_many("a.orders.new", small(20)).await;
        let mut settings = sandbox.settings("A");
        settings.set("consumer.filter_subjects", vec!["a.oders.>"]);
        let words = ["a.oders.>", "none of the 20 messages"];
        sandbox
            .both_say(&settings, "filter_unmatched", "warning", &words)
            .await;
        settings
            .set("consumer.filter_subjects", vec!["a.orders.>"])
            .set("consumer.durable", "right");
        sandbox.check(&settings).await.is_healthy();
    })
    .await;
}

#[tokio::test]
async fn the_check_names_every_key_and_schema_that_is_not_there() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    let mut settings = sandbox.settings("A");
    settings.merge(&Settings::parse(
        r#"
        [message_authenticity]
        enabled = true
        rules = [{ subject = "a.x", algorithm = "ed25519", key_id = "1", key_file = "/nowhere/first.key" },
                 { subject = "a.y", algorithm = "ed25519", key_id = "2", key_file = "/nowhere/second.key" }]
        "#,
    ));
    let checked = sandbox.check(&settings).await;
    for key in ["first.key", "second.key"] {
        checked.says("cannot_start", "refusal", &["/nowhere/", key]);
    }
    assert_eq!(checked.code, Some(78));
    assert_eq!(
        sandbox.run(&settings, &["check"]).await.code,
        Some(0),
        "`check` needs no secrets"
    );
    settings.merge(&Settings::parse(
        r#"
        [pre_sink_policy]
        enabled = true
        rules = [{ subject = "a.>", json_schema = "/nowhere/a.schema.json" }]
        "#,
    ));
    for words in [&["check"][..], &["check", "--connect"]] {
        let ran = sandbox.run(&settings, words).await;
        assert_eq!(ran.code, Some(78), "{ran:?}");
        for file in ["first.key", "second.key", "a.schema.json"] {
            assert!(ran.err.contains(file), "{file} is missing in {ran:?}");
        }
    }
}

/// The daemon claims its directory before it connects. After a start with a mistyped stream name the directory must still be
/// free.
#[tokio::test]
async fn a_mistyped_stream_costs_nothing_once_it_is_corrected() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    let expected = sandbox.client.publish_many("a.x", small(3)).await;
    let mut daemon = Daemon::start(&sandbox.settings("B"), &[]);
    assert_eq!(daemon.exit_code().await, Some(69), "{}", daemon.log());
    let daemon = Daemon::start(&sandbox.settings("A"), &[]);
    eventually("everything is written", async || {
        let found = sequences(&sandbox.sink());
        ensure(found == expected, format!("{found:?} {}", daemon.log()))
    })
    .await;
    daemon.stop().await;
    // From now on the directory belongs to this durable.
    let mut mistyped = sandbox.settings("A");
    mistyped.set("consumer.durable", "v");
    sandbox
        .check(&mistyped)
        .await
        .says("cannot_start", "refusal", &["belongs to", "of its own"]);
    assert!(
        Daemon::start(&mistyped, &[])
            .refuses()
            .await
            .contains("belongs to")
    );
}
