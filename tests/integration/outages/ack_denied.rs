//! The user of the daemon may pull messages and may not acknowledge them.

use std::fs;

use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, ensure, eventually, holds_until, on_both, sequences,
};

const USERS: &str = r#"
authorization {
    users: [
        { user: admin, password: secret-of-admin }
        { user: daemon, password: secret-of-daemon, permissions: { publish: { deny: ["$JS.ACK.>"] } } }
    ]
}"#;

async fn rig_where_acks_are_denied(kind: ServerKind) -> (Rig, Daemon) {
    let mut plan = RigPlan::redelivering().server(USERS).on(kind);
    plan.login = Some(("admin", "secret-of-admin"));
    let rig = plan.start().await;
    let password = rig.folder().join("password");
    fs::write(&password, "secret-of-daemon\n").unwrap();
    let mut settings = rig.settings();
    settings
        .set("delivery.watch_interval", "1s")
        .set("nats.user", "daemon")
        .set("nats.password_file", password.to_str().unwrap());
    let daemon = Daemon::start(&settings, &[]);
    (rig, daemon)
}

#[tokio::test]
async fn refused_acks_stop_the_pulls_and_name_the_missing_permission() {
    on_both(refused_acks_stop_the_pulls).await;
}

async fn refused_acks_stop_the_pulls(kind: ServerKind) {
    let (rig, mut daemon) = rig_where_acks_are_denied(kind).await;
    rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[1]).await;
    eventually("the daemon says that acks do not arrive", async || {
        let seen = daemon.readiness().await?;
        let said = ["acks_unconfirmed", "permission_denied"]
            .iter()
            .any(|reason| seen.body.contains(reason));
        ensure(!seen.ready && said, format!("{seen:?}"))
    })
    .await;
    rig.client.publish("src.a", "{}").await;
    holds_until(
        daemon.reads_stream(11),
        "not ready, and no message is stored twice",
        async || {
            let (seen, found) = (daemon.readiness().await?, sequences(&rig.sink()));
            let once = found.windows(2).all(|pair| pair[0] != pair[1]);
            ensure(
                !seen.ready && once && found.contains(&1),
                format!("{seen:?} {found:?}"),
            )
        },
    )
    .await;
    assert!(
        daemon
            .metrics()
            .await
            .unwrap()
            .sum("jetsink_permission_violations_total", &[])
            >= 1.0
    );
    let log = daemon.log();
    assert!(
        log.contains("$JS.ACK"),
        "the log names the subject that the user may not publish to:\n{log}"
    );
    assert!(!log.contains("secret-of-daemon"));
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(
        info["ack_floor"]["stream_seq"], 0,
        "nothing was acknowledged: {info}"
    );
}

#[tokio::test]
async fn once_the_permission_is_there_everything_is_acknowledged() {
    let (rig, mut daemon) = rig_where_acks_are_denied(ServerKind::New).await;
    let expected = rig
        .client
        .publish_many("src.a", vec![b"{}".to_vec(); 3])
        .await;
    eventually("the daemon is not ready", async || {
        let seen = daemon.readiness().await?;
        if seen.ready || seen.body.contains("starting") {
            Err(format!("{seen:?}"))
        } else {
            Ok(())
        }
    })
    .await;
    let allowed = USERS.replace(", permissions: { publish: { deny: [\"$JS.ACK.>\"] } }", "");
    rig.server
        .configure(&format!("max_payload: 65536\n{allowed}"));
    rig.server.reload();
    rig.drained().await;
    daemon.ready().await;
    rig.sink_holds(&expected).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}
