//! The program of docs/guides/writing-a-sink.md, which is another crate with a sink of its own.

use std::fs;
use std::path::Path;

use jetsink_harness::{
    Daemon, Jetsink, Rig, RigPlan, Settings, ensure, eventually, eventually_promptly,
};
use rustix::process::Signal;

const CANARY: &str = "canary";

fn program() -> Jetsink {
    Jetsink::example("custom_sink")
}

fn writing_to(rig: &Rig, file: &Path) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink.file").set("sink.type", "custom");
    settings.set("sink.custom.path", file.to_str().unwrap());
    settings
}

fn numbers_in(file: &Path) -> Vec<u64> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let complete = text
        .lines()
        .filter_map(|line| line.strip_prefix('[')?.strip_suffix(']'));
    complete.map(|number| number.parse().unwrap()).collect()
}

async fn has(file: &Path, numbers: &[u64]) {
    eventually("the file has the messages", async || {
        let found = numbers_in(file);
        ensure(found == numbers, format!("{found:?}"))
    })
    .await;
}

#[test]
fn the_guide_shows_the_whole_program() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let [program, guide] = ["tests/custom_sink.rs", "docs/guides/writing-a-sink.md"]
        .map(|path| fs::read_to_string(root.join(path)).unwrap());
    assert!(guide.contains(&program) && program.lines().count() < 60);
}

#[tokio::test]
async fn each_message_survives_kills_and_each_refused_one_becomes_a_dead_letter() {
    let rig = RigPlan::redelivering().start().await;
    let file = rig.folder().join("lines");
    let settings = writing_to(&rig, &file);
    let is_refused = |number: &u64| number % 50 == 7;
    for round in 0..3 {
        let payload = |number| {
            let text = if is_refused(&number) {
                "no JSON".to_owned()
            } else {
                format!("[{number}]")
            };
            text.into_bytes()
        };
        let payloads = (round * 300 + 1..=round * 300 + 300).map(payload).collect();
        rig.client.publish_many("src.a", payloads).await;
        let mut daemon = Daemon::start_program(program(), &settings, &[]);
        eventually_promptly("a message of this round is stored", async || {
            let last = numbers_in(&file).into_iter().max();
            ensure(last > Some(round * 300), format!("{last:?}"))
        })
        .await;
        daemon.kill();
    }
    let daemon = Daemon::start_program(program(), &settings, &[]);
    rig.drained().await;
    daemon.stop().await;

    let (refused, accepted): (Vec<_>, Vec<_>) = (1..=900).partition(is_refused);
    let mut stored = numbers_in(&file);
    stored.sort_unstable();
    stored.dedup();
    assert_eq!(stored, accepted);
    assert_eq!(rig.dead_letters().await, refused);

    let listed = Jetsink::line("dlq ls")
        .run_with(&settings)
        .await
        .assert_success();
    assert!(listed.text().contains("sink_refused"), "{}", listed.text());
}

#[tokio::test]
async fn a_sink_that_cannot_open_waits_and_a_reload_opens_it_with_new_settings() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let (first, second) = (rig.folder().join("later/a"), rig.folder().join("b"));
    rig.client.publish("src.a", "[1]").await;
    let mut daemon = Daemon::start_program(program(), &writing_to(&rig, &first), &[]);
    daemon.logs("cannot open the custom sink").await;
    fs::create_dir(first.parent().unwrap()).unwrap();
    has(&first, &[1]).await;
    rig.drained().await;

    daemon.configure(&writing_to(&rig, &second));
    daemon.signal(Signal::HUP);
    eventually("the second file is opened", async || {
        ensure(second.exists(), "absent")
    })
    .await;
    daemon.ready().await;
    rig.client.publish("src.a", "[2]").await;
    has(&second, &[2]).await;
    daemon.stop().await;
}

#[tokio::test]
async fn its_settings_are_checked_and_never_shown_or_recorded() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = writing_to(&rig, &rig.folder().join(CANARY));
    settings
        .set("consumer.durable", "own")
        .set("consumer.mode", "create_if_missing");
    rig.client.publish("src.a", "[1]").await;
    for line in [
        "run --until-end",
        "show-config",
        "show-config --format json",
        "check",
    ] {
        let ran = program()
            .args(line.split(' '))
            .run_with(&settings)
            .await
            .assert_success();
        assert!(!(ran.text() + &ran.err).contains(CANARY), "{line}: {ran:?}");
    }
    let durable = rig.client.consumer_info("SRC", "own").await.to_string();
    assert!(!durable.contains(CANARY), "{durable}");

    let stock = Jetsink::line("run --until-end").run_with(&settings).await;
    assert!(
        stock.code == Some(78) && stock.err.contains("no custom sink"),
        "{stock:?}"
    );

    settings.set("sink.custom.path", vec![CANARY]);
    let wrong = program().arg("check").run_with(&settings).await;
    assert!(
        wrong.code == Some(78) && wrong.err.contains("sink.custom.path"),
        "{wrong:?}"
    );
    assert!(!wrong.err.contains(CANARY), "{wrong:?}");
}
