//! A reload restarts all partitions of a daemon with the new file, or leaves all with the old one.

use std::path::Path;

use jetsink_harness::sequences;
use rustix::process::Signal;

use super::{daemon, has_roles, publish, rig, settings, settled, status};

fn stored(directory: &Path) -> Vec<u64> {
    let mut all = ["0", "1"]
        .map(|name| sequences(&directory.join(name)))
        .concat();
    all.sort_unstable();
    all
}

#[tokio::test]
async fn a_reload_applies_to_all_partitions_or_to_none() {
    let rig = rig(2).await;
    let mut settings = settings(&rig, 2, 1);
    let mut daemon = daemon(&settings, 0);
    daemon.ready().await;

    let mut wrong = settings.clone();
    wrong
        .set("consumer.ack_wait", "77m")
        .set("size_policy.max_payload_bytes", 1);
    daemon.configure(&wrong);
    daemon.signal(Signal::HUP);
    daemon.logs("cannot start with the new settings").await;
    daemon.configure(&rig.settings());
    daemon.signal(Signal::HUP);
    daemon
        .logs("cannot add or remove consumer.partitions")
        .await;
    let mut published = publish(&rig, "{}").await;
    settled(&rig, 2).await;
    assert_eq!(stored(&rig.sink()), published);

    let moved = rig.folder().join("moved");
    settings
        .set("consumer.durable", "q")
        .set("consumer.partitions.daemons", 2)
        .set(
            "sink.file.directory",
            moved.join("{partition}").to_str().unwrap(),
        );
    daemon.configure(&settings);
    daemon.signal(Signal::HUP);
    has_roles(&daemon, &["home", "guest"]).await;
    published.extend(publish(&rig, "{}").await);
    for durable in ["q-0", "q-1"] {
        rig.settled("SRC", durable).await;
    }
    assert_eq!(stored(&moved), published);
    assert_eq!(status(&daemon).await.unwrap()["daemons"], 2);
    daemon.stop().await;
}
