//! librdkafka's own settings, passed through. Any value can be a secret.

use std::collections::BTreeMap;

use jetsink_base::secret::Secret;
use jetsink_base::value::Checks;
use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaConfRes;
use serde::Deserialize;

/// Other names of the properties that jetsink sets or refuses. With two names of one property, the
/// order of a hash map would decide.
const ALIASES: [(&str, &str); 6] = [
    ("request.required.acks", "acks"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("compression.codec", "compression.type"),
];

/// Properties for which the sink has a key.
const WITH_KEY: [(&str, &str); 9] = [
    ("bootstrap.servers", "brokers"),
    ("security.protocol", "tls and sink.kafka.user"),
    ("sasl.mechanism", "sasl_mechanism"),
    ("sasl.username", "user"),
    ("sasl.password", "password_file"),
    ("ssl.ca.location", "ca_file"),
    ("ssl.certificate.location", "certificate_file"),
    ("ssl.key.location", "key_file"),
    (
        "transactional.id",
        "transactional and sink.kafka.transactional_prefix",
    ),
];

/// `[sink.kafka.properties]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(super) struct Properties(BTreeMap<String, Secret>);

impl Properties {
    /// Each property by its usual name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter();
        all.map(|(name, value)| (usual_name(name), value.expose()))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let mut all = self.iter();
        all.find_map(|(other, value)| (other == name).then_some(value))
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.retain(|other, _| usual_name(other) != name);
    }

    pub(super) fn is_idempotence_disabled(&self) -> bool {
        self.get("enable.idempotence").is_some_and(is_false)
    }

    pub(super) fn has_compression(&self) -> bool {
        self.get("compression.type")
            .is_some_and(|codec| !codec.eq_ignore_ascii_case("none"))
    }

    /// The values to hide in librdkafka's texts. Short numbers and switches would garble them.
    pub(super) fn secrets(&self) -> Vec<Secret> {
        let is_plain = |name: &str, value: &str| {
            let is_number = value.parse::<i32>().is_ok();
            !name.contains("password") && (is_number || matches!(value, "true" | "false" | "all"))
        };
        let hidden = self.iter().filter(|(name, value)| !is_plain(name, value));
        hidden.map(|(_, value)| Secret::new(value.into())).collect()
    }

    pub(super) fn check(&self, transactional: bool, checks: &mut Checks<'_>) {
        for (written, value) in &self.0 {
            let (name, value) = (usual_name(written), value.expose());
            let problem = conflict(name, value, transactional).or_else(|| invalid(name, value));
            if let Some((what, remedy)) = problem {
                checks.refuse(&format!("properties.{written}"), what, remedy);
            }
        }
        let verification = self.get("enable.ssl.certificate.verification");
        if verification.is_some_and(is_false) {
            checks.warn(
                "sink.kafka.properties switches certificate verification off, so any server can \
                 pose as a broker; set sink.kafka.ca_file instead",
            );
        }
    }
}

/// librdkafka also accepts the properties of topics with a prefix.
fn usual_name(name: &str) -> &str {
    let of_client = ["topic.metadata.", "topic.blacklist"];
    let name = match name.strip_prefix("topic.") {
        Some(rest) if !of_client.iter().any(|start| name.starts_with(start)) => rest,
        Some(_) | None => name,
    };
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    alias.map_or(name, |(_, usual)| usual)
}

fn is_false(value: &str) -> bool {
    let mut spellings = ["false", "f", "0"].into_iter();
    spellings.any(|spelling| value.trim().eq_ignore_ascii_case(spelling))
}

/// What is wrong with a property that would undo one of jetsink's guarantees or keys.
fn conflict(name: &str, value: &str, transactional: bool) -> Option<(&'static str, String)> {
    if let Some((_, key)) = WITH_KEY.iter().find(|(property, _)| *property == name) {
        return Some(("is set by jetsink", format!("use sink.kafka.{key}")));
    }
    let what = match name {
        "acks" if !matches!(value, "all" | "-1") => {
            "must be \"all\": otherwise a failing broker can lose acknowledged messages"
        }
        "enable.idempotence" if transactional && is_false(value) => "is needed by transactions",
        "delivery.report.only.error" => "would hide the confirmations that jetsink waits for",
        "queue.buffering.max.messages" | "queue.buffering.max.kbytes" => {
            "could keep a batch from being sent; delivery.batch_size and batch_bytes bound the queue"
        }
        "isolation.level" | "group.id" => "applies only to Kafka consumers",
        _ if name.starts_with("test.") || name.starts_with("ut_") => {
            "is for librdkafka's tests, whose mock cluster stores nothing"
        }
        _ if name.starts_with("topic.") && usual_name(name) != name => {
            "has the prefix \"topic.\" twice"
        }
        _ => return None,
    };
    Some((what, "remove it".into()))
}

/// What librdkafka itself finds wrong. Its text quotes the value, so it is not passed on.
fn invalid(name: &str, value: &str) -> Option<(&'static str, String)> {
    let error = ClientConfig::new()
        .set(name, value)
        .create_native_config()
        .err()?;
    let is_unknown = matches!(
        error,
        KafkaError::ClientConfig(RDKafkaConfRes::RD_KAFKA_CONF_UNKNOWN, ..)
    );
    let what = if is_unknown {
        "is not a property of librdkafka, whose names differ from the Java client's"
    } else {
        "has a value that librdkafka refuses, or needs a feature that this build of it lacks"
    };
    Some((what, "see CONFIGURATION.md of librdkafka".into()))
}
