//! The commands with a configuration that has partitions.

use jetsink_harness::audit::{audit, counts, edit_records, finds_and_repairs};
use jetsink_harness::{CommandOutput, Daemon, Rig, RigPlan, Settings, records};
use serde_json::{Value, json};

use super::{KEYS, daemon, publish, rig, run_command, settings, settled, stream};

#[track_caller]
fn says(ran: &CommandOutput, code: i32, texts: &[&str]) {
    let all = format!("{}{}", ran.text(), ran.err);
    assert_eq!(ran.code, Some(code), "{all}");
    for text in texts {
        assert!(all.contains(text), "{text} is not in:\n{all}");
    }
}

/// The subjects of all records, in no order.
fn subjects(rig: &Rig) -> Vec<String> {
    let records = records(&rig.sink()).into_iter();
    let subjects = records.map(|record| record.json["subject"].as_str().unwrap().to_owned());
    subjects.collect()
}

#[tokio::test]
async fn check_compares_the_stream_with_the_partitions() {
    let plan = RigPlan::default().source("subjects", json!(["src.*"]));
    let rig = plan.start().await;
    let settings = settings(&rig, 3, 2);
    rig.client.publish("src.early", "{}").await;
    let edit = "nats stream edit SRC --transform-source 'src.*' \
                --transform-destination '{{partition(3,1)}}.src.{{wildcard(1)}}'";
    let ran = run_command(&settings, "check --connect").await;
    says(&ran, 78, &["refusal partition_transform", edit]);
    assert_eq!(ran.text().matches(edit).count(), 1);
    assert!(daemon(&settings, 0).refuses().await.contains(edit));

    rig.client.update_stream(&stream(4)).await;
    let ran = run_command(&settings, "check --connect").await;
    says(
        &ran,
        78,
        &["makes 4 partitions, and consumer.partitions.count is 3"],
    );

    rig.client.update_stream(&stream(3)).await;
    publish(&rig, "{}").await;
    let ran = run_command(&settings, "check --connect").await;
    let outside = "1 message outside all partitions, such as on src.early";
    says(
        &ran,
        2,
        &["has 3 partitions", outside, "(likewise partitions 1, 2)"],
    );
    assert!(!ran.text().contains("filter_"), "{}", ran.text());

    let key = rig.folder().join("key");
    std::fs::write(&key, "bWFkZS11cCBrZXkgb2YgdGhpcnR5LXR3byBieXRlcyE=").unwrap();
    let signatures = Settings::parse(&format!(
        "message_authenticity.enabled = true
         message_authenticity.rules = [{{ subject = '>', algorithm = 'hmac-sha256', key_id = 'k', key_file = {key:?} }}]"
    ));
    for (mut settings, warns) in [(settings, false), (rig.settings(), true)] {
        let ran = run_command(settings.merge(&signatures), "check --connect").await;
        assert_eq!(
            ran.text().contains("signed_subject_changed"),
            warns,
            "{}",
            ran.text()
        );
    }
}

#[tokio::test]
async fn unsupported_use_of_partitions_is_refused_with_a_remedy() {
    let rig = rig(2).await;
    let usual = settings(&rig, 2, 2);
    let with = |key: &str, value: &str| {
        let mut settings = settings(&rig, 2, 2);
        settings.set(key, value);
        settings
    };
    for (settings, words, code, text) in [
        (&usual, "check", 0, "its name does not end with its number"),
        (&usual, "run", 78, "set JETSINK_INSTANCE"),
        (
            &usual,
            "run --until-end",
            2,
            "--partition 0 to --partition 1",
        ),
        (&usual, "audit --partition 2", 2, "there is no partition 2"),
        (
            &rig.settings(),
            "audit --partition 0",
            2,
            "needs a configuration with",
        ),
        (
            &with("sink.file.directory", "/data"),
            "check",
            78,
            "put {partition} into it",
        ),
        (
            &with("sink.type", "stdout"),
            "check",
            78,
            "cannot share standard output",
        ),
        (
            &with("consumer.ack_policy", "all"),
            "check",
            78,
            "remove consumer.ack_policy",
        ),
    ] {
        says(&run_command(settings, words).await, code, &[text]);
    }
    let folder = rig.folder().join("pipelines");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("a.toml"), usual.text()).unwrap();
    let log = Daemon::start_folder(&folder, &[]).refuses().await;
    assert!(log.contains("run it in daemons of its own"), "{log}");
}

#[tokio::test]
async fn the_tools_see_subjects_as_they_were_published() {
    let rig = rig(2).await;
    let mut settings = settings(&rig, 2, 1);
    settings
        .set("consumer.filter_subjects", vec!["src.*"])
        .set("dead_letter.include_payload", false)
        .set("size_policy.max_payload_bytes", "4 B");
    says(
        &run_command(&settings, "consumer plan").await,
        2,
        &["p-0", "1.src.*"],
    );
    says(
        &run_command(&settings, "consumer apply --yes").await,
        0,
        &["durable p-1 was created"],
    );
    let shown = run_command(&settings, "consumer show --format json").await;
    let shown: Value = serde_json::from_str(&shown.text()).unwrap();
    assert_eq!(
        shown["partitions"]["1"]["config"]["filter_subject"],
        "1.src.*"
    );
    says(
        &run_command(&settings, "permissions").await,
        0,
        &["NEXT.SRC.p-0", "NEXT.SRC.p-1"],
    );
    let created = run_command(&settings, "dlq init").await;
    assert_eq!(
        created
            .text()
            .matches("created the advisory reader")
            .count(),
        2,
        "{}",
        created.err
    );

    publish(&rig, "{}").await;
    publish(&rig, "too large").await;
    let backfill = run_command(&settings, "run --until-end --partition 0").await;
    says(&backfill, 0, &["Backfill complete"]);
    let running = daemon(&settings, 0);
    settled(&rig, 2).await;
    running.stop().await;
    let letters = rig.client.messages("DLQ").await;
    assert_eq!(letters.len(), KEYS);
    for letter in letters {
        assert!(
            letter.json()["subject"]
                .as_str()
                .unwrap()
                .starts_with("src.k")
        );
    }

    // The letters have no bodies, so both ways read the originals from the stream.
    settings.unset("size_policy");
    let through = "dlq redrive --through-pipeline --yes --durable p-0";
    let refused = run_command(&settings, through).await;
    assert!(refused.err.contains("--partition 0"), "{}", refused.err);
    says(
        &run_command(&settings, &format!("{through} --partition 0")).await,
        0,
        &["kept 0"],
    );
    let running = daemon(&settings, 0);
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let published = "dlq redrive --yes --wait --partition 1 --durable p-1";
    says(
        &run_command(&settings, published).await,
        0,
        &["kept 0", "undecided 0"],
    );
    running.stop().await;

    let subjects = subjects(&rig);
    assert_eq!(subjects.len(), 2 * KEYS);
    assert!(subjects.iter().all(|subject| subject.starts_with("src.k")));
    for partition in 0..2 {
        let words = format!("audit --partition {partition} --format json");
        says(&run_command(&settings, &words).await, 0, &["\"clean\""]);
    }
}

#[tokio::test]
async fn one_audit_covers_and_repairs_all_partitions() {
    let rig = rig(3).await;
    let alone = settings(&rig, 3, 1);
    let mut running = daemon(&alone, 0);
    running.ready().await;
    publish(&rig, "{}").await;
    settled(&rig, 3).await;
    running.stop().await;
    let report = audit(&alone, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": KEYS }));
    assert_eq!(report["durables"][2]["durable"], "p-2");

    let removed: Vec<u64> = (1..=12).collect();
    edit_records(&rig.sink(), &removed, &[]);
    let one = run_command(&alone, "audit --partition 1").await;
    says(&one, 1, &["--partition 1 --repair"]);
    // With two daemons, a guest may have stored them on its own disk.
    let shared = audit(&settings(&rig, 3, 2), &[]).await;
    assert_eq!(shared["unchecked"], json!({ "other_daemon": ["1..12"] }));
    finds_and_repairs(&alone, &["1..12"]).await;
    for partition in ["0", "1", "2"] {
        let report = audit(&alone, &["--partition", partition]).await;
        assert_eq!(report["clean"], true, "{report}");
    }
    assert!(
        subjects(&rig)
            .iter()
            .all(|subject| subject.starts_with("src.k"))
    );
}
