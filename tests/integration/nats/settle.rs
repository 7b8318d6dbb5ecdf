//! Settlements: what the server confirms, which ones belong to an earlier durable, and that closing a connection
//! loses none.

use std::time::Duration;

use async_nats::HeaderMap;
use futures_util::poll;
use jetsink_delivery::{
    Acker as _, Confirm, ConsumerWatch as _, Received, Settled, Settlement, SourceError,
};
use jetsink_harness::{DEADLINE, Proxy, Rig, RigPlan, ensure, eventually, small, stays};
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::{BindMode, BoundConsumer, NatsAcker};
use serde_json::{Value, json};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::nats::fixture::{
    bind_with, bound, connect, connection_settings, consumer_settings, pull_until, source,
};

const MINUTE: Duration = Duration::from_secs(60);

/// Messages that may be acknowledged without a sink: they look like a stream's own deletion markers.
async fn publish_markers(rig: &Rig, count: usize) {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Marker-Reason", "MaxAge");
    for _ in 0..count {
        rig.client.publish_with("src.a", headers.clone(), "").await;
    }
}

fn acks(received: Vec<Received>) -> Vec<Settlement> {
    received
        .into_iter()
        .map(|delivery| delivery.into_marker(true).unwrap().acknowledge())
        .collect()
}

async fn ack_pending(rig: &Rig) -> Value {
    rig.client.consumer_info("SRC", "w").await["num_ack_pending"].clone()
}

/// Settles again and again until nothing is left unconfirmed.
async fn settled(acker: &NatsAcker, settlements: Vec<Settlement>) -> Settled {
    let mut rest = Some(settlements);
    eventually(
        "the server confirms, or the durable is another one",
        async || match acker.settle(rest.take().unwrap(), Confirm::Last).await {
            Settled::Unconfirmed(unsettled) => {
                rest = Some(unsettled);
                Err("unconfirmed".into())
            }
            settled @ (Settled::Done | Settled::Gone(_)) => Ok(settled),
        },
    )
    .await
}

#[tokio::test]
async fn every_way_to_confirm_settles_all() {
    // On a busy machine the server must not deliver a message again before its ack arrives.
    let rig = RigPlan::default()
        .durable("ack_wait", 30_000_000_000_u64)
        .start()
        .await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 1000, 1 << 20).await;
    let acker = NatsAcker::new(&bound);
    for confirm in [Confirm::Last, Confirm::Every] {
        publish_markers(&rig, 300).await;
        let (received, _) = pull_until(&mut source, 300).await;
        let settled = acker.settle(acks(received), confirm).await;
        assert!(matches!(settled, Settled::Done), "{settled:?}");
        assert_eq!(ack_pending(&rig).await, 0, "{confirm:?}");
    }
}

#[tokio::test]
async fn an_ack_to_a_deleted_durable_is_not_confirmed_but_gone() {
    for confirm in [Confirm::Last, Confirm::Every] {
        let rig = Rig::start().await;
        publish_markers(&rig, 5).await;
        let (_connection, bound) = bound(&rig.server).await;
        let (received, _) = pull_until(&mut source(&bound, 5, 1 << 20).await, 5).await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let settled = NatsAcker::new(&bound).settle(acks(received), confirm).await;
        assert!(
            matches!(settled, Settled::Gone(_)),
            "{confirm:?}: {settled:?}"
        );
    }
}

#[tokio::test]
async fn no_ack_of_an_earlier_life_reaches_the_next_one() {
    let plan = RigPlan::redelivering();
    let mut rig = plan.clone().start().await;
    publish_markers(&rig, 5).await;
    let (_connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 5, 1 << 20).await;
    let (received, _) = pull_until(&mut source, 5).await;
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    plan_again(&rig, &plan).await;
    rig.server.kill();
    rig.server.restart().await;
    // Without a connection jetsink does not know whether the durable is still the same, so it sends no settlement.
    let settled = settled(&NatsAcker::new(&bound), acks(received)).await;
    assert!(matches!(settled, Settled::Gone(_)), "{settled:?}");
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(
        (&info["num_pending"], &info["ack_floor"]["stream_seq"]),
        (&json!(5), &json!(0))
    );
}

async fn plan_again(rig: &Rig, plan: &RigPlan) {
    rig.client.create_stream(&plan.source).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    rig.client.publish_many("src.new", small(5)).await;
}

#[tokio::test]
async fn a_server_that_is_away_leaves_everything_unconfirmed_and_takes_it_later() {
    let plan = RigPlan::default().durable("ack_wait", 60_000_000_000_u64);
    let mut rig = plan.start().await;
    publish_markers(&rig, 20).await;
    let (_connection, bound) = bound(&rig.server).await;
    let (received, _) = pull_until(&mut source(&bound, 20, 1 << 20).await, 20).await;
    let acker = NatsAcker::new(&bound);
    rig.server.stop().await;
    let Settled::Unconfirmed(rest) = acker.settle(acks(received), Confirm::Last).await else {
        panic!("a stopped server cannot confirm");
    };
    assert_eq!(rest.len(), 20);
    rig.server.restart().await;
    let settled = settled(&acker, rest).await;
    assert!(
        matches!(settled, Settled::Done),
        "the durable is the same: {settled:?}"
    );
    assert_eq!(ack_pending(&rig).await, 0);
}

#[tokio::test]
async fn an_answer_on_a_new_connection_confirms_nothing_that_went_down_with_the_old_one() {
    let rig = RigPlan::default()
        .durable("ack_wait", 60_000_000_000_u64)
        .start()
        .await;
    publish_markers(&rig, 300).await;
    let proxy = Proxy::start(rig.server.port()).await;
    let through = ConnectionSettings {
        servers: vec![proxy.url()],
        ..connection_settings(&rig.server)
    };
    let connection = connect(&through).await;
    let bound = bind_with(&connection, &consumer_settings(BindMode::Bind))
        .await
        .unwrap();
    let (received, _) = pull_until(&mut source(&bound, 300, 1 << 20).await, 300).await;
    let acker = NatsAcker::new(&bound);
    proxy.silence();
    let others_get_on = async || {
        for _ in 0..100 {
            yield_now().await;
        }
    };
    others_get_on().await;
    let mut settling = acker.settle(acks(received), Confirm::Last);
    assert!(
        poll!(&mut settling).is_pending(),
        "the acker lets other tasks run between its sends"
    );
    // The client writes what it has, and the network loses it.
    others_get_on().await;
    proxy.refuse();
    eventually("the connection is lost", async || {
        ensure(!connection.is_connected(), "it is there")
    })
    .await;
    proxy.open();
    if let Settled::Unconfirmed(rest) = settling.await {
        assert_eq!(rest.len(), 300);
        let settled = settled(&acker, rest).await;
        assert!(matches!(settled, Settled::Done), "{settled:?}");
    }
    assert_eq!(ack_pending(&rig).await, 0);
}

/// Where a server keeps the messages of `SRC`.
const MESSAGES: &str = "jetstream/$G/streams/SRC/msgs";

/// Ten messages are delivered and eight of them settled. Then the server loses the last five, in all of its store or
/// only in the stream, and stores new messages with the same sequences.
async fn reused(folder: &str) -> (Rig, BoundConsumer, Vec<Settlement>) {
    let mut rig = RigPlan::unlimited_deliveries()
        .durable("ack_wait", 60_000_000_000_u64)
        .start()
        .await;
    publish_markers(&rig, 5).await;
    rig.server.stop().await;
    let saved = rig.server.saved(folder);
    rig.server.restart().await;
    publish_markers(&rig, 5).await;
    let (_connection, bound) = bound(&rig.server).await;
    let (mut received, _) = pull_until(&mut source(&bound, 10, 1 << 20).await, 10).await;
    let in_hand = received.split_off(8);
    let settled = NatsAcker::new(&bound)
        .settle(acks(received), Confirm::Last)
        .await;
    assert!(matches!(settled, Settled::Done), "{settled:?}");
    rig.server.stop().await;
    rig.server.set_back(folder, &saved);
    rig.server.restart().await;
    assert_eq!(
        rig.client.publish_many("src.new", small(5)).await,
        [6, 7, 8, 9, 10]
    );
    (rig, bound, acks(in_hand))
}

#[tokio::test]
async fn no_ack_of_a_lost_message_is_sent_to_the_stream_that_lost_it() {
    for folder in ["", MESSAGES] {
        let (_rig, bound, in_hand) = reused(folder).await;
        let settled = settled(&NatsAcker::new(&bound), in_hand).await;
        assert!(
            matches!(settled, Settled::Gone(_)),
            "{folder:?}: {settled:?}"
        );
        // The durable must not count as gone: with `on_gone = "exit"` the daemon would end.
        let facts = bound.facts().await;
        assert!(
            matches!(facts, Err(SourceError::Disconnected { .. })),
            "{folder:?}: {facts:?}"
        );
    }
}

#[tokio::test]
async fn another_daemon_does_not_hide_that_the_server_has_lost_messages() {
    for folder in ["", MESSAGES] {
        let (rig, before, in_hand) = reused(folder).await;
        let (_connection, bound) = bound(&rig.server).await;
        let left = if folder.is_empty() { 10 } else { 5 };
        pull_until(&mut source(&bound, left, 1 << 20).await, left).await;
        let settled = settled(&NatsAcker::new(&before), in_hand).await;
        assert!(
            matches!(settled, Settled::Gone(_)),
            "{folder:?}: {settled:?}"
        );
        assert_eq!(
            ack_pending(&rig).await,
            left,
            "{folder:?}: the new messages must not be settled"
        );
    }
}

#[tokio::test]
async fn a_closing_connection_loses_no_ack() {
    let plan = RigPlan::default().durable("ack_wait", 60_000_000_000_u64);
    let rig = plan.start().await;
    publish_markers(&rig, 500).await;
    let (connection, bound) = bound(&rig.server).await;
    let mut source = source(&bound, 500, 1 << 20).await;
    let (received, _) = pull_until(&mut source, 500).await;
    // The socket has unread data now. If the client closes it without a round trip, the kernel resets the connection and drops
    // acks.
    rig.client.publish_many("src.unread", small(200)).await;
    let settled = NatsAcker::new(&bound)
        .settle(acks(received), Confirm::Nothing)
        .await;
    assert!(matches!(settled, Settled::Done), "{settled:?}");
    connection.close(DEADLINE).await;
    drop(source);
    eventually("the server has every ack", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        ensure(info["ack_floor"]["stream_seq"] == 500, info.to_string())
    })
    .await;
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn a_delayed_nak_waits_as_asked_on_a_durable_with_back_off() {
        let steps = json!([1_000_000_000_u64, 3_000_000_000_u64, 3_000_000_000_u64]);
        let rig = RigPlan::default().durable("backoff", steps).start().await;
        rig.client.publish_many("src.a", small(1)).await;
        let (_connection, bound) = bound(&rig.server).await;
        assert_eq!(bound.info.config.shortest_wait(), 1_000_000_000);
        let mut source = source(&bound, 10, 1 << 20).await;
        let acker = NatsAcker::new(&bound);
        let mut waits = Vec::new();
        for delay in [500, 2_500] {
            let (received, _) = pull_until(&mut source, 1).await;
            let naks = received
                .into_iter()
                .map(|one| one.release(Some(Duration::from_millis(delay))))
                .collect();
            let began = Instant::now();
            assert!(matches!(
                acker.settle(naks, Confirm::Last).await,
                Settled::Done
            ));
            let (again, _) = pull_until(&mut source, 1).await;
            waits.push(began.elapsed());
            let naks = again.into_iter().map(|one| one.release(None)).collect();
            assert!(matches!(
                acker.settle(naks, Confirm::Last).await,
                Settled::Done
            ));
        }
        // The second delay is for the third delivery. There the server adds two seconds, which jetsink must subtract.
        for (wait, asked) in waits.iter().zip([500, 2_500]) {
            let asked = Duration::from_millis(asked);
            assert!(
                *wait > asked.mul_f64(0.8) && *wait < asked + Duration::from_millis(900),
                "{waits:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_lease_that_is_extended_keeps_the_delivery_ours() {
        let rig = RigPlan::redelivering().start().await;
        rig.client.publish_many("src.a", small(3)).await;
        let (_connection, bound) = bound(&rig.server).await;
        let (received, _) = pull_until(&mut source(&bound, 3, 1 << 20).await, 3).await;
        let acker = NatsAcker::new(&bound);
        let mut redelivered_to_another = source(&bound, 3, 1 << 20).await;
        stays(
            Duration::from_secs(5),
            "nothing is delivered again (ack wait 2 s)",
            async || {
                let leases = received.iter().map(Received::lease).collect();
                assert!(
                    acker.extend(leases, Confirm::Last).await,
                    "the server confirms"
                );
                let pull = jetsink_delivery::Source::pull(
                    &mut redelivered_to_another,
                    crate::nats::fixture::PLENTY,
                );
                match tokio::time::timeout(Duration::from_millis(200), pull).await {
                    Ok(Ok(again)) if !again.is_empty() => Err(format!("{again:?}")),
                    Ok(_) | Err(_) => Ok(()),
                }
            },
        )
        .await;
        let naks = received
            .into_iter()
            .map(|delivery| delivery.release(Some(MINUTE)))
            .collect();
        assert!(matches!(
            acker.settle(naks, Confirm::Every).await,
            Settled::Done
        ));
    }
}
