//! jetsink neither changes an existing durable nor silently accepts its differences.

use jetsink_harness::{Daemon, Rig, RigPlan, ServerKind, on_both, small};
use serde_json::{Value, json};

const BOTH: [ServerKind; 2] = [ServerKind::New, ServerKind::Old];

async fn config(rig: &Rig) -> Value {
    rig.client.consumer_info("SRC", "w").await["config"].clone()
}

#[tokio::test]
async fn every_field_that_differs_is_named_with_both_values_and_nothing_is_changed() {
    let plan = RigPlan::default()
        .durable("max_deliver", 7)
        .durable("filter_subject", "src.a");
    let runs = BOTH
        .iter()
        .flat_map(|kind| ["bind", "create_if_missing"].map(|mode| (*kind, mode)));
    for (kind, mode) in runs {
        let rig = plan.clone().on(kind).start().await;
        let before = config(&rig).await;
        let mut settings = rig.settings();
        settings
            .set("consumer.mode", mode)
            .set("consumer.max_deliver", 9)
            .set("consumer.ack_wait", "45s")
            .set("consumer.filter_subjects", vec!["src.b"]);
        let log = Daemon::start(&settings, &[]).refuses().await;
        for word in [
            "max_deliver",
            "7",
            "9",
            "ack_wait",
            "45s",
            "600s",
            "filter_subjects",
            "src.a",
            "src.b",
        ] {
            assert!(
                log.contains(word),
                "{word} is missing in the difference:\n{log}"
            );
        }
        assert_eq!(config(&rig).await, before);
    }
}

#[tokio::test]
async fn so_is_what_only_a_new_durable_could_get() {
    let rig = RigPlan::default()
        .durable("metadata", json!({ "team": "sales" }))
        .start()
        .await;
    let before = config(&rig).await;
    let mut settings = rig.settings();
    settings
        .set("consumer.metadata", r#"{"team": "billing", "tier": "one"}"#)
        .set("consumer.max_waiting", 64)
        .set("consumer.storage", "memory")
        .set("consumer.deliver_policy", "start_time")
        .set("consumer.start_time", "2026-01-01T00:00:00Z");
    let log = Daemon::start(&settings, &[]).refuses().await;
    for difference in [
        "metadata.team: the server has \"sales\", the configuration says \"billing\"",
        "metadata.tier: the server has nothing, the configuration says \"one\"",
        "max_waiting: the server has 512, the configuration says 64",
        "storage: the server has file, the configuration says memory",
        "deliver_policy: the server has all, the configuration says start at 2026-01-01T00:00:00.000000000Z",
    ] {
        let logged = log.replace('\\', "");
        assert!(
            logged.contains(difference),
            "{difference} is missing:\n{log}"
        );
    }
    assert_eq!(config(&rig).await, before);
}

#[tokio::test]
async fn fields_outside_the_file_belong_to_the_operator() {
    let rig = RigPlan::default()
        .durable("max_deliver", 7)
        .durable("filter_subject", "src.a")
        .start()
        .await;
    let before = config(&rig).await;
    rig.client.publish_many("src.a", small(2)).await;
    rig.client.publish_many("src.b", small(2)).await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(config(&rig).await, before);
    assert_eq!(jetsink_harness::sequences(&rig.sink()), [1, 2]);
}

#[tokio::test]
async fn only_explicit_acks_are_accepted() {
    let runs = BOTH
        .iter()
        .flat_map(|kind| ["none", "all"].map(|policy| (*kind, policy)));
    for (kind, policy) in runs {
        let mut plan = RigPlan::default().durable("ack_policy", policy);
        if policy == "none" {
            plan.durable = json!({ "durable_name": "w", "ack_policy": "none", "deliver_policy": "all",
                                   "replay_policy": "instant" });
        }
        let rig = plan.on(kind).start().await;
        let log = rig.daemon().refuses().await;
        assert!(log.contains("ack_policy") && log.contains(policy), "{log}");
    }
}

#[tokio::test]
async fn a_push_consumer_is_refused() {
    on_both(async |kind| {
        let rig = RigPlan::default()
            .durable("deliver_subject", "push.here")
            .on(kind)
            .start()
            .await;
        let log = rig.daemon().refuses().await;
        assert!(log.contains("push"), "{log}");
    })
    .await;
}
