//! A server that is killed forgets the last deliveries and acknowledgements.

use std::collections::BTreeSet;

use jetsink_harness::{Daemon, RigPlan, ensure, eventually, small};

use crate::dead_letters::max_deliver::{advisories_done, make_advisories, take};

#[tokio::test]
async fn the_old_server_serves_as_well() {
    let mut plan = RigPlan::redelivering();
    plan.server.kind = jetsink_harness::ServerKind::Old;
    let mut rig = plan.start().await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(200)).await;
    rig.client
        .publish_many("src.bad", jetsink_harness::oversized(2))
        .await;
    rig.drained().await;
    rig.server.kill();
    rig.server.restart().await;
    rig.client.publish_many("src.a", small(200)).await;
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    let found = jetsink_harness::sequences(&rig.sink());
    assert_eq!(found, (1..=200).chain(203..=402).collect::<Vec<_>>());
    assert_eq!(rig.dead_letters().await, [201, 202]);
}

/// Where a server keeps the position of the durable.
const DURABLE: &str = "jetstream/$G/streams/SRC/obs/w";

/// A killed server forgets the last deliveries and acknowledgements of a durable, while its work queue has already deleted the
/// messages. Only what the sink does not have is lost. Servers of 2.9 do not report such messages.
#[tokio::test]
async fn a_message_whose_ack_the_server_forgets_is_no_loss() {
    // The server reports the messages only where an older one is left, here one that the durable does not want.
    let plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("filter_subject", "src.a");
    let mut rig = plan.start().await;
    make_advisories(&rig).await;
    rig.client.publish("src.b", "{}").await;
    rig.client.publish_many("src.a", small(10)).await;
    for _ in 0..5 {
        take(&rig).await;
    }
    rig.server.stop().await;
    let saved = rig.server.saved(DURABLE);
    rig.server.restart().await;
    // No daemon has stored message 4.
    rig.client.delete_many("SRC", &[4]).await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    let stored = [2, 3, 5, 6, 7, 8, 9, 10, 11];
    rig.sink_holds(&stored).await;
    rig.drained().await;
    rig.server.kill();
    daemon.kill();
    rig.server.set_back(DURABLE, &saved);
    rig.server.restart().await;
    let daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    rig.drained().await;
    eventually("the loss is recorded", async || {
        let letters = rig.dead_letters().await;
        ensure(!letters.is_empty(), "no letter")
    })
    .await;
    advisories_done(&rig).await;
    let letters = rig
        .dead_letters()
        .await
        .into_iter()
        .collect::<BTreeSet<_>>();
    assert_eq!(letters, BTreeSet::from([4]), "{}", daemon.log());
    rig.sink_holds(&stored).await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_message_whose_delivery_the_server_forgets_was_not_removed_unread() {
    let mut rig = RigPlan::redelivering()
        .source("retention", "workqueue")
        .start()
        .await;
    rig.client.publish_many("src.a", small(2)).await;
    take(&rig).await;
    rig.server.stop().await;
    let saved = rig.server.saved(DURABLE);
    rig.server.restart().await;
    rig.client.publish_many("src.a", small(8)).await;
    // No daemon has stored message 8.
    rig.client.delete_many("SRC", &[8]).await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    rig.sink_holds(&[1, 2, 3, 4, 5, 6, 7, 9, 10]).await;
    rig.drained().await;
    rig.server.kill();
    daemon.kill();
    rig.server.set_back(DURABLE, &saved);
    rig.server.restart().await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    daemon.ready().await;
    let removed = daemon
        .metrics()
        .await
        .unwrap()
        .sum("jetsink_stream_removed_unread_messages_total", &[]);
    assert_eq!(removed, 1.0, "{}", daemon.log());
    daemon.stop().await;
}
