//! The source and the copy are PostgreSQL.

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Debezium, Postgres};
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{ensure, eventually, eventually_promptly};
use rustix::process::Signal;
use tokio_postgres::SimpleQueryMessage;

use super::{Replica, SOURCE_PASSWORD, guide_properties, setup_guide};
use crate::guides::all_tables::SHOWN_DATABASE;
use crate::guides::blocks;
use crate::guides::replica::articles::{self, Articles};
use crate::guides::replica::random_change;
use crate::guides::replica::reload_steps::checksums;
use crate::guides::table_recipes::database::Database;

/// The number of statements that change rows.
const CHANGES: usize = 20_000;
const KILLS: usize = 3;
/// More rows than one chunk of an incremental snapshot has.
const NOTES: u64 = 2500;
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

struct Source {
    server: Database,
    port: u16,
    random: Rng,
    articles: Articles,
}

impl Source {
    async fn start() -> Self {
        let mut server = Postgres::start().await;
        server.sql("ALTER SYSTEM SET wal_level = logical").await;
        server.sql("ALTER SYSTEM SET fsync = off").await;
        server.restart().await;
        server.sql(&articles::SCHEMA.join(";")).await;
        server.sql(include_str!("shop.sql")).await;
        // The guide's last statement would keep the placeholders away, so it runs later.
        let guide = setup_guide();
        let (preparation, _) = blocks(&guide, "sql")[0].rsplit_once('\n').unwrap();
        let user = format!("CREATE ROLE debezium LOGIN REPLICATION PASSWORD '{SOURCE_PASSWORD}'");
        server.sql(&user).await;
        server.sql(preparation).await;
        Self {
            port: server.port(),
            server: Database::Postgres(server),
            random: Rng::seeded(1),
            articles: Articles::default(),
        }
    }

    fn debezium_properties(&self) -> String {
        guide_properties(0)
            .replace("port=5432", &format!("port={}", self.port))
            .replace("dbname=shop", "dbname=postgres")
    }

    /// Changes an article but not its long value, and returns the event.
    async fn change_headline(&self, replica: &Replica, headline: &str) -> String {
        let update = format!("UPDATE articles SET headline = '{headline}' WHERE id = 0");
        self.server.sql(&update).await;
        replica
            .newest_event_has("shop.public.articles", headline)
            .await
    }

    /// Shows that the guide's `REPLICA IDENTITY FULL` replaces the placeholders by the long values.
    async fn end_placeholders(&self, replica: &Replica) {
        let event = self.change_headline(replica, "default identity").await;
        assert!(event.contains(PLACEHOLDER), "{event}");
        let guide = setup_guide();
        let full_identity = blocks(&guide, "sql")[0].lines().last().unwrap();
        self.server.sql(full_identity).await;
        let event = self.change_headline(replica, "full identity").await;
        assert!(!event.contains(PLACEHOLDER), "{event}");
        // With a placeholder, this change would become a dead letter.
        self.server
            .sql("UPDATE articles SET id = -1 WHERE id = 0")
            .await;
    }

    /// Starts Debezium, and loads the schema into a new copy. Also returns the guide's `init` and `run`.
    async fn start_copy(&self, properties: &str) -> (Replica, Debezium, [String; 2]) {
        let server = Postgres::start().await;
        server
            .sql("CREATE ROLE jetsink LOGIN PASSWORD 'right'; ALTER DATABASE postgres OWNER TO jetsink")
            .await;
        let url = format!("postgres://jetsink@127.0.0.1:{}/postgres", server.port());
        let mut replica = Replica::new(Database::Postgres(server)).await;
        replica.shell.variables.push(("PGPASSWORD", "right"));
        let debezium = replica.start_debezium(properties).await;
        let recipe = replica
            .section("Make the copy")
            .replace(SHOWN_DATABASE, &url);
        let commands = blocks(&recipe, "sh");
        let load_schema = format!("SOURCE='{}'\n{}", self.server.address(), commands[0]);
        replica.shell.run(&load_schema).await.assert_success();
        replica.sql(blocks(&recipe, "sql")[0]).await;
        let (init, run) = commands[2].split_once('\n').unwrap();
        (replica, debezium, [init, run].map(str::to_owned))
    }

    /// Takes the first two steps of a reload, and returns the noted sequence.
    async fn reload(&self, replica: &Replica, table: &str) -> usize {
        let steps = replica.reload_steps(table);
        assert_eq!(steps.check(&self.server).await, [""; 0]);
        let sequence = steps.next_sequence().await;
        steps.ask_for_snapshot(&self.server).await;
        sequence
    }

    /// Waits until Debezium has published all earlier changes.
    async fn mark(&self, replica: &Replica) {
        let sql = "INSERT INTO marks DEFAULT VALUES RETURNING id";
        let row = format!(r#""after":{{"id":{}}}"#, self.server.sql(sql).await[0]);
        replica.newest_event_has("shop.public.marks", &row).await;
    }

    /// A migration creates a table with long values, which is then reloaded while its rows change.
    async fn reload_new_table_under_traffic(&self, replica: &Replica, init: &str, run: &str) {
        let migration = "CREATE TABLE notes (id int PRIMARY KEY, seen int, price numeric, body text, vector float8[]);
            ALTER TABLE notes ALTER body SET STORAGE EXTERNAL, ALTER vector SET STORAGE EXTERNAL";
        let rows = format!(
            "INSERT INTO notes SELECT n, 0, 1.500, repeat(md5(n::text), 70), array_fill(n / 8.0::float8, ARRAY[280])
             FROM generate_series(1, {NOTES}) n"
        );
        self.server.sql(&format!("{migration}; {rows}")).await;
        replica.sql(&format!("SET ROLE jetsink; {migration}")).await;
        self.mark(replica).await;
        let advice = replica.shell.run(init).await.assert_success().err;
        let problems = replica
            .reload_steps("public.notes")
            .check(&self.server)
            .await;
        assert_eq!(problems, ["long values need REPLICA IDENTITY FULL"]);
        assert!(advice.contains("REPLICA IDENTITY FULL"), "{advice}");
        let full_identity = "ALTER TABLE notes REPLICA IDENTITY FULL";
        self.server.sql(full_identity).await;
        replica.sql(full_identity).await;

        replica
            .shell
            .run(&format!("{run} --until-end"))
            .await
            .assert_success();
        replica.sql("DELETE FROM notes WHERE id % 2 = 0").await;
        let daemon = replica.shell.start(&format!("exec {run}"));
        let sequence = self.reload(replica, "public.notes").await;
        let mut random = Rng::seeded(2);
        eventually_promptly("the snapshot has ended", async || {
            let id = random.below(NOTES) + 1;
            let update = format!("UPDATE notes SET seen = seen + 1 WHERE id = {id}");
            self.server.sql(&update).await;
            let copied = replica
                .sql("SELECT count(*), max(seen) > 0 FROM notes")
                .await;
            ensure(
                copied == [format!("{NOTES}|t")],
                format!("{copied:?} {}", daemon.log()),
            )
        })
        .await;
        replica
            .has_snapshot_of("public.notes", sequence, usize::try_from(NOTES).unwrap())
            .await;
        self.mark(replica).await;
        daemon.signal(Signal::TERM);
        daemon.ends().await.assert_success();
    }

    async fn publish_changes(&mut self, replica: &Replica, mut count: usize) {
        let client = connect(self.port).await.unwrap();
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
        self.mark(replica).await;
    }
}

#[tokio::test]
async fn a_copy_from_real_debezium_equals_its_source() {
    let mut source = Source::start().await;
    let (replica, _debezium, [init, run]) = &source.start_copy(&source.debezium_properties()).await;
    assert_ended(&replica.shell.run(init).await, 0, "Wrote 11 pipelines");

    let count = CHANGES.div_ceil(2 * KILLS + 1);
    let publish = async || source.publish_changes(replica, count).await;
    Box::pin(replica.run_with_faults(&format!("exec {run}"), KILLS, publish)).await;
    source.end_placeholders(replica).await;

    Box::pin(source.reload_new_table_under_traffic(replica, init, run)).await;
    // The reload has added the subject of the signal table.
    let leave_out = "touch pipelines/shop.public.debezium_signal.toml.off";
    let ran = replica
        .shell
        .run(&format!("{leave_out} && {run} --until-end"))
        .await
        .assert_success();
    assert!(!ran.err.contains("second snapshot"), "{}", ran.err);

    for table in TABLES {
        let sql = format!("SELECT whole::text FROM {table} whole ORDER BY 1");
        let expected = source.server.sql(&sql).await;
        assert!(!expected.is_empty(), "{table}");
        assert_eq!(replica.sql(&sql).await, expected, "{table}");
    }
    // Each audit reads the whole stream, so one command for all pipelines can miss its deadline.
    let files = replica.shell.run("ls pipelines/shop.*.toml").await.text();
    assert!(files.lines().count() > TABLES.len(), "{files}");
    for file in files.lines() {
        let audit = format!("jetsink audit -c {file}");
        replica.shell.run(&audit).await.assert_success();
    }

    let expected = checksums(&source.server).await;
    let of_notes = format!("public.notes|{NOTES} ");
    assert!(
        expected.iter().any(|row| row.starts_with(&of_notes)),
        "{expected:?}"
    );
    assert_eq!(checksums(&replica.database).await, expected);
    replica
        .sql("UPDATE notes SET vector[200] = 0 WHERE id = 7")
        .await;
    let changed = checksums(&replica.database).await;
    let differences = changed.iter().filter(|row| !expected.contains(row));
    assert_eq!(differences.count(), 1, "{changed:?}");
}

#[tokio::test]
async fn an_incomplete_snapshot_is_noticed_before_any_row_is_deleted() {
    const TABLE: &str = "public.visits";
    let source = Source::start().await;
    source
        .server
        .sql(
            "CREATE TABLE visits (id int, created_at timestamptz, PRIMARY KEY (id, created_at));
             INSERT INTO visits SELECT n, now() FROM generate_series(1, 5000) n;
             CREATE TABLE tags (name text PRIMARY KEY); INSERT INTO tags VALUES ('street')",
        )
        .await;
    let properties = source.debezium_properties();
    let unsafe_properties = properties.replace("debezium.source.driver.stringtype=unspecified", "");
    let (replica, mut debezium, [init, run]) = source.start_copy(&unsafe_properties).await;
    replica.shell.run(&init).await.assert_success();
    let _daemon = replica.shell.start(&format!("exec {run}"));
    source.server.sql("UPDATE tags SET name = 'straße'").await;
    replica.comes_to_equal(&source.server).await;

    // The copy has missed a new row and a delete.
    replica
        .sql("UPDATE visits SET id = 0 WHERE id = 5000")
        .await;
    let rows = "SELECT count(*), min(id), max(id) FROM visits";
    let sequence = source.reload(&replica, TABLE).await;
    eventually("Debezium has given up the snapshot", async || {
        let log = debezium.file("log");
        ensure(log.contains("operator does not exist"), log)
    })
    .await;
    source.mark(&replica).await;
    replica.has_snapshot_of(TABLE, sequence, 1024).await;
    assert_ne!(
        checksums(&replica.database).await,
        checksums(&source.server).await
    );
    assert_eq!(replica.sql(rows).await, ["5000|0|4999"]);

    debezium.restart(&replica.with_server(&properties));
    source.mark(&replica).await;
    let sequence = source.reload(&replica, TABLE).await;
    source
        .server
        .sql("DELETE FROM visits WHERE id IN (1, 4000)")
        .await;
    replica.has_snapshot_of(TABLE, sequence, 4998).await;
    assert_eq!(replica.sql(rows).await, ["4999|0|5000"]);

    let steps = replica.reload_steps(TABLE);
    steps.truncate().await;
    steps.ask_for_snapshot(&source.server).await;
    replica.comes_to_equal(&source.server).await;
    assert_eq!(replica.sql(rows).await, ["4998|2|5000"]);
}
