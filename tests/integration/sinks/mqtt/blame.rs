//! The rule of blame, with the real delivery loop and a broker that misbehaves.

use std::sync::Arc;

use jetsink_base::backoff::Rng;
use jetsink_conformance::Rig;
use jetsink_conformance::blame::{self, Behaviour, Misbehave};
use jetsink_delivery::BoxFuture;
use jetsink_sinks_kit::conformance::message;

use super::open;
use super::scripted_broker::{Reply, ScriptedBroker};

const UNSPECIFIED_ERROR: u8 = 0x80;
const QUEUE_FULL: u8 = 0x83;

impl Misbehave for ScriptedBroker {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let mut rng = Rng::seeded(1);
        self.script().on_publish = Box::new(move |number| {
            let fails = behaviour == Behaviour::Fails
                || behaviour == Behaviour::FailsFor(number)
                || (behaviour == Behaviour::FailsAtRandom && rng.below(3) == 0);
            if behaviour == Behaviour::Throttles {
                Reply::Ack(QUEUE_FULL)
            } else {
                Reply::Ack(if fails { UNSPECIFIED_ERROR } else { 0 })
            }
        });
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mqtt_sink_follows_the_rule_of_blame() {
    let broker = Arc::new(ScriptedBroker::start(|_| Reply::Ack(0)).await);
    let read = Arc::clone(&broker);
    let rig = Rig {
        sink: open(broker.port(), "topic = \"orders\"").await,
        stored: Box::new(move || read.script().seen.stored.clone()),
        ordered: true,
        refused: None,
        largest: message(2),
    };
    blame::run(&rig, &*broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_fails_stops_no_other() {
    const NOT_AUTHORIZED: u8 = 0x87;
    let reply = |number: u64| {
        Reply::Ack(if number.is_multiple_of(3) {
            NOT_AUTHORIZED
        } else {
            0
        })
    };
    let broker = ScriptedBroker::start(reply).await;
    let sink = open(broker.port(), "").await;
    let repair = async || broker.behave(Behaviour::Works).await;
    let expected = jetsink_conformance::destinations::run(sink, repair).await;
    let mut stored = broker.script().seen.stored.clone();
    stored.sort_unstable();
    assert_eq!(stored, expected);
}
