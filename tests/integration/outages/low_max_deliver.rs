//! A durable with a low `max_deliver`: failures that the messages did not cause must cost none of them.

use jetsink_harness::{
    Client, Daemon, Rig, RigPlan, Settings, ensure, eventually, eventually_promptly, sequences,
    small,
};
use tokio_util::sync::CancellationToken;

/// Publishes until `stop` is cancelled.
async fn publish_on(client: &Client, stop: &CancellationToken) -> Vec<u64> {
    let mut published = Vec::new();
    while !stop.is_cancelled() {
        published.extend(client.publish_many("src.a", small(100)).await);
    }
    published
}

fn settings(rig: &Rig) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("delivery.batch_size", 100)
        .set("delivery.watch_interval", "1s");
    settings
}

async fn costs_nothing(rig: &Rig, published: &[u64], daemon: Daemon) {
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    assert_eq!(sequences(&rig.sink()), published, "each once");
}

#[tokio::test]
async fn one_kill_dead_letters_nothing() {
    let rig = RigPlan::redelivering()
        .durable("max_deliver", 3)
        .start()
        .await;
    let stop = CancellationToken::new();
    let (published, daemon) = tokio::join!(publish_on(&rig.client, &stop), async {
        let mut killed = Daemon::start(&settings(&rig), &[]);
        eventually_promptly("the daemon has 50 messages in memory", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            ensure(
                info["num_ack_pending"].as_u64() >= Some(50),
                info.to_string(),
            )
        })
        .await;
        killed.kill();
        stop.cancel();
        Daemon::start(&settings(&rig), &[])
    });
    costs_nothing(&rig, &published, daemon).await;
}

#[tokio::test]
async fn a_limit_of_pulls_that_is_set_meanwhile_dead_letters_nothing() {
    let plan = RigPlan::redelivering().durable("max_deliver", 3);
    let rig = plan.clone().start().await;
    let stop = CancellationToken::new();
    let mut daemon = Daemon::start(&settings(&rig), &[]);
    daemon.ready().await;
    let (published, ()) = tokio::join!(publish_on(&rig.client, &stop), async {
        for limit in [5, 0, 5, 0] {
            let before = daemon
                .log()
                .matches("jetsink has bound the durable")
                .count();
            rig.client
                .create_consumer("SRC", &plan.clone().durable("max_batch", limit).durable)
                .await;
            eventually("jetsink checks the durable again", async || {
                let now = daemon
                    .log()
                    .matches("jetsink has bound the durable")
                    .count();
                ensure(now > before, now.to_string())
            })
            .await;
        }
        stop.cancel();
    });
    costs_nothing(&rig, &published, daemon).await;
}
