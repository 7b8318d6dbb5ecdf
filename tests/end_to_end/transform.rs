//! Messages that a transform skips: on a work queue, after a reload, and in a redrive.

use jetsink_harness::{Daemon, Rig, RigPlan, Settings, dlq, sequences};
use rustix::process::Signal;

fn with_keep(mut settings: Settings, condition: &str) -> Settings {
    let rules = format!("transform.rules = [{{ keep = '{condition}' }}]");
    settings.merge(&Settings::parse(&rules));
    settings
}

#[tokio::test]
async fn a_skip_deletes_the_only_copy_only_if_its_own_key_allows_it() {
    let plan = RigPlan::default().source("retention", "workqueue");
    let rig = plan.start().await;
    let mut skipping = with_keep(rig.settings(), "payload.n > 1");
    skipping.set("dead_letter.allow_body_loss", true);
    let log = Daemon::start(&skipping, &[]).refuses().await;
    assert!(log.contains("transform.allow_skip_loss"), "{log}");

    let mut daemon = rig.daemon();
    daemon.ready().await;
    daemon.configure(&skipping);
    daemon.signal(Signal::HUP);
    daemon.logs("a skipped message would be lost").await;
    let first = rig.client.publish("src.a", r#"{"n":1}"#).await;
    rig.sink_holds(&[first]).await;

    skipping.set("transform.allow_skip_loss", true);
    skipping.unset("dead_letter.allow_body_loss");
    daemon.configure(&skipping);
    daemon.signal(Signal::HUP);
    daemon.logs("the configuration was reloaded").await;
    rig.client.publish("src.a", r#"{"n":1}"#).await;
    let third = rig.client.publish("src.a", r#"{"n":2}"#).await;
    rig.drained().await;
    assert_eq!(sequences(&rig.sink()), [first, third]);
    assert!(!daemon.log().contains("need a restart"));
    daemon.stop().await;
}

#[tokio::test]
async fn a_redrive_runs_the_repaired_rule_and_keeps_the_letter_of_a_skipped_message() {
    let rig = Rig::start().await;
    rig.client.publish("src.a", r#"{"n":1}"#).await;
    let wanted = rig.client.publish("src.a", r#"{"n":2}"#).await;
    let mut daemon = Daemon::start(&with_keep(rig.settings(), "payload.m > 1"), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [1, 2]);

    let file = rig.folder().join("repaired.toml");
    std::fs::write(&file, with_keep(rig.settings(), "payload.n > 1").text()).unwrap();
    let redrive = ["redrive", "-c", file.to_str().unwrap()];
    for flags in [
        &["--through-pipeline", "--dry-run"][..],
        &["--through-pipeline", "--yes"],
        &["--yes"],
    ] {
        let ran = dlq(&rig.server, &[&redrive[..], flags].concat()).await;
        let output = ran.text() + &ran.err;
        assert!(
            output.contains("now skips its message"),
            "{flags:?}: {output}"
        );
    }
    assert_eq!(sequences(&rig.sink()), [wanted]);
    assert_eq!(rig.dead_letters().await, [1]);
}
