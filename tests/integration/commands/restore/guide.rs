//! Runs the archive, the replay and the rebuild of docs/guides/restore.md.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::servers::Bucket;
use jetsink_harness::shell::Shell;
use serde_json::Value;

use super::write_config;
use crate::guides::blocks;

const GUIDE: &str = include_str!("../../../../docs/guides/restore.md");

#[tokio::test]
async fn the_history_is_archived_audited_and_restored() {
    let bucket = Bucket::start().await;
    let shell = Shell::new(ServerKind::New).await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let config = format!(
        "{}\nendpoint = {:?}\naccess_key_id = 'jetsink'\nsecret_access_key_file = {:?}\n\
         [delivery]\nlinger = '0s'\n",
        blocks(GUIDE, "toml")[0].replace("nats://127.0.0.1:4222", &shell.server.url()),
        bucket.endpoint(),
        bucket.key()
    );
    fs::write(shell.path("archive.toml"), config).unwrap();
    let script = |block: &str| format!("set -e\n{block}");
    let [create, archive, audit, restore, rebuild, ..] = blocks(GUIDE, "sh")[..] else {
        panic!("the guide has other commands");
    };

    shell.run_recipe(&script(create), GUIDE).await;
    for body in [r#"{"total":20}"#, "not JSON", r#"{"total":2.5}"#] {
        shell.client.publish("orders.new", body).await;
    }
    shell
        .run_recipe(&script(&format!("{archive} --until-end")), GUIDE)
        .await;
    shell.client.api("STREAM.PURGE.ORDERS", &Value::Null).await;
    shell.run_recipe(&script(audit), GUIDE).await;

    let restore = restore
        .replace("2026-11-01", "1d")
        .replace("2026-12-01", "2200-01-01");
    shell
        .run_recipe(&script(&format!("{restore} --yes")), GUIDE)
        .await;
    assert_eq!(
        shell.client.messages("REPLAY").await[1].payload,
        b"not JSON"
    );

    write_config(
        &shell,
        "table",
        "sink = { type = 'sqlite', sqlite = { path = 'a.db', table = 'a' } }",
    );
    let rebuild = format!("{rebuild} --yes");
    let rebuilt = shell.run_recipe(&rebuild, GUIDE).await.text();
    assert!(rebuilt.starts_with("wrote 3 messages"), "{rebuilt}");

    // A message that expires unread fails the audit.
    shell.client.publish("orders.new", "unread").await;
    shell.client.api("STREAM.PURGE.ORDERS", &Value::Null).await;
    assert_eq!(shell.run(&script(audit)).await.code, Some(1));
}
