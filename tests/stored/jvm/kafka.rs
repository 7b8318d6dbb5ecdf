//! A topic and its journal. Today's daemon must skip the messages that a release has listed there.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jetsink_harness::servers::rdkafka::Message as _;
use jetsink_harness::servers::rdkafka::message::{
    Header, Headers as _, OwnedHeaders, OwnedMessage,
};
use jetsink_harness::servers::rdkafka::producer::{FutureProducer, FutureRecord};
use jetsink_harness::servers::{Isolation, Kafka, KafkaClient};
use jetsink_harness::{DEADLINE, Settings};
use serde::{Deserialize, Serialize};

use crate::program::Program;
use crate::release::Release;
use crate::stored::{ALL, deliver, deliver_again};

const FIXTURE: &str = "stored/kafka.json";
const TOPIC: &str = "orders";
const JOURNAL: &str = "jetsink.ORDERS.archive.journal";

/// The committed records of each topic. A broker's own files would tie the fixture to its version.
type Dump = BTreeMap<String, Vec<DumpedRecord>>;

#[derive(Serialize, Deserialize)]
struct DumpedRecord {
    key: Option<String>,
    headers: Vec<(String, String)>,
    value_base64: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_and_its_journal_are_continued() {
    for release in Release::since_0_10() {
        let kafka = Box::pin(Kafka::start()).await;
        let dump: Dump = serde_json::from_str(&release.read(FIXTURE)).unwrap();
        for (topic, records) in &dump {
            restore(kafka.plain, topic, records).await;
        }
        deliver_again(&release, &Program::today(), settings(kafka.plain)).await;
        let stored = kafka.plain.sequences(TOPIC, Isolation::Settled);
        assert_eq!(stored, ALL, "{}", release.name);
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let kafka = Box::pin(Kafka::start()).await;
    kafka.plain.create_topic(TOPIC, 1, &[]).await;
    deliver(release, program, settings(kafka.plain)).await;
    let mut dump = Dump::new();
    for topic in [TOPIC, JOURNAL] {
        let records = kafka.plain.records(topic, Isolation::Settled);
        assert!(!records.is_empty(), "{topic} is empty");
        dump.insert(topic.into(), records.iter().map(dumped).collect());
    }
    release.write(FIXTURE, serde_json::to_string_pretty(&dump).unwrap() + "\n");
}

fn settings(client: KafkaClient) -> Settings {
    let mut settings = Settings::default();
    settings
        .set("sink.type", "kafka")
        .set("sink.kafka.brokers", client.brokers())
        .set("sink.kafka.topic", TOPIC)
        .set("sink.kafka.transactional", true);
    settings
}

fn dumped(record: &OwnedMessage) -> DumpedRecord {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let headers = record.headers().into_iter().flat_map(OwnedHeaders::iter);
    DumpedRecord {
        key: record.key().map(text),
        headers: headers
            .map(|header| (header.key.to_owned(), text(header.value.unwrap())))
            .collect(),
        value_base64: BASE64_STANDARD.encode(record.payload().unwrap()),
    }
}

async fn restore(client: KafkaClient, topic: &str, records: &[DumpedRecord]) {
    client.create_topic(topic, 1, &[]).await;
    let producer: FutureProducer = client.config().create().unwrap();
    for record in records {
        let mut headers = OwnedHeaders::new();
        for (key, value) in &record.headers {
            let value = Some(value);
            headers = headers.insert(Header { key, value });
        }
        let value = BASE64_STANDARD.decode(&record.value_base64).unwrap();
        let mut restored = FutureRecord::to(topic).payload(&value).headers(headers);
        restored.key = record.key.as_ref();
        producer.send(restored, DEADLINE).await.unwrap();
    }
}
