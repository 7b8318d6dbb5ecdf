//! The daemon with bad messages at a busy cluster, and the audit of the result.

use jetsink_harness::audit::{audit, counts, finds_and_repairs};
use jetsink_harness::{Daemon, RigPlan};
use serde_json::{Value, json};

use super::api::Api;
use super::gateway::Gateway;
use super::{CANARY, daemon_settings};

const MESSAGES: u64 = 10_000;

pub(super) async fn bad_messages_throttling_and_the_audit(api: &Api) {
    let plan = RigPlan::unlimited_deliveries();
    let (rig, gateway) = (plan.start().await, Gateway::start(api).await);
    let bad: Vec<u64> = (1..=37).map(|number| number * 270).collect();
    let body = |sequence| {
        if bad.contains(&sequence) {
            json!({ "total": CANARY })
        } else {
            json!({ "total": sequence })
        }
    };
    let bodies = (1..=MESSAGES).map(|sequence| body(sequence).to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
    gateway.rules().busy_requests = 4;
    let keys =
        "index = 'sales-{tokens[1]}-eu'\nfields.total = { from = 'payload.total', type = 'long' }";
    let mut settings = daemon_settings(&rig, &gateway.url(), keys);
    settings
        .unset("delivery.batch_size")
        .set("logging.filter", "debug");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    assert!(!daemon.log().contains(CANARY));
    daemon.stop().await;
    assert_eq!(gateway.rules().busy_requests, 0);
    assert_eq!(api.count("sales-a-eu", "*").await, 9963);
    assert_eq!(rig.dead_letters().await, bad);
    for letter in rig.client.messages("DLQ").await {
        assert_eq!(letter.header("Jetsink-Reason"), Some("sink_refused"));
        let text = String::from_utf8_lossy(&letter.payload);
        assert!(text.contains("_parsing_exception in field total"), "{text}");
        assert!(!letter.headers.contains(CANARY));
        // The body is the only place for the value.
        assert!(
            !text.contains("Preview") && text.matches(CANARY).count() < 2,
            "{text}"
        );
    }
    let report = audit(&settings, &[]).await;
    assert_eq!(
        counts(&report),
        json!({ "stored": 9963, "dead_lettered": 37 })
    );

    // One document is deleted, one is copied to another index, and one is of another program.
    let search = json!({ "query": { "terms": { "total": [5, 6] } }, "sort": ["total"] });
    let found = api.send("POST /sales-a-eu/_search", search).await;
    let [deleted, copied] = [0, 1].map(|n| found["hits"]["hits"][n]["_id"].as_str().unwrap());
    api.send(&format!("DELETE /sales-a-eu/_doc/{deleted}"), Value::Null)
        .await;
    for id in [copied, "foreign"] {
        api.send(&format!("PUT /sales-b-eu/_doc/{id}"), json!({ "a": 1 }))
            .await;
    }
    // The template cannot give the name of this index, which another pipeline may have.
    api.send(
        &format!("PUT /sales-a-review/_doc/{deleted}"),
        json!({ "a": 1 }),
    )
    .await;
    let report = finds_and_repairs(&settings, &["5"]).await;
    assert_eq!(report["doubled"], json!(["6"]));
}
