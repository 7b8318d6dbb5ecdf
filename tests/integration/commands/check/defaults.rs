//! Defaults give way to the limits of server, account, stream and durable. A written value that does not fit is named.

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Daemon, Sandbox, Server, ServerKind, ServerPlan, Settings, ensure, eventually, on_both,
    sequences, small,
};
use serde_json::{Value, json};

/// A server with these lines in its configuration, and stream `A` with these fields changed.
async fn limited(kind: ServerKind, lines: &str, stream: Value) -> Sandbox {
    let server = Server::start(&ServerPlan {
        kind,
        extra: lines.into(),
    })
    .await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let sandbox = Sandbox::on(server, client);
    sandbox.make_dead_letter_stream().await;
    sandbox.stream("A", stream).await;
    sandbox
}

fn account_limit(max_ack_pending: u32) -> String {
    format!(
        "accounts {{ A {{ jetstream {{ max_ack_pending: {max_ack_pending} }}\n users: [{{ user: a, password: secret }}] }} }}\n\
         no_auth_user: a\n"
    )
}

fn server_limits(store: &tempfile::TempDir, limits: &str) -> String {
    format!(
        "jetstream {{ store_dir: {:?}, limits {{ {limits} }} }}\n",
        store.path()
    )
}

fn with_defaults(sandbox: &Sandbox) -> Settings {
    let mut settings = sandbox.settings("A");
    settings.unset("delivery");
    settings
}

async fn durables(sandbox: &Sandbox) -> Value {
    sandbox.client.api("CONSUMER.NAMES.A", &Value::Null).await["total"].clone()
}

/// Runs the daemon until the sink has these messages.
async fn stores(sandbox: &Sandbox, settings: &Settings, expected: &[u64]) {
    let mut daemon = Daemon::start(settings, &[]);
    daemon.ready().await;
    eventually("the sink has the messages", async || {
        let found = sequences(&sandbox.sink());
        ensure(found == expected, format!("{found:?}\n{}", daemon.log()))
    })
    .await;
    daemon.stop().await;
}

/// Check, plan and daemon agree on a new durable with this `max_ack_pending`.
async fn is_created_with(sandbox: &Sandbox, max_ack_pending: u32) {
    let settings = with_defaults(sandbox);
    let published = sandbox.client.publish_many("a.x", small(20)).await;
    let checked = sandbox.check(&settings).await;
    checked.is_healthy();
    checked.says(
        "max_ack_pending_too_small",
        "info",
        &[&format!("is {max_ack_pending},")],
    );
    let plan = sandbox.run(&settings, &["consumer", "plan"]).await.text();
    assert!(
        plan.contains(&format!("max_ack_pending: {max_ack_pending}\n")),
        "{plan}"
    );
    assert_eq!(durables(sandbox).await, 0, "a dry run creates nothing");
    stores(sandbox, &settings, &published).await;
    assert_eq!(
        sandbox.client.consumer_info("A", "w").await["config"]["max_ack_pending"],
        max_ack_pending
    );
    sandbox.check(&settings).await.is_healthy();
}

#[tokio::test]
async fn the_default_max_ack_pending_gives_way_to_the_server() {
    on_both(async |kind| {
        let store = tempfile::tempdir().unwrap();
        let lines = server_limits(&store, "max_ack_pending: 3000, max_request_batch: 100");
        is_created_with(&limited(kind, &lines, json!({})).await, 3000).await;
    })
    .await;
}

#[tokio::test]
async fn the_default_max_ack_pending_gives_way_to_the_account() {
    on_both(async |kind| {
        is_created_with(&limited(kind, &account_limit(500), json!({})).await, 500).await
    })
    .await;
}

#[tokio::test]
async fn the_default_max_ack_pending_gives_way_to_the_lowest_of_three_limits() {
    let store = tempfile::tempdir().unwrap();
    let lines = server_limits(&store, "max_ack_pending: 3000") + &account_limit(500);
    let stream = json!({ "consumer_limits": { "max_ack_pending": 50 } });
    is_created_with(&limited(ServerKind::New, &lines, stream).await, 50).await;
}

#[tokio::test]
async fn the_advisory_durable_gives_way_to_the_account() {
    let sandbox = limited(ServerKind::New, &account_limit(500), json!({})).await;
    let mut settings = with_defaults(&sandbox);
    settings
        .set("dead_letter.stream", "LETTERS")
        .set("dead_letter.subject", "letters.w");
    settings.set("dead_letter.advisory_stream", "ADVISORIES");
    sandbox
        .run(&settings, &["dlq", "init", "--max-bytes", "10MiB"])
        .await
        .assert_success();
    let durable = sandbox
        .client
        .consumer_info("ADVISORIES", "jetsink-A-w")
        .await;
    assert_eq!(durable["config"]["max_ack_pending"], 500);
}

#[tokio::test]
async fn a_written_max_ack_pending_that_the_server_refuses_is_named() {
    on_both(async |kind| {
        let store = tempfile::tempdir().unwrap();
        for lines in [
            account_limit(500),
            server_limits(&store, "max_ack_pending: 500"),
        ] {
            let sandbox = limited(kind, &lines, json!({})).await;
            let mut settings = with_defaults(&sandbox);
            settings.set("consumer.max_ack_pending", 501);
            let words = ["consumer.max_ack_pending", "limit of 500"];
            sandbox
                .both_say(&settings, "durable_refused", "refusal", &words)
                .await;
            let plan = sandbox.run(&settings, &["consumer", "plan"]).await;
            assert!(
                plan.code == Some(78) && plan.text().contains(words[0]),
                "{plan:?}"
            );
            let applied = sandbox
                .run(&settings, &["consumer", "apply", "--yes"])
                .await;
            assert!(
                applied.code == Some(1) && applied.err.contains(words[0]),
                "{applied:?}"
            );
            assert_eq!(durables(&sandbox).await, 0);

            sandbox.durable("A", "w", json!({})).await;
            let before = sandbox.client.consumer_info("A", "w").await["config"].clone();
            settings
                .set("consumer.mode", "reconcile")
                .set("consumer.apply", true);
            sandbox
                .both_say(&settings, "durable_refused", "refusal", &words)
                .await;
            settings.set("consumer.max_ack_pending", 499);
            sandbox.check(&settings).await.is_healthy();
            assert_eq!(
                sandbox.client.consumer_info("A", "w").await["config"],
                before,
                "a dry run changes nothing"
            );
        }
    })
    .await;
}

#[tokio::test]
async fn a_backoff_that_an_old_server_refuses_is_named() {
    let sandbox = limited(ServerKind::Old, "", json!({})).await;
    let mut settings = with_defaults(&sandbox);
    settings.set("consumer.backoff", vec!["10s", "20s"]);
    sandbox
        .both_say(
            &settings,
            "durable_refused",
            "refusal",
            &["consumer.backoff and consumer.max_deliver"],
        )
        .await;
}

#[tokio::test]
async fn limits_of_an_existing_durable_are_warnings_only_for_written_values() {
    let sandbox = limited(ServerKind::New, "", json!({})).await;
    let limits =
        json!({ "max_ack_pending": 2667, "max_batch": 1500, "max_expires": 2_000_000_000_u64 });
    sandbox.durable("A", "w", limits).await;
    let mut settings = with_defaults(&sandbox);
    settings.unset("consumer.expires");
    let checked = sandbox.check(&settings).await;
    checked.is_healthy();
    assert_eq!(
        (
            checked.count("max_ack_pending_too_small"),
            checked.count("pull_limit")
        ),
        (1, 2)
    );
    // The default number of batches gives way.
    settings.set("delivery.batch_size", 700);
    sandbox.check(&settings).await.is_healthy();
    settings.set("delivery.max_in_flight_batches", 4);
    sandbox.check(&settings).await.is_healthy();
    settings.set("delivery.max_in_flight_batches", 5);
    sandbox
        .check(&settings)
        .await
        .says("max_ack_pending_too_small", "warning", &["is 2667"]);
}

#[tokio::test]
async fn a_new_durable_has_room_for_a_written_max_parked() {
    let sandbox = limited(ServerKind::New, "", json!({})).await;
    let mut settings = with_defaults(&sandbox);
    settings.set("delivery.max_parked", 4000);
    stores(&sandbox, &settings, &[]).await;
    assert_eq!(
        sandbox.client.consumer_info("A", "w").await["config"]["max_ack_pending"],
        14_000
    );
}

#[tokio::test]
async fn the_default_batch_bytes_give_way_to_the_largest_message_of_the_server() {
    on_both(async |kind| {
        let sandbox = limited(kind, "max_payload: 8MB", json!({})).await;
        let mut published = sandbox.client.publish_many("a.x", small(3)).await;
        published.push(sandbox.client.publish("a.x", vec![b'x'; 8 << 20]).await);
        published.extend(sandbox.client.publish_many("a.x", small(3)).await);
        let mut settings = with_defaults(&sandbox);
        assert_eq!(
            sandbox
                .check(&settings)
                .await
                .count("batch_bytes_too_small"),
            0
        );
        stores(&sandbox, &settings, &published).await;
        assert!(sandbox.client.messages("DLQ").await.is_empty());
        settings.set("delivery.batch_bytes", "7 MiB");
        let checked = sandbox.check(&settings).await;
        checked.says("batch_bytes_too_small", "info", &["delivery.batch_bytes"]);
    })
    .await;
}

#[tokio::test]
async fn without_a_mode_no_durable_is_created_on_a_work_queue_that_holds_messages() {
    on_both(async |kind| {
        let sandbox = limited(
            kind,
            "",
            json!({ "retention": "workqueue", "discard": "new" }),
        )
        .await;
        let mut settings = with_defaults(&sandbox);
        sandbox
            .check(&settings)
            .await
            .says("durable_to_be_created", "info", &[]);
        let published = sandbox.client.publish_many("a.x", small(20)).await;
        let words = ["work queue A holds 20 messages", "create_if_missing"];
        for settings in [
            settings.clone(),
            settings
                .clone()
                .set("consumer.deliver_policy", "all")
                .clone(),
        ] {
            sandbox
                .check(&settings)
                .await
                .says("durable_missing", "refusal", &words);
            for command in [
                &["consumer", "plan"][..],
                &["consumer", "apply", "--yes"],
                &["run"],
            ] {
                let ran = sandbox.run(&settings, command).await;
                assert!(
                    ran.code == Some(69) && words.iter().all(|word| ran.err.contains(word)),
                    "{ran:?}"
                );
            }
        }
        let state = sandbox.client.stream_info("A").await["state"].clone();
        assert_eq!(
            (&state["consumer_count"], &state["messages"]),
            (&json!(0), &json!(20))
        );
        settings.set("consumer.mode", "create_if_missing");
        stores(&sandbox, &settings, &published).await;
    })
    .await;
}

#[tokio::test]
async fn without_a_mode_a_durable_is_created_on_an_empty_work_queue() {
    let sandbox = limited(
        ServerKind::New,
        "",
        json!({ "retention": "workqueue", "discard": "new" }),
    )
    .await;
    stores(&sandbox, &with_defaults(&sandbox), &[]).await;
    assert_eq!(durables(&sandbox).await, 1);
}
