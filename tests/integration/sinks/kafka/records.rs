//! What a record is made of, and topics that jetsink did not make.

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_conformance::{destinations, write_now};
use jetsink_diagnostics::{Code, Level};
use jetsink_disposition::Fault;
use jetsink_harness::servers::rdkafka::Message as _;
use jetsink_harness::servers::rdkafka::message::Headers as _;
use jetsink_harness::servers::{Isolation, KafkaClient};
use jetsink_harness::{ensure, eventually};
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use serde_json::json;

use super::{Parts, check, open, sorted, to_topic};
use crate::commands::run::changes::buckets::shell_with_bucket;
use crate::commands::run::changes::support::refused;

pub(super) async fn run(client: KafkaClient, parts: &Parts) {
    parts
        .run("record", a_record_carries_the_message(client))
        .await;
    parts
        .run("compacted topic", a_compacted_topic_needs_a_key(client))
        .await;
    let bucket = only_a_compacted_topic_mirrors_a_bucket(client);
    parts.run("bucket", bucket).await;
    for transactional in [false, true] {
        let missing = a_missing_topic_stops_no_other(client, transactional);
        parts.run("missing topic", missing).await;
        let given_up = a_missing_topic_is_given_up(client, transactional);
        parts.run("topic given up", given_up).await;
        let refused = only_a_message_that_fails_alone_is_refused(client, transactional);
        parts.run("refused batch", refused).await;
        let limits = the_limits_of_a_topic_are_applied_before_sending(client, transactional);
        parts.run("limits of a topic", limits).await;
    }
}

async fn a_record_carries_the_message(client: KafkaClient) {
    client
        .create_topic("records", 12, &[("retention.ms", "-1")])
        .await;
    let more = "key = '{subject}'\ntombstones = true\ntimestamp = 'stored'\n\
                omit_headers = ['x-internal']\nproperties.compression.type = 'zstd'";
    let sink = open(&to_topic(client, "records", more), "records").await;
    let mut first = Envelope {
        subject: "100:48069".into(),
        payload: b"\xff\0binary"[..].into(),
        ..message(1)
    };
    for (name, value) in [
        ("Nats-Msg-Id", "order-17"),
        ("Tag", "a"),
        ("Tag", "b"),
        ("Authorization", "secret"),
        ("X-Internal", "secret"),
        ("jetsink-stream", "forged"),
    ] {
        first.headers.append(name, value);
    }
    let deletion = Envelope {
        subject: first.subject.clone(),
        payload: "".into(),
        ..message(2)
    };
    assert_eq!(write_now(&*sink, vec![first.clone(), deletion]).await, []);
    let records = client.records("records", Isolation::Uncommitted);
    let [record, tombstone] = &records[..] else {
        panic!("{records:?}");
    };
    // The Java client hashes this key to 1009543857.
    assert_eq!(record.partition(), 1_009_543_857 % 12);
    assert_eq!(record.key(), Some(&b"100:48069"[..]));
    assert_eq!(record.payload(), Some(&*first.payload));
    assert_eq!(tombstone.payload(), None);
    let stored_at = first.stored_at;
    assert_eq!(
        record.timestamp().to_millis(),
        Some(stored_at.0 / 1_000_000)
    );
    let headers = record.headers().unwrap().iter();
    let headers: Vec<_> = headers
        .map(|header| (header.key, str::from_utf8(header.value.unwrap()).unwrap()))
        .collect();
    let expected = [
        ("Jetsink-Stream", "ORDERS"),
        ("Jetsink-Stream-Sequence", "1"),
        ("Jetsink-Timestamp", &stored_at.rfc3339()),
        ("Jetsink-Subject", "100:48069"),
        ("Jetsink-Message-Id", "order-17"),
        ("Tag", "a"),
        ("Tag", "b"),
    ];
    assert_eq!(headers, expected);
}

async fn a_compacted_topic_needs_a_key(client: KafkaClient) {
    let settings = [("cleanup.policy", "compact"), ("max.message.bytes", "5000")];
    client.create_topic("compacted", 1, &settings).await;
    let findings = check(&to_topic(client, "compacted", ""), "c")
        .await
        .findings;
    let has = |level, text: &str| {
        let mut of_topic = findings
            .iter()
            .filter(|found| found.code == Code::SinkTopic);
        of_topic.any(|found| found.level == level && found.remedy.contains(text))
    };
    assert!(has(Level::Refusal, "sink.kafka.key"), "{findings:?}");
    assert!(has(Level::Warning, "three replicas"), "{findings:?}");
    assert!(format!("{findings:?}").contains("at least once"));

    // The broker would create this topic for any client that allows it.
    let allowed = "properties.'allow.auto.create.topics' = true";
    let findings = check(&to_topic(client, "misspelt", allowed), "c")
        .await
        .findings;
    assert!(
        findings[0].seen.contains("misspelt does not exist"),
        "{findings:?}"
    );
    assert!(!client.has_topic("misspelt"));
}

async fn only_a_compacted_topic_mirrors_a_bucket(client: KafkaClient) {
    for (policy, removed) in [("compact", json!(null)), ("delete", json!(""))] {
        let (shell, topic) = (shell_with_bucket().await, format!("bucket-{policy}"));
        client
            .create_topic(&topic, 1, &[("cleanup.policy", policy)])
            .await;
        let run = |key: &str| {
            format!(
                "jetsink run --until-end --dlq-init --stream KV_users --to kafka://{}/{topic} \
                 --set 'sink.kafka.key={key}'",
                client.brokers()
            )
        };
        if policy == "compact" {
            refused(&shell, &run("{payload.id}"), "deletes_lost").await;
        } else {
            let check =
                run("{payload.id}").replace("run --until-end --dlq-init", "check --connect");
            let report = shell.run(&check).await.combined();
            assert!(
                report.contains("at least once") && !report.contains("deletes_lost"),
                "{report}"
            );
        }
        shell.run(&run("{kv_key}")).await.assert_success();
        let mut last_values = json!({});
        for record in client.records(&topic, Isolation::Uncommitted) {
            let key = str::from_utf8(record.key().unwrap()).unwrap();
            last_values[key] = json!(record.payload().map(String::from_utf8_lossy));
        }
        let expected = json!({ "deleted": removed, "expired": removed, "purged": removed, "kept": r#"{"id":"kept"}"# });
        assert_eq!(last_values, expected, "{policy}");
    }
}

async fn a_missing_topic_is_given_up(client: KafkaClient, transactional: bool) {
    let topic = |token: &str| format!("tenant-{transactional}.{token}");
    client.create_topic(&topic("1"), 1, &[]).await;
    client.create_topic(&topic("2"), 1, &[]).await;
    let more = format!("transactional = {transactional}");
    let sink = open(&to_topic(client, &topic("{tokens[1]}"), &more), "tenants").await;
    let repair = async || client.create_topic(&topic("0"), 1, &[]).await;
    let expected = destinations::run(sink, repair).await;
    let stored = ["0", "1", "2"].map(|token| client.sequences(&topic(token), Isolation::Settled));
    assert_eq!(sorted(stored.concat()), expected);
}

async fn a_missing_topic_stops_no_other(client: KafkaClient, transactional: bool) {
    let topic = |subject: &str| format!("routed-{transactional}.{subject}");
    client.create_topic(&topic("orders.1"), 1, &[]).await;
    let more = format!("transactional = {transactional}");
    let sink = open(&to_topic(client, &topic("{subject}"), &more), "routed").await;
    let invalid = Envelope {
        subject: "orders.\u{e4}".into(),
        ..message(3)
    };
    let failed = write_now(&*sink, vec![message(1), message(2), invalid, message(4)]).await;
    let [(2, Fault::PlaceDown { detail, .. }), (3, Fault::Refused(_))] = &failed[..] else {
        panic!("{failed:?}");
    };
    assert!(detail.contains("orders.2 does not exist"), "{detail}");
    assert_eq!(
        client.sequences(&topic("orders.1"), Isolation::Settled),
        [1, 4]
    );
    client.create_topic(&topic("orders.2"), 1, &[]).await;
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    assert_eq!(
        client.sequences(&topic("orders.2"), Isolation::Settled),
        [2]
    );
}

/// Kafka gives the error of a batch to each of its records.
async fn only_a_message_that_fails_alone_is_refused(client: KafkaClient, transactional: bool) {
    let topic = format!("small-{transactional}");
    let settings = [("max.message.bytes", "5000")];
    client.create_topic(&topic, 1, &settings).await;
    // With compression jetsink cannot know the size of a batch.
    let more = format!(
        "transactional = {transactional}\nproperties.linger.ms = 1000\n\
         properties.'compression.type' = 'lz4'"
    );
    let sink = open(&to_topic(client, &topic, &more), &topic).await;
    let batch = [message(1), large_message(2, 3_000_000), message(3)];
    let failed = write_now(&*sink, batch.to_vec()).await;
    for (sequence, fault) in &failed {
        assert!(
            *sequence == 2 || matches!(fault, Fault::RefusedSomewhere(_)),
            "{failed:?}"
        );
    }
    let failed = write_now(&*sink, vec![batch[1].clone()]).await;
    assert!(matches!(failed[..], [(2, Fault::Refused(_))]), "{failed:?}");
    eventually("the others are stored", async || {
        let failed = write_now(&*sink, messages([1, 3])).await;
        ensure(failed.is_empty(), format!("{failed:?}"))
    })
    .await;
    let mut stored = sorted(client.sequences(&topic, Isolation::Settled));
    stored.dedup();
    assert_eq!(stored, [1, 3]);
}

async fn the_limits_of_a_topic_are_applied_before_sending(
    client: KafkaClient,
    transactional: bool,
) {
    let topic = format!("limits-{transactional}");
    let settings = [
        ("max.message.bytes", "5000"),
        ("message.timestamp.before.max.ms", "3600000"),
    ];
    client.create_topic(&topic, 1, &settings).await;
    let more = format!("transactional = {transactional}\ntimestamp = 'stored'");
    let sink = open(&to_topic(client, &topic, &more), &topic).await;
    let now = SystemClock.now();
    // The sequences have three digits, so only the bodies differ in size.
    let sized = |bytes: u64| Envelope {
        payload: vec![b'x'; usize::try_from(bytes).unwrap()].into(),
        stored_at: now,
        ..message(bytes - 4600)
    };
    let mut batch: Vec<_> = (4750..4850).map(sized).collect();
    batch.push(Envelope {
        stored_at: Timestamp(1_000_000_000),
        ..message(300)
    });
    let mut failed = write_now(&*sink, batch).await;
    let Some((300, Fault::PlaceDown { detail, .. })) = failed.pop() else {
        panic!("{failed:?}");
    };
    assert!(detail.contains("message.timestamp.before"), "{detail}");
    // The broker has taken every record up to the last byte of its limit.
    let (first_refused, fault) = &failed[0];
    assert!(fault.detail().contains("takes 5001 bytes"), "{fault:?}");
    assert!(
        failed
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::Refused(_)))
    );
    let expected = Vec::from_iter(150..*first_refused);
    assert_eq!(client.sequences(&topic, Isolation::Settled), expected);
    assert_eq!(client.sequences(&topic, Isolation::Uncommitted), expected);
}
