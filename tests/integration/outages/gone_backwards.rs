//! The stream has lost messages that its durable has delivered, or the durable its position.

use jetsink_harness::shell::assert_ended;
use jetsink_harness::{
    Daemon, RigPlan, Sandbox, ServerKind, ensure, eventually, holds_until, records, small,
};
use serde_json::Value;

/// Only the old server leaves the durable ahead.
#[tokio::test]
async fn a_durable_ahead_of_its_stream_holds_and_the_remedy_stores_the_skipped_messages() {
    const MESSAGES: &str = "jetstream/$G/streams/SRC/msgs";
    let plan = RigPlan::redelivering().durable("description", "Read by a pipeline of jetsink");
    let mut rig = plan.on(ServerKind::Old).start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    rig.server.stop().await;
    let saved = rig.server.saved(MESSAGES);
    rig.server.restart().await;
    rig.client.publish_many("src.a", small(20)).await;
    rig.drained().await;
    // The floor also counts redeliveries, which the restart can cause.
    let info = rig.client.consumer_info("SRC", "w").await;
    let floor = u8::try_from(info["ack_floor"]["consumer_seq"].as_u64().unwrap()).unwrap();
    rig.server.has_saved_the_ack_floor(floor).await;
    rig.server.stop().await;
    rig.server.set_back(MESSAGES, &saved);
    rig.server.restart().await;
    let restarted_at = jiff::Timestamp::now().to_string();
    rig.client.publish_many("src.new", small(3)).await;

    daemon.logs("jetsink holds its messages").await;
    daemon.not_ready_because("durable_ahead").await;
    daemon.stop().await;
    let sink = rig.sink();
    let sandbox = Sandbox::on(rig.server, rig.client);
    let figure = "sequences up to 25";
    let checked = sandbox.check(&settings).await;
    checked.says("durable_ahead", "refusal", &[figure]);

    // A stream that has grown has given the skipped sequences to new messages.
    sandbox.client.publish_many("src.new", small(19)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.not_ready_because("durable_ahead").await;
    daemon.stop().await;
    let backfill = sandbox.run(&settings, &["run", "--until-end"]).await;
    assert_ended(&backfill, 78, figure);
    assert_eq!(records(&sink).len(), 5 + 20);

    sandbox
        .client
        .api("CONSUMER.DELETE.SRC.w", &Value::Null)
        .await;
    settings
        .set("consumer.deliver_policy", "start_time")
        .set("consumer.start_time", restarted_at);
    sandbox
        .run(&settings, &["consumer", "apply", "--yes"])
        .await
        .assert_success();
    let backfill = sandbox
        .run(&settings, &["run", "--until-end"])
        .await
        .assert_success();
    assert!(!backfill.err.contains("Warning:"), "{backfill:?}");
    assert_eq!(records(&sink).len(), 5 + 20 + 3 + 19);
}

#[tokio::test]
async fn neither_a_steady_flow_nor_a_purge_looks_like_a_durable_that_is_ahead() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    holds_until(daemon.reads_stream(4), "no false alarm", async || {
        rig.client.publish_many("src.a", small(200)).await;
        rig.client.api("STREAM.PURGE.SRC", &Value::Null).await;
        let log = daemon.log();
        ensure(!log.contains("durable_ahead"), log)
    })
    .await;
}

#[tokio::test]
async fn the_file_sink_warns_when_messages_that_it_has_forgotten_come_again() {
    const DURABLE: &str = "jetstream/$G/streams/SRC/obs/w";
    let mut rig = RigPlan::redelivering().start().await;
    rig.server.stop().await;
    let unused = rig.server.saved(DURABLE);
    rig.server.restart().await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("delivery.watch_interval", "1s")
        .set("sink.file.rotate_age", "1s")
        .set("sink.file.dedup_horizon", "1s");
    rig.client.publish_many("src.a", small(5)).await;
    let daemon = Daemon::start(&settings, &[]);
    eventually("the sink forgets the messages", async || {
        std::fs::metadata(rig.sink().join(".jetsink/forgotten")).map_err(|error| error.to_string())
    })
    .await;
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    let log = daemon.log_after_stop().await;
    assert!(!log.contains("sink_needs_attention"), "{log}");

    rig.server.stop().await;
    rig.server.set_back(DURABLE, &unused);
    rig.server.restart().await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.warns("sink_needs_attention", "dedup_horizon").await;
    rig.drained().await;
    assert!(records(&rig.sink()).len() >= 15);
}
