//! A key-value bucket, which removes old revisions itself.

use serde_json::json;

use crate::support::ServerKind;
use crate::support::shell::Shell;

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
