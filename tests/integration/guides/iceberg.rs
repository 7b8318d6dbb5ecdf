//! Runs the commands and the queries of docs/guides/iceberg-sink.md, and checks its settings.

use std::fs;

use jetsink_harness::audit::{audit, counts};
use jetsink_harness::crashes::crash_at;
use jetsink_harness::recipe::assert_announced;
use jetsink_harness::servers::IcebergReader;
use jetsink_harness::servers::iceberg::pyiceberg;
use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, Server, ServerPlan, Settings, small};
use serde_json::json;

use super::blocks;
use super::transform::outcome_in;

const PAGE: &str = include_str!("../../../docs/guides/iceberg-sink.md");

#[tokio::test]
async fn a_newcomer_gets_from_a_stream_to_a_query_over_typed_columns() {
    let server = Server::start(&ServerPlan::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let script = format!("set -e\n{}", blocks(PAGE, "sh")[0]);
    let shell = Jetsink::shell(&script)
        .dir(&folder)
        .env("NATS_URL", server.url());
    assert_announced(&shell.run().await.assert_success().combined(), PAGE);

    // The reader has its extensions already, and runs in another folder.
    let lake = format!("'{}/lake/", folder.path().display());
    let queries: Vec<_> = blocks(PAGE, "sql")[..2]
        .iter()
        .map(|query| {
            query
                .replace("INSTALL iceberg;", "")
                .replace("'lake/", &lake)
        })
        .collect();
    let results = IcebergReader::DuckDb.query(&queries).await;
    assert_eq!(results[0], json!([["2026-12-20", 3, "59.700000000"]]));
    assert_eq!(results[1].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn the_settings_of_the_iceberg_guide_are_valid() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    fs::write(&secret, "made-up").unwrap();
    for block in blocks(PAGE, "toml") {
        let block = block
            .replace("/run/secrets/catalog", secret.to_str().unwrap())
            .replace("/run/secrets/s3", secret.to_str().unwrap());
        let mut settings = Settings::parse(include_str!("../../../config/iceberg.toml"));
        settings
            .merge(&Settings::parse(&block))
            .set("sink.type", "iceberg");
        fs::write(folder.path().join("jetsink.toml"), settings.text()).unwrap();
        // Without --connect, a check reaches no server.
        let (is_valid, output) = outcome_in(folder.path(), "check -c jetsink.toml").await;
        assert!(is_valid, "{block}\n{output}");
    }
}

/// A pipeline into the folder `lake`.
async fn lake() -> (Rig, Settings) {
    let rig = RigPlan::redelivering().start().await;
    let catalog = format!("sqlite:{}/lake/catalog.db", rig.folder().display());
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink.file")
        .set("sink.type", "iceberg")
        .set("sink.iceberg.catalog", catalog)
        .set("sink.iceberg.table", "shop.orders")
        .set("delivery.linger", "0s");
    (rig, settings)
}

async fn store(rig: &Rig, settings: &Settings) {
    let daemon = Daemon::start(settings, &[]);
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    daemon.stop().await;
}

async fn run_beside_lake(rig: &Rig, program: &str, argument: &str) -> String {
    let program = format!("import os, sys; os.chdir(sys.argv[2])\n{program}");
    pyiceberg(&program, &[argument, rig.folder().to_str().unwrap()]).await
}

/// The first two steps of the guide's recovery.
async fn register_newest(rig: &Rig) {
    let files = fs::read_dir(rig.folder().join("lake/shop/orders/metadata")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let files = files.filter(|path| path.to_str().unwrap().ends_with(".metadata.json"));
    let newest = format!("file://{}", files.max().unwrap().display());
    let (_, program) = PAGE.split_once("\n   ```python\n").unwrap();
    let (program, _) = program.split_once("   ```").unwrap();
    let program = format!("\n{program}").replace("\n   ", "\n");
    run_beside_lake(rig, &program, &newest).await;
}

async fn waits_with(settings: &Settings, text: &str) {
    let mut daemon = Daemon::start(settings, &[]);
    daemon.not_ready_because("sink_down").await;
    daemon.logs(text).await;
    daemon.kill();
}

#[tokio::test]
async fn a_compacted_table_survives_a_lost_and_an_outdated_catalog() {
    let (rig, settings) = lake().await;
    let [catalog, backup] = ["lake/catalog.db", "backup.db"].map(|name| rig.folder().join(name));
    store(&rig, &settings).await;
    store(&rig, &settings).await;

    // The hint does not show this commit. Today counts as finished, so that there is a day to compact.
    let compaction = blocks(PAGE, "python")[0].replace("day < today", "day <= today");
    let report = "print(table.current_snapshot().summary['total-records'])";
    let rows = run_beside_lake(&rig, &format!("{compaction}\n{report}"), "").await;
    assert_eq!(rows.trim(), "6");
    fs::remove_file(&catalog).unwrap();
    waits_with(&settings, "holds a table with rows").await;
    register_newest(&rig).await;
    fs::copy(&catalog, &backup).unwrap();
    store(&rig, &settings).await;

    // The kill leaves a metadata file that no catalog names, with unacknowledged messages.
    rig.client.publish_many("src.a", small(3)).await;
    crash_at(&settings, "iceberg.before_swap:1").await;
    fs::copy(&backup, &catalog).unwrap();
    waits_with(&settings, "outdated backup").await;
    register_newest(&rig).await;
    store(&rig, &settings).await;
    assert_eq!(
        counts(&audit(&settings, &[]).await),
        json!({ "stored": 15 })
    );
}
