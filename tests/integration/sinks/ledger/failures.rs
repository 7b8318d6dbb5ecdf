//! Odd values, mistakes and failures that all databases have.

use jetsink_disposition::Fault;
use serde_json::json;

use super::{Database, apply, messages, write_all};

pub(super) async fn values_stay_data(database: &Database) {
    database
        .create("notes (id int, note text, fixed text, flag boolean, seen TIME)")
        .await;
    let recipe = "[sink.postgres]\nledger = 'note_ledger'\n\
        sql = ['''INSERT INTO notes /* :no; */ VALUES (:id, :note, ' :id;?$1', :flag, :seen) -- it's :id\n''']\n\
        columns = { id = 'payload.id', note = 'payload.note', flag = 'payload.flag', seen = 'timestamp' }";
    let notes = [
        "'); DROP TABLE notes; --",
        ":id $1 ? @a",
        r#"\'"`\"#,
        "",
        "/* é\n",
    ];
    let payloads: Vec<_> = (0..)
        .zip(notes)
        .map(|(id, note): (u8, _)| json!({ "id": id, "note": note, "flag": true }))
        .collect();
    apply(&*database.open(recipe, "ORDERS").await, 1, &payloads, &[]).await;
    let stored = database
        .sql("SELECT note, fixed FROM notes WHERE flag AND seen > '2000-01-01' ORDER BY id")
        .await;
    assert_eq!(stored, notes.map(|note| format!("{note}| :id;?$1")));
}

pub(super) async fn a_missing_parent_waits_alone(database: &Database) {
    let deferred = database.pick([
        "DEFERRABLE INITIALLY DEFERRED",
        "",
        "DEFERRABLE INITIALLY DEFERRED",
    ]);
    database.create("parents (id int PRIMARY KEY)").await;
    database.create(&format!("children (parent int NOT NULL, FOREIGN KEY (parent) REFERENCES parents (id) {deferred})")).await;
    database.sql("INSERT INTO parents VALUES (1)").await;
    let recipe =
        "[sink.postgres]\nledger = 'child_ledger'\ntable = 'children'\ncolumns.parent = 'payload'";
    let sink = database.open(recipe, "ORDERS").await;
    let batch = messages(1, &["1", "1", "2", "null", "1"]);
    let failed = write_all(&*sink, batch.clone()).await;
    assert!(
        matches!(
            failed[..],
            [(3, Fault::MissingReference { .. }), (4, Fault::Refused(_))]
        ),
        "{failed:?}"
    );
    database.sql("INSERT INTO parents VALUES (2)").await;
    assert_eq!(write_all(&*sink, batch).await.len(), 1);
    assert_eq!(
        database
            .sql("SELECT parent FROM children ORDER BY parent")
            .await,
        ["1", "1", "1", "2"]
    );
}

pub(super) async fn a_migration_is_followed_and_a_missing_table_blames_no_message(
    database: &Database,
) {
    database.create("moving (label int DEFAULT 7)").await;
    let recipe = "[sink.postgres]\nledger = 'moving_ledger'\ntable = 'moving'\ncolumns.label = { from = 'payload.label', use_default = true }";
    let sink = database.open(recipe, "ORDERS").await;
    apply(&*sink, 1, &[json!({})], &[]).await;
    assert_eq!(database.sql("SELECT label FROM moving").await, ["7"]);
    database.sql("DROP TABLE moving").await;
    let failed = write_all(&*sink, messages(2, &["{}"])).await;
    assert!(
        matches!(failed[..], [(2, Fault::SinkDown { .. })]),
        "{failed:?}"
    );
    assert!(
        sink.probe()
            .await
            .unwrap_err()
            .detail()
            .contains("does not exist")
    );
    database
        .create("moving (label varchar(20) NOT NULL DEFAULT 'it''s (new')")
        .await;
    apply(
        &*sink,
        1,
        &[json!({}), json!({}), json!({ "label": "text" })],
        &[],
    )
    .await;
    assert_eq!(
        database
            .sql("SELECT label FROM moving ORDER BY label")
            .await,
        ["it's (new", "text"]
    );
}

pub(super) async fn check_names_mistakes_and_creates_nothing(database: &Database) {
    for (lines, words) in [
        (
            "ledger = 'unmade'\nsql = ['SELECT 1', 'UPDATE orders SET statsu = :status']",
            "statement 2 (UPDATE) cannot run",
        ),
        (
            "ledger = 'unmade'\nsql = ['UPDATE orders SET statsu = :status']",
            "statsu",
        ),
        (
            "ledger = 'unmade'\ntable = 'absent'",
            "table absent does not exist",
        ),
        (
            "ledger = 'unmade'\ntable = 'orders'",
            "column ref of table orders is NOT NULL",
        ),
        (
            "ledger = 'unmade'\ntable = 'orders'\ncolumns.reff = 'subject'",
            "did you mean ref?",
        ),
        (
            "ledger = 'unmade'\ntable = 'orders'\ncolumns.ref = 'subject'\nkey = ['status']",
            "no unique index on status",
        ),
        (
            "ledger = 'daily'\nsql = ['SELECT :status']",
            "the columns of a ledger",
        ),
        (
            "table = 'orders'\ncolumns.ref = 'subject'",
            "To leave the table as it is, set ledger",
        ),
    ] {
        database
            .finding(
                &format!("[sink.postgres]\ncolumns.status = 'subject'\n{lines}"),
                "ORDERS",
                words,
            )
            .await;
    }
    // This fails if a check has created the ledger.
    database.create("unmade (id int)").await;
}
