//! Decisions of the settings, and faults that only librdkafka's mock cluster can time.

use std::time::Duration;

use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{Record, Template};
use jetsink_sinks_kit::conformance::{message, messages};
use rdkafka::mocking::{MockCluster, MockCoordinator};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use tokio::time::Instant;

use super::record::Encoder;
use super::{KafkaSettings, KafkaSink, check};

fn settings(topic: &str, key: &str) -> KafkaSettings {
    KafkaSettings {
        topic: Template::parse(topic).unwrap(),
        key: Some(Template::parse(key).unwrap()),
        ..KafkaSettings::default()
    }
}

#[test]
fn a_marker_becomes_a_tombstone_only_for_the_key_of_its_subject() {
    for (topic, key, expected) in [
        ("sessions", "{kv_key}", true),
        ("shop.{tokens[0]}", "v1/{subject}", true),
        ("sessions", "{tokens[1]}", false),
        ("sessions", "{subject}/{payload.id}", false),
        ("{payload.kind}", "{subject}", false),
        ("day-{timestamp:%d}", "{subject}", false),
    ] {
        let mut settings = settings(topic, key);
        assert!(!settings.has_tombstones_for_markers());
        settings.tombstones = true;
        assert_eq!(
            settings.has_tombstones_for_markers(),
            expected,
            "{topic} {key}"
        );
    }
}

#[test]
fn a_message_without_its_optional_key_has_no_key_and_no_order() {
    let mut settings = settings("orders", "{payload.id}");
    let record = Record::new(message(1));
    assert!(Encoder::new(&settings).route(&record).is_err());
    settings.optional_key = true;
    let encoder = Encoder::new(&settings);
    assert_eq!(encoder.route(&record).unwrap().key, None);
    assert_eq!(encoder.order_key(&record), None);
}

#[test]
fn a_key_has_its_order_within_its_topic() {
    let order_keys = |topic| {
        let encoder = Encoder::new(&settings(topic, "fixed"));
        [1, 2].map(|sequence| encoder.order_key(&Record::new(message(sequence))).unwrap())
    };
    let [first, second] = order_keys("orders");
    assert_eq!(first, second);
    let [first, second] = order_keys("{subject}");
    assert_ne!(first, second);
}

/// The journal's broker does not respond, so the abort cannot get the report of its record.
#[tokio::test]
async fn the_culprit_is_kept_when_the_abort_times_out() {
    const JOURNAL: &str = "jetsink.ORDERS.sink.journal";
    let cluster = MockCluster::new(2).unwrap();
    for (topic, broker) in [("orders", 1), (JOURNAL, 2)] {
        cluster.create_topic(topic, 1, 2).unwrap();
        cluster.partition_leader(topic, 0, Some(broker)).unwrap();
    }
    let coordinator = MockCoordinator::Transaction("jetsink.ORDERS.sink".into());
    cluster.coordinator(coordinator, 1).unwrap();
    let settings = KafkaSettings {
        brokers: cluster.bootstrap_servers(),
        transactional: true,
        ..settings("orders", "{subject}")
    };
    let source = SourceNames::shared("ORDERS", "sink");
    let sink = KafkaSink::open(&settings, &source).await.unwrap();
    assert_eq!(write_now(&sink, messages([1])).await, []);

    let too_large = RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE;
    cluster.request_errors(RDKafkaApiKey::Produce, &[too_large; 2]);
    for (broker, milliseconds) in [(1, 500), (2, 600_000)] {
        let delay = Duration::from_millis(milliseconds);
        cluster.broker_round_trip_time(broker, delay).unwrap();
    }
    let began = Instant::now();
    let failed = write_now(&sink, messages([2])).await;
    assert!(matches!(failed[..], [(2, Fault::Refused(_))]), "{failed:?}");
    assert!(began.elapsed() >= super::transactions::ABORT_TIMEOUT);
    sink.disconnect(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn the_check_names_a_missing_write_permission() {
    let cluster = MockCluster::new(1).unwrap();
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED;
    cluster.request_errors(RDKafkaApiKey::InitProducerId, &[refusal]);
    let settings = KafkaSettings {
        brokers: cluster.bootstrap_servers(),
        ..settings("{subject}", "{subject}")
    };
    let source = SourceNames::shared("ORDERS", "sink");
    for is_refused in [true, false] {
        let findings = check::destination(&settings, &source).await.findings;
        let is_named = format!("{findings:?}").contains("Write permission");
        assert_eq!(is_named, is_refused, "{findings:?}");
    }
}
