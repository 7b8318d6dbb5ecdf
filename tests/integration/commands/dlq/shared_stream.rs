//! Two durables of one stream share a dead-letter stream.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Rig, Sandbox, ServerKind, dlq, letter, sequences};
use jetsink_message::envelope::SourceNames;
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

use crate::commands::check::granted::restricted;

const BOTH: &str = "dead letters by durable: billing on SRC (1), w on SRC (1)\n";

/// Dead letter 1 is from the rig's durable `w`, and 2 from `billing`. Also returns the configuration of `w`.
async fn shared() -> (Rig, String) {
    let rig = Rig::start().await;
    for (durable, filter) in [("billing", "src.>"), ("elsewhere", "src.other")] {
        let config =
            json!({ "durable_name": durable, "ack_policy": "explicit", "filter_subject": filter });
        rig.client.create_consumer("SRC", &config).await;
    }
    for (sequence, durable) in [(1, "w"), (2, "billing")] {
        let original = envelope(sequence)
            .source(SourceNames::shared("SRC", durable))
            .subject("src.a")
            .build();
        let parts = letter(
            &original,
            (Stage::Sink, ReasonCode::SinkRefused),
            Format::Json,
            65_536,
        );
        rig.client
            .store_parts(&format!("dlq.{durable}"), parts)
            .await;
    }
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, rig.settings().text()).unwrap();
    (rig, file.to_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_pipeline_takes_only_the_letters_of_its_own_durable() {
    let (rig, file) = shared().await;
    let through = async |words: &[&str]| {
        dlq(
            &rig.server,
            &[&["redrive", "--through-pipeline", "-c", &file], words].concat(),
        )
        .await
    };
    let asked = through(&[]).await;
    assert!(
        asked.err.contains("redrive 1 dead letter of DLQ"),
        "{asked:?}"
    );
    through(&["--yes"]).await.assert_success();
    for words in [&["2", "--yes"][..], &["--durable", "billing", "--yes"]] {
        let ran = through(words).await;
        assert!(
            ran.code == Some(1) && ran.err.contains("2: kept: it is from durable billing"),
            "{ran:?}"
        );
    }
    assert_eq!(
        (sequences(&rig.sink()), rig.dead_letters().await),
        (vec![1], vec![2])
    );
}

#[tokio::test]
async fn a_configuration_selects_its_own_letters_unless_they_are_named() {
    let (rig, file) = shared().await;
    let run = async |line: &str| {
        let words = Vec::from_iter(line.split(' ').chain(["-c", &file]));
        dlq(&rig.server, &words).await.assert_success()
    };
    for line in [
        "ls",
        "stats",
        "tail --no-follow",
        "export",
        "redrive --dry-run --allow-repeats",
        "ls --sequence 1..",
    ] {
        let ran = run(line).await;
        assert!(!ran.text().contains("billing"), "{line}: {ran:?}");
        assert!(
            ran.err.contains("left out 1 dead letter"),
            "{line}: {ran:?}"
        );
    }
    for line in ["ls --durable billing", "show 2", "export 2"] {
        assert!(run(line).await.text().contains("billing"), "{line}");
    }
    run("discard --all --because x --yes").await;
    assert_eq!(rig.dead_letters().await, [2]);
    run("discard 2 --because x --yes").await;
    assert!(rig.dead_letters().await.is_empty());
}

#[tokio::test]
async fn a_command_names_the_durables_of_its_letters_if_there_are_several() {
    let (rig, file) = shared().await;
    let (export, audit) = (rig.folder().join("letters"), rig.folder().join("audit"));
    let (export, audit) = (export.to_str().unwrap(), audit.to_str().unwrap());
    for words in [
        &["ls"][..],
        &["export", "-o", export],
        &["redrive"],
        &["redrive", "--dry-run", "--allow-repeats"],
        &["discard", "--all", "--because", "x"],
        &[
            "discard",
            "--all",
            "--because",
            "x",
            "--yes",
            "--audit-file",
            audit,
        ],
        &["import", export, "--yes"],
        &["redrive", "--yes", "--allow-repeats"],
    ] {
        let both = ["--durable", "w", "--durable", "billing"];
        let both = if words[0] == "import" { &[][..] } else { &both };
        let ran = dlq(&rig.server, &[words, both, &["-c", &file]].concat()).await;
        assert!(ran.err.contains(BOTH), "{words:?}: {ran:?}");
    }
    assert_eq!(
        (
            rig.client.messages("SRC").await.len(),
            rig.dead_letters().await
        ),
        (2, vec![])
    );
}

#[tokio::test]
async fn a_redrive_names_the_other_durables_before_its_question() {
    let (rig, file) = shared().await;
    let asked = dlq(&rig.server, &["redrive", "1", "-c", &file]).await;
    let warning = "durable billing gets 1 message a second time; without --allow-repeats";
    assert_eq!(asked.err.matches(warning).count(), 1, "{asked:?}");
    rig.client.api("CONSUMER.DELETE.SRC.w", &json!(null)).await;
    let alone = dlq(&rig.server, &["redrive", "2", "-c", &file, "--yes"])
        .await
        .assert_success();
    assert!(!alone.err.contains("warning"), "{}", alone.err);
}

#[tokio::test]
async fn a_message_that_the_durable_does_not_filter_is_not_reported_as_accepted() {
    let (rig, file) = shared().await;
    std::fs::write(
        &file,
        rig.settings().set("consumer.durable", "elsewhere").text(),
    )
    .unwrap();
    let ran = dlq(
        &rig.server,
        &[
            "redrive",
            "1",
            "-c",
            &file,
            "--yes",
            "--wait",
            "--allow-repeats",
        ],
    )
    .await;
    assert!(
        ran.text()
            .contains("accepted 0, rejected again 0, undecided 1"),
        "{ran:?}"
    );
    assert!(
        ran.err
            .contains("the filter of durable elsewhere does not match"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn a_letter_stays_if_the_other_durables_cannot_be_listed() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("SRC", json!({})).await;
    sandbox.durable("SRC", "w", json!({})).await;
    let original = envelope(1)
        .source(SourceNames::shared("SRC", "w"))
        .subject("src.a")
        .build();
    let cause = (Stage::Sink, ReasonCode::SinkRefused);
    let parts = letter(&original, cause, Format::Json, 65_536);
    sandbox.client.store_parts("dlq.w", parts).await;
    let mut settings = sandbox.settings("SRC");
    let block = r#"permissions: { publish: { deny: ["$JS.API.CONSUMER.LIST.>"] } }"#;
    restricted(&mut sandbox, &mut settings, block).await;

    let kept = sandbox.run(&settings, &["dlq", "redrive", "--yes"]).await;
    assert!(
        kept.code == Some(1) && kept.err.contains("cannot be listed"),
        "{kept:?}"
    );
    assert!(sandbox.client.messages("SRC").await.is_empty());

    let allowed = ["dlq", "redrive", "--yes", "--allow-repeats"];
    sandbox.run(&settings, &allowed).await.assert_success();
    assert_eq!(sandbox.client.messages("SRC").await.len(), 1);
}
