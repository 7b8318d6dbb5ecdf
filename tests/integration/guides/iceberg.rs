//! Runs the commands and the queries of docs/guides/iceberg-sink.md, and checks its settings.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use serde_json::json;
use tokio::process::Command;
use tokio::time::timeout;

use super::blocks;
use super::nats_command::folder_of_nats;
use super::transform::jetsink;
use crate::harness::{IcebergReader, SOON, Server, ServerPlan, Settings};

const PAGE: &str = include_str!("../../../docs/guides/iceberg-sink.md");

#[tokio::test]
async fn a_newcomer_gets_from_a_stream_to_a_query_over_typed_columns() {
    let tools = folder_of_nats();
    let server = Server::start(&ServerPlan::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_jetsink")).parent().unwrap();
    let path = std::env::var("PATH").unwrap();
    let running = Command::new("bash")
        .args(["-e", "-c", blocks(PAGE, "sh")[0]])
        .current_dir(folder.path())
        .env(
            "PATH",
            format!("{}:{}:{path}", programs.display(), tools.display()),
        )
        .env("XDG_CONFIG_HOME", folder.path())
        .env("NATS_URL", server.url())
        .env_remove("NATS_CONTEXT")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(SOON, running).await.unwrap().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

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
        let (is_valid, output) = jetsink(folder.path(), "check -c jetsink.toml").await;
        assert!(is_valid, "{block}\n{output}");
    }
}
