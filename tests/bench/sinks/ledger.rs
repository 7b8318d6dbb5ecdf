//! A daemon with a ledger of a million rows: appending, beside an ordinary table, upserts with and
//! without `merge_key`, and a counter at a distant database.

use std::time::Duration;

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Daemon, Proxy, Rig, RigPlan, ServerKind, Settings, jetsink};

use crate::shared::{Watch, median, payload, per_second, publish};
use crate::{Options, Rates};

const EARLIER_MESSAGES: u64 = 1_000_000;
const ONE_WAY_DELAY: Duration = Duration::from_millis(10);
const COLUMNS: &str =
    "columns = { id = 'payload.order', total = 'payload.total', note = 'payload.note' }";

pub(crate) async fn compare(options: &Options) {
    let mut plan = RigPlan::unlimited_deliveries()
        .on(ServerKind::New)
        .source("first_seq", EARLIER_MESSAGES + 1)
        .durable("max_ack_pending", 10_000);
    plan.server.extra.clear();
    let rig = plan.clone().start().await;
    publish(&rig.client, "SRC", options.messages, |number| {
        ("src.orders".to_owned(), payload(number))
    })
    .await;
    let backlog = Backlog { rig, plan, options };
    Box::pin(backlog.in_postgres()).await;
    Box::pin(backlog.in_mariadb()).await;
}

struct Backlog<'a> {
    rig: Rig,
    plan: RigPlan,
    options: &'a Options,
}

impl Backlog<'_> {
    async fn in_postgres(&self) {
        let server = Postgres::start().await;
        server
            .sql(
                "CREATE TABLE own (id bigint, total numeric, note text);
                 CREATE TABLE ordinary (LIKE own, stream text, stream_sequence bigint, timestamp timestamptz,
                     PRIMARY KEY (stream, stream_sequence, timestamp));
                 CREATE TABLE merged (LIKE own, PRIMARY KEY (id));
                 CREATE TABLE counters (id int PRIMARY KEY, count bigint)",
            )
            .await;
        let ordinary = self.settings(
            "postgres",
            &server.url(),
            &format!("table = 'ordinary'\n{COLUMNS}"),
        );
        let own = self.settings(
            "postgres",
            &server.url(),
            &format!("ledger = 'applied'\ntable = 'own'\n{COLUMNS}"),
        );
        self.create_ledger(&own).await;
        server
            .sql(&format!(
                "INSERT INTO applied SELECT generate_series(1, {EARLIER_MESSAGES}), now(), now()"
            ))
            .await;
        let sql = async |sql: &str| server.sql(sql).await;
        let mut rates = Rates::default();
        for _ in 0..self.options.rounds {
            sql(&format!("TRUNCATE own, ordinary; DELETE FROM applied WHERE stream_sequence > {EARLIER_MESSAGES}")).await;
            sql("VACUUM ANALYZE applied").await;
            rates.bare.push(self.drain(&ordinary).await);
            rates.sink.push(self.drain(&own).await);
            assert_eq!(
                sql("SELECT count(*) FROM own").await,
                [self.options.messages.to_string()]
            );
        }
        rates.print_beside("ledger, append", "ordinary table");
        let distant = Proxy::start(server.port()).await;
        distant.slow_down(ONE_WAY_DELAY);
        self.merge(&server, "merge_key, loopback", server.port())
            .await;
        self.merge(&server, "merge_key, distant", distant.port())
            .await;
        self.count(
            "postgres",
            &server.url(),
            server.port(),
            "ON CONFLICT (id) DO UPDATE SET",
            sql,
        )
        .await;
    }

    /// Each message upserts a row of its own, which is the most work for `merge_key`.
    async fn merge(&self, server: &Postgres, name: &str, port: u16) {
        let url = server
            .url()
            .replace(&server.port().to_string(), &port.to_string());
        let lines = format!(
            "ledger = 'applied'\n{COLUMNS}\nsql = ['INSERT INTO merged VALUES (:id, :total, :note) \
             ON CONFLICT (id) DO UPDATE SET total = coalesce(:total, merged.total), \
             note = coalesce(:note, merged.note)']\n"
        );
        let drain = async |setting: &str| {
            server
                .sql(&format!(
                    "TRUNCATE merged; DROP TABLE IF EXISTS applied_merge;
                     DELETE FROM applied WHERE stream_sequence > {EARLIER_MESSAGES}"
                ))
                .await;
            server.sql("VACUUM ANALYZE applied").await;
            let settings = self.settings("postgres", &url, &format!("{lines}{setting}"));
            let rate = self.drain(&settings).await;
            assert_eq!(
                server.sql("SELECT count(*) FROM merged").await,
                [self.options.messages.to_string()]
            );
            rate
        };
        let mut rates = Rates::default();
        for _ in 0..self.options.rounds {
            rates.bare.push(drain("").await);
            rates.sink.push(drain("merge_key = ['id']").await);
        }
        rates.print_beside(name, "without the setting");
    }

    async fn in_mariadb(&self) {
        let server = Mysql::start().await;
        server
            .sql("CREATE TABLE counters (id int PRIMARY KEY, count bigint)")
            .await;
        self.create_ledger(&self.settings(
            "mysql",
            &server.url(),
            "ledger = 'applied'\nsql = ['SELECT 1']",
        ))
        .await;
        server
            .sql(&format!(
                "INSERT INTO applied SELECT seq, now(), now() FROM seq_1_to_{EARLIER_MESSAGES}"
            ))
            .await;
        self.count(
            "mysql",
            &server.url(),
            server.port(),
            "ON DUPLICATE KEY UPDATE",
            async |sql: &str| server.sql(sql).await,
        )
        .await;
    }

    /// All messages increment one row.
    async fn count(
        &self,
        sink: &str,
        url: &str,
        port: u16,
        upsert: &str,
        sql: impl AsyncFn(&str) -> Vec<String>,
    ) {
        let proxy = Proxy::start(port).await;
        proxy.slow_down(ONE_WAY_DELAY);
        let lines = format!(
            "ledger = 'applied'\nsql = ['INSERT INTO counters VALUES (1, :n) {upsert} count = counters.count + :n']\n\
             columns.n = {{ from = 'payload.lines[1].count', type = 'integer' }}"
        );
        let settings = self.settings(
            sink,
            &url.replace(&port.to_string(), &proxy.port().to_string()),
            &lines,
        );
        let mut rates = Vec::new();
        for _ in 0..self.options.rounds {
            sql(&format!(
                "TRUNCATE counters; DELETE FROM applied WHERE stream_sequence > {EARLIER_MESSAGES}"
            ))
            .await;
            rates.push(self.drain(&settings).await);
            assert_eq!(
                sql("SELECT count FROM counters").await,
                [self.options.messages.to_string()]
            );
        }
        println!(
            "ledger, counter      {:>10.0} messages/s in {sink}, over a round trip of {:?}",
            median(rates).unwrap(),
            2 * ONE_WAY_DELAY
        );
    }

    fn settings(&self, sink: &str, url: &str, lines: &str) -> Settings {
        let sink = Settings::parse(&format!(
            "sink.type = '{sink}'\n[sink.{sink}]\nurl = '{url}'\n{lines}"
        ));
        let mut settings = self.rig.settings();
        settings.unset("delivery").unset("sink").merge(&sink);
        settings
    }

    async fn create_ledger(&self, settings: &Settings) {
        jetsink(settings, &["run", "--until", "2000-01-01"])
            .await
            .assert_success();
    }

    /// The rate at which a daemon settles the backlog, from a new durable.
    async fn drain(&self, settings: &Settings) -> f64 {
        let client = &self.rig.client;
        client
            .api("CONSUMER.DELETE.SRC.w", &serde_json::Value::Null)
            .await;
        client.create_consumer("SRC", &self.plan.durable).await;
        let daemon = Daemon::start(settings, &[]);
        let durables = ["w".to_owned()];
        let mut watch = Watch::of(client, "SRC", &durables);
        let began = watch
            .until(|state| state.left < self.options.messages)
            .await;
        let ended = watch.until(|state| state.left == 0).await;
        daemon.stop().await;
        per_second(began.left, ended.at - began.at)
    }
}
