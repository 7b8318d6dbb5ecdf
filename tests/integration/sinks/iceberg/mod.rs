//! The iceberg sink with Iceberg's reference REST catalog. Other engines read what it wrote.

mod authentication;
mod changes;
mod commits;
mod gateway;
mod kills;
mod other_tools;

use jetsink_harness::audit::audit;
use jetsink_harness::servers::{IcebergCatalog, IcebergReader};
use jetsink_harness::{Rig, RigPlan, Settings, small};
use serde_json::json;

/// A stream, and the settings that lead it into one table.
struct Pipeline {
    rig: Rig,
    settings: Settings,
    table: &'static str,
}

/// A table must have this many rows, all of different messages.
struct Expected {
    table: &'static str,
    messages: u64,
}

impl Pipeline {
    async fn new(catalog: &IcebergCatalog, table: &'static str) -> Self {
        let rig = RigPlan::redelivering().start().await;
        let mut settings = rig.settings_with_usual_limits();
        catalog.choose(&mut settings, table);
        settings
            .unset("sink.file")
            .set("delivery.batch_size", 50)
            .set("delivery.retry.initial", "50ms")
            .set("delivery.retry.max", "500ms");
        Self {
            rig,
            settings,
            table,
        }
    }

    async fn publish(&self, count: usize) {
        self.rig.client.publish_many("src.a", small(count)).await;
    }

    /// Publishes some messages, and waits until a daemon has acknowledged them.
    async fn deliver(&self) {
        self.publish(5).await;
        self.rig.drained().await;
    }

    /// Checks that `audit` finds every message of the stream in the table.
    async fn audited(&self) -> Expected {
        let stream = self.rig.client.stream_info("SRC").await;
        let messages = stream["state"]["last_seq"].as_u64().unwrap();
        let report = audit(&self.settings, &[]).await;
        assert_eq!(report["clean"], true, "{report}");
        assert_eq!(
            jetsink_harness::audit::counts(&report),
            json!({ "stored": messages })
        );
        Expected {
            table: self.table,
            messages,
        }
    }
}

/// Reads the tables with DuckDB, after the statements of `preparation`.
async fn assert_each_message_once(preparation: &[String], tables: &[Expected]) {
    let queries = tables.iter().map(|Expected { table, .. }| {
        format!("SELECT count(stream_sequence), count(DISTINCT stream_sequence) FROM lake.{table}")
    });
    let statements: Vec<_> = preparation.iter().cloned().chain(queries).collect();
    let results = IcebergReader::DuckDb.query(&statements).await;
    for (Expected { table, messages }, rows) in tables.iter().zip(&results[preparation.len()..]) {
        assert_eq!(*rows, json!([[messages, messages]]), "{table}");
    }
}

/// The parts share one catalog and one reader, which take long to start.
pub(crate) async fn a_rest_catalog_gets_each_message_once() {
    let catalog = IcebergCatalog::start().await;
    let tables = [
        Box::pin(commits::no_outcome_of_a_commit_doubles_or_loses(&catalog)).await,
        Box::pin(authentication::a_token_file_can_be_renewed(&catalog)).await,
        Box::pin(authentication::requests_are_signed_for_aws(&catalog)).await,
        Box::pin(other_tools::a_table_of_pyiceberg_is_continued(&catalog)).await,
        Box::pin(kills::three_daemons_store_each_message_once(&catalog)).await,
    ];
    let changes = changes::jetsink_follows_a_change_or_waits_and_names_it(&catalog);
    Box::pin(changes).await;
    let vended = authentication::tokens_and_vended_credentials_expire(&catalog);
    Box::pin(vended).await;
    assert_each_message_once(&[catalog.attach()], &tables).await;
}
