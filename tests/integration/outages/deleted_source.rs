//! The stream or its durable vanishes while the daemon runs.

use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, ensure, eventually, holds_until, on_both, records, small,
};
use serde_json::{Value, json};

/// While the durable is gone, the daemon is not ready. It does not create the durable, since a new one would start from the
/// beginning. When an operator has created stream and durable again, the daemon binds the durable and continues.
async fn waits_and_binds_again(rig: &Rig, plan: &RigPlan, mut daemon: Daemon, before: usize) {
    daemon.not_ready_because("consumer_gone").await;
    rig.client.create_stream(&plan.source).await;
    rig.client.publish_many("src.again", small(3)).await;
    holds_until(
        daemon.fails_to_bind(2),
        "the daemon is not ready, and creates no durable",
        async || {
            let found = rig
                .client
                .try_api("CONSUMER.INFO.SRC.w", &Value::Null)
                .await;
            let seen = daemon.readiness().await?;
            ensure(found.is_err() && !seen.ready, format!("{found:?} {seen:?}"))
        },
    )
    .await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    daemon.ready().await;
    eventually(
        "the new messages with the old sequences are in the sink",
        async || {
            let found = records(&rig.sink())
                .into_iter()
                .filter(|record| record.json["subject"] == "src.again");
            let found = found.map(|record| record.sequence()).collect::<Vec<_>>();
            ensure(found == [1, 2, 3], format!("{found:?}"))
        },
    )
    .await;
    rig.drained().await;
    assert_eq!(records(&rig.sink()).len(), before + 3);
    daemon.stop().await;
}

#[tokio::test]
async fn a_stream_deleted_during_a_waiting_pull_is_noticed_and_bound_again() {
    tokio::join!(
        deleted_during_a_waiting_pull(ServerKind::New),
        deleted_during_a_waiting_pull(ServerKind::Old)
    );
}

async fn deleted_during_a_waiting_pull(kind: ServerKind) {
    let plan = RigPlan::default().on(kind);
    let rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.drained().await;
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    waits_and_binds_again(&rig, &plan, daemon, 3).await;
}

#[tokio::test]
async fn a_memory_stream_lost_with_its_server_is_noticed_and_bound_again() {
    on_both(lost_with_its_server).await;
}

async fn lost_with_its_server(kind: ServerKind) {
    let plan = RigPlan::redelivering().source("storage", "memory").on(kind);
    let mut rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.drained().await;
    rig.server.kill();
    rig.server.restart().await;
    waits_and_binds_again(&rig, &plan, daemon, 3).await;
}

/// Waits until `/readyz` gives only this reason, with this text.
async fn has_only_reason(daemon: &mut Daemon, reason: &str, text: &str) {
    eventually(&format!("{reason} is the only reason"), async || {
        let body = daemon.readiness().await?.body;
        let is_alone = body.lines().count() == 1;
        ensure(
            is_alone && body.starts_with(reason) && body.contains(text),
            body,
        )
    })
    .await;
}

#[tokio::test]
async fn a_cause_that_has_ended_gives_way_to_the_current_one() {
    let plan = RigPlan::default().source("storage", "memory");
    let mut rig = plan.clone().start().await;
    let mut settings = rig.settings();
    settings.set("logging.filter", "info,jetsink::telemetry=debug");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.server.kill();
    daemon.logs("reason=\"consumer_unbound\"").await;
    rig.server.restart().await;
    has_only_reason(&mut daemon, "consumer_gone", "stream SRC does not exist").await;

    rig.client.create_stream(&plan.source).await;
    let unusable = plan
        .durable("ack_policy", "none")
        .durable("max_deliver", -1);
    rig.client.create_consumer("SRC", &unusable.durable).await;
    eventually("the durable is no longer called gone", async || {
        let body = daemon.readiness().await?.body;
        ensure(
            body.starts_with("consumer_unbound") && !body.contains("consumer_gone"),
            body,
        )
    })
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_durable_deleted_alone_is_noticed() {
    let rig = Rig::start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    daemon.not_ready_because("consumer_gone").await;
    assert_eq!(
        daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_not_ready", &["reason=\"consumer_gone\""]),
        1.0
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_daemon_that_shall_exit_does_so_with_an_error() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("consumer.on_gone", "exit");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    let log = daemon.refuses().await;
    assert!(log.contains("gone"), "{log}");
}

#[tokio::test]
async fn a_durable_that_is_not_there_at_start_is_never_made_when_only_binding_is_allowed() {
    let rig = Rig::start().await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "bind");
    let mut daemon = Daemon::start(&settings, &[]);
    eventually(
        "the daemon exits with an error or is not ready",
        async || match daemon.ended() {
            Some(status) if !status.success() => Ok(()),
            Some(status) => Err(status.to_string()),
            None => match daemon.readiness().await? {
                seen if seen.body.contains("consumer_unbound") => Ok(()),
                seen => Err(format!("{seen:?}")),
            },
        },
    )
    .await;
    let found = rig
        .client
        .try_api("CONSUMER.NAMES.SRC", &json!({}))
        .await
        .unwrap();
    assert_eq!(found["total"], 0);
}
