//! Settings that are refused, and secrets among the properties. No broker is needed.

use super::configuration;

const MINIMAL: &str = "brokers = 'localhost'\ntopic = 'orders'\n";

fn error_of(lines: &str) -> String {
    let error = configuration(lines).expect_err(lines).to_string();
    assert!(!error.contains("CANARY"), "{error}");
    error
}

#[test]
fn mistakes_are_refused_with_their_remedy() {
    for (lines, expected) in [
        ("properties.acks = 0", "can lose acknowledged messages"),
        ("properties.'request.required.acks' = 1", "must be \"all\""),
        ("properties.'topic.acks' = 1", "must be \"all\""),
        ("properties.'topic.topic.acks' = 1", "twice"),
        ("properties.'sasl.password' = 'CANARY'", "password_file"),
        (
            "properties.transactional.id = 'CANARY'",
            "transactional_prefix",
        ),
        ("properties.'test.mock.num.brokers' = 1", "stores nothing"),
        (
            "properties.'delivery.report.only.error' = true",
            "confirmations",
        ),
        ("properties.'max.request.size' = 'CANARY'", "not a property"),
        (
            "properties.'compression.type' = 'CANARY'",
            "librdkafka refuses",
        ),
        (
            "transactional = true\nproperties.'enable.idempotence' = false",
            "needed by transactions",
        ),
        ("ca_file = '/etc/ca.pem'", "tls = true"),
        ("user = 'jetsink'", "has no password"),
        ("password_env = 'PASSWORD'", "set sink.kafka.user"),
        ("tombstones = true", "set sink.kafka.key"),
        ("optional_key = true", "set sink.kafka.key"),
        ("sasl_mechanism = 'OAUTHBEARER'", "oauth2.token_url"),
        ("oauth2.client_id = 'jetsink'", "oauth2.token_url"),
        (
            "user = 'me'\noauth2.token_url = 'https://localhost/'",
            "cannot be used with OAUTHBEARER",
        ),
        ("journal_size = '1 KiB'", "64 KiB"),
    ] {
        let error = error_of(&format!("{MINIMAL}{lines}"));
        assert!(error.contains(expected), "{lines}: {error}");
    }
    for brokers in [
        "me:CANARY@localhost:9092",
        "SASL_SSL://localhost:9092",
        "localhost:99999",
        "localhost,",
    ] {
        let error = error_of(&format!("brokers = '{brokers}'\ntopic = 'orders'"));
        assert!(error.contains("not a list of hosts"), "{error}");
    }
    for topic in ["a/b", "__consumer_offsets", "jetsink.{subject}.journal"] {
        let error = error_of(&format!("brokers = 'localhost'\ntopic = '{topic}'"));
        assert!(error.contains("sink.kafka.topic"), "{error}");
    }
}

#[test]
fn properties_are_shown_without_their_values() {
    let properties = "[sink.kafka.properties]\n'ssl.key.password' = 'CANARY'\nlinger.ms = 7\n\
                      'client.rack' = 'CANARY'\nacks = 'all'\n\
                      'ssl.key.pem' = \"-----BEGIN PRIVATE KEY-----\\nCANARY\"";
    let loaded = configuration(&format!("{MINIMAL}{properties}")).unwrap();
    let shown = format!(
        "{loaded:?} {} {}",
        loaded.effective.to_toml(),
        loaded.effective.to_json()
    );
    assert!(!shown.contains("CANARY"), "{shown}");
    assert!(shown.contains(r#""linger.ms" = "[redacted]""#), "{shown}");
}
