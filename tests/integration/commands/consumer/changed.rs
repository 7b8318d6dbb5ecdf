//! An operator changes the durable while the daemon runs. The daemon must notice the change and follow the new configuration.

use async_nats::HeaderMap;
use jetsink_harness::{
    Daemon, Rig, RigPlan, ServerKind, Trace, ensure, eventually, holds_until, on_both, records,
    small, whole_records,
};
use serde_json::json;

/// Changes the durable with the same request as `nats consumer edit`.
async fn change(rig: &Rig, plan: RigPlan) {
    rig.client.create_consumer("SRC", &plan.durable).await;
}

async fn says(daemon: &mut Daemon, reason: &str, word: &str) {
    eventually(
        &format!("readiness names {reason} and {word}"),
        async || {
            let seen = daemon.readiness().await?;
            let is_said = seen.body.contains(reason) && seen.body.contains(word);
            ensure(!seen.ready && is_said, format!("{seen:?}"))
        },
    )
    .await;
}

/// The operator turns `headers_only` on while the daemon runs. No record may be written without the body that its message has.
async fn bodies_left_out(kind: ServerKind) {
    let plan = RigPlan::redelivering().on(kind);
    let rig = plan.clone().start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let mut expected = rig.client.publish_many("src.a", small(20)).await;
    rig.sink_holds(&expected).await;
    rig.drained().await;
    change(&rig, plan.clone().durable("headers_only", true)).await;
    expected.extend(rig.client.publish_many("src.a", small(20)).await);
    says(&mut daemon, "consumer_unbound", "headers_only").await;
    holds_until(
        daemon.fails_to_bind(2),
        "nothing is written or settled",
        async || {
            let (found, info) = (
                records(&rig.sink()).len(),
                rig.client.consumer_info("SRC", "w").await,
            );
            ensure(
                found == 20 && info["ack_floor"]["stream_seq"] == 20,
                format!("{found} {info}"),
            )
        },
    )
    .await;
    change(&rig, plan.durable("headers_only", false)).await;
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    rig.sink_holds(&expected).await;
    for record in whole_records(&rig.sink()) {
        assert!(record.json["payload"]["number"].is_u64(), "{}", record.json);
    }
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn bodies_that_are_left_out_from_now_on_are_never_written_as_empty() {
    on_both(async |kind| {
        bodies_left_out(kind).await;
    })
    .await;
}

#[tokio::test]
async fn bodies_that_come_from_now_on_are_never_recorded_as_left_out() {
    on_both(async |kind| {
        let plan = RigPlan::redelivering()
            .durable("headers_only", true)
            .on(kind);
        let rig = plan.clone().start().await;
        let mut settings = rig.settings();
        settings.set("consumer.headers_only", "expected");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.client.publish_many("src.a", small(5)).await;
        rig.sink_holds(&[1, 2, 3, 4, 5]).await;
        rig.drained().await;
        change(&rig, plan.durable("headers_only", false)).await;
        rig.client.publish("src.a", "").await;
        rig.client.publish_many("src.a", small(5)).await;
        says(&mut daemon, "consumer_unbound", "headers_only").await;
        rig.sink_holds(&[1, 2, 3, 4, 5]).await;
        assert_eq!(
            rig.client.consumer_info("SRC", "w").await["ack_floor"]["stream_seq"],
            5
        );
        daemon.stop().await;
        settings.unset("consumer.headers_only");
        let daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        daemon.stop().await;
        let written = whole_records(&rig.sink())
            .into_iter()
            .filter(|record| record.sequence() > 5);
        let omitted = written
            .filter(|record| record.json.to_string().contains("omitted"))
            .count();
        assert_eq!(omitted, 0);
    })
    .await;
}

/// A publisher can send the header `Nats-Msg-Size` itself. jetsink then asks the server whether the durable still delivers
/// bodies, once for all messages that have arrived, and keeps the header as data.
#[tokio::test]
async fn forged_size_headers_cost_no_speed_and_change_nothing() {
    on_both(async |kind| {
        let rig = RigPlan::redelivering()
            .durable("max_ack_pending", 5000)
            .on(kind)
            .start()
            .await;
        let mut raw = jetsink_harness::RawClient::connect(&rig.server).await;
        let count = 1000_u64;
        for _ in 0..count {
            raw.publish_with_block("src.a", b"NATS/1.0\r\nNats-Msg-Size: 5000\r\n\r\n", b"")
                .await;
            raw.publish("src.a", b"{}").await;
        }
        let mut settings = rig.settings();
        settings.set("delivery.batch_size", 200);
        let mut daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        daemon.ready().await;
        rig.sink_holds(&(1..=2 * count).collect::<Vec<_>>()).await;
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Size", "0");
        let late = rig.client.publish_with("src.a", headers, "").await;
        rig.drained().await;
        daemon.stop().await;
        let last = whole_records(&rig.sink())
            .into_iter()
            .find(|record| record.sequence() == late)
            .unwrap();
        assert!(last.json.get("payload_omitted").is_none(), "{}", last.json);
        assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    })
    .await;
}

/// jetsink finishes the messages in memory before it binds the changed durable. So the server delivers no message twice.
#[tokio::test]
async fn a_change_amid_the_flow_loses_and_repeats_nothing() {
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.clone().start().await;
    let mut settings = rig.settings();
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let mut expected = Vec::new();
    for round in 1..=4_u64 {
        expected.extend(rig.client.publish_many("src.a", small(500)).await);
        change(&rig, plan.clone().durable("max_ack_pending", 500 + round)).await;
    }
    rig.sink_holds(&expected).await;
    rig.drained().await;
    eventually("jetsink checks the durable again", async || {
        let log = daemon.log();
        ensure(
            log.matches("jetsink has bound the durable").count() >= 2,
            log,
        )
    })
    .await;
    daemon.ready().await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(info["delivered"]["consumer_seq"], json!(2000), "{info}");
    daemon.stop().await;
}

/// An operator changes the durable, and then deletes it while the daemon still writes the messages in memory.
#[tokio::test]
async fn a_durable_that_vanishes_while_its_change_is_followed_is_bound_when_it_is_back() {
    let plan = RigPlan::redelivering();
    let rig = plan.clone().start().await;
    let trace = Trace::injecting("fdatasync:delay_exit=5000000");
    let mut settings = rig.settings();
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(5)).await;
    eventually("the daemon has all five messages in memory", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["num_ack_pending"] == 5, info.to_string())
    })
    .await;
    change(&rig, plan.clone().durable("max_ack_pending", 500)).await;
    rig.client
        .api("CONSUMER.DELETE.SRC.w", &serde_json::Value::Null)
        .await;
    daemon.not_ready_because("consumer_gone").await;
    change(&rig, plan).await;
    rig.sink_holds(&[1, 2, 3, 4, 5]).await;
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
}

/// An operator adds a priority group to the durable. The server then refuses pulls that name no group.
#[tokio::test]
async fn pulls_that_are_refused_from_now_on_are_said() {
    let plan = RigPlan::redelivering();
    let rig = plan.clone().start().await;
    let mut settings = rig.settings();
    settings.set("delivery.watch_interval", "10m");
    // The daemon reads the durable when it starts, and then not again during the test.
    let mut expected = rig.client.publish_many("src.a", small(5)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&expected).await;
    daemon.ready().await;
    let groups = plan
        .clone()
        .durable("priority_groups", json!(["g"]))
        .durable("priority_policy", "pinned_client");
    change(&rig, groups.durable("priority_timeout", 5_000_000_000_u64)).await;
    // The daemon learns of the group from the response to a pull, or when it reads the durable again.
    eventually("readiness says why no messages arrive", async || {
        let seen = daemon.readiness().await?;
        let (refused, changed) = (
            seen.body.contains("Bad Request"),
            seen.body.contains("priority_group"),
        );
        ensure(!seen.ready && (refused || changed), format!("{seen:?}"))
    })
    .await;
    change(&rig, plan).await;
    expected.extend(rig.client.publish_many("src.a", small(5)).await);
    rig.sink_holds(&expected).await;
    daemon.ready().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_change_while_the_sink_is_down_adds_no_reason_that_is_none() {
    let plan = RigPlan::redelivering();
    let rig = plan.clone().start().await;
    let mut daemon = Daemon::start(rig.settings().set("delivery.watch_interval", "1s"), &[]);
    daemon.ready().await;
    let away = rig.sink().with_extension("away");
    std::fs::rename(rig.sink(), &away).unwrap();
    let expected = rig.client.publish_many("src.a", small(20)).await;
    daemon.not_ready_because("sink_down").await;
    change(&rig, plan.durable("ack_wait", 20_000_000_000_u64)).await;
    eventually("jetsink checks the durable again", async || {
        let log = daemon.log();
        ensure(
            log.matches("jetsink has bound the durable").count() == 2,
            log,
        )
    })
    .await;
    holds_until(
        daemon.reads_stream(3),
        "readiness does not name undeliverable_message",
        async || {
            let seen = daemon.readiness().await?;
            ensure(!seen.body.contains("undeliverable_message"), seen.body)
        },
    )
    .await;
    std::fs::rename(&away, rig.sink()).unwrap();
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    rig.sink_holds(&expected).await;
}

mod timing {
    use super::*;

    /// jetsink must send in-progress as often as the new ack wait needs. Else the server delivers messages again during a slow write.
    #[tokio::test]
    async fn a_shorter_ack_wait_is_followed_without_a_restart() {
        on_both(async |kind| {
            let plan = RigPlan::unlimited_deliveries().on(kind);
            let rig = plan
                .clone()
                .durable("ack_wait", 60_000_000_000_u64)
                .start()
                .await;
            // Every sync takes 3 s. The later ack wait is 1 s.
            let trace = Trace::injecting("fdatasync:delay_exit=3000000");
            let mut settings = rig.settings();
            settings.set("delivery.watch_interval", "1s");
            let mut daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
            daemon.ready().await;
            change(&rig, plan.durable("ack_wait", 1_000_000_000_u64)).await;
            eventually("jetsink checks the durable again", async || {
                let log = daemon.log();
                ensure(
                    log.matches("jetsink has bound the durable").count() == 2,
                    log,
                )
            })
            .await;
            let expected = rig.client.publish_many("src.a", small(5)).await;
            rig.sink_holds(&expected).await;
            rig.drained().await;
            daemon.ready().await;
            let info = rig.client.consumer_info("SRC", "w").await;
            assert_eq!(
                info["delivered"]["consumer_seq"], 5,
                "each was delivered once: {info}"
            );
            daemon.stop().await;
        })
        .await;
    }
}
