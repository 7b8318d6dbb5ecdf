//! What ClickHouse's engines and views make of a repair, and of a table with a key.

use jetsink_harness::ServerKind;
use jetsink_harness::servers::Clickhouse;
use jetsink_harness::shell::{Shell, assert_ended};

const COLUMNS: &str =
    "(id Int64, stream String, stream_sequence UInt64, timestamp DateTime64(6, 'UTC'))";

async fn shell_and_flags(server: &Clickhouse) -> (Shell, String) {
    let shell = Shell::new(ServerKind::New).await;
    shell.client.publish("orders.new", r#"{"id":1}"#).await;
    let address = server.url().replacen("http", "clickhouse", 1);
    (
        shell,
        format!("--stream ORDERS --to '{address}' --column id:integer=payload.id"),
    )
}

#[tokio::test]
async fn a_repair_warns_only_of_a_merging_engine_and_of_views() {
    let server = Clickhouse::start().await;
    let (shell, flags) = shell_and_flags(&server).await;
    for (table, engine, expected) in [
        ("plain", "MergeTree", [false, false]),
        ("replacing", "ReplacingMergeTree", [true, false]),
        ("viewed", "MergeTree", [false, true]),
    ] {
        server
            .sql(&format!(
                "CREATE TABLE {table} {COLUMNS} ENGINE = {engine} ORDER BY id"
            ))
            .await;
        if table == "viewed" {
            server
                .sql("CREATE MATERIALIZED VIEW ids ENGINE = Memory AS SELECT id FROM viewed")
                .await;
        }
        let run = format!("jetsink run {flags} --table {table} --until-end");
        shell.run(&run).await.assert_success();
        server.sql(&format!("TRUNCATE TABLE {table}")).await;
        let repair = format!("jetsink audit {flags} --table {table} --repair 1");
        let declined = shell.run(&repair).await;
        assert_ended(&declined, 1, "--yes");
        let warnings = ["can replace a newer row", "get them a second time"];
        assert_eq!(
            warnings.map(|text| declined.err.contains(text)),
            expected,
            "{}",
            declined.err
        );
    }
}

#[tokio::test]
async fn only_a_view_that_adds_up_the_versions_of_a_key_gets_a_warning() {
    let server = Clickhouse::start().await;
    let (shell, flags) = shell_and_flags(&server).await;
    let run = format!("jetsink run {flags} --table keyed --key id --until-end");
    shell.run(&run).await.assert_success();
    for (view, query, warns) in [("ids", "id", false), ("total", "sum(id) AS total", true)] {
        let create =
            format!("CREATE MATERIALIZED VIEW {view} ENGINE = Memory AS SELECT {query} FROM keyed");
        server.sql(&create).await;
        let log = shell.run(&run).await.assert_success().err;
        assert_eq!(log.contains("adds up every version"), warns, "{log}");
    }
}
