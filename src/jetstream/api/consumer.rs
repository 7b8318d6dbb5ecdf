//! A consumer: its configuration and its position.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use roaring::RoaringTreemap;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Number, Value};

use super::stream::ClusterInfo;

/// What the server takes when a request does not set it (docs/internals/architecture.md#requests).
const DEFAULT_ACK_WAIT_NANOS: u64 = 30_000_000_000;
const DEFAULT_MAX_WAITING: u64 = 512;

/// The response to `CONSUMER.INFO`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct ConsumerInfo {
    #[serde(default)]
    pub name: String,
    /// Another time means another consumer of the same name.
    pub created: String,
    pub config: ConsumerConfig,
    pub delivered: SequenceInfo,
    pub ack_floor: SequenceInfo,
    #[serde(default)]
    pub num_ack_pending: u64,
    #[serde(default)]
    pub num_redelivered: u64,
    #[serde(default)]
    pub num_waiting: u64,
    #[serde(default)]
    pub num_pending: u64,
    #[serde(default)]
    pub push_bound: bool,
    #[serde(default)]
    pub paused: bool,
    #[serde(default)]
    pub pause_remaining: u64,
    pub cluster: Option<ClusterInfo>,
}

/// A message, by its number among the deliveries of the consumer and by its sequence in the stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct SequenceInfo {
    pub consumer_seq: u64,
    pub stream_seq: u64,
    /// `None` for never.
    pub last_active: Option<String>,
}

/// The configuration of a consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct ConsumerConfig {
    /// What the consumer is for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Empty for an ephemeral consumer.
    #[serde(skip_serializing)]
    pub durable_name: String,
    pub deliver_subject: Option<String>,
    pub deliver_policy: String,
    pub replay_policy: String,
    pub opt_start_seq: Option<u64>,
    pub opt_start_time: Option<String>,
    pub ack_policy: String,
    #[serde(deserialize_with = "not_negative")]
    pub ack_wait: u64,
    pub max_deliver: i64,
    pub max_ack_pending: i64,
    pub max_waiting: u64,
    pub max_batch: u64,
    pub max_expires: u64,
    #[serde(deserialize_with = "not_negative")]
    pub max_bytes: u64,
    #[serde(deserialize_with = "none_negative")]
    pub backoff: Vec<u64>,
    pub filter_subject: String,
    pub filter_subjects: Vec<String>,
    pub headers_only: bool,
    /// 0 or less for none. Old servers answer with the number that was sent to them.
    pub inactive_threshold: i64,
    pub num_replicas: usize,
    pub priority_groups: Vec<String>,
    pub priority_policy: String,
    pub priority_timeout: u64,
    pub mem_storage: bool,
    pub metadata: BTreeMap<String, String>,
}

/// Servers of 2.9 keep negative numbers. They mean no limit for `max_bytes`, and no wait for `ack_wait`.
fn not_negative<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Number::deserialize(deserializer).map(|number| number.as_u64().unwrap_or(0))
}

fn none_negative<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u64>, D::Error> {
    let numbers = Vec::<Number>::deserialize(deserializer)?;
    Ok(numbers
        .iter()
        .map(|number| number.as_u64().unwrap_or(0))
        .collect())
}

/// The response to `CONSUMER.INFO` with the whole configuration. An update sends it back, so it must keep the fields that jetsink
/// does not know.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WholeConsumer {
    /// The fields that jetsink knows.
    pub facts: ConsumerInfo,
    /// The configuration with all fields.
    pub config: Map<String, Value>,
}

impl<'de> Deserialize<'de> for WholeConsumer {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let response = Value::deserialize(deserializer)?;
        let facts = ConsumerInfo::deserialize(&response).map_err(D::Error::custom)?;
        let config = response
            .get("config")
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
        Ok(Self { facts, config })
    }
}

impl ConsumerInfo {
    /// The number of messages that are not delivered or not settled.
    #[must_use]
    pub const fn open(&self) -> u64 {
        self.num_pending.saturating_add(self.num_ack_pending)
    }

    /// Whether the consumer has certainly settled a message. Its ack floor stays at 0 while its first
    /// message is unsettled.
    pub const fn has_settled(&self) -> bool {
        self.ack_floor.consumer_seq > 0
            || (self.num_redelivered == 0 && self.delivered.consumer_seq > self.num_ack_pending)
    }

    /// Whether nothing was ever delivered, not even before `--load-again` replaced the durable.
    pub fn is_unused(&self) -> bool {
        self.delivered.consumer_seq == 0 && self.load_end().is_none()
    }

    /// The stream sequence that the durable had reached before `--load-again` moved it back.
    pub fn load_end(&self) -> Option<u64> {
        self.config.metadata.get(LOAD_END_KEY)?.parse().ok()
    }

    /// The highest stream sequence that the durable has reached, also before it was moved back.
    pub fn furthest(&self) -> u64 {
        self.delivered.stream_seq.max(self.load_end().unwrap_or(0))
    }

    /// The consumer is done with everything up to this stream sequence.
    #[must_use]
    pub const fn done_up_to(&self) -> u64 {
        if self.num_ack_pending == 0 {
            self.delivered.stream_seq
        } else {
            self.ack_floor.stream_seq
        }
    }
}

/// The description of a durable that a pipeline has created. A watcher recognizes it by this text.
pub const PIPELINE_DESCRIPTION: &str = "Read by a pipeline of jetsink";
/// The description that `dlq init` gives to the advisory durable of a pipeline with a sink.
pub const ADVISORIES_DESCRIPTION: &str = "Messages that the server gave up on, read by jetsink";
/// The entry of a durable's metadata that has the record of its pipeline.
pub const RECORD_KEY: &str = "jetsink.pipeline";
/// The entry that has the stream sequence up to which a backfill has reported lost messages.
pub const REPORTED_LOSS_KEY: &str = "jetsink.reported_loss";
/// The entry that has the delivery counts at the last clean stop.
pub const STOP_NOTE_KEY: &str = "jetsink.clean_stop";
/// The entry of a durable that has replaced a deleted one, with the [`DurableStart`] of the first.
pub const FIRST_START_KEY: &str = "jetsink.first_start";
/// The entry of a durable that `--load-again` has moved back, with the stream sequence that it had reached.
pub const LOAD_END_KEY: &str = "jetsink.load_end";
/// The entry that has the sequences which a load skips, because a redrive has replaced their messages: a
/// Roaring bitmap in base64.
pub const REPLACED_KEY: &str = "jetsink.replaced";
/// The name of the consumer with which a redrive locks a dead-letter stream. It reads nothing.
pub const REDRIVE_LOCK: &str = "jetsink_redrive_lock";

/// The consumer that has a durable's configuration while a load replaces that durable. Servers can
/// have one of this name, so it must not change.
pub fn spare_name(durable: &str) -> String {
    format!("{durable}-jetsink-spare")
}
/// The ack wait of the advisory durable. jetsink sends in-progress every third of it.
pub const ADVISORIES_ACK_WAIT: Duration = Duration::from_secs(30);

/// Where a durable starts, with the server's names. Durables store it as JSON, so its fields must
/// not change.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct DurableStart {
    pub deliver_policy: String,
    pub opt_start_seq: Option<u64>,
    pub opt_start_time: Option<String>,
}

impl DurableStart {
    pub fn at_sequence(sequence: u64) -> Self {
        Self {
            deliver_policy: "by_start_sequence".to_owned(),
            opt_start_seq: Some(sequence),
            opt_start_time: None,
        }
    }

    pub fn at_time(time: Timestamp) -> Self {
        Self {
            deliver_policy: "by_start_time".to_owned(),
            opt_start_seq: None,
            opt_start_time: Some(time.rfc3339()),
        }
    }
}

impl ConsumerConfig {
    pub fn start(&self) -> DurableStart {
        DurableStart {
            deliver_policy: self.deliver_policy.clone(),
            opt_start_seq: self.opt_start_seq,
            opt_start_time: self.opt_start_time.clone(),
        }
    }

    /// The start that the user has chosen. It differs from [`start`](Self::start) if the durable
    /// continues a deleted one, or was loaded again.
    pub fn first_start(&self) -> DurableStart {
        let entry = self.metadata.get(FIRST_START_KEY);
        entry
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_else(|| self.start())
    }

    /// The sequences of [`REPLACED_KEY`].
    pub fn replaced_sequences(&self) -> RoaringTreemap {
        let decode = |text: &String| {
            let bytes = STANDARD.decode(text).ok()?;
            RoaringTreemap::deserialize_from(bytes.as_slice()).ok()
        };
        let entry = self.metadata.get(REPLACED_KEY);
        entry.and_then(decode).unwrap_or_default()
    }

    /// Whether a pipeline has created the durable. Its record shows that even after the description was
    /// edited.
    pub fn is_of_pipeline(&self) -> bool {
        self.description.starts_with(PIPELINE_DESCRIPTION) || self.metadata.contains_key(RECORD_KEY)
    }

    /// Whether it is the reader of advisories of a pipeline with a sink.
    pub fn reads_advisories_of_pipeline(&self) -> bool {
        self.description.starts_with(ADVISORIES_DESCRIPTION)
    }

    /// How long after a crash jetsink can publish a dead letter again. A watcher does so when the
    /// advisory is redelivered, whatever the ack wait of the application is.
    pub fn letter_repeats_after(&self, is_watched: bool) -> Duration {
        if is_watched {
            ADVISORIES_ACK_WAIT
        } else {
            Duration::from_nanos(self.longest_wait())
        }
    }

    /// Whether an acknowledgement also settles all messages delivered before.
    #[must_use]
    pub fn settles_together(&self) -> bool {
        self.ack_policy == "all"
    }

    /// The configuration with the defaults of the server for the fields that a request leaves out.
    #[must_use]
    pub fn with_defaults(mut self) -> Self {
        if let Some(first) = self.backoff.first() {
            self.ack_wait = *first;
        } else if self.ack_wait == 0 {
            self.ack_wait = DEFAULT_ACK_WAIT_NANOS;
        }
        if self.max_waiting == 0 {
            self.max_waiting = DEFAULT_MAX_WAITING;
        }
        self
    }

    /// Whether messages are delivered with the pauses with which they were published.
    #[must_use]
    pub fn replays_at_its_pace(&self) -> bool {
        self.replay_policy == "original"
    }

    /// The subjects that it filters; none for all.
    #[must_use]
    pub fn filters(&self) -> Vec<String> {
        if self.filter_subject.is_empty() {
            self.filter_subjects.clone()
        } else {
            vec![self.filter_subject.clone()]
        }
    }

    /// Whether messages with this subject are delivered.
    #[must_use]
    pub fn delivers(&self, subject: &str) -> bool {
        let filters = self.filters();
        let fits = |filter: &String| {
            SubjectPattern::parse(filter).is_ok_and(|filter| filter.matches(subject))
        };
        filters.is_empty() || filters.iter().any(fits)
    }

    /// The shortest ack wait of a delivery. The steps of a back-off list replace `ack_wait`.
    #[must_use]
    pub fn shortest_wait(&self) -> u64 {
        self.backoff
            .iter()
            .copied()
            .chain([self.ack_wait])
            .min()
            .unwrap_or(self.ack_wait)
    }

    /// The longest ack wait of a delivery.
    #[must_use]
    pub fn longest_wait(&self) -> u64 {
        self.backoff
            .iter()
            .copied()
            .chain([self.ack_wait])
            .max()
            .unwrap_or(self.ack_wait)
    }
}
