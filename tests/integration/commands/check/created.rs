//! The durable does not exist yet. jetsink must report what the server would refuse, and what would be lost, before it creates
//! it.

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Daemon, Sandbox, Server, ServerKind, ServerPlan, Settings, ensure, eventually, on_both,
    sequences, small,
};
use serde_json::{Value, json};

use super::granted::restricted;

fn creating(sandbox: &Sandbox, stream: &str) -> Settings {
    let mut settings = sandbox.settings(stream);
    settings.set("consumer.mode", "create_if_missing");
    settings
}

async fn consumers(sandbox: &Sandbox, stream: &str) -> Value {
    sandbox
        .client
        .api(&format!("CONSUMER.NAMES.{stream}"), &Value::Null)
        .await["consumers"]
        .clone()
}

#[tokio::test]
async fn refusal_of_the_server_is_foreseen() {
    on_both(refused_before).await;
}

#[tokio::test]
async fn ack_policy_all_is_checked_before_the_durable_is_created() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream("R", json!({ "allow_rollup_hdrs": true }))
        .await;
    let mut settings = creating(&sandbox, "R");
    settings.set("consumer.ack_policy", "all");
    sandbox
        .both_say(
            &settings,
            "ack_all_refused",
            "refusal",
            &["removes single messages"],
        )
        .await;
    assert_eq!(consumers(&sandbox, "R").await, json!([]));

    sandbox.stream("P", json!({})).await;
    settings.set("consumer.stream", "P");
    let checked = sandbox.check(&settings).await;
    checked.is_silent_about("ack_all_refused");
    checked.is_silent_about("not_seen");
}

#[tokio::test]
async fn ack_policy_all_is_refused_for_a_domain() {
    let store = tempfile::tempdir().unwrap();
    let extra = format!(
        "max_payload: 65536\njetstream {{ store_dir: {:?}, domain: hub }}",
        store.path()
    );
    let server = Server::start(&ServerPlan {
        kind: ServerKind::New,
        extra,
    })
    .await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let sandbox = Sandbox::on(server, client);
    sandbox.stream("P", json!({})).await;
    let mut settings = creating(&sandbox, "P");
    settings
        .set("consumer.ack_policy", "all")
        .set("nats.domain", "hub");
    sandbox
        .both_say(&settings, "ack_all_refused", "refusal", &["nats.domain"])
        .await;
    assert_eq!(consumers(&sandbox, "P").await, json!([]));
}

async fn refused_before(kind: ServerKind) {
    let sandbox = Sandbox::start(kind).await;
    sandbox
        .stream("Q", json!({ "retention": "workqueue" }))
        .await;
    let mut late = creating(&sandbox, "Q");
    late.set("consumer.deliver_policy", "new");
    sandbox
        .both_say(
            &late,
            "durable_refused",
            "refusal",
            &["work queue", "deliver_policy new"],
        )
        .await;

    sandbox.stream("F", json!({ "max_consumers": 1 })).await;
    sandbox.durable("F", "other", json!({})).await;
    let full = creating(&sandbox, "F");
    sandbox
        .both_say(
            &full,
            "durable_refused",
            "refusal",
            &["1 consumer and allows 1", "max_consumers"],
        )
        .await;

    sandbox.stream("R", json!({})).await;
    let mut replicated = creating(&sandbox, "R");
    replicated.set("consumer.replicas", 3);
    sandbox
        .both_say(&replicated, "durable_refused", "refusal", &["3 replicas"])
        .await;

    let mut beyond = creating(&sandbox, "R");
    beyond
        .set("consumer.deliver_policy", "start_sequence")
        .set("consumer.start_sequence", 1003);
    sandbox
        .both_say(
            &beyond,
            "durable_refused",
            "refusal",
            &["sequence 1003", "never be delivered"],
        )
        .await;

    let mut limited = creating(&sandbox, "R");
    limited.set("consumer.max_deliver", 3);
    sandbox
        .check(&limited)
        .await
        .says("max_deliver_too_small", "warning", &["max_deliver is 3"]);
}

/// The user may not read the stream, so jetsink cannot foresee that the server refuses the durable. A retry would not help, so
/// the daemon exits.
#[tokio::test]
async fn a_durable_that_the_server_refuses_ends_the_daemon_though_nobody_foresaw_it() {
    on_both(async |kind| {
        let mut sandbox = Sandbox::start(kind).await;
        sandbox.stream("Q", json!({ "retention": "workqueue" })).await;
        let mut late = creating(&sandbox, "Q");
        late.set("consumer.deliver_policy", "new");
        let blind =
            "permissions { publish { deny: [\"$JS.API.STREAM.INFO.Q\", \"$JS.API.CONSUMER.LIST.Q\"] } }";
        restricted(&mut sandbox, &mut late, blind).await;
        let mut daemon = Daemon::start(&late, &[]);
        assert_eq!(daemon.exit_code().await, Some(78), "{}", daemon.log());
        assert!(daemon.log().contains("10101"), "{}", daemon.log());
    })
    .await;
}

/// On a work queue or an interest stream, a durable makes the stream keep messages. So a daemon that cannot run creates none.
#[tokio::test]
async fn nothing_is_created_where_the_daemon_would_not_run() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        sandbox
            .stream("I", json!({ "retention": "interest" }))
            .await;
        let mut nowhere = creating(&sandbox, "I");
        nowhere.set("dead_letter.subject", "letters.w");
        sandbox
            .check(&nowhere)
            .await
            .says("dead_letter_stream_missing", "refusal", &["letters.w"]);
        let mut daemon = Daemon::start(&nowhere, &[]);
        assert_eq!(daemon.exit_code().await, Some(69), "{}", daemon.log());
        assert!(
            daemon.log().contains("jetsink dlq init"),
            "{}",
            daemon.log()
        );
        assert_eq!(consumers(&sandbox, "I").await, json!([]));
    })
    .await;
}

#[tokio::test]
async fn limits_of_the_stream_on_its_consumers_count_before_the_durable_exists() {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox
        .stream("L", json!({ "consumer_limits": { "max_ack_pending": 50 } }))
        .await;
    let mut limited = creating(&sandbox, "L");
    limited.set("consumer.max_ack_pending", 1000);
    sandbox
        .both_say(
            &limited,
            "durable_refused",
            "refusal",
            &["max_ack_pending of 50", "would have 1000"],
        )
        .await;
    let mut fitting = creating(&sandbox, "L");
    fitting
        .set("consumer.max_ack_pending", 50)
        .set("delivery.batch_size", 5);
    sandbox.check(&fitting).await.is_healthy();

    // The server gives every new durable of this stream an inactive threshold. No request can prevent this.
    let hour = 3_600_000_000_000_u64;
    sandbox
        .stream(
            "I",
            json!({ "consumer_limits": { "inactive_threshold": hour } }),
        )
        .await;
    let settings = creating(&sandbox, "I");
    let checked = sandbox.check(&settings).await;
    checked.says(
        "durable_refused",
        "refusal",
        &["inactive threshold of 3600s", "consumer_limits"],
    );
    let applied = sandbox
        .run(&settings, &["consumer", "apply", "--yes"])
        .await;
    assert!(
        applied.code == Some(78) && applied.err.contains("consumer_limits"),
        "{applied:?}"
    );
    let log = Daemon::start(&settings, &[]).refuses().await;
    assert!(log.contains("inactive threshold"), "{log}");
    assert_eq!(consumers(&sandbox, "I").await, json!([]));
    // If an operator has created the durable anyway, `consumer apply` can change its other options.
    sandbox.durable("I", "w", json!({})).await;
    let mut changed = settings.clone();
    changed
        .set("consumer.mode", "reconcile")
        .set("consumer.ack_wait", "40s");
    sandbox
        .run(&changed, &["consumer", "apply", "--yes"])
        .await
        .assert_success();
    sandbox
        .check(&changed)
        .await
        .says("inactive_threshold", "warning", &["3600s"]);
}

#[tokio::test]
async fn an_old_server_gets_no_durable_that_it_would_make_differently() {
    let sandbox = Sandbox::start(ServerKind::Old).await;
    sandbox
        .stream("I", json!({ "retention": "interest" }))
        .await;
    let mut several = creating(&sandbox, "I");
    several.set("consumer.filter_subjects", vec!["i.a", "i.b"]);
    sandbox
        .check(&several)
        .await
        .says("durable_refused", "refusal", &["several need 2.10"]);
    let mut grouped = creating(&sandbox, "I");
    grouped.set("consumer.priority_group", "g");
    sandbox
        .check(&grouped)
        .await
        .says("durable_refused", "refusal", &["priority groups", "2.11"]);
    let log = Daemon::start(&grouped, &[]).refuses().await;
    assert!(log.contains("2.11"), "{log}");
    assert_eq!(
        consumers(&sandbox, "I").await,
        json!([]),
        "the server has no durable that keeps messages for nobody"
    );
}

#[tokio::test]
async fn a_durable_that_vanished_while_the_daemon_was_away_is_not_replaced() {
    on_both(not_replaced).await;
}

#[tokio::test]
async fn a_durable_that_vanished_is_replaced_where_that_repeats_nothing() {
    for retention in ["workqueue", "interest"] {
        let sandbox = Sandbox::start(ServerKind::New).await;
        sandbox.stream("A", json!({ "retention": retention })).await;
        let settings = creating(&sandbox, "A");
        let mut written = 0;
        for _ in 0..2 {
            let mut daemon = Daemon::start(&settings, &[]);
            daemon.ready().await;
            written += sandbox.client.publish_many("a.x", small(5)).await.len();
            eventually("the sink has every message once", async || {
                let found = sequences(&sandbox.sink()).len();
                ensure(found == written, found.to_string())
            })
            .await;
            daemon.stop().await;
            sandbox
                .client
                .api("CONSUMER.DELETE.A.w", &Value::Null)
                .await;
        }
    }
}

async fn not_replaced(kind: ServerKind) {
    let sandbox = Sandbox::start(kind).await;
    sandbox.stream("A", json!({})).await;
    sandbox.client.publish_many("a.x", small(5)).await;
    let settings = creating(&sandbox, "A");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let said = daemon.log();
    assert!(
        said.contains("5 of 5 messages that stream A holds will be delivered"),
        "{said}"
    );
    eventually("all are settled", async || {
        let info = sandbox.client.consumer_info("A", "w").await;
        ensure(info["ack_floor"]["stream_seq"] == 5, info.to_string())
    })
    .await;
    daemon.stop().await;
    sandbox
        .client
        .api("CONSUMER.DELETE.A.w", &Value::Null)
        .await;
    sandbox.check(&settings).await.says(
        "durable_missing",
        "refusal",
        &["was deleted", "jetsink consumer apply"],
    );
    let log = Daemon::start(&settings, &[]).refuses().await;
    assert!(
        log.contains("was deleted") && log.contains("jetsink consumer apply"),
        "{log}"
    );
    assert_eq!(consumers(&sandbox, "A").await, json!([]));
    // With `consumer apply` an operator can let the durable begin again. On a new stream with this name the daemon creates it
    // itself.
    sandbox
        .run(&settings, &["consumer", "apply", "--yes"])
        .await
        .assert_success();
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    daemon.stop().await;
    sandbox.client.api("STREAM.DELETE.A", &Value::Null).await;
    sandbox.stream("A", json!({})).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    daemon.stop().await;
    assert_eq!(sequences(&sandbox.sink()), [1, 2, 3, 4, 5]);
}
