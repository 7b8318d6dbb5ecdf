//! The ledger is a stored format.

use serde_json::json;

use super::{Database, apply};

/// Each dump has two ledgers after the messages 1 and 2 of this test. Never change a dump.
pub(super) async fn version_1_is_continued(database: &Database) {
    let name = database.pick(["postgres", "mysql", "sqlite"]);
    let dump = std::fs::read_to_string(format!("tests/compatibility/ledger/{name}.sql")).unwrap();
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
