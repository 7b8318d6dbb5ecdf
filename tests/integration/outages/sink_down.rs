//! The disk is full for a while. The daemon must hold: it keeps its messages, and blames none of them.

use std::fs;
use std::time::Duration;

use jetsink_harness::{
    Daemon, Rig, RigPlan, Tmpfs, Trace, ensure, eventually_promptly, holds_until, sequences, small,
    stays, whole_records,
};
use tokio::time::Instant;

/// The ack wait of [`RigPlan::redelivering`].
const ACK_WAIT: Duration = Duration::from_secs(2);

fn daemon_on(rig: &Rig, mount: &Tmpfs) -> Daemon {
    let mut settings = rig.settings();
    settings.set("delivery.watch_interval", "1s").set(
        "sink.file.directory",
        mount.path().join("sink").to_str().unwrap(),
    );
    Daemon::start(&settings, &[])
}

fn stored(mount: &Tmpfs) -> Vec<u64> {
    let mut found = whole_records(&mount.path().join("sink"))
        .iter()
        .map(|record| record.sequence())
        .collect::<Vec<_>>();
    found.sort_unstable();
    found
}

#[tokio::test]
async fn a_short_blip_burns_no_deliveries_and_makes_no_dead_letters() {
    let (rig, mount) = (Rig::start().await, Tmpfs::mount("1m"));
    let mut daemon = daemon_on(&rig, &mount);
    daemon.ready().await;
    rig.has_open_pull().await;
    let ballast = mount.fill();
    let expected = rig.client.publish_many("src.a", small(20)).await;
    daemon.not_ready_because("sink_down").await;
    holds_until(
        daemon.reads_stream(3),
        "nothing is acknowledged or given up",
        async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let acked = info["ack_floor"]["stream_seq"].as_u64().unwrap();
            ensure(
                acked == 0 && rig.dead_letters().await.is_empty(),
                info.to_string(),
            )
        },
    )
    .await;
    fs::remove_file(ballast).unwrap();
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_attempts_counted_total", &[]), 0.0);
    assert!(metrics.sum("jetsink_holds_total", &[]) >= 1.0);
    daemon.stop().await;
    assert_eq!(stored(&mount), expected);
}

#[tokio::test]
async fn a_subject_whose_folder_is_full_waits_alone() {
    let rig = Rig::start().await;
    let folder = Tmpfs::mount_as(&rig.sink(), "src.bad", "64k");
    let ballast = folder.fill();
    let bad = rig.client.publish_many("src.bad", small(3)).await;
    let mut settings = rig.settings();
    settings.set("sink.file.partition", "subject");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon
        .not_ready_because("sink_place_down: messages that wait for src.bad: 3")
        .await;
    let good = rig.client.publish_many("src.good", small(50)).await;
    rig.sink_holds(&good).await;
    assert!(!daemon.readiness().await.unwrap().body.contains("sink_down"));
    fs::remove_file(ballast).unwrap();
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(sequences(&rig.sink()), [bad, good].concat());
    daemon.stop().await;
}

#[tokio::test]
async fn a_full_disk_acknowledges_nothing_and_tears_nothing() {
    let (rig, mount) = (Rig::start().await, Tmpfs::mount("64k"));
    let bodies =
        (0..200).map(|number| format!("{{\"n\":{number},\"pad\":\"{}\"}}", "x".repeat(1000)));
    let expected = rig
        .client
        .publish_many("src.a", bodies.map(String::into_bytes).collect())
        .await;
    let mut daemon = daemon_on(&rig, &mount);
    daemon.not_ready_because("sink_down").await;
    holds_until(
        daemon.reads_stream(5),
        "not ready, and every acked message is written",
        async || {
            let seen = daemon.readiness().await?;
            let info = rig.client.consumer_info("SRC", "w").await;
            let acked = info["ack_floor"]["stream_seq"].as_u64().unwrap();
            // A retried write can be in the middle of a line. The last assertion checks for torn lines.
            let written = sequences(&mount.path().join("sink"));
            let proven = (1..=acked).all(|sequence| written.contains(&sequence));
            ensure(
                !seen.ready && proven && acked < 200,
                format!("{seen:?} {info} {written:?}"),
            )
        },
    )
    .await;
    mount.resize("8m");
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
    assert_eq!(stored(&mount), expected);
}

#[tokio::test]
async fn a_daemon_killed_on_a_full_disk_leaves_a_directory_that_can_be_used() {
    let (rig, mount) = (RigPlan::redelivering().start().await, Tmpfs::mount("64k"));
    let bodies =
        (0..200).map(|number| format!("{{\"n\":{number},\"pad\":\"{}\"}}", "x".repeat(1000)));
    let expected = rig
        .client
        .publish_many("src.a", bodies.map(String::into_bytes).collect())
        .await;
    let mut daemon = daemon_on(&rig, &mount);
    daemon.not_ready_because("sink_down").await;
    daemon.kill();
    mount.resize("8m");
    let mut daemon = daemon_on(&rig, &mount);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(stored(&mount), expected);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn an_outage_longer_than_every_delivery_dead_letters_nothing_of_two_thousand_in_hand() {
        let rig = RigPlan::redelivering()
            .durable("max_deliver", 4)
            .durable("max_ack_pending", 3000)
            .start()
            .await;
        let mount = Tmpfs::mount("4m");
        let mut settings = rig.settings();
        settings
            .set(
                "sink.file.directory",
                mount.path().join("sink").to_str().unwrap(),
            )
            .set("delivery.batch_size", 500);
        let expected = rig.client.publish_many("src.a", small(2500)).await;
        // Each write takes a second, so the daemon has time to pull as many messages as it may have in memory.
        let trace = Trace::injecting("pwrite64:delay_enter=1000000:when=1..9");
        let mut daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
        daemon.ready().await;
        eventually_promptly(
            "the daemon has more than 1,500 messages in memory",
            async || {
                let info = rig.client.consumer_info("SRC", "w").await;
                ensure(
                    info["num_ack_pending"].as_u64() > Some(1500),
                    info.to_string(),
                )
            },
        )
        .await;
        let ballast = mount.fill();
        daemon.not_ready_because("sink_down").await;
        let mut most = 0;
        // Unless the daemon keeps them, the server gives up on messages after max_deliver (4) ack waits.
        stays(
            6 * ACK_WAIT,
            "the daemon is not ready, and not every message is acknowledged",
            async || {
                let info = rig.client.consumer_info("SRC", "w").await;
                most = most.max(info["num_ack_pending"].as_u64().unwrap());
                let acked = info["ack_floor"]["stream_seq"].as_u64().unwrap();
                let fits = acked < 2500 && !daemon.readiness().await?.ready;
                ensure(fits, info.to_string())
            },
        )
        .await;
        assert!(
            most > 1500,
            "the daemon had too few messages in memory: {most}"
        );
        fs::remove_file(ballast).unwrap();
        rig.drained().await;
        daemon.ready().await;
        daemon.stop().await;
        assert_eq!(stored(&mount), expected);
        assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    }

    #[tokio::test]
    async fn a_daemon_that_holds_leaves_what_it_has_to_a_healthy_one() {
        let (rig, mount) = (RigPlan::redelivering().start().await, Tmpfs::mount("1m"));
        let mut holding = daemon_on(&rig, &mount);
        holding.ready().await;
        rig.has_open_pull().await;
        let ballast = mount.fill();
        let mut expected = rig.client.publish_many("src.a", small(20)).await;
        holding.not_ready_because("sink_down").await;
        let mut healthy = rig.daemon();
        healthy.ready().await;
        let began = Instant::now();
        rig.sink_holds(&expected).await;
        let given_up_after = began.elapsed();
        for _ in 0..10 {
            let more = rig.client.publish_many("src.a", small(10)).await;
            let published = Instant::now();
            expected.extend(more);
            rig.sink_holds(&expected).await;
            assert!(
                published.elapsed() < ACK_WAIT,
                "new messages were delayed by {:?}",
                published.elapsed()
            );
        }
        println!("the healthy daemon had the messages of the holding one after {given_up_after:?}");
        assert!(
            !holding.readiness().await.unwrap().ready,
            "its disk is still full"
        );
        fs::remove_file(ballast).unwrap();
        holding.ready().await;
        rig.drained().await;
        assert_eq!(rig.dead_letters().await, [0_u64; 0]);
        assert_eq!(
            stored(&mount),
            [0_u64; 0],
            "the full disk holds none of them"
        );
        holding.stop().await;
        healthy.stop().await;
    }
}
