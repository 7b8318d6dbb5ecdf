//! The daemon with a database: crashes, outages and bad rows, counted in the table.

mod creation_time;
mod histories;
mod lost_writes;
mod missing_parents;
mod schema_changes;
mod test_row;
mod triggers;

use std::path::PathBuf;
use std::sync::Arc;

use jetsink_config::{Environment, load};
use jetsink_delivery::Sink;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Clickhouse, Mysql, Pooler, Postgres};
use jetsink_harness::{
    Daemon, Rig, RigPlan, Settings, Tmpfs, dlq, ensure, eventually_promptly, free_port,
    holds_until, number_from_env, small,
};
use jetsink_message::envelope::SourceNames;
use rusqlite::OpenFlags;
use serde_json::Value;

/// A database with the table `orders`.
enum Database {
    Clickhouse(Clickhouse),
    Mysql(Mysql),
    Postgres(Postgres),
    Sqlite(PathBuf),
}

impl Database {
    fn choose(&self, settings: &mut Settings) {
        match self {
            Self::Clickhouse(server) => {
                settings
                    .set("sink.type", "clickhouse")
                    .set("sink.clickhouse.url", server.url());
                settings
                    .set("sink.clickhouse.table", "orders")
                    .set("delivery.linger", "0s");
            }
            Self::Mysql(server) => {
                settings
                    .set("sink.type", "mysql")
                    .set("sink.mysql.url", server.url())
                    .set("sink.mysql.table", "orders");
            }
            Self::Postgres(server) => {
                settings
                    .set("sink.type", "postgres")
                    .set("sink.postgres.url", server.url());
                settings.set("sink.postgres.table", "orders");
            }
            Self::Sqlite(path) => {
                settings
                    .set("sink.type", "sqlite")
                    .set("sink.sqlite.path", path.to_str().unwrap());
                settings.set("sink.sqlite.table", "orders");
            }
        }
    }

    /// The name of its sink.
    const fn kind(&self) -> &'static str {
        match self {
            Self::Clickhouse(_) => "clickhouse",
            Self::Mysql(_) => "mysql",
            Self::Postgres(_) => "postgres",
            Self::Sqlite(_) => "sqlite",
        }
    }

    /// Settings of the sink alone: those for the table `orders`, and these lines.
    fn sink(&self, lines: &str) -> Settings {
        let mut settings = Settings::parse("");
        self.choose(&mut settings);
        for (key, value) in lines.parse::<toml::Table>().unwrap() {
            settings.set(&format!("sink.{}.{key}", self.kind()), value);
        }
        settings
    }

    /// Runs statements. Returns the first column of the last one's rows.
    async fn sql(&self, script: &str) -> Vec<String> {
        let mut rows = Vec::new();
        match self {
            // Its statements share a session.
            Self::Mysql(server) => rows = server.sql(script).await,
            Self::Postgres(server) => rows = server.sql(script).await,
            Self::Clickhouse(server) => {
                for statement in script.trim().split_terminator(';') {
                    rows = server.sql(statement.trim()).await;
                }
            }
            Self::Sqlite(path) => {
                let file = rusqlite::Connection::open(path).unwrap();
                for statement in script.trim().split_terminator(';') {
                    let mut statement = file.prepare(statement).unwrap();
                    let found = statement.query_map([], |row| row.get(0)).unwrap();
                    rows = found.map(Result::unwrap).collect();
                }
            }
        }
        rows
    }

    /// Runs statements that can have semicolons within them, as a trigger has.
    async fn run_script(&self, script: &str) {
        if let Self::Sqlite(path) = self {
            let file = rusqlite::Connection::open(path).unwrap();
            file.execute_batch(script).unwrap();
        } else {
            self.sql(script).await;
        }
    }

    /// The column `state` of each key of a table, in the order of the column `id`.
    async fn states(&self, table: &str) -> Vec<String> {
        let is_merged = !matches!(self, Self::Clickhouse(_));
        let modifier = if is_merged { "" } else { "FINAL" };
        self.sql(&format!("SELECT state FROM {table} {modifier} ORDER BY id"))
            .await
    }

    /// Kills the server, if there is one, and starts it again.
    async fn kill_server(&mut self) {
        match self {
            Self::Clickhouse(server) => server.restart().await,
            Self::Mysql(server) => server.restart().await,
            Self::Postgres(server) => server.restart().await,
            Self::Sqlite(_) => {}
        }
    }

    /// How many rows there are, and how many messages. Before the daemon has created the table, there are none.
    async fn counts(&self) -> (u64, u64) {
        let sql = "SELECT count(*), count(DISTINCT stream_sequence) FROM orders";
        match self {
            Self::Clickhouse(server) => {
                if server.sql("EXISTS TABLE orders").await == ["0"] {
                    return (0, 0);
                }
                let rows = server.sql(sql).await;
                let (rows, messages) = rows[0].split_once('\t').unwrap();
                (rows.parse().unwrap(), messages.parse().unwrap())
            }
            Self::Mysql(server) => {
                if server.sql("SHOW TABLES LIKE 'orders'").await.is_empty() {
                    return (0, 0);
                }
                let rows = server.sql(sql).await;
                let (rows, messages) = rows[0].split_once('|').unwrap();
                (rows.parse().unwrap(), messages.parse().unwrap())
            }
            Self::Postgres(server) => {
                if server.sql("SELECT to_regclass('orders')").await == ["NULL"] {
                    return (0, 0);
                }
                let rows = server.sql(sql).await;
                let (rows, messages) = rows[0].split_once('|').unwrap();
                (rows.parse().unwrap(), messages.parse().unwrap())
            }
            Self::Sqlite(path) => {
                let file =
                    rusqlite::Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY);
                let counts = file.and_then(|file| {
                    file.query_row(sql, [], |row| {
                        Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?))
                    })
                });
                counts.map_or((0, 0), |(rows, messages)| {
                    (rows.unsigned_abs(), messages.unsigned_abs())
                })
            }
        }
    }
}

fn load_settings(sink: &Settings) -> jetsink_config::Settings {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let source = "nats.servers = ['127.0.0.1:1']\nconsumer = { stream = 'SRC', durable = 'w' }";
    std::fs::write(file.path(), Settings::parse(source).merge(sink).text()).unwrap();
    load(file.path(), &Environment::default()).unwrap().settings
}

/// Opens a sink for the stream `SRC`.
async fn open(sink: &Settings) -> Arc<dyn Sink> {
    let source = SourceNames::shared("SRC", "w");
    let settings = load_settings(sink).sink;
    settings.chosen().open(&source).await.unwrap()
}

fn settings(rig: &Rig, database: &Database) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink");
    database.choose(&mut settings);
    settings
}

/// `JETSINK_KILLS` sets how often the daemon is killed. The database server is killed too: every tenth
/// time, or `JETSINK_DESTINATION_KILLS` times.
async fn survives_kills(database: &mut Database) {
    let kills: u64 = number_from_env("JETSINK_KILLS", 5);
    let period = std::env::var("JETSINK_DESTINATION_KILLS")
        .map_or(10, |times| (kills / times.parse::<u64>().unwrap()).max(1));
    let rig = RigPlan::redelivering().start().await;
    let settings = settings(&rig, database);
    for kill in 1..=kills {
        rig.client.publish_many("src.a", small(200)).await;
        let wanted = (kill - 1) * 200 + 1 + kill * 37 % 190;
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some messages of this round are stored", async || {
            let stored = database.counts().await.0;
            ensure(
                stored >= wanted,
                format!("{stored} of {wanted}\n{}", daemon.log()),
            )
        })
        .await;
        if kill % period == period / 2 {
            database.kill_server().await;
        }
        daemon.kill();
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(database.counts().await, (kills * 200, kills * 200));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn kills_of_daemon_and_server_store_each_message_once_in_postgres() {
    survives_kills(&mut Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn kills_of_daemon_and_server_store_each_message_once_in_mysql() {
    survives_kills(&mut Database::Mysql(Mysql::start().await)).await;
}

/// Counted without `FINAL`: ClickHouse must not need to merge anything.
#[tokio::test]
async fn kills_of_daemon_and_server_store_each_message_once_in_clickhouse() {
    survives_kills(&mut Database::Clickhouse(Clickhouse::start().await)).await;
}

/// pgbouncer gives each transaction another connection, on which another program has left names of statements. The first host of the
/// URL does not respond.
#[tokio::test]
async fn a_pooler_and_several_hosts_make_no_difference() {
    let server = Postgres::start().await;
    let pooler = Pooler::start(&server).await;
    let other = connect(pooler.port()).await.unwrap();
    for number in 0..50 {
        other
            .batch_execute(&format!("PREPARE s{number} AS SELECT 1"))
            .await
            .unwrap();
    }
    let rig = RigPlan::unlimited_deliveries().start().await;
    let hosts = format!("@127.0.0.1:{},127.0.0.1:{}/", free_port(), pooler.port());
    let url = server
        .url()
        .replace(&format!("@127.0.0.1:{}/", server.port()), &hosts);
    let database = Database::Postgres(server);
    let mut settings = settings(&rig, &database);
    settings.set("sink.postgres.url", url);
    let mut daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(1000)).await;
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    assert_eq!(database.counts().await, (1000, 1000));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

/// A stream that was created again counts from 1. Its messages are new ones.
#[tokio::test]
async fn both_lives_of_a_stream_are_in_the_table() {
    let folder = tempfile::tempdir().unwrap();
    let databases = [
        Database::Clickhouse(Clickhouse::start().await),
        Database::Postgres(Postgres::start().await),
        Database::Sqlite(folder.path().join("orders.db")),
    ];
    for database in &databases {
        let plan = RigPlan::default();
        let rig = plan.clone().start().await;
        rig.client.publish_many("src.a", small(10)).await;
        let mut daemon = Daemon::start(&settings(&rig, database), &[]);
        daemon.ready().await;
        rig.drained().await;
        rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
        daemon.not_ready_because("consumer_gone").await;
        plan.make(&rig.client).await;
        rig.client.publish_many("src.a", small(10)).await;
        daemon.ready().await;
        rig.drained().await;
        daemon.stop().await;
        assert_eq!(database.counts().await, (20, 10));
    }
}

/// Every 271st message breaks the type of a column, a CHECK, a NOT NULL or a unique key of the operator.
/// `causes` has what the dead letters say about each of the four.
async fn dead_letters_only_the_bad_ones(database: &Database, sink: &str, causes: [&str; 4]) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let bodies = (0..10_000).map(|id| match (id % 271, id / 271 % 4) {
        (7, 0) => format!("{{\"id\":\"CANARY{id}\",\"total\":1}}").into_bytes(),
        (7, 1) => format!("{{\"id\":{id},\"total\":-1}}").into_bytes(),
        (7, 2) => b"{\"total\":1}".to_vec(),
        (7, _) => b"{\"id\":1,\"total\":1}".to_vec(),
        _ => format!("{{\"id\":{id},\"total\":1}}").into_bytes(),
    });
    rig.client.publish_many("src.a", bodies.collect()).await;
    let mut settings = settings(&rig, database);
    settings.unset("delivery.batch_size");
    settings
        .set(&format!("sink.{sink}.columns.id"), "payload.id")
        .set(&format!("sink.{sink}.columns.total"), "payload.total");
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    assert!(!daemon.log().contains("CANARY"), "{}", daemon.log());
    daemon.stop().await;
    assert_eq!(database.counts().await, (9_963, 9_963));
    let letters = rig.client.messages("DLQ").await;
    let details: Vec<_> = letters
        .iter()
        .map(|letter| String::from_utf8_lossy(&letter.payload))
        .collect();
    let count = |text: &str| {
        details
            .iter()
            .filter(|detail| detail.contains(text))
            .count()
    };
    assert_eq!(letters.len(), 37);
    for (text, expected) in causes.into_iter().zip([10, 9, 9, 9]) {
        assert_eq!(count(text), expected, "{text}: {}", details[0]);
    }
}

#[tokio::test]
async fn only_the_bad_ones_of_ten_thousand_messages_become_dead_letters() {
    let server = Postgres::start().await;
    server
        .sql(
            "CREATE TABLE orders (id int NOT NULL UNIQUE, total numeric CHECK (total > 0), stream text,
                 stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp));
             CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE 'CANARY %', NEW; RETURN NEW; END $$;
             CREATE TRIGGER tell BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION tell();",
        )
        .await;
    let causes = [
        "SQLSTATE 22P02, table orders, column id",
        "SQLSTATE 23514, table orders, constraint orders_total_check",
        "SQLSTATE 23502, table orders, column id",
        "SQLSTATE 23505, table orders, constraint orders_id_key",
    ];
    dead_letters_only_the_bad_ones(&Database::Postgres(server), "postgres", causes).await;
}

#[tokio::test]
async fn only_the_bad_ones_of_ten_thousand_messages_become_dead_letters_in_mysql() {
    let server = Mysql::start().await;
    server
        .sql(
            "CREATE TABLE orders (id int NOT NULL UNIQUE, total numeric, stream varbinary(255),
                 stream_sequence bigint, timestamp datetime(6), UNIQUE (stream, stream_sequence, timestamp),
                 CONSTRAINT positive CHECK (total > 0))",
        )
        .await;
    let causes = [
        "the value is not a number",
        "table orders, constraint positive",
        "error 1048, table orders, column id",
        "unique index (table orders, index id)",
    ];
    dead_letters_only_the_bad_ones(&Database::Mysql(server), "mysql", causes).await;
}

/// The operator repairs the table and redrives the dead letter. Its message is the newest of its key.
#[tokio::test]
async fn a_redriven_message_replaces_the_older_row_of_its_key() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    let file = rusqlite::Connection::open(folder.path().join("orders.db")).unwrap();
    let columns = "(place text PRIMARY KEY, n integer CHECK (n < 1000), stream_sequence integer, stream_created text)";
    file.execute_batch(&format!("CREATE TABLE orders {columns}"))
        .unwrap();
    let rig = Rig::start().await;
    let mut settings = settings(&rig, &database);
    settings
        .set("sink.sqlite.columns.place", "subject")
        .set("sink.sqlite.columns.n", "payload.n");
    settings.set("sink.sqlite.key", vec!["place"]);
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.a", "{\"n\":1}").await;
    rig.client.publish("src.a", "{\"n\":5000}").await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [2]);
    file.execute_batch(&format!(
        "ALTER TABLE orders RENAME TO old; CREATE TABLE orders {}; INSERT INTO orders SELECT * FROM old",
        columns.replace(" CHECK (n < 1000)", "")
    ))
    .unwrap();
    let configuration = folder.path().join("jetsink.toml");
    std::fs::write(&configuration, settings.text()).unwrap();
    let words = [
        "redrive",
        "--through-pipeline",
        "--yes",
        "-c",
        configuration.to_str().unwrap(),
    ];
    dlq(&rig.server, &words).await.assert_success();
    assert_eq!(
        file.query_row("SELECT n FROM orders", [], |row| row.get::<_, i64>(0)),
        Ok(5000)
    );
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

/// A producer with a fault publishes a thousand bad messages in a row. The good ones behind them must not wait for an operator. But if the
/// table is wrong, the messages are not to blame.
#[tokio::test]
async fn a_flood_of_bad_messages_stops_nothing_and_a_wrong_table_costs_few_dead_letters() {
    let folder = tempfile::tempdir().unwrap();
    let file = rusqlite::Connection::open(folder.path().join("orders.db")).unwrap();
    let columns = "id {} NOT NULL, stream text, stream_sequence bigint, timestamp {}, UNIQUE (stream, stream_sequence, timestamp)";
    let make = |number: &str, time: &str| {
        let columns = columns.replacen("{}", number, 1).replacen("{}", time, 1);
        format!("CREATE TABLE orders ({columns})")
    };
    file.execute_batch(&format!(
        "{} STRICT",
        make("integer", "text").replace("bigint", "integer")
    ))
    .unwrap();
    let server = Postgres::start().await;
    server.sql(&make("int", "timestamptz")).await;
    for database in [
        Database::Sqlite(folder.path().join("orders.db")),
        Database::Postgres(server),
    ] {
        let rig = RigPlan::unlimited_deliveries().start().await;
        let mut settings = settings(&rig, &database);
        let id = if matches!(database, Database::Sqlite(_)) {
            "sink.sqlite"
        } else {
            "sink.postgres"
        };
        settings.set(&format!("{id}.columns.id"), "payload.id");
        let mut daemon = Daemon::start(&settings, &[]);
        rig.client.publish("src.a", "{\"id\":1}").await;
        rig.drained().await;
        rig.client
            .publish_many("src.a", vec![b"{\"id\":\"x\"}".to_vec(); 1000])
            .await;
        rig.client
            .publish_many("src.a", vec![b"{\"id\":2}".to_vec(); 20])
            .await;
        rig.drained().await;
        daemon.ready().await;
        assert_eq!(database.counts().await, (21, 21));
        assert_eq!(rig.dead_letters().await.len(), 1000);
        if let Database::Postgres(server) = &database {
            server
                .sql("ALTER TABLE orders ADD CONSTRAINT wrong CHECK (id < 0) NOT VALID")
                .await;
            rig.client
                .publish_many("src.a", vec![b"{\"id\":3}".to_vec(); 100])
                .await;
            daemon.not_ready_because("too_many_rejections").await;
            let refused = rig.dead_letters().await.len() - 1000;
            assert!(refused <= 16, "{refused}");
            server.sql("ALTER TABLE orders DROP CONSTRAINT wrong").await;
            rig.drained().await;
            daemon.ready().await;
            let refused = u64::try_from(rig.dead_letters().await.len()).unwrap() - 1000;
            assert_eq!(database.counts().await, (121 - refused, 121 - refused));
        }
        daemon.stop().await;
    }
}

/// On a live stream the daemon keeps its messages and blames none of them. It works again soon after the repair.
#[tokio::test]
async fn an_outage_of_postgres_dead_letters_nothing_and_ends_by_itself() {
    let small_disk = Tmpfs::mount("2m");
    let server = Postgres::start().await;
    let place = small_disk.path().display();
    server.sql("CREATE ROLE sink LOGIN PASSWORD 'right'").await;
    server
        .sql(&format!("CREATE TABLESPACE small LOCATION '{place}'"))
        .await;
    server
        .sql(
            "CREATE TABLE orders (stream text, stream_sequence bigint, timestamp timestamptz, subject text, message_id text,
                 headers jsonb, payload jsonb, PRIMARY KEY (stream, stream_sequence, timestamp)) PARTITION BY RANGE (timestamp);
             CREATE TABLE orders_now PARTITION OF orders DEFAULT TABLESPACE small;
             GRANT SELECT, INSERT ON orders TO sink",
        )
        .await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let database = Database::Postgres(server);
    let mut settings = settings(&rig, &database);
    let Database::Postgres(server) = &database else {
        return;
    };
    settings.set("delivery.watch_interval", "1s").set(
        "sink.postgres.url",
        server
            .url()
            .replace("postgres:of-the-tests@", "sink:right@"),
    );
    let mut daemon = Daemon::start(&settings, &[]);
    let mut published = 0;
    let end_sessions =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'sink'";
    for (breaks, repairs) in [
        (
            "ALTER TABLE orders RENAME TO away",
            "ALTER TABLE away RENAME TO orders",
        ),
        (
            "ALTER ROLE sink PASSWORD 'changed'",
            "ALTER ROLE sink PASSWORD 'right'",
        ),
        (
            "ALTER TABLE orders DETACH PARTITION orders_now",
            "ALTER TABLE orders ATTACH PARTITION orders_now DEFAULT",
        ),
        (
            "ALTER ROLE sink SET default_transaction_read_only = on",
            "ALTER ROLE sink RESET default_transaction_read_only",
        ),
        ("", ""),
    ] {
        daemon.ready().await;
        rig.drained().await;
        let ballast = if breaks.is_empty() {
            Some(small_disk.fill())
        } else {
            None
        };
        server.sql(breaks).await;
        server.sql(end_sessions).await;
        let bodies = (0..100).map(|_| format!("{{\"pad\":\"{}\"}}", "x".repeat(1000)).into_bytes());
        rig.client.publish_many("src.a", bodies.collect()).await;
        published += 100;
        daemon.not_ready_because("sink_down").await;
        // On a busy machine the daemon's own count lags behind the deliveries.
        let delivered = async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            info["delivered"]["consumer_seq"].as_u64().unwrap()
        };
        // The last pull expires meanwhile.
        holds_until(daemon.reads_stream(2), "no message is blamed", async || {
            let letters = rig.dead_letters().await;
            ensure(letters.is_empty(), format!("{breaks}: {letters:?}"))
        })
        .await;
        let before = delivered().await;
        rig.client.publish_many("src.a", small(50)).await;
        published += 50;
        // A probe passes without the partition and on a full disk, so jetsink reads ahead for a good message.
        let reads_ahead = breaks.is_empty() || breaks.contains("DETACH");
        holds_until(
            daemon.reads_stream(2),
            "nothing more is pulled",
            async || {
                let now = delivered().await;
                ensure(
                    reads_ahead || now < before + 10,
                    format!("{breaks}: {before} {now}"),
                )
            },
        )
        .await;
        ballast
            .into_iter()
            .for_each(|ballast| std::fs::remove_file(ballast).unwrap());
        server.sql(repairs).await;
        rig.drained().await;
    }
    daemon.ready().await;
    daemon.stop().await;
    assert_eq!(database.counts().await, (published, published));
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    drop(database);
}

/// As the partitions of a daemon do at its first start.
#[tokio::test(flavor = "multi_thread")]
async fn sinks_can_open_a_new_sqlite_file_together() {
    for _ in 0..20 {
        let folder = tempfile::tempdir().unwrap();
        let sink = Database::Sqlite(folder.path().join("orders.db")).sink("");
        let start = Arc::new(std::sync::Barrier::new(4));
        let opening = (0..4).map(|_| {
            let settings = load_settings(&sink);
            let start = Arc::clone(&start);
            let runtime = tokio::runtime::Handle::current();
            tokio::task::spawn_blocking(move || {
                let source = SourceNames::shared("SRC", "w");
                start.wait();
                let opened = runtime.block_on(settings.sink.chosen().open(&source));
                opened.unwrap().take_notices().len()
            })
        });
        let notices = futures_util::future::try_join_all(opening).await.unwrap();
        assert_eq!(notices.iter().sum::<usize>(), 1, "one creates the table");
    }
}

/// One sink creates the table while the others are reading the catalog.
#[tokio::test(flavor = "multi_thread")]
async fn sinks_can_open_a_new_postgres_table_or_ledger_together() {
    let database = Database::Postgres(Postgres::start().await);
    database.sql("CREATE TABLE own (id bigint)").await;
    let source = SourceNames::shared("SRC", "w");
    for round in 0..20 {
        for lines in [
            format!("table = 'orders_{round}'"),
            format!("table = 'own'\nledger = 'applied_{round}'\ncolumns.id = 'payload.id'"),
        ] {
            let settings = load_settings(&database.sink(&lines)).sink;
            let opening = (0..4).map(|_| settings.chosen().open(&source));
            for opened in futures_util::future::join_all(opening).await {
                assert_eq!(opened.err().map(|error| error.to_string()), None);
            }
        }
    }
}
