//! The data for `jetsink config import`: the configuration keys of nats-sinks 0.4.3, and jetsink's
//! equivalent for each.

use super::translate::Equivalent::{
    self, Always, Combined, Is, List, Named, Never, OneOf, Secret, Servers, Tables, Templates,
    Text, Url,
};

/// Sections that nats-sinks ignores unless `enabled` is true, each with the settings that turn the
/// same feature off in jetsink.
pub(super) const DISABLED_SECTIONS: &[(&str, &[(&str, &str)])] = &[
    ("advisories", &[]),
    ("custody", &[]),
    ("dead_letter", &[]),
    ("delivery.priority_lanes", &[]),
    ("message_authenticity", &[]),
    ("metrics", &[]),
    (
        "mission_metadata",
        &[("message_metadata.mission_metadata_header", "Not-Read")],
    ),
    ("plugins", &[]),
    ("pre_sink_policy", &[]),
    ("push_consumer", &[]),
    ("routing", &[]),
    ("security_labels", &[]),
    // These limits are unreachable: a server accepts at most 64 MiB, and JSON escaping makes a byte
    // at most six times as long.
    (
        "size_policy",
        &[
            ("size_policy.max_payload_bytes", "64 MiB"),
            ("size_policy.max_header_count", "67108864"),
            ("size_policy.max_header_name_bytes", "64 MiB"),
            ("size_policy.max_header_value_bytes", "64 MiB"),
            ("size_policy.max_headers_bytes", "64 MiB"),
            ("size_policy.max_label_count", "67108864"),
            ("size_policy.max_label_bytes", "64 MiB"),
            ("size_policy.max_labels_bytes", "64 MiB"),
            ("size_policy.max_standard_metadata_bytes", "1 GiB"),
            ("size_policy.max_normalized_record_bytes", "1 GiB"),
        ],
    ),
];

/// Defaults of nats-sinks that must be translated even if the file omits the key. Each entry has
/// the section, the key and the default value.
pub(super) const DEFAULTS: &[(&str, &str, &str)] = &[
    ("", "consumer_management", "{}"),
    ("", "mission_metadata", "{}"),
    ("", "size_policy", "{}"),
    ("consumer_management", "mode", "create_if_missing"),
    ("message_authenticity.rules[]", "algorithm", "hmac-sha256"),
    ("nats", "url", "nats://localhost:4222"),
    ("sink.file", "partition_by_subject", "true"),
    ("sink.http", "body_format", "envelope"),
    // nats-sinks has no such key: it always sends one message after the other.
    ("sink.http", "order", "stream"),
    ("sink.mysql", "table", "NATS_SINK_EVENTS"),
    ("sink.s3", "compression", "none"),
    ("sink.s3", "object_format", "envelope"),
];

/// Sections whose keys have the same name and meaning in jetsink, unless this file lists them.
pub(super) const UNCHANGED_SECTIONS: &[&str] = &[
    "dead_letter.",
    "message_authenticity.",
    "pre_sink_policy.",
    "security_labels.",
    "size_policy.",
];

/// Keys that are dropped silently, because jetsink behaves that way anyway or does not need them.
pub(super) const NO_EFFECT: &str = "
    nats.no_echo nats.reconnect_time_wait_seconds nats.max_reconnect_attempts nats.max_outstanding_pings
    nats.pending_size_bytes nats.drain_timeout_seconds
    delivery.batch_timeout_ms delivery.max_in_flight_batches delivery.ack_policy delivery.prefer_safe_duplication
    delivery.in_progress delivery.ack_confirmation.timeout_ms delivery.ack_confirmation.unsupported_action
    dead_letter.enabled mission_metadata.enabled size_policy.enabled
    sink.file.mode sink.file.compression_level sink.file.fsync
    sink.http.allow_http_for_local_testing sink.http.user_agent sink.http.max_response_bytes
    sink.http.include_custody sink.http.idempotency.enabled sink.http.idempotency.required sink.http.retry
    sink.mysql.connection_timeout sink.mysql.pool_name sink.mysql.pool_size
    sink.s3.allow_http_for_local_testing sink.s3.profile_name sink.s3.durability sink.s3.request_timeout_seconds
    sink.s3.max_retries sink.s3.retry_backoff_ms sink.s3.retry_max_backoff_ms sink.s3.retry_backoff_mode
    sink.s3.retry_backoff_multiplier sink.s3.retry_jitter";

/// Keys for storing one S3 object per message. They are dropped silently, because the message about
/// `object_format` already says that jetsink stores many messages per object.
pub(super) const OF_SINGLE_OBJECTS: &str = "
    sink.s3.key_prefix sink.s3.object_suffix sink.s3.sidecar_suffix sink.s3.metadata_mode sink.s3.content_type
    sink.s3.max_key_bytes sink.s3.max_metadata_bytes";

const ONE_SINK_EACH: &str =
    "each sink needs its own pipeline: for the sink fanout, import with --output DIRECTORY";
const NO_WEBSOCKET_HEADERS: &str =
    "jetsink sends no headers with the WebSocket upgrade: authenticate with the keys of [nats]";
const NO_PROFILES: &str =
    "jetsink checks no profiles; allowed_mission_metadata_keys of a rule limits the keys";
const FULL_RECORD: &str = "a full record includes the field that this key hides from the endpoint; set sink.http.record = \"payload\"";
const DATABASES: &str = "add a [sink]: jetsink writes to PostgreSQL, MySQL, SQLite and ClickHouse";
const NEWEST_WINS: &str = "with key, the newest message replaces all columns of its row";
const OVER_HTTP: &str = "add a [sink]: its http sink can send to a service that passes messages on";

/// Maps each key of nats-sinks to its translation. If a key has two entries, both apply.
///
/// Most variants name the jetsink setting that gets the value, and `Named` also renames values.
/// Below `rules[]`, that setting is relative to the rule. `Always(value, advice)` and `OneOf` mean
/// that jetsink behaves as with the given value, so any other value prints the advice.
/// `Never(advice)` is a feature that jetsink lacks.
pub(super) const KEYS: &[(&str, Equivalent)] = &[
    ("nats.url", Servers),
    ("nats.urls", Servers),
    ("nats.stream", Is("consumer.stream")),
    ("nats.consumer", Is("consumer.durable")),
    ("nats.subject", List("consumer.filter_subjects")),
    (
        "nats.durable",
        Always("true", "jetsink needs a durable, and creates it"),
    ),
    ("nats.name", Is("nats.name")),
    ("nats.user", Is("nats.user")),
    (
        "nats.password",
        Secret("nats.password_file", "nats-password"),
    ),
    ("nats.password_env", Is("nats.password_env")),
    ("nats.token", Secret("nats.token_file", "nats-token")),
    ("nats.token_env", Is("nats.token_env")),
    ("nats.creds_file", Is("nats.credentials_file")),
    ("nats.nkey_seed_file", Is("nats.nkey_seed_file")),
    ("nats.tls_ca_file", Is("nats.tls.ca_file")),
    ("nats.tls_cert_file", Is("nats.tls.certificate_file")),
    ("nats.tls_key_file", Is("nats.tls.key_file")),
    (
        "nats.tls_verify",
        Always(
            "true",
            "jetsink always verifies servers: set nats.tls.ca_file",
        ),
    ),
    ("nats.websocket_headers", Never(NO_WEBSOCKET_HEADERS)),
    ("nats.websocket_headers_env", Never(NO_WEBSOCKET_HEADERS)),
    (
        "nats.allow_reconnect",
        Always("true", "jetsink always connects again"),
    ),
    ("nats.connect_timeout_seconds", Is("nats.connect_timeout")),
    ("nats.ping_interval_seconds", Is("nats.ping_interval")),
    // In nats-sinks, `reconcile` also refuses a durable that differs.
    (
        "consumer_management.mode",
        Named(
            "consumer.mode",
            &[("bind_only", "bind"), ("reconcile", "create_if_missing")],
        ),
    ),
    (
        "consumer_management.filter_subjects",
        List("consumer.filter_subjects"),
    ),
    (
        "consumer_management.deliver_policy",
        Is("consumer.deliver_policy"),
    ),
    (
        "consumer_management.replay_policy",
        Always("instant", "jetsink reads as fast as it can"),
    ),
    (
        "consumer_management.ack_wait_seconds",
        Is("consumer.ack_wait"),
    ),
    (
        "consumer_management.max_deliver",
        Is("consumer.max_deliver"),
    ),
    (
        "consumer_management.backoff_seconds",
        Is("consumer.backoff"),
    ),
    (
        "consumer_management.max_ack_pending",
        Is("consumer.max_ack_pending"),
    ),
    (
        "consumer_management.max_waiting",
        Is("consumer.max_waiting"),
    ),
    (
        "consumer_management.headers_only",
        Named(
            "consumer.headers_only",
            &[("true", "expected"), ("false", "refused")],
        ),
    ),
    ("consumer_management.num_replicas", Is("consumer.replicas")),
    (
        "consumer_management.memory_storage",
        Named("consumer.storage", &[("true", "memory"), ("false", "file")]),
    ),
    ("consumer_management.metadata", Is("consumer.metadata")),
    (
        "push_consumer",
        Never("jetsink pulls: see docs/guides/consumers.md#taking-over-from-another-program"),
    ),
    ("delivery.batch_size", Is("delivery.batch_size")),
    (
        "delivery.max_retries",
        Always(
            "5",
            "jetsink tries until the sink works; see delivery.max_attempts",
        ),
    ),
    ("delivery.retry_backoff_ms", Is("delivery.retry.initial")),
    ("delivery.retry_backoff_max_ms", Is("delivery.retry.max")),
    (
        "delivery.retry_backoff_mode",
        Always(
            "exponential",
            "set delivery.retry.multiplier; 1.0 is a fixed delay",
        ),
    ),
    (
        "delivery.retry_backoff_multiplier",
        Is("delivery.retry.multiplier"),
    ),
    (
        "delivery.retry_jitter",
        Always("full", "set delivery.retry.jitter"),
    ),
    (
        "delivery.temporary_failure_action",
        Always("nak", "jetsink keeps the messages and tries again"),
    ),
    (
        "delivery.priority_lanes",
        Never("run one jetsink for each priority, with its own durable and subject"),
    ),
    (
        "delivery.ack_confirmation.enabled",
        Is("delivery.ack_confirmation.enabled"),
    ),
    (
        "logging.level",
        Named(
            "logging.filter",
            &[("WARNING", "warn"), ("CRITICAL", "error")],
        ),
    ),
    (
        "logging.payload_logging",
        Always(
            "false",
            "jetsink logs no payloads: jetsink dlq show prints them",
        ),
    ),
    (
        "metrics",
        Never("set admin.listen = \"127.0.0.1:9464\": Prometheus reads /metrics there"),
    ),
    (
        "advisories",
        Never(
            "jetsink dlq init creates a stream for them, and the daemon makes dead letters of them",
        ),
    ),
    (
        "message_metadata.priority.header",
        Is("message_metadata.priority_header"),
    ),
    (
        "message_metadata.priority.default",
        Is("message_metadata.default_priority"),
    ),
    (
        "message_metadata.classification.header",
        Is("message_metadata.classification_header"),
    ),
    (
        "message_metadata.classification.default",
        Is("message_metadata.default_classification"),
    ),
    (
        "message_metadata.labels.header",
        Is("message_metadata.labels_header"),
    ),
    (
        "message_metadata.labels.default",
        List("message_metadata.default_labels"),
    ),
    ("message_metadata.rules", Tables("message_metadata.rules")),
    ("message_metadata.rules[].subject", Is("subject")),
    ("message_metadata.rules[].priority", Text("priority")),
    (
        "message_metadata.rules[].classification",
        Text("classification"),
    ),
    ("message_metadata.rules[].labels", List("labels")),
    (
        "mission_metadata.header",
        Is("message_metadata.mission_metadata_header"),
    ),
    (
        "mission_metadata.default",
        Is("message_metadata.default_mission_metadata"),
    ),
    ("mission_metadata.rules", Tables("message_metadata.rules")),
    ("mission_metadata.rules[].subject", Is("subject")),
    (
        "mission_metadata.rules[].metadata",
        Text("mission_metadata"),
    ),
    (
        "mission_metadata.max_bytes",
        Always(
            "8192",
            "set size_policy.max_mission_metadata_bytes, at most 8 KiB",
        ),
    ),
    ("mission_metadata.allowed_profiles", Never(NO_PROFILES)),
    ("mission_metadata.profiles", Never(NO_PROFILES)),
    ("security_labels.default", Is("security_labels.default")),
    ("security_labels.rules", Tables("security_labels.rules")),
    ("security_labels.rules[].profile", Text("profile")),
    (
        "message_authenticity.rules",
        Tables("message_authenticity.rules"),
    ),
    (
        "message_authenticity.rules[].key_b64",
        Secret("key_file", "signature-key"),
    ),
    ("message_authenticity.rules[].key_b64_env", Is("key_env")),
    (
        "custody",
        Never(
            "jetsink makes no hashes; payload_mode = \"text_envelope\" stores the SHA-256 of each payload",
        ),
    ),
    ("pre_sink_policy.rules", Tables("pre_sink_policy.rules")),
    (
        "pre_sink_policy.rules[].required_labels",
        List("required_labels"),
    ),
    ("routing", Never(ONE_SINK_EACH)),
    ("sinks", Never(ONE_SINK_EACH)),
    ("plugins", Never("see docs/guides/writing-a-sink.md")),
    ("sink.fanout", Never(ONE_SINK_EACH)),
    ("sink.oracle", Never(DATABASES)),
    ("sink.oracle_nosql", Never(DATABASES)),
    ("sink.coherence", Never(OVER_HTTP)),
    ("sink.foundry", Never(OVER_HTTP)),
    ("sink.gotham", Never(OVER_HTTP)),
    (
        "sink.spool",
        Never("add a [sink] for the destination: messages wait on the stream while it is down"),
    ),
    ("sink.file.type", Named("sink.type", &[("file", "files")])),
    ("sink.file.directory", Is("sink.files.directory")),
    (
        "sink.file.create_directory",
        Always(
            "true",
            "jetsink creates a missing directory: mount its disk first",
        ),
    ),
    (
        "sink.file.filename_strategy",
        Always(
            "stream_sequence",
            "jetsink names files by stream and sequence",
        ),
    ),
    (
        "sink.file.duplicate_policy",
        Always("skip_existing", "jetsink never writes a message again"),
    ),
    ("sink.file.payload_mode", Is("sink.files.payload_mode")),
    (
        "sink.file.extension",
        Always(".json", "jetsink names the files .json"),
    ),
    (
        "sink.file.compression",
        Always(
            "none",
            "choose sink.type = \"file\": it compresses files of many messages",
        ),
    ),
    (
        "sink.file.include_metadata",
        Always("true", "a full record always has the headers"),
    ),
    (
        "sink.file.partition_by_subject",
        Named(
            "sink.files.partition",
            &[("true", "subject"), ("false", "none")],
        ),
    ),
    (
        "sink.file.pretty",
        Always("false", "jq prints the files with line breaks"),
    ),
    ("sink.http.type", Is("sink.type")),
    ("sink.http.order", Is("delivery.order")),
    ("sink.http.url", Url("sink.http.url", "sink.http.url_file")),
    (
        "sink.http.endpoint_allowed_hosts",
        Never(
            "jetsink has no such list; it sends only to the host of sink.http.url, and follows no redirects",
        ),
    ),
    ("sink.http.include_metadata", Always("true", FULL_RECORD)),
    (
        "sink.http.include_mission_metadata",
        Always("true", FULL_RECORD),
    ),
    (
        "sink.http.include_security_labels",
        Always("true", FULL_RECORD),
    ),
    ("sink.http.method", Is("sink.http.method")),
    (
        "sink.http.body_format",
        Named("sink.http.record", &[("envelope", "full")]),
    ),
    (
        "sink.http.body_format",
        Always(
            "payload",
            "the endpoint gets other fields: see docs/reference/formats.md#records",
        ),
    ),
    ("sink.http.headers", Templates("sink.http.headers")),
    (
        "sink.http.headers_env",
        Secret("sink.http.headers_file", "http-headers"),
    ),
    (
        "sink.http.request_timeout_seconds",
        Always("10.0", "delivery.write_timeout is the deadline of a batch"),
    ),
    (
        "sink.http.max_request_bytes",
        Always("1048576", "set size_policy.max_payload_bytes"),
    ),
    (
        "sink.http.success_statuses",
        Always(
            "[200,201,202,204]",
            "set sink.http.statuses, such as { 409 = \"stored\" }",
        ),
    ),
    (
        "sink.http.retry_statuses",
        Always(
            "[408,425,429,500,502,503,504]",
            "set sink.http.statuses, such as { 404 = \"retry\" }",
        ),
    ),
    ("sink.http.payload_mode", Is("sink.http.payload_mode")),
    (
        "sink.http.idempotency.header",
        Always(
            "Idempotency-Key",
            "add it to sink.http.headers: \"{idempotency_key}\"",
        ),
    ),
    (
        "sink.http.idempotency.strategy",
        Always("idempotency_key", "add a header to sink.http.headers"),
    ),
    ("sink.mysql.type", Named("sink.type", &[])),
    ("sink.mysql.url", Combined("sink.mysql.url")),
    ("sink.mysql.columns", Combined("sink.mysql.columns")),
    ("sink.mysql.key", Combined("sink.mysql.key")),
    (
        "sink.mysql.password",
        Secret("sink.mysql.password_file", "mysql-password"),
    ),
    ("sink.mysql.password_env", Is("sink.mysql.password_env")),
    ("sink.mysql.ssl_ca", Is("sink.mysql.ca_file")),
    ("sink.mysql.ssl_cert", Is("sink.mysql.certificate_file")),
    ("sink.mysql.ssl_key", Is("sink.mysql.key_file")),
    (
        "sink.mysql.ssl_verify_identity",
        Always(
            "true",
            "jetsink verifies both the CA and the host name; ssl-mode=REQUIRED in the URL turns both checks off",
        ),
    ),
    ("sink.mysql.table", Is("sink.mysql.table")),
    (
        "sink.mysql.table",
        Never(
            "jetsink fills neither METADATA_JSON nor the columns …_EPOCH_NS, and an existing table needs an ALTER TABLE: see docs/guides/migrating.md#mysql",
        ),
    ),
    (
        "sink.mysql.table_routes",
        Never(
            "every message would go into one table: set sink.mysql.tables, or run a pipeline for each route; see docs/guides/migrating.md#mysql",
        ),
    ),
    ("sink.mysql.mode", Always("upsert", NEWEST_WINS)),
    (
        "sink.mysql.upsert_update_columns",
        Always("null", NEWEST_WINS),
    ),
    ("sink.mysql.payload_mode", Is("sink.mysql.payload_mode")),
    (
        "sink.s3.type",
        Named("sink.type", &[("s3", "object_store")]),
    ),
    // `combine_keys` has already joined the bucket and the prefix into a URL.
    ("sink.s3.bucket", Is("sink.object_store.url")),
    ("sink.s3.endpoint_url", Is("sink.object_store.endpoint")),
    ("sink.s3.region_name", Is("sink.object_store.region")),
    ("sink.s3.payload_mode", Is("sink.object_store.payload_mode")),
    (
        "sink.s3.compression",
        Named(
            "sink.object_store.format",
            &[("none", "ndjson"), ("gzip", "ndjson.gz")],
        ),
    ),
    (
        "sink.s3.object_format",
        Never(
            "objects are named differently, and each holds many full records with their headers: see docs/guides/object-storage.md",
        ),
    ),
    (
        "sink.s3.key_strategy",
        OneOf(
            &["idempotency_key", "stream_sequence"],
            "jetsink recognizes a repeated message by stream and sequence",
        ),
    ),
    (
        "sink.s3.duplicate_policy",
        Always("skip_existing", "jetsink never writes a message again"),
    ),
    (
        "sink.s3.object_metadata",
        Never("jetsink sets no metadata on objects"),
    ),
    (
        "sink.s3.max_object_bytes",
        Always("16777216", "set size_policy.max_payload_bytes"),
    ),
    (
        "sink.s3.server_side_encryption",
        Always(
            "none",
            "to request server-side encryption, set the variable AWS_SERVER_SIDE_ENCRYPTION=AES256",
        ),
    ),
    (
        "sink.s3.credential_mode",
        OneOf(
            &["default_chain", "environment"],
            "jetsink reads no profiles: set sink.object_store.access_key_id and secret_access_key_file",
        ),
    ),
    (
        "sink.s3.aws_access_key_id_env",
        Always("AWS_ACCESS_KEY_ID", "name the variable AWS_ACCESS_KEY_ID"),
    ),
    (
        "sink.s3.aws_secret_access_key_env",
        Always(
            "AWS_SECRET_ACCESS_KEY",
            "name the variable AWS_SECRET_ACCESS_KEY",
        ),
    ),
    (
        "sink.s3.aws_session_token_env",
        Always("AWS_SESSION_TOKEN", "name the variable AWS_SESSION_TOKEN"),
    ),
];
