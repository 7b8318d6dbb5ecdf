//! How `delivery.give_up_after` ends, or keeps, the wait at a table that accepts no new row.

use std::ops::Range;
use std::time::Duration;

use jetsink_harness::{Daemon, Rig, RigPlan};
use tempfile::TempDir;
use tokio::time::Instant;

use super::bookings::{Bookings, good_order};
use crate::sinks::databases::{Database, settings};

/// A daemon that has stored five orders in SQLite, and has room for 100 unsettled messages.
struct Flow {
    rig: Rig,
    database: Database,
    daemon: Daemon,
    _folder: TempDir,
}

impl Flow {
    async fn start(give_up_after: Option<&str>, is_deferred: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let database = Database::Sqlite(folder.path().join("orders.db"));
        let table = Bookings {
            has_key: false,
            timing: "AFTER",
            is_deferred,
            way_to_raise: 0,
        };
        table.create(&database).await;
        let plan = RigPlan::unlimited_deliveries().durable("max_ack_pending", 100);
        let rig = plan.start().await;
        let mut settings = settings(&rig, &database);
        settings
            .merge(&database.sink(&table.settings()))
            .set("delivery.retry.initial", "10ms")
            .set("delivery.retry.max", "100ms");
        if let Some(limit) = give_up_after {
            settings.set("delivery.give_up_after", limit);
        }
        let flow = Self {
            daemon: Daemon::start(&settings, &[]),
            rig,
            database,
            _folder: folder,
        };
        flow.publish(0..5, 1).await;
        flow.rig.drained().await;
        flow
    }

    async fn publish(&self, ids: Range<u64>, parent: u64) -> Vec<u64> {
        let orders = ids.map(|id| {
            let mut order = good_order(id);
            order["parent"] = parent.into();
            order.to_string().into_bytes()
        });
        self.rig
            .client
            .publish_many("src.a", orders.collect())
            .await
    }
}

#[tokio::test]
async fn a_run_without_parents_waits_for_the_limit_in_sqlite() {
    for is_deferred in [false, true] {
        let mut flow = Flow::start(Some("2s"), is_deferred).await;
        let began = Instant::now();
        let orphans = flow.publish(100..405, 2).await;
        flow.publish(5..30, 1).await;
        flow.rig.client.has_stored("DLQ", 1).await;
        assert!(began.elapsed() >= Duration::from_secs(2));
        flow.rig.drained().await;
        assert_eq!(flow.rig.dead_letters().await, orphans);
        assert_eq!(flow.database.counts().await, (30, 30));
        flow.daemon.ready().await;
    }
}

#[tokio::test]
async fn parents_that_come_in_time_cause_no_dead_letter_in_sqlite() {
    for limit in [None, Some("1h")] {
        let mut flow = Flow::start(limit, false).await;
        flow.publish(100..300, 2).await;
        flow.daemon
            .not_ready_because("parent rows are missing")
            .await;
        flow.daemon
            .not_ready_because("delivery.give_up_after")
            .await;
        flow.database.sql("INSERT INTO parents VALUES (2)").await;
        flow.rig.drained().await;
        assert_eq!(flow.database.counts().await, (205, 205));
    }
}

#[tokio::test]
async fn a_conflict_of_the_test_row_does_not_end_an_unlimited_wait_in_sqlite() {
    let mut flow = Flow::start(Some("never"), false).await;
    let trigger =
        "CREATE TRIGGER closed AFTER INSERT ON orders BEGIN SELECT RAISE(ABORT, 'no'); END";
    flow.database.run_script(trigger).await;
    flow.publish(5..100, 1).await;
    flow.daemon.not_ready_because("waits for a repair").await;
    flow.database.sql("DROP TRIGGER closed").await;
    flow.rig.drained().await;
    assert_eq!(flow.rig.dead_letters().await.len(), 16);
    assert_eq!(flow.database.counts().await, (84, 84));
}
