//! The fields of a durable that the configuration can name: the server's value, the file's value,
//! and how to write it for the server. The check at start and the plan use the same comparison. The
//! plan lists the changes that would make the durable match the file.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{ConsumerConfig, DurableStart, PIPELINE_DESCRIPTION, nanoseconds};
use serde_json::{Map, Value, json};

use crate::settings::{ConsumerSettings, ConsumerStorage, DeliverPolicy, HeadersOnly};

/// The only supported policy: one client receives everything.
pub(super) const PINNED_CLIENT: &str = "pinned_client";

/// What a field means for the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    AckWait,
    MaxDeliver,
    MaxAckPending,
    Backoff,
    FilterSubjects,
    DeliverPolicy,
    MaxWaiting,
    PriorityGroup,
    PriorityTimeout,
    Replicas,
    Storage,
    /// One key of the metadata.
    Metadata,
    /// The file has no such key, and jetsink never sets it.
    InactiveThreshold,
}

/// A field with the values of the server and the file.
#[derive(Clone, Debug)]
pub(super) struct Compared {
    pub(super) field: Field,
    /// Its key in the file.
    pub(super) name: String,
    /// Its fields in the server's configuration.
    pub(super) keys: Vec<&'static str>,
    /// The server's value, in words.
    pub(super) server: String,
    /// The file's value, in words; `None` where the file does not name the field.
    pub(super) file: Option<String>,
    /// The file's value, as fields of a request to the server.
    json_fields: Map<String, Value>,
}

impl Compared {
    /// Writes the file's value into a configuration for the server. Does nothing where the file has
    /// no value.
    pub(super) fn write(&self, config: &mut Map<String, Value>) {
        if self.field == Field::Metadata {
            let metadata = config.entry("metadata").or_insert_with(|| json!({}));
            metadata
                .as_object_mut()
                .into_iter()
                .for_each(|all| all.extend(self.json_fields.clone()));
        } else if self.file.is_some() {
            config.retain(|key, _| !self.keys.contains(&key.as_str()));
            config.extend(self.json_fields.clone());
        }
    }
}

/// Every field, also those that the file does not name.
pub(super) fn compare(file: &ConsumerSettings, server: &ConsumerConfig) -> Vec<Compared> {
    let time = |time: Option<Duration>| time.map(to_nanoseconds);
    let steps: Vec<u64> = file.backoff.iter().copied().map(to_nanoseconds).collect();
    let mut fields = vec![
        simple_field(
            Field::AckWait,
            "ack_wait",
            server.ack_wait,
            time(file.ack_wait),
        ),
        simple_field(
            Field::MaxDeliver,
            "max_deliver",
            server.max_deliver,
            file.max_deliver,
        ),
        simple_field(
            Field::MaxAckPending,
            "max_ack_pending",
            server.max_ack_pending,
            file.max_ack_pending,
        ),
        simple_field(
            Field::Backoff,
            "backoff",
            server.backoff.clone(),
            (!steps.is_empty()).then_some(steps),
        ),
        filters(&file.filter_subjects, server),
        deliver_policy_field(file, server),
        simple_field(
            Field::MaxWaiting,
            "max_waiting",
            server.max_waiting,
            file.max_waiting,
        ),
        group(file.priority_group.as_ref(), server),
        simple_field(
            Field::PriorityTimeout,
            "priority_timeout",
            server.priority_timeout,
            time(file.priority_timeout),
        ),
        replicas(file.replicas, server),
        storage(file.storage, server),
        simple_field(
            Field::InactiveThreshold,
            "inactive_threshold",
            server.inactive_threshold.max(0),
            Some(0),
        ),
    ];
    fields.extend(file.metadata.iter().map(|(key, value)| {
        Compared {
            field: Field::Metadata,
            name: format!("metadata.{key}"),
            keys: vec!["metadata"],
            server: server
                .metadata
                .get(key)
                .map_or_else(|| "nothing".to_owned(), |actual| format!("{actual:?}")),
            file: Some(format!("{value:?}")),
            json_fields: Map::from_iter([(key.clone(), json!(value))]),
        }
    }));
    fields
}

/// A field that has one name and one value.
fn simple_field(
    field: Field,
    key: &'static str,
    server: impl Into<Value>,
    file: Option<impl Into<Value>>,
) -> Compared {
    let file: Option<Value> = file.map(Into::into);
    Compared {
        field,
        name: key.into(),
        keys: vec![key],
        server: in_words(key, &server.into()),
        file: file.as_ref().map(|file| in_words(key, file)),
        json_fields: file
            .into_iter()
            .map(|file| (key.to_owned(), file))
            .collect(),
    }
}

fn replicas(configured: Option<usize>, config: &ConsumerConfig) -> Compared {
    let mut compared = simple_field(
        Field::Replicas,
        "num_replicas",
        config.num_replicas,
        configured,
    );
    compared.name = "replicas".into();
    if config.num_replicas == 0 {
        compared.server = "as many as its stream".into();
    }
    compared
}

/// A single filter has a field of its own, which every server knows. The order of several filters
/// does not matter.
fn filters(configured: &[String], config: &ConsumerConfig) -> Compared {
    let in_words = |subjects: &[String]| {
        let mut subjects = subjects.to_vec();
        subjects.sort();
        format!("{subjects:?}")
    };
    let json_fields = match configured {
        [] => Map::new(),
        [filter] => Map::from_iter([("filter_subject".into(), json!(filter))]),
        several => Map::from_iter([("filter_subjects".into(), json!(several))]),
    };
    let file = if configured.is_empty() {
        has_leftover_filter(configured, config).then(|| "no filter".to_owned())
    } else {
        Some(in_words(configured))
    };
    Compared {
        field: Field::FilterSubjects,
        name: "filter_subjects".into(),
        keys: vec!["filter_subject", "filter_subjects"],
        server: in_words(&config.filters()),
        file,
        json_fields,
    }
}

/// Whether jetsink's own durable has a filter although the file has none, which means all subjects.
/// Another tool's durable keeps the filter that its tool has chosen.
pub(super) fn has_leftover_filter(configured: &[String], config: &ConsumerConfig) -> bool {
    configured.is_empty() && config.is_of_pipeline() && !config.filters().is_empty()
}

/// Where the durable starts.
fn deliver_policy_field(file: &ConsumerSettings, config: &ConsumerConfig) -> Compared {
    let configured = file.deliver_policy.map(|policy| match policy {
        DeliverPolicy::All => "all",
        DeliverPolicy::New => "new",
        DeliverPolicy::Last => "last",
        DeliverPolicy::LastPerSubject => "last_per_subject",
        DeliverPolicy::StartSequence => "by_start_sequence",
        DeliverPolicy::StartTime => "by_start_time",
    });
    let (sequence, time) = (file.start_sequence, file.start_time);
    let mut json_fields = Map::new();
    json_fields.extend(configured.map(|policy| ("deliver_policy".into(), json!(policy))));
    json_fields.extend(sequence.map(|sequence| ("opt_start_seq".into(), json!(sequence))));
    json_fields.extend(time.map(|time| ("opt_start_time".into(), json!(time.rfc3339()))));
    Compared {
        field: Field::DeliverPolicy,
        name: "deliver_policy".into(),
        keys: vec!["deliver_policy", "opt_start_seq", "opt_start_time"],
        server: policy_of(&config.first_start()),
        file: configured.map(|policy| policy_in_words(policy, sequence, time)),
        json_fields,
    }
}

pub(super) fn policy_of(start: &DurableStart) -> String {
    let time = start
        .opt_start_time
        .as_ref()
        .map(|time| Timestamp(nanoseconds(time)));
    policy_in_words(&start.deliver_policy, start.opt_start_seq, time)
}

fn policy_in_words(policy: &str, sequence: Option<u64>, time: Option<Timestamp>) -> String {
    match (policy, sequence, time) {
        ("by_start_sequence", Some(sequence), _) => format!("start at sequence {sequence}"),
        ("by_start_time", _, Some(time)) => format!("start at {}", time.rfc3339()),
        (policy, _, _) => policy.to_owned(),
    }
}

fn group(configured: Option<&String>, config: &ConsumerConfig) -> Compared {
    let in_words = |groups: &[String], policy: &str| {
        if groups.is_empty() {
            "none".into()
        } else {
            format!("{} ({policy})", groups.join(", "))
        }
    };
    let json_fields = configured.map(|configured| {
        [
            ("priority_groups".into(), json!([configured])),
            ("priority_policy".into(), json!(PINNED_CLIENT)),
        ]
    });
    Compared {
        field: Field::PriorityGroup,
        name: "priority_group".into(),
        keys: vec!["priority_groups", "priority_policy"],
        server: in_words(&config.priority_groups, &config.priority_policy),
        file: configured
            .map(|configured| in_words(std::slice::from_ref(configured), PINNED_CLIENT)),
        json_fields: json_fields.into_iter().flatten().collect(),
    }
}

/// File storage is the server's default, so it is not written.
fn storage(configured: Option<ConsumerStorage>, config: &ConsumerConfig) -> Compared {
    let in_words = |in_memory: bool| if in_memory { "memory" } else { "file" }.to_owned();
    let is_in_memory = configured.map(|configured| configured == ConsumerStorage::Memory);
    let json_fields = is_in_memory
        .filter(|is_set| *is_set)
        .map(|is_set| ("mem_storage".into(), json!(is_set)));
    Compared {
        field: Field::Storage,
        name: "storage".into(),
        keys: vec!["mem_storage"],
        server: in_words(config.mem_storage),
        file: is_in_memory.map(in_words),
        json_fields: json_fields.into_iter().collect(),
    }
}

/// The configuration of a new durable: what the file says, and no delivery limit unless the file
/// sets one. `wanted_ack_pending` is its `max_ack_pending` where the file does not set one.
pub(crate) fn new_configuration(
    settings: &ConsumerSettings,
    wanted_ack_pending: usize,
) -> Map<String, Value> {
    let config = json!({
        "durable_name": settings.durable,
        "description": PIPELINE_DESCRIPTION,
        "ack_policy": settings.ack_policy.as_str(),
        "replay_policy": "instant",
        "deliver_policy": "all",
        "max_deliver": -1,
        "max_ack_pending": wanted_ack_pending,
    });
    let Value::Object(mut config) = config else {
        return Map::new();
    };
    for compared in compare(settings, &ConsumerConfig::default()) {
        if compared.field != Field::InactiveThreshold {
            compared.write(&mut config);
        }
    }
    if settings.headers_only == HeadersOnly::Expected {
        config.insert("headers_only".into(), json!(true));
    }
    super::filter_hash::record(settings, &mut config);
    config
}

/// The fields that the file names, by their keys in the file, with their values in words.
pub fn named_fields(settings: &ConsumerSettings) -> Vec<(String, String)> {
    let compared = compare(settings, &ConsumerConfig::default()).into_iter();
    let named = compared.filter(|comparison| comparison.field != Field::InactiveThreshold);
    named
        .filter_map(|comparison| Some((comparison.name, comparison.file?)))
        .collect()
}

pub(crate) fn to_nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Fields of the server that are in nanoseconds.
const DURATIONS: [&str; 6] = [
    "ack_wait",
    "backoff",
    "inactive_threshold",
    "max_expires",
    "idle_heartbeat",
    "priority_timeout",
];

/// A value of the server's configuration for people: durations with units, texts as they are,
/// everything else as JSON.
#[must_use]
pub fn in_words(key: &str, value: &Value) -> String {
    let time = |value: &Value| {
        value.as_u64().map(|time| match time {
            0 => "none".to_owned(),
            time => format!("{:?}", Duration::from_nanos(time)),
        })
    };
    if !DURATIONS.contains(&key) {
        return value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
    }
    match value.as_array() {
        None => time(value).unwrap_or_else(|| value.to_string()),
        Some(steps) => format!(
            "[{}]",
            steps.iter().filter_map(time).collect::<Vec<_>>().join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_shown_as_durations() {
        assert_eq!(in_words("ack_wait", &json!(1_500_000_000)), "1.5s");
        assert_eq!(
            in_words("backoff", &json!([1_000_000_000, 60_000_000_000_u64])),
            "[1s, 60s]"
        );
        assert_eq!(in_words("max_deliver", &json!(-1)), "-1");
        assert_eq!(in_words("deliver_policy", &json!("all")), "all");
    }
}
