//! A stream can remove messages that are delivered and not settled: by its limits, with its durable, or when it is
//! restored from a copy. Then the daemon has the only copy, and must store it even without its connection and its
//! durable.

use std::fs;

use jetsink_harness::{
    Daemon, RawClient, Rig, RigPlan, Tmpfs, ensure, eventually, records, sequences, small,
};
use rustix::process::Signal;
use serde_json::Value;

/// Starts a daemon whose batches wait in memory for five seconds before the sink writes them.
async fn lingering(rig: &Rig) -> Daemon {
    let mut settings = rig.settings_with_usual_limits();
    settings.set("delivery.batch_size", 100).linger("5s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    daemon
}

async fn in_memory(rig: &Rig, count: u64) {
    eventually("the daemon has all messages in memory", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["num_ack_pending"] == count, info.to_string())
    })
    .await;
    assert!(records(&rig.sink()).is_empty(), "nothing is written yet");
}

#[tokio::test]
async fn a_deleted_durable_of_an_interest_stream_costs_no_message_in_memory() {
    let plan = RigPlan::unlimited_deliveries()
        .source("retention", "interest")
        .durable("ack_wait", 30_000_000_000_u64);
    let rig = plan.clone().start().await;
    let mut daemon = lingering(&rig).await;
    let published = rig.client.publish_many("src.a", small(20)).await;
    in_memory(&rig, 20).await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["messages"],
        0,
        "the stream removed them"
    );
    rig.client.create_consumer("SRC", &plan.durable).await;
    rig.sink_holds(&published).await;
    daemon.ready().await;
    daemon.stop().await;
}

/// A malformed message ends the connection, and the stream has replaced the messages that the daemon has in memory.
#[tokio::test]
async fn a_lost_connection_costs_no_value_that_was_replaced_meanwhile() {
    let plan = RigPlan::unlimited_deliveries().source("max_msgs_per_subject", 1);
    let rig = plan.start().await;
    let daemon = lingering(&rig).await;
    for number in 0..10 {
        rig.client
            .publish(&format!("src.{number}"), "{\"old\":1}")
            .await;
    }
    in_memory(&rig, 10).await;
    for number in 0..10 {
        rig.client
            .publish(&format!("src.{number}"), "{\"new\":1}")
            .await;
    }
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.poison", b"NATS/1.0\r\nX: \xff\r\n\r\n", b"{}")
        .await;
    rig.sink_holds(&(1..=20).collect::<Vec<_>>()).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [21]);
    daemon.stop().await;
}

/// The server loses its last messages, and gives their sequences to new messages.
#[tokio::test]
async fn a_stream_that_was_set_back_loses_no_message_in_memory() {
    let mut rig = RigPlan::unlimited_deliveries()
        .durable("ack_wait", 30_000_000_000_u64)
        .start()
        .await;
    rig.server.stop().await;
    let saved = rig.server.saved("");
    rig.server.restart().await;
    let mut daemon = lingering(&rig).await;
    rig.client.publish_many("src.lost", small(10)).await;
    in_memory(&rig, 10).await;
    rig.server.kill();
    rig.server.set_back("", &saved);
    rig.server.restart().await;
    rig.client.publish_many("src.new", small(10)).await;
    let stored = |subject: &str| {
        let mut found: Vec<_> = records(&rig.sink())
            .into_iter()
            .filter(|own| own.json["subject"] == subject)
            .collect();
        found.sort_unstable_by_key(|own| own.sequence());
        found
            .into_iter()
            .map(|own| own.sequence())
            .collect::<Vec<_>>()
    };
    eventually("both messages of each sequence are stored", async || {
        let (lost, new) = (stored("src.lost"), stored("src.new"));
        let all = (1..=10).collect::<Vec<u64>>();
        ensure(lost == all && new == all, format!("{lost:?} {new:?}"))
    })
    .await;
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
}

/// A stop on a full disk gives back the messages that the stream still has. jetsink writes the others if the disk has
/// room in time, and otherwise logs their sequences.
#[tokio::test]
async fn a_stop_on_a_full_disk_keeps_what_the_stream_has_removed_and_names_what_is_lost() {
    for is_mended in [true, false] {
        // In the first run a limit of the stream removes the message, in the second run the test deletes it.
        let most = if is_mended { 1 } else { -1 };
        let plan = RigPlan::unlimited_deliveries()
            .source("max_msgs_per_subject", most)
            .durable("ack_wait", 30_000_000_000_u64);
        let (rig, mount) = (plan.start().await, Tmpfs::mount("1m"));
        let directory = mount.path().join("sink");
        let mut settings = rig.settings_with_usual_limits();
        settings
            .set("sink.file.directory", directory.to_str().unwrap())
            .linger("10s")
            // The stop must not wait this long for its next probe.
            .set("delivery.retry.initial", "1m")
            .set("delivery.retry.max", "1m")
            .set(
                "delivery.shutdown_timeout",
                if is_mended { "25s" } else { "16s" },
            );
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.client.publish("src.replaced", "{\"old\":1}").await;
        rig.client.publish("src.kept", "{}").await;
        in_memory(&rig, 2).await;
        let ballast = mount.fill();
        if is_mended {
            rig.client.publish("src.replaced", "{\"new\":1}").await;
        } else {
            rig.client.delete_many("SRC", &[1]).await;
        }
        daemon.signal(Signal::TERM);
        eventually("the daemon gives back what the stream has", async || {
            let metrics = daemon.metrics().await?;
            let naks = metrics.sum("jetsink_naks_sent_total", &[]);
            ensure(naks >= 1.0, format!("{naks} naks"))
        })
        .await;
        if is_mended {
            fs::remove_file(ballast).unwrap();
            assert_eq!(daemon.exit_code().await, Some(0), "{}", daemon.log());
            assert_eq!(sequences(&directory), [1]);
        } else {
            assert_eq!(daemon.exit_code().await, Some(1));
            let log = daemon.log();
            let lost = log
                .lines()
                .find(|line| line.contains("messages are lost"))
                .expect("the loss is logged");
            assert!(
                lost.contains("count=1") && lost.contains("sequences=\"1\""),
                "{lost}"
            );
        }
    }
}
