//! `jetsink audit` accounts for every message, and repairs files.

use std::fs;

use jetsink_harness::audit::{audit, counts, edit_records, files_below, finds_and_repairs, store};
use jetsink_harness::{Daemon, RigPlan, Settings, eventually, jetsink, oversized, small};
use serde_json::{Value, json};

const KEEP: &str = r#"
    [[transform.rules]]
    keep = "payload.number >= 0"
"#;

#[tokio::test]
async fn each_message_has_one_outcome() {
    let plan = RigPlan::unlimited_deliveries()
        .durable("filter_subject", "src.a")
        .durable("deliver_policy", "by_start_sequence")
        .durable("opt_start_seq", 2);
    let rig = plan.clone().start().await;
    let mut settings = rig.settings_for_small();
    settings.merge(&Settings::parse(KEEP));
    let (client, good) = (&rig.client, "{\"number\":1}");
    client.publish("src.a", good).await;
    client.publish("src.b", good).await;
    // Some servers move a start that is beyond the end of the stream.
    client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    client.create_consumer("SRC", &plan.durable).await;
    client.publish("src.a", "{\"number\":-1}").await;
    let rejected = client.publish_many("src.a", oversized(3)).await;
    let stored = client.publish_many("src.a", small(200)).await;
    store(&rig, &settings).await;
    client.delete_many("SRC", &stored[..150]).await;
    let unsettled = client.publish("src.a", good).await;
    client.publish("src.b", good).await;
    let mut expected = json!({ "not_consumed": 3, "skipped": 1, "dead_lettered": 3, "gone": 150,
                                   "stored": 50, "unsettled": 1 });
    let all = ["--sequence", "1.."];
    let report = audit(&settings, &all).await;
    assert_eq!(counts(&report), expected);
    assert_eq!(report["gone"]["stored"], 150);
    assert_eq!(audit(&settings, &[]).await["first_sequence"], 2);

    // One letter is redriven, rejected again, and redriven once more. One goes through the pipeline.
    let mut lenient = settings.clone();
    lenient.unset("size_policy");
    let letter_of = async |sequence: u64| {
        let letters = client.messages("DLQ").await;
        let named = sequence.to_string();
        let mut letters = letters.iter();
        let letter =
            letters.find(|letter| letter.header("Jetsink-Stream-Sequence") == Some(&named));
        letter.unwrap().sequence.to_string()
    };
    let redrive = async |sequence, flags: &[&str]| {
        let letter = letter_of(sequence).await;
        let words = [&["dlq", "redrive", "--yes", &letter], flags].concat();
        jetsink(&lenient, &words).await.assert_success();
    };
    redrive(rejected[0], &[]).await;
    store(&rig, &settings).await;
    redrive(unsettled + 2, &[]).await;
    redrive(rejected[1], &["--through-pipeline"]).await;
    store(&rig, &lenient).await;
    expected = json!({ "not_consumed": 3, "skipped": 1, "dead_lettered": 1, "gone": 150,
                           "stored": 53, "redriven": 2 });
    assert_eq!(counts(&audit(&settings, &all).await), expected);
    let original = audit(&settings, &["--sequence", &rejected[0].to_string()]).await;
    assert_eq!(counts(&original), json!({ "redriven": 1 }));

    // The letter of another durable does not stand in for a discarded one.
    let letter = letter_of(rejected[2]).await.parse().unwrap();
    let mut foreign = client.message("DLQ", letter).await.unwrap().json();
    foreign["consumer"] = "other".into();
    client.publish("dlq.src", foreign.to_string()).await;
    client.delete_many("DLQ", &[letter]).await;
    let report = audit(&settings, &[]).await;
    assert_eq!(report["missing"], json!([rejected[2].to_string()]));
}

#[tokio::test]
async fn an_audit_changes_nothing_on_a_work_queue_or_an_interest_stream() {
    for retention in ["workqueue", "interest"] {
        let plan = RigPlan::unlimited_deliveries().source("retention", retention);
        let rig = plan.start().await;
        let settings = rig.settings_for_small();
        rig.client.publish_many("src.a", small(10)).await;
        rig.client.publish_many("src.a", oversized(1)).await;
        store(&rig, &settings).await;
        rig.client.publish_many("src.a", small(2)).await;
        edit_records(&rig.sink(), &[4], &[6]);
        let state = async || {
            let stream = rig.client.stream_info("SRC").await;
            let durable = rig.client.consumer_info("SRC", "w").await;
            json!([
                stream["state"],
                durable["delivered"],
                durable["num_pending"]
            ])
        };
        let before = eventually("only the two pending messages are left", async || {
            let state = state().await;
            let is_done = state[0]["messages"] == 2 && state[2] == 2;
            is_done
                .then(|| state.clone())
                .ok_or_else(|| state.to_string())
        })
        .await;
        let report = audit(&settings, &[]).await;
        assert_eq!(
            counts(&report),
            json!({ "gone": 10, "doubled": 1, "unsettled": 2 })
        );
        let gone = json!({ "stored": 8, "dead_lettered": 1, "discarded": 0, "untraced": 1 });
        assert_eq!(report["gone"], gone);
        assert_eq!(report["untraced"], json!(["4"]));
        assert_eq!(report["lost"], json!(["4"]));
        let repair = audit(&settings, &["--repair", "4", "--yes"]).await;
        assert_eq!(repair["clean"], false);
        assert_eq!(state().await, before);
    }
}

#[tokio::test]
async fn a_repair_of_files_needs_a_yes_and_a_stopped_daemon() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let settings = rig.settings();
    rig.client.publish_many("src.a", small(5)).await;
    store(&rig, &settings).await;
    edit_records(&rig.sink(), &[2], &[]);
    // A torn last line is no record. It deserves a warning only in a closed file.
    let segment = files_below(&rig.sink()).remove(0);
    let text = fs::read(&segment).unwrap();
    fs::remove_file(&segment).unwrap();
    fs::write(rig.sink().join("old.ndjson"), &text[..text.len() - 5]).unwrap();
    let torn = rig.sink().join("torn.ndjson.open");
    fs::write(&torn, &text[..20]).unwrap();

    let ran = jetsink(&settings, &["audit"]).await;
    let report = ran.text();
    assert_eq!(ran.code, Some(1));
    for words in [
        "missing: 2,5\n",
        "--repair 2,5\n",
        "old.ndjson ends with an incomplete line",
        "dead letter was discarded",
        "somebody removed",
        "earlier filter",
    ] {
        assert!(report.contains(words), "{words}: {report}");
    }
    assert!(!report.contains("torn.ndjson"), "{report}");
    fs::remove_file(torn).unwrap();

    let unasked = jetsink(&settings, &["audit", "--repair", "1..2"]).await;
    assert_eq!(unasked.code, Some(1));
    for words in [
        "leaving out 1 message: stored",
        "src.a",
        "Write 1 message",
        "--yes",
    ] {
        assert!(unasked.err.contains(words), "{words}: {}", unasked.err);
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let locked = jetsink(&settings, &["audit", "--repair", "2", "--yes"]).await;
    assert_eq!(locked.code, Some(1));
    assert!(locked.err.contains("stop the daemon"), "{}", locked.err);
    daemon.stop().await;

    let mut strict = settings.clone();
    strict.set("size_policy.max_payload_bytes", "2 B");
    let rejected = jetsink(&strict, &["audit", "--repair", "2", "--yes"]).await;
    assert_eq!(rejected.code, Some(1));
    assert!(
        rejected.err.contains("payload_too_large"),
        "{}",
        rejected.err
    );
    finds_and_repairs(&settings, &["2", "5"]).await;
}
