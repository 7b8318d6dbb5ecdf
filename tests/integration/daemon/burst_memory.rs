//! The memory that a burst has needed goes back to the system.

use std::fs;

use jetsink_harness::{Daemon, Rig, ensure, eventually};

/// The resident memory that is not backed by a file, in KiB.
fn private_memory(daemon: &Daemon) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", daemon.id())).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kibibytes = line.unwrap().trim().trim_end_matches(" kB");
    kibibytes.parse().unwrap()
}

#[tokio::test]
async fn a_pause_returns_the_memory_of_a_burst() {
    const MESSAGES: usize = 1500;
    const PAYLOAD_KIB: usize = 16;
    let rig = Rig::start().await;
    let mut settings = rig.settings_with_usual_limits();
    // The whole burst waits in one batch, until its last message closes that batch.
    settings
        .set("delivery.batch_size", i64::try_from(MESSAGES).unwrap())
        .set("delivery.batch_bytes", "64 MiB")
        .linger("2m");
    let mut durable = rig.client.consumer_info("SRC", "w").await["config"].take();
    durable["max_ack_pending"] = 100_000.into();
    rig.client.create_consumer("SRC", &durable).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let before = private_memory(&daemon);

    let payload = format!("\"{}\"", "x".repeat(PAYLOAD_KIB << 10)).into_bytes();
    let burst = vec![payload.clone(); MESSAGES - 1];
    rig.client.publish_many("src.a", burst).await;
    let needed = (MESSAGES * PAYLOAD_KIB) as u64;
    eventually("the burst is in memory", async || {
        let now = private_memory(&daemon);
        ensure(
            now > before + needed * 3 / 4,
            format!("{before} KiB, then {now}"),
        )
    })
    .await;
    rig.client.publish("src.a", payload).await;
    rig.drained().await;
    eventually("the memory is returned", async || {
        let now = private_memory(&daemon);
        ensure(
            now < before + needed / 2,
            format!("{before} KiB, then {now}"),
        )
    })
    .await;
    daemon.stop().await;
}
