//! The daemon must follow the ack wait that the server uses. It begins when the server sends the message.

use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, Trace, ensure, eventually, eventually_promptly, on_both,
    small,
};
use serde_json::json;

#[tokio::test]
async fn a_backoff_that_would_replace_the_ack_wait_is_not_taken_in_silence() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings
        .set("consumer.durable", "other")
        .set("consumer.mode", "create_if_missing")
        .set("consumer.ack_wait", "60s")
        .set("consumer.backoff", vec!["1s", "5s"]);
    let mut daemon = Daemon::start(&settings, &[]);
    eventually(
        "jetsink refuses to start or warns, and names ack_wait and backoff",
        async || {
            let log = daemon.log();
            let said = log.contains("ack_wait") && log.contains("backoff");
            let refused = daemon.ended().is_some_and(|status| !status.success());
            ensure(said && (refused || log.contains("WARN")), log)
        },
    )
    .await;
}

#[tokio::test]
async fn without_leases_a_write_may_not_outlast_the_ack_wait_of_the_durable() {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings();
    // Less than the default ack wait of 30 s, by which jetsink checks the file, but more than the durable's 2 s.
    settings
        .set("delivery.in_progress", false)
        .set("delivery.write_timeout", "10s");
    let log = Daemon::start(&settings, &[]).refuses().await;
    assert!(
        log.contains("delivery.write_timeout is 10s and the durable's ack wait 2s"),
        "{log}"
    );
}

/// 300 messages in batches of 100, an ack wait of 2 s, and a sink that needs three seconds for a batch. The last batch is written
/// only after nine seconds: more than four ack waits.
async fn rig_with_a_slow_sink() -> (Rig, Trace, Daemon) {
    let rig = RigPlan::redelivering().start().await;
    rig.client.publish_many("src.a", small(300)).await;
    let trace = Trace::injecting("fdatasync:delay_exit=1500000");
    let mut settings = rig.settings();
    settings.set("delivery.batch_size", 100);
    let daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
    (rig, trace, daemon)
}

#[tokio::test]
async fn after_a_kill_the_messages_in_flight_come_again() {
    let (rig, _trace, mut daemon) = rig_with_a_slow_sink().await;
    eventually_promptly("more than a batch is in memory", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(
            info["num_ack_pending"].as_u64() > Some(150),
            info.to_string(),
        )
    })
    .await;
    daemon.kill();
    let mut daemon = rig.daemon();
    eventually("the redeliveries have begun", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let has_redelivered =
            info["delivered"]["consumer_seq"].as_u64() > info["delivered"]["stream_seq"].as_u64();
        ensure(has_redelivered, info.to_string())
    })
    .await;
    rig.drained().await;
    daemon.ready().await;
    rig.sink_holds(&(1..=300).collect::<Vec<_>>()).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn leases_follow_the_effective_ack_wait_and_not_the_written_one() {
        on_both(leases_follow).await;
    }

    async fn leases_follow(kind: ServerKind) {
        let backoff = json!([1_000_000_000_u64, 5_000_000_000_u64]);
        let plan = RigPlan::default()
            .durable("ack_wait", 60_000_000_000_u64)
            .durable("backoff", backoff);
        let rig = plan.on(kind).start().await;
        assert_eq!(
            rig.client.consumer_info("SRC", "w").await["config"]["ack_wait"],
            1_000_000_000_u64
        );
        let expected = rig.client.publish_many("src.a", small(5)).await;
        // Every sync takes 3 s. The effective ack wait is 1 s.
        let trace = Trace::injecting("fdatasync:delay_exit=3000000");
        let mut daemon = Daemon::start_under(trace.launcher(), &rig.settings(), &[]);
        rig.sink_holds(&expected).await;
        rig.drained().await;
        daemon.ready().await;
        let log = daemon.log();
        assert!(
            log.contains("WARN")
                && log.contains("the durable's backoff [1s, 5s] replaces its ack wait"),
            "{log}"
        );
        let info = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(
            info["delivered"]["consumer_seq"], 5,
            "each was delivered once: {info}"
        );
        assert!(
            daemon
                .metrics()
                .await
                .unwrap()
                .sum("jetsink_leases_extended_total", &[])
                >= 1.0
        );
        daemon.stop().await;
    }

    #[tokio::test]
    async fn messages_that_wait_their_turn_are_not_delivered_twice() {
        let (rig, _trace, mut daemon) = rig_with_a_slow_sink().await;
        rig.drained().await;
        daemon.ready().await;
        let info = rig.client.consumer_info("SRC", "w").await;
        assert_eq!(
            info["delivered"]["consumer_seq"], 300,
            "each was delivered once: {info}"
        );
        rig.sink_holds(&(1..=300).collect::<Vec<_>>()).await;
        daemon.stop().await;
    }
}
