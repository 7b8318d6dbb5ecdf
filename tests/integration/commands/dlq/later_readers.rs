//! A stream keeps both an original and its redriven copy. A later reader takes the message once, and no
//! header alone makes it skip one.

use std::fs;

use async_nats::HeaderMap;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind, eventually};
use serde_json::{Value, json};

use crate::commands::run::changes::support::{concurrently, execute, received, select, succeeds};

const LARGE: usize = 300;

fn write_table(shell: &Shell, name: &str, more: &str) {
    let file = format!(
        "consumer = {{ stream = 'ORDERS', durable = '{name}', mode = 'create_if_missing' }}\n\
         dead_letter.subject = 'dlq.orders'\n\
         sink = {{ type = 'sqlite', sqlite = {{ path = '{name}.db', table = 'orders' }} }}\n{more}"
    );
    fs::write(shell.path(&format!("{name}.toml")), file).unwrap();
}

async fn run(shell: &Shell, name: &str) {
    succeeds(
        shell,
        &format!("jetsink run -c {name}.toml --until-end --dlq-init"),
    )
    .await;
}

fn sequences(shell: &Shell, name: &str) -> Vec<u64> {
    let sql = "SELECT stream_sequence FROM orders ORDER BY 1";
    let stored = select::<i64>(shell, &format!("{name}.db"), sql).into_iter();
    stored.map(i64::unsigned_abs).collect()
}

async fn exported(shell: &Shell, flags: &str) -> Vec<u64> {
    let ran = succeeds(shell, &format!("jetsink export --stream ORDERS {flags}")).await;
    let text = ran.text();
    let records = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let sequences = records.map(|record| record["stream_sequence"].as_u64().unwrap());
    sequences.collect()
}

/// The pipeline `a` has rejected message 1, and stored message 2 and the copy 3 from this redrive.
async fn after_redrive(flags: &str) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let stream =
        json!({ "name": "ORDERS", "subjects": ["orders.>"], "duplicate_window": 100_000_000 });
    shell.client.update_stream(&stream).await;
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Msg-Id", "order-1");
    headers.insert("Tenant", "north");
    let large = json!({ "id": 1, "note": "x".repeat(LARGE) }).to_string();
    shell
        .client
        .publish_with("orders.new", headers, large)
        .await;
    shell.client.publish("orders.new", r#"{"id":2}"#).await;
    write_table(
        &shell,
        "a",
        "size_policy = { enabled = true, max_payload_bytes = 200 }",
    );
    run(&shell, "a").await;
    write_table(&shell, "a", "");
    fs::write(shell.path("new.json"), r#"{"id":1}"#).unwrap();
    let redrive = format!("jetsink dlq redrive -c a.toml --yes {flags}");
    eventually("the end of the duplicate window", async || {
        let ran = shell.run(&redrive).await;
        if ran.err.contains("(duplicate window)") {
            return Err(ran.err);
        }
        ran.assert_success();
        Ok(())
    })
    .await;
    run(&shell, "a").await;
    assert_eq!(sequences(&shell, "a"), [2, 3]);
    shell
}

async fn loaded(shell: &Shell) -> Vec<u64> {
    fs::rename(shell.path("a.db"), shell.path("old.db")).unwrap();
    succeeds(shell, "jetsink run -c a.toml --load-again").await;
    sequences(shell, "a")
}

#[tokio::test]
async fn a_later_reader_skips_an_equal_copy_and_a_load_takes_the_last_version() {
    let rows: [(_, &[u64], &[u64]); 5] = [
        ("", &[1, 2], &[2, 3]),
        ("--keep-message-id", &[1, 2], &[2, 3]),
        ("1 --payload new.json", &[1, 2, 3], &[2, 3]),
        ("--to orders.again", &[1, 2, 3], &[1, 2, 3]),
        ("--without-headers", &[1, 2, 3], &[1, 2, 3]),
    ];
    concurrently(rows.into_iter().map(async |(flags, later, load)| {
        let shell = after_redrive(flags).await;
        write_table(&shell, "b", "");
        run(&shell, "b").await;
        assert_eq!(sequences(&shell, "b"), later, "{flags}");
        succeeds(&shell, "jetsink audit -c b.toml").await;
        assert_eq!(exported(&shell, "").await, later, "{flags}");
        assert_eq!(loaded(&shell).await, load, "{flags}");
    }))
    .await;
}

#[tokio::test]
async fn a_reader_without_the_original_stores_the_copy() {
    let shell = after_redrive("").await;
    succeeds(
        &shell,
        "jetsink run --stream ORDERS --to sqlite:b.db --from-sequence 2 --until-end",
    )
    .await;
    assert_eq!(sequences(&shell, "b"), [2, 3]);
    assert_eq!(exported(&shell, "--sequence 2..").await, [2, 3]);

    shell.client.delete_many("ORDERS", &[1]).await;
    write_table(&shell, "c", "");
    run(&shell, "c").await;
    assert_eq!(sequences(&shell, "c"), [2, 3]);
    assert_eq!(exported(&shell, "").await, [2, 3]);
}

#[tokio::test]
async fn an_audit_misses_the_original_of_a_skipped_copy_and_never_the_copy() {
    let shell = after_redrive("").await;
    // The helpers change only this file.
    fs::rename(shell.path("a.db"), shell.path("old.db")).unwrap();
    let file = fs::read_to_string(shell.path("a.toml")).unwrap();
    fs::write(
        shell.path("b.toml"),
        file.replace("durable = 'a'", "durable = 'b'"),
    )
    .unwrap();
    run(&shell, "b").await;
    execute(&shell, "DELETE FROM orders WHERE stream_sequence = 1");
    assert_eq!(shell.run("jetsink audit -c b.toml").await.code, Some(1));
    succeeds(&shell, "jetsink audit -c b.toml --repair 1..3 --yes").await;
    assert_eq!(sequences(&shell, "a"), [1, 2]);

    shell.client.delete_many("ORDERS", &[1]).await;
    succeeds(
        &shell,
        "jetsink audit -c b.toml && jetsink audit -c b.toml --repair 3 --yes",
    )
    .await;
    assert_eq!(sequences(&shell, "a"), [1, 2]);
}

#[tokio::test]
async fn forwarded_headers_make_no_copy() {
    concurrently(["shipment-1", "jetsink.redrive.forged"].map(async |id| {
        let shell = after_redrive("").await;
        let copy = shell.client.message("ORDERS", 3).await.unwrap();
        let mut headers = HeaderMap::new();
        for (name, value) in copy
            .headers
            .lines()
            .filter_map(|line| line.split_once(": "))
        {
            headers.insert(name, value);
        }
        headers.insert("Nats-Msg-Id", id);
        headers.insert("Jetsink-Edited", "true");
        let shipped = r#"{"id":1,"shipped":true}"#;
        shell
            .client
            .publish_with("orders.new", headers, shipped)
            .await;
        write_table(&shell, "b", "");
        run(&shell, "b").await;
        assert_eq!(sequences(&shell, "b"), [1, 2, 4], "{id}");
        assert_eq!(exported(&shell, "").await, [1, 2, 4], "{id}");
        assert_eq!(loaded(&shell).await, [2, 3, 4], "{id}");
    }))
    .await;
}

#[tokio::test]
async fn a_lost_header_keeps_a_letter_only_if_the_destination_would_get_it() {
    let kept = "JETSINK_SINK__SQLITE__KEEP_HEADERS=Authorization";
    let read = r#"JETSINK_TRANSFORM__WHERE='headers["Authorization"] != ""' JETSINK_TRANSFORM__ALLOW_SKIP_LOSS=true"#;
    let shell = Shell::new(ServerKind::New).await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let queue = json!({ "name": "ORDERS", "subjects": ["orders.>"], "retention": "workqueue" });
    shell.client.create_stream(&queue).await;
    let mut headers = HeaderMap::new();
    headers.insert("Authorization", "Bearer made-up");
    headers.insert("Tenant", "north");
    shell
        .client
        .publish_with("orders.new", headers, "x".repeat(LARGE))
        .await;
    write_table(
        &shell,
        "a",
        "size_policy = { enabled = true, max_payload_bytes = 200 }",
    );
    run(&shell, "a").await;
    write_table(&shell, "a", "");

    let redrive = "jetsink dlq redrive -c a.toml --through-pipeline --yes";
    for variables in [kept, read] {
        assert_ended(
            &shell.run(&format!("{variables} {redrive}")).await,
            1,
            "Authorization",
        );
    }
    succeeds(&shell, redrive).await;
    let stored: Vec<String> = select(&shell, "a.db", "SELECT headers FROM orders");
    assert_eq!(stored, [r#"{"Tenant":"north"}"#]);
}

#[tokio::test]
async fn a_load_keeps_the_original_where_a_table_has_it_or_the_last_write_wins() {
    let shell = after_redrive("").await;
    write_table(&shell, "b", "");
    run(&shell, "b").await;
    for _ in 0..2 {
        succeeds(&shell, "jetsink run -c b.toml --load-again").await;
        assert_eq!(sequences(&shell, "b"), [1, 2]);
    }

    let endpoint = Endpoint::start();
    let line = format!(
        "jetsink run --stream ORDERS --to {}/order --set sink.http.method=PUT --load-again --set consumer.accept=load_repeats:3",
        endpoint.url()
    );
    succeeds(&shell, &line).await;
    assert_eq!(received(&endpoint, "/order"), [1, 2]);
    assert_eq!(endpoint.accepted().last().unwrap().body, r#"{"id":2}"#);
}

#[tokio::test]
async fn a_restore_into_a_sink_takes_a_redriven_message_once_and_never_after_a_newer_value() {
    let shell = after_redrive("").await;
    // The first archive has the original and its copy, and the second only the copy.
    let archives = "jetsink export --stream ORDERS --sequence 2.. > copy.ndjson && \
        jetsink export --stream ORDERS --sequence 1..1 | cat - copy.ndjson > both.ndjson";
    succeeds(&shell, archives).await;
    let restore = |archive: &str, file: &str| {
        format!("jetsink restore --from {archive}.ndjson -c {file}.toml --through-pipeline --yes")
    };
    write_table(&shell, "b", "");
    for archive in ["both", "copy"] {
        succeeds(&shell, &restore(archive, "b")).await;
        assert_eq!(sequences(&shell, "b"), [1, 2], "{archive}");
    }

    let endpoint = Endpoint::start();
    let init = format!(
        "jetsink init --stream ORDERS --to {}/order --set sink.http.method=PUT -o put.toml",
        endpoint.url()
    );
    succeeds(&shell, &init).await;
    let ran = shell
        .run(&format!("{} --sequence 1..", restore("copy", "put")))
        .await;
    assert_ended(&ran, 1, "message 3 is a redriven copy");
    succeeds(
        &shell,
        &format!("{} --sequence 1..", restore("both", "put")),
    )
    .await;
    assert_eq!(received(&endpoint, "/order"), [1, 2]);
}

#[tokio::test]
async fn a_restore_into_a_stream_continues_at_a_copy_without_a_flag() {
    let mut shell = after_redrive("").await;
    succeeds(
        &shell,
        "jetsink export --stream ORDERS --sequence 2.. > a.ndjson",
    )
    .await;
    shell.lose_cluster().await;
    let restore = "jetsink restore --from a.ndjson --to ORDERS --yes";
    succeeds(&shell, &format!("{restore} --sequence 2..2 && {restore}")).await;
    assert_eq!(shell.client.messages("ORDERS").await.len(), 2);
}
