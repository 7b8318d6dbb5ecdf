//! jetsink creates a durable: with every option of the file, and only where the mode allows it.

use jetsink_harness::{Daemon, ServerKind, ensure, eventually, on_both, sequences, small};
use serde_json::{Value, json};

use super::{answered, command, config, prepared, said};

#[tokio::test]
async fn it_is_created_as_the_file_says() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox.client.publish_many("a.a", small(2)).await;
        settings.set("consumer.mode", "create_if_missing");
        settings
            .set("consumer.deliver_policy", "start_sequence")
            .set("consumer.start_sequence", 3)
            .set("consumer.ack_wait", "40s")
            .set("consumer.max_waiting", 64)
            .set("consumer.replicas", 1)
            .set("consumer.storage", "memory")
            .set("consumer.filter_subjects", vec!["a.a"]);
        if kind == ServerKind::New {
            settings.set("consumer.filter_subjects", vec!["a.a", "a.b"]);
            settings.set("consumer.metadata", r#"{"team": "billing"}"#);
        }
        let text = command(&sandbox, &settings, &["plan"]).await.text();
        for line in [
            "durable w of stream A does not exist and would be created",
            "  new      opt_start_seq: 3",
            "  new      ack_wait: 40s",
            "  new      ack_policy: explicit",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        assert_eq!(
            sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"],
            0
        );
        let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(
            (code, &plan["applied"]),
            (Some(0), &json!("created")),
            "{plan:#}"
        );
        assert_eq!(plan["passed_over"], false);
        for field in [
            "num_replicas",
            "replicas",
            "mem_storage",
            "storage",
            "filter_subjects",
        ] {
            assert_eq!(said(&plan, field).unwrap().0, "change", "{field}");
        }
        let created = config(&sandbox).await;
        for (key, value) in [
            ("deliver_policy", json!("by_start_sequence")),
            ("opt_start_seq", json!(3)),
            ("ack_wait", json!(40_000_000_000_u64)),
            ("max_waiting", json!(64)),
            ("num_replicas", json!(1)),
            ("mem_storage", json!(true)),
            ("ack_policy", json!("explicit")),
            ("max_deliver", json!(-1)),
            ("max_ack_pending", json!(5054)),
            ("inactive_threshold", Value::Null),
        ] {
            assert_eq!(created[key], value, "{key} of {created:#}");
        }
        if kind == ServerKind::New {
            assert_eq!(created["filter_subjects"], json!(["a.a", "a.b"]));
            assert_eq!(created["metadata"]["team"], "billing");
        } else {
            assert_eq!(created["filter_subject"], "a.a");
        }
        assert_eq!(answered(&sandbox, &settings, &["plan"]).await.0, Some(0));
    })
    .await;
}

#[tokio::test]
async fn an_old_server_gets_no_durable_without_what_it_would_ignore() {
    let (sandbox, mut settings) = prepared(ServerKind::Old).await;
    settings.set("consumer.metadata", r#"{"team": "billing"}"#);
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(ran.code == Some(78) && ran.err.contains("2.10"), "{ran:?}");
    settings
        .unset("consumer.metadata")
        .set("consumer.filter_subjects", vec!["a.a", "a.b"]);
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(ran.code == Some(78) && ran.err.contains("2.10"), "{ran:?}");
    assert_eq!(
        sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"],
        0
    );
    sandbox.durable("A", "w", json!({})).await;
    let (code, plan) = answered(&sandbox, &settings, &["plan"]).await;
    assert!(
        code == Some(78) && plan.to_string().contains("several need 2.10"),
        "{plan:#}"
    );
}

#[tokio::test]
async fn the_daemon_creates_one_that_starts_where_the_file_says() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        settings.set("consumer.mode", "create_if_missing");
        sandbox.client.publish_many("a.a", small(3)).await;
        let third = sandbox
            .client
            .api("STREAM.MSG.GET.A", &json!({ "seq": 3 }))
            .await;
        let time = third["message"]["time"].as_str().unwrap();
        settings
            .set("consumer.deliver_policy", "start_time")
            .set("consumer.start_time", time);
        sandbox.client.publish_many("a.a", small(2)).await;
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        eventually("messages 3 to 5 are settled", async || {
            let info = sandbox.client.consumer_info("A", "w").await;
            ensure(info["ack_floor"]["stream_seq"] == 5, info.to_string())
        })
        .await;
        daemon.stop().await;
        assert_eq!(sequences(&sandbox.sink()), [3, 4, 5]);
        assert_eq!(
            answered(&sandbox, &settings, &["plan"]).await.0,
            Some(0),
            "the server returns the start time of the file"
        );
    })
    .await;
}
