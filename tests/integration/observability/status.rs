//! `jetsink status` asks a running daemon. What it says first is what an operator needs first.

use std::fs;

use jetsink_harness::{Daemon, Rig, Tmpfs, ensure, eventually, oversized, small};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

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
    rig.drained().await;
    let status = eventually("the status knows the server's view", async || {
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
    assert_eq!(
        status["dead_letters"]["since_start"]["payload_too_large"],
        2
    );
    let totals = ["received", "rejected", "stored"].map(|stage| &status["totals"][stage]);
    assert_eq!(totals, [22, 2, 20], "{status}");
    eventually("the dead letters are counted", async || {
        let (_, text) = daemon.status(&[]).await;
        let is_counted = text.contains("dead letters  2 in the dead-letter stream");
        ensure(is_counted, text)
    })
    .await;
    let page = daemon.page().await;
    for shown in [
        "<h1>w</h1>",
        "<span class=\"figure\">20</span> stored",
        "<span class=\"figure\">2</span> in the dead-letter stream",
        "<code>payload_too_large</code>",
    ] {
        assert!(page.contains(shown), "{shown}: {page}");
    }
    assert_eq!(status["pipeline"]["stream"], "SRC");
    assert!(status["flow"]["last_stored"].is_string(), "{status}");
    let verdict = status["verdict"].as_str().unwrap();
    assert!(
        verdict.starts_with("Ready for ") && verdict.ends_with("No message waits."),
        "{verdict}"
    );

    let ballast = mount.fill();
    rig.client.publish_many("src.a", small(20)).await;
    daemon.not_ready_because("sink_down").await;
    let (code, text) = daemon.status(&[]).await;
    assert_eq!(code, Some(1), "{text}");
    let first = text.lines().next().unwrap();
    assert!(
        first.starts_with("Not ready for ") && first.contains("sink_down: "),
        "{text}"
    );
    assert!(text.contains("-> Free some space on the disk"), "{text}");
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

#[tokio::test]
async fn a_server_that_is_down_is_the_only_reason() {
    let mut rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("logging.filter", "info,jetsink::telemetry=debug");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.server.kill();
    // Only the debug log shows that the durable cannot be verified either.
    daemon.logs("reason=\"consumer_unbound\"").await;
    let reasons = daemon.readiness().await.unwrap().body;
    assert!(
        reasons.starts_with("disconnected: ") && reasons.lines().count() == 1,
        "{reasons}"
    );
    for shown in [daemon.status(&[]).await.1, daemon.page().await] {
        assert!(!shown.contains("consumer_unbound"), "{shown}");
    }
    rig.server.restart().await;
    daemon.ready().await;
}

#[tokio::test]
async fn only_allowed_host_names_get_the_page() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("admin.allowed_hosts", vec!["Jetsink.example"]);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    for (host, path, expected) in [
        ("jetsink.example", "/", "200 OK"),
        ("JETSINK.example:9464", "/status", "200 OK"),
        ("localhost", "/", "200 OK"),
        ("jetsink.example.other.example", "/", "403 Forbidden"),
        ("other.example", "/status", "admin.allowed_hosts"),
        ("other.example", "/readyz", "200 OK"),
    ] {
        let address = ("127.0.0.1", daemon.admin_port());
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains(expected), "{host}{path}: {response}");
    }
}
