//! One write finds all refused rows of its batch, each with its own error.

use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::Proxy;
use jetsink_harness::servers::{Pooler, Postgres};
use serde_json::{Value, json};

use super::{open, order};

const IDENTITY: &str = "stream text, stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp)";
const COLUMNS: &str = "table = 't'\ncolumns = { n = 'payload.n', found = 'payload.name' }";
/// With a trigger before the insert, only the insert can tell whether a row is refused.
const TRIGGER: &str = "CREATE FUNCTION mend() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF NEW.n = -7 THEN NEW.n := 7; ELSIF NEW.n = -8 THEN RAISE 'no'; END IF; RETURN NEW; END $$;
    CREATE TRIGGER mend BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION mend()";

async fn server_with_table() -> Postgres {
    let server = Postgres::start().await;
    // PL/pgSQL has a variable named `found`.
    let table = format!(
        "CREATE TABLE t (n int NOT NULL CONSTRAINT positive CHECK (n > 0), found varchar(3), {IDENTITY})"
    );
    server.sql(&table).await;
    server
}

/// `case` gives the body of each message, and a part of its error if it must be refused.
async fn write(
    sink: &Arc<dyn Sink>,
    sequences: RangeInclusive<u64>,
    case: impl Fn(u64) -> (Value, Option<&'static str>) + Send + Sync,
) {
    let batch = sequences
        .clone()
        .map(|own| order(own, &case(own).0.to_string()));
    let mut failed = write_now(&**sink, batch.collect()).await;
    failed.sort_by_key(|(sequence, _)| *sequence);
    let expected: Vec<_> = sequences.filter(|own| case(*own).1.is_some()).collect();
    let found: Vec<_> = failed.iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(found, expected, "{:?}", failed.first());
    for (sequence, fault) in failed {
        assert!(
            matches!(fault, Fault::Refused(_) | Fault::MissingReference { .. }),
            "{fault:?}"
        );
        assert!(
            fault.detail().contains(case(sequence).1.unwrap()),
            "{sequence}: {fault:?}"
        );
    }
}

fn usual(sequence: u64) -> (Value, Option<&'static str>) {
    match sequence % 10 {
        2 => (
            json!({ "n": -1 }),
            Some("23514, table t, constraint positive"),
        ),
        3 => (json!({}), Some("23502, table t, column n")),
        5 => (
            json!({ "n": 1, "name": "four" }),
            Some("22001, table t, column found"),
        ),
        _ => (json!({ "n": 1, "name": "äöü  " }), None),
    }
}

fn assert_few_statements_failed(server: &Postgres) {
    let errors = server.log().matches("ERROR:").count();
    assert!(errors < 10, "{errors}");
}

#[tokio::test]
async fn broken_constraints_are_found_with_the_least_privileges_and_follow_the_table() {
    let server = server_with_table().await;
    server
        .sql(
            "CREATE ROLE sink LOGIN PASSWORD 'made-up'; GRANT SELECT, INSERT ON t TO sink;
              REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC",
        )
        .await;
    let url = format!(
        "postgres://sink:made-up@127.0.0.1:{}/postgres",
        server.port()
    );
    let sink = open(&url, COLUMNS).await.unwrap();
    for _ in 0..2 {
        write(&sink, 1..=500, usual).await;
        assert_eq!(server.sql("SELECT count(*) FROM t").await, ["350"]);
    }
    assert_few_statements_failed(&server);
    server.sql("ALTER TABLE t DROP CONSTRAINT positive").await;
    write(&sink, 501..=600, |_| (json!({ "n": -1 }), None)).await;
    server
        .sql("ALTER TABLE t ALTER found TYPE varchar(4)")
        .await;
    write(&sink, 601..=700, |_| {
        (json!({ "n": 1, "name": "four" }), None)
    })
    .await;
    assert_eq!(server.sql("SELECT count(*) FROM t").await, ["550"]);
}

#[tokio::test]
async fn rare_broken_constraints_fail_only_one_statement() {
    let server = server_with_table().await;
    let sink = open(&server.url(), COLUMNS).await.unwrap();
    for sequences in [1..=1500, 1501..=2500, 2501..=3500] {
        write(&sink, sequences, |sequence| match sequence % 700 {
            0 => (json!({ "n": -1 }), Some("23514")),
            _ => (json!({ "n": 1 }), None),
        })
        .await;
    }
    assert_eq!(server.sql("SELECT count(*) FROM t").await, ["3495"]);
    assert_eq!(server.log().matches("ERROR:").count(), 1);
}

#[tokio::test]
async fn other_refusals_are_found_behind_a_pooler_with_few_subtransactions_at_a_time() {
    let server = server_with_table().await;
    server.sql(TRIGGER).await;
    server
        .sql("ALTER TABLE t ADD top bigint DEFAULT txid_current(); CREATE UNIQUE INDEX one ON t (n) WHERE n = 9;
              CREATE TABLE p (n int PRIMARY KEY); INSERT INTO p VALUES (1), (7), (9);
              ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES p INITIALLY DEFERRED")
        .await;
    let pooler = Pooler::start(&server).await;
    let url = server
        .url()
        .replace(&server.port().to_string(), &pooler.port().to_string());
    let sink = open(&url, COLUMNS).await.unwrap();
    write(&sink, 1..=1000, |sequence| match sequence % 10 {
        6 => (json!({ "n": 6 }), Some("23503")),
        7 => (json!({ "n": -7 }), None),
        8 => (json!({ "n": -8 }), Some("P0001")),
        9 => (
            json!({ "n": 9 }),
            (sequence > 9).then_some("23505, table t, constraint one"),
        ),
        _ => usual(sequence),
    })
    .await;
    assert_eq!(server.sql("SELECT count(*) FROM t").await, ["401"]);
    assert_few_statements_failed(&server);
    let crowded = "SELECT top FROM t GROUP BY top HAVING count(DISTINCT xmin::text) >= 64";
    assert_eq!(server.sql(crowded).await, [""; 0]);
    let left = "SELECT relname FROM pg_class WHERE relname = 'jetsink_parts'";
    assert_eq!(server.sql(left).await, [""; 0]);
}

#[tokio::test]
async fn a_key_gets_its_newest_good_message() {
    for trigger in ["", TRIGGER] {
        let server = Postgres::start().await;
        let table = format!(
            "CREATE TABLE t (id serial, n int CHECK (n > 0), found text PRIMARY KEY,
                 stream_created timestamptz, stream_sequence bigint); {trigger}"
        );
        server.sql(&table).await;
        let sink = open(&server.url(), &format!("{COLUMNS}\nkey = ['found']"))
            .await
            .unwrap();
        sink.memory().note_stream(1_000_000_000, None, None).await;
        write(&sink, 1..=300, |sequence| {
            let is_bad = sequence > 200;
            let body = json!({ "n": if is_bad { 0 } else { sequence }, "name": sequence % 100 });
            (body, is_bad.then_some("23514"))
        })
        .await;
        assert_eq!(
            server.sql("SELECT count(*), min(n), max(n) FROM t").await,
            ["100|101|200"]
        );
    }
}

#[tokio::test]
async fn a_bad_item_is_named_and_keeps_its_whole_message_out() {
    for trigger in ["", TRIGGER] {
        let server = Postgres::start().await;
        let settings = "table = 't'\nrows = 'payload.items'\ncolumns.n = { from = 'item.n', type = 'integer' }";
        let sink = open(&server.url(), settings).await.unwrap();
        server
            .sql(&format!("ALTER TABLE t ADD CHECK (n > 0); {trigger}"))
            .await;
        write(&sink, 1..=300, |sequence| {
            let items = json!([{ "n": 1 }, { "n": sequence % 3 }, { "n": 1 }]);
            match sequence % 3 {
                0 => (json!({ "items": items }), Some("item 1: ")),
                1 => (json!({ "items": items }), None),
                _ => (json!({ "items": [] }), None),
            }
        })
        .await;
        assert_eq!(server.sql("SELECT count(*) FROM t").await, ["300"]);
        assert_few_statements_failed(&server);
    }
}

#[tokio::test]
async fn a_failed_commit_does_not_hang_behind_a_pooler() {
    let server = server_with_table().await;
    let foreign_key = "CREATE TABLE parents (n int PRIMARY KEY); INSERT INTO parents VALUES (1);
        ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES parents DEFERRABLE INITIALLY DEFERRED";
    server.sql(foreign_key).await;
    let proxy = Proxy::start(server.port()).await;
    let pooler = Pooler::for_port(proxy.port()).await;
    let url = server
        .url()
        .replace(&server.port().to_string(), &pooler.port().to_string());
    let sink = open(&url, COLUMNS).await.unwrap();
    proxy.delay_ends_of_responses();
    write(&sink, 1..=3, |n| {
        (json!({ "n": n }), (n > 1).then_some("23503"))
    })
    .await;
    assert_eq!(server.sql("SELECT n FROM t").await, ["1"]);
}

#[tokio::test]
async fn a_domain_that_forbids_null_gets_its_default() {
    let server = Postgres::start().await;
    let table = format!(
        "CREATE DOMAIN amount AS int NOT NULL DEFAULT 7 CHECK (VALUE > 0); CREATE DOMAIN tags AS text[] NOT NULL;
         CREATE TABLE t (n amount, tags tags DEFAULT '{{new}}', {IDENTITY})"
    );
    server.sql(&table).await;
    let columns = "table = 't'
        columns.n = { from = 'payload.n', use_default = true }
        columns.tags = { from = 'payload.tags', use_default = true }";
    let sink = open(&server.url(), columns).await.unwrap();
    write(&sink, 1..=3, |sequence| match sequence {
        2 => (json!({ "n": -1 }), Some("23514")),
        _ => (json!({}), None),
    })
    .await;
    assert_eq!(server.sql("SELECT n, tags FROM t").await, ["7|{new}"; 2]);
}
