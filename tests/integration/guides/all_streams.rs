//! `jetsink init --stream '*'`, and its recipe in docs/guides/all-at-once.md.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::{Value, json};

use super::blocks;
use super::examples::guide;
use super::table_recipes::database::Database;

/// Creates a stream with one message.
async fn add_stream(shell: &Shell, name: &str, retention: &str) {
    let stream = json!({ "name": name, "subjects": [name], "retention": retention });
    shell.client.create_stream(&stream).await;
    shell.client.publish(name, "{}").await;
}

async fn output_of(shell: &Shell, commands: &str) -> String {
    let script = format!("set -e\n{commands}");
    shell
        .run_recipe(&script, &guide("all-at-once"))
        .await
        .text()
}

#[tokio::test]
async fn the_recipe_archives_an_account_and_restores_it_into_an_empty_server() {
    let mut shell = Shell::new(ServerKind::New).await;
    let recipe = guide("all-at-once#Archive every stream");
    let steps = blocks(&recipe, "sh");
    shell.publish("orders.new", 3).await;
    add_stream(&shell, "JOBS", "workqueue").await;
    let buckets = "nats kv add stock; nats kv put stock a 17
        nats object add files; seq 5000 > numbers; nats object put files numbers";
    output_of(&shell, buckets).await;

    let ran = shell
        .run_recipe(&format!("set -e\n{}", steps[0]), &recipe)
        .await;
    assert_ended(&ran, 0, "Left out JOBS: it is a work queue");
    add_stream(&shell, "Later-1", "limits").await;
    let ran = shell
        .run_recipe(&format!("set -e\n{}", steps[0]), &recipe)
        .await;
    assert_ended(&ran, 0, "Wrote 1 pipeline into pipelines; 3 streams had");
    assert_ended(&ran, 0, "Left out advisories-pipelines");
    let jobs = shell.client.stream_info("JOBS").await;
    assert_eq!(jobs["state"]["messages"], 1);
    assert_eq!(jobs["state"]["consumer_count"], 0);
    output_of(&shell, steps[1]).await;

    shell.lose_cluster().await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    output_of(&shell, &steps[2..4].join("\n")).await;
    assert_eq!(output_of(&shell, "nats kv get stock a --raw").await, "17");
    output_of(
        &shell,
        "nats object get files numbers -O restored; cmp numbers restored",
    )
    .await;
    assert_eq!(shell.client.messages("ORDERS").await.len(), 3);
    assert_eq!(shell.client.messages("Later-1").await[0].json(), json!({}));
}

#[tokio::test]
async fn the_way_back_restores_streams_that_take_no_plain_publish() {
    let mut shell = Shell::new(ServerKind::New).await;
    let recipe = guide("all-at-once#Archive every stream");
    let steps = blocks(&recipe, "sh");
    add_stream(&shell, "JOBS", "workqueue").await;
    add_stream(&shell, "SEALED", "limits").await;
    let transform = json!({ "src": "*", "dest": "orders.{{wildcard(1)}}" });
    for stream in [
        json!({ "name": "MAPPED", "subject_transform": transform }),
        json!({ "name": "SILENT", "no_ack": true }),
        json!({ "name": "HISTORY", "sources": [{ "name": "JOBS" }, { "name": "ORDERS" }] }),
    ] {
        shell.client.create_stream(&stream).await;
    }
    shell.client.has_stored("HISTORY", 1).await;
    shell.publish("orders.old", 1).await;
    shell.publish("MAPPED", 1).await;
    output_of(
        &shell,
        "nats pub SILENT {}; nats stream seal SEALED --force",
    )
    .await;
    shell.client.has_stored("SILENT", 1).await;
    shell.client.has_stored("HISTORY", 2).await;
    output_of(&shell, &steps[..2].join("\n")).await;
    let settings =
        "for name in SEALED MAPPED SILENT; do nats stream info $name --json | jq .config; done";
    let before = output_of(&shell, settings).await;

    shell.lose_cluster().await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    output_of(&shell, &steps[2..4].join("\n")).await;
    assert_eq!(output_of(&shell, settings).await, before);
    shell.publish("orders.new", 1).await;
    shell.client.has_stored("HISTORY", 3).await;
    for (stream, expected) in [
        ("SEALED", "SEALED"),
        ("SILENT", "SILENT"),
        ("MAPPED", "orders.MAPPED"),
        ("HISTORY", "JOBS orders.old orders.new"),
    ] {
        let messages = shell.client.messages(stream).await;
        let subjects: Vec<_> = messages
            .into_iter()
            .map(|message| message.subject)
            .collect();
        assert_eq!(subjects.join(" "), expected);
    }
}

#[tokio::test]
async fn a_second_run_counts_renamed_files_and_keeps_similar_names_apart() {
    let shell = Shell::new(ServerKind::New).await;
    let database = Database::sqlite();
    add_stream(&shell, "a_b", "limits").await;
    add_stream(&shell, "Select", "limits").await;
    let init = format!("jetsink init --stream '*' --to {}", database.address());
    assert_ended(
        &shell.run(&init).await,
        0,
        "3 connections to NATS, and 3 to the database",
    );
    let rename =
        "cd pipelines; mv ORDERS.toml old.toml.off; mv a_b.toml A-B.toml; cksum * > ../sums";
    output_of(&shell, rename).await;

    add_stream(&shell, "A-B", "limits").await;
    assert_ended(&shell.run(&init).await, 0, "Wrote 1 pipeline");
    output_of(
        &shell,
        "cd pipelines; cksum * | grep -v A-B_2.toml | cmp - ../sums",
    )
    .await;
    output_of(&shell, "jetsink run -c pipelines --dlq-init --until-end").await;
    for (table, stream) in [("a_b", "a_b"), ("a_b_2", "A-B"), ("select", "Select")] {
        assert_eq!(
            database
                .sql(&format!("SELECT stream FROM \"{table}\""))
                .await,
            [stream]
        );
    }
}

#[tokio::test]
async fn streams_share_a_table_only_without_key_and_ledger() {
    let shell = Shell::new(ServerKind::New).await;
    let database = Database::sqlite();
    shell.publish("orders.new", 1).await;
    add_stream(&shell, "USERS", "limits").await;
    let init = "jetsink init --stream '*' --to";
    let shared = format!("{} --table events", database.address());
    for flags in [
        "-".to_owned(),
        "archive --set sink.file.directory=one".to_owned(),
        format!("{shared} --set sink.sqlite.key=subject"),
        format!("{shared} --set sink.sqlite.ledger=applied"),
    ] {
        assert_ended(
            &shell.run(&format!("{init} {flags}")).await,
            2,
            "cannot share",
        );
        assert!(!shell.path("pipelines").exists());
    }
    output_of(
        &shell,
        &format!("{init} sqlite:own.db --set sink.sqlite.key=subject -o keyed"),
    )
    .await;
    output_of(
        &shell,
        &format!("{init} {shared}; jetsink run -c pipelines --dlq-init --until-end"),
    )
    .await;
    assert_eq!(
        database.sql("SELECT stream FROM events ORDER BY 1").await,
        ["ORDERS", "USERS"]
    );
}

#[tokio::test]
async fn a_filter_leaves_interest_streams_out_and_no_stream_takes_the_shared_file() {
    let shell = Shell::new(ServerKind::New).await;
    for stream in [
        json!({ "name": "LIVE", "retention": "interest" }),
        json!({ "name": "shared-by-pipelines" }),
    ] {
        shell.client.create_stream(&stream).await;
    }
    shell.publish("shared-by-pipelines", 2).await;
    let flags = "--stream '*' --to archive --where 'stream_sequence == 1'";
    assert_ended(
        &shell.run(&format!("jetsink run {flags}")).await,
        2,
        "jetsink init --stream '*'",
    );
    let init = format!("jetsink init {flags}");
    assert_ended(&shell.run(&init).await, 0, "Left out LIVE");
    let allowed = format!("{init} --set transform.allow_skip_loss=true");
    assert_ended(&shell.run(&allowed).await, 0, "Wrote 1 pipeline");
    let ran = shell
        .run("jetsink run -c pipelines --dlq-init --until-end")
        .await;
    assert_ended(&ran, 0, "Backfill complete: 1 stored, 1 skipped");
}
