//! `jetsink permissions`: daemon, tools and check under exactly the block that it prints.

use std::fs;
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink::base::reason::{ReasonCode, Stage};
use jetsink::dead_letter::Format;
use jetsink::testing::builders::envelope;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::time::timeout;

use super::bench::Bench;
use crate::harness::{
    Client, Daemon, RawClient, SOON, ServerKind, Settings, eventually, letter, on_both, oversized,
    sequences, small, start_dlq,
};

/// A header block that ends the connection of each client that receives it.
const BROKEN: &[u8] = b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n";

/// A server on which user `jetsink` may do what the block says, and nothing else; the settings sign in as that user.
pub(crate) async fn restricted(bench: &mut Bench, settings: &mut Settings, block: &str) {
    let users = format!(
        "max_payload: 65536\nauthorization {{ users: [\n{{ user: admin, password: secret-of-admin }}\n\
         {{ user: jetsink, password: secret-of-jetsink, {block} }}\n] }}"
    );
    bench.server.configure(&users);
    bench.server.stop().await;
    bench.server.restart().await;
    let options = ConnectOptions::with_user_and_password("admin".into(), "secret-of-admin".into());
    bench.client = Client::connect(&bench.server, options).await;
    let password = bench.folder().join("password");
    fs::write(&password, "secret-of-jetsink\n").unwrap();
    settings
        .set("nats.user", "jetsink")
        .set("nats.password_file", password.to_str().unwrap());
}

async fn prepared(kind: ServerKind, whom: &str) -> (Bench, Settings) {
    let mut bench = Bench::start(kind).await;
    bench.stream("A", json!({})).await;
    let mut settings = bench.settings("A");
    settings
        .set("consumer.mode", "create_if_missing")
        .set("nats.inbox_prefix", "_INBOX_jetsink")
        .set("dead_letter.stream", "DLQ")
        .set("dead_letter.subject_tokens", vec!["stage", "reason"])
        .set("size_policy.max_payload_bytes", "1 KiB");
    let block = bench
        .run(&settings, &["permissions", "--for", whom])
        .await
        .fine()
        .text();
    restricted(&mut bench, &mut settings, &block).await;
    (bench, settings)
}

async fn drained(bench: &Bench) {
    bench.client.drained("A", "w").await;
}

#[tokio::test]
async fn the_daemon_runs_under_exactly_the_permissions_that_are_printed() {
    // Isolating a malformed message takes a while, so the test runs on both servers at the same time.
    on_both(runs_restricted).await;
}

async fn runs_restricted(kind: ServerKind) {
    let (mut bench, settings) = prepared(kind, "daemon").await;
    let good = bench.client.publish_many("a.good", small(20)).await;
    bench.client.publish_many("a.bad", oversized(3)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    drained(&bench).await;
    bench.server.stop().await;
    bench.server.restart().await;
    let more = bench.client.publish_many("a.good", small(5)).await;
    drained(&bench).await;
    let mut raw = RawClient::connect_as(&bench.server, "admin", "secret-of-admin").await;
    raw.publish_with_block("a.broken", BROKEN, b"{}").await;
    let last = bench.client.publish_many("a.good", small(5)).await;
    drained(&bench).await;
    daemon.ready().await;
    assert_eq!(sequences(&bench.sink()), [good, more, last].concat());
    let letters = bench.client.messages("DLQ").await;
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
        let (bench, settings) = prepared(kind, "check").await;
        bench.durable("A", "w", json!({})).await;
        let checked = bench.check(&settings).await;
        checked.is_healthy();
        assert!(
            bench.client.messages("DLQ").await.is_empty(),
            "the check stores no dead letter"
        );
    })
    .await;
}

#[tokio::test]
async fn the_tools_run_under_exactly_the_permissions_that_are_printed() {
    on_both(async |kind| {
        let mut bench = Bench::start(kind).await;
        bench.stream("A", json!({})).await;
        bench.durable("A", "w", json!({})).await;
        let mut settings = bench.settings("A");
        settings
            .set("consumer.filter_subjects", vec!["a.>"])
            .set("dead_letter.stream", "DLQ");
        settings.set("nats.inbox_prefix", "_INBOX_tools");
        let mut daemon_settings = settings.clone();
        daemon_settings
            .unset("consumer.filter_subjects")
            .set("size_policy.max_payload_bytes", "1 KiB");
        let mut daemon = Daemon::start(&daemon_settings, &[]);
        bench.client.publish_many("a.bad", oversized(3)).await;
        daemon.ready().await;
        drained(&bench).await;
        daemon.stop().await;
        let block = bench
            .run(&settings, &["permissions", "--for", "dlq"])
            .await
            .fine()
            .text();
        restricted(&mut bench, &mut settings, &block).await;
        let listed = bench
            .run(&settings, &["dlq", "ls", "--format", "json"])
            .await
            .fine();
        assert_eq!(listed.lines().len(), 3, "{listed:?}");
        bench.run(&settings, &["dlq", "stats"]).await.fine();
        bench.run(&settings, &["dlq", "show", "1"]).await.fine();
        let file = bench.folder().join("letters");
        let path = file.to_str().unwrap();
        bench
            .run(&settings, &["dlq", "export", "-o", path])
            .await
            .fine();
        let tail = bench
            .run(
                &settings,
                &["dlq", "tail", "--no-follow", "--format", "json"],
            )
            .await
            .fine();
        assert_eq!(tail.lines().len(), 3, "{tail:?}");
        bench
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
            .fine();
        for already in [0, 3] {
            let imported = bench
                .run(&settings, &["dlq", "import", path, "--yes"])
                .await
                .fine();
            let text =
                format!("imported 3 messages ({already} of them were there already), refused 0\n");
            assert_eq!(imported.text(), text, "{imported:?}");
        }
        for dry in [&["--dry-run"][..], &[]] {
            let words = [&["dlq", "redrive", "--yes", "--limit", "1"], dry].concat();
            let redriven = bench.run(&settings, &words).await.fine();
            assert!(!redriven.err.contains("denies"), "{redriven:?}");
        }
        followed(&bench, &settings).await;
        bench
            .run(
                &settings,
                &["dlq", "discard", "--yes", "--all", "--because", "a test"],
            )
            .await
            .fine();
        assert_eq!(
            bench.client.stream_info("DLQ").await["state"]["messages"],
            0
        );
        assert_eq!(
            bench.client.stream_info("A").await["state"]["messages"],
            4,
            "one message was redriven"
        );
    })
    .await;
}

/// `tail` must show a new dead letter, and the server must deny it nothing.
async fn followed(bench: &Bench, settings: &Settings) {
    let file = bench.folder().join("tail.toml");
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
    let mut child = start_dlq(&bench.server, &words);
    let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
    // `tail` does not show dead letters from before its first check, so letters are published until it shows one.
    let told = async {
        for number in 1u64.. {
            let payload = format!("{{\"number\":{number}}}");
            let envelope = envelope(number).payload(payload).build();
            let size = (Stage::Size, ReasonCode::PayloadTooLarge);
            bench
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
    timeout(SOON, told).await.expect("`tail` shows no letter");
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
    let mut bench = Bench::start(kind).await;
    bench.stream("A", json!({})).await;
    let advisories = json!({ "name": "ADV", "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.>"] });
    bench.client.create_stream(&advisories).await;
    let mut settings = bench.settings("A");
    settings
        .set("consumer.mode", "create_if_missing")
        .set("nats.inbox_prefix", "_INBOX_jetsink")
        .set("dead_letter.stream", "DLQ");
    if is_named {
        settings.set("dead_letter.advisory_stream", "ADV");
    }
    let block = bench.run(&settings, &["permissions"]).await.fine().text();
    assert_eq!(
        block.contains("CONSUMER.INFO.ADV.jetsink-A-w"),
        is_named,
        "{block}"
    );
    assert_eq!(block.contains(".*.jetsink-A-w"), !is_named, "{block}");
    restricted(&mut bench, &mut settings, &block).await;
    bench.check(&settings).await.is_healthy();
    // Another client terminates a message while no daemon runs.
    bench.durable("A", "w", json!({})).await;
    bench.client.publish("a.x", "{}").await;
    assert_eq!(bench.pull("A", "w", Some("+TERM")).await, 1);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    eventually(
        "the message gets a dead letter, and the advisory is settled",
        async || {
            let letters = bench.client.messages("DLQ").await.len();
            let reader = bench
                .client
                .try_api("CONSUMER.INFO.ADV.jetsink-A-w", &Value::Null)
                .await?;
            let is_done = reader["num_pending"] == 0 && reader["num_ack_pending"] == 0;
            if letters == 1 && is_done {
                Ok(())
            } else {
                Err(format!("{letters} {reader} {}", daemon.log()))
            }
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
