//! The daemon is killed in the middle of its work.

use jetsink_harness::{Daemon, RigPlan, ensure, eventually_promptly, small};

use crate::destination::Destination;

#[tokio::test]
async fn files_have_each_message_once() {
    let (published, stored) = after_five_kills(Destination::Files).await;
    assert_eq!(stored, published);
}

#[tokio::test]
async fn sqlite_has_each_message_once() {
    let (published, stored) = after_five_kills(Destination::Sqlite).await;
    assert_eq!(stored, published);
}

#[tokio::test]
async fn an_endpoint_gets_each_message_at_least_once() {
    let (published, mut stored) = after_five_kills(Destination::http()).await;
    stored.dedup();
    assert_eq!(stored, published);
}

/// Returns the sequences of the published messages, and of the stored ones.
async fn after_five_kills(destination: Destination) -> (Vec<u64>, Vec<u64>) {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    destination.choose(&rig, &mut settings);
    let mut published = Vec::new();
    for kill in 1..=5 {
        let enough = published.len() + 1 + kill * 37 % 190;
        published.extend(rig.client.publish_many("src.a", small(200)).await);
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some messages of this round are stored", async || {
            let stored = destination.sequences(&rig).len();
            ensure(stored >= enough, format!("{stored} of {enough}"))
        })
        .await;
        daemon.kill();
    }
    let mut daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    (published, destination.sequences(&rig))
}
