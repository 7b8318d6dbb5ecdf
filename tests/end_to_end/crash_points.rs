//! The daemon crashes at every crash point in turn. Afterwards every message is stored exactly once.

use jetsink_harness::crashes::{crash_at, rig_with_small_segments, survive_crashes};
use jetsink_harness::{
    Daemon, Rig, RigPlan, Settings, ensure, eventually_promptly, number_from_env, oversized,
    sequences,
};

#[tokio::test]
async fn crashes_at_every_boundary_lose_nothing_and_store_nothing_twice() {
    let (rig, settings) = rig_with_small_segments().await;
    survive_crashes(&rig, &settings).await;
}

/// The daemon dies after a dead letter is confirmed and before the original is settled, 25 times (or as often as
/// `JETSINK_DEAD_LETTER_CRASHES` says). Every fifth time the test sends SIGKILL as soon as the letter is stored.
#[tokio::test]
async fn crashes_between_dead_letters_and_their_settlement_make_no_second_ones() {
    let crashes = number_from_env("JETSINK_DEAD_LETTER_CRASHES", 25_usize);
    // The ack wait is short: the server delivers the messages of a dead daemon again only after the ack wait.
    let plan = RigPlan::unlimited_deliveries().durable("ack_wait", 500_000_000_u64);
    let rig = plan
        .dead_letters("duplicate_window", 3_600_000_000_000_u64)
        .start()
        .await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("size_policy.max_payload_bytes", "1 KiB");
    let mut rejected = Vec::new();
    for crash in 0..crashes {
        rejected.extend(rig.client.publish_many("src.bad", oversized(1)).await);
        if crash % 5 < 4 {
            crash_at(&settings, "dead_letter.before_settle").await;
        } else {
            kill_at_the_letter_of(*rejected.last().unwrap(), &rig, &settings).await;
        }
    }
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(
        rig.dead_letters().await,
        rejected,
        "exactly one dead letter each"
    );
    assert_eq!(sequences(&rig.sink()), [0_u64; 0]);
}

async fn kill_at_the_letter_of(sequence: u64, rig: &Rig, settings: &Settings) {
    let before = rig.client.stream_info("DLQ").await["state"]["last_seq"].as_u64();
    let mut daemon = Daemon::start(settings, &[]);
    eventually_promptly(&format!("a dead letter of {sequence}"), async || {
        let last = rig.client.stream_info("DLQ").await["state"]["last_seq"].as_u64();
        ensure(last > before, daemon.log())
    })
    .await;
    daemon.kill();
}
