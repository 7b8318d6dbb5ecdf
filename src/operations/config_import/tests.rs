use std::path::Path;

use jetsink_config::{self as config, Environment, Loaded};
use serde_json::{Value, json};

use super::keys::KEYS;
use super::translate::{Equivalent, Translation, translate};

/// Translates a nats-sinks configuration. Returns the TOML, the keys that were left out, and the
/// loaded settings.
fn import(theirs: &Value) -> (String, Vec<String>, Loaded) {
    let Translation { settings, left_out } = translate(theirs.as_object().unwrap());
    let text = super::sections_as_toml(&settings).unwrap();
    let loaded = config::parse(&text, Path::new("c.toml"), &Environment::default());
    let loaded = loaded.unwrap_or_else(|error| panic!("{error}\n{text}"));
    let keys = left_out
        .iter()
        .map(|line| line.split(':').next().unwrap().to_owned())
        .collect();
    (text, keys, loaded)
}

#[track_caller]
fn assert_settings(loaded: &Loaded, expected: &Value) {
    for (key, value) in expected.as_object().unwrap() {
        let entry = loaded
            .effective
            .entries()
            .iter()
            .find(|entry| entry.path == *key);
        assert_eq!(
            entry.unwrap_or_else(|| panic!("{key}")).value.as_ref(),
            Some(value),
            "{key}"
        );
    }
}

/// `sink` and what else an example needs.
fn example(sink: &Value, others: &Value) -> Value {
    let mut theirs = json!({
        "nats": { "url": "nats://127.0.0.1:4222", "stream": "ORDERS", "consumer": "archive", "subject": "orders.>" },
        "sink": sink,
    });
    theirs
        .as_object_mut()
        .unwrap()
        .extend(others.as_object().unwrap().clone());
    theirs
}

#[test]
fn a_pipeline_into_files() {
    let (_, left_out, loaded) = import(&json!({
        "nats": {
            "url": "nats://localhost:4222", "urls": ["tls://a.example:4222", "tls://b.example:4222"],
            "stream": "ORDERS", "consumer": "archive", "subject": "orders.>", "durable": true,
            "user": "archive", "password_env": "NATS_PASSWORD", "tls_ca_file": "/etc/ca.pem", "connect_timeout_seconds": 3
        },
        "consumer_management": {
            "mode": "bind_only", "max_deliver": 20, "backoff_seconds": [1.5, 90], "headers_only": false,
            "metadata": { "team": "orders" }
        },
        "delivery": {
            "batch_size": 64, "batch_timeout_ms": 1000, "ack_policy": "after_sink_commit", "retry_backoff_ms": 1500,
            "temporary_failure_action": "nak", "in_progress": { "enabled": true, "interval_ms": 5000 }
        },
        "dead_letter": { "enabled": true, "subject": "dlq.orders", "include_headers": false },
        "logging": { "level": "WARNING", "payload_logging": false },
        "size_policy": { "enabled": true, "max_payload_bytes": 65536 },
        "sink": {
            "type": "file", "directory": "/var/lib/orders", "duplicate_policy": "skip_existing", "extension": ".json",
            "payload_mode": "json_only", "fsync": true
        }
    }));
    assert_eq!(left_out, [""; 0]);
    assert_settings(
        &loaded,
        &json!({
            "nats.servers": ["tls://a.example:4222", "tls://b.example:4222"],
            "nats.user": "archive",
            "nats.password_env": "NATS_PASSWORD",
            "nats.tls.ca_file": "/etc/ca.pem",
            "nats.connect_timeout": "3s",
            "consumer.stream": "ORDERS",
            "consumer.durable": "archive",
            "consumer.filter_subjects": ["orders.>"],
            "consumer.mode": "bind",
            "consumer.max_deliver": 20,
            "consumer.backoff": ["1s500ms", "1m30s"],
            "consumer.headers_only": "refused",
            "consumer.metadata": "{\"team\":\"orders\"}",
            "delivery.batch_size": 64,
            "delivery.retry.initial": "1s500ms",
            "dead_letter.subject": "dlq.orders",
            "dead_letter.include_headers": false,
            "dead_letter.include_payload": true,
            "logging.filter": "warn",
            "size_policy.max_payload_bytes": "64 KiB",
            "size_policy.max_header_count": 128,
            "sink.type": "files",
            "sink.files.directory": "/var/lib/orders",
            "sink.files.partition": "subject",
            "sink.files.payload_mode": "json_only",
        }),
    );
}

#[test]
fn a_pipeline_to_an_endpoint() {
    let sink = json!({
        "type": "http", "url": "https://example.com/hook", "method": "PUT", "body_format": "payload",
        "headers": { "X-Route": "{a}" }, "headers_env": { "Authorization": "HOOK_TOKEN" },
        "success_statuses": [200, 201, 202, 204]
    });
    let (text, left_out, loaded) = import(&example(&sink, &json!({})));
    assert_eq!(left_out, ["sink.headers_env"]);
    assert!(
        text.contains("url = \"https://example.com/hook\""),
        "{text}"
    );
    assert_settings(
        &loaded,
        &json!({
            "sink.type": "http",
            "sink.http.url": "https://example.com/[redacted]",
            "sink.http.method": "PUT",
            "sink.http.record": "payload",
            "sink.http.headers": { "X-Route": "{{a}}" },
            "sink.http.headers_file": "/run/secrets/http-headers",
            "delivery.order": "stream",
            "consumer.mode": "create_if_missing",
        }),
    );
}

#[test]
fn the_same_messages_pass_the_checks() {
    let (_, left_out, loaded) = import(&example(
        &json!({ "type": "file", "directory": "/a", "partition_by_subject": false }),
        &json!({
            "message_metadata": {
                "priority": { "header": "Priority", "default": "routine" },
                "labels": { "default": "a;b" },
                "rules": [{ "subject": "orders.new", "priority": null, "labels": "x;y" }]
            },
            "mission_metadata": {
                "enabled": true, "default": { "unit": 7 }, "rules": [{ "subject": "orders.new", "metadata": null }]
            },
            "message_authenticity": {
                "enabled": true,
                "rules": [
                    { "subject": "orders.new", "key_id": "a", "key_b64_env": "KEY_A", "signed_fields": ["subject"] },
                    { "subject": "orders.open", "enabled": false, "key_id": "b", "key_b64_env": "KEY_B" }
                ]
            },
            "pre_sink_policy": {
                "enabled": true, "unmatched_subject_action": "allow",
                "rules": [{ "subject": "orders.>", "required_labels": "x", "max_payload_bytes": 20_000_000, "allowed_mission_metadata_keys": null }]
            }
        }),
    ));
    assert_eq!(left_out, [""; 0]);
    assert_settings(
        &loaded,
        &json!({
            "message_metadata.priority_header": "Priority",
            "message_metadata.default_priority": "routine",
            "message_metadata.default_labels": ["a;b"],
            "message_metadata.default_mission_metadata": "{\"unit\":7}",
            "message_metadata.mission_metadata_header": "Nats-Sinks-Mission-Metadata",
            "message_metadata.rules": [
                { "subject": "orders.new", "priority": "", "labels": ["x;y"] },
                { "subject": "orders.new", "mission_metadata": "" }
            ],
            "message_authenticity.rules": [
                {
                    "subject": "orders.new", "enabled": true, "algorithm": "hmac-sha256", "key_id": "a", "key_env": "KEY_A",
                    "signed_fields": ["subject"]
                },
                { "subject": "orders.open", "enabled": false, "signed_fields": ["subject", "message_id"] }
            ],
            "pre_sink_policy.unmatched_subject_action": "allow",
            // nats-sinks checks no sizes unless `size_policy` is on.
            "size_policy.max_payload_bytes": "64 MiB",
            "sink.files.partition": "none",
        }),
    );
}

#[test]
fn missing_feature_is_named_with_a_remedy() {
    let theirs = example(
        &json!({ "type": "file", "directory": "/a", "compression": "gzip", "colour": "red" }),
        &json!({
            "encryption": { "enabled": true, "key_b64_env": "KEY" },
            "custody": { "enabled": false, "algorithm": "sha512" },
            "metrics": { "enabled": true },
            "delivery": { "max_retries": 9 },
        }),
    );
    let left_out = translate(theirs.as_object().unwrap()).left_out;
    let expected = [
        "delivery.max_retries: jetsink tries until the sink works; see delivery.max_attempts",
        "metrics: set admin.listen = \"127.0.0.1:9464\": Prometheus reads /metrics there",
        "sink.colour: nats-sinks 0.4.3 does not have this key",
        "sink.compression: choose sink.type = \"file\": it compresses files of many messages",
    ];
    assert_eq!(left_out, expected);
}

#[test]
fn a_pipeline_into_a_bucket() {
    let sink = json!({
        "type": "s3", "bucket": "events", "prefix": "a/b", "endpoint_url": "https://s3.example", "region_name": "eu",
        "compression": "gzip", "key_strategy": "stream_sequence", "credential_mode": "environment",
        "aws_access_key_id_env": "AWS_ACCESS_KEY_ID", "aws_secret_access_key_env": "AWS_SECRET_ACCESS_KEY"
    });
    let (_, left_out, loaded) = import(&example(&sink, &json!({})));
    assert_eq!(left_out, ["sink.object_format"]);
    assert_settings(
        &loaded,
        &json!({
            "sink.type": "object_store",
            "sink.object_store.url": "s3://events/a/b",
            "sink.object_store.endpoint": "https://s3.example",
            "sink.object_store.region": "eu",
            "sink.object_store.format": "ndjson.gz",
        }),
    );
}

#[test]
fn encryption_is_translated_whenever_any_subject_has_it() {
    let files = json!({ "type": "file", "directory": "/a" });
    for (encryption, is_translated) in [
        (
            json!({ "enabled": false, "rules": [{ "subject": "a", "enabled": true }] }),
            true,
        ),
        (
            json!({ "rules": [{ "subject": "a", "enabled": false }, { "subject": "b" }] }),
            true,
        ),
        (json!({ "enabled": "yes" }), true),
        (
            json!({ "enabled": false, "key_id": "k", "rules": [{ "subject": "a", "enabled": false }] }),
            false,
        ),
        (json!({ "key_id": "k" }), false),
    ] {
        let (_, left_out, loaded) = import(&example(&files, &json!({ "encryption": encryption })));
        let key_ids = loaded.settings.gate.encryption.key_ids();
        assert_eq!(key_ids.len(), usize::from(is_translated), "{encryption}");
        // None of these names a key, so the operator must write its file.
        assert_eq!(left_out.len(), key_ids.len(), "{encryption}");
    }
}

#[test]
fn a_rule_that_their_encryption_meets_only_in_part_stays_and_is_named() {
    let files = json!({ "type": "file", "directory": "/a" });
    let policy = json!({ "enabled": true, "rules": [{ "subject": "orders.>", "require_encrypted_payload": true }] });
    let (text, left_out, _) = import(&example(
        &files,
        &json!({ "pre_sink_policy": policy, "encryption": { "rules": [{ "subject": "orders.eu" }] } }),
    ));
    assert_eq!(
        left_out,
        [
            "encryption.rules[0].key_b64",
            "pre_sink_policy.rules[0].require_encrypted_payload"
        ]
    );
    assert!(text.contains("require_encrypted_payload = true"), "{text}");
    assert_eq!(
        import(&example(&files, &json!({ "pre_sink_policy": policy }))).1,
        [""; 0]
    );
}

#[test]
fn the_protections_of_a_sink_are_named() {
    let http = json!({ "type": "http", "url": "https://example.com" });
    let s3 = json!({ "type": "s3", "bucket": "events" });
    for (sink, key, value) in [
        (
            &json!({ "type": "file", "directory": "/a" }),
            "create_directory",
            json!(false),
        ),
        (&http, "endpoint_allowed_hosts", json!(["example.com"])),
        (&http, "include_metadata", json!(false)),
        (&http, "include_mission_metadata", json!(false)),
        (&http, "include_security_labels", json!(false)),
        (&http, "url", json!("https://example.com/hook?key=CANARY")),
        (&s3, "server_side_encryption", json!("AES256")),
        (&s3, "credential_mode", json!("profile")),
    ] {
        let mut sink = sink.clone();
        sink[key] = value;
        let (text, left_out, _) = import(&example(&sink, &json!({})));
        assert!(
            left_out.contains(&format!("sink.{key}")),
            "{key}: {left_out:?}"
        );
        assert!(!text.contains("CANARY"), "{text}");
    }
}

#[test]
fn no_secret_is_printed() {
    let (text, left_out, loaded) = import(&json!({
        "nats": { "urls": ["nats://u:CANARY@h", "nats://i"], "stream": "S", "consumer": "c", "subject": "a" },
        "message_authenticity": {
            "enabled": true, "rules": [{ "subject": "a", "algorithm": "ed25519", "key_id": "k", "key_b64": "CANARY" }]
        },
        "sink": { "type": "file", "directory": "/a" }
    }));
    assert_eq!(
        left_out,
        ["message_authenticity.rules[0].key_b64", "nats.urls"]
    );
    assert!(!text.contains("CANARY"), "{text}");
    let expected = json!({
        "nats.servers": ["nats://h", "nats://i"], "nats.user": "u", "nats.password_file": "/run/secrets/nats-password"
    });
    assert_settings(&loaded, &expected);
}

#[test]
fn each_key_leads_to_a_setting() {
    let schema = config::schema();
    for (theirs, here) in KEYS.iter().filter(|(theirs, _)| !theirs.contains("[]")) {
        let (Equivalent::Is(own)
        | Equivalent::Combined(own)
        | Equivalent::Named(own, _)
        | Equivalent::List(own)
        | Equivalent::Tables(own)
        | Equivalent::Url(_, own)
        | Equivalent::Secret(own, _)) = here
        else {
            continue;
        };
        let pointer = format!("/properties/{}", own.replace('.', "/properties/"));
        assert!(
            schema.pointer(&pointer).is_some(),
            "{theirs} leads to {own}"
        );
    }
}
