//! A link to the server that carries less than the backlog needs.

use std::time::Duration;

use jetsink_harness::{
    Daemon, Proxy, Rig, RigPlan, ServerKind, ensure, eventually_promptly, holds_until, on_both,
    pace, sequences,
};

/// 1 Mbit/s.
const RATE: u32 = 125_000;

/// A rig with the defaults of server and durable.
fn plan() -> RigPlan {
    let mut plan = RigPlan::unlimited_deliveries()
        .durable("ack_wait", 30_000_000_000_u64)
        .durable("max_ack_pending", -1);
    plan.server.extra.clear();
    plan
}

/// A daemon with the default settings behind the proxy.
async fn daemon(rig: &Rig, proxy: &Proxy) -> Daemon {
    let mut settings = rig.settings();
    settings
        .unset("delivery")
        .unset("consumer.expires")
        .set("nats.servers", vec![proxy.url()]);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    daemon
}

async fn is_ready_until(daemon: &mut Daemon, event: impl Future<Output = ()>) {
    holds_until(event, "the daemon is ready", async || {
        let seen = daemon.readiness().await?;
        ensure(seen.ready, seen.body)
    })
    .await;
}

/// A proxy that stalls for half a second looks like a dead link, not a slow one.
mod timing {
    use super::*;

    #[tokio::test]
    async fn a_message_that_takes_longer_than_every_timeout_is_no_failure() {
        let rig = plan().start().await;
        let proxy = Proxy::start(rig.server.port()).await;
        proxy.limit_rate(RATE);
        let mut daemon = daemon(&rig, &proxy).await;
        rig.client.publish("src.a", vec![b'x'; 900_000]).await;
        is_ready_until(&mut daemon, rig.sink_holds(&[1])).await;
        assert_eq!(
            daemon
                .metrics()
                .await
                .unwrap()
                .sum("jetsink_missed_heartbeats_total", &[]),
            0.0
        );
        assert_eq!(proxy.connections(), 1);
    }

    #[tokio::test]
    async fn a_connection_that_is_lost_on_a_congested_link_is_blamed_on_the_link() {
        let rig = plan()
            .on(ServerKind::New)
            .durable("ack_wait", 5_000_000_000_u64)
            .start()
            .await;
        let proxy = Proxy::start(rig.server.port()).await;
        let daemon = daemon(&rig, &proxy).await;
        proxy.limit_rate(RATE);
        rig.client.publish("src.a", vec![b'x'; 1_000_000]).await;
        eventually_promptly("half of the message has passed", async || {
            ensure(proxy.carried() > 500_000, proxy.carried().to_string())
        })
        .await;
        // The server closes a slow consumer without a word, too.
        proxy.cut();
        daemon.logs("Slow Consumer Detected").await;
        rig.sink_holds(&[1]).await;
        assert!(!daemon.log().contains("malformed"), "{}", daemon.log());
    }

    #[tokio::test]
    async fn a_backlog_fills_a_link_of_one_megabit_with_messages_that_are_stored() {
        const SIZE: usize = 10_000;
        on_both(async |kind| {
            let rig = plan().on(kind).start().await;
            rig.client
                .publish_many("src.a", vec![vec![b'x'; SIZE]; 1500])
                .await;
            let proxy = Proxy::start(rig.server.port()).await;
            proxy.limit_rate(RATE);
            let mut daemon = daemon(&rig, &proxy).await;
            // Longer than the server's write deadline.
            is_ready_until(&mut daemon, pace(Duration::from_secs(12))).await;
            let info = rig.client.consumer_info("SRC", "w").await;
            assert_eq!(info["num_redelivered"], 0);
            let in_flight = info["num_ack_pending"].as_u64().unwrap();
            assert!(in_flight < 100, "{in_flight} messages wait for the link");
            daemon.stop().await;
            let (stored, carried) = (sequences(&rig.sink()).len() * SIZE, proxy.carried());
            eprintln!("{kind:?}: {stored} of {carried} carried bytes are stored messages");
            assert!(stored * 10 >= carried * 8, "{stored} of {carried}");
            assert!(
                carried >= 5 * usize::try_from(RATE).unwrap(),
                "the link was mostly idle: {carried}"
            );
            assert_eq!(proxy.connections(), 1);
        })
        .await;
    }
}
