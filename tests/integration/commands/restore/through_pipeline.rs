//! `--through-pipeline`: a table is rebuilt from an archive.

use async_nats::HeaderMap;
use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use rusqlite::Connection;
use serde_json::{Value, json};

use super::{RESTORE, create_target, record, write_archive, write_config};
use crate::commands::run::changes::support::{accepting_by_variable, refused};

const REBUILD: &str = "jetsink restore --from archive -c table.toml --through-pipeline --yes";
const TABLE: &str = "[sink]\ntype = 'sqlite'\n[sink.sqlite]\npath = 'shop.db'\ntable = 'stock'\n\
    columns.id = { from = 'payload.id', type = 'integer' }\n\
    columns.n = { from = 'payload.n', type = 'integer' }\n";
const DOUBLES: &str = "[[transform.rules]]\nset = { 'payload.n' = 'payload.n * 2' }\n";
const OTHERS_PLAIN: &str = "[[encryption.rules]]\nenabled = false\n";

/// Stream sequence, `id` and `n` of each row.
fn rows(shell: &Shell) -> Vec<(i64, i64, i64)> {
    let database = Connection::open(shell.path("shop.db")).unwrap();
    let sql = "SELECT stream_sequence, id, n FROM stock ORDER BY id, n";
    let mut query = database.prepare(sql).unwrap();
    let rows = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
    rows.unwrap().map(Result::unwrap).collect()
}

fn stock(id: i64, n: i64) -> Value {
    json!({ "id": id, "n": n })
}

#[tokio::test]
async fn no_record_is_transformed_twice_and_a_rejection_makes_no_dead_letter() {
    let shell = Shell::new(ServerKind::New).await;
    let letters = json!({ "name": "DLQ", "subjects": ["dlq.>"] });
    shell.client.create_stream(&letters).await;
    let config = format!("dead_letter.subject = 'dlq.orders'\n{TABLE}{DOUBLES}");
    write_config(&shell, "table", &config);
    let mut transformed = record(2, 1, &stock(2, 10));
    transformed["transformed"] = true.into();
    let unfit = record(3, 1, &json!({ "id": "three", "n": 1 }));
    write_archive(
        &shell,
        "a.ndjson",
        [record(1, 1, &stock(1, 10)), transformed, unfit],
    );
    for _ in 0..2 {
        assert_ended(&shell.run(REBUILD).await, 1, "message 3 was rejected");
        assert_eq!(rows(&shell), [(1, 1, 20), (2, 2, 10)]);
    }
    assert_eq!(
        shell.client.stream_info("DLQ").await["state"]["last_seq"],
        0
    );

    for id in [3, 4] {
        shell
            .client
            .publish("orders.new", stock(id, 10).to_string())
            .await;
    }
    let export = "jetsink export --stream ORDERS -o orders.parquet";
    shell.run(export).await.assert_success();
    let rebuild = REBUILD.replace("archive", "orders.parquet");
    assert_ended(&shell.run(&rebuild).await, 1, "add --transformed");
    for flags in [
        "--sequence 1 --transformed yes",
        "--sequence 2 --transformed no",
    ] {
        shell
            .run(&format!("{rebuild} {flags}"))
            .await
            .assert_success();
    }
    assert_eq!(rows(&shell)[2..], [(1, 3, 10), (2, 4, 20)]);
}

#[tokio::test]
async fn the_rate_counts_messages_and_not_batches() {
    let shell = Shell::new(ServerKind::New).await;
    write_config(&shell, "table", TABLE);
    write_archive(
        &shell,
        "a.ndjson",
        (1..=401).map(|sequence| record(sequence, 1, &stock(1, 1))),
    );
    let began = tokio::time::Instant::now();
    shell
        .run(&format!("{REBUILD} --rate 200"))
        .await
        .assert_success();
    assert!(began.elapsed().as_secs() >= 2);
    assert_eq!(rows(&shell).len(), 401);
}

/// Restores these ranges of a stream that is gone into a table with a key and these further
/// columns. A stream that was created again is then refused with this text.
async fn keeps_the_newest_message_of_each_key(columns: &str, ranges: [&str; 3], refusal: &str) {
    let shell = Shell::new(ServerKind::New).await;
    write_config(&shell, "table", &format!("{TABLE}key = ['id']\n{columns}"));
    let history = [
        stock(1, 1),
        stock(2, 1),
        stock(1, 2),
        stock(2, 2),
        stock(1, 3),
    ];
    let records = (1..=5_u8).zip(&history);
    let records = records.map(|(day, body)| record(day.into(), day, body));
    write_archive(&shell, "a.ndjson", records);
    for range in ranges {
        let ran = shell.run(&format!("{REBUILD} --sequence {range}")).await;
        assert_ended(&ran, 0, "rows for expired keys");
    }
    assert_eq!(rows(&shell), [(5, 1, 3), (4, 2, 2)]);

    write_archive(&shell, "a.ndjson", [record(1, 20, &stock(1, 7))]);
    assert_ended(&shell.run(REBUILD).await, 1, refusal);

    shell
        .client
        .publish("orders.new", stock(1, 9).to_string())
        .await;
    shell
        .run("jetsink run -c table.toml --until-end")
        .await
        .assert_success();
    assert_eq!(rows(&shell), [(1, 1, 9), (4, 2, 2)]);
    write_archive(&shell, "a.ndjson", [record(6, 6, &stock(1, 4))]);
    assert_ended(&shell.run(REBUILD).await, 1, "another history");
}

#[tokio::test]
async fn a_table_with_a_key_and_times_takes_the_parts_of_a_history_in_any_order() {
    let columns = "columns.at = 'timestamp'";
    keeps_the_newest_message_of_each_key(columns, ["3..4", "..2", "5"], "another history").await;
}

#[tokio::test]
async fn a_table_with_a_key_and_without_times_takes_selections_that_include_its_beginning() {
    keeps_the_newest_message_of_each_key("", ["3..4", "..3", "3.."], "cannot verify").await;
}

#[tokio::test]
async fn a_table_with_a_key_is_completed_after_the_stream_has_forgotten() {
    let shell = Shell::new(ServerKind::New).await;
    for body in [stock(1, 1), stock(2, 1)] {
        shell.client.publish("orders.new", body.to_string()).await;
    }
    let archive = "jetsink run --stream ORDERS --to archive --until-end";
    shell.run(archive).await.assert_success();
    shell.client.api("STREAM.PURGE.ORDERS", &Value::Null).await;
    shell
        .client
        .publish("orders.new", stock(1, 2).to_string())
        .await;
    write_config(&shell, "table", &format!("{TABLE}key = ['id']\n"));
    shell
        .run("jetsink run -c table.toml --until-end")
        .await
        .assert_success();
    shell.run(REBUILD).await.assert_success();
    assert_eq!(rows(&shell), [(3, 1, 2), (2, 2, 1)]);
}

#[tokio::test]
async fn a_transformed_record_passes_a_pipeline_with_masks_or_filters_only_with_an_entry() {
    for (step, skipped) in [
        ("mask = ['payload.email']", "payload.email"),
        ("keep = 'payload.n > 100'", "filter"),
    ] {
        let shell = Shell::new(ServerKind::New).await;
        let config = format!("{TABLE}[[transform.rules]]\n{step}\n");
        write_config(&shell, "table", &config);
        let mut transformed = record(1, 1, &stock(1, 10));
        transformed["transformed"] = true.into();
        write_archive(&shell, "a.ndjson", [transformed]);
        let listed = refused(&shell, REBUILD, "mask_skipped").await;
        let accepted = accepting_by_variable(REBUILD, &listed);
        assert!(accepted.contains(skipped), "{accepted}");
        shell.run(&accepted).await.assert_success();
        assert_eq!(rows(&shell), [(1, 1, 10)]);
    }
}

#[tokio::test]
async fn a_second_encryption_is_warned_of_and_can_be_avoided() {
    let shell = Shell::new(ServerKind::New).await;
    let keygen = "jetsink keygen --algorithm x25519 --key-id a --output a.key --public a.pub";
    shell.run(keygen).await.assert_success();
    for subject in ["orders.plain", "orders.secret"] {
        shell.client.publish(subject, "\"hello\"").await;
    }
    for (name, subject) in [
        ("archive", "orders.secret"),
        ("same", "orders.secret"),
        ("other", "orders.plain"),
    ] {
        let config = format!(
            "sink.file.directory = '{name}'\n[[encryption.rules]]\nsubject = '{subject}'\n\
             recipients = [{{ key_id = 'a', public_key_file = 'a.pub' }}]\n{OTHERS_PLAIN}"
        );
        write_config(&shell, name, &config);
    }
    let archive = "jetsink run -c archive.toml --until-end";
    shell.run(archive).await.assert_success();

    let restore = "jetsink restore --from archive --through-pipeline --yes";
    let twice = format!("{restore} -c same.toml --keep-encrypted");
    let warning = "message 2 is already encrypted";
    assert_ended(&shell.run(&twice).await, 0, warning);
    std::fs::remove_dir_all(shell.path("same")).unwrap();

    for (name, flags) in [("same", "--key-file a.key"), ("other", "--keep-encrypted")] {
        let line = format!("{restore} -c {name}.toml {flags}");
        shell.run(&line).await.assert_success();
        let decrypt = format!("jetsink decrypt --key a.key {name}/*.ndjson");
        let records = shell.run(&decrypt).await.assert_success().text();
        let plain = records.matches(r#""payload":"hello""#);
        assert_eq!(plain.count(), 2, "{records}");
    }
}

#[tokio::test]
async fn encrypted_bodies_are_opened_and_need_no_signature() {
    let shell = Shell::new(ServerKind::New).await;
    for keygen in [
        "--algorithm x25519 --key-id a --output a.key --public a.pub",
        "--algorithm x25519 --key-id a --output wrong.key --public wrong.pub",
        "--algorithm ed25519 --key-id s --output s.key --public s.pub",
    ] {
        shell
            .run(&format!("jetsink keygen {keygen}"))
            .await
            .assert_success();
    }
    let body = "{\n\"id\": 1, \"n\": 1}";
    for subject in ["orders.secret", "orders.plain"] {
        shell
            .client
            .publish_with(subject, HeaderMap::new(), body)
            .await;
    }
    let encrypts = "sink.file.directory = 'archive'\n[[encryption.rules]]\n\
        subject = 'orders.secret'\nrecipients = [{ key_id = 'a', public_key_file = 'a.pub' }]\n";
    write_config(&shell, "archive", &format!("{encrypts}{OTHERS_PLAIN}"));
    shell
        .run("jetsink run -c archive.toml --until-end")
        .await
        .assert_success();

    create_target(&shell, json!({})).await;
    let restore = format!("{RESTORE} --yes");
    assert_ended(&shell.run(&restore).await, 65, "add --key-file");
    let wrong = shell.run(&format!("{restore} --key-file wrong.key")).await;
    assert_ended(&wrong, 65, "no given key opens");
    let opened = shell.run(&format!("{restore} --key-file a.key")).await;
    assert_ended(&opened, 0, "encrypted records have no signatures");
    assert_eq!(
        shell.client.messages("COPY").await[0].payload,
        body.as_bytes()
    );

    let signed = "[message_authenticity]\nenabled = true\n[[message_authenticity.rules]]\n\
        subject = 'orders.>'\nalgorithm = 'ed25519'\nkey_id = 's'\nkey_file = 's.pub'\n";
    write_config(&shell, "table", &format!("{TABLE}{signed}"));
    let rebuild = REBUILD.replace("archive", "archive.toml");
    let ran = shell.run(&format!("{rebuild} --key-file a.key")).await;
    assert_ended(&ran, 1, "message 2 was rejected");
    assert_eq!(rows(&shell), [(1, 1, 1)]);
}
