//! Tests of the harness itself: servers can be restarted and paused, and raw bytes arrive unchanged.

use std::path::Path;
use std::time::Duration;

use jetsink_harness::{
    Jetsink, RawClient, Rig, RigPlan, ServerKind, ServerPlan, Tmpfs, Trace, ensure, eventually,
};
use serde_json::json;

#[tokio::test]
async fn a_killed_server_comes_back_on_its_port_with_its_messages() {
    let mut rig = Rig::start().await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 700])
        .await;
    rig.server.kill();
    rig.server.restart().await;
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["messages"],
        700
    );
    rig.server.pause();
    let answer = rig.client.core().request("$JS.API.INFO", "".into());
    let silent = tokio::time::timeout(Duration::from_millis(300), answer).await;
    rig.server.resume();
    assert!(silent.is_err(), "a paused server must not answer");
    rig.server.stop().await;
}

#[tokio::test]
async fn the_old_server_keeps_raw_header_bytes() {
    let plan = RigPlan {
        server: ServerPlan {
            kind: ServerKind::Old,
            ..ServerPlan::default()
        },
        ..RigPlan::default()
    };
    let rig = plan.start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", b"NATS/1.0\r\nX-A: a\rb\r\n\r\n", b"body")
        .await;
    raw.publish("src.b", b"plain").await;
    let stored = rig.client.messages("SRC").await;
    assert_eq!(stored[0].headers, "NATS/1.0\r\nX-A: a\rb\r\n\r\n");
    assert_eq!(stored[0].payload, b"body");
    assert_eq!(
        (stored[1].sequence, stored[1].subject.as_str()),
        (2, "src.b")
    );
    eventually("the durable counts both messages", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["num_pending"] == 2, info.to_string())
    })
    .await;
    let missing = rig.client.try_api("STREAM.INFO.NONE", &json!(null)).await;
    assert!(missing.unwrap_err().contains("10059"));
}

#[tokio::test]
async fn a_small_file_system_can_be_filled_freed_and_grown() {
    let mount = Tmpfs::mount("64k");
    let ballast = mount.fill();
    std::fs::write(mount.path().join("more"), [0; 8192]).unwrap_err();
    mount.resize("1m");
    std::fs::write(mount.path().join("more"), [0; 8192]).unwrap();
    std::fs::remove_file(ballast).unwrap();
}

#[test]
fn a_command_inherits_neither_variables_nor_the_home_directory() {
    let shell = Jetsink::shell("echo $CARGO_MANIFEST_DIR$NATS_URL$HOME");
    let expected = concat!(env!("CARGO_TARGET_TMPDIR"), "/home\n");
    assert_eq!(shell.run_blocking().text(), expected);
}

#[tokio::test]
async fn tampered_calls_fail_and_are_noted() {
    let trace = Trace::injecting("fdatasync:error=EIO:when=1");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    let words =
        trace
            .launcher()
            .iter()
            .map(String::as_str)
            .chain(["sync", "-d", file.to_str().unwrap()]);
    std::fs::write(&file, "text").unwrap();
    let words = words.collect::<Vec<_>>();
    let status = std::process::Command::new(words[0])
        .args(&words[1..])
        .output()
        .unwrap()
        .status;
    assert!(
        !status.success(),
        "a failed sync is an error of the command"
    );
    eventually("strace has noted the call", async || {
        let calls = trace.calls();
        let noted = calls
            .iter()
            .any(|call| call.contains("fdatasync(") && call.contains("(INJECTED)"));
        ensure(noted, calls.join("\n"))
    })
    .await;
}

/// Runs a copy of tests/nats_server.py on a machine that has neither apt nor Go, and these releases.
async fn fetch_server(project: &Path, checksum: &str) -> (bool, String) {
    let script = r#"
        mkdir -p tests releases/v2.15.1 empty && cp "$SCRIPT" tests/ && cd releases/v2.15.1
        name=nats-server-v2.15.1-linux-$(dpkg --print-architecture)
        mkdir -p $name && printf '#!/bin/sh\necho nats-server: v2.15.1\n' >$name/nats-server
        tar -czf $name.tar.gz $name
        echo "${CHECKSUM:-$(sha256sum <$name.tar.gz | cut -c-64)}  $name.tar.gz" >SHA256SUMS && cd ../..
        python=$(python3 -c 'import sys; print(sys.executable)')
        PATH=$PWD/empty JETSINK_NATS_RELEASES=file://$PWD/releases "$python" tests/nats_server.py new 2>&1"#;
    let mut shell = tokio::process::Command::new("sh");
    shell
        .args(["-ec", script])
        .current_dir(project)
        .env(
            "SCRIPT",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/nats_server.py"),
        )
        .env("CHECKSUM", checksum)
        .env_remove("JETSINK_NATS_SERVER");
    let output = shell.output().await.unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[tokio::test]
async fn a_release_of_the_server_is_used_only_with_its_checksum() {
    let project = tempfile::tempdir().unwrap();
    let server = project.path().join("target/tools/nats-server");
    let (succeeded, said) = fetch_server(project.path(), "0000").await;
    assert!(!succeeded && !server.exists(), "{said}");
    assert!(
        said.lines().count() == 1 && said.contains("checksum"),
        "{said}"
    );

    let (succeeded, said) = fetch_server(project.path(), "").await;
    assert!(succeeded && server.is_file(), "{said}");
    // The second run fetches nothing.
    let (succeeded, said) = fetch_server(project.path(), "0000").await;
    assert!(succeeded && Path::new(said.trim()) == server, "{said}");
}
