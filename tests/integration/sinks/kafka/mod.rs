//! The kafka sink. A broker takes long to start, so one test runs all parts that need it.

#![expect(
    clippy::future_not_send,
    reason = "each part stays on the thread that creates it"
)]

mod clusters;
mod daemon;
mod deleted;
mod journal;
mod kills;
mod oauth;
mod order;
mod parts;
mod records;
mod security;
mod settings;

use std::cell::Cell;
use std::sync::Arc;

use jetsink_config::{ConfigError, Environment, Loaded, load};
use jetsink_conformance as conformance;
use jetsink_delivery::Sink;
use jetsink_harness::servers::{Isolation, Kafka, KafkaClient};
use jetsink_harness::{Settings, eventually};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::{DestinationCheck, OpenError};
use jetsink_sinks_kit::conformance::{large_message, message};

use self::parts::{Parts, in_parallel};
use crate::commands::run::changes;

pub(crate) async fn with_a_broker() {
    let mut kafka = Box::pin(Kafka::start()).await;
    let (client, parts) = (kafka.plain, &Parts::default());
    in_parallel!(
        parts.run("conformance", conforms(client, false)),
        parts.run("conformance with transactions", conforms(client, true)),
        records::run(client, parts),
        journal::run(client, parts),
        parts.run("security", security::run(&kafka)),
        parts.run(
            "wrong listener",
            security::a_wrong_listener_is_named(&kafka)
        ),
        daemon::run(client, parts),
        parts.run("guide", crate::guides::examples::kafka(client)),
    );
    let oauth = |transactional| oauth::writes_outlast_their_tokens(&kafka, transactional);
    let overtaken = |transactional| order::a_refused_batch_is_not_overtaken(client, transactional);
    in_parallel!(
        deleted::run(client, parts),
        parts.run("changed set-up", meets_each_change(client)),
        parts.run(
            "redrive",
            order::a_redrive_keeps_an_old_message_only_for_a_compacted_topic(client)
        ),
        parts.run("oauth", oauth(false)),
        parts.run("oauth with transactions", oauth(true)),
        parts.run("overtaken batch", overtaken(false)),
        parts.run("overtaken batch with transactions", overtaken(true)),
    );
    for (name, transactional) in [("proxy", false), ("proxy with transactions", true)] {
        let list = super::networked::kafka::run(&mut kafka, transactional);
        parts.run(name, list).await;
    }
    let mirror = order::keys_end_in_the_last_state(&kafka);
    parts.run("last state", mirror).await;
    let clusters = clusters::each_cluster_gets_each_message_once(client);
    parts.run("second cluster", clusters).await;
    let reused = super::reused_sequences::reach_kafka(client);
    parts.run("reused sequences", reused).await;
    parts.run("kills", kills::run(&mut kafka)).await;
    parts
        .run("key order", order::through_restarts(&mut kafka))
        .await;
    parts.assert_passed();
}

async fn meets_each_change(client: KafkaClient) {
    for topic in changes::sinks::names() {
        client.create_topic(&topic, 1, &[]).await;
    }
    let brokers = client.brokers();
    changes::sinks::try_row("kafka", |topic| format!("--to kafka://{brokers}/{topic}")).await;
}

/// Loads a configuration with these lines in `[sink.kafka]`.
fn configuration(lines: &str) -> Result<Loaded, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("jetsink.toml");
    let text = format!(
        "nats.servers = ['127.0.0.1:1']\nconsumer = {{ stream = 'ORDERS', durable = 'sink' }}\n\
         [sink]\ntype = 'kafka'\n[sink.kafka]\n{lines}"
    );
    std::fs::write(&path, text).unwrap();
    load(&path, &Environment::default())
}

/// The lines for this topic on the plain listener, and more.
fn to_topic(client: KafkaClient, topic: &str, more: &str) -> String {
    format!(
        "brokers = '{}'\ntopic = '{topic}'\n{more}",
        client.brokers()
    )
}

async fn try_open(lines: &str, durable: &str) -> Result<Arc<dyn Sink>, OpenError> {
    let sink = configuration(lines).unwrap().settings.sink;
    let source = SourceNames::shared("ORDERS", durable);
    sink.chosen().open(&source).await
}

/// Retries as the daemon does: a new topic or password takes a moment to reach the broker.
pub(super) async fn open(lines: &str, durable: &str) -> Arc<dyn Sink> {
    eventually("the sink opens", async || {
        let opened = try_open(lines, durable).await;
        opened.map_err(|error| error.to_string())
    })
    .await
}

async fn check(lines: &str, durable: &str) -> DestinationCheck {
    let sink = configuration(lines).unwrap().settings.sink;
    let source = SourceNames::shared("ORDERS", durable);
    sink.chosen().check_destination(&source).await
}

/// Gives a daemon this sink.
fn with_sink(mut settings: Settings, lines: &str) -> Settings {
    let sink = format!("[sink]\ntype = 'kafka'\n[sink.kafka]\n{lines}");
    settings.merge(&Settings::parse(&sink));
    settings
}

fn sorted(mut sequences: Vec<u64>) -> Vec<u64> {
    sequences.sort_unstable();
    sequences
}

async fn conforms(client: KafkaClient, transactional: bool) {
    let rigs = Cell::new(0);
    conformance::run(async || {
        let topic = format!(
            "conformance-{transactional}-{}",
            rigs.replace(rigs.get() + 1)
        );
        client.create_topic(&topic, 1, &[]).await;
        let lines = to_topic(client, &topic, &format!("transactional = {transactional}"));
        conformance::Rig {
            sink: open(&lines, &topic).await,
            stored: Box::new(move || client.sequences(&topic, Isolation::Settled)),
            ordered: true,
            refused: Some(Envelope {
                payload: vec![b'x'; 2 << 20].into(),
                ..message(3)
            }),
            // Above librdkafka's default limit, and within that of the topic.
            largest: large_message(2, 1_040_000),
        }
    })
    .await;
}
