//! JetStream that is off, and limits of the account.

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Daemon, Sandbox, Server, ServerKind, ServerPlan, ensure, eventually, on_both,
};
use serde_json::json;

use super::granted::restricted;

fn accounts(jetstream: &str) -> String {
    format!(
        "max_payload: 65536\naccounts {{ A {{ {jetstream}\n users: [{{ user: a, password: secret }}] }} }}\nno_auth_user: a"
    )
}

#[tokio::test]
async fn an_account_without_jetstream_is_told_so() {
    on_both(async |kind| {
        let server = Server::start(&ServerPlan {
            kind,
            extra: accounts(""),
        })
        .await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        let sandbox = Sandbox::on(server, client);
        sandbox
            .both_say(
                &sandbox.settings("S"),
                "jetstream_off",
                "refusal",
                &["enable JetStream"],
            )
            .await;
        sandbox
            .check(&sandbox.settings("S"))
            .await
            .is_silent_about("not_seen");
    })
    .await;
}

/// jetsink cannot tell a domain that does not exist from one whose servers are down. So the daemon waits, and reports it.
#[tokio::test]
async fn jetstream_that_nobody_answers_for_is_waited_for() {
    on_both(async |kind| {
        let sandbox = Sandbox::start(kind).await;
        let mut elsewhere = sandbox.settings("S");
        elsewhere.set("nats.domain", "nowhere");
        let checked = sandbox.check(&elsewhere).await;
        checked.says(
            "jetstream_silent",
            "refusal",
            &["$JS.nowhere.API", "nats.domain"],
        );
        assert_eq!(checked.code, Some(78));
        let mut daemon = Daemon::start(&elsewhere, &[]);
        daemon.not_ready_because("consumer_unbound").await;
        let body = daemon.readiness().await.unwrap().body;
        assert!(body.contains("nats.domain"), "{body}");
        daemon.stop().await;
    })
    .await;
}

/// An account with room for 100 KB.
async fn small_account(kind: ServerKind) -> Sandbox {
    let limits = "jetstream { max_file: 100KB, max_mem: 1MB, max_streams: 10 }";
    let server = Server::start(&ServerPlan {
        kind,
        extra: accounts(limits),
    })
    .await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let sandbox = Sandbox::on(server, client);
    sandbox.make_dead_letter_stream().await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    sandbox
}

#[tokio::test]
async fn limits_of_the_account_that_are_nearly_reached() {
    on_both(async |kind| {
        let sandbox = small_account(kind).await;
        let checked = sandbox.check(&sandbox.settings("A")).await;
        checked.is_healthy();
        checked.says(
            "account_state",
            "info",
            &["0 % of max_storage", "20 % of max_streams"],
        );
        sandbox
            .client
            .publish_many("a.x", vec![vec![b'x'; 10_000]; 9])
            .await;
        let checked = sandbox.check(&sandbox.settings("A")).await;
        checked.says(
            "account_nearly_full",
            "warning",
            &["max_storage", "publishes are refused"],
        );
        assert_eq!(checked.code, Some(2));
    })
    .await;
}

#[tokio::test]
async fn a_running_daemon_announces_that_the_account_will_be_full() {
    on_both(async |kind| {
        let sandbox = small_account(kind).await;
        let mut settings = sandbox.settings("A");
        settings.set("delivery.watch_interval", "1s");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        sandbox
            .client
            .publish_many("a.x", vec![vec![b'x'; 10_000]; 9])
            .await;
        eventually("metrics and log say how full the account is", async || {
            let metrics = daemon.metrics().await?;
            let fill = metrics.sum(
                "jetsink_stream_limit_fill_ratio",
                &["limit=\"account_bytes\""],
            );
            let warns = metrics.sum("jetsink_warning", &["warning=\"limit_fill\""]);
            let log = daemon.log();
            let is_said = log.contains("the account is 8") && log.contains("of max_storage");
            ensure(
                fill >= 0.8 && warns == 1.0 && is_said,
                format!("{fill} {warns} {log}"),
            )
        })
        .await;
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_user_who_may_not_ask_about_the_account_misses_only_its_limits() {
    on_both(async |kind| {
        let mut sandbox = Sandbox::start(kind).await;
        sandbox.stream("A", json!({})).await;
        sandbox.durable("A", "w", json!({})).await;
        let mut settings = sandbox.settings("A");
        settings.set("delivery.watch_interval", "1s");
        let block = "permissions { publish { deny: [\"$JS.API.INFO\"] } }";
        restricted(&mut sandbox, &mut settings, block).await;
        let checked = sandbox.check(&settings).await;
        checked.says("permission_missing", "info", &["$JS.API.INFO"]);
        checked.is_healthy();
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        for count in 1..=2_u32 {
            sandbox.client.publish("a.x", "{}").await;
            eventually("the stream is still watched", async || {
                let seen = daemon.metrics().await?.sum("jetsink_stream_messages", &[]);
                ensure(seen >= f64::from(count), format!("{seen}"))
            })
            .await;
        }
        assert!(daemon.readiness().await.unwrap().ready);
        let log = daemon.log();
        assert!(
            !log.contains("WARN") && !log.contains("permission"),
            "{log}"
        );
        daemon.stop().await;
    })
    .await;
}
