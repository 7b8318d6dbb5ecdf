//! Inserts that exceed the server's statement timeout.

use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::servers::{Mysql, Postgres, postgres};
use jetsink_sinks_kit::conformance::message;

use crate::guides::table_recipes::database::{Database, write_all};

const ORDERS: &str = "[sink.postgres]\ntable = 'orders'";
const COUNT: &str = "SELECT count(*) FROM orders";

/// The trigger of the table takes 0.3 s for each message, except that message 20 takes a minute.
/// The timeout is three seconds.
async fn assert_inserts_are_split(database: &Database) {
    let sink = database.open(ORDERS, "ORDERS").await;
    assert!(sink.profile().takes_large_batches);
    assert_eq!(write_all(&*sink, (1..=12).map(message).collect()).await, []);
    assert_eq!(database.sql(COUNT).await, ["12"]);
    assert!(!sink.profile().takes_large_batches);

    let failed = write_all(&*sink, (19..=21).map(message).collect()).await;
    assert!(
        matches!(failed[..], [(20, Fault::Throttled { .. })]),
        "{failed:?}"
    );
    assert_eq!(database.sql(COUNT).await, ["14"]);
}

#[tokio::test]
async fn postgres_splits_an_insert_that_exceeds_the_statement_timeout() {
    let database = Database::Postgres(Postgres::start().await);
    database.open(ORDERS, "ORDERS").await;
    database
        .sql(
            "CREATE FUNCTION work() RETURNS trigger LANGUAGE plpgsql AS
               'BEGIN PERFORM pg_sleep(CASE NEW.stream_sequence WHEN 20 THEN 60 ELSE 0.3 END); RETURN NEW; END';
             CREATE TRIGGER work BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION work();
             ALTER ROLE ALL SET statement_timeout = '3s'",
        )
        .await;
    assert_inserts_are_split(&database).await;
}

#[tokio::test]
async fn mariadb_splits_an_insert_that_exceeds_the_statement_timeout() {
    let database = Database::Mysql(Mysql::start().await);
    database.open(ORDERS, "ORDERS").await;
    database
        .sql("CREATE TRIGGER work BEFORE INSERT ON orders FOR EACH ROW SET @slept = SLEEP(IF(NEW.stream_sequence = 20, 60, 0.3))")
        .await;
    if Mysql::is_mariadb() {
        database.sql("SET GLOBAL max_statement_time = 3").await;
        assert_inserts_are_split(&database).await;
    } else {
        // MySQL's timeout ends only queries.
        database.sql("SET GLOBAL max_execution_time = 3000").await;
        let sink = database.open(ORDERS, "ORDERS").await;
        assert_eq!(write_now(&*sink, (1..=12).map(message).collect()).await, []);
    }
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn postgres_takes_a_lock_for_back_pressure_although_the_statement_timeout_ends_the_wait()
    {
        let server = Postgres::start().await;
        let application = postgres::connect(server.port()).await.unwrap();
        let database = Database::Postgres(server);
        database
            .sql("ALTER ROLE ALL SET statement_timeout = '1s'")
            .await;
        let sink = database.open(ORDERS, "ORDERS").await;
        assert_eq!(write_now(&*sink, vec![message(1)]).await, []);

        application
            .batch_execute("BEGIN; LOCK TABLE orders IN SHARE MODE")
            .await
            .unwrap();
        let batch: Vec<_> = (2..=9).map(message).collect();
        let failed = write_now(&*sink, batch.clone()).await;
        let is_lock = |(_, fault): &(u64, Fault)| matches!(fault, Fault::Throttled { detail, .. } if detail.contains("55P03"));
        assert!(
            failed.len() == 8 && failed.iter().all(is_lock),
            "{failed:?}"
        );

        application.batch_execute("COMMIT").await.unwrap();
        assert_eq!(write_now(&*sink, batch).await, []);
        assert!(sink.profile().takes_large_batches);
    }
}
