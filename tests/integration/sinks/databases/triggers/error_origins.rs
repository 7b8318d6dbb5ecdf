//! The same SQLSTATE of PostgreSQL means different things from a trigger and from the server.

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Postgres;
use jetsink_message::envelope::builder;

use crate::sinks::databases::{Database, open};

const COLUMNS: &str = "columns = { id = 'stream_sequence', code = 'payload.code' }";

/// Writes twenty messages from the sequence `first` on, until none is deferred. Every fifth message
/// has this code. Returns the faults.
async fn write(sink: &dyn Sink, first: u64, code: &str) -> Vec<Fault> {
    let mut pending: Vec<_> = (first..first + 20).collect();
    let mut faults = Vec::new();
    while !pending.is_empty() {
        let batch = pending.drain(..).map(|sequence| {
            let code = if sequence % 5 == 2 { code } else { "good" };
            let payload = format!(r#"{{"code":"{code}"}}"#);
            builder::envelope(sequence).payload(payload).build()
        });
        let batch = batch.collect();
        for (sequence, fault) in write_now(sink, batch).await {
            if fault == Fault::Deferred {
                pending.push(sequence);
            } else {
                faults.push(fault);
            }
        }
    }
    faults
}

#[tokio::test]
async fn an_error_that_a_postgres_trigger_raises_is_a_refusal_unless_it_asks_for_a_retry() {
    let database = Database::Postgres(Postgres::start().await);
    let table = "CREATE TABLE orders (id bigint, code text, stream text, timestamp timestamptz, UNIQUE (stream, id, timestamp));
        CREATE FUNCTION validate() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF NEW.code <> 'good' THEN RAISE 'CANARY' USING ERRCODE = NEW.code; END IF; RETURN NEW; END $$;
        CREATE TRIGGER validate BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION validate()";
    database.sql(table).await;
    let sink = open(&database.sink(COLUMNS)).await;
    let cases = [
        ("23514", "Refused", 4),
        ("42501", "Refused", 4),
        ("23505", "Refused", 4),
        ("U0001", "Refused", 4),
        ("23503", "MissingReference", 4),
        ("40001", "Throttled", 20),
    ];
    for (first, (code, expected, count)) in (1..).step_by(100).zip(cases) {
        let faults = format!("{:?}", write(&*sink, first, code).await);
        let found = faults.matches(&format!(" {expected}")).count();
        assert!(
            faults.starts_with(&format!("[{expected}")),
            "{code}: {faults}"
        );
        assert_eq!(found + 1, count, "{code}: {faults}");
        assert!(!faults.contains("CANARY"), "{faults}");
    }
}

#[tokio::test]
async fn a_missing_postgres_partition_by_value_holds_up_only_its_rows() {
    let server = Postgres::start().await;
    let without_plpgsql = format!(
        "postgres://sink:made-up@127.0.0.1:{}/postgres",
        server.port()
    );
    let urls = [server.url(), without_plpgsql];
    let database = Database::Postgres(server);
    let role =
        "CREATE ROLE sink LOGIN PASSWORD 'made-up'; REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC";
    database.sql(role).await;
    let with_key =
        "CREATE TABLE orders (id bigint, code text, stream_created timestamptz, PRIMARY KEY (code))
            PARTITION BY LIST (code);
        CREATE TABLE good PARTITION OF orders FOR VALUES IN ('good')";
    let below_time =
        "CREATE TABLE orders (id bigint, code text, stream text, timestamp timestamptz,
            PRIMARY KEY (code, stream, id, timestamp)) PARTITION BY RANGE (timestamp);
        CREATE TABLE ever PARTITION OF orders DEFAULT PARTITION BY LIST (code);
        CREATE TABLE good PARTITION OF ever FOR VALUES IN ('good')";
    for (table, key) in [(with_key, "key = ['code']"), (below_time, "")] {
        for url in &urls {
            let script = format!(
                "DROP TABLE IF EXISTS orders; {table}; GRANT ALL ON orders, good TO sink;
                GRANT SELECT ON ALL TABLES IN SCHEMA public TO sink"
            );
            database.sql(&script).await;
            let sink = open(&database.sink(&format!("url = '{url}'\n{COLUMNS}\n{key}"))).await;
            sink.memory().note_stream(1, None, None).await;
            let faults = write(&*sink, 1, "new").await;
            let waits_alone = |fault| matches!(fault, &Fault::PlaceDown { .. });
            assert!(
                faults.len() == 4 && faults.iter().all(waits_alone),
                "{table}: {faults:?}"
            );
            assert_eq!(database.sql("SELECT max(id) FROM orders").await, ["20"]);
        }
    }
}
