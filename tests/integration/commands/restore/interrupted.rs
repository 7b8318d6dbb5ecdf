//! A restore that stops is continued without holes or duplicates, or is refused.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Proxy, ServerKind};
use serde_json::{Value, json};

use super::{RESTORE, create_target, record, restored_sequences, write_archive};

#[tokio::test]
async fn a_message_that_was_refused_in_flight_is_appended_by_the_next_run() {
    let plan = |denied: &str| {
        format!(
            "no_auth_user: a\nauthorization {{ users = [{{ user: a, password: b, \
             permissions: {{ publish: {{ deny: [{denied:?}] }} }} }}] }}"
        )
    };
    let mut shell = Shell::new(ServerKind::New).await;
    create_target(&shell, json!({})).await;
    let records = (1..=5).map(|sequence| {
        let mut record = record(sequence, 1, &json!(sequence));
        record["subject"] = format!("orders.{sequence}").into();
        record
    });
    write_archive(&shell, "a.ndjson", records);
    let restore = format!("{RESTORE} --yes");
    for (denied, flag, expected) in [
        ("copy.orders.2", "--strict", &[1_u64] as &[u64]),
        ("copy.orders.3", "--sequence ..3", &[1, 2]),
    ] {
        shell.server.stop().await;
        shell.server.configure(&plan(denied));
        shell.server.restart().await;
        let ran = shell.run(&format!("{restore} {flag}")).await;
        assert_ended(&ran, 69, "publishing is denied");
        assert_eq!(restored_sequences(&shell).await, expected);
    }
    // As if these had been in flight behind the refused message.
    shell
        .run(&format!("{restore} --sequence 4.."))
        .await
        .assert_success();
    shell.server.stop().await;
    shell.server.configure(&plan("nothing"));
    shell.server.restart().await;
    let ran = shell.run(&restore).await;
    assert_ended(&ran, 0, "1 message will be out of order");
    assert_eq!(restored_sequences(&shell).await, [1, 2, 4, 5, 3]);
}

#[tokio::test]
async fn a_lost_connection_leaves_no_hole_and_no_duplicate() {
    let shell = Shell::new(ServerKind::New).await;
    create_target(&shell, json!({ "duplicate_window": 100_000_000 })).await;
    let body = json!("x".repeat(200));
    write_archive(&shell, "a.ndjson", (1..=900).map(|n| record(n, 1, &body)));
    let proxy = Proxy::start(shell.server.port()).await;
    proxy.cut_after(200_000);
    let restore = format!("{RESTORE} --yes");
    let ran = shell
        .run(&format!("{restore} --server {}", proxy.url()))
        .await;
    assert_ended(&ran, 69, "run the same command to continue");
    shell.client.publish("copy.other", "unrelated").await;
    shell.run(&restore).await.assert_success();
    let mut sequences = restored_sequences(&shell).await;
    sequences.sort_unstable();
    assert_eq!(sequences, (1..=900).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_target_that_has_removed_messages_is_refused_until_they_are_ignored() {
    let shell = Shell::new(ServerKind::New).await;
    create_target(&shell, json!({})).await;
    write_archive(&shell, "a.ndjson", (1..=3).map(|n| record(n, 1, &json!(n))));
    let restore = format!("{RESTORE} --yes");
    shell.run(&restore).await.assert_success();
    shell.client.delete_many("COPY", &[2]).await;
    assert_ended(&shell.run(&restore).await, 1, "has removed its message 2");
    shell.client.api("STREAM.PURGE.COPY", &Value::Null).await;
    assert_ended(&shell.run(&restore).await, 1, "--ignore-up-to 3");
    // The duplicate window still has the ids of the first restore.
    for _ in 0..2 {
        shell
            .run(&format!("{restore} --ignore-up-to 3"))
            .await
            .assert_success();
        assert_eq!(restored_sequences(&shell).await, [1, 2, 3]);
    }
}
