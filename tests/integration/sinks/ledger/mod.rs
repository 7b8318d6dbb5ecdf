//! The settings `ledger` and `sql`, at each database.

mod absent_fields;
mod application;
mod backlog;
mod changed_choices;
mod commands;
mod crashes;
mod existing_rows;
mod failures;
mod format;
mod jobs;
mod late_messages;
mod locks;
mod lost_commits;
mod missing_parents;
mod order;
mod replica;
mod restores;
mod rules;
mod servers;
mod statement_types;

use jetsink_delivery::Sink;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Rig, Settings};
use serde_json::Value;

use crate::guides::blocks;
use crate::guides::table_recipes::database::{Database, messages, write, write_all};

const PAGE: &str = include_str!("../../../../docs/guides/own-tables.md");

impl Database {
    /// Chooses among texts for PostgreSQL, MySQL and SQLite.
    fn pick<'a>(&self, [postgres, mysql, sqlite]: [&'a str; 3]) -> &'a str {
        match self {
            Self::Postgres(_) => postgres,
            Self::Mysql(_) => mysql,
            Self::Sqlite(_) => sqlite,
            Self::Clickhouse(_) => panic!("ClickHouse has no ledger"),
        }
    }

    /// Creates a table. `SERIAL` stands for a generated primary key, and `TIME` for a time.
    async fn create(&self, definition: &str) {
        let serial = self.pick([
            "serial PRIMARY KEY",
            "int AUTO_INCREMENT PRIMARY KEY",
            "integer PRIMARY KEY AUTOINCREMENT",
        ]);
        let time = self.pick(["timestamptz", "datetime(6)", "datetime"]);
        self.sql(&format!(
            "CREATE TABLE {}",
            definition.replace("SERIAL", serial).replace("TIME", time)
        ))
        .await;
    }

    /// PostgreSQL's statements of the guide in this database's SQL.
    fn translated(&self, text: &str) -> String {
        let upsert = "ON CONFLICT (day) DO UPDATE SET";
        let lines = [
            "lines SELECT id, jsonb_array_elements_text(:skus) FROM orders",
            "`lines` SELECT id, sku FROM orders, JSON_TABLE(:skus, '$[*]' COLUMNS (sku text PATH '$')) AS skus",
            "lines SELECT orders.id, value FROM orders, json_each(:skus)",
        ];
        let call = "CALL reserve_stock(:ref)";
        text.replace(
            upsert,
            self.pick([upsert, "ON DUPLICATE KEY UPDATE", upsert]),
        )
        .replace(lines[0], self.pick(lines))
        .replace(
            call,
            self.pick([call, call, "INSERT INTO reserved VALUES (:ref)"]),
        )
    }

    /// The example of the guide with this ledger.
    fn job(&self, ledger: &str) -> String {
        let mut examples = blocks(PAGE, "toml").into_iter();
        self.translated(examples.find(|example| example.contains(ledger)).unwrap())
    }

    async fn create_shop(&self) {
        self.create("daily (day date PRIMARY KEY, cents bigint NOT NULL)")
            .await;
        self.create("orders (id SERIAL, ref varchar(40) NOT NULL UNIQUE, status text)")
            .await;
        self.create("lines (order_id int NOT NULL, sku text CHECK (sku <> 'bad'))")
            .await;
    }

    /// The settings of a daemon with this sink.
    fn pipeline(&self, rig: &Rig, sink: &str) -> Settings {
        let mut settings = rig.settings_with_usual_limits();
        settings
            .unset("sink")
            .unset("delivery.batch_size")
            .merge(&self.settings(sink));
        settings
    }
}

/// Writes messages from the sequence `first` on, and asserts that exactly these are refused.
async fn apply(sink: &dyn Sink, first: u64, payloads: &[Value], refused: &[(u64, &str)]) {
    let texts: Vec<_> = payloads.iter().map(Value::to_string).collect();
    write(
        sink,
        messages(first, &texts.iter().map(String::as_str).collect::<Vec<_>>()),
        refused,
    )
    .await;
}

/// One server for all cases, since it is slow to start.
async fn run_cases(database: &Database) {
    database.create_shop().await;
    jobs::rows_are_appended_once(database).await;
    jobs::a_mirror_updates_and_deletes_and_ignores_older_messages(database).await;
    jobs::a_counter_counts_a_message_and_its_copies_once(database).await;
    jobs::an_order_gets_all_its_effects_or_none(database).await;
    Box::pin(jobs::patches_apply_in_order_and_an_unknown_row_stops_none(
        database,
    ))
    .await;
    jobs::a_table_of_only_key_columns_is_mirrored(database).await;
    failures::values_stay_data(database).await;
    failures::a_missing_parent_waits_alone(database).await;
    failures::a_migration_is_followed_and_a_missing_table_blames_no_message(database).await;
    failures::check_names_mistakes_and_creates_nothing(database).await;
    rules::a_statement_computes_with_the_declared_type(database).await;
    rules::a_sold_out_article_is_no_broken_table(database).await;
    rules::a_restricted_delete_waits_and_a_cascade_is_explained(database).await;
    rules::a_reused_unique_value_waits_for_the_delete_that_frees_it(database).await;
    replica::a_view_is_refused_and_a_trigger_is_off_or_named(database).await;
    lost_commits::a_running_sink_writes_nothing_after_the_loss(database).await;
    format::version_1_is_continued(database).await;
    format::the_writers_of_version_1_are_read_and_written(database).await;
    Box::pin(commands::old_entries_are_pruned_and_their_messages_refused(
        database,
    ))
    .await;
    Box::pin(commands::another_durable_needs_the_printed_handover(
        database,
    ))
    .await;
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(run_cases(&Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn on_mysql() {
    Box::pin(run_cases(&Database::Mysql(Mysql::start().await))).await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(run_cases(&Database::sqlite())).await;
}
