//! PostgreSQL and MySQL behind a slow link, where a batch's rows travel with the previous `COMMIT`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jetsink_conformance::{write_now, write_with};
use jetsink_delivery::{Sink, TurnQueue};
use jetsink_disposition::Fault;
use jetsink_harness::audit::store;
use jetsink_harness::servers::{Mysql, Pooler, Postgres};
use jetsink_harness::{Proxy, Rig, RigPlan, Settings};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks::SinkTable;
use jetsink_sinks_kit::conformance::{message, messages};
use serde_json::{Value, json};

use crate::guides::table_recipes::database::Database;

const IDENTITY: &str = "stream text, stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp)";
const NUMBERS: &str = "[sink.postgres]\ntable = 't'\ncolumns.n = 'payload.n'";
/// A trigger that refuses the multiples of 250, only when the transaction commits.
const REFUSAL_AT_COMMIT: &str = "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF NEW.n % 250 = 0 THEN RAISE 'no'; END IF; RETURN NEW; END $$;
    CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()";

/// A database with the table `t`, and a slow link to it.
struct Distant {
    database: Database,
    server_port: u16,
    proxy: Proxy,
    _pooler: Option<Pooler>,
}

impl Distant {
    async fn postgres(has_pooler: bool) -> Self {
        let server = Postgres::start().await;
        let table = format!("CREATE TABLE t (id serial, n int CHECK (n > 0), {IDENTITY})");
        server.sql(&table).await;
        let pooler = match has_pooler {
            true => Some(Pooler::start(&server).await),
            false => None,
        };
        Self::behind(server.port(), pooler, Database::Postgres(server)).await
    }

    async fn mysql() -> Self {
        let server = Mysql::start().await;
        let identity = IDENTITY
            .replace("text", "varbinary(255)")
            .replace("timestamptz", "datetime(6)");
        let table = format!(
            "CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, n int CHECK (n > 0), {identity})"
        );
        server.sql(&table).await;
        Self::behind(server.port(), None, Database::Mysql(server)).await
    }

    async fn each() -> [Self; 3] {
        [
            Box::pin(Self::postgres(false)).await,
            Box::pin(Self::postgres(true)).await,
            Box::pin(Self::mysql()).await,
        ]
    }

    async fn behind(server_port: u16, pooler: Option<Pooler>, database: Database) -> Self {
        let proxy = Proxy::start(pooler.as_ref().map_or(server_port, Pooler::port)).await;
        proxy.slow_down(Duration::from_millis(5));
        Self {
            database,
            server_port,
            proxy,
            _pooler: pooler,
        }
    }

    fn settings(&self, recipe: &str) -> Settings {
        let near = self.database.settings(recipe).text();
        let ports = [self.server_port, self.proxy.port()].map(|port| format!(":{port}"));
        Settings::parse(&near.replace(&ports[0], &ports[1]))
    }

    /// Opens a sink, and lets it measure the distance.
    async fn open(&self, recipe: &str) -> Arc<dyn Sink> {
        let mut root: toml::Table = self.settings(recipe).text().parse().unwrap();
        let table: SinkTable = root.remove("sink").unwrap().try_into().unwrap();
        let source = SourceNames::shared("ORDERS", "sink");
        let sink = table.chosen().open(&source).await.unwrap();
        sink.probe().await.unwrap();
        sink
    }

    /// The settings of a daemon that writes batches of 100 messages.
    fn pipeline(&self, rig: &Rig) -> Settings {
        let mut settings = rig.settings();
        settings
            .unset("sink")
            .set("delivery.batch_size", 100)
            .merge(&self.settings(NUMBERS));
        settings
    }

    /// The stored numbers, in the order of their inserts.
    async fn numbers(&self) -> Vec<u64> {
        let rows = self.database.sql("SELECT n FROM t ORDER BY id").await;
        rows.iter().map(|row| row.parse().unwrap()).collect()
    }
}

fn with_body(sequence: u64, body: &Value) -> Envelope {
    Envelope {
        payload: body.to_string().into(),
        ..message(sequence)
    }
}

/// Writes batches of 100 that all wait for their turns, and returns the failures.
async fn write_backlog(sink: &dyn Sink, backlog: &[Envelope]) -> Vec<(u64, Fault)> {
    let mut turns = TurnQueue::default();
    let writes = backlog.chunks(100).map(|batch| {
        let (turn, turn_over) = turns.take();
        async move {
            let outcome = write_with(sink, batch.to_vec(), turn).await;
            drop(turn_over);
            outcome.failed
        }
    });
    let failed = join_all(Vec::from_iter(writes)).await.into_iter().flatten();
    Vec::from_iter(failed.map(|(record, fault)| (record.identity().sequence, fault)))
}

async fn publish_numbers(rig: &Rig, count: u64) {
    let bodies = (1..=count).map(|n| json!({ "n": n }).to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
}

#[tokio::test]
async fn a_bad_row_in_an_early_insert_is_refused_alone_and_the_order_holds() {
    for distant in Distant::each().await {
        for (first, bad) in [(0, json!(-1)), (1000, json!("text"))] {
            let mut backlog = messages(first + 1..=first + 500);
            backlog[249] = with_body(first + 250, &json!({ "n": bad }));
            let failed = write_backlog(&*distant.open(NUMBERS).await, &backlog).await;
            assert!(
                matches!(failed[..], [(sequence, Fault::Refused(_))] if sequence == first + 250),
                "{failed:?}"
            );
        }
        let good = (1..=500).chain(1001..=1500).filter(|n| n % 1000 != 250);
        assert_eq!(distant.numbers().await, Vec::from_iter(good));
    }
}

#[tokio::test]
async fn no_row_overtakes_a_batch_that_fails_at_its_commit() {
    for (has_pooler, is_strict) in [(false, true), (true, true), (false, false), (true, false)] {
        let distant = Distant::postgres(has_pooler).await;
        distant.database.sql(REFUSAL_AT_COMMIT).await;
        let rig = RigPlan::unlimited_deliveries().start().await;
        publish_numbers(&rig, 600).await;
        let mut settings = distant.pipeline(&rig);
        settings.set("delivery.strict", is_strict);
        store(&rig, &settings).await;
        let good = (1..=600).filter(|n| n % 250 != 0);
        assert_eq!(distant.numbers().await, Vec::from_iter(good));
        assert_eq!(rig.dead_letters().await.len(), 2);
    }
}

#[tokio::test]
async fn a_lost_response_to_a_commit_runs_no_trigger_twice() {
    let distant = Distant::postgres(false).await;
    let counter = "CREATE TABLE seen (n int);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen VALUES (NEW.n); RETURN NEW; END';
        CREATE TRIGGER note BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION note()";
    distant.database.sql(counter).await;
    let sink = distant.open(NUMBERS).await;
    distant.proxy.cut_after_commits(1, 1);
    let failed = write_backlog(&*sink, &messages(1..=300)).await;
    let unknown = Vec::from_iter(failed.iter().map(|(sequence, _)| *sequence));
    assert_eq!(unknown, Vec::from_iter(1..=100));
    assert_eq!(write_now(&*sink, messages(unknown)).await, []);
    let seen = "SELECT count(*), count(DISTINCT n) FROM seen";
    assert_eq!(distant.database.sql(seen).await, ["300|300"]);
}

#[tokio::test]
async fn a_distant_table_gets_the_values_and_refusals_of_a_near_one() {
    let distant = Distant::postgres(false).await;
    let types = "CREATE TYPE mood AS ENUM ('good', 'bad'); CREATE DOMAIN code AS varchar(3)";
    distant.database.sql(types).await;
    let awkward = "a\t\"b\"\\N\n{ä,}'";
    // The type, whether it is sent in arrays, and values of which only the last may be refused.
    let cases = [
        ("text", true, json!([awkward, "", null, "NULL"])),
        ("varchar(3)", true, json!(["abc", "abc  ", "abcd"])),
        ("char(3)", true, json!(["ab", "abc", "abcd"])),
        ("varchar(2)[]", true, json!([["a,", null], [], ["abc"]])),
        ("bit(3)", true, json!(["101", "1011"])),
        ("numeric(4,2)", true, json!([1.25, "3", 100])),
        ("smallint", true, json!([1, true, 70_000])),
        ("boolean", true, json!([true, false, "perhaps"])),
        ("timestamptz(0)", true, json!(["2026-01-02T03:04:05Z"])),
        ("jsonb", true, json!([{ "a": [awkward] }, 1.50, "\u{0}"])),
        ("bytea", true, json!(["AAH/"])),
        ("mood", true, json!(["good", "fair"])),
        ("code", false, json!(["abc", "abcd"])),
        ("interval year", false, json!(["P2Y", "1"])),
    ];
    for (number, (data_type, uses_arrays, values)) in cases.into_iter().enumerate() {
        let mut outcomes = Vec::new();
        for place in ["near", "far"] {
            let table = format!("{place}_{number}");
            let create = format!(
                "CREATE TABLE {table} (v {data_type}, how text DEFAULT left(current_query(), 4), {IDENTITY})"
            );
            distant.database.sql(&create).await;
            let recipe = format!("[sink.postgres]\ntable = '{table}'\ncolumns.v = 'payload.v'");
            let sink = if place == "near" {
                // `COPY` ignores a rule, so its table never gets arrays.
                let rule = format!("CREATE RULE r AS ON INSERT TO {table} DO INSTEAD NOTHING");
                distant.database.sql(&rule).await;
                distant.database.open(&recipe, "ORDERS").await
            } else {
                distant.open(&recipe).await
            };
            let mut refused = Vec::new();
            for (sequence, value) in (1..).zip(values.as_array().unwrap()) {
                let batch = vec![with_body(sequence, &json!({ "v": value }))];
                refused.extend(write_now(&*sink, batch).await.iter().map(|fault| fault.0));
            }
            let ordered = format!("FROM {table} ORDER BY stream_sequence");
            let stored = format!("SELECT stream_sequence, v IS NULL, v {ordered}");
            outcomes.push((distant.database.sql(&stored).await, refused));
            let statements = distant.database.sql(&format!("SELECT how {ordered}")).await;
            let is_insert = place == "far" && uses_arrays;
            let expected = if is_insert { "INSE" } else { "COPY" };
            assert_eq!(statements[0], expected, "{data_type}");
        }
        assert_eq!(outcomes[0], outcomes[1], "{data_type}");
    }
}

#[tokio::test]
async fn a_rule_that_is_added_later_swallows_no_row() {
    let distant = Distant::postgres(false).await;
    let sink = distant.open(NUMBERS).await;
    assert_eq!(write_backlog(&*sink, &messages(1..=200)).await, []);
    let rule = "CREATE RULE r AS ON INSERT TO t DO INSTEAD NOTHING";
    distant.database.sql(rule).await;
    assert_eq!(write_backlog(&*sink, &messages(201..=400)).await, []);
    assert_eq!(distant.numbers().await, Vec::from_iter(1..=400));
}

#[tokio::test]
async fn a_server_that_logs_statements_logs_no_payload() {
    for setting in ["log_statement = 'mod'", "log_min_duration_statement = 0"] {
        let distant = Distant::postgres(false).await;
        let logging = format!("ALTER ROLE postgres SET {setting}");
        distant.database.sql(&logging).await;
        let sink = distant.open(NUMBERS).await;
        let batch = vec![with_body(1, &json!({ "n": 987_654_321 }))];
        assert_eq!(write_now(&*sink, batch).await, []);
        let Database::Postgres(server) = &distant.database else {
            unreachable!()
        };
        let log = server.log();
        assert!(log.contains("COPY") && !log.contains("987654321"), "{log}");
    }
}

#[tokio::test]
async fn a_pipeline_starts_again_with_one_connection_to_its_database() {
    for distant in Distant::each().await {
        let rig = RigPlan::unlimited_deliveries().start().await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let mut settings = distant.pipeline(&rig);
        settings.set("consumer.mode", "create_if_missing");
        publish_numbers(&rig, 1).await;
        store(&rig, &settings).await;
        let before = distant.proxy.connections();
        publish_numbers(&rig, 1).await;
        store(&rig, &settings).await;
        assert_eq!(distant.proxy.connections() - before, 1);
        assert_eq!(distant.numbers().await, [1, 1]);
    }
}

mod timing {
    use super::*;

    /// A gap in the ids shows that the rows were inserted once before.
    #[tokio::test]
    async fn an_early_insert_is_rolled_back_unless_its_batch_gets_the_turn() {
        for distant in Distant::each().await {
            let sink = distant.open(NUMBERS).await;
            let mut turns = TurnQueue::default();
            let (first, _never_over) = turns.take();
            let (second, _) = turns.take();
            tokio::select! {
                biased;
                _ = write_with(&*sink, messages(101..=200), second) => unreachable!(),
                outcome = write_with(&*sink, messages(1..=100), first) => assert!(outcome.failed.is_empty()),
            }
            // This waits for the locks of the early insert.
            distant.database.sql("CREATE INDEX later ON t (n)").await;
            assert_eq!(distant.numbers().await, Vec::from_iter(1..=100));

            assert_eq!(write_now(&*sink, messages(101..=200)).await, []);
            assert_eq!(distant.numbers().await, Vec::from_iter(1..=200));
            let id = distant.database.sql("SELECT id FROM t WHERE n = 101").await;
            assert!(id[0].parse::<u64>().unwrap() > 200, "{id:?}");
        }
    }

    #[tokio::test]
    async fn each_row_of_a_backlog_is_inserted_once() {
        for distant in Distant::each().await {
            let sink = distant.open(NUMBERS).await;
            assert_eq!(write_backlog(&*sink, &messages(1..=1000)).await, []);
            let others = "SELECT count(*), min(id - n), max(id - n) FROM t";
            assert_eq!(distant.database.sql(others).await, ["1000|0|0"]);
        }
    }
}
