//! Single races between a mirror and the application.

use jetsink_disposition::Fault;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{ensure, eventually, eventually_promptly};

use super::application::Application;
use super::{Database, messages, write, write_all};

fn mirror(table: &str) -> String {
    format!(
        "[sink.postgres]\nledger = '{table}_ledger'\ntable = '{table}'\nkey = ['id']\n\
         columns = {{ id = 'payload[0]', email = 'payload[1]' }}"
    )
}

async fn a_unique_value_waits_for_the_locked_message_that_frees_it(database: &Database) {
    database
        .create("users (id int PRIMARY KEY, email varchar(9) UNIQUE)")
        .await;
    let sink = database.open(&mirror("users"), "ORDERS").await;
    write(&*sink, messages(1, &[r#"[1,"a"]"#]), &[]).await;
    let mut application = Application::connect(database).await;
    application.run("BEGIN").await.unwrap();
    application
        .run("SELECT * FROM users WHERE id = 1 FOR UPDATE")
        .await
        .unwrap();
    let batch = messages(2, &[r#"[3,"c"]"#, r#"[1,"b"]"#, r#"[2,"a"]"#]);
    let failed = write_all(&*sink, batch.clone()).await;
    assert!(
        matches!(
            failed[..],
            [(3, Fault::Throttled { .. }), (4, Fault::Throttled { .. })]
        ),
        "{failed:?}"
    );
    application.run("COMMIT").await.unwrap();
    write(&*sink, batch, &[]).await;
    write(&*sink, messages(5, &[r#"[4,"a"]"#]), &[(5, "unique")]).await;
    assert_eq!(
        database.sql("SELECT * FROM users ORDER BY id").await,
        ["1|b", "2|a", "3|c"]
    );
}

/// The application commits a row while the mirror waits: in its insert, in its commit, or between
/// its two statements.
async fn a_mirror_updates_the_row_that_the_application_inserts_meanwhile(database: &Database) {
    database
        .sql(
            "CREATE TABLE colliding (id int PRIMARY KEY, email text);
         CREATE TABLE deferring (id int PRIMARY KEY INITIALLY DEFERRED, email text);
         CREATE TABLE pausing (id int PRIMARY KEY, email text);
         CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
         CREATE TRIGGER pause AFTER UPDATE ON pausing EXECUTE FUNCTION pause()",
        )
        .await;
    let mut application = Application::connect(database).await;
    for table in ["colliding", "deferring", "pausing"] {
        let insert = format!(
            "BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO {table} VALUES (1, 'stub')"
        );
        application.run(&insert).await.unwrap();
        let writing = eventually("the write meets no lock timeout", async || {
            let sink = database.open(&mirror(table), "ORDERS").await;
            let failed = write_all(&*sink, messages(1, &[r#"[1,"a"]"#])).await;
            ensure(!matches!(failed[..], [(_, Fault::Throttled { .. })]), table).map(|()| failed)
        });
        let committing = async {
            eventually_promptly("the mirror waits", async || {
                let waiting = database
                    .sql("SELECT 1 FROM pg_locks WHERE NOT granted")
                    .await;
                ensure(!waiting.is_empty(), table)
            })
            .await;
            application.run("COMMIT").await.unwrap();
        };
        let (failed, ()) = tokio::join!(writing, committing);
        assert_eq!(failed, [], "{table}");
        assert_eq!(
            database.sql(&format!("SELECT * FROM {table}")).await,
            ["1|a"],
            "{table}"
        );
    }
}

#[tokio::test]
async fn on_postgres() {
    let database = Database::Postgres(Postgres::start().await);
    a_unique_value_waits_for_the_locked_message_that_frees_it(&database).await;
    Box::pin(a_mirror_updates_the_row_that_the_application_inserts_meanwhile(&database)).await;
}

#[tokio::test]
async fn on_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    a_unique_value_waits_for_the_locked_message_that_frees_it(&database).await;
}
