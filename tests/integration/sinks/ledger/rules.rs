//! The application's types, constraints, triggers and policies.

use jetsink_diagnostics::Level;
use jetsink_disposition::Fault;
use jetsink_harness::audit::store;
use jetsink_harness::servers::Postgres;
use jetsink_harness::{Rig, jetsink};

use super::{Database, messages, write, write_all};

const DELETING: &str = "[sink.postgres]\nledger = 'owner_ledger'\ntable = 'owners'\nkey = ['id']\n\
    columns = { id = 'payload[0]', name = 'payload[1]' }\ndelete_when = 'payload[1] == \"\"'";

pub(super) async fn a_statement_computes_with_the_declared_type(database: &Database) {
    database
        .create(
            "sales (euros decimal(9,2), is_over int, tip decimal(9,1), large bigint, label text)",
        )
        .await;
    database
        .create("receipts (cents text, euros decimal(9,2))")
        .await;
    // PostgreSQL cannot prepare the second statement with a number.
    let recipe = r#"[sink.postgres]
        ledger = "sale_ledger"
        sql = [
          "INSERT INTO sales VALUES (:cents / 100, CASE WHEN :used > :quota THEN 1 ELSE 0 END, coalesce(:tip, 0), :large, '9')",
          "UPDATE sales SET label = 'found' WHERE label = :used",
          "INSERT INTO receipts SELECT :cents, c / 100 FROM (SELECT :cents + 0 AS c) AS p",
        ]
        columns.cents = { from = "payload[0]", type = "decimal" }
        columns.used = { from = "payload[1]", type = "integer" }
        columns.quota = { from = "payload[2]", type = "integer" }
        columns.tip = { from = "payload[3]", type = "float" }
        columns.large = { from = "payload[4]", type = "decimal" }"#;
    let sink = database.open(recipe, "ORDERS").await;
    write(
        &*sink,
        messages(1, &["[1999, 9, 10, 1.5, 9007199254740993]"]),
        &[],
    )
    .await;
    assert_eq!(
        database.sql("SELECT * FROM sales").await,
        ["19.99|0|1.5|9007199254740993|found"]
    );
    assert_eq!(database.sql("SELECT * FROM receipts").await, ["1999|19.99"]);
}

pub(super) async fn a_sold_out_article_is_no_broken_table(database: &Database) {
    database
        .create("shelf (pieces int NOT NULL CHECK (pieces >= 0))")
        .await;
    database.create("packs (id int, size int)").await;
    database.sql("INSERT INTO shelf VALUES (1)").await;
    database
        .sql("INSERT INTO packs VALUES (1, 1), (2, 1), (2, 1)")
        .await;
    let recipe = "[sink.postgres]\nledger = 'shelf_ledger'\ncolumns.id = 'payload'\n\
        sql = ['UPDATE shelf SET pieces = pieces - (SELECT size FROM packs WHERE id = :id)']";
    let sink = database.open(recipe, "ORDERS").await;
    // SQLite takes the first row of a subquery.
    let ambiguous = database.pick(["21000", "1242", "CHECK"]);
    write(
        &*sink,
        messages(1, &["1", "1", "2"]),
        &[(2, "CHECK"), (3, ambiguous)],
    )
    .await;
    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(true));
    assert_eq!(sink.rehearsal().unwrap().rehearse().await, None);
    database.sql("DELETE FROM packs").await;
    assert_eq!(sink.rehearsal().unwrap().still_accepts().await, Some(false));
}

async fn create_owners(database: &Database) {
    database
        .create("owners (id int PRIMARY KEY, name text)")
        .await;
    database.sql("INSERT INTO owners VALUES (1, 'old')").await;
    for (table, action) in [("loans", "RESTRICT"), ("pets", "CASCADE")] {
        database
            .create(&format!(
                "{table} (id int, FOREIGN KEY (id) REFERENCES owners (id) ON DELETE {action})"
            ))
            .await;
    }
    database.sql("INSERT INTO loans VALUES (1)").await;
}

pub(super) async fn a_restricted_delete_waits_and_a_cascade_is_explained(database: &Database) {
    create_owners(database).await;
    let finding = database.finding(DELETING, "ORDERS", "cascades").await;
    assert!(
        finding.level == Level::Info && finding.text().contains("pets"),
        "{finding:?}"
    );
    let sink = database.open(DELETING, "ORDERS").await;
    let deletes = messages(1, &[r#"[1,""]"#, r#"[2,""]"#]);
    let failed = write_all(&*sink, deletes.clone()).await;
    assert!(
        matches!(failed[..], [(1, Fault::MissingReference { .. })]),
        "{failed:?}"
    );
    database.sql("DELETE FROM loans").await;
    write(&*sink, deletes, &[]).await;
    assert_eq!(database.sql("SELECT count(*) FROM owners").await, ["0"]);
}

pub(super) async fn a_reused_unique_value_waits_for_the_delete_that_frees_it(database: &Database) {
    database
        .create("authors (id int PRIMARY KEY, name varchar(9) UNIQUE)")
        .await;
    database
        .create("books (id int, FOREIGN KEY (id) REFERENCES authors (id))")
        .await;
    database.sql("INSERT INTO authors VALUES (1, 'Ann')").await;
    database.sql("INSERT INTO books VALUES (1)").await;
    let sink = database
        .open(&DELETING.replace("owner", "author"), "ORDERS")
        .await;
    let changes = messages(
        1,
        &[r#"[1,""]"#, r#"[2,"Ann"]"#, r#"[3,"Ann"]"#, r#"[4,"Bo"]"#],
    );
    let failed = write_all(&*sink, changes.clone()).await;
    let waiting = failed
        .iter()
        .filter(|(_, fault)| matches!(fault, Fault::MissingReference { .. }));
    assert_eq!((waiting.count(), failed.len()), (3, 3), "{failed:?}");
    database.sql("DELETE FROM books").await;
    write(&*sink, changes, &[(3, "INSERT")]).await;
    assert_eq!(
        database.sql("SELECT * FROM authors ORDER BY id").await,
        ["2|Ann", "4|Bo"]
    );
}

#[tokio::test]
async fn a_restricted_delete_does_not_stop_a_strict_pipeline_in_sqlite() {
    let database = Database::sqlite();
    create_owners(&database).await;
    let rig = Rig::start().await;
    let mut settings = database.pipeline(&rig, DELETING);
    settings
        .set("delivery.strict", true)
        .set("delivery.retry.max", "1s");
    for payload in [r#"[1,""]"#, r#"[2,"new"]"#] {
        rig.client.publish("src.a", payload).await;
    }
    store(&rig, &settings).await;
    assert_eq!(
        database.sql("SELECT name FROM owners ORDER BY id").await,
        ["old", "new"]
    );
    let letter = jetsink(&settings, &["dlq", "show", "1"]).await.text();
    assert!(letter.contains("delivery.retry.max"), "{letter}");
}

#[tokio::test]
async fn postgres_refuses_what_a_policy_hides_but_not_what_a_trigger_skips() {
    let server = Postgres::start().await;
    server.sql(
        "CREATE TABLE owners (id int GENERATED ALWAYS AS IDENTITY (START 99) PRIMARY KEY, name text);
         CREATE TABLE skips (id int);
         CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN INSERT INTO skips VALUES (OLD.id); RETURN NULL; END';
         CREATE TRIGGER skip BEFORE UPDATE ON owners FOR EACH ROW WHEN (NEW.name = 'skip') EXECUTE FUNCTION skip();
         CREATE ROLE sink LOGIN PASSWORD 'right'; GRANT ALL ON SCHEMA public TO sink;
         GRANT ALL ON owners, skips TO sink; ALTER TABLE owners ENABLE ROW LEVEL SECURITY;
         CREATE POLICY reading ON owners FOR SELECT USING (true);
         CREATE POLICY adding ON owners FOR INSERT WITH CHECK (true);
         CREATE POLICY changing ON owners USING (id > 1)",
    ).await;
    let url = server
        .url()
        .replace("postgres:of-the-tests@", "sink:right@");
    let database = Database::Postgres(server);
    let rig = Rig::start().await;
    let mut settings = database.pipeline(&rig, DELETING);
    settings.set("sink.postgres.url", url);
    let check = jetsink(&settings, &["check", "--connect"]).await.combined();
    assert!(
        check.contains("info sink_table: row-level security"),
        "{check}"
    );
    for (id, names) in [
        (1, ["old", "new", ""]),
        (2, ["old", "new", "skip"]),
        (3, ["old", "", ""]),
    ] {
        for name in names {
            rig.client
                .publish("src.a", format!("[{id},{name:?}]"))
                .await;
        }
    }
    store(&rig, &settings).await;
    database
        .sql("CREATE TRIGGER keep BEFORE DELETE ON owners FOR EACH ROW EXECUTE FUNCTION skip()")
        .await;
    rig.client.publish("src.a", r#"[2,""]"#).await;
    store(&rig, &settings).await;
    assert_eq!(rig.dead_letters().await, [2, 3]);
    assert_eq!(
        database.sql("SELECT * FROM owners ORDER BY id").await,
        ["1|old", "2|new"]
    );
    assert_eq!(database.sql("SELECT id FROM skips").await, ["2", "2"]);
}
