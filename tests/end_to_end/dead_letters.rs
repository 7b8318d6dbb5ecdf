//! A rejected message is settled only after the server has confirmed its dead letter.

use jetsink_harness::{Daemon, Rig, RigPlan, ensure, eventually, oversized, small};
use serde_json::{Value, json};

#[tokio::test]
async fn with_a_full_stream_the_ack_waits_for_the_dead_letter() {
    let rig = reject_five_into_a_stream_for_two(false).await;
    assert_eq!(terminated(&rig).await, [0_u64; 0]);
}

#[tokio::test]
async fn with_a_full_stream_the_term_waits_for_the_dead_letter() {
    let rig = reject_five_into_a_stream_for_two(true).await;
    eventually("every rejected message is terminated", async || {
        let found = terminated(&rig).await;
        ensure(found == [1, 2, 3, 4, 5], format!("{found:?}"))
    })
    .await;
}

/// Three dead letters must wait until the stream gets more room, and good messages flow meanwhile.
/// The source is a work queue, so a message that was settled too early would be gone.
async fn reject_five_into_a_stream_for_two(terminates: bool) -> Rig {
    let plan = RigPlan::unlimited_deliveries()
        .source("retention", "workqueue")
        .dead_letters("max_msgs", 2);
    let rig = plan.clone().start().await;
    let terms = json!({ "name": "TERMS", "subjects": ["$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.SRC.w"] });
    rig.client.create_stream(&terms).await;
    let rejected = rig.client.publish_many("src.bad", oversized(5)).await;
    let good = rig.client.publish_many("src.good", small(5)).await;
    let mut settings = rig.settings_for_small();
    settings.set("dead_letter.ack_term_after_publish", terminates);
    let mut daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&good).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    rig.keeps_unsettled(&mut daemon, 3).await;
    let more = rig.client.publish_many("src.good", small(5)).await;
    rig.sink_holds(&[good, more].concat()).await;

    let letters = rig.dead_letters().await;
    assert_eq!(letters.len(), 2);
    for sequence in rejected
        .iter()
        .filter(|sequence| !letters.contains(sequence))
    {
        assert!(
            rig.client.message("SRC", *sequence).await.is_some(),
            "{sequence} is gone"
        );
        assert!(
            !terminated(&rig).await.contains(sequence),
            "{sequence} is terminated"
        );
    }
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_parked_messages", &[]), 3.0);
    assert!(
        metrics.sum(
            "jetsink_dead_letter_publish_failures_total",
            &["kind=\"refused\""]
        ) >= 3.0
    );

    rig.client
        .update_stream(&plan.dead_letters("max_msgs", 100).dead_letters)
        .await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, rejected);
    daemon.ready().await;
    daemon.stop().await;
    rig
}

/// The messages for which the server has reported a term.
async fn terminated(rig: &Rig) -> Vec<u64> {
    let advisories = rig.client.messages("TERMS").await;
    let sequences = advisories
        .iter()
        .map(|advisory| advisory.json()["stream_seq"].as_u64().unwrap());
    sequences
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .collect()
}

#[tokio::test]
async fn a_stream_deleted_while_messages_are_rejected_loses_none_of_them() {
    let plan = RigPlan::default();
    let rig = plan.clone().start().await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.client.publish_many("src.bad", oversized(2)).await;
    rig.drained().await;
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    rig.client.publish_many("src.bad", oversized(3)).await;
    let good = rig.client.publish_many("src.good", small(10)).await;
    rig.sink_holds(&good).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    rig.keeps_unsettled(&mut daemon, 3).await;
    rig.client.create_stream(&plan.dead_letters).await;
    rig.drained().await;
    assert_eq!(
        rig.dead_letters().await,
        [3, 4, 5],
        "each once, in the new stream"
    );
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn without_a_dead_letter_subject_a_rejected_message_stays_and_readiness_says_so() {
    let rig = Rig::start().await;
    let mut settings = rig.settings_for_small();
    settings.unset("dead_letter");
    rig.client.publish_many("src.bad", oversized(1)).await;
    let good = rig.client.publish_many("src.good", small(3)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&good).await;
    daemon.not_ready_because("dead_letter_not_configured").await;
    eventually(
        "every message but the rejected one is settled",
        async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            ensure(info["num_ack_pending"] == 1, info.to_string())
        },
    )
    .await;
    daemon.stop().await;
}
