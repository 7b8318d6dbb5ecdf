//! Transactions: who fences whom, and what the journal remembers.

use jetsink_conformance::write_now;
use jetsink_diagnostics::Level;
use jetsink_disposition::Fault;
use jetsink_harness::DEADLINE;
use jetsink_harness::servers::rdkafka::Message as _;
use jetsink_harness::servers::rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use jetsink_harness::servers::{Isolation, KafkaClient};
use jetsink_sinks_kit::conformance::{message, messages};

use super::{Parts, check, open, sorted, to_topic};

const TRANSACTIONAL: &str = "transactional = true";

pub(super) async fn run(client: KafkaClient, parts: &Parts) {
    parts.run("fencing", only_a_batch_fences(client)).await;
    parts
        .run("two daemons", two_daemons_store_each_message_once(client))
        .await;
    parts
        .run("bounded journal", the_journal_is_bounded(client))
        .await;
    parts
        .run(
            "foreign journal",
            a_journal_that_jetsink_did_not_make(client),
        )
        .await;
}

async fn only_a_batch_fences(client: KafkaClient) {
    client.create_topic("fencing", 1, &[]).await;
    let mut config = client.config();
    config.set("transactional.id", "jetsink.ORDERS.fencing");
    config.set("transaction.timeout.ms", "600000");
    let other: BaseProducer = config.create().unwrap();
    other.init_transactions(DEADLINE).unwrap();
    let begin = |value: &str| {
        other.begin_transaction().unwrap();
        let record = BaseRecord::<(), _>::to("fencing").payload(value);
        other.send(record).unwrap();
        other.flush(DEADLINE).unwrap();
    };
    begin("committed");
    let lines = to_topic(client, "fencing", TRANSACTIONAL);
    let findings = check(&lines, "fencing").await.findings;
    assert!(
        format!("{findings:?}").contains("read_committed"),
        "{findings:?}"
    );
    let sink = open(&lines, "fencing").await;
    assert_eq!(sink.probe().await, Ok(()));
    assert_eq!(
        sink.memory().remembers(message(1).identity()).await,
        Some(false)
    );
    assert!(!client.has_topic("jetsink.ORDERS.fencing.journal"));
    other.commit_transaction(DEADLINE).unwrap();

    begin("of a frozen daemon");
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert!(other.commit_transaction(DEADLINE).is_err());
    let records = client.records("fencing", Isolation::Settled);
    let values: Vec<_> = records
        .iter()
        .filter_map(|record| record.payload())
        .collect();
    assert_eq!(values, [&b"committed"[..], br#"{"n":1}"#]);
}

async fn two_daemons_store_each_message_once(client: KafkaClient) {
    client.create_topic("two", 3, &[]).await;
    let lines = to_topic(client, "two", TRANSACTIONAL);
    let durable = "zw\u{e9}i";
    let (first, second) = (open(&lines, durable).await, open(&lines, durable).await);
    assert_eq!(write_now(&*first, messages([9, 2, 300])).await, []);
    // Name and entries are stored formats.
    let journal = client.records(
        "jetsink.ORDERS.zwi-341857728cbe6704.journal",
        Isolation::Settled,
    );
    assert_eq!(journal[0].key(), Some(&b"two"[..]));
    assert_eq!(
        journal[0].payload().unwrap(),
        b"\x01\x02\xb8\xdc\x88\x83\x8d\xe6\xf9\xec\x31\x07\xe0\xdc\x2a\xa3\x02\xe0\x8f\xf0\x0d"
    );

    let [stored, skipped] = [9, 5].map(|sequence| message(sequence).identity());
    assert_eq!(second.memory().remembers(stored).await, Some(true));
    assert_eq!(second.memory().remembers(skipped).await, Some(false));
    assert_eq!(write_now(&*second, messages([2, 5, 300, 301])).await, []);
    // The first one does not know yet that it is fenced, or that 5 is stored.
    assert_eq!(write_now(&*first, messages([1, 5])).await, []);
    let stored = sorted(client.sequences("two", Isolation::Settled));
    assert_eq!(stored, [1, 2, 5, 9, 300, 301]);

    // What went to one topic is not stored in another.
    client.create_topic("two-moved", 1, &[]).await;
    let moved = open(&to_topic(client, "two-moved", TRANSACTIONAL), durable).await;
    assert_eq!(write_now(&*moved, messages([2])).await, []);
    assert_eq!(client.sequences("two-moved", Isolation::Settled), [2]);
}

async fn the_journal_is_bounded(client: KafkaClient) {
    client.create_topic("bounded", 1, &[]).await;
    let lines = to_topic(
        client,
        "bounded",
        "transactional = true\njournal_size = '64 KiB'",
    );
    let sink = open(&lines, "bounded").await;
    for start in [0, 6000, 12_000] {
        assert_eq!(write_now(&*sink, messages(start..start + 6000)).await, []);
    }
    let entries = client.records("jetsink.ORDERS.bounded.journal", Isolation::Settled);
    assert_eq!(entries.len(), 3);
    for sink in [sink, open(&lines, "bounded").await] {
        assert_eq!(
            sink.memory().remembers(message(5999).identity()).await,
            Some(false)
        );
        assert_eq!(
            sink.memory().remembers(message(6000).identity()).await,
            Some(true)
        );
    }
    // The check warns unless the topic has a limit, and one that is large enough.
    let findings = format!("{:?}", check(&lines, "bounded").await.findings);
    assert!(findings.contains("the journal is topic"), "{findings}");
    assert!(!findings.contains("retention.bytes"), "{findings}");
    let larger = to_topic(client, "bounded", TRANSACTIONAL);
    let findings = format!("{:?}", check(&larger, "bounded").await.findings);
    assert!(findings.contains("retention.bytes=33554432"), "{findings}");
}

async fn a_journal_that_jetsink_did_not_make(client: KafkaClient) {
    let journal = "jetsink.ORDERS.foreign.journal";
    client.create_topic("foreign", 1, &[]).await;
    let compacted = [("cleanup.policy", "compact")];
    client.create_topic(journal, 2, &compacted).await;
    let lines = to_topic(client, "foreign", TRANSACTIONAL);
    let findings = check(&lines, "foreign").await.findings;
    let refusal = findings.iter().find(|found| found.level == Level::Refusal);
    assert!(refusal.unwrap().seen.contains("is compacted"));

    let producer: BaseProducer = client.config().create().unwrap();
    let newer = BaseRecord::to(journal).partition(0).key("foreign");
    producer.send(newer.payload(&[2_u8, 1, 1][..])).unwrap();
    producer.flush(DEADLINE).unwrap();
    let failed = write_now(&*open(&lines, "foreign").await, messages([1])).await;
    let [(1, Fault::SinkDown { detail })] = &failed[..] else {
        panic!("{failed:?}");
    };
    assert!(detail.contains("offset 0"), "{detail}");
}
