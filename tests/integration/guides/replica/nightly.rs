//! The source is PostgreSQL with real Debezium. Only `tests/run.sh nightly` runs this module.

use std::process::Stdio;

use jetsink::disposition::Rng;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;
use tokio_postgres::SimpleQueryMessage;

use super::articles::{self, Articles};
use super::{Replica, random_change};
use crate::guides::all_tables::SHOWN_DATABASE;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;
use crate::servers::Postgres;
use crate::servers::postgres::connect;
use crate::support::shell::assert_ended;
use crate::support::{DEADLINE, clean_command, tool};

/// The number of statements that change rows.
const CHANGES: usize = 20_000;
const KILLS: usize = 3;
const TABLES: [&str; 10] = [
    "teams",
    "users",
    "orders",
    "slots",
    "payments",
    "audit.orders",
    "marks",
    "articles",
    "prices",
    "codes",
];
const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// The guide's settings that do not describe the connection, as the embedded engine names them.
fn settings_of_guide() -> Vec<String> {
    let section = guide("replica#Set up Debezium");
    let (_, settings) = blocks(&section, "properties")[0]
        .split_once("offsets.dat")
        .unwrap();
    let lines = settings
        .lines()
        .filter(|line| line.starts_with("debezium."));
    lines
        .map(|line| {
            line.replace("debezium.source.", "")
                .replace("debezium.format.value.", "converter.")
        })
        .collect()
}

struct Source {
    /// Comes first, so that Debezium ends before its server.
    _debezium: Child,
    server: Postgres,
    random: Rng,
    articles: Articles,
    placeholders: usize,
    /// Two lines for each event: its topic, and the event.
    output: Lines<BufReader<ChildStdout>>,
}

impl Source {
    async fn start() -> Self {
        let mut server = Postgres::start().await;
        server.sql("ALTER SYSTEM SET wal_level = logical").await;
        server.sql("ALTER SYSTEM SET fsync = off").await;
        server.restart().await;
        server.sql(&articles::SCHEMA.join(";")).await;
        server.sql(include_str!("shop.sql")).await;
        // The guide's last statement would keep the placeholders away.
        let section = guide("replica#Set up Debezium");
        let (preparation, _) = blocks(&section, "sql")[0].rsplit_once('\n').unwrap();
        server.sql(preparation).await;
        let mut debezium = Command::from(clean_command(tool("debezium")))
            .args([&server.port().to_string(), Postgres::PASSWORD])
            .args(settings_of_guide())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        Self {
            server,
            random: Rng::seeded(1),
            articles: Articles::default(),
            placeholders: 0,
            output: BufReader::new(debezium.stdout.take().unwrap()).lines(),
            _debezium: debezium,
        }
    }

    async fn next_line(&mut self) -> String {
        let line = timeout(DEADLINE, self.output.next_line()).await;
        line.expect("Debezium is silent")
            .unwrap()
            .expect("Debezium has ended")
    }

    /// Publishes Debezium's events, up to the first event that contains this text.
    async fn publish_until(&mut self, replica: &Replica, text: &str) {
        loop {
            let topic = self.next_line().await;
            let event = self.next_line().await;
            replica.shell.client.publish(&topic, event.as_str()).await;
            self.placeholders += usize::from(event.contains(PLACEHOLDER));
            if event.contains(text) {
                return;
            }
        }
    }

    async fn publish_changes(&mut self, replica: &Replica, mut count: usize) {
        let client = connect(self.server.port()).await.unwrap();
        for sql in self.articles.next_round(&mut self.random) {
            client.batch_execute(&sql).await.unwrap();
        }
        while count > 0 {
            let number = self.random.below(9);
            let sql = match self.random.below(20) {
                0 => format!(
                    "UPDATE slots SET position = 2 * {number} + 1 - position WHERE position - {number} IN (0, 1)"
                ),
                1 => format!(
                    "UPDATE payments SET year = 2025 + 2026 - year WHERE order_id % 20 = {number}"
                ),
                2 => format!("UPDATE codes SET code = -code WHERE abs(code) = {number}"),
                _ => random_change(&mut self.random),
            };
            match client.simple_query(&sql).await {
                Ok(responses) => {
                    count -= usize::from(matches!(
                        responses.last(),
                        Some(SimpleQueryMessage::CommandComplete(1..))
                    ))
                }
                Err(error) => assert!(error.code().unwrap().code().starts_with("23"), "{error:?}"),
            }
        }
        self.server.sql("INSERT INTO marks DEFAULT VALUES").await;
        self.publish_until(replica, r#""table":"marks""#).await;
    }
}

#[tokio::test]
async fn a_copy_from_real_debezium_equals_its_source() {
    let mut source = Source::start().await;
    let server = Postgres::start().await;
    server
        .sql("CREATE ROLE jetsink LOGIN PASSWORD 'right'; ALTER DATABASE postgres OWNER TO jetsink")
        .await;
    let url = format!("postgres://jetsink@127.0.0.1:{}/postgres", server.port());
    let mut replica = Replica::new(Database::Postgres(server)).await;
    replica.shell.variables.push(("PGPASSWORD", "right"));
    let setup = replica.section("Set up Debezium");
    let new_stream = format!("nats stream rm --force CDC && {}", blocks(&setup, "sh")[0]);
    replica.shell.run(&new_stream).await.assert_success();
    let recipe = replica
        .section("Make the copy")
        .replace(SHOWN_DATABASE, &url);
    let commands = blocks(&recipe, "sh");

    source.publish_until(&replica, r#""snapshot":"last""#).await;
    let load_schema = format!("SOURCE='{}'\n{}", source.server.url(), commands[0]);
    replica.shell.run(&load_schema).await.assert_success();
    replica.sql(blocks(&recipe, "sql")[0]).await;
    let (init, run) = commands[1].split_once('\n').unwrap();
    assert_ended(&replica.shell.run(init).await, 0, "Wrote 11 pipelines");

    let count = CHANGES.div_ceil(2 * KILLS + 1);
    let publish = async || source.publish_changes(&replica, count).await;
    Box::pin(replica.run_with_faults(&format!("exec {run}"), KILLS, publish)).await;
    assert!(source.placeholders > 0);

    // The source has deleted this row while Debezium missed its changes.
    replica.sql("INSERT INTO slots VALUES (100, 100)").await;
    let reload = replica
        .section("Reloading a table")
        .replace("customers", "slots");
    replica
        .shell
        .run(blocks(&reload, "sh")[0])
        .await
        .assert_success();
    source.server.sql(blocks(&reload, "sql")[0]).await;
    source
        .publish_until(&replica, r#""after":{"id":9,"position""#)
        .await;
    let ran = replica
        .shell
        .run(&format!("{run} --until-end"))
        .await
        .assert_success();
    assert!(!ran.err.contains("second snapshot"), "{}", ran.err);

    for table in TABLES {
        let sql = format!("SELECT whole::text FROM {table} whole ORDER BY 1");
        let expected = source.server.sql(&sql).await;
        assert!(!expected.is_empty(), "{table}");
        assert_eq!(replica.sql(&sql).await, expected, "{table}");
    }
    replica
        .shell
        .run("jetsink audit -c pipelines")
        .await
        .assert_success();
}
