//! Rows that fail for reasons that are on no list, locks, and missing parents.

use std::sync::Arc;
use std::time::Duration;

use jetsink_conformance::blame::{self, Behaviour, Misbehave};
use jetsink_conformance::{self as conformance, write_now};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Clickhouse, Postgres};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, ensure, eventually};
use jetsink_sinks_kit::conformance::{message, messages};
use serde_json::json;
use tokio::time::Instant;

use super::{Unreliable, only_letter};
use crate::sinks::{clickhouse, postgres};

const IDENTITY: &str = "stream text, stream_sequence bigint, timestamp timestamptz, PRIMARY KEY (stream, stream_sequence, timestamp)";

/// A trigger whose lookup finds no row, or that raises the code of a lock wait.
impl Misbehave for Unreliable<'_, Postgres> {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let failure = if behaviour == Behaviour::Throttles {
            "RAISE SQLSTATE '55P03'"
        } else {
            "SELECT 1 INTO STRICT NEW.stream_sequence WHERE false"
        };
        let condition = condition(behaviour, "(NEW.payload ->> 'n')::int", "random() < 0.33");
        Box::pin(async move {
            self.0
                .sql(&format!(
                    "CREATE OR REPLACE FUNCTION fails() RETURNS trigger LANGUAGE plpgsql AS
                 $$ BEGIN IF {condition} THEN {failure}; END IF; RETURN NULL; END $$"
                ))
                .await;
        })
    }
}

/// A constraint that throws a code which is on no list, or the code for too many parts.
impl Misbehave for Unreliable<'_, Clickhouse> {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let code = if behaviour == Behaviour::Throttles {
            252
        } else {
            395
        };
        let condition = condition(
            behaviour,
            "stream_sequence",
            "rand(stream_sequence) % 3 = 0",
        );
        Box::pin(async move {
            let check = format!("NOT throwIf({condition}, 'no', toInt32({code}))");
            self.0.sql(&format!(
                "ALTER TABLE orders DROP CONSTRAINT IF EXISTS fails, ADD CONSTRAINT fails CHECK {check}"
            ))
            .await;
        })
    }
}

fn condition(behaviour: Behaviour, sequence: &str, chance: &str) -> String {
    match behaviour {
        Behaviour::FailsFor(bad) => format!("{sequence} = {bad}"),
        Behaviour::FailsAtRandom => chance.into(),
        Behaviour::Works => format!("{sequence} < 0"),
        Behaviour::Fails | Behaviour::Throttles => format!("{sequence} > 0"),
    }
}

fn conformance_rig<Stored: Future<Output = Vec<u64>>>(
    sink: Arc<dyn Sink>,
    stored: impl Fn() -> Stored + Send + Sync + 'static,
) -> conformance::Rig {
    let runtime = tokio::runtime::Handle::current();
    let stored = Box::new(move || tokio::task::block_in_place(|| runtime.block_on(stored())));
    conformance::Rig {
        sink,
        stored,
        ordered: false,
        refused: None,
        largest: message(2),
    }
}

fn postgres_settings(rig: &Rig, url: &str, table: &str) -> Settings {
    let mut settings = rig.settings();
    settings.unset("sink").merge(&Settings::parse(&format!(
        "[sink]\ntype = \"postgres\"\n[sink.postgres]\nurl = {url:?}\ntable = \"t\"\n{table}"
    )));
    settings
}

async fn rows_are(server: &Postgres, query: &str, expected: &[&str]) {
    eventually(query, async || {
        let rows = server.sql(query).await;
        ensure(rows == expected, format!("{rows:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_postgres_sink_follows_the_rule_of_blame() {
    let server = Arc::new(Postgres::start().await);
    let sink = postgres::open(&server.url(), "table = \"orders\"")
        .await
        .unwrap();
    Unreliable(&*server).behave(Behaviour::Works).await;
    // Deferred, so that only the whole way of a new row meets it.
    server.sql("CREATE CONSTRAINT TRIGGER fails AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fails()").await;
    let read = Arc::clone(&server);
    let rig = conformance_rig(sink, move || {
        let server = Arc::clone(&read);
        async move { postgres::stored(&server, "orders").await }
    });
    blame::run(&rig, &Unreliable(&*server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clickhouse_sink_follows_the_rule_of_blame() {
    let server = Arc::new(Clickhouse::start().await);
    server
        .sql("SET allow_custom_error_code_in_throwif = 1")
        .await;
    let sink = clickhouse::open(&server.url(), "table = \"orders\"")
        .await
        .unwrap();
    let read = Arc::clone(&server);
    let rig = conformance_rig(sink, move || {
        let server = Arc::clone(&read);
        async move { clickhouse::stored(&server, "orders").await }
    });
    blame::run(&rig, &Unreliable(&*server)).await;
}

#[tokio::test]
async fn a_rehearsal_that_meets_a_unique_value_proves_nothing() {
    let server = Postgres::start().await;
    server
        .sql(&format!("CREATE TABLE t (n int, {IDENTITY})"))
        .await;
    let sink = postgres::open(
        &server.url(),
        "table = \"t\"\ncolumns = { n = \"payload.n\" }",
    )
    .await
    .unwrap();
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert_eq!(sink.rehearsal().unwrap().rehearse().await, Some(true));
    server.sql("CREATE UNIQUE INDEX ON t (n)").await;
    assert_eq!(sink.rehearsal().unwrap().rehearse().await, None);
    assert_eq!(postgres::stored(&server, "t").await, [1]);
}

#[tokio::test]
async fn on_a_quiet_stream_a_known_good_row_decides() {
    let server = Postgres::start().await;
    server
        .sql(&format!(
            "CREATE TABLE t (tenant text, v text CHECK (jsonb_typeof(v::jsonb) <> ''), {IDENTITY}); CREATE ROLE sink LOGIN PASSWORD 'made-up';
             GRANT SELECT, INSERT ON t TO sink; ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (tenant = 'a')"
        ))
        .await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let url = format!(
        "postgres://sink:made-up@127.0.0.1:{}/postgres",
        server.port()
    );
    let mut settings = postgres_settings(
        &rig,
        &url,
        "columns = { tenant = \"payload.tenant\", v = \"payload.v\" }",
    );
    settings
        .set("delivery.retry.initial", "20ms")
        .set("delivery.retry.max", "200ms");
    rig.client
        .publish("src.a", r#"{"tenant":"a","v":{}}"#)
        .await;
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let bodies = [
        json!({ "tenant": "b" }),
        json!({ "tenant": "a", "v": "[".repeat(60_000) }),
    ];
    let bad = rig
        .client
        .publish_many(
            "src.a",
            bodies.map(|body| body.to_string().into_bytes()).into(),
        )
        .await;
    // Each verdict takes many tries, and each try opens a new connection.
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(
        (
            rig.dead_letters().await,
            postgres::stored(&server, "t").await
        ),
        (bad, vec![1])
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_locked_row_waits_alone_and_gets_no_dead_letter() {
    let server = Postgres::start().await;
    server.sql("CREATE TABLE t (k int PRIMARY KEY, v int, stream_created timestamptz, stream_sequence bigint); INSERT INTO t VALUES (0, 0)").await;
    let other = connect(server.port()).await.unwrap();
    other
        .batch_execute("BEGIN; SELECT * FROM t FOR UPDATE")
        .await
        .unwrap();
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = postgres_settings(
        &rig,
        &server.url(),
        "columns = { k = \"payload.k\", v = \"payload.v\" }\nkey = [\"k\"]",
    );
    settings
        .set("delivery.max_attempts", 1)
        .set("delivery.retry.max", "500ms");
    let bodies = [1, 2, 0, 3, 4, 5].map(|key| json!({ "k": key, "v": 1 }).to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.into()).await;
    let mut daemon = Daemon::start(&settings, &[]);
    rows_are(&server, "SELECT sum(v) FROM t", &["5"]).await;
    daemon
        .not_ready_because(
            "messages_waiting: stream sequence 3 waits: another session holds a lock",
        )
        .await;
    other.batch_execute("ROLLBACK").await.unwrap();
    rig.drained().await;
    rows_are(&server, "SELECT sum(v) FROM t", &["6"]).await;
    assert_eq!(rig.dead_letters().await, [0; 0]);
    daemon.stop().await;
}

#[tokio::test]
async fn a_missing_parent_gets_the_longest_delay() {
    let server = Postgres::start().await;
    server.sql(&format!("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1); CREATE TABLE t (n int REFERENCES p, {IDENTITY})")).await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = postgres_settings(&rig, &server.url(), "columns = { n = \"payload.n\" }");
    settings
        .set("delivery.retry.initial", "5ms")
        .set("delivery.retry.max", "6s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let began = Instant::now();
    rig.client
        .publish_many(
            "src.a",
            vec![br#"{"n":1}"#.to_vec(), br#"{"n":2}"#.to_vec()],
        )
        .await;
    rig.drained().await;
    assert!(
        began.elapsed() >= Duration::from_secs(6),
        "{:?}",
        began.elapsed()
    );
    assert!(
        only_letter(&rig).await["error"]
            .as_str()
            .unwrap()
            .contains("a row in another table is missing")
    );
    daemon.stop().await;
}
