//! A counter and orders stay exact through kills, a crash of the database, a reset and redrives.
//! `JETSINK_LEDGER_MESSAGES` and `JETSINK_KILLS` set the size.

use jetsink_harness::audit::audit;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Daemon, RigPlan, ensure, eventually_promptly, jetsink, number_from_env};
use serde_json::{Value, json};

use super::Database;

/// No unique index would stop a second effect.
const RECIPE: &str = r#"
[sink.postgres]
ledger = "applied"
sql = [
  "INSERT INTO daily VALUES ('2026-01-01', :cents) ON CONFLICT (day) DO UPDATE SET cents = daily.cents + :cents",
  "INSERT INTO orders (ref) VALUES (:ref)",
  "INSERT INTO lines SELECT id, jsonb_array_elements_text(:skus) FROM orders WHERE ref = :ref",
]
columns = { cents = "payload.n", ref = "payload.ref", skus = "payload.skus" }
"#;

const fn is_bad(number: u64) -> bool {
    number % 100 == 7
}

fn order(number: u64) -> Vec<u8> {
    let sku = if is_bad(number) { "bad" } else { "y" };
    json!({ "n": number, "ref": format!("r{number}"), "skus": ["x", sku] })
        .to_string()
        .into()
}

async fn assert_exact(database: &Database, applied: Vec<u64>) {
    let sql = "SELECT cents, (SELECT count(*) FROM orders), (SELECT count(DISTINCT ref) FROM orders), (SELECT count(*) FROM lines ) FROM daily";
    let count = applied.len();
    assert_eq!(
        database.sql(sql).await,
        [format!(
            "{}|{count}|{count}|{}",
            applied.iter().sum::<u64>(),
            2 * count
        )]
    );
}

async fn stays_exact(mut database: Database) {
    let kills: u64 = number_from_env("JETSINK_KILLS", 3);
    let per_kill = number_from_env::<u64>("JETSINK_LEDGER_MESSAGES", 1500) / kills;
    let total = per_kill * kills;
    database
        .create("daily (day date PRIMARY KEY, cents bigint)")
        .await;
    database.create("orders (id SERIAL, ref varchar(20))").await;
    database.sql("CREATE INDEX by_ref ON orders (ref)").await;
    database
        .create("lines (order_id int, sku text CHECK (sku <> 'bad'))")
        .await;
    let plan = RigPlan::redelivering();
    let rig = plan.clone().start().await;
    let mut settings = database.pipeline(&rig, &database.translated(RECIPE));
    settings
        .set("delivery.batch_size", 100)
        .set("delivery.crash_limit", 100);
    let mut daemons = [Daemon::start(&settings, &[]), Daemon::start(&settings, &[])];
    for kill in 0..kills {
        let first = kill * per_kill;
        let publishing = rig
            .client
            .publish_many("src.a", (first..first + per_kill).map(order).collect());
        let killing = async {
            eventually_promptly("some messages of this round are applied", async || {
                let stored: u64 = database.sql("SELECT count(*) FROM orders").await[0]
                    .parse()
                    .unwrap();
                ensure(
                    stored > first * 99 / 100 + per_kill / 5,
                    format!("{stored}\n{}", daemons[0].log()),
                )
            })
            .await;
            daemons.swap(0, 1);
            daemons[0].kill();
            match &mut database {
                _ if kill != kills / 2 => {}
                Database::Postgres(server) => server.restart().await,
                Database::Mysql(server) => server.restart().await,
                Database::Sqlite(_) | Database::Clickhouse(_) => {}
            }
            daemons[0] = Daemon::start(&settings, &[]);
        };
        tokio::join!(publishing, killing);
    }
    rig.drained().await;
    assert_exact(
        &database,
        (0..total).filter(|number| !is_bad(*number)).collect(),
    )
    .await;
    assert_eq!(
        rig.dead_letters().await.len(),
        usize::try_from(total / 100).unwrap()
    );

    // After the repair, the replay applies the refused messages, so their copies must do nothing.
    for daemon in &mut daemons {
        daemon.kill();
    }
    database.sql("ALTER TABLE lines RENAME TO old_lines").await;
    database.create("lines AS SELECT * FROM old_lines").await;
    jetsink(
        &settings,
        &["dlq", "redrive", "1", "2", "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let _daemons = [Daemon::start(&settings, &[]), Daemon::start(&settings, &[])];
    jetsink(&settings, &["dlq", "redrive", "--yes"])
        .await
        .assert_success();
    rig.drained().await;
    assert_exact(&database, (0..total).collect()).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    let report = audit(&settings, &[]).await;
    assert_eq!(report["clean"], true, "{report}");
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(stays_exact(Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn on_mysql() {
    Box::pin(stays_exact(Database::Mysql(Mysql::start().await))).await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(stays_exact(Database::sqlite())).await;
}
