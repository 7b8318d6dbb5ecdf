//! `kill -9` with encryption: each message is stored once and opens, and an audit needs no key.

use std::fs;
use std::path::PathBuf;

use jetsink_harness::servers::Bucket;
use jetsink_harness::{
    Daemon, Rig, RigPlan, Settings, ensure, eventually_promptly, number_from_env,
};
use serde_json::json;

use super::{Keys, assert_hidden, body, files_below, json, visible_content};

const MESSAGES_PER_KILL: u64 = 200;

/// `JETSINK_KILLS` sets how often the daemon is killed.
async fn survives_kills(
    rig: &Rig,
    settings: &Settings,
    files: impl Future<Output = PathBuf> + Send,
) {
    let kills: u64 = number_from_env("JETSINK_KILLS", 3);
    let keys = Keys::new().await;
    let settings = keys.encrypting(settings, &["a"]);
    for before in (0..kills).map(|kill| kill * MESSAGES_PER_KILL) {
        let bodies = (1..=MESSAGES_PER_KILL).map(|number| body(before + number).into_bytes());
        rig.client.publish_many("src.a", bodies.collect()).await;
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("the daemon is within this round", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
            let is_within = delivered > before + MESSAGES_PER_KILL / 3;
            ensure(is_within, daemon.log())
        })
        .await;
        daemon.kill();
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;

    let folder = &files.await;
    for path in files_below(folder) {
        assert_hidden(&path.display().to_string(), fs::read(&path).unwrap());
    }
    let stored = visible_content(folder);
    let mut records = keys
        .decrypt("--key a.key", &stored)
        .await
        .assert_success()
        .lines();
    records.sort_by_key(|record| record["stream_sequence"].as_u64());
    let total = kills * MESSAGES_PER_KILL;
    let bodies = records.iter().map(|record| record["payload"].clone());
    assert!(bodies.eq((1..=total).map(|number| json(&body(number)))));
    let mut nonces: Vec<_> = String::from_utf8(stored)
        .unwrap()
        .lines()
        .map(|line| json(line)["payload"]["_jetsink_sealed"].clone())
        .map(|sealed| format!("{}{}", sealed["keys"], sealed["nonce"]))
        .collect();
    nonces.sort();
    nonces.dedup();
    assert_eq!(
        nonces.len(),
        records.len(),
        "a nonce is used twice with one data key"
    );

    keys.write("jetsink.toml", settings.text());
    for file in ["a.key", "a.pub"] {
        fs::remove_file(keys.path(file)).unwrap();
    }
    let report = json(
        &keys
            .run("audit --format json")
            .await
            .assert_success()
            .text(),
    );
    assert_eq!(
        (&report["clean"], &report["counts"]["stored"]),
        (&json!(true), &json!(total))
    );
}

#[tokio::test]
async fn into_files() {
    let rig = RigPlan::redelivering().start().await;
    survives_kills(&rig, &rig.settings_with_usual_limits(), async {
        rig.sink()
    })
    .await;
}

#[tokio::test]
async fn into_a_bucket() {
    let (rig, bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let mut settings = rig.settings_with_usual_limits();
    bucket.choose(settings.unset("sink"));
    settings
        .set("sink.object_store.format", "ndjson")
        .set("delivery.batch_size", 40);
    let files = async { bucket.files().await.join("archive") };
    survives_kills(&rig, &settings, files).await;
}
