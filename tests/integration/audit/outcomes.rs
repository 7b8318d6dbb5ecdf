//! Messages that are rightly not in the sink are not missing.

use async_nats::HeaderMap;
use serde_json::{Value, json};

use super::{audit, counts, edit_records, jetsink, store};
use crate::harness::{RigPlan, SOON, Settings, eventually, on_both, oversized, small};

const KEEP: &str = r#"
    [[transform.rules]]
    keep = "payload.number >= 0"
"#;

#[tokio::test]
async fn each_message_has_one_outcome() {
    on_both(async |kind| {
        let plan = RigPlan::patient()
            .on(kind)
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
            jetsink(&lenient, &words).await.fine();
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
    })
    .await;
}

#[tokio::test]
async fn an_audit_changes_nothing_on_a_work_queue_or_an_interest_stream() {
    for retention in ["workqueue", "interest"] {
        let plan = RigPlan::patient().source("retention", retention);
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
        let before = eventually(SOON, "the settled messages are removed", async || {
            let state = state().await;
            let is_done = state[0]["messages"] == 2;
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
async fn markers_and_messages_before_the_durable_are_not_missing() {
    let plan = RigPlan::patient()
        .source("allow_msg_ttl", true)
        .durable("deliver_policy", "new");
    let rig = plan.clone().start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.publish_many("src.a", small(3)).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let mut marker = HeaderMap::new();
    marker.insert("Nats-Marker-Reason", "MaxAge");
    rig.client.publish_many("src.a", small(2)).await;
    rig.client.publish_with("src.a", marker, "").await;
    let settings = rig.settings();
    store(&rig, &settings).await;
    edit_records(&rig.sink(), &[5], &[]);
    let expected = json!({ "not_consumed": 3, "stored": 1, "missing": 1, "skipped": 1 });
    assert_eq!(
        counts(&audit(&settings, &["--since", "1h"]).await),
        expected
    );
}
