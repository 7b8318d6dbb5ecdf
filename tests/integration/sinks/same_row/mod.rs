//! A message gives the same row in every database. The servers are not in UTC.

mod kept_fields;
mod keys;
mod lacking;
mod proposals;
mod times;

use std::path::Path;

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{CommandOutput, Jetsink, Rig, Settings};

use crate::guides::table_recipes::database::Database;

/// One hour ahead of UTC in December.
const ZONE: &str = "Europe/Berlin";

async fn start_databases() -> [Database; 4] {
    let (postgres, clickhouse, mysql) = tokio::join!(
        Postgres::start(),
        Clickhouse::start_in_zone(ZONE),
        Mysql::start()
    );
    postgres
        .sql(&format!("ALTER DATABASE postgres SET timezone = '{ZONE}'"))
        .await;
    mysql.sql("SET GLOBAL time_zone = '+01:00'").await;
    assert_eq!(clickhouse.sql("SELECT timezone()").await, [ZONE]);
    [
        Database::Postgres(postgres),
        Database::Clickhouse(clickhouse),
        Database::Mysql(mysql),
        Database::sqlite(),
    ]
}

/// The settings of the rig with this sink.
fn pipeline(rig: &Rig, sink: &Settings) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .merge(sink)
        .set("delivery.linger", "0s")
        .set("admin.listen", "127.0.0.1:0");
    settings
}

async fn run_command(config: &Path, arguments: &[&str]) -> CommandOutput {
    Jetsink::new().args(arguments).config(config).run().await
}

#[tokio::test]
async fn each_time_is_the_same_in_all_table_sinks_unless_the_manual_names_the_difference() {
    let databases = start_databases().await;
    times::all_sinks_agree(&databases).await;
    let [postgres, clickhouse, ..] = &databases;
    keys::keep_their_rows_in_postgres(postgres).await;
    keys::keep_their_rows_in_clickhouse(clickhouse).await;
}

#[tokio::test]
async fn the_unedited_proposal_stores_every_message_in_every_database() {
    let databases = start_databases().await;
    futures_util::future::join_all(databases.iter().map(proposals::store_all_events)).await;
}

#[tokio::test]
async fn nulls_absent_fields_and_new_fields_mean_the_same_in_every_database() {
    for database in &start_databases().await {
        lacking::a_null_gets_no_default_where_null_is_allowed(database).await;
        lacking::a_new_field_neither_takes_nor_misses_its_column(database).await;
    }
}
