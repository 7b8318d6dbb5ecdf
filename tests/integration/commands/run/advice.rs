//! Doing what jetsink prints harms no data.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{Shell, assert_ended};
use regex::Regex;
use serde_json::{Value, json};

/// `init` keeps the password out of the file, and says which variable to set.
async fn with_database() -> (Shell, Postgres) {
    let mut shell = Shell::new(ServerKind::New).await;
    shell.variables.push(("PGPASSWORD", Postgres::PASSWORD));
    (shell, Postgres::start().await)
}

async fn publish(shell: &Shell, order: Value) {
    shell.client.publish("orders.new", order.to_string()).await;
}

/// Runs the statements and adds the lines that `check --connect` prints, until it prints none.
async fn follow_check(shell: &Shell, database: &Postgres) {
    let statement = Regex::new("ALTER TABLE [^;]+;").unwrap();
    let line = Regex::new(r"add: (\w+ = \{.*\})").unwrap();
    for _ in 0..5 {
        let report = shell.run("jetsink check --connect").await.text();
        let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut file = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
        if let Some(found) = line.captures(&report) {
            file.push_str(&format!("{}\n", &found[1]));
            fs::write(shell.path("jetsink.toml"), file).unwrap();
        } else if !statement.is_match(&report) {
            return;
        }
        for found in statement.find_iter(&report) {
            database.sql(found.as_str()).await;
        }
    }
    panic!("the advice does not end");
}

#[tokio::test]
async fn the_way_from_one_line_to_typed_columns_loses_no_field() {
    let (shell, database) = with_database().await;
    let flags = format!("--stream ORDERS --to '{}'", database.url());
    let run = "jetsink run --until-end";
    publish(&shell, json!({ "id": 1, "price": 19.99 })).await;
    shell.run(&format!("{run} {flags}")).await.assert_success();
    shell
        .run(&format!(
            "jetsink init {flags} && jetsink dlq init && jetsink columns >> jetsink.toml"
        ))
        .await
        .assert_success();
    let file = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    let narrow = file.replace("\"decimal\"", "\"decimal(10,2)\"");
    fs::write(shell.path("jetsink.toml"), narrow).unwrap();
    follow_check(&shell, &database).await;
    publish(&shell, json!({ "id": 2, "price": 5.25, "note": "gift" })).await;
    shell.run(run).await.assert_success();

    let file = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    let wider = Regex::new(r"decimal\(\d+, ?2\)")
        .unwrap()
        .replace(&file, "decimal(30,4)");
    assert_ne!(wider, file);
    fs::write(shell.path("jetsink.toml"), &*wider).unwrap();
    follow_check(&shell, &database).await;
    publish(&shell, json!({ "id": 3, "price": 0.0049, "note": "late" })).await;
    shell.run(run).await.assert_success();

    let query = "SELECT concat_ws(' ', subject, payload ->> 'price', payload ->> 'note', price) FROM orders ORDER BY stream_sequence";
    let expected = [
        "orders.new 19.99",
        "orders.new 5.25 gift 5.2500",
        "orders.new 0.0049 late 0.0049",
    ];
    assert_eq!(database.sql(query).await, expected);

    fs::write(
        shell.path("jetsink.toml"),
        wider.replace("payload = \"payload\"\n", ""),
    )
    .unwrap();
    let check = shell.run("jetsink check --connect").await;
    assert_eq!(check.code, Some(2));
    assert!(check.text().contains("\"payload\""), "{}", check.text());
    publish(&shell, json!({ "id": 4, "price": 1, "coupon": "A" })).await;
    let check = shell.run("jetsink check --connect").await.text();
    assert!(check.contains("payload.coupon"), "{check}");
}

#[tokio::test]
async fn the_sample_is_converted_to_the_types_of_the_table() {
    let (shell, database) = with_database().await;
    database.sql("CREATE TABLE orders (placed timestamptz, stream text, stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp))").await;
    publish(&shell, json!({ "at": 1_797_760_800_000_u64 })).await;
    let init = format!(
        "jetsink init --stream ORDERS --to '{}' && echo 'columns.placed = \"payload.at\"' >> jetsink.toml",
        database.url()
    );
    shell.run(&init).await.assert_success();
    let report = shell
        .run("jetsink dlq init; jetsink check --connect")
        .await
        .text();
    assert!(report.contains("sink_refused"), "{report}");
}

#[tokio::test]
async fn the_source_stream_is_not_taken_for_an_empty_dead_letter_stream() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    for command in ["stats", "ls"] {
        let ran = shell
            .run(&format!("jetsink dlq {command} --stream ORDERS"))
            .await;
        assert_ended(&ran, 1, "no dead letter");
        assert!(!ran.err.contains("rmm"), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_key_that_is_added_or_removed_needs_a_new_table() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    let key = "--set sink.sqlite.key=id";
    for (table, before, after, advice) in [
        ("history", "", key, "made without key"),
        ("latest", key, "", "made with key"),
    ] {
        let run = format!(
            "exec jetsink run --stream ORDERS --to sqlite:o.db --table {table} --until-end \
             --set 'sink.sqlite.columns={{id={{from=\"payload.order\",type=\"integer\"}}}}'"
        );
        shell.run(&format!("{run} {before}")).await.assert_success();
        shell.start(&format!("{run} {after}")).logs(advice).await;
    }
}

#[tokio::test]
async fn a_bucket_is_not_told_to_drop_its_history_limit() {
    let shell = Shell::new(ServerKind::New).await;
    let ran = shell
        .run("nats kv add stock && jetsink run --stream KV_stock --to archive --until-end")
        .await;
    assert_ended(&ran, 0, "give the bucket a longer history");
    assert!(!ran.err.contains("remove max_msgs"), "{}", ran.err);
}

#[tokio::test]
async fn each_cause_gets_one_warning() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let run = "jetsink run --stream ORDERS --to archive --until-end --dlq-init --set consumer.max_deliver=3 \
        --set 'transform.rules=[{keep=\"!has(payload.battery)\"}]'";
    let log = shell.run(run).await.assert_success().err;
    for cause in ["max_deliver", "payload.battery matched none"] {
        let warnings = log
            .lines()
            .filter(|line| line.to_lowercase().contains("warn") && line.contains(cause));
        assert_eq!(warnings.count(), 1, "{log}");
    }
}
