//! An application inserts, locks and updates the rows that a backlog changes, while daemons are
//! killed. `JETSINK_LEDGER_MESSAGES` and `JETSINK_KILLS` set the size, and `--nocapture` shows the
//! application's latency.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use futures_util::future::join_all;
use jetsink_base::backoff::Rng;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Daemon, RigPlan, ensure, eventually_promptly, number_from_env, pace};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Database;
use super::application::Application;

const ROWS: u64 = 1000;
const SESSIONS: u64 = 4;
const COLUMNS: &str = "columns.id = { from = 'payload.id', type = 'integer' }\n\
    columns.cents = { from = 'payload.cents', type = 'integer' }";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Job {
    Mirror,
    Counter,
}

/// Whether the table has its rows at the start, or jetsink and the application race to insert them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Empty,
    Filled,
}

/// The messages write `cents`, and the application writes `visits`.
#[derive(Default)]
struct Account {
    cents: u64,
    visits: u64,
}

struct Scenario<'a> {
    database: &'a Database,
    model: Mutex<BTreeMap<u64, Account>>,
    latencies: Mutex<Vec<Duration>>,
    failures: Mutex<Vec<String>>,
}

impl Scenario<'_> {
    fn on_conflict(&self) -> &'static str {
        let standard = "ON CONFLICT (id) DO UPDATE SET";
        self.database
            .pick([standard, "ON DUPLICATE KEY UPDATE", standard])
    }

    /// Changes two rows in ascending order, which cannot deadlock with any single message.
    async fn transaction(&self, session: &mut Application, ids: [u64; 2]) -> Result<(), String> {
        session
            .run(self.database.pick(["BEGIN", "BEGIN", "BEGIN IMMEDIATE"]))
            .await?;
        let lock = self.database.pick(["FOR UPDATE", "FOR UPDATE", "LIMIT 0"]);
        for id in ids {
            for sql in [
                format!(
                    "INSERT INTO accounts (id) VALUES ({id}) {} visits = accounts.visits",
                    self.on_conflict()
                ),
                format!("SELECT id FROM accounts WHERE id = {id} {lock}"),
                format!("UPDATE accounts SET visits = visits + 1 WHERE id = {id}"),
            ] {
                session.run(&sql).await?;
            }
        }
        session.run("COMMIT").await
    }

    /// Runs the application until `is_done`, and describes its transactions.
    async fn run_application(&self, is_done: impl Fn() -> bool + Send + Sync) -> String {
        let run_session = async |seed| {
            let mut session = Application::connect(self.database).await;
            let mut rng = Rng::seeded(seed);
            while !is_done() {
                let mut ids = [rng.below(ROWS), rng.below(ROWS)];
                ids.sort_unstable();
                let began = Instant::now();
                match self.transaction(&mut session, ids).await {
                    Ok(()) => {
                        for id in ids {
                            self.model.lock().entry(id).or_default().visits += 1;
                        }
                    }
                    Err(error) => {
                        self.failures.lock().push(error);
                        session = Application::connect(self.database).await;
                    }
                }
                self.latencies.lock().push(began.elapsed());
                pace(Duration::from_millis(20)).await;
            }
        };
        join_all((1..=SESSIONS).map(run_session)).await;
        let mut latencies = take(&mut *self.latencies.lock());
        latencies.sort_unstable();
        format!(
            "{} transactions, p99 {:.0?}",
            latencies.len(),
            latencies[latencies.len() * 99 / 100]
        )
    }

    fn payloads(&self, job: Job, total: u64) -> Vec<Vec<u8>> {
        let mut rng = Rng::seeded(0);
        let mut model = self.model.lock();
        let payload = |cents| {
            let id = rng.below(ROWS);
            let account = model.entry(id).or_default();
            match job {
                Job::Mirror => account.cents = cents,
                Job::Counter => account.cents += cents,
            }
            json!({ "id": id, "cents": cents }).to_string().into()
        };
        (1..=total).map(payload).collect()
    }

    async fn fill_table(&self) {
        let rows: Vec<_> = (0..ROWS).map(|id| format!("({id})")).collect();
        let insert = format!("INSERT INTO accounts (id) VALUES {}", rows.join(","));
        self.database.sql(&insert).await;
        let accounts = (0..ROWS).map(|id| (id, Account::default()));
        self.model.lock().extend(accounts);
    }

    /// Whether this is one of the exceptions in docs/guides/own-tables.md#beside-your-application.
    fn can_deadlock(&self, job: Job, start: Start) -> bool {
        // When InnoDB rolls an insert back, each session that waits for the row gets a lock on the
        // gap, and two such sessions deadlock with each other.
        let rolls_back_inserts = start == Start::Empty;
        // MySQL cannot keep the user's statements from waiting for a lock.
        let statements_wait = job == Job::Counter && !Mysql::is_mariadb();
        matches!(self.database, Database::Mysql(_)) && (rolls_back_inserts || statements_wait)
    }

    async fn run(&self, job: Job, start: Start) {
        if start == Start::Filled {
            self.fill_table().await;
        }
        let total: u64 = number_from_env("JETSINK_LEDGER_MESSAGES", 1500);
        let kills: u64 = number_from_env("JETSINK_KILLS", 1);
        let rig = RigPlan::redelivering().start().await;
        rig.client
            .publish_many("src.a", self.payloads(job, total))
            .await;
        let lines = match job {
            Job::Mirror => "ledger = 'mirrored'\ntable = 'accounts'\nkey = ['id']".to_owned(),
            Job::Counter => format!(
                "ledger = 'counted'\nsql = ['INSERT INTO accounts (id, cents) VALUES (:id, :cents) {} cents = accounts.cents + :cents']",
                self.on_conflict()
            ),
        };
        let mut settings = self
            .database
            .pipeline(&rig, &format!("[sink.postgres]\n{lines}\n{COLUMNS}"));
        settings.set("delivery.crash_limit", 100);
        let drained = CancellationToken::new();
        let began = Instant::now();
        let daemons = async {
            for kill in 1..=kills {
                let mut daemon = Daemon::start(&settings, &[]);
                eventually_promptly("the daemon has applied its share", async || {
                    let info = rig.client.consumer_info("SRC", "w").await;
                    ensure(
                        info["ack_floor"]["stream_seq"].as_u64()
                            >= Some(total * kill / (kills + 2)),
                        daemon.log(),
                    )
                })
                .await;
                daemon.kill();
            }
            let _daemon = Daemon::start(&settings, &[]);
            rig.drained().await;
            drained.cancel();
        };
        let (beside, ()) = tokio::join!(self.run_application(|| drained.is_cancelled()), daemons);
        let duration = began.elapsed();
        let count = usize::try_from(total / 20).unwrap();
        let alone = self
            .run_application(|| self.latencies.lock().len() >= count)
            .await;
        let mut failures = take(&mut *self.failures.lock());
        println!(
            "{job:?}, {start:?}, {duration:.0?}: {} failed of {beside}; alone: {alone}",
            failures.len()
        );

        if self.can_deadlock(job, start) {
            failures.retain(|failure| !failure.contains("1213"));
        }
        assert!(failures.is_empty(), "{failures:?}");
        let row = |(id, Account { cents, visits })| format!("{id}|{cents}|{visits}");
        let expected: Vec<_> = take(&mut *self.model.lock()).into_iter().map(row).collect();
        assert_eq!(
            self.database
                .sql("SELECT * FROM accounts ORDER BY id")
                .await,
            expected
        );
        assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    }
}

async fn run_beside_application(database: &Database, start: Start) {
    for job in [Job::Mirror, Job::Counter] {
        database
            .create("accounts (id int PRIMARY KEY, cents bigint DEFAULT 0, visits int DEFAULT 0)")
            .await;
        let scenario = Scenario {
            database,
            model: Mutex::default(),
            latencies: Mutex::default(),
            failures: Mutex::default(),
        };
        Box::pin(scenario.run(job, start)).await;
        database.sql("DROP TABLE accounts").await;
    }
}

#[tokio::test]
async fn on_postgres() {
    run_beside_application(&Database::Postgres(Postgres::start().await), Start::Empty).await;
}

#[tokio::test]
async fn on_mysql() {
    run_beside_application(&Database::Mysql(Mysql::start().await), Start::Filled).await;
}

#[tokio::test]
async fn on_mysql_with_racing_inserts() {
    run_beside_application(&Database::Mysql(Mysql::start().await), Start::Empty).await;
}

/// The application's busy timeout is an upper bound on time.
mod timing {
    #[tokio::test]
    async fn on_sqlite() {
        super::run_beside_application(&super::Database::sqlite(), super::Start::Empty).await;
    }
}
