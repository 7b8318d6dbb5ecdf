//! One acknowledgement for many messages (`consumer.ack_policy = "all"`) with a real server. `daemon/crash_points.rs` crashes the daemon at each crash point.

use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_harness::{
    Daemon, RawClient, Rig, RigPlan, ServerKind, Settings, Trace, ensure, eventually,
    eventually_promptly, number_from_env, oversized, records, sequences, small, whole_records,
};
use rustix::process::Signal;
use serde_json::{Value, json};

async fn rig() -> (Rig, Settings) {
    let rig = RigPlan::redelivering()
        .durable("ack_policy", "all")
        .start()
        .await;
    let mut settings = rig.settings_for_small();
    settings.set("consumer.ack_policy", "all");
    (rig, settings)
}

async fn ack_floor(rig: &Rig) -> u64 {
    rig.client.consumer_info("SRC", "w").await["ack_floor"]["stream_seq"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn one_acknowledgement_settles_many_messages() {
    let (rig, settings) = rig().await;
    let mut settlements = rig
        .client
        .core()
        .subscribe("$JS.ACK.SRC.w.>")
        .await
        .unwrap();
    rig.client
        .publish_many("src.a", [small(300), oversized(1), small(300)].concat())
        .await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;
    let expected: Vec<_> = (1..=601).filter(|sequence| *sequence != 301).collect();
    assert_eq!(sequences(&rig.sink()), expected);
    assert_eq!(rig.dead_letters().await, [301]);
    let mut acknowledgements = 0;
    while let Some(Some(settlement)) = settlements.next().now_or_never() {
        acknowledgements += usize::from(&*settlement.payload == b"+ACK");
    }
    assert!(
        (1..=100).contains(&acknowledgements),
        "{acknowledgements} for 601 messages"
    );
}

/// The messages behind the rejected one are stored, and an orderly stop does not wait for its dead letter.
#[tokio::test]
async fn a_dead_letter_that_waits_holds_the_acknowledgements_and_not_the_flow() {
    let (rig, settings) = rig().await;
    rig.client
        .api(
            "STREAM.UPDATE.DLQ",
            &json!({ "name": "DLQ", "subjects": ["dlq.>"], "max_msgs": 1, "discard": "new" }),
        )
        .await;
    rig.client.publish("dlq.other", "the only one").await;
    rig.client
        .publish_many("src.a", [small(5), oversized(1), small(100)].concat())
        .await;
    let good: Vec<_> = (1..=106).filter(|sequence| *sequence != 6).collect();
    let daemon = Daemon::start(&settings, &[]);
    rig.sink_holds(&good).await;
    eventually(
        "everything before the rejected message is acknowledged",
        async || {
            let floor = ack_floor(&rig).await;
            ensure(floor == 5, floor.to_string())
        },
    )
    .await;
    daemon.stop().await;

    let daemon = Daemon::start(&settings, &[]);
    rig.client
        .api(
            "STREAM.UPDATE.DLQ",
            &json!({ "name": "DLQ", "subjects": ["dlq.>"], "max_msgs": -1, "discard": "new" }),
        )
        .await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), good);
    assert_eq!(rig.client.messages("DLQ").await.len(), 2);
}

/// After a reset jetsink acknowledges a stored message when the server has delivered it again. Here the durable is paused, so the
/// server has not done that when the stop begins.
#[tokio::test]
async fn a_stop_does_not_wait_for_a_message_that_it_no_longer_pulls() {
    let (mut rig, settings) = rig().await;
    let slow_disk = Trace::injecting("fdatasync:delay_exit=1000000");
    let mut daemon = Daemon::start_under(slow_disk.launcher(), &settings, &[]);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(1)).await;
    rig.sink_holds(&[1]).await;
    rig.client
        .api(
            "CONSUMER.PAUSE.SRC.w",
            &json!({ "pause_until": "2100-01-01T00:00:00Z" }),
        )
        .await;
    rig.server.kill();
    rig.server.restart().await;
    eventually(
        "the daemon has reset the durable and pulls again",
        async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            ensure(
                info["num_ack_pending"] == 0 && info["num_waiting"] != 0,
                info.to_string(),
            )
        },
    )
    .await;
    daemon.stop().await;

    rig.client.api("CONSUMER.PAUSE.SRC.w", &json!({})).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), [1]);
}

#[tokio::test]
async fn a_server_that_is_killed_costs_nothing() {
    let (mut rig, settings) = rig().await;
    let mut daemon = Daemon::start(&settings, &[]);
    for round in 1..=4 {
        rig.client.publish_many("src.a", small(200)).await;
        rig.server.kill();
        rig.server.restart().await;
        daemon.ready().await;
        assert!(ack_floor(&rig).await <= round * 200);
    }
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), (1..=800).collect::<Vec<_>>());
}

/// Each daemon gets SIGKILL at another point of a backlog. `JETSINK_KILLS` sets how many kills must leave unacknowledged messages.
#[tokio::test]
async fn a_daemon_that_is_killed_loses_nothing_and_stores_nothing_twice() {
    const BACKLOG: u64 = 1000;
    let wanted: u64 = number_from_env("JETSINK_KILLS", 5);
    let (rig, mut settings) = rig().await;
    settings.set("sink.file.rotate_bytes", "64 KiB");
    let (mut published, mut kills, mut busy_kills) = (0, 0, 0);
    while busy_kills < wanted {
        assert!(
            kills < wanted * 10,
            "only {busy_kills} of {kills} kills left unacknowledged messages"
        );
        let floor = ack_floor(&rig).await;
        rig.client
            .publish_many(
                "src.a",
                small((floor + BACKLOG - published).try_into().unwrap()),
            )
            .await;
        published = floor + BACKLOG;
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly(
            "the daemon acknowledges a part of the backlog",
            async || {
                ensure(
                    ack_floor(&rig).await > floor + kills * 37 % 200,
                    daemon.log(),
                )
            },
        )
        .await;
        daemon.kill();
        kills += 1;
        busy_kills += u64::from(rig.client.consumer_info("SRC", "w").await["num_ack_pending"] != 0);
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(whole_records(&rig.sink()).len() as u64, published);
    assert_eq!(sequences(&rig.sink()), (1..=published).collect::<Vec<_>>());
}

#[tokio::test]
async fn malformed_messages_are_named_and_deleting_them_loses_no_other() {
    let (rig, settings) = rig().await;
    let mut raw = RawClient::connect(&rig.server).await;
    rig.client.publish_many("src.a", small(20)).await;
    raw.publish_with_block("src.a", b"NATS/1.0\r\nno colon\r\n\r\n", b"{}")
        .await;
    rig.client.publish_many("src.a", small(20)).await;
    raw.publish_bytes(b"src.\xff", None, b"{}").await;
    rig.client.publish_many("src.a", small(20)).await;
    let mut daemon = Daemon::start(&settings, &[]);
    for (sequence, left) in [(21, "[21, 42]"), (42, "[42]")] {
        let named = format!("malformed messages at the sequences {left}");
        daemon.not_ready_because(&named).await;
        let info = rig.client.consumer_info("SRC", "w").await;
        assert!(
            info["num_ack_pending"] == 0 && info["num_waiting"] == 0,
            "jetsink pulls nothing: {info}"
        );
        rig.client.api("CONSUMER.RESET.SRC.w", &Value::Null).await;
        rig.client
            .api("STREAM.MSG.DELETE.SRC", &json!({ "seq": sequence }))
            .await;
    }
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    let good: Vec<_> = (1..=62)
        .filter(|sequence| ![21, 42].contains(sequence))
        .collect();
    assert_eq!(sequences(&rig.sink()), good);
}

#[tokio::test]
async fn a_second_daemon_waits_until_the_first_one_has_ended() {
    let (rig, settings) = rig().await;
    let mut first = Daemon::start(&settings, &[]);
    first.ready().await;
    rig.has_open_pull().await;
    let mut other = settings.clone();
    other.set(
        "sink.file.directory",
        rig.folder().join("other").to_str().unwrap(),
    );
    let mut second = Daemon::start(&other, &[]);
    second.not_ready_because("consumer_unbound").await;
    rig.client.publish_many("src.a", small(50)).await;
    rig.sink_holds(&(1..=50).collect::<Vec<_>>()).await;
    first.stop().await;
    second.ready().await;
    second.stop().await;
}

#[tokio::test]
async fn servers_and_streams_that_cannot_do_it_are_refused() {
    for (plan, why) in [
        (
            RigPlan::unlimited_deliveries()
                .on(ServerKind::Old)
                .durable("ack_policy", "all"),
            "needs 2.14",
        ),
        (
            RigPlan::unlimited_deliveries().source("retention", "workqueue"),
            "ack_policy",
        ),
        (
            RigPlan::unlimited_deliveries()
                .durable("ack_policy", "all")
                .source("max_msgs_per_subject", 1),
            "removes single messages",
        ),
    ] {
        let rig = plan.start().await;
        let mut settings = rig.settings();
        settings.set("consumer.ack_policy", "all");
        let said = Daemon::start(&settings, &[]).refuses().await;
        assert!(said.contains(why), "{said}");
    }
}

#[tokio::test]
async fn a_running_daemon_pulls_nothing_while_its_stream_removes_single_messages() {
    let (rig, mut settings) = rig().await;
    settings.set("delivery.watch_interval", "1s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.client
        .update_stream(
            &RigPlan::default()
                .source("max_msgs_per_subject", 100)
                .source,
        )
        .await;
    daemon.not_ready_because("removes single messages").await;
    rig.client.publish_many("src.a", small(5)).await;
    // The server counts a consumer's pending messages after it has confirmed them.
    eventually("the messages wait without a pull", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(
            info["num_pending"] == 5 && info["num_waiting"] == 0,
            info.to_string(),
        )
    })
    .await;
    rig.client.update_stream(&RigPlan::default().source).await;
    rig.sink_holds(&[1, 2, 3, 4, 5]).await;
    daemon.stop().await;
}

/// While the daemon sleeps, an operator resets the durable, and a stranger takes just as many messages as the daemon had got before. So the
/// next consumer sequence is the one that the daemon expects.
#[tokio::test]
async fn messages_that_a_stranger_has_taken_are_not_acknowledged() {
    let (rig, settings) = rig().await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(5)).await;
    rig.drained().await;
    daemon.signal(Signal::STOP);
    rig.client.has_no_open_pull("SRC", "w").await;
    rig.client.publish_many("src.a", small(5)).await;
    rig.client.api("CONSUMER.RESET.SRC.w", &Value::Null).await;
    let core = rig.client.core();
    let mut taken = core.subscribe("stranger").await.unwrap();
    core.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.SRC.w", "stranger", "5".into())
        .await
        .unwrap();
    for _ in 0..5 {
        taken.next().await.unwrap();
    }
    daemon.signal(Signal::CONT);
    rig.client.publish_many("src.a", small(1)).await;
    rig.sink_holds(&(1..=11).collect::<Vec<_>>()).await;
    rig.drained().await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_slow_transform_with_large_output_keeps_the_order_under_cumulative_acks() {
    let plan = RigPlan::unlimited_deliveries().durable("ack_policy", "all");
    let rig = plan.start().await;
    let bodies = (1..=900).map(|number| format!(r#"{{"n":{number},"a":[1,2,3,4]}}"#).into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
    let mut settings = rig.settings();
    settings
        .merge(&Settings::parse(&format!(
            "[[transform.rules]]\nkeep = 'payload.n % 3 != 0'\npayload = 'payload.a.map(x, \"{}\")'",
            "x".repeat(1000)
        )))
        .set("consumer.ack_policy", "all")
        .set("delivery.batch_size", 300)
        .set("delivery.batch_bytes", "128 KiB");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let stored = records(&rig.sink());
    let stored = stored.iter().map(|record| record.sequence());
    assert!(stored.eq((1..=900).filter(|sequence| sequence % 3 != 0)));
}

mod timing {
    use super::*;

    /// The server answers each pull at once while there is a backlog. So no pull of a busy client waits.
    #[tokio::test]
    async fn a_daemon_waits_for_another_client_that_is_busy() {
        let (rig, settings) = rig().await;
        rig.client.publish_many("src.a", small(500)).await;
        let core = rig.client.core();
        let _deliveries = core.subscribe("other").await.unwrap();
        let pull = async || {
            let request = r#"{"no_wait":true}"#.into();
            core.publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.SRC.w", "other", request)
                .await
                .unwrap();
        };
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("the daemon decides whether it can pull", async || {
            pull().await;
            let log = daemon.log();
            ensure(
                log.contains("another client pulls") || log.contains("has bound"),
                log,
            )
        })
        .await;
        assert!(
            !daemon.log().contains("has bound the durable"),
            "{}",
            daemon.log()
        );
        daemon.ready().await;
        rig.drained().await;
        daemon.stop().await;
        assert_eq!(sequences(&rig.sink()), (1..=500).collect::<Vec<_>>());
    }
}
