//! `rows` with a daemon that is killed again and again.

use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, RigPlan, ensure, eventually_promptly, number_from_env};

use super::database::Database;
use super::items::order;
use super::recipe;

const BACKLOG: u64 = 200;
const SKUS: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

fn item_count(id: u64) -> usize {
    usize::try_from(id % 8).unwrap()
}

/// `JETSINK_KILLS` sets how many kills must leave unacknowledged messages.
#[tokio::test]
async fn each_item_is_stored_once_and_no_message_in_part() {
    let wanted: u64 = number_from_env("JETSINK_KILLS", 5);
    let database = Database::Postgres(Postgres::start().await);
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings();
    settings
        .merge(&database.settings(recipe("rows = \"payload.items\"")))
        .unset("delivery.max_attempts")
        .set("delivery.crash_limit", 1000);
    let progress = async || {
        let durable = rig.client.consumer_info("SRC", "w").await;
        let number = |value: &serde_json::Value| value.as_u64().unwrap();
        let unacknowledged = number(&durable["num_ack_pending"]);
        (
            number(&durable["delivered"]["consumer_seq"]),
            unacknowledged,
        )
    };
    let partial = "SELECT order_id FROM lines GROUP BY order_id \
                   HAVING count(*) <> order_id % 8 OR count(DISTINCT sku) <> count(*)";

    let (mut published, mut kills, mut busy_kills) = (0, 0, 0);
    while busy_kills < wanted {
        assert!(
            kills < wanted * 10,
            "only {busy_kills} of {kills} kills hit a write"
        );
        let orders =
            (published + 1..=published + BACKLOG).map(|id| order(id, &SKUS[..item_count(id)]));
        rig.client
            .publish_many("src.orders", orders.map(String::into_bytes).collect())
            .await;
        published += BACKLOG;
        let goal = progress().await.0 + 1 + kills * 37 % (BACKLOG / 2);
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("the daemon works", async || {
            let (delivered, _) = progress().await;
            ensure(delivered >= goal, daemon.log())
        })
        .await;
        daemon.kill();
        kills += 1;
        busy_kills += u64::from(progress().await.1 > 0);
        assert_eq!(database.sql(partial).await, [""; 0]);
    }
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;

    assert_eq!(database.sql(partial).await, [""; 0]);
    let items: usize = (1..=published).map(item_count).sum();
    assert_eq!(
        database.sql("SELECT count(*) FROM lines").await,
        [items.to_string()]
    );
    assert_eq!(rig.dead_letters().await, [0; 0]);
    println!(
        "{busy_kills} of {kills} kills left unacknowledged messages; {published} messages, {items} rows"
    );
}
