//! The subjects that `init` leaves out or redirects, and its remedies.

use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{CommandOutput, ensure, eventually};
use serde_json::json;

use super::Replica;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;

impl Replica {
    /// Runs the SQL at the end of the line about a subject that was left out.
    async fn follow_remedy(&self, ran: &CommandOutput, subject: &str) {
        let start = format!("Left out shop.{subject}:");
        let line = ran.err.lines().find(|line| line.starts_with(&start));
        self.sql(line.expect(&ran.err).rsplit(": ").next().unwrap())
            .await;
    }
}

/// Asserts that `init` has printed the last paragraph of the guide's common settings and of those for
/// this source, and no other setting.
pub(super) fn assert_prints_settings(ran: &CommandOutput, heading: &str) {
    let page = guide("replica");
    let (_, of_source) = page.split_once(&format!("### {heading}")).unwrap();
    let settings = [page.as_str(), of_source]
        .map(|text| blocks(text, "properties")[0].rsplit("\n\n").next().unwrap());
    let printed = ran
        .err
        .lines()
        .filter(|line| line.starts_with("  debezium."));
    assert_eq!(
        printed.map(str::trim).collect::<Vec<_>>().join("\n"),
        settings.join("\n")
    );
}

#[tokio::test]
async fn each_subject_gets_its_own_table_in_postgres() {
    let replica = Replica::new(Database::Postgres(Postgres::start().await)).await;
    replica.sql(
        "CREATE SCHEMA audit; CREATE TABLE audit.events (id int PRIMARY KEY); CREATE TABLE events (id int PRIMARY KEY);
         CREATE TABLE moved (id int PRIMARY KEY, position int CONSTRAINT one_each UNIQUE DEFERRABLE);
         CREATE TABLE payments (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE payments_1 PARTITION OF payments DEFAULT;
         CREATE TABLE visits (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE visits_1 PARTITION OF visits DEFAULT;
         CREATE TABLE films (id int PRIMARY KEY, title text, words tsvector NOT NULL);
         CREATE TRIGGER fill BEFORE INSERT OR UPDATE ON films FOR EACH ROW
             EXECUTE FUNCTION tsvector_update_trigger(words, 'pg_catalog.simple', title);
         CREATE ROLE sink LOGIN PASSWORD 'of-the-tests'; GRANT SET ON PARAMETER session_replication_role TO sink;
         GRANT CREATE ON SCHEMA public TO sink; GRANT ALL ON ALL TABLES IN SCHEMA public, audit TO sink",
    ).await;
    for table in [
        "audit.events",
        "elsewhere.moved",
        "public.payments",
        "public.payments_1",
        "public.visits",
        "public.visits_1",
    ] {
        replica.change(table, "r", json!({ "id": 1 })).await;
    }
    replica
        .change("public.films", "r", json!({ "id": 1, "title": "Up" }))
        .await;
    replica
        .change("public.visits", "c", json!({ "id": 2 }))
        .await;

    let recipe = replica.recipe().replace("//postgres:", "//sink:");
    let ran = replica.shell.run(&recipe).await;
    for words in [
        "Wrote 3 pipelines",
        "publish_via_partition_root",
        "Left out shop.public.visits_1",
        "No table stores 2 subjects: shop.audit.events, shop.public.films.",
    ] {
        assert_ended(&ran, 1, words);
    }
    assert!(!ran.err.contains("one_each"), "{}", ran.err);
    replica.follow_remedy(&ran, "audit.events").await;
    replica.follow_remedy(&ran, "public.films").await;
    assert_ended(&replica.shell.run(&recipe).await, 0, "Wrote 2 pipelines");
    for (table, rows) in [
        ("events", ""),
        ("audit.events", "1"),
        ("moved", "1|"),
        ("payments", "1"),
        ("visits", "1 2"),
        ("films", "1|Up|'up':1"),
    ] {
        assert_eq!(
            replica
                .sql(&format!("TABLE {table} ORDER BY id"))
                .await
                .join(" "),
            rows,
            "{table}"
        );
    }

    // The publication turns out to have `publish_via_partition_root`.
    replica
        .change("public.payments", "d", json!({ "id": 1 }))
        .await;
    let file = "pipelines/shop.public.payments_1.toml";
    let ran = replica
        .shell
        .run(&format!("mv {file} {file}.off\n{recipe}"))
        .await;
    assert_ended(&ran, 0, "Wrote 1 pipeline");
    assert_eq!(replica.sql("SELECT count(*) FROM payments").await, ["0"]);

    let without_flag = format!(
        "rm pipelines/*moved.toml\n{}",
        recipe.replace(" --replica", " --replica=false")
    );
    assert_ended(
        &replica.shell.run(&without_flag).await,
        0,
        "Wrote 1 pipeline",
    );
    assert_ended(
        &replica.shell.run(&recipe).await,
        0,
        "moved.toml does not write as a replica",
    );

    // Both subjects would now reach `audit.events`.
    replica.sql("ALTER ROLE sink SET search_path = audit").await;
    replica
        .change("public.events", "r", json!({ "id": 1 }))
        .await;
    let ran = replica
        .shell
        .run(&format!("rm -r pipelines\n{recipe}"))
        .await;
    assert_ended(&ran, 1, "another subject has table events too");
}

#[tokio::test]
async fn flattened_deletes_are_kept_only_where_they_stay_recognizable() {
    let replica = Replica::new(Database::sqlite()).await;
    replica.sql("CREATE TABLE users (id int PRIMARY KEY)").await;
    replica
        .sql("CREATE TABLE marked (id int PRIMARY KEY, __deleted text)")
        .await;
    for subject in ["shop.users", "shop.marked", "shop.log"] {
        replica
            .shell
            .client
            .publish(subject, r#"{"id":1,"__deleted":"true"}"#)
            .await;
    }
    assert_ended(&replica.shell.run(&replica.recipe()).await, 1, "__deleted");
    let ran = replica.run_without_replica().await;
    assert_ended(&ran, 1, "Left out shop.users: its events are flattened");
    assert_ended(&ran, 1, "Wrote 2 pipelines");
    assert_eq!(replica.sql("SELECT * FROM marked").await, ["1|true"]);
}

#[tokio::test]
async fn only_the_cascades_of_a_mysql_source_get_a_warning() {
    let replica = Replica::new(Database::sqlite()).await;
    for connector in ["mysql", "postgresql"] {
        replica
            .sql(&format!("CREATE TABLE {connector} (id int PRIMARY KEY)"))
            .await;
        replica
            .sql(&format!(
                "CREATE TABLE {connector}_lines (id int REFERENCES {connector} ON DELETE CASCADE)"
            ))
            .await;
        let event =
            json!({ "op": "c", "after": { "id": 1 }, "source": { "connector": connector } });
        replica
            .shell
            .client
            .publish(&format!("shop.{connector}"), event.to_string())
            .await;
    }
    let ran = replica.shell.run(&replica.recipe()).await;
    assert_ended(&ran, 0, "mysql_lines");
    assert!(!ran.err.contains("postgresql_lines"), "{}", ran.err);
}

#[tokio::test]
async fn a_backfill_that_starts_late_ends_where_the_others_of_its_stream_end() {
    let replica = Replica::new(Database::sqlite()).await;
    replica.sql("CREATE TABLE early (id int PRIMARY KEY)").await;
    replica
        .sql("CREATE TABLE late (id int PRIMARY KEY REFERENCES early)")
        .await;
    let insert = async |id: u32| {
        for table in ["public.early", "public.late"] {
            replica.change(table, "c", json!({ "id": id })).await;
        }
    };
    insert(1).await;
    replica.run_without_replica().await.assert_success();
    insert(2).await;
    replica.sql("ALTER TABLE late RENAME TO hidden").await;
    let backfill = replica
        .shell
        .start("exec jetsink run -c pipelines --until-end");
    eventually("the first table has its row", async || {
        let rows = replica.sql("SELECT id FROM early").await;
        ensure(rows.len() == 2, format!("{rows:?}"))
    })
    .await;
    insert(3).await;
    replica.sql("ALTER TABLE hidden RENAME TO late").await;
    backfill.ends().await.assert_success();
    assert_eq!(replica.sql("SELECT id FROM late").await, ["1", "2"]);
}

#[tokio::test]
async fn ordinary_schemas_need_no_edit() {
    let replica = Replica::new(Database::Postgres(Postgres::start().await)).await;
    replica.sql(
        "CREATE TABLE codes (code text NOT NULL UNIQUE, label text);
         CREATE TABLE twice (a int NOT NULL UNIQUE, b int NOT NULL UNIQUE);
         CREATE TABLE logs (id serial PRIMARY KEY, number int GENERATED ALWAYS AS IDENTITY, stream text, timestamp text)",
    ).await;
    let log = |stream| json!({ "id": 1, "number": 7, "stream": stream, "timestamp": "noon" });
    for (table, operation, row) in [
        ("public.codes", "c", json!({ "code": "a", "label": "old" })),
        ("public.codes", "u", json!({ "code": "a", "label": "new" })),
        ("public.twice", "c", json!({ "a": 1, "b": 1 })),
        ("public.logs", "c", log("stdout")),
        ("public.logs", "u", log("stderr")),
    ] {
        replica.change(table, operation, row).await;
    }
    let ran = replica.backfill().await;
    for words in [
        "Wrote 2 pipelines",
        "no table twice with a primary key",
        "ALTER TABLE \"public\".\"codes\" REPLICA IDENTITY",
    ] {
        assert_ended(&ran, 1, words);
    }
    assert_prints_settings(&ran, "A PostgreSQL source");
    assert_eq!(replica.sql("TABLE codes").await, ["a|new"]);
    assert_eq!(replica.sql("TABLE logs").await, ["1|7|stderr|noon"]);
    let check = replica
        .command("jetsink check --connect -c pipelines")
        .await
        .assert_success()
        .combined();
    assert!(check.contains("setval"), "{check}");
}
