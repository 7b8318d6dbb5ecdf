//! The ledger is a stored format.

use jetsink_sinks_kit::conformance::message;
use serde_json::json;

use super::{Database, apply};

/// Each dump has two ledgers after the messages 1 and 2 of this test. Never change a dump.
pub(super) async fn version_1_is_continued(database: &Database) {
    let name = database.pick(["postgres", "mysql", "sqlite"]);
    let dump = std::fs::read_to_string(format!("tests/stored/ledger/{name}.sql")).unwrap();
    for statement in dump.trim().split_terminator(';') {
        database.sql(statement).await;
    }
    database.create("effects (id int, name varchar(9))").await;
    let payloads = [10, 25, 30].map(|id| json!({ "id": id, "name": "Zoë" }));
    for lines in [
        "ledger = 'of_messages'",
        "ledger = 'of_keys'\nkey = ['name', 'id']",
    ] {
        let recipe = format!(
            "[sink.postgres]\n{lines}\ntable = 'effects'\ncolumns = {{ id = 'payload.id', name = 'payload.name' }}"
        );
        apply(&*database.open(&recipe, "ORDERS").await, 1, &payloads, &[]).await;
        assert_eq!(
            database.sql("SELECT id FROM effects").await,
            ["30"],
            "{lines}"
        );
        database.sql("DELETE FROM effects").await;
    }
}

/// The third table, as docs/reference/formats.md describes it. Never change its rows here.
pub(super) async fn the_writers_of_version_1_are_read_and_written(database: &Database) {
    const HASH_OF_10: &str = "5241acc259a64d55d4a2e161ce3ec6a7";
    const LATER: &str = r#""status":[9,4102444800000000]"#;
    database
        .create("merged (id int, status text, total int)")
        .await;
    database
        .sql("INSERT INTO merged VALUES (10, 'shipped', 0)")
        .await;
    let recipe = "[sink.postgres]\nledger = 'of_values'\nmerge_key = ['id']\n\
        sql = ['UPDATE merged SET status = coalesce(:status, status), total = coalesce(:total, total) WHERE id = :id']\n\
        columns = { id = 'payload.id', status = 'payload.status', total = 'payload.total' }";
    let sink = database.open(recipe, "ORDERS").await;
    let row = format!("INSERT INTO of_values_merge VALUES ('{HASH_OF_10}', '{{{LATER}}}')");
    database.sql(&row).await;
    apply(
        &*sink,
        1,
        &[json!({ "id": 10, "status": "paid", "total": 5 })],
        &[],
    )
    .await;
    assert_eq!(database.sql("SELECT * FROM merged").await, ["10|shipped|5"]);
    let microseconds = message(1).stored_at.0 / 1000;
    assert_eq!(
        database.sql("SELECT * FROM of_values_merge").await,
        [format!(
            r#"{HASH_OF_10}|{{{LATER},"total":[1,{microseconds}]}}"#
        )]
    );
}
