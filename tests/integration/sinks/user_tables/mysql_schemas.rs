//! Tables as applications and their ORMs make them in MySQL and MariaDB, on a server in UTC+9.

use jetsink_diagnostics::Level;
use jetsink_harness::servers::Mysql;

use super::keys::{
    each_key_has_one_spelling, sql_of, the_printed_sql_works_on_partitions,
    updates_use_up_no_numbers,
};
use super::mysql::{IDENTITY, UNIQUE, settings};
use super::{assert_refused, finding, findings, open, write};

const VERSION: &str = "stream_created datetime(6), stream_sequence bigint";

#[tokio::test]
async fn the_tables_of_applications_work_as_they_are() {
    let server = Mysql::start().await;
    server.sql("SET GLOBAL time_zone = '+09:00'").await;
    Box::pin(keys_and_counters(&server)).await;
    Box::pin(a_key_in_a_usual_collation_is_refused_only_if_it_clashes(
        &server,
    ))
    .await;
    Box::pin(padded_keys_are_stored_whole_or_refused(&server)).await;
    Box::pin(no_time_is_invented_or_misread(&server)).await;
    Box::pin(defaults_can_have_the_zone_of_the_server(&server)).await;
    Box::pin(a_bit_is_the_flag_for_deletes(&server)).await;
    Box::pin(a_new_index_has_the_columns_of_the_partitions(&server)).await;
    Box::pin(the_printed_sql_grants_and_changes_the_engine(&server)).await;
}

async fn keys_and_counters(server: &Mysql) {
    let settings = |lines: &str| settings(server, lines);
    let sql = async |sql: &str| server.sql(sql).await;
    let device = format!("device int UNIQUE, level int, {VERSION}");
    sql(&format!(
        "CREATE TABLE old (id char(36), tag varchar(9), n int, {VERSION}, PRIMARY KEY (id, tag))
             CHARSET utf8mb4 PARTITION BY KEY () PARTITIONS 2;
         CREATE TABLE devices (id int AUTO_INCREMENT PRIMARY KEY, {device});
         CREATE TABLE ordered (id int AUTO_INCREMENT PRIMARY KEY, {device}, UNIQUE (level, device));
         CREATE TABLE parted (id int, n int) PARTITION BY HASH (id) PARTITIONS 2"
    ))
    .await;
    Box::pin(each_key_has_one_spelling(settings, &sql, "")).await;
    for name in ["devices", "ordered"] {
        Box::pin(updates_use_up_no_numbers(settings, &sql, name)).await;
    }
    if Mysql::is_mariadb() {
        sql(&format!(
            "CREATE SEQUENCE numbers; CREATE TABLE sequenced (id int DEFAULT nextval(numbers) PRIMARY KEY, {device})"
        ))
        .await;
        Box::pin(updates_use_up_no_numbers(settings, &sql, "sequenced")).await;
    }
    Box::pin(the_printed_sql_works_on_partitions(settings, &sql, "")).await;
}

async fn a_key_in_a_usual_collation_is_refused_only_if_it_clashes(server: &Mysql) {
    server
        .sql(&format!(
            "CREATE TABLE products (id int AUTO_INCREMENT UNIQUE, sku varchar(20) PRIMARY KEY, n int, {VERSION}) CHARSET utf8mb3;
             CREATE TABLE order_lines (sku varchar(20), FOREIGN KEY (sku) REFERENCES products (sku)) CHARSET utf8mb3"
        ))
        .await;
    let lines =
        "table = 'products'\nkey = ['sku']\ncolumns = { sku = 'payload.sku', n = 'payload.n' }";
    let settings = settings(server, lines);
    let advice = finding(&settings, "belongs to a foreign key").await;
    assert_eq!((advice.level, &*advice.remedy), (Level::Info, ""));
    let keys = ["ä-1", "A-1", "ä-1 ", "😀", "ä-1", "b"];
    let bodies = (1..)
        .zip(keys)
        .map(|(n, sku)| format!(r#"{{"sku":"{sku}","n":{n}}}"#));
    let bodies: Vec<_> = bodies.collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    let sink = open(&settings).await;
    for _ in 0..2 {
        let mut refused = write(&*sink, 1, &bodies).await;
        refused.sort();
        assert_refused(
            &refused,
            &[(2, "collation"), (3, "collation"), (4, "column sku")],
        );
        let rows = server.sql("SELECT sku, n FROM products ORDER BY n").await;
        assert_eq!(rows, ["ä-1|5", "b|6"]);
    }
}

async fn padded_keys_are_stored_whole_or_refused(server: &Mysql) {
    server
        .sql(&format!(
            "CREATE TABLE users (id binary(16), code char(3), raw binary(2), {VERSION}, PRIMARY KEY (id, code, raw))"
        ))
        .await;
    let lines = "table = 'users'\nkey = ['id', 'code', 'raw']\n\
        columns = { id = { from = 'payload.id', type = 'uuid' }, code = 'payload.code', raw = 'payload.raw' }";
    let bodies = [
        r#"{"id":"0a0b0c0d-0000-4000-8000-0000000000ff","code":"a","raw":"ab"}"#,
        r#"{"id":"0A0B0C0D0000400080000000000000FF","code":"a","raw":"ab"}"#,
        r#"{"id":"0A0B0C0D0000400080000000000000FF","code":"a ","raw":"ab"}"#,
        r#"{"id":"0A0B0C0D0000400080000000000000FF","code":"a","raw":"a"}"#,
        r#"{"id":"sixteen letters!","code":"a","raw":"ab"}"#,
    ];
    let refused = write(&*open(&settings(server, lines)).await, 1, &bodies).await;
    assert_refused(
        &refused,
        &[(3, "ends with a space"), (4, "length"), (5, "not a UUID")],
    );
    let rows = server
        .sql("SELECT hex(id), stream_sequence FROM users")
        .await;
    assert_eq!(rows, ["0A0B0C0D0000400080000000000000FF|2"]);
}

async fn no_time_is_invented_or_misread(server: &Mysql) {
    server
        .sql(&format!(
            "SET sql_mode = ''; CREATE TABLE paid (at timestamp NOT NULL, day date, bare time, seconds time,
                 shipped datetime NOT NULL DEFAULT '0000-00-00 00:00:00', {IDENTITY}, {UNIQUE})"
        ))
        .await;
    let lines = "table = 'paid'\n[columns]\nat = 'payload.at'\nday = 'payload.day'\nbare = 'payload.bare'\n\
        seconds = { from = 'payload.seconds', unit = 's' }";
    let bodies = [
        r#"{"at":null}"#,
        r#"{"at":"2026-03-01T10:00:00Z","bare":3600}"#,
        r#"{"at":"2026-03-01T10:00:00Z","day":"0000-00-00"}"#,
        r#"{"at":"1960-01-01T00:00:00Z"}"#,
        r#"{"at":"2026-03-01T10:00:00Z","bare":"09:30:00","seconds":90000}"#,
    ];
    let mut refused = write(&*open(&settings(server, lines)).await, 1, &bodies).await;
    refused.sort();
    let expected = [
        (1, "is missing"),
        (2, "set unit"),
        (3, "column day"),
        (4, "column at"),
    ];
    assert_refused(&refused, &expected);
    let rows = server
        .sql("SELECT at, bare, seconds, shipped FROM paid")
        .await;
    assert_eq!(
        rows,
        ["2026-03-01 19:00:00|09:30:00|25:00:00|0000-00-00 00:00:00"]
    );
}

async fn defaults_can_have_the_zone_of_the_server(server: &Mysql) {
    server
        .sql(&format!(
            "CREATE TABLE local (at datetime, created datetime DEFAULT CURRENT_TIMESTAMP, {IDENTITY}, {UNIQUE})"
        ))
        .await;
    let lines = "table = 'local'\ncolumns.at = 'payload.at'\ntime_zone = '+09:00'";
    let local = settings(server, lines);
    assert_eq!(findings(&local).await, []);
    let refused = write(
        &*open(&local).await,
        1,
        &[r#"{"at":"2026-03-01T10:00:00Z"}"#],
    )
    .await;
    assert_refused(&refused, &[]);
    let row = "SELECT at, TIMESTAMPDIFF(HOUR, created, now()) FROM local";
    assert_eq!(server.sql(row).await, ["2026-03-01 10:00:00|0"]);

    server
        .sql("ALTER TABLE local MODIFY at timestamp NULL")
        .await;
    finding(&local, "can write only in UTC").await;
}

async fn a_bit_is_the_flag_for_deletes(server: &Mysql) {
    server
        .sql(&format!(
            "CREATE TABLE flagged (id int PRIMARY KEY, deleted bit(1) NOT NULL DEFAULT b'0', {VERSION})"
        ))
        .await;
    let lines = "table = 'flagged'\nkey = ['id']\ndelete_when = 'payload.id != 2'\ncolumns.id = 'payload.id'";
    let settings = settings(server, lines);
    let sink = open(&settings).await;
    assert_refused(
        &write(&*sink, 1, &[r#"{"id":1}"#, r#"{"id":2}"#]).await,
        &[],
    );
    assert_refused(&write(&*sink, 2_000_000, &[r#"{"id":3}"#]).await, &[]);
    for finding in findings(&settings).await {
        server.sql(sql_of(&finding)).await;
    }
    assert_eq!(server.sql("SELECT id FROM flagged_current").await, ["2"]);
    assert_eq!(
        server.sql("SELECT id FROM flagged ORDER BY id").await,
        ["2", "3"]
    );
}

async fn a_new_index_has_the_columns_of_the_partitions(server: &Mysql) {
    for (name, partitions) in [
        (
            "by_year",
            "RANGE (year(day)) (PARTITION rest VALUES LESS THAN MAXVALUE)",
        ),
        (
            "by_day",
            "RANGE COLUMNS (day) (PARTITION rest VALUES LESS THAN (MAXVALUE))",
        ),
        (
            "nested",
            "RANGE (year(day)) SUBPARTITION BY KEY (N) (PARTITION rest VALUES LESS THAN MAXVALUE)",
        ),
    ] {
        server
            .sql(&format!(
                "CREATE TABLE {name} (day date NOT NULL, N int NOT NULL, year int) PARTITION BY {partitions}"
            ))
            .await;
        let without_day = settings(
            server,
            &format!(
                "table = '{name}'\nkey = ['n']\ncolumns = {{ n = 'payload.n', day = 'payload.day' }}"
            ),
        );
        finding(&without_day, "since it is partitioned by day").await;
        let lines =
            format!("table = '{name}'\ncolumns = {{ day = 'payload.day', n = 'payload.n' }}");
        let settings = settings(server, &lines);
        server
            .sql(sql_of(&finding(&settings, "has no column").await))
            .await;
        assert_eq!(findings(&settings).await, [], "{name}");
    }
}

async fn the_printed_sql_grants_and_changes_the_engine(server: &Mysql) {
    // MySQL has partitions only in InnoDB.
    let partitions = if Mysql::is_mariadb() {
        "PARTITION BY HASH (id) PARTITIONS 2"
    } else {
        ""
    };
    server
        .sql(&format!(
            "CREATE DATABASE legacy; CREATE TABLE legacy.t (id int PRIMARY KEY, {VERSION}) ENGINE = MyISAM {partitions}"
        ))
        .await;
    let lines = "table = 'legacy.t'\nkey = ['id']\ncolumns.id = 'payload.id'";
    let settings = settings(server, lines);
    for words in ["lacks a privilege", "has the engine MyISAM"] {
        let text = finding(&settings, words).await.text();
        let (_, sql) = text.split_once("run: ").unwrap();
        let (sql, _) = sql.split_once(';').unwrap();
        server.sql(sql).await;
    }
    assert_eq!(findings(&settings).await, []);
}
