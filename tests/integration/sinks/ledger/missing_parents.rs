//! A backfill with a row whose parent is missing.

use std::time::Duration;

use jetsink_harness::{Rig, jetsink};
use tokio::time::Instant;

use super::Database;

/// Runs a backfill whose second row has no parent, and returns its log.
async fn backfill(constraint: &str, setting: &str, time: &str) -> String {
    let database = Database::sqlite();
    database.create("accounts (id int PRIMARY KEY)").await;
    database.sql("INSERT INTO accounts VALUES (1), (3)").await;
    let payments = format!("payments (account int {constraint} REFERENCES accounts (id))");
    database.create(&payments).await;
    let rig = Rig::start().await;
    let recipe =
        "[sink.postgres]\nledger = 'applied'\ntable = 'payments'\ncolumns.account = 'payload'";
    let mut settings = database.pipeline(&rig, recipe);
    settings.set("delivery.retry.initial", "10ms");
    settings.set(setting, time);
    for account in ["1", "2", "3"] {
        rig.client.publish("src.a", account).await;
    }
    let ran = jetsink(&settings, &["run", "--until-end"]).await;
    assert_eq!(rig.dead_letters().await, [2], "{ran:?}");
    assert_eq!(
        database
            .sql("SELECT account FROM payments ORDER BY 1")
            .await,
        ["1", "3"]
    );
    ran.assert_success().combined()
}

#[tokio::test]
async fn a_row_that_is_to_blame_still_waits_for_the_longest_delay_in_sqlite() {
    let began = Instant::now();
    backfill("", "delivery.retry.max", "8s").await;
    assert!(began.elapsed() >= Duration::from_secs(8));
}

#[tokio::test]
async fn the_warning_names_the_setting_that_ends_the_wait_in_sqlite() {
    let log = backfill("UNIQUE", "delivery.give_up_after", "15s").await;
    assert!(
        log.contains("wait until delivery.give_up_after has passed")
            && !log.contains("retry.limit"),
        "{log}"
    );
}
