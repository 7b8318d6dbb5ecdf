//! Defaults give way to written values.

use std::time::Duration;

use serde_json::{Value, json};

use super::{load_text, with};
use crate::{Environment, Origin};

/// What is written, the key whose default gives way, and its value then.
type Case<'text> = (&'text [(&'text str, &'text str)], &'text str, Value);

#[test]
fn a_default_that_contradicts_a_written_value_gives_way() {
    let cases: [Case<'_>; _] = [
        (
            &[("size_policy.max_batch_messages", "1000")],
            "delivery.batch_size",
            json!(1000),
        ),
        (
            &[("delivery.batch_size", "100001")],
            "size_policy.max_batch_messages",
            json!(100_001),
        ),
        (
            &[
                ("delivery.linger", "1s"),
                ("consumer.max_ack_pending", "100"),
            ],
            "delivery.batch_size",
            json!(100),
        ),
        (
            &[("consumer.expires", "30s")],
            "delivery.shutdown_timeout",
            json!("50s"),
        ),
        (
            &[("delivery.shutdown_timeout", "4s")],
            "consumer.expires",
            json!("2s"),
        ),
        (
            &[("delivery.in_progress", "false")],
            "delivery.write_timeout",
            json!("15s"),
        ),
        (
            &[
                ("delivery.in_progress", "false"),
                ("consumer.ack_wait", "10s"),
            ],
            "delivery.write_timeout",
            json!("5s"),
        ),
        (
            &[("delivery.in_progress_cap", "59s")],
            "delivery.write_timeout",
            json!("59s"),
        ),
        (
            &[("delivery.write_timeout", "2h")],
            "delivery.in_progress_cap",
            json!("2h"),
        ),
        (
            &[("delivery.retry.initial", "31s")],
            "delivery.retry.max",
            json!("31s"),
        ),
        (
            &[("delivery.retry.max", "100ms")],
            "delivery.retry.initial",
            json!("100ms"),
        ),
        (
            &[("delivery.temporary_failure_action", "nak")],
            "delivery.order",
            json!("any"),
        ),
        (
            &[("size_policy.max_headers_bytes", "4 KiB")],
            "size_policy.max_header_value_bytes",
            json!("4 KiB"),
        ),
        (
            &[("size_policy.max_labels_bytes", "127 B")],
            "size_policy.max_label_bytes",
            json!("127 B"),
        ),
        (
            &[("size_policy.max_payload_bytes", "21 MiB")],
            "size_policy.max_normalized_record_bytes",
            json!("25 MiB"),
        ),
    ];
    for (written, key, value) in cases {
        let mut loaded = with(&[written, &[("dead_letter.subject", "dlq")]].concat())
            .unwrap_or_else(|error| panic!("{written:?}: {error}"));
        let entry = loaded
            .effective
            .entries()
            .iter()
            .find(|entry| entry.path == key)
            .unwrap();
        assert_eq!(entry.value, Some(value), "{written:?}");
        assert!(
            matches!(entry.origin, Origin::Fitted(to) if written.iter().any(|setting| setting.0 == to)),
            "{entry:?}"
        );
        // The settings have the values that `show-config` shows.
        let shown = load_text(&loaded.effective.to_toml(), &Environment::default())
            .unwrap()
            .settings;
        loaded.settings.defaulted = shown.defaulted;
        loaded.settings.has_payload_choice = shown.has_payload_choice;
        loaded.settings.warnings.clone_from(&shown.warnings);
        assert_eq!(loaded.settings, shown, "{written:?}");
    }
}

#[test]
fn a_default_that_contradicts_nothing_stays() {
    let loaded = with(&[
        ("size_policy.max_batch_messages", "1250"),
        ("consumer.expires", "24s"),
    ])
    .unwrap();
    assert!(
        loaded
            .effective
            .entries()
            .iter()
            .all(|entry| !matches!(entry.origin, Origin::Fitted(_)))
    );
    assert_eq!(
        loaded.settings.delivery.shutdown_timeout,
        Duration::from_secs(25)
    );
    assert!(loaded.settings.defaulted.batch_size && !loaded.settings.defaulted.expires);
}

#[test]
fn the_output_of_show_config_delivers_as_the_configuration_did() {
    let table = "sink.type = 'postgres'\nsink.postgres = { url_env = 'DB_URL', table = 'orders' }";
    let hook = "sink.type = 'http'\nsink.http.url = 'http://127.0.0.1:1'";
    for (sink, more, batch_size) in [
        (table, "", 10_000),
        (table, "delivery.strict = true", 2000),
        (table, "consumer.priority_group = 'pair'", 2000),
        (hook, "", 2500),
        (hook, "sink.http.method = 'PUT'", 100),
        (hook, "sink.http.batch = 'ndjson'", 500),
    ] {
        let source =
            "nats.servers = ['127.0.0.1:1']\nconsumer.stream = 'S'\nconsumer.durable = 'w'";
        let load = |text: &str| load_text(text, &Environment::default()).unwrap();
        let first = load(&format!("{source}\n{sink}\n{more}"));
        let shown = first.effective.to_toml();
        assert!(shown.contains(&format!("\nbatch_size = {batch_size}  # default")));
        let second = load(&shown).settings;
        assert_eq!(first.settings.delivery, second.delivery, "{sink} {more}");
        assert_eq!(first.settings.defaulted, second.defaulted, "{sink} {more}");
    }
}

fn warns(written: &[(&str, &str)], words: &str) -> bool {
    with(written)
        .unwrap()
        .settings
        .warnings
        .iter()
        .any(|warning| warning.contains(words))
}

#[test]
fn the_order_is_not_given_up_silently() {
    let nak = ("delivery.temporary_failure_action", "nak");
    assert!(warns(&[nak], "any order"));
    assert!(!warns(&[nak, ("delivery.order", "any")], "any order"));
}

#[test]
fn the_order_of_a_sink_gives_way_to_strict() {
    let written = [
        ("sink.type", "http"),
        ("sink.http.url", "http://127.0.0.1:1/"),
        ("delivery.strict", "true"),
    ];
    assert_eq!(
        with(&written).unwrap().settings.delivery.order,
        jetsink_delivery::Order::Stream
    );
}

#[test]
fn a_bucket_without_in_progress_gets_a_warning() {
    let (kind, url) = (
        ("sink.type", "object_store"),
        ("sink.object_store.url", "s3://events/orders"),
    );
    let off = ("delivery.in_progress", "false");
    assert!(warns(&[kind, url, off], "delivery.in_progress = false"));
    assert!(!warns(&[kind, url], "in_progress"));
    assert!(!warns(&[off], "in_progress"));
}
