//! Topics that are deleted, and created again.

use std::time::Duration;

use jetsink_conformance::write_now;
use jetsink_delivery::SinkNotice;
use jetsink_disposition::Fault;
use jetsink_harness::servers::{Isolation, Kafka, KafkaClient};
use jetsink_harness::{Daemon, RigPlan, small};
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::conformance::{message, messages};
use serde_json::Value;
use tokio::time::Instant;

use super::{Parts, check, open, to_topic, with_sink};

/// Without help, librdkafka keeps the records of a deleted topic for 30 s.
const QUICKLY: Duration = Duration::from_secs(15);

pub(super) async fn run(client: KafkaClient, parts: &Parts) {
    let notices = only_a_first_delivery_and_an_unused_topic_get_notices(client);
    parts.run("notices of a topic", notices).await;
    let replay = a_replay_into_a_new_topic_waits_until_the_journal_is_deleted(client);
    parts.run("replay into a topic", replay).await;
}

async fn only_a_first_delivery_and_an_unused_topic_get_notices(client: KafkaClient) {
    client.create_topic("notices", 3, &[]).await;
    let lines = to_topic(client, "notices", "transactional = true");
    assert_eq!(
        check(&lines, "notices").await.to_be_created,
        ["topic notices"]
    );
    let sink = open(&lines, "notices").await;
    let name = "topic notices".into();
    assert_eq!(sink.take_notices(), [SinkNotice::NewDestination { name }]);
    assert_eq!(write_now(&*sink, messages([1, 2])).await, []);
    assert!(check(&lines, "notices").await.to_be_created.is_empty());

    let sink = open(&lines, "notices").await;
    let redelivered = Envelope {
        delivery_count: 2,
        ..message(1)
    };
    assert_eq!(write_now(&*sink, vec![redelivered, message(3)]).await, []);
    assert_eq!(sink.take_notices(), []);
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    let notices = sink.take_notices();
    let [SinkNotice::SkippedFirstDeliveries { sequence: 2, .. }] = notices[..] else {
        panic!("{notices:?}");
    };
}

async fn a_replay_into_a_new_topic_waits_until_the_journal_is_deleted(client: KafkaClient) {
    client.create_topic("replay", 1, &[]).await;
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(20)).await;
    let more = "transactional = true\ntransactional_prefix = 'replay'";
    let settings = with_sink(
        rig.settings_with_usual_limits(),
        &to_topic(client, "replay", more),
    );
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    let log = daemon.log_after_stop().await;
    assert!(
        !log.contains("destination_new") && !log.contains("sink_skips"),
        "{log}"
    );

    client.delete_topic("replay").await;
    client.create_topic("replay", 3, &[]).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.warns("destination_new", "topic replay is new").await;
    // The durable has settled all that the journal lists.
    rig.client.publish("src.a", "{}").await;
    rig.drained().await;
    assert_eq!(client.sequences("replay", Isolation::Settled), [21]);
    daemon.stop().await;

    client.delete_topic("replay").await;
    client.create_topic("replay", 3, &[]).await;
    rig.client.publish_many("src.a", small(19)).await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let daemon = Daemon::start(&settings, &[]);
    daemon.logs("has never had a record").await;
    // The newer messages get their tries meanwhile.
    daemon.counts_again("jetsink_retries_total", &[], 4).await;
    assert_eq!(client.sequences("replay", Isolation::Settled), [0_u64; 0]);
    let durable = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(durable["ack_floor"]["stream_seq"], 0);
    client.delete_topic("replay.SRC.w.journal").await;
    rig.drained().await;
    let mut stored = client.sequences("replay", Isolation::Settled);
    stored.sort_unstable();
    assert_eq!(stored, Vec::from_iter(1..=40));
    daemon.stop().await;
}

mod timing {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_deleted_topic_delays_no_other() {
        let kafka = Box::pin(Kafka::start()).await;
        for transactional in [false, true] {
            write_beside_a_deleted_topic(kafka.plain, transactional).await;
        }
    }

    async fn write_beside_a_deleted_topic(client: KafkaClient, transactional: bool) {
        let topic = |tenant: &str| format!("tenants-{transactional}.{tenant}");
        let batch = |first: u64| {
            let tenants = (first..).zip(["kept", "deleted", "kept"]);
            let envelopes = tenants.map(|(sequence, tenant)| Envelope {
                subject: tenant.into(),
                ..message(sequence)
            });
            envelopes.collect::<Vec<_>>()
        };
        client.create_topic(&topic("kept"), 1, &[]).await;
        client.create_topic(&topic("deleted"), 1, &[]).await;
        let more = format!("transactional = {transactional}");
        let sink = open(&to_topic(client, &topic("{subject}"), &more), "tenants").await;
        assert_eq!(write_now(&*sink, batch(1)).await, []);

        client.delete_topic(&topic("deleted")).await;
        for first in [4, 7] {
            let began = Instant::now();
            let failed = write_now(&*sink, batch(first)).await;
            println!("transactional = {transactional}: {:.1?}", began.elapsed());
            assert!(began.elapsed() < QUICKLY, "{:?}", began.elapsed());
            let [(sequence, Fault::PlaceDown { place, .. })] = &failed[..] else {
                panic!("{failed:?}");
            };
            assert_eq!(*sequence, first + 1);
            assert_eq!(*place, format!("topic {}", topic("deleted")));
        }
        let kept = client.sequences(&topic("kept"), Isolation::Settled);
        assert_eq!(kept, [1, 3, 4, 6, 7, 9]);

        client.create_topic(&topic("deleted"), 1, &[]).await;
        let waiting = vec![batch(4).remove(1), batch(7).remove(1)];
        assert_eq!(write_now(&*sink, waiting).await, []);
        let recreated = client.sequences(&topic("deleted"), Isolation::Settled);
        assert_eq!(recreated, [5, 8]);
        assert_eq!(sink.take_notices(), []);
    }
}
