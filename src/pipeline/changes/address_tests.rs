//! When two records name the same destination.

use super::destination::DestinationRecord;
use super::tests::{record_of, settings};

fn target(sink: &str) -> DestinationRecord {
    record_of(&settings(&format!("sink = {{ {sink} }}"))).target
}

/// Another digest would refuse the start of each pipeline after an upgrade.
#[test]
fn each_address_has_the_digest_that_0_10_0_has_stored() {
    for (digest, sink) in [
        ("2aae", "type = 'file', file.directory = '/a/b'"),
        ("e456", "type = 'files', files.directory = '/a/b'"),
        ("2c52", "type = 'exec', exec.command = ['cat', '-u']"),
        ("44c7", "type = 'stdout'"),
        (
            "0b6c",
            "type = 'nats', nats = { stream = 'T', subject = 'b.{subject}' }",
        ),
        (
            "b876",
            "type = 'nats', nats = { stream = 'T', subject = 'b', servers = ['nats://u:p@a.test', 'b.test:1'] }",
        ),
        (
            "44cb",
            "type = 'nats', nats = { stream = 'T', subject = 'b', context = 'far' }",
        ),
        (
            "0f33",
            "type = 'elasticsearch', elasticsearch = { url = 'https://u:p@a.test/x', index = 'i' }",
        ),
        (
            "73f7",
            "type = 'elasticsearch', elasticsearch = { url_env = 'UNSET_URL', index = 'i' }",
        ),
        (
            "0d0a",
            "type = 'elasticsearch', elasticsearch = { url_file = '/no/url', index = 'i' }",
        ),
        (
            "14a3",
            "type = 'elasticsearch', elasticsearch = { cloud_id = 'n:YS50ZXN0JGIkYw==', index = 'i' }",
        ),
        (
            "1ba4",
            "type = 'clickhouse', clickhouse = { url = 'http://u:p@a.test:8123/d', table = 't' }",
        ),
        (
            "8d31",
            "type = 'http', http.url = 'https://a.test/x?b=1&a=2'",
        ),
        (
            "6c81",
            "type = 'mqtt', mqtt = { url = 'mqtt://a.test', topic = 't', client_id = 'c' }",
        ),
        (
            "e245",
            "type = 'mysql', mysql = { url = 'mysql://u:p@a.test/d', table = 't' }",
        ),
        (
            "4c3e",
            "type = 'postgres', postgres = { url = 'postgres://u:p@a.test/d', table = 't' }",
        ),
        (
            "bde6",
            "type = 'sqlite', sqlite = { path = '/a.db', table = 't' }",
        ),
        (
            "9d11",
            "type = 'object_store', object_store.url = 's3://b/p'",
        ),
        (
            "e5cc",
            "type = 'object_store', object_store = { url = 's3://b/p', format = 'parquet' }",
        ),
        #[cfg(feature = "_full-tests")]
        (
            "d173",
            "type = 'iceberg', iceberg = { catalog = 'https://u:p@a.test/c', table = 'n.t' }",
        ),
        #[cfg(feature = "_full-tests")]
        (
            "acae",
            "type = 'iceberg', iceberg = { catalog = 'sqlite:/a/c.db', table = 'n.t' }",
        ),
        #[cfg(feature = "_full-tests")]
        (
            "3eb7",
            "type = 'kafka', kafka = { brokers = 'a.test:9092,b.test:9092', topic = 't' }",
        ),
    ] {
        let record = serde_json::to_value(target(sink)).unwrap();
        assert_eq!(record["address"], digest, "{sink}");
    }
}

#[test]
fn the_wording_of_a_destination_decides_nothing() {
    let present = target("type = 'nats', nats = { stream = 'T', subject = 'b' }");
    let address = &serde_json::to_value(&present).unwrap()["address"];
    let reworded = serde_json::json!({ "address": address, "destination": "other words" });
    let recorded: DestinationRecord = serde_json::from_value(reworded).unwrap();
    assert!(recorded.is_shared_with(&present));
    let other = target("type = 'nats', nats = { stream = 'T', subject = 'c' }");
    assert!(!recorded.is_shared_with(&other));
}

#[cfg(feature = "_full-tests")]
#[test]
fn a_kafka_topic_is_shared_only_with_a_common_broker() {
    let topic_at = |brokers: &str| {
        target(&format!(
            "type = 'kafka', kafka = {{ brokers = '{brokers}', topic = 't' }}"
        ))
    };
    let recorded = topic_at("a.test:9092,localhost:9093");
    let released = serde_json::json!({
        "address": serde_json::to_value(&recorded).unwrap()["address"],
        "destination": "into Kafka topic t at a.test:9092,localhost:9093",
    });
    let released: DestinationRecord = serde_json::from_value(released).unwrap();
    for (brokers, is_shared) in [
        ("a.test:9092,localhost:9093", true),
        ("b.test:9092,A.test:9092", true),
        ("127.0.0.1:9093", true),
        ("b.test:9092", false),
        ("localhost:9092", false),
    ] {
        for earlier in [&recorded, &released] {
            let present = topic_at(brokers);
            assert_eq!(earlier.is_shared_with(&present), is_shared, "{brokers}");
        }
    }
}

#[test]
fn another_format_is_recognized_only_in_the_same_directory_of_a_bucket() {
    let parquet = settings(
        "sink = { type = 'object_store', object_store = { url = 's3://b/p', format = 'parquet' } }",
    );
    for (keys, is_other_format) in [
        ("url = 's3://b/p'", true),
        ("url = 's3://b/p', record = 'raw'", true),
        ("url = 's3://b/p', format = 'parquet'", false),
        ("url = 's3://b/q'", false),
    ] {
        let recorded = target(&format!(
            "type = 'object_store', object_store = {{ {keys} }}"
        ));
        assert_eq!(
            recorded.is_other_format_of(&parquet.sink_facts()),
            is_other_format,
            "{keys}"
        );
    }
}
