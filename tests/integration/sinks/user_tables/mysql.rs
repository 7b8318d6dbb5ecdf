//! Tables of MySQL and MariaDB that jetsink did not make, on a server with careless defaults.

use std::sync::Arc;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::eventually;
use jetsink_harness::servers::Mysql;
use jetsink_sinks_kit::conformance::{large_message, message};
use jetsink_sinks_mysql::MysqlSettings;
use jetsink_sinks_table::Sql;
use serde_json::json;

use super::{assert_refused, finding, findings, open, order, write};
use crate::sinks::mysql::stored;

pub(super) const IDENTITY: &str =
    "stream varbinary(255), stream_sequence bigint, timestamp datetime(6)";
pub(super) const UNIQUE: &str = "UNIQUE (stream, stream_sequence, timestamp)";

pub(super) fn settings(server: &Mysql, lines: &str) -> Sql<MysqlSettings> {
    crate::sinks::mysql::settings(&server.url(), lines)
}

/// Runs the SQL of the only finding, as an operator's client would.
async fn repair(server: &Mysql, settings: &Sql<MysqlSettings>, words: &str) {
    let remedy = finding(settings, words).await.remedy;
    server.sql(remedy.strip_prefix("run: ").unwrap()).await;
}

/// Creates a table in which each column takes the field of its name.
async fn with_columns(server: &Mysql, table: &str, columns: &[&str], rest: &str) -> Arc<dyn Sink> {
    let definitions = columns.join(", ");
    server
        .sql(&format!(
            "CREATE TABLE {table} ({definitions}, {IDENTITY}, {UNIQUE}{rest}) CHARSET utf8mb4"
        ))
        .await;
    let names = columns
        .iter()
        .map(|column| column.split(' ').next().unwrap());
    let lines: Vec<_> = names
        .map(|name| format!("columns.{name} = 'payload.{name}'"))
        .collect();
    open(&settings(
        server,
        &format!("table = '{table}'\n{}", lines.join("\n")),
    ))
    .await
}

#[tokio::test]
async fn tables_of_the_operator_lose_and_change_nothing() {
    let server = Mysql::start().await;
    server
        .sql(
            "SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES', GLOBAL time_zone = '+09:00',
                 GLOBAL completion_type = 'CHAIN', GLOBAL max_allowed_packet = 1048576",
        )
        .await;
    Box::pin(keys_that_would_clash_are_named_with_the_alter(&server)).await;
    Box::pin(a_table_without_identity_gets_its_sql(&server)).await;
    Box::pin(another_unique_index_hides_and_replaces_no_row(&server)).await;
    Box::pin(the_newest_message_wins_in_every_order(&server)).await;
    Box::pin(values_that_the_server_would_change_are_refused(&server)).await;
    Box::pin(constraints_refuse_single_messages(&server)).await;
    Box::pin(large_batches_are_split_and_a_larger_message_is_refused(
        &server,
    ))
    .await;
    Box::pin(a_message_without_a_partition_waits_alone(&server)).await;
    Box::pin(two_writers_of_the_same_keys_refuse_nothing(&server)).await;
    Box::pin(declared_types_are_created(&server)).await;
    Box::pin(tables_that_cannot_work_are_named(&server)).await;
}

async fn keys_that_would_clash_are_named_with_the_alter(server: &Mysql) {
    let keys = ["a", "A", "ä", "a ", "ss", "ß", "😀", "😁", "a\0"];
    let bodies = keys.map(|key| json!({ "id": key }).to_string());
    let cases = [
        (
            "varchar(20) COLLATE utf8mb4_general_ci",
            "PRIMARY KEY (id)",
            "treats some distinct keys as equal",
        ),
        (
            "varchar(20) COLLATE utf8mb4_bin",
            "PRIMARY KEY (id)",
            "collation utf8mb4_bin",
        ),
        (
            "char(20) CHARACTER SET latin1",
            "PRIMARY KEY (id)",
            "padding",
        ),
        (
            "text",
            "UNIQUE (stream_sequence)",
            "too long for a unique index",
        ),
    ];
    for (number, (kind, index, words)) in cases.into_iter().enumerate() {
        let table = format!("merging_{number}");
        let id = format!("id {kind} NOT NULL COMMENT 'the \"id\", it''s'");
        let version = "stream_sequence bigint, stream_created datetime(6)";
        server
            .sql(&format!("CREATE TABLE {table} ({id}, {version}, {index})"))
            .await;
        let settings = settings(
            server,
            &format!("table = '{table}'\nkey = ['id']\ncolumns.id = 'payload.id'"),
        );
        repair(server, &settings, words).await;
        if kind == "text" {
            repair(server, &settings, "has no unique index on id").await;
        }
        assert_eq!(findings(&settings).await, []);
        let refused = write(
            &*open(&settings).await,
            1,
            &bodies.each_ref().map(String::as_str),
        )
        .await;
        assert_refused(&refused, &[]);
        assert_eq!(stored(server, &table).await.len(), keys.len(), "{kind}");
        let definition = server
            .sql(&format!("SHOW CREATE TABLE {table}"))
            .await
            .remove(0);
        assert!(
            definition.contains("NOT NULL COMMENT 'the \"id\", it''s'"),
            "{definition}"
        );
    }
}

async fn a_table_without_identity_gets_its_sql(server: &Mysql) {
    let table = "`order lines of \"the shop\", with a ``long`` name`";
    server
        .sql(&format!(
            "CREATE DATABASE elsewhere; CREATE TABLE elsewhere.{table} (other int);
             CREATE TABLE {table} (number int AUTO_INCREMENT PRIMARY KEY, `Select` varchar(50) CHARACTER SET utf8mb3,
                 state varchar(9) NOT NULL DEFAULT 'new') CHARSET utf8mb4"
        ))
        .await;
    let lines = "table = 'order lines of \"the shop\", with a `long` name'\n\
                 columns = { select = 'payload.text', state = { from = 'payload.state', use_default = true } }";
    let settings = settings(server, lines);
    let [narrow, absent] = findings(&settings).await.try_into().unwrap();
    assert!(
        narrow.seen.contains("cannot hold all of Unicode"),
        "{narrow:?}"
    );
    server
        .sql(absent.remedy.strip_prefix("run: ").unwrap())
        .await;
    let sink = open(&settings).await;
    let bodies = [
        r#"{"text":"\\'); -- ?","state":"paid"}"#,
        r#"{"text":"CANARY 😭"}"#,
    ];
    assert_refused(&write(&*sink, 1, &bodies).await, &[(2, "column Select")]);

    // The open sink notices the change.
    repair(server, &settings, "cannot hold all of Unicode").await;
    assert_refused(&write(&*sink, 1, &bodies).await, &[]);
    let rows = server
        .sql(&format!(
            "SELECT `Select`, state FROM {table} ORDER BY number"
        ))
        .await;
    assert_eq!(rows, ["\\'); -- ?|paid", "CANARY 😭|new"]);
}

async fn another_unique_index_hides_and_replaces_no_row(server: &Mysql) {
    let bodies = [
        r#"{"id":1,"email":"a"}"#,
        r#"{"id":2,"email":"a"}"#,
        r#"{"id":3,"email":"b"}"#,
    ];
    let columns = ["id int", "email varchar(9)"];
    let appending = with_columns(server, "visits", &columns, ", UNIQUE one_each (email)").await;
    server
        .sql(
            "CREATE TABLE users (id int PRIMARY KEY, email varchar(9), stream_sequence bigint,
                 stream_created datetime(6), UNIQUE one_each (email)) CHARSET utf8mb4",
        )
        .await;
    let lines =
        "table = 'users'\nkey = ['id']\ncolumns = { id = 'payload.id', email = 'payload.email' }";
    for (table, sink) in [
        ("visits", appending),
        ("users", open(&settings(server, lines)).await),
    ] {
        for _ in 0..2 {
            assert_refused(&write(&*sink, 1, &bodies).await, &[(2, "index one_each")]);
            let rows = format!("SELECT id, email, stream_sequence FROM {table} ORDER BY id");
            assert_eq!(server.sql(&rows).await, ["1|a|1", "3|b|3"]);
        }
    }
}

/// Each assignment of the update sees the earlier ones, so their order matters.
async fn the_newest_message_wins_in_every_order(server: &Mysql) {
    let lines = "table = 'newest'\nkey = ['id']\n\
                 columns = { id = { from = 'payload.id', type = 'integer' }, n = 'payload.n' }";
    let sink = open(&settings(server, lines)).await;
    // When the stream was created, and the sequence.
    let versions = [(1_000, 5), (1_000, 9), (2_000, 1), (2_000, 7)];
    for id in 0..24 {
        let mut left = versions.to_vec();
        for choice in [id / 6, id % 6 / 2, id % 2, 0] {
            let (created, sequence) = left.remove(choice);
            sink.memory().note_stream(created, None, None).await;
            let body = json!({ "id": id, "n": format!("{created}/{sequence}") }).to_string();
            assert_refused(&write(&*sink, sequence, &[&body]).await, &[]);
        }
    }
    let rows = "SELECT n, stream_sequence, microsecond(stream_created), count(*) FROM newest GROUP BY 1, 2, 3";
    assert_eq!(server.sql(rows).await, ["2000/7|7|2|24"]);
}

async fn values_that_the_server_would_change_are_refused(server: &Mysql) {
    let columns = [
        "n int",
        "short varchar(3)",
        "tiny tinytext",
        "size enum('S','M','7')",
        "built year",
        "bits bit(4)",
        "at timestamp NULL",
        "span time",
        "ratio float",
        "doc json",
    ];
    let sink = with_columns(server, "exact", &columns, "").await;
    let bodies = [
        r#"{"n":"1.6"}"#,
        r#"{"short":"abcd"}"#,
        r#"{"short":"abc "}"#,
        &json!({ "tiny": format!("{} ", "x".repeat(255)) }).to_string(),
        r#"{"size":1}"#,
        r#"{"size":"CANARY"}"#,
        r#"{"built":26}"#,
        r#"{"bits":16}"#,
        r#"{"at":"2200-01-01T00:00:00Z"}"#,
        r#"{"ratio":"NaN"}"#,
        r#"{"short":"äöü","size":7,"built":2026,"bits":9,"at":"2026-12-31T23:59:59.7+02:00",
            "span":"10:59:59.7","doc":["123456789012345678901234567890\"",18446744073709551615]}"#,
    ];
    let refused = write(&*sink, 1, &bodies).await;
    let names = [
        "n", "short", "short", "tiny", "size", "size", "built", "bits", "at", "ratio",
    ];
    let names = names.map(|name| format!("column {name}"));
    assert_refused(
        &refused,
        &Vec::from_iter((1..).zip(names.iter().map(String::as_str))),
    );
    assert!(!format!("{refused:?}").contains("CANARY"), "{refused:?}");
    // The client of the test has the server's time zone.
    let row = server
        .sql("SELECT short, size, built, bits + 0, at, span FROM exact")
        .await;
    assert_eq!(row, ["äöü|7|2026|9|2027-01-01 06:59:59|10:59:59"]);

    let refused = write(&*sink, 20, &[r#"{"doc":[123456789012345678901234567890]}"#]).await;
    if Mysql::is_mariadb() {
        let row = server
            .sql("SELECT doc FROM exact WHERE stream_sequence = 20")
            .await;
        assert_eq!(row, ["[123456789012345678901234567890]"]);
    } else {
        assert_refused(&refused, &[(20, "would round an integer")]);
    }
}

async fn constraints_refuse_single_messages(server: &Mysql) {
    server
        .sql("CREATE TABLE buyers (id int PRIMARY KEY); INSERT INTO buyers VALUES (1)")
        .await;
    let rest =
        ", CONSTRAINT positive CHECK (total > 0), FOREIGN KEY (buyer) REFERENCES buyers (id)";
    let sink = with_columns(server, "sales", &["total int NOT NULL", "buyer int"], rest).await;
    server
        .sql(
            "CREATE TRIGGER unlucky BEFORE INSERT ON sales FOR EACH ROW
             IF NEW.total = 13 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'CANARY'; END IF",
        )
        .await;
    let bodies = [
        r#"{"total":1}"#,
        r#"{"total":0}"#,
        "{}",
        r#"{"total":13}"#,
        r#"{"total":2,"buyer":1}"#,
    ];
    let refused = write(&*sink, 1, &bodies).await;
    let expected = [
        (2, "constraint positive"),
        (3, "column total"),
        (4, "a trigger refuses the row"),
    ];
    assert_refused(&refused, &expected);
    assert!(!format!("{refused:?}").contains("CANARY"), "{refused:?}");

    let orphan = vec![
        order(6, br#"{"total":1,"buyer":2}"#),
        order(7, br#"{"total":1}"#),
    ];
    let failed = write_now(&*sink, orphan).await;
    assert!(
        matches!(&*failed, [(6, Fault::MissingReference { .. })]),
        "{failed:?}"
    );

    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(true));
    server
        .sql("DELETE FROM sales WHERE total = 1; ALTER TABLE sales ADD CHECK (total > 1)")
        .await;
    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(false));
    assert_eq!(stored(server, "sales").await, [5]);
}

/// The first batch has more values than a prepared statement could have.
async fn large_batches_are_split_and_a_larger_message_is_refused(server: &Mysql) {
    let sink = open(&settings(server, "table = 'large'")).await;
    assert_eq!(
        write_now(&*sink, (1..=10_000).map(message).collect()).await,
        []
    );
    let sizes = [200_000, 1_000_000, 5_000_000, 1_000_000, 10];
    let batch = (10_001..)
        .zip(sizes)
        .map(|(sequence, size)| large_message(sequence, size));
    let failed = write_now(&*sink, batch.collect()).await;
    assert!(
        matches!(&*failed, [(10_003, Fault::Refused(why))] if why.detail.contains("max_allowed_packet is 1 MiB")),
        "{failed:?}"
    );
    assert_eq!(stored(server, "large").await.len(), 10_004);
}

async fn a_message_without_a_partition_waits_alone(server: &Mysql) {
    let index = UNIQUE.replace(')', ", region)");
    server
        .sql(&format!(
            "CREATE TABLE regional (region int NOT NULL, {IDENTITY}, {index})
             PARTITION BY LIST (region) (PARTITION north VALUES IN (1))"
        ))
        .await;
    let sink = open(&settings(
        server,
        "table = 'regional'\ncolumns.region = 'payload.n'",
    ))
    .await;
    let batch = vec![
        order(1, br#"{"n":1}"#),
        order(2, br#"{"n":2}"#),
        order(3, br#"{"n":1}"#),
    ];
    let failed = write_now(&*sink, batch).await;
    assert!(
        matches!(&*failed, [(2, Fault::PlaceDown { .. })]),
        "{failed:?}"
    );
    assert_eq!(stored(server, "regional").await, [1, 3]);
}

/// They lock the rows in opposite orders, so the server can end one of them as a deadlock.
async fn two_writers_of_the_same_keys_refuse_nothing(server: &Mysql) {
    const KEYS: u64 = 4000;
    let lines =
        "table = 'shared'\nkey = ['id']\ncolumns.id = { from = 'payload.id', type = 'integer' }";
    let store = async |first: u64, ids: Vec<u64>| {
        let sink = open(&settings(server, lines)).await;
        let body = |id| json!({ "id": id }).to_string();
        let batch = (first..)
            .zip(ids)
            .map(|(sequence, id)| order(sequence, body(id).as_bytes()));
        let batch: Vec<_> = batch.collect();
        eventually("the batch is stored", async || {
            match write_now(&*sink, batch.clone()).await.first() {
                None => Ok(()),
                Some((_, busy @ Fault::Throttled { .. })) => Err(format!("{busy:?}")),
                Some(other) => panic!("{other:?}"),
            }
        })
        .await;
    };
    tokio::join!(
        store(1, (0..KEYS).collect()),
        store(KEYS + 1, (0..KEYS).rev().collect())
    );
    assert_eq!(
        stored(server, "shared").await,
        Vec::from_iter(KEYS + 1..=2 * KEYS)
    );
}

async fn declared_types_are_created(server: &Mysql) {
    let lines = "table = 'typed'\nkey = ['id', 'name', 'raw']\n[columns]\n\
        id = { from = 'payload.id', type = 'uuid' }\n\
        name = { from = 'payload.name', type = 'text' }\n\
        raw = { from = 'payload.raw', type = 'bytes', format = 'base64' }\n\
        total = { from = 'payload.total', type = 'decimal' }\n\
        paid = { from = 'payload.paid', type = 'boolean' }\n\
        tags = { from = 'payload.tags', type = 'text[]' }\n\
        note = 'payload.note'";
    let settings = settings(server, lines);
    let body = |id: &str| {
        let values = json!({ "id": id, "name": "n", "raw": "AP8n", "total": "0.123456789012345678901",
                             "paid": "yes", "tags": ["a", 1], "note": "😀".repeat(20_000) });
        values.to_string()
    };
    let ids = [
        "0123456789ABCDEF0123456789ABCDEF",
        "01234567-89ab-cdef-0123-456789abcdef",
    ];
    assert_refused(
        &write(&*open(&settings).await, 1, &[&body(ids[0]), &body(ids[1])]).await,
        &[],
    );
    let row =
        "SELECT id, hex(raw), total, paid, tags, char_length(note), stream_sequence FROM typed";
    let expected = format!(
        "{}|00FF27|0.123456789012345678901000000000|1|[\"a\",\"1\"]|20000|2",
        ids[1]
    );
    assert_eq!(server.sql(row).await, [expected]);
    assert_eq!(findings(&settings).await, []);
}

async fn tables_that_cannot_work_are_named(server: &Mysql) {
    let seconds = IDENTITY.replace("datetime(6)", "datetime");
    let prefix = UNIQUE.replace("stream,", "stream(2),");
    server
        .sql(&format!(
            "CREATE VIEW a_view AS SELECT 1 AS n;
             CREATE TABLE computed (n int AS (stream_sequence + 1), {IDENTITY}, {UNIQUE});
             CREATE TABLE seconds (n int, {seconds}, {UNIQUE});
             CREATE TABLE prefixed (n int, {IDENTITY}, {prefix});
             CREATE TABLE demanding (n int, owner int NOT NULL, {IDENTITY}, {UNIQUE})"
        ))
        .await;
    let table = |name: &str| {
        settings(
            server,
            &format!("table = '{name}'\ncolumns.n = 'payload.n'"),
        )
    };
    for (name, words) in [
        ("a_view", "is a view"),
        ("computed", "computes column n"),
        ("seconds", "needs datetime(6)"),
        ("prefixed", "has no unique index"),
        ("demanding", "column owner"),
        ("absent", "does not exist"),
        (
            "elsewhere.absent",
            "GRANT SELECT, INSERT, UPDATE ON `elsewhere`.`absent`",
        ),
    ] {
        finding(&table(name), words).await;
    }
    server
        .sql("SET GLOBAL innodb_flush_log_at_trx_commit = 2")
        .await;
    finding(
        &settings(server, "table = 'large'"),
        "does not sync each commit",
    )
    .await;
}
