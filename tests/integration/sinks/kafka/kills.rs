//! Two daemons, one of them with transactions, and the broker get SIGKILL in the middle of a
//! backlog. `JETSINK_KILLS` and `JETSINK_DESTINATION_KILLS` set how often.

use jetsink_harness::servers::{Isolation, Kafka};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, eventually_promptly, number_from_env};
use serde_json::json;

use super::{sorted, to_topic, with_sink};

/// Each is the name of a durable and of its topic.
const MODES: [&str; 2] = ["idempotent", "transactional"];
const BACKLOG: u64 = 300;

pub(super) async fn run(kafka: &mut Kafka) {
    let (kills, broker_kills) = (
        number_from_env("JETSINK_KILLS", 3_u64),
        number_from_env("JETSINK_DESTINATION_KILLS", 1_u64),
    );
    let (client, rig) = (kafka.plain, RigPlan::redelivering().start().await);
    let mut all_settings = Vec::new();
    for mode in MODES {
        client.create_topic(mode, 3, &[]).await;
        let durable = json!({ "durable_name": mode, "ack_policy": "explicit",
                              "ack_wait": 1_000_000_000_u64, "filter_subject": "src.wanted" });
        rig.client.create_consumer("SRC", &durable).await;
        let more = format!(
            "key = '{{stream_sequence}}'\ntransactional = {}",
            mode == MODES[1]
        );
        let mut settings = with_sink(
            rig.settings_with_usual_limits(),
            &to_topic(client, mode, &more),
        );
        settings.set("consumer.durable", mode);
        all_settings.push(settings);
    }
    let start = |settings: &Settings| Daemon::start(settings, &[]);
    let mut daemons: Vec<_> = all_settings.iter().map(start).collect();
    let (mut published, mut restarts, mut busy_kills) = (Vec::new(), 0, 0);
    for kill in 1..=kills {
        let has_broker_kill = restarts * kills < kill * broker_kills;
        for (index, mode) in MODES.into_iter().enumerate() {
            await_progress(&rig, mode, &mut published).await;
            if has_broker_kill && mode == MODES[1] {
                kafka.restart().await;
                restarts += 1;
                await_progress(&rig, mode, &mut published).await;
            }
            daemons[index].kill();
            let info = rig.client.consumer_info("SRC", mode).await;
            busy_kills += u64::from(info["num_ack_pending"] != 0);
            daemons[index] = start(&all_settings[index]);
        }
    }
    for (mode, mut daemon) in MODES.into_iter().zip(daemons) {
        daemon.ready().await;
        rig.settled("SRC", mode).await;
        daemon.stop().await;
        let mut stored = sorted(client.sequences(mode, Isolation::Settled));
        let records = stored.len();
        let with_aborted = client.sequences(mode, Isolation::Uncommitted).len();
        println!(
            "{mode}: {} messages, {records} records, {with_aborted} with the aborted ones",
            published.len()
        );
        if mode == MODES[0] {
            stored.dedup();
        }
        assert!(stored == published, "{mode}: {records} records");
    }
    println!("{kills} kills of each daemon, {busy_kills} of all with unacknowledged messages");
    println!("{restarts} kills of the broker");
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

/// Keeps a backlog, and returns when the daemon has settled all that was delivered before.
async fn await_progress(rig: &Rig, durable: &str, published: &mut Vec<u64>) {
    let info = async || rig.client.consumer_info("SRC", durable).await;
    let delivered = info().await["delivered"]["stream_seq"].as_u64();
    let mut top_up = async || {
        // The messages in between make the durable's sequences a scattered set.
        for _ in 0..3 {
            let payloads = vec![b"{}".to_vec(); usize::try_from(BACKLOG / 3).unwrap()];
            published.extend(rig.client.publish_many("src.wanted", payloads).await);
            rig.client.publish("src.other", "{}").await;
        }
    };
    eventually_promptly("the daemon makes progress", async || {
        let info = info().await;
        if info["ack_floor"]["stream_seq"].as_u64() > delivered {
            return Ok(());
        }
        if info["num_pending"] == 0 && info["num_ack_pending"] == 0 {
            top_up().await;
        }
        Err(info.to_string())
    })
    .await;
    // Otherwise the kill could find the daemon idle.
    if info().await["num_pending"].as_u64() < Some(BACKLOG / 3) {
        top_up().await;
    }
}
