//! A limits stream is read in bulk, and with the same result as by single requests.

use futures_util::StreamExt as _;
use jetsink_harness::audit::{audit, counts, edit_records, store};
use jetsink_harness::{DEADLINE, RawClient, RigPlan, Sandbox, ServerKind, jetsink, on_both, small};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::commands::check::granted::restricted;

#[tokio::test]
async fn an_audit_makes_at_most_one_request_for_100_messages_and_leaves_no_consumer() {
    on_both(async |kind| {
        let rig = RigPlan::unlimited_deliveries().on(kind).start().await;
        let settings = rig.settings_with_usual_limits();
        rig.client.publish_many("src.a", small(5000)).await;
        store(&rig, &settings).await;
        rig.client.delete_many("SRC", &[2000, 2001]).await;
        edit_records(&rig.sink(), &[4999], &[]);

        let core = rig.client.core();
        let mut requests = core.subscribe("$JS.API.>").await.unwrap();
        rig.client.api("INFO", &Value::Null).await;
        requests.next().await.unwrap();
        let report = audit(&settings, &[]).await;
        let expected = json!({ "stored": 4997, "gone": 2, "missing": 1 });
        assert_eq!(counts(&report), expected);

        rig.client.api("INFO", &Value::Null).await;
        let until_now = requests
            .take_while(|request| std::future::ready(request.subject.as_str() != "$JS.API.INFO"));
        let count = timeout(DEADLINE, until_now.count()).await.unwrap();
        assert!((3..=50).contains(&count), "{count} requests");
        let stream = rig.client.stream_info("SRC").await;
        assert_eq!(stream["state"]["consumer_count"], 1);
    })
    .await;
}

#[tokio::test]
async fn a_malformed_message_hides_no_message_from_a_bulk_read() {
    let rig = RigPlan::redelivering().start().await;
    let settings = rig.settings_with_usual_limits();
    rig.client.publish_many("src.a", small(1200)).await;
    let mut raw = RawClient::connect(&rig.server).await;
    let block = b"NATS/1.0\r\nName: \xff\xfe\r\n\r\n";
    raw.publish_with_block("src.a", block, b"{}").await;
    rig.client.publish_many("src.a", small(2500)).await;
    store(&rig, &settings).await;
    let expected = json!({ "stored": 3700, "dead_lettered": 1 });
    assert_eq!(counts(&audit(&settings, &[]).await), expected);
}

#[tokio::test]
async fn a_user_who_may_not_create_a_consumer_reads_singly() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    let filtered = json!({ "filter_subject": "a.x" });
    sandbox.durable("A", "w", filtered).await;
    sandbox.client.publish_many("a.x", small(1100)).await;
    std::fs::create_dir(sandbox.sink()).unwrap();
    let mut settings = sandbox.settings("A");
    let block = jetsink(&settings, &["permissions", "--for", "audit"]).await;
    restricted(&mut sandbox, &mut settings, &block.assert_success().text()).await;
    let ran = jetsink(&settings, &["audit", "--format", "json"]).await;
    assert!(ran.err.contains("one request for each"), "{}", ran.err);
    let report = serde_json::from_slice(&ran.assert_success().out).unwrap();
    assert_eq!(counts(&report), json!({ "unsettled": 1100 }));
}

#[tokio::test]
async fn a_repair_reads_each_message_twice_at_most() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let settings = rig.settings_with_usual_limits();
    let sequences = rig.client.publish_many("src.a", small(100)).await;
    store(&rig, &settings).await;
    let missing: Vec<_> = (1..=100).step_by(2).collect();
    edit_records(&rig.sink(), &missing, &[]);

    let mut requests = rig.client.watch_requests().await;
    let words = ["audit", "--repair", "1..100", "--yes"];
    jetsink(&settings, &words).await.assert_success();
    let mut reads = [0; 101];
    for (subject, body) in requests.until_now(&rig.client).await {
        if subject == "STREAM.MSG.GET.SRC" && body.get("next_by_subj").is_none() {
            reads[usize::try_from(body["seq"].as_u64().unwrap()).unwrap()] += 1;
        }
    }
    assert_eq!(reads[1..], [2, 1].repeat(50));
    rig.sink_holds(&sequences).await;
}
