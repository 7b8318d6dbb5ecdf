//! The daemon under a random mix of refusals, triggers, late errors and cut connections.
//! `JETSINK_TRIGGER_SEEDS` sets the number of seeds, and `JETSINK_TRIGGER_SEED` the first seed.

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::{Mysql, Pooler, Postgres};
use jetsink_harness::{Daemon, Proxy, Rig, RigPlan, ensure, eventually, number_from_env};
use serde_json::{Value, json};

use super::bookings::{Bookings, good_order, ids};
use crate::sinks::databases::{Database, settings};

/// What a seed decides, apart from the orders.
#[derive(Debug)]
struct Plan {
    table: Bookings,
    is_strict: bool,
    batch_size: i64,
    messages: u64,
    one_bad_in: u64,
    /// The order that fails until the test repairs the database.
    late_error: u64,
    /// The connection is cut after every so many commits, three times.
    commits_per_cut: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Row,
    DeadLetter,
    Either,
}

fn pick<T: Clone>(rng: &mut Rng, choices: &[T]) -> T {
    let index = rng.below(choices.len().try_into().unwrap());
    choices[usize::try_from(index).unwrap()].clone()
}

impl Plan {
    /// Any four seeds in a row have each combination of `key` and `strict`.
    fn new(seed: u64, rng: &mut Rng) -> Self {
        let messages = 120 + rng.below(120);
        Self {
            table: Bookings {
                has_key: seed & 1 != 0,
                timing: pick(rng, &["BEFORE", "BEFORE", "AFTER"]),
                is_deferred: pick(rng, &[false, true]),
                way_to_raise: pick(rng, &[0, 1, 2]),
            },
            is_strict: seed & 2 != 0,
            batch_size: pick(rng, &[20, 100, 256, 256]),
            messages,
            one_bad_in: pick(rng, &[3, 5, 30]),
            late_error: messages - 1 - rng.below(20),
            commits_per_cut: pick(rng, &[None, Some(1), Some(2), Some(3), Some(5)]),
        }
    }

    fn order(&self, id: u64, rng: &mut Rng) -> (Value, Expected) {
        let late_errors = [("kind", json!("unclear")), ("parent", json!(2))];
        let refusals = [
            ("amount", json!("many")),
            ("amount", json!(-1)),
            ("amount", Value::Null),
            ("seat", json!(1)),
            ("kind", json!("raise")),
        ];
        let ((field, value), expected) = if id == self.late_error {
            (pick(rng, &late_errors), Expected::Either)
        } else if id == self.late_error - 30 {
            (("kind", json!("deferred")), Expected::DeadLetter)
        } else if id == self.messages || rng.below(self.one_bad_in) > 0 {
            return (good_order(id), Expected::Row);
        } else if rng.below(4) == 0 {
            (("kind", json!("early")), Expected::Either)
        } else {
            (pick(rng, &refusals), Expected::DeadLetter)
        };
        let mut order = good_order(id);
        order[field] = value;
        (order, expected)
    }
}

/// `proxy` is in front of the database server, with the URL that leads through it.
async fn run_seed(database: &Database, proxy: Option<(&Proxy, &str)>, seed: u64) {
    let mut rng = Rng::seeded(seed);
    let plan = Plan::new(seed, &mut rng);
    eprintln!("seed {seed}: {plan:?}");
    plan.table.create(database).await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = settings(&rig, database);
    settings
        .merge(&database.sink(&plan.table.settings()))
        .set("delivery.batch_size", plan.batch_size)
        .set("delivery.strict", plan.is_strict)
        .set("delivery.retry.initial", "5ms")
        .set("delivery.retry.max", "100ms")
        .linger("100ms");
    if plan.is_strict {
        settings.set("delivery.order", "stream");
    }
    if let Some((proxy, url)) = proxy {
        proxy.open();
        settings.set(&format!("sink.{}.url", database.kind()), url);
    }
    // The first order takes the seat that bad orders ask for.
    rig.client.publish("src.a", good_order(1).to_string()).await;
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    if let Some(((proxy, _), commits)) = proxy.zip(plan.commits_per_cut) {
        proxy.cut_after_commits(commits, 3);
    }
    let orders = (2..=plan.messages).map(|id| plan.order(id, &mut rng));
    let (orders, expected): (Vec<_>, Vec<_>) = orders.unzip();
    let payloads = orders.iter().map(|order| order.to_string().into_bytes());
    rig.client.publish_many("src.a", payloads.collect()).await;
    reaches(&rig, database, plan.late_error).await;
    database
        .sql("DELETE FROM broken; INSERT INTO parents VALUES (2)")
        .await;
    rig.drained().await;
    daemon.kill();

    let rows = ids(database, "orders ORDER BY id").await;
    let letters = rig.dead_letters().await;
    let mut outcomes = [rows.clone(), letters].concat();
    outcomes.sort_unstable();
    assert_eq!(outcomes, Vec::from_iter(1..=plan.messages), "seed {seed}");
    for (id, expected) in (2..).zip(expected) {
        let found = if rows.contains(&id) {
            Expected::Row
        } else {
            Expected::DeadLetter
        };
        assert!(
            [found, Expected::Either].contains(&expected),
            "seed {seed}: order {id} is a {found:?}"
        );
    }
    let order = if plan.is_strict { "turn" } else { "id" };
    let booked = ids(database, &format!("booked ORDER BY {order}")).await;
    assert_eq!(booked, rows, "seed {seed}");
}

/// Waits until there are as many outcomes as messages before this sequence.
async fn reaches(rig: &Rig, database: &Database, sequence: u64) {
    eventually(
        "the messages before the late error have their outcomes",
        async || {
            let letters = rig.client.stream_info("DLQ").await["state"]["messages"].as_u64();
            let outcomes = database.counts().await.0 + letters.unwrap();
            ensure(
                outcomes + 1 >= sequence,
                format!("{outcomes} of {sequence}"),
            )
        },
    )
    .await;
}

async fn run_seeds(database: &Database, proxy: Option<(&Proxy, &str)>) {
    let seeds = number_from_env("JETSINK_TRIGGER_SEED", 1_u64)..;
    for seed in seeds.take(number_from_env("JETSINK_TRIGGER_SEEDS", 4)) {
        Box::pin(run_seed(database, proxy, seed)).await;
    }
}

/// Runs the seeds through a proxy for `port`, in place of the port of `url`.
async fn run_seeds_through_proxy(database: Database, url: &str, port: u16) {
    let proxy = Proxy::start(port).await;
    let mut url = url::Url::parse(url).unwrap();
    url.set_port(Some(proxy.port())).unwrap();
    run_seeds(&database, Some((&proxy, url.as_str()))).await;
}

#[tokio::test]
async fn each_message_has_one_outcome_in_postgres() {
    let server = Postgres::start().await;
    let url = server.url();
    let port = server.port();
    run_seeds_through_proxy(Database::Postgres(server), &url, port).await;
}

#[tokio::test]
async fn each_message_has_one_outcome_behind_a_pooler() {
    let server = Postgres::start().await;
    let pooler = Pooler::start(&server).await;
    let url = server.url();
    run_seeds_through_proxy(Database::Postgres(server), &url, pooler.port()).await;
}

#[tokio::test]
async fn each_message_has_one_outcome_in_mysql() {
    let server = Mysql::start().await;
    let url = server.url();
    let port = server.port();
    run_seeds_through_proxy(Database::Mysql(server), &url, port).await;
}

#[tokio::test]
async fn each_message_has_one_outcome_in_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    run_seeds(&Database::Sqlite(folder.path().join("orders.db")), None).await;
}
