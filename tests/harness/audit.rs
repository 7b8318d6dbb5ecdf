//! Runs `jetsink audit`, and damages what it audits.

use std::fs;
use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Client, DEADLINE, Daemon, Rig, Settings, jetsink};

/// The JSON report of an audit. Its exit code must agree with it.
pub async fn audit(settings: &Settings, flags: &[&str]) -> Value {
    let ran = jetsink(settings, &[&["audit", "--format", "json"], flags].concat()).await;
    let report: Value = serde_json::from_slice(&ran.out).unwrap_or_else(|_| panic!("{}", ran.err));
    let code = i32::from(report["clean"] == false);
    assert_eq!(ran.code, Some(code), "{report}");
    report
}

/// The counts of a report that are not 0.
pub fn counts(report: &Value) -> Value {
    let counts = report["counts"].as_object().unwrap().clone();
    Value::Object(counts.into_iter().filter(|(_, count)| count != 0).collect())
}

/// Checks that exactly these sequences are missing, repairs them, and audits everything again.
pub async fn finds_and_repairs(settings: &Settings, missing: &[&str]) -> Value {
    let report = audit(settings, &[]).await;
    assert_eq!(report["missing"], json!(missing), "{report}");
    assert_eq!(report["clean"], false);
    let sequences = missing.join(",");
    let mut flags = vec!["--repair", &sequences, "--yes"];
    if report["before_ledger"] != json!([]) {
        flags.push("--include-uncertain");
    }
    let repair = audit(settings, &flags).await;
    assert_eq!(repair["repaired"], report["counts"]["missing"], "{repair}");
    assert_eq!(repair["clean"], true, "{repair}");
    let after = audit(settings, &[]).await;
    assert_eq!(after["missing"], json!([]), "{after}");
    assert_eq!(after["doubled"], report["doubled"], "{after}");
    after
}

/// Runs a daemon until durable `w` has settled everything.
pub async fn store(rig: &Rig, settings: &Settings) {
    let mut daemon = Daemon::start(settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
}

/// Acknowledges the next message of durable `w` without storing it.
pub async fn lose_next(client: &Client, stream: &str) {
    let core = client.core();
    let (pull, inbox) = (
        format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.w"),
        core.new_inbox(),
    );
    let mut deliveries = core.subscribe(inbox.clone()).await.unwrap();
    core.publish_with_reply(pull, inbox, "1".into())
        .await
        .unwrap();
    let delivery = timeout(DEADLINE, deliveries.next()).await.unwrap().unwrap();
    core.request(delivery.reply.unwrap(), "+ACK".into())
        .await
        .unwrap();
}

/// The visible files below a folder, sorted.
pub fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        if entry.file_name().to_str().unwrap().starts_with('.') {
            continue;
        }
        if entry.path().is_dir() {
            files.extend(files_below(&entry.path()));
        } else {
            files.push(entry.path());
        }
    }
    files.sort();
    files
}

/// Removes and doubles records in the uncompressed NDJSON files below a folder.
pub fn edit_records(folder: &Path, removed: &[u64], doubled: &[u64]) {
    for path in files_below(folder) {
        let (text, mut edited) = (fs::read_to_string(&path).unwrap(), String::new());
        for line in text.split_inclusive('\n') {
            let record: Value = serde_json::from_str(line).unwrap();
            let sequence = record["stream_sequence"].as_u64().unwrap();
            let copies = usize::from(!removed.contains(&sequence));
            edited.push_str(&line.repeat(copies + usize::from(doubled.contains(&sequence))));
        }
        if edited != text {
            fs::write(&path, edited).unwrap();
        }
    }
}
