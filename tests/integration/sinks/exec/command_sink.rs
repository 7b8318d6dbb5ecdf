//! The exec sink with `each_message = true`.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Daemon, Rig, RigPlan, ServerKind, Settings, ensure, eventually, small};

use super::{all_end, runs, settings};

/// Settings that run this script in the folder of the rig.
pub(in crate::sinks) fn with_script(rig: &Rig, script: &str) -> Settings {
    let path = rig.folder().join("handle.sh");
    fs::write(&path, format!("cd \"${{0%/*}}\"\n{script}")).unwrap();
    let mut settings = settings(rig, vec!["sh".into(), path.display().to_string()]);
    settings
        .unset("delivery.batch_size")
        .set("sink.exec.each_message", true);
    settings
}

fn numbers_in(rig: &Rig, file: &str) -> Vec<i32> {
    let text = fs::read_to_string(rig.folder().join(file)).unwrap_or_default();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

async fn first_numbers_in(rig: &Rig, file: &str) -> Vec<i32> {
    eventually(file, async || {
        let numbers = numbers_in(rig, file);
        (!numbers.is_empty())
            .then_some(numbers)
            .ok_or_else(String::new)
    })
    .await
}

#[tokio::test]
async fn a_command_gets_each_payload_unchanged_and_its_exit_code_decides() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let payloads: [&[u8]; 5] = [
        b" {\n\"total\": 0.10000000000000000001}\n",
        br#"{"_nats_sinks":{"payload_encoding":"text"},"payload":"wrapped"}"#,
        b"two\nlines\n",
        b"\xff\0",
        b"",
    ];
    for payload in payloads {
        rig.client.publish("src.$(false)", payload).await;
    }
    for subject in ["src.bad", "src.flaky", "src.killed"] {
        rig.client.publish(subject, subject).await;
    }
    let script = r#"case $MESSAGE_SUBJECT in
            src.bad) exit 65 ;;
            src.flaky) if mkdir flaky; then exit 1; fi ;;
            src.killed) if mkdir killed; then kill -s KILL 0; fi ;;
        esac 2>/dev/null
        cat >>"$MESSAGE_SEQUENCE"
        printf '%s %s %s' "$MESSAGE_STREAM" "$MESSAGE_SUBJECT" "$HOME" >"variables-$MESSAGE_SEQUENCE"
        printf 'done with %s, %s' "$MESSAGE_SEQUENCE" "$PASSWORD${OTHER-}""#;
    let mut settings = with_script(&rig, script);
    settings.set("sink.exec.secret_environment.PASSWORD.value_env", "SECRET");
    let environment = [
        ("HOME", "/made/up"),
        ("SECRET", "made-up"),
        ("OTHER", "hidden"),
    ];
    let daemon = Daemon::start(&settings, &environment);
    rig.drained().await;
    daemon.logs("command: done with 8, ").await;
    let log = daemon.log_after_stop().await;

    let read = |name: &str| fs::read(rig.folder().join(name)).unwrap();
    assert_eq!(["1", "2", "3", "4", "5"].map(read), payloads);
    assert_eq!(read("variables-1"), b"SRC src.$(false) /made/up");
    assert_eq!(rig.dead_letters().await, [6]);
    assert_eq!([read("7"), read("8")].concat(), b"src.flakysrc.killed");
    assert!(!log.contains("made-up") && !log.contains("hidden"), "{log}");
}

#[tokio::test]
async fn a_message_is_acknowledged_while_the_next_command_runs() {
    let rig = Rig::start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let script = r#"if [ "$MESSAGE_SEQUENCE" = 3 ]; then echo $$ >hung; exec sleep 600; fi"#;
    let mut settings = with_script(&rig, script);
    settings.set("delivery.batch_size", 100);
    let mut daemon = Daemon::start(&settings, &[]);
    let hung = first_numbers_in(&rig, "hung").await;
    eventually("two messages are acknowledged", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["ack_floor"]["stream_seq"] == 2, info.to_string())
    })
    .await;
    daemon.kill();
    all_end(&hung).await;
}

#[tokio::test]
async fn children_with_the_pipes_delay_nothing_and_live_until_the_daemon_ends() {
    let rig = RigPlan::default().server("max_payload: 1MB").start().await;
    // More than a pipe holds, and nobody reads it.
    rig.client
        .publish_many("src.a", vec![vec![b'x'; 200_000]; 3])
        .await;
    let script = r#"exec 3<&0
        { until [ -e go ]; do sleep 0.1; done; echo "child of $MESSAGE_SEQUENCE"; exec sleep 600; } <&3 &
        echo $! >>children"#;
    let daemon = Daemon::start(&with_script(&rig, script), &[]);
    rig.drained().await;
    fs::write(rig.folder().join("go"), "").unwrap();
    for sequence in 1..=3 {
        daemon.logs(&format!("command: child of {sequence}")).await;
    }
    let children = numbers_in(&rig, "children");
    assert!(children.len() == 3 && children.iter().copied().all(runs));
    daemon.stop().await;
    all_end(&children).await;
}

#[tokio::test]
async fn a_timeout_kills_the_command_with_its_children_and_only_its_message_runs_again() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let script = r#"if [ "$MESSAGE_SEQUENCE" = 2 ] && mkdir tried 2>/dev/null; then
            sleep 600 &
            printf '%s\n' $$ $! >hung
            wait
        fi
        echo "$MESSAGE_SEQUENCE" >>ended"#;
    let mut settings = with_script(&rig, script);
    settings.set("delivery.write_timeout", "3s");
    let daemon = Daemon::start(&settings, &[]);
    all_end(&first_numbers_in(&rig, "hung").await).await;
    rig.drained().await;
    daemon.stop().await;
    let mut ended = numbers_in(&rig, "ended");
    ended.sort_unstable();
    assert_eq!(ended, [1, 2, 3]);
}

#[tokio::test]
async fn a_missing_program_is_an_outage_and_a_check_runs_no_command() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    let job =
        shell.start("jetsink run --stream ORDERS --to command:./handle.sh --until-end --dlq-init");
    job.logs("cannot start the program ./handle.sh").await;
    let script =
        r#"printf '#!/bin/sh\ncat >>got\n' >draft && chmod +x draft && mv draft handle.sh"#;
    shell.run(script).await.assert_success();
    let ran = job.ends().await;
    assert_ended(&ran, 0, "2 stored");

    let generated =
        "jetsink init --stream ORDERS --to command:./handle.sh && jetsink check --connect";
    shell.run(generated).await.assert_success();
    let configuration = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    assert!(configuration.contains("each_message = true"));
    assert_eq!(
        fs::read(shell.path("got")).unwrap(),
        br#"{"order":1}{"order":1}"#
    );
}
