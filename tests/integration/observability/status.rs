//! `jetsink status` asks a running daemon. What it says first is what an operator needs first.

use std::fs;

use serde_json::Value;

use crate::harness::{Daemon, Rig, SOON, Tmpfs, eventually, oversized, small};

#[tokio::test]
async fn the_state_of_a_daemon_is_told_with_its_cause_and_its_remedy() {
    let (rig, mount) = (Rig::start().await, Tmpfs::mount("1m"));
    let mut settings = rig.settings_for_small();
    settings.set(
        "sink.file.directory",
        mount.path().join("sink").to_str().unwrap(),
    );
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(20)).await;
    rig.client.publish_many("src.a", oversized(2)).await;
    rig.drained(SOON).await;
    let status = eventually(SOON, "the status knows the server's view", async || {
        let (code, text) = daemon.status(&["--format", "json"]).await;
        assert_eq!(code, Some(0), "{text}");
        let status: Value = serde_json::from_str(&text).unwrap();
        if status["flow"]["waiting"] == 0 && status["stream"]["messages"] == 22 {
            Ok(status)
        } else {
            Err(text)
        }
    })
    .await;
    assert_eq!(
        status["dead_letters"]["last_hour"]["payload_too_large"], 2,
        "{status}"
    );
    assert_eq!(status["pipeline"]["stream"], "SRC");
    assert!(status["flow"]["last_stored"].is_string(), "{status}");
    let verdict = status["verdict"].as_str().unwrap();
    assert!(
        verdict.starts_with("Ready for ") && verdict.ends_with("No message waits."),
        "{verdict}"
    );

    let ballast = mount.fill();
    rig.client.publish_many("src.a", small(20)).await;
    daemon.not_ready_because("sink_down", SOON).await;
    let (code, text) = daemon.status(&[]).await;
    assert_eq!(code, Some(1), "{text}");
    let first = text.lines().next().unwrap();
    assert!(
        first.starts_with("Not ready for ") && first.contains("sink_down: "),
        "{text}"
    );
    assert!(text.contains("-> Fix what the line names."), "{text}");
    let page = daemon.page().await;
    assert!(
        page.contains("<b>Not ready</b>") && page.contains("<b>sink_down</b>"),
        "{page}"
    );
    fs::remove_file(ballast).unwrap();
    daemon.ready().await;
    let (_, text) = daemon.status(&[]).await;
    assert!(
        text.contains("sink_down has ended"),
        "it shows what changed: {text}"
    );
    daemon.stop().await;
}
