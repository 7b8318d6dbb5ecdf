//! The setting `replica`. `guides::replica` compares whole copies with their sources.

use jetsink_disposition::Fault;
use jetsink_harness::audit::store;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Pooler, Postgres};
use jetsink_harness::{Daemon, Rig, ensure, eventually, jetsink};

use super::{Database, messages, write, write_all};

const LOGGING_TRIGGER: &str = "CREATE FUNCTION log_copy() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO fired VALUES (NEW.id); RETURN NEW; END';
    CREATE TRIGGER log_copy BEFORE INSERT ON copies FOR EACH ROW EXECUTE FUNCTION log_copy()";

fn replica_of(table: &str) -> String {
    format!(
        "[sink.postgres]\nledger = '{table}_ledger'\ntable = '{table}'\nkey = ['id']\ncolumns.id = 'payload'\nreplica = true\nfollow_source = false"
    )
}

pub(super) async fn a_view_is_refused_and_a_trigger_is_off_or_named(database: &Database) {
    database.create("copies (id int PRIMARY KEY)").await;
    database.create("fired (id int)").await;
    let trigger = "CREATE TRIGGER log_copy BEFORE INSERT ON copies FOR EACH ROW BEGIN INSERT INTO fired VALUES (NEW.id); END";
    database
        .sql(database.pick([LOGGING_TRIGGER, trigger, trigger]))
        .await;
    database
        .sql("CREATE VIEW shown AS SELECT id FROM copies")
        .await;
    database
        .finding(&replica_of("shown"), "ORDERS", "is a view")
        .await;

    let recipe = replica_of("copies");
    let sink = database.open(&recipe, "ORDERS").await;
    database.sql("INSERT INTO copies VALUES (1)").await;
    if matches!(database, Database::Mysql(_)) {
        // The review of a start refuses such a table.
        database.sql("DROP TRIGGER log_copy").await;
    }
    write(&*sink, messages(1, &["2"]), &[]).await;
    assert_eq!(
        database.sql("SELECT id FROM copies ORDER BY id").await,
        ["1", "2"]
    );
    assert_eq!(database.sql("SELECT id FROM fired").await, ["1"]);
}

/// Asserts that the table is refused, and that it stores rows after the printed remedy.
async fn assert_routing(database: &Database, table: &str) {
    let recipe = replica_of(table);
    let refusal = database
        .finding(&recipe, "ORDERS", "can route its rows")
        .await
        .text();
    database.sql(refusal.rsplit("run: ").next().unwrap()).await;
    write(
        &*database.open(&recipe, "ORDERS").await,
        messages(1, &["1"]),
        &[],
    )
    .await;
    assert_eq!(
        database.sql(&format!("SELECT id FROM {table}")).await,
        ["1"]
    );
}

#[tokio::test]
async fn a_table_that_routes_its_rows_is_refused_in_sqlite() {
    let database = Database::sqlite();
    database.create("inbox (id int PRIMARY KEY)").await;
    database.create("target (id int)").await;
    database.sql("CREATE TRIGGER route BEFORE INSERT ON inbox BEGIN INSERT INTO target VALUES (NEW.id); SELECT RAISE(IGNORE); END").await;
    assert_routing(&database, "inbox").await;
}

#[tokio::test]
async fn a_table_that_routes_its_rows_or_becomes_a_view_is_refused_in_postgres() {
    let server = Postgres::start().await;
    let migration = connect(server.port()).await.unwrap();
    let database = Database::Postgres(server);
    for table in ["ruled", "inbox", "parent", "target", "migrated"] {
        database
            .create(&format!("{table} (id int PRIMARY KEY)"))
            .await;
    }
    database.sql(
        "CREATE RULE route AS ON INSERT TO ruled DO INSTEAD INSERT INTO target VALUES (NEW.id);
         CREATE FUNCTION route() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO target VALUES (NEW.id); RETURN NULL; END';
         CREATE TRIGGER route BEFORE INSERT ON inbox FOR EACH ROW EXECUTE FUNCTION route();
         CREATE TABLE child () INHERITS (parent);
         CREATE FUNCTION opaque() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN distribute(NEW); END';
         CREATE TRIGGER route BEFORE INSERT ON parent FOR EACH ROW EXECUTE FUNCTION opaque()",
    ).await;
    for table in ["ruled", "inbox", "parent"] {
        assert_routing(&database, table).await;
    }

    let sink = database.open(&replica_of("migrated"), "ORDERS").await;
    let sql = "BEGIN; DROP TABLE migrated; CREATE VIEW migrated AS TABLE target;
        CREATE TRIGGER route INSTEAD OF INSERT ON migrated FOR EACH ROW EXECUTE FUNCTION route()";
    migration.batch_execute(sql).await.unwrap();
    let commit_during_wait = async {
        eventually("the write waits for the migration", async || {
            let waits = database
                .sql("SELECT 1 FROM pg_locks WHERE NOT granted")
                .await;
            ensure(!waits.is_empty(), "no session waits")
        })
        .await;
        migration.batch_execute("COMMIT").await.unwrap();
        std::future::pending().await
    };
    let failed = tokio::select! {
        failed = write_all(&*sink, messages(1, &["1"])) => failed,
        failed = commit_during_wait => failed,
    };
    // On a stalled machine, the lock timeout can come before the commit.
    assert!(
        matches!(
            &failed[..],
            [(1, Fault::SinkDown { .. } | Fault::Throttled { .. })]
        ),
        "{failed:?}"
    );
}

#[tokio::test]
async fn postgres_needs_a_privilege_and_other_clients_of_a_pooler_keep_their_triggers() {
    let server = Postgres::start().await;
    server.sql(&format!(
        "CREATE TABLE copies (id int PRIMARY KEY CONSTRAINT lucky CHECK (id <> 13)); CREATE TABLE fired (id int); {LOGGING_TRIGGER};
         CREATE ROLE sink LOGIN PASSWORD 'of-the-tests'; GRANT CREATE ON SCHEMA public TO sink; GRANT ALL ON copies TO sink"
    )).await;
    let pooler = Pooler::start(&server).await;
    let restricted = server.url().replace("//postgres:", "//sink:");
    let pooled = server
        .url()
        .replace(&server.port().to_string(), &pooler.port().to_string());
    let database = Database::Postgres(server);
    let rig = Rig::start().await;
    let mut settings = database.pipeline(&rig, &replica_of("copies"));
    settings.set("sink.postgres.url", restricted);

    let grant = "GRANT SET ON PARAMETER session_replication_role TO sink;";
    rig.client.publish("src.a", "1").await;
    let daemon = Daemon::start(&settings, &[]);
    daemon.logs(grant).await;
    database.sql(grant).await;
    rig.drained().await;
    daemon.stop().await;

    database.sql("REVOKE SET ON PARAMETER session_replication_role FROM sink; ALTER ROLE sink SET session_replication_role = replica").await;
    rig.client.publish("src.a", "2").await;
    store(&rig, &settings).await;

    settings.set("sink.postgres.url", pooled);
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.a", "13").await;
    rig.client.publish("src.a", "3").await;
    rig.drained().await;
    // The pooler has only one session of the server.
    let application = connect(pooler.port()).await.unwrap();
    application
        .batch_execute("INSERT INTO copies VALUES (100)")
        .await
        .unwrap();
    database.sql("INSERT INTO copies VALUES (200)").await;
    daemon.stop().await;

    database.sql("ALTER TABLE copies DROP CONSTRAINT lucky; DELETE FROM copies WHERE id = 2; DELETE FROM copies_ledger WHERE stream_sequence = 2").await;
    jetsink(
        &settings,
        &["dlq", "redrive", "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    jetsink(&settings, &["audit", "--repair", "2..2", "--yes"])
        .await
        .assert_success();
    assert_eq!(
        database.sql("TABLE copies ORDER BY id").await,
        ["1", "2", "3", "13", "100", "200"]
    );
    assert_eq!(database.sql("TABLE fired").await, ["100", "200"]);
}
