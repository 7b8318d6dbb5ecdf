//! The dead-letter stream is gone or full for a long time, while bad and good messages keep arriving.
//!
//! `JETSINK_OUTAGE_SECONDS` sets how long. `tests/soak.sh` takes 600.

use std::time::Duration;

use jetsink_harness::{
    Client, Daemon, Rig, RigPlan, ensure, eventually, number_from_env, oversized, sequences, small,
    stays,
};
use serde_json::Value;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::outcome;

/// The length when it runs among the other tests.
const USUAL_SECONDS: u64 = 15;
/// 1,000 good messages and 50 rejected ones a second.
const EVERY: Duration = Duration::from_millis(100);
const GOOD: usize = 100;
const BAD: usize = 5;
/// `delivery.max_parked`. With 50 rejections a second the daemon reaches it within five seconds.
const MAX_PARKED: i64 = 200;

/// Publishes at these rates until `stop` is cancelled. Returns the sequences of the good messages, and of those to be rejected.
async fn publish_on(client: &Client, stop: &CancellationToken) -> (Vec<u64>, Vec<u64>) {
    let mut tick = interval(EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    while !stop.is_cancelled() {
        tick.tick().await;
        good.extend(client.publish_many("src.good", small(GOOD)).await);
        bad.extend(client.publish_many("src.bad", oversized(BAD)).await);
    }
    (good, bad)
}

/// What is wrong with the dead-letter stream.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Deleted,
    Full,
}

impl Outage {
    async fn begin(self, rig: &Rig, plan: &RigPlan) {
        match self {
            Self::Deleted => drop(rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await),
            Self::Full => {
                let mut full = plan.dead_letters.clone();
                full["max_bytes"] = Value::from(1024);
                rig.client.update_stream(&full).await;
            }
        }
    }

    async fn end(self, rig: &Rig, plan: &RigPlan) {
        match self {
            Self::Deleted => rig.client.create_stream(&plan.dead_letters).await,
            Self::Full => rig.client.update_stream(&plan.dead_letters).await,
        }
    }
}

async fn survives(outage: Outage) {
    let lasts = number_from_env("JETSINK_OUTAGE_SECONDS", USUAL_SECONDS);
    // The server gives up after four deliveries. The outage lasts for three ack waits.
    let plan = RigPlan::default().durable("ack_wait", 5_000_000_000_u64);
    let rig = plan.clone().start().await;
    let mut settings = rig.settings_for_small();
    settings
        .set("delivery.batch_size", 100)
        .set("delivery.max_parked", MAX_PARKED)
        .set("sink.file.rotate_bytes", "32 MiB");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    outage.begin(&rig, &plan).await;
    let (began, stop) = (Instant::now(), CancellationToken::new());
    let ((good, bad), ()) = tokio::join!(publish_on(&rig.client, &stop), async {
        daemon.not_ready_because("dead_letter_unavailable").await;
        let told = began.elapsed();
        daemon.not_ready_because("pulling stops").await;
        let (held, before) = (began.elapsed(), outcome::newest(&rig.sink()));
        println!(
            "{outage:?}: said so after {told:.1?}, held after {held:.1?} at sequence {before}"
        );
        assert!(
            before > 100,
            "the daemon wrote good messages until max_parked messages waited"
        );
        let rest = Duration::from_secs(lasts).saturating_sub(began.elapsed());
        stays(
            rest,
            "the daemon is not ready, and the server delivers nothing again",
            async || {
                let seen = daemon.readiness().await?;
                let info = rig.client.consumer_info("SRC", "w").await;
                ensure(
                    !seen.ready && info["num_redelivered"] == 0,
                    format!("{seen:?} {info}"),
                )
            },
        )
        .await;
        outage.end(&rig, &plan).await;
        let repaired = Instant::now();
        eventually("the daemon is ready again", async || {
            let seen = daemon.readiness().await?;
            ensure(seen.ready, seen.body)
        })
        .await;
        println!(
            "{outage:?}: ready {:.1?} after the repair",
            repaired.elapsed()
        );
        stop.cancel();
    });
    rig.drained().await;
    daemon.stop().await;
    println!(
        "{outage:?}: {} good ones, {} rejected ones",
        good.len(),
        bad.len()
    );
    assert_eq!(
        sequences(&rig.sink()),
        good,
        "the sink has every good message once"
    );
    assert_eq!(
        rig.dead_letters().await,
        bad,
        "each rejected message has one dead letter"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_stream_that_is_gone_for_long_costs_no_message() {
    survives(Outage::Deleted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_stream_that_is_full_for_long_costs_no_message() {
    survives(Outage::Full).await;
}
