//! Kills and stops: no message is lost or doubled, and no plug-in outlives its daemon.

use jetsink_harness::{Daemon, Rig, RigPlan, ensure, eventually_promptly, number_from_env, small};

use super::{Plugin, all_end, settings};

const MESSAGES_PER_KILL: usize = 200;

/// Publishes more messages, and waits until the daemon is among them. Returns the last sequence.
async fn begin_round(rig: &Rig, daemon: &Daemon) -> u64 {
    let bodies = small(MESSAGES_PER_KILL);
    let sequences = rig.client.publish_many("src.a", bodies).await;
    eventually_promptly("the daemon is within this round", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
        let is_within = delivered > sequences[MESSAGES_PER_KILL / 3];
        ensure(is_within, daemon.log())
    })
    .await;
    *sequences.last().unwrap()
}

/// `JETSINK_KILLS` and `JETSINK_DESTINATION_KILLS` set how often each is killed.
#[tokio::test]
async fn kills_of_daemon_and_plug_in_lose_and_double_nothing() {
    let (rig, plugin) = (RigPlan::redelivering().start().await, Plugin::new());
    let settings = settings(&rig, plugin.unreliable(None));
    for _ in 0..number_from_env("JETSINK_KILLS", 3_usize) {
        let mut daemon = Daemon::start(&settings, &[]);
        begin_round(&rig, &daemon).await;
        daemon.kill();
    }
    let daemon = Daemon::start(&settings, &[]);
    for _ in 0..number_from_env("JETSINK_DESTINATION_KILLS", 2_usize) {
        begin_round(&rig, &daemon).await;
        plugin.kill().await;
    }
    let last = begin_round(&rig, &daemon).await;
    rig.drained().await;
    daemon.stop().await;
    plugin.assert_holds(1..=last);
    assert_eq!(rig.dead_letters().await, [0; 0]);
    println!("{last} messages, each stored once");
}

#[tokio::test]
async fn a_hanging_plug_in_ends_with_a_daemon_that_is_killed() {
    let (rig, plugin) = (RigPlan::redelivering().start().await, Plugin::new());
    plugin.set("once", "hang");
    rig.client.publish("src.a", "{}").await;
    let mut daemon = Daemon::start(&settings(&rig, plugin.unreliable(None)), &[]);
    let pids = plugin.hanging().await;
    daemon.kill();
    all_end(&pids).await;
}

#[tokio::test]
async fn a_plug_in_cannot_block_a_stop() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    rig.client.publish("src.a", "{}").await;
    let daemon = Daemon::start(&settings(&rig, plugin.unreliable(Some("stay"))), &[]);
    rig.drained().await;
    daemon.stop().await;
    all_end(&[plugin.pids("pid"), plugin.hanging().await].concat()).await;
    plugin.assert_holds([1]);

    // Its greeting never arrives, and `start_timeout` is longer than a stop may take.
    let silent = Plugin::new();
    let daemon = Daemon::start(&settings(&rig, silent.unreliable(Some("no flush"))), &[]);
    eventually_promptly("the plug-in runs", async || {
        silent.pids("pid").pop().ok_or_else(|| daemon.log())
    })
    .await;
    daemon.stop().await;
    all_end(&silent.pids("pid")).await;
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn a_stop_closes_the_input_of_the_plug_in_before_it_kills() {
        let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
        rig.client.publish("src.a", "{}").await;
        let daemon = Daemon::start(&settings(&rig, plugin.unreliable(Some("note eof"))), &[]);
        rig.drained().await;
        daemon.stop().await;
        assert_eq!(plugin.pids("eof").len(), 1);
    }
}
