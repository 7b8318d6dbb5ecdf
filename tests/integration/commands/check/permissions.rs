//! Denied permissions, each named.

use std::time::Duration;

use jetsink_harness::{Sandbox, ServerKind, on_both, within};
use serde_json::json;

use super::granted::restricted;

#[tokio::test]
async fn each_denied_subject_is_a_finding_that_names_it() {
    on_both(async |kind| {
        let mut sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        let mut settings = sandbox.settings("A");
        settings.set("dead_letter.stream", "DLQ");
        let denied = [
            ("$JS.API.CONSUMER.MSG.NEXT.A.w", "refusal"),
            ("$JS.ACK.A.w.>", "refusal"),
            ("$JS.ACK.*.*.A.w.>", "refusal"),
            ("dlq.w", "refusal"),
            ("$JS.API.STREAM.MSG.GET.A", "warning"),
            ("$JS.API.CONSUMER.LIST.A", "warning"),
            ("$JS.API.STREAM.INFO.DLQ", "warning"),
        ];
        let list: Vec<_> = denied
            .iter()
            .map(|(subject, _)| format!("\"{subject}\""))
            .collect();
        let block = format!(
            "permissions {{ publish {{ deny: [{}] }} }}",
            list.join(", ")
        );
        restricted(&mut sandbox, &mut settings, &block).await;
        let checked = sandbox.check(&settings).await;
        for (subject, level) in denied {
            checked.says("permission_missing", level, &[subject]);
        }
        assert_eq!(checked.code, Some(78));
        assert_eq!(
            checked.count("permission_missing"),
            denied.len(),
            "{checked:#?}"
        );
        // The command has still checked what is permitted.
        checked.says("stream_state", "info", &["stream A"]);
        checked.says("durable_state", "info", &["durable w"]);
        assert_eq!(
            sandbox.client.stream_info("DLQ").await["state"]["messages"],
            0
        );
    })
    .await;
}

#[tokio::test]
async fn a_wrong_inbox_prefix_is_the_only_thing_named() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    let mut settings = sandbox.settings("A");
    let other = "permissions { subscribe { allow: [\"_INBOX_other.>\"] } }";
    restricted(&mut sandbox, &mut settings, other).await;
    let checked = sandbox.check(&settings).await;
    checked.says("permission_missing", "refusal", &["subscribe _INBOX.>"]);
    assert_eq!(checked.count("permission_missing"), 1, "{checked:#?}");
}

#[tokio::test]
async fn denied_reads_are_reported() {
    for (subject, what) in [
        ("CONSUMER.INFO.A.w", "durable w"),
        ("STREAM.INFO.A", "stream A"),
        ("STREAM.INFO.DLQ", "the dead-letter stream"),
    ] {
        let mut sandbox = Sandbox::start(ServerKind::New).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        let mut settings = sandbox.settings("A");
        settings.set("dead_letter.stream", "DLQ");
        let block = format!("permissions {{ publish {{ deny: [\"$JS.API.{subject}\"] }} }}");
        restricted(&mut sandbox, &mut settings, &block).await;
        sandbox
            .check(&settings)
            .await
            .says("not_seen", "warning", &[what, "cannot be read"]);
    }
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn a_user_who_may_do_nothing_hears_everything_at_once() {
        on_both(async |kind| {
            let mut sandbox = Sandbox::start(kind).await;
            sandbox.stream("A", json!({})).await;
            let mut settings = sandbox.settings("A");
            settings.set("consumer.mode", "create_if_missing");
            let nothing = "permissions { publish { deny: \">\" }, subscribe { deny: \">\" } }";
            restricted(&mut sandbox, &mut settings, nothing).await;
            let checked = within(
                Duration::from_secs(10),
                "the check",
                sandbox.check(&settings),
            )
            .await;
            for subject in [
                "$JS.API.CONSUMER.INFO.A.w",
                "$JS.API.CONSUMER.CREATE.A.w",
                "$JS.API.STREAM.INFO.A",
                "dlq.w",
                "_INBOX.>",
            ] {
                checked.says(
                    "permission_missing",
                    if subject.contains("STREAM") {
                        "warning"
                    } else {
                        "refusal"
                    },
                    &[subject],
                );
            }
            assert_eq!(checked.code, Some(78));
        })
        .await;
    }
}
