//! `jetsink permissions`: daemon, tools and check under exactly the block that it prints.

use std::fs;
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    Client, DEADLINE, Daemon, RawClient, Sandbox, ServerKind, Settings, ensure, eventually, letter,
    on_both, oversized, sequences, small, start_dlq,
};
use jetsink_message::envelope::SourceNames;
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::time::timeout;

/// A header block that ends the connection of each client that receives it.
const BROKEN: &[u8] = b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n";

/// A server on which user `jetsink` may do what the block says, and nothing else; the settings sign in as that user.
pub(crate) async fn restricted(sandbox: &mut Sandbox, settings: &mut Settings, block: &str) {
    let users = format!(
        "max_payload: 65536\nauthorization {{ users: [\n{{ user: admin, password: secret-of-admin }}\n\
         {{ user: jetsink, password: secret-of-jetsink, {block} }}\n] }}"
    );
    sandbox.server.configure(&users);
    sandbox.server.stop().await;
    sandbox.server.restart().await;
    let options = ConnectOptions::with_user_and_password("admin".into(), "secret-of-admin".into());
    sandbox.client = Client::connect(&sandbox.server, options).await;
    let password = sandbox.folder().join("password");
    fs::write(&password, "secret-of-jetsink\n").unwrap();
    settings
        .set("nats.user", "jetsink")
        .set("nats.password_file", password.to_str().unwrap());
}

async fn prepared(kind: ServerKind, whom: &str) -> (Sandbox, Settings) {
    let mut sandbox = Sandbox::start(kind).await;
    sandbox.stream("A", json!({})).await;
    let mut settings = sandbox.settings("A");
    settings
        .set("consumer.mode", "create_if_missing")
        .set("nats.inbox_prefix", "_INBOX_jetsink")
        .set("dead_letter.stream", "DLQ")
        .set("dead_letter.subject_tokens", vec!["stage", "reason"])
        .set("size_policy.max_payload_bytes", "1 KiB");
    let block = sandbox
        .run(&settings, &["permissions", "--for", whom])
        .await
        .assert_success()
        .text();
    restricted(&mut sandbox, &mut settings, &block).await;
    (sandbox, settings)
}

async fn drained(sandbox: &Sandbox) {
    sandbox.client.drained("A", "w").await;
}

#[tokio::test]
async fn the_daemon_runs_under_exactly_the_permissions_that_are_printed() {
    // Isolating a malformed message takes a while, so the test runs on both servers at the same time.
    on_both(runs_restricted).await;
}

async fn runs_restricted(kind: ServerKind) {
    let (mut sandbox, settings) = prepared(kind, "daemon").await;
    let good = sandbox.client.publish_many("a.good", small(20)).await;
    sandbox.client.publish_many("a.bad", oversized(3)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    drained(&sandbox).await;
    sandbox.server.stop().await;
    sandbox.server.restart().await;
    let more = sandbox.client.publish_many("a.good", small(5)).await;
    drained(&sandbox).await;
    let mut raw = RawClient::connect_as(&sandbox.server, "admin", "secret-of-admin").await;
    raw.publish_with_block("a.broken", BROKEN, b"{}").await;
    let last = sandbox.client.publish_many("a.good", small(5)).await;
    drained(&sandbox).await;
    daemon.ready().await;
    assert_eq!(sequences(&sandbox.sink()), [good, more, last].concat());
    let letters = sandbox.client.messages("DLQ").await;
    let reasons: Vec<_> = letters
        .iter()
        .map(|letter| letter.header("Jetsink-Reason").unwrap())
        .collect();
    assert_eq!(
        reasons,
        [
            "payload_too_large",
            "payload_too_large",
            "payload_too_large",
            "undeliverable_message"
        ]
    );
    let denied = daemon
        .metrics()
        .await
        .unwrap()
        .sum("jetsink_permission_violations_total", &[]);
    assert_eq!(denied, 0.0, "{}", daemon.log());
    daemon.stop().await;
}

#[tokio::test]
async fn the_check_is_content_with_its_own_block() {
    on_both(async |kind| {
        let (sandbox, settings) = prepared(kind, "check").await;
        sandbox.durable("A", "w", json!({})).await;
        let checked = sandbox.check(&settings).await;
        checked.is_healthy();
        assert!(
            sandbox.client.messages("DLQ").await.is_empty(),
            "the check stores no dead letter"
        );
    })
    .await;
}

#[tokio::test]
async fn the_tools_run_under_exactly_the_permissions_that_are_printed() {
    on_both(async |kind| {
        let mut sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        let mut settings = sandbox.settings("A");
        settings
            .set("consumer.filter_subjects", vec!["a.>"])
            .set("dead_letter.stream", "DLQ");
        settings.set("nats.inbox_prefix", "_INBOX_tools");
        let mut daemon_settings = settings.clone();
        daemon_settings
            .unset("consumer.filter_subjects")
            .set("size_policy.max_payload_bytes", "1 KiB");
        let mut daemon = Daemon::start(&daemon_settings, &[]);
        sandbox.client.publish_many("a.bad", oversized(3)).await;
        daemon.ready().await;
        drained(&sandbox).await;
        daemon.stop().await;
        let block = sandbox
            .run(&settings, &["permissions", "--for", "dlq"])
            .await
            .assert_success()
            .text();
        restricted(&mut sandbox, &mut settings, &block).await;
        let listed = sandbox
            .run(&settings, &["dlq", "ls", "--format", "json"])
            .await
            .assert_success();
        assert_eq!(listed.lines().len(), 3, "{listed:?}");
        sandbox
            .run(&settings, &["dlq", "stats"])
            .await
            .assert_success();
        sandbox
            .run(&settings, &["dlq", "show", "1"])
            .await
            .assert_success();
        let file = sandbox.folder().join("letters");
        let path = file.to_str().unwrap();
        sandbox
            .run(&settings, &["dlq", "export", "-o", path])
            .await
            .assert_success();
        let tail = sandbox
            .run(
                &settings,
                &["dlq", "tail", "--no-follow", "--format", "json"],
            )
            .await
            .assert_success();
        assert_eq!(tail.lines().len(), 3, "{tail:?}");
        sandbox
            .run(
                &settings,
                &[
                    "dlq",
                    "discard",
                    "--yes",
                    "--all",
                    "--because",
                    "imported again",
                ],
            )
            .await
            .assert_success();
        for already in [0, 3] {
            let imported = sandbox
                .run(&settings, &["dlq", "import", path, "--yes"])
                .await
                .assert_success();
            let text =
                format!("imported 3 messages ({already} of them were there already), refused 0\n");
            assert_eq!(imported.text(), text, "{imported:?}");
        }
        for dry in [&["--dry-run"][..], &[]] {
            let words = [&["dlq", "redrive", "--yes", "--limit", "1"], dry].concat();
            let redriven = sandbox.run(&settings, &words).await.assert_success();
            assert!(!redriven.err.contains("denies"), "{redriven:?}");
        }
        followed(&sandbox, &settings).await;
        sandbox
            .run(
                &settings,
                &["dlq", "discard", "--yes", "--all", "--because", "a test"],
            )
            .await
            .assert_success();
        assert_eq!(
            sandbox.client.stream_info("DLQ").await["state"]["messages"],
            0
        );
        assert_eq!(
            sandbox.client.stream_info("A").await["state"]["messages"],
            4,
            "one message was redriven"
        );
    })
    .await;
}

/// `tail` must show a new dead letter, and the server must deny it nothing.
async fn followed(sandbox: &Sandbox, settings: &Settings) {
    let file = sandbox.folder().join("tail.toml");
    fs::write(&file, settings.text()).unwrap();
    let words = [
        "tail",
        "-n",
        "0",
        "--format",
        "json",
        "-c",
        file.to_str().unwrap(),
    ];
    let mut child = start_dlq(&sandbox.server, &words);
    let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
    // `tail` does not show dead letters from before its first check, so letters are published until it shows one.
    let told = async {
        for number in 1u64.. {
            let payload = format!("{{\"number\":{number}}}");
            let envelope = envelope(number)
                .source(SourceNames::shared("A", "w"))
                .payload(payload)
                .build();
            let size = (Stage::Size, ReasonCode::PayloadTooLarge);
            sandbox
                .client
                .store_parts("dlq.w", letter(&envelope, size, Format::Json, 65_536))
                .await;
            if timeout(Duration::from_millis(500), out.next_line())
                .await
                .is_ok_and(|line| line.unwrap().is_some())
            {
                break;
            }
        }
    };
    timeout(DEADLINE, told)
        .await
        .expect("`tail` shows no letter");
    child.kill().await.unwrap();
    let mut said = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut said)
        .await
        .unwrap();
    assert!(!said.contains("denies"), "{said}");
}

#[tokio::test]
async fn an_advisory_stream_is_read_under_the_printed_block_whether_the_file_names_it_or_not() {
    on_both(async |kind| {
        tokio::join!(reads_advisories(kind, false), reads_advisories(kind, true));
    })
    .await;
}

async fn reads_advisories(kind: ServerKind, is_named: bool) {
    let mut sandbox = Sandbox::start(kind).await;
    sandbox.stream("A", json!({})).await;
    let advisories = json!({ "name": "ADV", "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.>"] });
    sandbox.client.create_stream(&advisories).await;
    let mut settings = sandbox.settings("A");
    settings
        .set("consumer.mode", "create_if_missing")
        .set("nats.inbox_prefix", "_INBOX_jetsink")
        .set("dead_letter.stream", "DLQ");
    if is_named {
        settings.set("dead_letter.advisory_stream", "ADV");
    }
    let block = sandbox
        .run(&settings, &["permissions"])
        .await
        .assert_success()
        .text();
    assert_eq!(
        block.contains("CONSUMER.INFO.ADV.jetsink-A-w"),
        is_named,
        "{block}"
    );
    assert_eq!(block.contains(".*.jetsink-A-w"), !is_named, "{block}");
    restricted(&mut sandbox, &mut settings, &block).await;
    sandbox.check(&settings).await.is_healthy();
    // Another client terminates a message while no daemon runs.
    sandbox.durable("A", "w", json!({})).await;
    sandbox.client.publish("a.x", "{}").await;
    assert_eq!(sandbox.pull("A", "w", Some("+TERM")).await, 1);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    eventually(
        "the message gets a dead letter, and the advisory is settled",
        async || {
            let letters = sandbox.client.messages("DLQ").await.len();
            let reader = sandbox
                .client
                .try_api("CONSUMER.INFO.ADV.jetsink-A-w", &Value::Null)
                .await?;
            let is_done = reader["num_pending"] == 0 && reader["num_ack_pending"] == 0;
            ensure(
                letters == 1 && is_done,
                format!("{letters} {reader} {}", daemon.log()),
            )
        },
    )
    .await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_advisory_stream_bound", &[]), 1.0);
    assert_eq!(
        metrics.sum("jetsink_permission_violations_total", &[]),
        0.0,
        "{}",
        daemon.log()
    );
    daemon.stop().await;
}
