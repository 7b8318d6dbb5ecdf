//! `jetsink consumer apply` changes the options that the file sets, keeps the others, and never moves the position.

use std::time::Duration;

use jetsink_harness::{ACK_WAIT_NANOS, Client, ServerKind, on_both};
use jetsink_nats::{Applied, BindMode, NatsError, Reconciler};
use serde_json::{Value, json};

use super::{answered, command, config, in_the_middle, prepared, standing};
use crate::commands::check::granted::restricted;
use crate::nats::fixture::{connect, connection_settings, consumer_settings};

/// Options of a durable. The configuration file cannot set some of them.
fn with_options(kind: ServerKind) -> Value {
    let mut options = json!({ "ack_wait": 60_000_000_000_u64, "description": "theirs", "sample_freq": "10%", "max_batch": 700, "max_deliver": 15,
                              "max_expires": 60_000_000_000_u64, "max_bytes": 2_000_000 });
    if kind == ServerKind::New {
        options["metadata"] = json!({ "owner": "them", "team": "sales" });
        options["pause_until"] = json!("2100-01-01T00:00:00Z");
    }
    options
}

async fn change(client: &Client, fields: &Value) {
    let mut config = client.consumer_info("A", "w").await["config"].clone();
    config
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    client.create_consumer("A", &config).await;
}

/// In the response to the first change after its restart, the server gives a wrong creation time for the durable.
#[tokio::test]
async fn a_change_right_after_a_restart_of_the_server_is_a_change_like_others() {
    let (mut sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    sandbox.server.stop().await;
    sandbox.server.restart().await;
    settings.set("consumer.ack_wait", "40s");
    let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
    assert_eq!(
        (code, &plan["applied"]),
        (Some(0), &json!("changed")),
        "{plan:#}"
    );
}

#[tokio::test]
async fn it_changes_what_the_file_names_and_nothing_else() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        let mut options = with_options(kind);
        // A paused durable delivers nothing, so it keeps its position.
        let pause = options.as_object_mut().unwrap().remove("pause_until");
        sandbox.durable("A", "w", options).await;
        in_the_middle(&sandbox).await;
        if let Some(until) = &pause {
            sandbox
                .client
                .api("CONSUMER.PAUSE.A.w", &json!({ "pause_until": until }))
                .await;
        }
        settings
            .set("consumer.ack_wait", "90s")
            .set("consumer.max_ack_pending", 77)
            .set("consumer.max_deliver", 20);
        settings.set("consumer.replicas", 1);
        if kind == ServerKind::New {
            settings.set("consumer.metadata", r#"{"team": "billing"}"#);
        }
        let (before, stood) = (config(&sandbox).await, standing(&sandbox).await);
        let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(
            (code, &plan["applied"]),
            (Some(0), &json!("changed")),
            "{plan:#}"
        );
        let mut expected = before;
        expected.as_object_mut().unwrap().extend(
            json!({ "ack_wait": 90_000_000_000_u64, "max_ack_pending": 77, "max_deliver": 20 })
                .as_object()
                .unwrap()
                .clone(),
        );
        // Server 2.9 adds the name, which later servers always show.
        expected["name"] = json!("w");
        if kind == ServerKind::New {
            expected["num_replicas"] = json!(1);
            expected["metadata"]["team"] = json!("billing");
            assert_eq!(expected["metadata"]["owner"], "them");
            assert!(
                expected.get("pause_until") == pause.as_ref(),
                "{expected:#}"
            );
            assert_eq!(
                sandbox.client.consumer_info("A", "w").await["paused"],
                true,
                "it is still paused"
            );
        }
        assert_eq!(config(&sandbox).await, expected);
        assert_eq!(standing(&sandbox).await, stood);
        let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
        assert_eq!(
            (code, &plan["applied"]),
            (Some(0), &json!("nothing")),
            "{plan:#}"
        );
        if pause.is_some() {
            sandbox.client.api("CONSUMER.PAUSE.A.w", &json!({})).await;
        }
        assert_eq!(
            sandbox.pull("A", "w", Some("+ACK")).await,
            4,
            "the durable continues at its old position"
        );
    })
    .await;
}

#[tokio::test]
async fn a_plan_with_a_refusal_changes_nothing_at_all() {
    on_both(async |kind| {
        let (sandbox, settings) = prepared(kind).await;
        sandbox
            .durable("A", "w", json!({ "ack_wait": 60_000_000_000_u64 }))
            .await;
        in_the_middle(&sandbox).await;
        let before = (config(&sandbox).await, standing(&sandbox).await);
        for (key, value, verdict) in [
            (
                "consumer.deliver_policy",
                toml::Value::from("new"),
                "loses_position",
            ),
            (
                "consumer.storage",
                toml::Value::from("memory"),
                "loses_position",
            ),
            (
                "consumer.max_deliver",
                toml::Value::from(11),
                "loses_position",
            ),
            (
                "consumer.filter_subjects",
                toml::Value::from(vec!["a.b"]),
                "loses_position",
            ),
            (
                "consumer.max_waiting",
                toml::Value::from(64),
                "cannot_change",
            ),
            (
                "consumer.headers_only",
                toml::Value::from("expected"),
                "cannot_change",
            ),
        ] {
            let mut settings = settings.clone();
            settings.set("consumer.ack_wait", "90s").set(key, value);
            settings.unset("dead_letter");
            let (code, plan) = answered(&sandbox, &settings, &["apply", "--yes"]).await;
            assert_eq!(
                (code, &plan["applied"]),
                (Some(78), &json!("nothing")),
                "{key}: {plan:#}"
            );
            let fields = plan["fields"].as_array().unwrap();
            let refused: Vec<_> = fields
                .iter()
                .filter(|own| own["verdict"] == verdict)
                .collect();
            let name = key.trim_start_matches("consumer.");
            assert!(
                refused.len() == 1 && refused[0]["field"] == name,
                "{key}: {plan:#}"
            );
            assert_eq!(
                (config(&sandbox).await, standing(&sandbox).await),
                before,
                "{key}"
            );
        }
    })
    .await;
}

#[tokio::test]
async fn an_ack_wait_beside_an_unnamed_backoff_is_refused() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        sandbox
            .durable(
                "A",
                "w",
                json!({ "backoff": [60_000_000_000_u64], "max_deliver": 20 }),
            )
            .await;
        let before = config(&sandbox).await;
        settings.set("consumer.ack_wait", "90s");
        let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
        assert!(
            ran.code == Some(78) && ran.text().contains("backoff"),
            "{ran:?}"
        );
        assert_eq!(config(&sandbox).await, before);
        settings
            .unset("consumer.ack_wait")
            .set("consumer.backoff", vec!["60s", "70s"]);
        command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success();
        assert_eq!(
            config(&sandbox).await["backoff"],
            json!([60_000_000_000_u64, 70_000_000_000_u64])
        );
    })
    .await;
}

#[tokio::test]
async fn refusal_of_the_server_is_foreseen_or_quoted() {
    let (mut sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    let before = config(&sandbox).await;
    settings
        .set("consumer.ack_wait", "90s")
        .set("consumer.replicas", 3);
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(
        ran.code == Some(78) && ran.text().contains("3 replicas"),
        "{ran:?}"
    );
    let blind = "permissions { publish { deny: [\"$JS.API.STREAM.INFO.A\"] } }";
    restricted(&mut sandbox, &mut settings, blind).await;
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("replicas > 1 not supported"),
        "{ran:?}"
    );
    assert_eq!(config(&sandbox).await, before);
}

#[tokio::test]
async fn an_inactive_threshold_is_taken_away() {
    on_both(async |kind| {
        let (sandbox, mut settings) = prepared(kind).await;
        settings.set("consumer.mode", "bind");
        sandbox
            .durable(
                "A",
                "w",
                json!({ "inactive_threshold": 300_000_000_000_u64 }),
            )
            .await;
        let ran = command(&sandbox, &settings, &["plan"]).await;
        let text = ran.text();
        assert!(
            ran.code == Some(2)
                && text.contains("inactive_threshold: 300s -> none: the server would delete"),
            "{text}"
        );
        let ran = command(&sandbox, &settings, &["apply"]).await;
        assert!(
            ran.code == Some(1) && ran.err.contains("use --yes"),
            "{ran:?}"
        );
        assert_eq!(
            config(&sandbox).await["inactive_threshold"],
            300_000_000_000_u64,
            "no --yes, no change"
        );
        let text = command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success()
            .text();
        assert!(text.contains("the durable was changed"), "{text}");
        assert!(config(&sandbox).await["inactive_threshold"].is_null());
    })
    .await;
}

#[tokio::test]
async fn a_durable_that_was_changed_or_deleted_since_the_plan_is_left_alone() {
    on_both(async |kind| {
        let (sandbox, _) = prepared(kind).await;
        sandbox.durable("A", "w", json!({})).await;
        let connection = connect(&connection_settings(&sandbox.server)).await;
        let mut wanted = consumer_settings(BindMode::Reconcile);
        wanted.stream = "A".into();
        wanted.ack_wait = Some(Duration::from_secs(90));
        let reconciler = Reconciler::new(&connection, &wanted, 1000);
        let plan = reconciler.plan().await.unwrap();
        change(
            &sandbox.client,
            &json!({ "description": "somebody was here" }),
        )
        .await;
        let before = config(&sandbox).await;
        let error = reconciler.apply(&plan).await.unwrap_err();
        assert!(matches!(error, NatsError::Changed(_)), "{error}");
        assert_eq!(config(&sandbox).await, before);
        let plan = reconciler.plan().await.unwrap();
        sandbox
            .client
            .api("CONSUMER.DELETE.A.w", &Value::Null)
            .await;
        let error = reconciler.apply(&plan).await.unwrap_err();
        assert!(matches!(error, NatsError::Changed(_)), "{error}");
        assert_eq!(
            sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"],
            0,
            "nothing was created"
        );
        let creation = reconciler.plan().await.unwrap();
        assert!(creation.creates());
        sandbox.durable("A", "w", json!({})).await;
        let error = reconciler.apply(&creation).await.unwrap_err();
        assert!(matches!(error, NatsError::Changed(_)), "{error}");
        assert_eq!(config(&sandbox).await["ack_wait"], ACK_WAIT_NANOS);
        let plan = reconciler.plan().await.unwrap();
        assert_eq!(reconciler.apply(&plan).await.unwrap(), Applied::Changed);
        assert_eq!(config(&sandbox).await["ack_wait"], 90_000_000_000_u64);
    })
    .await;
}

#[tokio::test]
async fn the_commands_run_under_exactly_the_permissions_that_are_printed() {
    on_both(async |kind| {
        let (mut sandbox, mut settings) = prepared(kind).await;
        settings
            .set("nats.inbox_prefix", "_INBOX_consumer")
            .unset("dead_letter");
        let block = sandbox
            .run(&settings, &["permissions", "--for", "consumer"])
            .await
            .assert_success()
            .text();
        restricted(&mut sandbox, &mut settings, &block).await;
        command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success();
        command(&sandbox, &settings, &["show"])
            .await
            .assert_success();
        settings.set("consumer.ack_wait", "90s");
        command(&sandbox, &settings, &["apply", "--yes"])
            .await
            .assert_success();
        assert_eq!(config(&sandbox).await["ack_wait"], 90_000_000_000_u64);
    })
    .await;
}

#[tokio::test]
async fn without_the_permission_to_change_a_plan_can_still_be_made() {
    let (mut sandbox, mut settings) = prepared(ServerKind::New).await;
    settings
        .set("nats.inbox_prefix", "_INBOX_consumer")
        .unset("dead_letter");
    let block = sandbox
        .run(&settings, &["permissions", "--for", "consumer"])
        .await
        .assert_success()
        .text();
    let is_create = |line: &&str| line.contains("CONSUMER.CREATE");
    assert_eq!(block.lines().filter(is_create).count(), 1);
    let read_only: Vec<_> = block.lines().filter(|line| !is_create(line)).collect();
    sandbox.durable("A", "w", json!({})).await;
    restricted(&mut sandbox, &mut settings, &read_only.join("\n")).await;
    let before = config(&sandbox).await;
    settings.set("consumer.ack_wait", "90s");
    assert_eq!(answered(&sandbox, &settings, &["plan"]).await.0, Some(2));
    let ran = command(&sandbox, &settings, &["apply", "--yes"]).await;
    assert!(
        ran.code == Some(69) && ran.err.contains("is denied"),
        "{ran:?}"
    );
    assert_eq!(config(&sandbox).await, before);
}
