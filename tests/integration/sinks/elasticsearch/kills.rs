//! Kills of the daemon and of the server.

use jetsink_harness::audit::{audit, counts};
use jetsink_harness::servers::SearchServer;
use jetsink_harness::{Daemon, RigPlan, ensure, eventually_promptly, number_from_env, small};
use serde_json::json;

use super::api::Api;
use super::daemon_settings;

const MESSAGES_PER_KILL: u64 = 100;

/// `JETSINK_KILLS` sets how often the daemon is killed, and `JETSINK_DESTINATION_KILLS` in how many
/// of these rounds the server is killed first.
pub(super) async fn store_each_message_once(server: &mut SearchServer, api: &Api) {
    let kills = number_from_env("JETSINK_KILLS", 3_u64);
    let server_kills = number_from_env("JETSINK_DESTINATION_KILLS", 1_u64).min(kills);
    let rig = RigPlan::redelivering().start().await;
    let settings = daemon_settings(&rig, &api.url, "index = 'killed'");
    for round in 0..kills {
        let bodies = small(MESSAGES_PER_KILL.try_into().unwrap());
        rig.client.publish_many("src.a", bodies).await;
        let wanted = round * MESSAGES_PER_KILL + 1 + round * 37 % (MESSAGES_PER_KILL / 2);
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some messages of this round are stored", async || {
            // Unlike a count, this needs no refresh, which would delay the kill.
            let info = rig.client.consumer_info("SRC", "w").await;
            let floor = info["ack_floor"]["stream_seq"].as_u64().unwrap();
            ensure(
                floor >= wanted,
                format!("{floor} of {wanted}\n{}", daemon.log()),
            )
        })
        .await;
        if (round + 1) * server_kills / kills > round * server_kills / kills {
            server.restart().await;
        }
        daemon.kill();
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let messages = kills * MESSAGES_PER_KILL;
    assert_eq!(api.count("killed", "*").await, messages);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    let report = audit(&settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": messages }));
    println!("{kills} kills of the daemon, {server_kills} of the server: {messages} stored once");
}
