//! An operator takes permissions away from a running daemon and gives them back. Readiness names the subject at once
//! and for as long as the permission is missing, and the daemon needs no restart.

use std::fs;
use std::time::Duration;

use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, ensure, eventually, holds_until, on_both, pace, small,
};

/// Longer than a pull stays open.
const OUTAGE: Duration = Duration::from_secs(7);

fn users(denied: &str) -> String {
    users_who_may_not(denied, "\"nothing\"")
}

fn users_who_may_not(publish: &str, subscribe: &str) -> String {
    format!(
        r#"
        max_payload: 65536
        authorization {{
            users: [
                {{ user: admin, password: secret-of-admin }}
                {{ user: daemon, password: secret-of-daemon, permissions: {{ publish: {{ deny: [{publish}] }}
                    subscribe: {{ deny: [{subscribe}] }} }} }}
            ]
        }}"#
    )
}

async fn started(kind: ServerKind) -> (Rig, Daemon) {
    let mut plan = RigPlan::redelivering().server(
        users("\"nothing\"")
            .replace("max_payload: 65536", "")
            .trim(),
    );
    plan.login = Some(("admin", "secret-of-admin"));
    plan.server.kind = kind;
    let rig = plan.start().await;
    let password = rig.folder().join("password");
    fs::write(&password, "secret-of-daemon\n").unwrap();
    let mut settings = rig.settings();
    settings
        .set("nats.user", "daemon")
        .set("nats.password_file", password.to_str().unwrap())
        .set("consumer.expires", "5s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    (rig, daemon)
}

#[tokio::test]
async fn pulls_that_are_denied_are_named_until_they_are_permitted() {
    denied_and_permitted(ServerKind::New).await;
}

#[tokio::test]
async fn the_same_on_an_old_server() {
    denied_and_permitted(ServerKind::Old).await;
}

async fn denied_and_permitted(kind: ServerKind) {
    let (rig, mut daemon) = started(kind).await;
    let subject = "$JS.API.CONSUMER.MSG.NEXT.SRC.w";
    rig.server.configure(&users(&format!("\"{subject}\"")));
    rig.server.reload();
    let expected = rig.client.publish_many("src.a", small(50)).await;
    eventually("readiness names the denied subject", async || {
        let seen = daemon.readiness().await?;
        let is_named = seen.body.contains("permission_denied") && seen.body.contains(subject);
        ensure(!seen.ready && is_named, format!("{seen:?}"))
    })
    .await;
    holds_until(
        pace(OUTAGE),
        "the daemon is not ready while the permission is missing",
        async || {
            let seen = daemon.readiness().await?;
            ensure(!seen.ready, format!("{seen:?}"))
        },
    )
    .await;
    let denials = eventually("the daemon tries again", async || {
        let metrics = daemon.metrics().await?;
        let denials = metrics.sum("jetsink_permission_violations_total", &[]);
        ensure(denials >= 2.0, denials.to_string()).map(|()| denials)
    })
    .await;
    assert!(
        denials < 30.0,
        "the daemon does not try without a pause: {denials} denials"
    );
    rig.server.configure(&users("\"nothing\""));
    rig.server.reload();
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    rig.sink_holds(&expected).await;
}

/// The server removes the subscriptions of a client, and does not restore them with the permission. So jetsink needs
/// a new client.
#[tokio::test]
async fn reply_subjects_that_are_taken_away_are_named_until_they_are_permitted() {
    on_both(without_replies).await;
}

async fn without_replies(kind: ServerKind) {
    let (rig, mut daemon) = started(kind).await;
    let before = rig.client.publish_many("src.a", small(10)).await;
    rig.sink_holds(&before).await;
    rig.server
        .configure(&users_who_may_not("\"nothing\"", "\"_INBOX.>\""));
    rig.server.reload();
    eventually("readiness names the denied subject", async || {
        let seen = daemon.readiness().await?;
        let is_named = seen.body.contains("permission_denied") && seen.body.contains("_INBOX.");
        ensure(!seen.ready && is_named, format!("{seen:?}"))
    })
    .await;
    let expected = rig.client.publish_many("src.a", small(50)).await;
    holds_until(
        pace(OUTAGE),
        "the daemon is not ready while the permission is missing",
        async || {
            let seen = daemon.readiness().await?;
            ensure(!seen.ready, format!("{seen:?}"))
        },
    )
    .await;
    rig.server.configure(&users("\"nothing\""));
    rig.server.reload();
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    rig.sink_holds(&[before, expected].concat()).await;
}
