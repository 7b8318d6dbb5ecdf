use std::path::Path;

use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_sqlite::SqliteSettings;
use jetsink_sinks_table::Sql;

use super::{assert_refused, finding, findings, open, order, write};

fn settings(path: &Path) -> Sql<SqliteSettings> {
    toml::from_str(&format!(
        "path = {path:?}\ntable = 't'\ncolumns.id = 'payload.id'"
    ))
    .unwrap()
}

#[tokio::test]
async fn a_body_that_is_not_json_is_refused_and_makes_no_row_of_nulls() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings(&folder.path().join("shop.db"));
    let create = finding(&settings, "does not exist").await.remedy;
    let database = rusqlite::Connection::open(&settings.path).unwrap();
    database
        .execute_batch(create.split_once(": ").unwrap().1)
        .unwrap();
    assert_eq!(findings(&settings).await, []);

    let mut deletion = order(8, b"");
    deletion.headers.append("KV-Operation", "DEL");
    let batch = vec![
        order(1, "\u{feff}{\"id\":1}".as_bytes()),
        order(2, br#"{"id":2,"CANARY":"\ud83d"}"#),
        order(3, br#"{"id":3,"CANARY":NaN}"#),
        order(4, br#"{"id":4,"CANARY":1,"CANARY":1}"#),
        order(5, b"{\"id\":5,\"CANARY\":\"M\xfcller\"}"),
        order(6, b""),
        order(7, b"{}"),
        deletion,
    ];
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    let failed = write_now(&*sink, batch).await;
    assert_eq!(
        failed
            .iter()
            .map(|(sequence, _)| *sequence)
            .collect::<Vec<_>>(),
        [2, 3, 4, 5, 6]
    );
    for (_, fault) in failed {
        let names_cause = fault
            .detail()
            .starts_with("column id reads from the payload")
            && !fault.detail().contains("CANARY");
        assert!(
            matches!(fault, Fault::Refused(_)) && names_cause,
            "{fault:?}"
        );
    }
    let sql = "SELECT group_concat(stream_sequence || '=' || coalesce(id, 'NULL'), ' ') FROM t";
    assert_eq!(
        database
            .query_row(sql, [], |row| row.get::<_, String>(0))
            .unwrap(),
        "1=1 7=NULL 8=NULL"
    );
}

#[tokio::test]
async fn a_nullable_column_in_the_unique_index_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let settings = settings(&folder.path().join("shop.db"));
    let create = "CREATE TABLE t (id, stream, stream_sequence int, timestamp, UNIQUE (stream, stream_sequence, timestamp, id))";
    rusqlite::Connection::open(&settings.path)
        .unwrap()
        .execute_batch(create)
        .unwrap();
    finding(
        &settings,
        "column id of table t is in the unique index and can be NULL",
    )
    .await;
}

/// The rows of a query with one column of text.
pub(super) fn lines(path: &Path, sql: &str) -> Vec<String> {
    let database = rusqlite::Connection::open(path).unwrap();
    let mut query = database.prepare(sql).unwrap();
    query
        .query_map([], |row| row.get(0))
        .unwrap()
        .map(Result::unwrap)
        .collect()
}

#[tokio::test]
async fn a_table_that_is_not_strict_changes_no_value() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.db");
    let database = rusqlite::Connection::open(&path).unwrap();
    let create = "CREATE TABLE t (id BIGINT UNIQUE, paid BOOLEAN, at DATETIME, doc JSON, state DEFAULT 'new', body BLOB, stream_sequence INT, stream_created)";
    database.execute_batch(create).unwrap();
    let columns = "key = ['id']\n[columns]\nid = 'payload.id'\npaid = 'payload.paid'\nat = 'payload.at'\ndoc = 'payload.doc'\nbody = 'payload'\nstate = { from = 'payload.state', use_default = true }";
    let settings: Sql<SqliteSettings> =
        toml::from_str(&format!("path = {path:?}\ntable = 't'\n{columns}")).unwrap();
    let sink = open(&settings).await;
    let bodies = [
        r#"{"id":5.0,"paid":true,"at":1798240615,"doc":"123"}"#,
        r#"{"id":"n/a","paid":"no","at":"2026-12-26 10:00","doc":[1],"state":"old"}"#,
        r#"{"id":18446744073709551614}"#,
        r#"{"id":18446744073709551615}"#,
    ];
    assert_refused(
        &write(&*sink, 1, &bodies).await,
        &[(3, "column id"), (4, "column id")],
    );
    let rows = "SELECT concat_ws(' ', quote(id), quote(paid), quote(at), doc, state, typeof(body)) FROM t ORDER BY stream_sequence";
    assert_eq!(
        lines(&path, rows),
        [
            "5 1 1798240615 \"123\" new blob",
            "'n/a' 0 '2026-12-26 10:00' [1] old blob"
        ]
    );

    database
        .execute_batch(&format!(
            "DROP TABLE t; {}",
            create.replace("BIGINT", "TEXT")
        ))
        .unwrap();
    assert_eq!(write(&*sink, 3, &bodies[2..]).await, []);
    assert_eq!(
        lines(&path, "SELECT id FROM t ORDER BY id"),
        ["18446744073709551614", "18446744073709551615"]
    );
}

#[tokio::test]
async fn the_advice_for_a_uuid_key_without_hyphens_keeps_one_row() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.db");
    let database = rusqlite::Connection::open(&path).unwrap();
    let table = "CREATE TABLE t (id char(32) NOT NULL UNIQUE, stream_created text, stream_sequence integer);
        INSERT INTO t (id) VALUES ('abcdef12345641238123456789abc001')";
    database.execute_batch(table).unwrap();
    let settings = |from: &str| -> Sql<SqliteSettings> {
        let column = format!("columns.id = {{ from = {from}, type = 'uuid' }}");
        toml::from_str(&format!(
            "path = {path:?}\ntable = 't'\nkey = ['id']\n{column}"
        ))
        .unwrap()
    };
    let remedy = finding(&settings("'payload.id'"), "without hyphens")
        .await
        .remedy;
    let advised = settings(remedy.split_once("from = ").unwrap().1);
    assert_eq!(findings(&advised).await, []);
    let body = r#"{"id":"ABCDEF12-3456-4123-8123-456789abc001"}"#;
    assert_eq!(write(&*open(&advised).await, 1, &[body]).await, []);
    let rows = database.query_row("SELECT count(*) FROM t", [], |row| row.get::<_, i64>(0));
    assert_eq!(rows.unwrap(), 1);
}
