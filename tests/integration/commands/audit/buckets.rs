//! Key-value buckets and other streams that make gaps of their own.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::Shell;
use serde_json::json;

#[tokio::test]
async fn a_replaced_revision_is_lost_only_if_it_is_newer_than_the_durable() {
    let shell = Shell::new(ServerKind::New).await;
    let bucket = json!({ "name": "KV_a", "subjects": ["$KV.a.>"], "max_msgs_per_subject": 1 });
    shell.client.create_stream(&bucket).await;
    let flags = "--stream KV_a --to archive";
    let line = format!("jetsink run {flags} --until-end; jetsink audit {flags} --json");
    for (code, lost) in [(0, json!([])), (1, json!(["5"]))] {
        shell.publish("$KV.a.door", 1).await;
        shell.publish("$KV.a.lamp", 2).await;
        let ran = shell.run(&line).await;
        let report: serde_json::Value = serde_json::from_slice(&ran.out).unwrap();
        assert_eq!((ran.code, &report["lost"]), (Some(code), &lost));
    }
}

#[tokio::test]
async fn a_gap_older_than_the_durable_is_lost_only_if_the_stream_makes_no_gaps() {
    let shell = Shell::new(ServerKind::New).await;
    for (name, value, lost) in [
        ("max_msgs_per_subject", json!(9), json!(["5"])),
        ("allow_rollup_hdrs", json!(true), json!(["5"])),
        // Any gap of such a stream can be a deletion marker.
        ("allow_msg_ttl", json!(true), json!([])),
        ("max_msgs", json!(9), json!(["2", "5"])),
    ] {
        shell
            .client
            .create_stream(&json!({ "name": name, name: value }))
            .await;
        let flags = format!("--stream {name} --to {name}");
        for gap in [2, 5] {
            shell.publish(name, 3).await;
            shell.client.delete_many(name, &[gap]).await;
            shell
                .run(&format!(
                    "jetsink run {flags} --until-end --fail-on-loss=false"
                ))
                .await
                .assert_success();
        }
        let ran = shell.run(&format!("jetsink audit {flags} --json")).await;
        let report: serde_json::Value = serde_json::from_slice(&ran.out).unwrap();
        assert_eq!(report["lost"], lost, "{name}");
    }
}
