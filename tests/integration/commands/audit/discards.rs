//! A deliberate discard is not a loss.

use jetsink_harness::audit::{audit, counts, store};
use jetsink_harness::{RigPlan, Sandbox, ServerKind, jetsink, on_both, oversized, small};
use serde_json::{Value, json};

use crate::commands::check::granted::restricted;

const DISCARD: [&str; 5] = ["dlq", "discard", "--because", "junk", "--yes"];

#[tokio::test]
async fn a_discarded_message_is_neither_missing_nor_repaired() {
    on_both(async |kind| {
        let rig = RigPlan::unlimited_deliveries().on(kind).start().await;
        let settings = rig.settings_for_small();
        rig.client.publish_many("src.a", oversized(3)).await;
        rig.client.publish_many("src.a", small(1)).await;
        store(&rig, &settings).await;
        for letter in ["1", "2"] {
            let ran = jetsink(&settings, &[&DISCARD[..], &[letter]].concat()).await;
            assert!(!ran.err.contains("not recorded"), "{}", ran.err);
            ran.assert_success();
        }
        assert_eq!(rig.client.messages("DLQ").await.len(), 1);
        let report = audit(&settings, &["--strict"]).await;
        let expected = json!({ "stored": 1, "discarded": 2, "dead_lettered": 1 });
        assert_eq!(counts(&report), expected);
        assert_eq!(report["clean"], true);

        let mut lenient = settings.clone();
        lenient.unset("size_policy");
        let repair = audit(&lenient, &["--repair", "1..3", "--yes"]).await;
        assert_eq!(repair["repaired"], 0);
    })
    .await;
}

#[tokio::test]
async fn without_the_permission_a_discard_warns_and_its_audit_file_serves() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.client.publish_many("a.x", oversized(2)).await;
    let mut settings = sandbox.settings("A");
    settings
        .set("dead_letter.stream", "DLQ")
        .set("consumer.mode", "create_if_missing")
        .set("size_policy.max_payload_bytes", "2 B");
    jetsink(&settings, &["run", "--until-end"])
        .await
        .assert_success();
    let block = jetsink(&settings, &["permissions", "--for", "dlq"]).await;
    let block = block.assert_success().text();

    let earlier = block.replace("DISCARDS", "OTHER");
    restricted(&mut sandbox, &mut settings, &earlier).await;
    let file = sandbox.folder().join("discarded.jsonl");
    let file = file.to_str().unwrap();
    let words = [&DISCARD[..], &["1", "--audit-file", file]].concat();
    let ran = jetsink(&settings, &words).await.assert_success();
    assert!(ran.err.contains("--discards FILE"), "{}", ran.err);
    let report = audit(&settings, &[]).await;
    assert_eq!(report["counts"]["missing"], 1);
    let warning = report["warnings"][0].as_str().unwrap();
    assert!(warning.contains("JETSINK_DISCARDS"), "{warning}");

    restricted(&mut sandbox, &mut settings, &block).await;
    let words = [&DISCARD[..], &["2"]].concat();
    jetsink(&settings, &words).await.assert_success();
    // This user may see the stream of the records, but not read them.
    assert_eq!(audit(&settings, &[]).await["counts"]["missing"], 2);
    let block = jetsink(&settings, &["permissions", "--for", "audit"]).await;
    restricted(&mut sandbox, &mut settings, &block.assert_success().text()).await;
    let report = audit(&settings, &["--discards", file]).await;
    assert_eq!(counts(&report), json!({ "discarded": 2 }));
    assert_eq!(report["warnings"], Value::Array(Vec::new()));
}
