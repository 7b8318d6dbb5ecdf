//! The procedure of docs/guides/restore.md for a lost cluster, and the mistakes beside it.

use std::fs;
use std::ops::RangeInclusive;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, ServerKind};
use serde_json::{Value, json};

use super::{record, write_archive};

const ARCHIVE: &str = "jetsink run --stream ORDERS --to archive --until-end";
const TABLE: &str = "--stream ORDERS --to sqlite:shop.db --table orders";
const BUCKET_ARCHIVE: &str = "jetsink run --stream KV_stock --to stock --until-end";
const MIRROR: &str = "--stream KV_stock --to sqlite:shop.db --table stock";

async fn publish_orders(shell: &Shell, numbers: RangeInclusive<u64>) {
    let orders = numbers.map(|id| json!({ "id": id }).to_string().into_bytes());
    shell
        .client
        .publish_many("orders.new", orders.collect())
        .await;
}

async fn create_bucket(shell: &Shell) {
    let bucket = json!({ "name": "KV_stock", "subjects": ["$KV.stock.>"], "max_msgs_per_subject": 1, "discard": "new" });
    shell.client.create_stream(&bucket).await;
}

async fn put(shell: &Shell, key: &str, pieces: u64) {
    let value = json!({ "pieces": pieces }).to_string();
    shell
        .client
        .publish(&format!("$KV.stock.{key}"), value)
        .await;
}

/// Writes the file of the bucket's mirror for the present server, and runs it.
async fn run_mirror(shell: &Shell) -> CommandOutput {
    shell
        .run(&format!("rm -f jetsink.toml; jetsink init {MIRROR}"))
        .await
        .assert_success();
    let file = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    let columns = "key = ['article']\ncolumns.article = 'kv_key'\ncolumns.pieces = { from = 'payload.pieces', type = 'integer' }\n";
    fs::write(shell.path("jetsink.toml"), file + columns).unwrap();
    shell
        .run("jetsink dlq init && jetsink run --until-end")
        .await
        .assert_success()
}

fn numbers(shell: &Shell, query: &str) -> Vec<u64> {
    let database = rusqlite::Connection::open(shell.path("shop.db")).unwrap();
    let mut statement = database.prepare(query).unwrap();
    let rows = statement.query_map([], |row| row.get::<_, u32>(0)).unwrap();
    rows.map(|row| row.unwrap().into()).collect()
}

async fn archived(shell: &Shell, folder: &str, field: &str) -> Vec<u64> {
    let lines = shell
        .run(&format!("find {folder} -name '*.ndjson*' -exec cat {{}} +"))
        .await;
    let value = |line: &Value| line["payload"][field].as_u64().unwrap();
    let mut values: Vec<_> = lines.lines().iter().map(value).collect();
    values.sort_unstable();
    values
}

/// The flag with which a restore says that the archive's pipeline continues.
fn printed_start(advice: &str) -> String {
    let (_, rest) = advice.split_once("--from-sequence ").expect(advice);
    format!("--from-sequence {}", rest.split(',').next().unwrap())
}

#[tokio::test]
async fn after_the_procedure_each_destination_has_each_message_once() {
    let mut shell = Shell::new(ServerKind::New).await;
    create_bucket(&shell).await;
    publish_orders(&shell, 1..=20).await;
    shell
        .run(&format!("jetsink run {TABLE} --until-end"))
        .await
        .assert_success();
    publish_orders(&shell, 21..=25).await;
    shell.run(ARCHIVE).await.assert_success();
    put(&shell, "a", 1).await;
    put(&shell, "b", 2).await;
    run_mirror(&shell).await;
    put(&shell, "a", 3).await;
    shell.run(BUCKET_ARCHIVE).await.assert_success();

    shell.lose_cluster().await;
    create_bucket(&shell).await;
    let orders = shell
        .run("jetsink restore --from archive --to ORDERS --yes")
        .await
        .assert_success();
    let stock = shell
        .run("jetsink restore --from stock --to KV_stock --yes")
        .await
        .assert_success();
    assert!(stock.err.contains("expired"), "{}", stock.err);
    publish_orders(&shell, 26..=30).await;
    put(&shell, "c", 4).await;

    for unchanged in [ARCHIVE, &format!("jetsink run {TABLE} --until-end")] {
        let refused = shell.run(unchanged).await;
        assert_ended(&refused, 78, "restored messages");
        assert_ended(&refused, 78, "--through-pipeline");
    }
    let start = printed_start(&orders.err);
    shell
        .run(&format!("{ARCHIVE} {start}"))
        .await
        .assert_success();
    shell
        .run(&format!("rm jetsink.toml; jetsink init {TABLE} {start}"))
        .await
        .assert_success();
    let catch_up = "jetsink restore --from archive -c jetsink.toml --through-pipeline --yes";
    shell.run(catch_up).await.assert_success();
    shell
        .run("jetsink dlq init && jetsink run --until-end")
        .await
        .assert_success();
    shell
        .run(&format!("{BUCKET_ARCHIVE} {}", printed_start(&stock.err)))
        .await
        .assert_success();
    run_mirror(&shell).await;

    let all: Vec<_> = (1..=30).collect();
    assert_eq!(archived(&shell, "archive", "id").await, all);
    assert_eq!(
        numbers(&shell, "SELECT payload ->> 'id' FROM orders ORDER BY 1"),
        all
    );
    assert_eq!(archived(&shell, "stock", "pieces").await, [2, 3, 4]);
    assert_eq!(
        numbers(&shell, "SELECT pieces FROM stock ORDER BY article"),
        [3, 2, 4]
    );
}

#[tokio::test]
async fn no_start_is_advised_that_could_skip_other_messages() {
    let shell = Shell::new(ServerKind::New).await;
    write_archive(&shell, "a.ndjson", [record(1, 1, &json!({}))]);
    fs::write(shell.path("archive/tuesday.json"), "{}").unwrap();
    shell.publish("orders.new", 1).await;
    let ran = shell
        .run("jetsink restore --from archive --to ORDERS --overwrite --yes")
        .await;
    assert_ended(&ran, 0, "tuesday.json");
    assert!(!ran.err.contains("--from-sequence"), "{}", ran.err);
}

#[tokio::test]
async fn a_catch_up_does_not_write_the_original_of_a_stored_copy() {
    let shell = Shell::new(ServerKind::New).await;
    let mut copy = record(2, 1, &json!({ "id": 1 }));
    copy["headers"] = json!({
        "Nats-Msg-Id": "jetsink.redrive.ORDERS.1", "Jetsink-Original-Stream": "ORDERS",
        "Jetsink-Original-Stream-Sequence": "1", "Jetsink-Original-Timestamp": "2020-01-01T00:00:00.000000001Z",
    });
    write_archive(
        &shell,
        "a.ndjson",
        [
            record(1, 1, &json!({ "id": 1 })),
            copy,
            record(3, 1, &json!({ "id": 2 })),
        ],
    );
    shell
        .run(&format!("jetsink init {TABLE}"))
        .await
        .assert_success();
    let catch_up = "jetsink restore --from archive -c jetsink.toml --through-pipeline --yes";
    shell
        .run(&format!("{catch_up} --sequence 2..2"))
        .await
        .assert_success();
    assert_ended(&shell.run(catch_up).await, 1, "--sequence 3..");
    shell
        .run(&format!("{catch_up} --sequence 3.."))
        .await
        .assert_success();
    assert_eq!(
        numbers(&shell, "SELECT payload ->> 'id' FROM orders ORDER BY 1"),
        [1, 2]
    );
}

#[tokio::test]
async fn a_subject_transform_is_not_applied_twice() {
    let shell = Shell::new(ServerKind::New).await;
    write_archive(&shell, "a.ndjson", [record(1, 1, &json!({}))]);
    for (destination, flags) in [
        ("orders.eu.>", ""),
        ("orders.eu.>", "--to-subject 'orders.{subject}'"),
        (">", ""),
    ] {
        let transform = json!({ "src": "orders.>", "dest": destination });
        let stream =
            json!({ "name": "ORDERS", "subjects": ["orders.>"], "subject_transform": transform });
        shell.client.update_stream(&stream).await;
        let line = format!("jetsink restore --from archive --to ORDERS --yes {flags}");
        assert_ended(&shell.run(&line).await, 1, "subject transform");
    }
    assert!(shell.client.messages("ORDERS").await.is_empty());
}

#[tokio::test]
async fn a_table_warns_only_if_it_is_ahead_of_its_restored_bucket() {
    for is_ahead in [true, false] {
        let mut shell = Shell::new(ServerKind::New).await;
        create_bucket(&shell).await;
        put(&shell, "a", 1).await;
        shell.run(BUCKET_ARCHIVE).await.assert_success();
        if is_ahead {
            put(&shell, "a", 2).await;
        }
        run_mirror(&shell).await;
        shell.lose_cluster().await;
        create_bucket(&shell).await;
        let restore = "jetsink restore --from stock --to KV_stock --yes";
        shell.run(restore).await.assert_success();
        let log = run_mirror(&shell).await.err;
        assert_eq!(log.contains("differs from the bucket"), is_ahead, "{log}");
    }
}

#[tokio::test]
async fn a_restored_bucket_that_has_replaced_a_value_is_not_called_the_source() {
    let mut shell = Shell::new(ServerKind::New).await;
    create_bucket(&shell).await;
    for pieces in [1, 2] {
        put(&shell, "a", pieces).await;
        shell.run(BUCKET_ARCHIVE).await.assert_success();
    }
    let restore = "jetsink restore --from stock --to KV_stock --yes";
    assert_ended(&shell.run(restore).await, 1, "is the source");
    shell.lose_cluster().await;
    create_bucket(&shell).await;
    shell.run(restore).await.assert_success();
    assert_ended(&shell.run(restore).await, 1, "has removed its message 1");
}
