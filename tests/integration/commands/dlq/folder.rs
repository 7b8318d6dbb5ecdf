//! The commands on a folder of pipelines, and on dead letters that have the same original.

use std::fs;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, Settings, dlq, letter, sequences};
use jetsink_message::envelope::SourceNames;
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};

/// Creates the durables `a` and `b` beside the rig's `w`, and a folder with a pipeline for each of
/// the three. `of_b` is added to the file of `b`.
async fn folder(rig: &Rig, of_b: &str) -> String {
    let folder = rig.folder().join("pipelines");
    fs::create_dir(&folder).unwrap();
    for durable in ["a", "b", "w"] {
        if durable != "w" {
            let config = json!({ "durable_name": durable, "ack_policy": "explicit" });
            rig.client.create_consumer("SRC", &config).await;
        }
        let mut settings = settings(rig, durable);
        if durable == "b" {
            settings.merge(&Settings::parse(of_b));
        }
        fs::write(folder.join(format!("{durable}.toml")), settings.text()).unwrap();
    }
    folder.to_str().unwrap().to_owned()
}

fn settings(rig: &Rig, durable: &str) -> Settings {
    let directory = rig.folder().join(durable);
    let mut settings = rig.settings();
    settings
        .set("consumer.durable", durable)
        .set("sink.file.directory", directory.to_str().unwrap());
    settings
}

/// Stores a dead letter for each durable and sequence of an original.
async fn reject(rig: &Rig, rejections: &[(&str, u64)]) {
    for (durable, sequence) in rejections {
        let original = envelope(*sequence)
            .source(SourceNames::shared("SRC", *durable))
            .subject("src.a")
            .payload(format!("{{\"number\":{sequence}}}"));
        let rejection = (Stage::Sink, ReasonCode::SinkRefused);
        let parts = letter(&original.build(), rejection, Format::Json, 65_536);
        rig.client.store_parts("dlq.src", parts).await;
    }
}

#[tokio::test]
async fn one_copy_serves_all_letters_of_an_original_also_after_the_duplicate_window() {
    // At one message in a second, this window is over before the next dead letter.
    let rig = RigPlan::default()
        .source("duplicate_window", 100_000_000)
        .start()
        .await;
    let folder = folder(&rig, "").await;
    reject(&rig, &[("a", 1), ("a", 2), ("b", 1)]).await;
    let redrive = async |flags: &[&str]| {
        dlq(
            &rig.server,
            &[&["redrive", "-c", &folder, "--allow-repeats"], flags].concat(),
        )
        .await
    };

    let asked = redrive(&[]).await;
    for warning in [
        "pipeline b gets 1 message a second time",
        "pipeline w gets 2 messages a second time",
    ] {
        assert!(asked.err.contains(warning), "{warning}: {asked:?}");
    }
    assert!(!asked.err.contains("pipeline a gets"), "{asked:?}");
    let planned = redrive(&["--dry-run"]).await.assert_success();
    assert!(
        planned.text().contains("1 would share the copy"),
        "{planned:?}"
    );

    let ran = redrive(&["--yes", "--rate", "1", "--format", "json"])
        .await
        .assert_success();
    assert_eq!(ran.lines()[0]["redriven"], 3);
    assert_eq!(ran.lines()[0]["shared_copies"], 1);
    assert_eq!(rig.client.messages("SRC").await.len(), 2);
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test]
async fn the_copy_of_an_earlier_redrive_serves_a_letter_unless_its_pipeline_may_lack_it() {
    let rig = Rig::start().await;
    let folder = folder(&rig, "transform.rules = [{ keep = 'payload.number > 0' }]").await;
    reject(&rig, &[("a", 1)]).await;
    let redrive = async |durable: &str| {
        dlq(
            &rig.server,
            &[
                "redrive",
                "-c",
                &folder,
                "--yes",
                "--allow-repeats",
                "--durable",
                durable,
            ],
        )
        .await
    };
    redrive("a").await.assert_success();
    reject(&rig, &[("w", 1), ("b", 1), ("late", 1)]).await;
    let late = json!({ "durable_name": "late", "ack_policy": "explicit", "deliver_policy": "new" });
    rig.client.create_consumer("SRC", &late).await;

    redrive("w").await.assert_success();
    for (durable, why) in [
        ("b", "may have skipped that copy"),
        ("late", "was created after that"),
    ] {
        let ran = redrive(durable).await;
        assert!(ran.code == Some(1) && ran.err.contains(why), "{ran:?}");
    }
    assert_eq!(rig.client.messages("SRC").await.len(), 1);
    assert_eq!(rig.client.messages("DLQ").await.len(), 2);
}

#[tokio::test]
async fn a_locked_or_unknown_pipeline_keeps_its_letters_and_the_others_go_on() {
    let rig = Rig::start().await;
    let folder = folder(&rig, "").await;
    reject(&rig, &[("a", 1), ("w", 1), ("gone", 2), ("b", 1), ("b", 3)]).await;
    let mut daemon = Daemon::start(&settings(&rig, "w"), &[]);
    daemon.ready().await;
    let ran = dlq(
        &rig.server,
        &["redrive", "-c", &folder, "--through-pipeline", "--yes"],
    )
    .await;
    assert_eq!(ran.text(), "redriven 3, kept 1\n", "{ran:?}");
    assert!(ran.err.contains("left out 1 dead letter"), "{ran:?}");
    let advice =
        format!("rename {folder}/w.toml to {folder}/w.toml.off and send the daemon SIGHUP");
    assert!(ran.code == Some(1) && ran.err.contains(&advice), "{ran:?}");
    assert_eq!(sequences(&rig.folder().join("a")), [1]);
    assert_eq!(sequences(&rig.folder().join("b")), [1, 3]);
    assert_eq!(rig.dead_letters().await, [1, 2]);
}

#[tokio::test]
async fn init_makes_one_stream_for_the_subjects_of_a_folder() {
    let rig = Rig::start().await;
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    let folder = folder(&rig, "dead_letter = { subject = 'dlq.b', stream = 'DLQ' }").await;
    let printed = dlq(&rig.server, &["init", "-c", &folder, "--print"])
        .await
        .assert_success();
    assert_eq!(printed.text().matches("stream add 'DLQ'").count(), 1);
    assert_eq!(printed.text().matches("consumer add").count(), 3);
    for created in [4, 0] {
        let ran = dlq(&rig.server, &["init", "-c", &folder])
            .await
            .assert_success();
        assert_eq!(
            ran.text().matches("created stream").count(),
            created,
            "{ran:?}"
        );
    }
    let subjects = &rig.client.stream_info("DLQ").await["config"]["subjects"];
    assert_eq!(*subjects, json!(["dlq.b", "dlq.src"]));
}

#[tokio::test]
async fn without_a_file_or_a_flag_the_selected_context_names_the_server() {
    let rig = Rig::start().await;
    reject(&rig, &[("w", 7)]).await;
    let nats = rig.folder().join("nats");
    fs::create_dir_all(nats.join("context")).unwrap();
    let context = json!({ "url": rig.server.url() }).to_string();
    fs::write(nats.join("context/test.json"), context).unwrap();
    fs::write(nats.join("context.txt"), "test").unwrap();
    let command = Jetsink::line("dlq ls --stream DLQ");
    let output = command.env("XDG_CONFIG_HOME", rig.folder()).run().await;
    assert!(output.text().contains("SRC/7"), "{output:?}");
}
