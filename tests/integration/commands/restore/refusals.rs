//! What a restore says or refuses before it publishes anything.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::{RESTORE, create_target, record, restored_sequences, write_archive, write_config};

#[tokio::test]
async fn a_target_that_leads_back_to_the_source_is_refused() {
    let shell = Shell::new(ServerKind::New).await;
    let client = &shell.client;
    shell.publish("orders.new", 2).await;
    let export = "jetsink export --stream ORDERS -o orders.parquet";
    shell.run(export).await.assert_success();
    for stream in [
        json!({ "name": "FAR", "subjects": ["far.>"] }),
        json!({ "name": "NEAR", "sources": [{ "name": "FAR" }] }),
        json!({ "name": "LOUD", "subjects": ["loud.>"], "republish": { "src": "loud.>", "dest": "orders.>" } }),
        json!({ "name": "FLEETING", "subjects": ["fleeting.>"], "retention": "interest" }),
        json!({ "name": "OTHER", "subjects": ["other.>"] }),
    ] {
        client.create_stream(&stream).await;
    }
    let fed =
        json!({ "name": "ORDERS", "subjects": ["orders.>"], "sources": [{ "name": "NEAR" }] });
    client.update_stream(&fed).await;
    let restore = "jetsink restore --from orders.parquet --yes --to";
    for (target, code, text) in [
        ("ORDERS", 1, "is the source of these messages"),
        ("FAR --to-subject far.a", 1, "feeds stream ORDERS"),
        ("LOUD --to-subject loud.a", 1, "feeds stream ORDERS"),
        ("FLEETING --to-subject fleeting.a", 1, "interest retention"),
        ("OTHER", 65, "does not capture subject orders.new"),
        ("ABSENT", 69, "stream ABSENT does not exist"),
    ] {
        assert_ended(&shell.run(&format!("{restore} {target}")).await, code, text);
    }
    for (stream, messages) in [("ORDERS", 2), ("FAR", 0), ("LOUD", 0), ("OTHER", 0)] {
        assert_eq!(
            client.stream_info(stream).await["state"]["last_seq"],
            messages
        );
    }

    client.api("STREAM.DELETE.ORDERS", &json!(null)).await;
    let again = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    client.create_stream(&again).await;
    shell
        .run(&format!("{restore} ORDERS"))
        .await
        .assert_success();
    assert_eq!(client.messages("ORDERS").await.len(), 2);
}

#[tokio::test]
async fn only_json_that_looks_flattened_may_have_changed() {
    let shell = Shell::new(ServerKind::New).await;
    create_target(&shell, json!({})).await;
    for payload in ["{\"a\": 1, \"b\": 2}", "{\n  \"a\": 1\n}"] {
        shell.client.publish("orders.new", payload).await;
    }
    shell
        .run("jetsink run --stream ORDERS --to archive --until-end")
        .await
        .assert_success();
    let exact = shell.run(RESTORE).await;
    assert_ended(&exact, 1, "2 messages of stream ORDERS");
    assert!(!exact.err.contains("may have changed"), "{}", exact.err);

    let as_before_0_5 = r#"sed -i 's/,"payload_spelling":"[^"]*"//' archive/*.ndjson"#;
    shell.run(as_before_0_5).await.assert_success();
    assert_ended(&shell.run(RESTORE).await, 1, "payloads may have changed");
}

#[tokio::test]
async fn the_preview_names_what_is_wrong_with_an_archive() {
    let shell = Shell::new(ServerKind::New).await;
    create_target(&shell, json!({})).await;
    for (name, filter) in [("billing", "copy.orders.>"), ("unrelated", "copy.jobs.>")] {
        let durable =
            json!({ "durable_name": name, "ack_policy": "explicit", "filter_subject": filter });
        shell.client.create_consumer("COPY", &durable).await;
    }
    let mut transformed = record(3, 1, &json!(3));
    transformed["transformed"] = true.into();
    let first = [2, 1, 2].map(|sequence| record(sequence, 1, &json!(sequence)));
    write_archive(&shell, "b.ndjson", first);
    write_archive(&shell, "a.jsonl", [transformed]);
    let unasked = shell.run(RESTORE).await;
    for text in [
        "3 messages of stream ORDERS",
        "1 duplicate record",
        "will see the messages: billing\n",
        "a transform has changed 1 message",
        "use --yes",
    ] {
        assert_ended(&unasked, 1, text);
    }

    write_archive(&shell, "c.ndjson", [record(1, 2, &json!("again"))]);
    let restore = format!("{RESTORE} --yes");
    assert_ended(&shell.run(&restore).await, 1, "mixes histories");
    let restore = format!("{restore} --until 2020-01-02");
    let too_large = record(4, 1, &json!("x".repeat(65_400)));
    write_archive(&shell, "d.ndjson", [too_large, json!({ "order": 1 })]);
    let flawed = shell.run(&restore).await;
    assert_ended(&flawed, 65, "message 4 cannot be restored");
    assert_ended(&flawed, 65, "d.ndjson has no record in line 2");
    assert!(restored_sequences(&shell).await.is_empty());
    let partial = shell.run(&format!("{restore} --partial")).await;
    assert_ended(&partial, 1, "the restore is partial");
    assert_eq!(restored_sequences(&shell).await, [1, 2, 3]);

    let misspelt = shell
        .run(&format!("{RESTORE} --stream ORDER --partial"))
        .await;
    assert_ended(&misspelt, 69, "it has messages of ORDERS");
    write_config(
        &shell,
        "table",
        "sink = { type = 'sqlite', sqlite = { path = 'a.db', table = 'a' } }",
    );
    let table = shell.run("jetsink restore -c table.toml --to COPY").await;
    assert_ended(&table, 78, "the sqlite sink keeps no archive");
    fs::write(shell.path("archive/00001-a.metadata.json"), "{}").unwrap();
    assert_ended(&shell.run(&restore).await, 78, "Iceberg");
}
