use std::path::Path;

use jetsink::disposition::Fault;
use jetsink::message::envelope::SourceNames;
use jetsink::sinks::SinkSettings as _;
use jetsink::sinks::sqlite::SqliteSettings;
use jetsink::testing::conformance::write_now;

use super::{finding, findings, order};

fn settings(path: &Path) -> SqliteSettings {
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
        let names_cause = fault.detail().starts_with("column id reads from the body")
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
