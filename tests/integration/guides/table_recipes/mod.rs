//! Runs the examples of docs/guides/table-recipes.md on each database.

mod bucket;
mod commands;
pub(crate) mod database;
mod debezium;
mod deletes;
mod inbox;
mod items;
mod kills;
mod model;
mod parents;
mod routing;

use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};

use self::database::Database;
use super::blocks;

const PAGE: &str = include_str!("../../../../docs/guides/table-recipes.md");

/// The example of the page that has this text.
fn recipe(text: &str) -> &'static str {
    let mut examples = blocks(PAGE, "toml").into_iter();
    examples.find(|example| example.contains(text)).unwrap()
}

/// One server for all recipes, since it is slow to start.
async fn run_recipes(database: &Database) {
    items::a_message_gets_all_its_rows_or_none(database).await;
    items::the_last_item_of_a_key_wins(database).await;
    items::a_table_that_would_keep_one_item_is_refused(database).await;
    routing::the_subject_picks_the_table(database).await;
    deletes::an_old_change_does_not_undo_a_delete(database).await;
    deletes::an_earlier_table_of_a_bucket_gets_nulls(database).await;
    deletes::check_names_the_columns_that_refuse_deletes(database).await;
    parents::the_items_follow_the_newest_message_of_their_parent(database).await;
    debezium::the_table_has_the_values_of_the_source(database).await;
    bucket::the_table_equals_the_bucket(database).await;
}

#[tokio::test]
async fn on_postgres() {
    run_recipes(&Database::Postgres(Postgres::start().await)).await;
}

#[tokio::test]
async fn on_sqlite() {
    run_recipes(&Database::sqlite()).await;
}

#[tokio::test]
async fn on_clickhouse() {
    run_recipes(&Database::Clickhouse(Clickhouse::start().await)).await;
}

#[tokio::test]
async fn on_mysql() {
    run_recipes(&Database::Mysql(Mysql::start().await)).await;
}
