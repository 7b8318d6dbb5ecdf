//! What only one of the databases has.

use jetsink_disposition::Fault;
use jetsink_harness::audit::store;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Mysql, Pooler, Postgres};
use jetsink_harness::{Proxy, Rig, jetsink};
use serde_json::json;

use super::{Database, apply, messages, write_all};

#[tokio::test]
async fn postgres_needs_only_the_named_privileges_behind_a_pooler_that_loses_commits() {
    let server = Postgres::start().await;
    server
        .sql(
            "CREATE TYPE mood AS ENUM ('good'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
             CREATE TABLE moods (id serial, n positive, label text, moods mood[]);
             CREATE ROLE sink LOGIN PASSWORD 'right'; CREATE SCHEMA jetsink AUTHORIZATION sink;
             REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC",
        )
        .await;
    let restricted = server
        .url()
        .replace("postgres:of-the-tests@", "sink:right@");
    let pooler = Pooler::start(&server).await;
    let other = connect(pooler.port()).await.unwrap();
    for number in (0..90).step_by(3) {
        other
            .batch_execute(&format!("PREPARE s{number} AS SELECT 1"))
            .await
            .unwrap();
    }
    let proxy = Proxy::start(pooler.port()).await;
    let pooled = server
        .url()
        .replace(&server.port().to_string(), &proxy.port().to_string());
    let database = Database::Postgres(server);
    let rig = Rig::start().await;
    let recipe = "[sink.postgres]\nledger = 'jetsink.moods'\n\
        sql = ['INSERT INTO moods (n, label, moods) VALUES (:n, :n::text, :moods)']\n\
        columns = { n = 'payload.n', moods = 'payload.moods' }";
    let mut settings = database.pipeline(&rig, recipe);
    settings
        .set("sink.postgres.url", restricted)
        .set("delivery.batch_size", 10);
    let sequence = "GRANT USAGE ON SEQUENCE moods_id_seq TO sink;";
    for (words, grant) in [
        (
            "permission denied for table moods",
            "GRANT INSERT ON moods TO sink",
        ),
        (sequence, sequence),
    ] {
        let check = jetsink(&settings, &["check", "--connect"]).await.combined();
        assert!(check.contains(words), "{check}");
        database.sql(grant).await;
    }
    let payloads = || {
        (0..50)
            .map(|n| format!(r#"{{"n":{n}.0,"moods":["good"]}}"#).into())
            .collect()
    };
    rig.client.publish_many("src.a", payloads()).await;
    store(&rig, &settings).await;
    rig.client.publish_many("src.a", payloads()).await;
    proxy.cut_after_commits(5, 6);
    settings.set("sink.postgres.url", pooled);
    store(&rig, &settings).await;
    assert_eq!(
        database
            .sql("SELECT count(*), sum(n), min(label), min(moods) FROM moods")
            .await,
        ["98|2450|1.0|{good}"]
    );
    assert_eq!(rig.dead_letters().await, [1, 51]);

    let with_ids = "[sink.postgres]\nledger = 'ids'\ntable = 'moods'\ncolumns.id = 'payload.id'";
    database
        .apply(
            &database
                .finding(with_ids, "ORDERS", "does not advance its sequence")
                .await,
        )
        .await;
    assert_eq!(
        database.sql("SELECT nextval('moods_id_seq')").await,
        ["1000000000"]
    );
    let no_index = "[sink.postgres]\nledger = 'ids'\nsql = ['INSERT INTO moods (n) VALUES (1) ON CONFLICT (n) DO NOTHING']";
    database.finding(no_index, "ORDERS", "42P10").await;
}

#[tokio::test]
async fn a_procedure_cannot_commit_in_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    database.create("numbers (n int)").await;
    database
        .sql("CREATE PROCEDURE hasty(n int) BEGIN INSERT INTO numbers VALUES (n); COMMIT; END")
        .await;
    let sink = database
        .open(
            "[sink.postgres]\nledger = 'applied'\nsql = ['CALL hasty(:n)']\ncolumns.n = 'payload'",
            "ORDERS",
        )
        .await;
    let failed = write_all(&*sink, messages(1, &["1"])).await;
    assert!(
        matches!(&failed[..], [(1, Fault::SinkDown { detail })] if detail.contains("must not commit")),
        "{failed:?}"
    );
    assert_eq!(database.sql("SELECT count(*) FROM numbers").await, ["0"]);
    database.sql("ALTER TABLE numbers ENGINE=MyISAM").await;
    database
        .finding(
            "[sink.postgres]\nledger = 'applied'\ntable = 'numbers'\ncolumns.n = 'payload'",
            "ORDERS",
            "InnoDB",
        )
        .await;
}

#[tokio::test]
async fn a_trigger_that_rolls_back_refuses_only_its_message_in_sqlite() {
    let database = Database::sqlite();
    database.create("numbers (n int)").await;
    database.sql("CREATE TRIGGER no_three AFTER INSERT ON numbers WHEN NEW.n = 3 BEGIN SELECT RAISE(ROLLBACK, 'no'); END").await;
    let sink = database
        .open(
            "[sink.postgres]\nledger = 'applied'\ntable = 'numbers'\ncolumns.n = 'payload'",
            "ORDERS",
        )
        .await;
    apply(
        &*sink,
        1,
        &[1, 2, 3, 4].map(|n| json!(n)),
        &[(3, "trigger")],
    )
    .await;
    assert_eq!(database.sql("SELECT n FROM numbers").await, ["1", "2", "4"]);
}
