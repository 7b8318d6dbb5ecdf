//! A broker that closes the connection: at one message, at all of them, or by chance.

use std::collections::BTreeSet;

use jetsink_base::backoff::Rng;
use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::{Daemon, RigPlan, Server, ServerPlan, Subscriber, ensure, eventually};
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::conformance::{message, messages};

use super::scripted_broker::{Reply, ScriptedBroker};
use super::{open, to_topic, write_all};

fn hang_up_at(bad: &'static [u64]) -> impl FnMut(u64) -> Reply {
    |number| {
        if bad.contains(&number) {
            Reply::HangUp
        } else {
            Reply::Ack(0)
        }
    }
}

#[tokio::test]
async fn a_bad_message_is_refused_with_the_rest_of_its_batch_and_one_client_id() {
    let broker = ScriptedBroker::start(hang_up_at(&[3])).await;
    let sink = open(broker.port(), "version = \"3.1.1\"").await;
    let failed = write_now(&*sink, messages(0..10)).await;
    assert!(matches!(failed[..], [(3, Fault::Refused(_))]), "{failed:?}");
    let seen = &broker.script().seen;
    assert_eq!(seen.stored, [0, 1, 2, 4, 5, 6, 7, 8, 9]);
    assert!(
        seen.connects.iter().all(|id| id == "jetsink") && seen.connects.len() <= 10,
        "{seen:?}"
    );
}

#[tokio::test]
async fn a_message_with_several_bad_fields_is_refused_and_its_other_fields_are_published() {
    let scattered = vec![0, 1, 2, 0, 3, 4, 0];
    // So many hang-ups in a row look like an outage.
    let consecutive: Vec<u64> = [0; 40].into_iter().chain(1..=4).collect();
    for numbers in [scattered, consecutive] {
        let broker = ScriptedBroker::start(hang_up_at(&[0])).await;
        let sink = open(broker.port(), "version = \"3.1.1\"\ntopic_per_field = true").await;
        let fields: Vec<_> = numbers
            .iter()
            .enumerate()
            .map(|(name, number)| format!(r#""{name}":{{"n":{number}}}"#))
            .collect();
        let envelope = Envelope {
            payload: format!("{{{}}}", fields.join(",")).into(),
            ..message(7)
        };
        let (refused, _) = write_all(&*sink, vec![envelope]).await;
        assert_eq!(refused, BTreeSet::from([7]));
        let stored: BTreeSet<_> = broker.script().seen.stored.iter().copied().collect();
        assert_eq!(stored, BTreeSet::from([1, 2, 3, 4]));
    }
}

#[tokio::test]
async fn a_bad_message_waits_until_later_messages_pass() {
    let broker = ScriptedBroker::start(hang_up_at(&[0])).await;
    let sink = open(broker.port(), "").await;
    let try_bad = async || write_now(&*sink, messages([0])).await.remove(0).1;
    for _ in 0..10 {
        assert!(matches!(try_bad().await, Fault::Transient { .. }));
    }
    for number in 1..=6 {
        assert_eq!(write_now(&*sink, messages([number])).await, []);
    }
    assert!(matches!(try_bad().await, Fault::Refused(_)));
}

#[tokio::test]
async fn the_next_batch_alone_has_enough_witnesses() {
    let broker = ScriptedBroker::start(hang_up_at(&[0])).await;
    let sink = open(broker.port(), "").await;
    assert!(matches!(
        write_now(&*sink, messages([0])).await[..],
        [(0, Fault::Transient { .. })]
    ));
    assert_eq!(write_now(&*sink, messages(1..=6)).await, []);
    assert!(matches!(
        write_now(&*sink, messages([0])).await[..],
        [(0, Fault::Refused(_))]
    ));
}

#[tokio::test]
async fn a_suspect_that_passes_between_other_messages_is_published_once() {
    let broker = ScriptedBroker::start(|_| Reply::HangUp).await;
    let sink = open(broker.port(), "").await;
    assert_eq!(write_now(&*sink, messages([0])).await.len(), 1);
    broker.script().on_publish = Box::new(|_| Reply::Ack(0));
    assert_eq!(write_now(&*sink, messages(1..=3)).await, []);
    assert_eq!(write_now(&*sink, messages([0])).await, []);
    assert_eq!(broker.script().seen.stored, [1, 0, 2, 3]);
}

#[tokio::test]
async fn an_outage_that_ends_every_connection_refuses_nothing() {
    let broker = ScriptedBroker::start(|_| Reply::HangUp).await;
    let sink = open(broker.port(), "").await;
    let failed = write_now(&*sink, messages(0..100)).await;
    assert!(
        matches!(failed.last(), Some((_, Fault::SinkDown { .. }))),
        "{failed:?}"
    );
    assert!(
        !failed
            .iter()
            .any(|(_, fault)| matches!(fault, Fault::Refused(_))),
        "{failed:?}"
    );
    assert!(broker.script().seen.connects.len() <= 33);
    broker.script().on_publish = Box::new(|_| Reply::Ack(0));
    assert!(write_all(&*sink, messages(0..100)).await.0.is_empty());
    assert_eq!(broker.script().seen.stored.len(), 100);
}

#[tokio::test]
async fn hang_ups_by_chance_refuse_nothing() {
    for seed in 0..20 {
        let mut rng = Rng::seeded(seed);
        let on_publish = move |_| {
            if rng.fraction() < 0.5 {
                Reply::HangUp
            } else {
                Reply::Ack(0)
            }
        };
        let broker = ScriptedBroker::start(on_publish).await;
        let failed = write_now(&*open(broker.port(), "").await, messages(0..200)).await;
        assert!(
            !failed
                .iter()
                .any(|(_, fault)| matches!(fault, Fault::Refused(_))),
            "seed {seed}"
        );
        let confirmed =
            (0..200).filter(|number| failed.iter().all(|(sequence, _)| sequence != number));
        assert_eq!(
            confirmed.collect::<BTreeSet<_>>(),
            broker.script().seen.stored.iter().copied().collect()
        );
    }
}

#[tokio::test]
async fn a_disconnect_that_names_the_message_needs_no_witness() {
    let broker = ScriptedBroker::start(|number| match number {
        9 => Reply::Disconnect(0x95),
        // Each third message has the same topic.
        1 | 4 | 7 => Reply::Disconnect(0x87),
        _ => Reply::Ack(0),
    })
    .await;
    let failed = write_now(&*open(broker.port(), "").await, messages(0..10)).await;
    let [forbidden @ .., (9, Fault::Refused(_))] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert!(
        forbidden
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::PlaceDown { .. })),
        "{failed:?}"
    );
    assert_eq!(broker.script().seen.stored, [0, 2, 3, 5, 6, 8]);
}

#[tokio::test]
async fn a_topic_that_keeps_ending_connections_repeats_few_messages() {
    let mut plan = ServerPlan::default();
    let port = plan.open_mqtt_gateway();
    let _server = Server::start(&plan).await;
    let subscriber = Subscriber::start(port).await;
    let sink = open(port, "topic = \"{payload.topic}\"").await;
    let is_bad = |sequence: &u64| sequence % 20 == 3 && *sequence < 200;
    let batch =
        (0..500).map(|sequence| to_topic(sequence, if is_bad(&sequence) { "a b" } else { "a" }));
    let (refused, _) = write_all(&*sink, batch.collect()).await;
    assert_eq!(refused, (0..500).filter(is_bad).collect());
    let heard = subscriber.numbers().await;
    assert_eq!(heard.iter().collect::<BTreeSet<_>>().len(), 490);
    assert!(
        heard.len() <= 490 + 3,
        "only the messages before the first bad one may repeat: {}",
        heard.len()
    );
}

/// The host name has dots, which the gateway accepts in no client id.
#[tokio::test]
async fn the_daemon_dead_letters_a_message_at_which_the_gateway_hangs_up() {
    let mut plan = RigPlan::default();
    let port = plan.server.open_mqtt_gateway();
    let rig = plan.start().await;
    let subscriber = Subscriber::start(port).await;
    let rooms = std::iter::once("living room").chain(["hall"; 20]);
    rig.client
        .publish_many(
            "src.a",
            rooms
                .map(|room| format!(r#"{{"room":"{room}"}}"#).into_bytes())
                .collect::<Vec<_>>(),
        )
        .await;
    let mut settings = super::daemon_settings(&rig, port);
    settings.set("sink.mqtt.topic", "out/{payload.room}");
    let mut daemon = Daemon::start(&settings, &[("JETSINK_INSTANCE", "web1.example.org")]);
    daemon.ready().await;
    eventually("the bad message has its dead letter", async || {
        let letters = rig.dead_letters().await;
        ensure(letters == [1], format!("{letters:?}"))
    })
    .await;
    rig.settled("SRC", &format!("to-{port}")).await;
    assert_eq!(
        subscriber
            .everything()
            .await
            .iter()
            .filter(|heard| heard.topic == "out/hall")
            .count(),
        20
    );
}
