//! A plug-in that misbehaves loses nothing, and the log names the cause without a payload.

use std::fs;

use jetsink_harness::{Daemon, Rig, RigPlan};

use super::{Plugin, all_end, settings};

const BODY: &str = r#"{"n":"CANARY"}"#;

/// Publishes a few messages while the plug-in has this fault once. Returns the last sequence.
async fn meet(rig: &Rig, plugin: &Plugin, fault: &str) -> u64 {
    plugin.set("once", fault);
    let sequences = rig.client.publish_many("src.a", vec![BODY.into(); 5]).await;
    rig.drained().await;
    *sequences.last().unwrap()
}

#[tokio::test]
async fn each_fault_is_named_and_loses_nothing() {
    let (rig, plugin) = (RigPlan::redelivering().start().await, Plugin::new());
    let mut settings = settings(&rig, plugin.unreliable(None));
    settings
        .set("logging.filter", "debug")
        .set("delivery.write_timeout", "1m");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let mut last = 0;
    for (fault, cause) in [
        ("exit", "the plug-in ended (exit status: 3)"),
        ("stray", "the plug-in printed a stray line"),
        ("endless line", "a line of more than 16777216 bytes"),
        ("wrong count", "the wrong number of results"),
        ("wrong batch", "with another batch number"),
        ("unknown verdict", "item 1 of the plug-in's results"),
        ("two verdicts", "exactly one of results"),
        ("flood", "the plug-in floods its standard error"),
    ] {
        last = meet(&rig, &plugin, fault).await;
        daemon.logs(cause).await;
    }
    plugin.kill().await;
    daemon.logs("the plug-in ended (signal: 9").await;
    let log = daemon.log();
    daemon.stop().await;
    assert!(!log.contains("CANARY"), "{log}");
    assert!(log.matches("noise").count() <= 400 && !log.contains(&"y".repeat(1001)));
    plugin.assert_holds(1..=last);
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test]
async fn a_plug_in_without_a_response_is_killed_with_its_children() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    let mut settings = settings(&rig, plugin.unreliable(None));
    settings.set("delivery.write_timeout", "3s");
    let daemon = Daemon::start(&settings, &[]);
    meet(&rig, &plugin, "no flush").await;
    daemon.logs("or does not flush standard output").await;
    let last = meet(&rig, &plugin, "hang").await;
    all_end(&plugin.pids("hung")).await;
    daemon.stop().await;
    plugin.assert_holds(1..=last);
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test]
async fn a_message_that_crashes_the_plug_in_becomes_a_dead_letter() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    let bodies = [BODY, BODY, r#"{"crash":1}"#, BODY].map(Vec::from);
    rig.client.publish_many("src.a", bodies.into()).await;
    let mut settings = settings(&rig, plugin.unreliable(None));
    settings.set("delivery.give_up_after", "2s");
    let daemon = Daemon::start(&settings, &[]);
    let good = rig.publish_until_dead_letters("src.a", &[3]).await;
    rig.drained().await;
    daemon.logs("the plug-in ended (signal: 9").await;
    daemon.stop().await;
    plugin.assert_holds([1, 2, 4].into_iter().chain(good));
    assert_eq!(rig.dead_letters().await, [3]);
}

#[tokio::test]
async fn the_plug_in_gets_only_its_variables_and_a_rotated_secret() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    plugin.set("password", "old-CANARY");
    let password_file = plugin.path("password").display().to_string();
    let mut settings = settings(&rig, plugin.unreliable(None));
    settings
        .set("sink.exec.stderr", "until_first_record")
        .set("sink.exec.environment.DB_USER", "$(id) *")
        .set("sink.exec.pass_environment", vec!["PASSED", "UNSET"])
        .set(
            "sink.exec.secret_environment.DB_PASSWORD.value_file",
            password_file,
        );
    let mut daemon = Daemon::start(&settings, &[("PASSED", "yes"), ("NATS_SECRET", "no")]);
    meet(&rig, &plugin, "quote on stderr").await;
    assert_eq!(
        fs::read_to_string(plugin.path("environment")).unwrap(),
        "DB_PASSWORD=old-CANARY\0DB_USER=$(id) *\0PASSED=yes\0"
    );

    plugin.set("always", "password new-CANARY");
    let last = rig.client.publish("src.a", BODY).await;
    let cause = "wrong password [redacted] for nothing";
    daemon.not_ready_because(cause).await;
    daemon.logs(cause).await;
    plugin.set("password", "new-CANARY");
    rig.drained().await;
    assert!(!daemon.log().contains("CANARY"), "{}", daemon.log());
    daemon.stop().await;
    plugin.assert_holds(1..=last);
}
