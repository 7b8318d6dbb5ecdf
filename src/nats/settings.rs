//! Settings of the durable (`[consumer]`) and the dead letters (`[dead_letter]`).

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::{SubjectError, SubjectPattern};
use jetsink_base::value::{Checks, ConfigDuration, JsonTexts, Name};
use jetsink_dead_letter::{LetterSubject, RecordSettings, SubjectToken};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use super::partitions::settings::PartitionSettings;

/// The stream and its durable consumer. Keys that are not set are not compared when a durable is bound, and take the
/// server's default when one is created.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConsumerSettings {
    /// The stream to read. Required. Example: `"ORDERS"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(with = "Name")]
    pub stream: String,
    /// The name of the durable consumer. Required. Example: `"orders-to-files"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(with = "Name")]
    pub durable: String,
    /// What jetsink does with the durable at startup. `create_if_missing` creates the durable if
    /// necessary. `bind` exits if the durable is missing. `reconcile` logs a plan of the changes
    /// that the durable needs, and makes them if `apply` is set. Not set: jetsink creates the
    /// durable only on a first run, such as with a new directory.
    /// See docs/guides/consumers.md#when-the-daemon-starts.
    /// `watch` makes dead letters for the durable of an application, and needs no sink.
    /// See docs/guides/watcher.md. Example: `"create_if_missing"`.
    #[serde(skip_serializing_if = "BindMode::is_not_set")]
    pub mode: BindMode,
    /// Create or change the durable at startup so that it matches this section, instead of only
    /// logging the plan. Needs `mode = "reconcile"`.
    pub apply: bool,
    /// What jetsink does if the stream or the durable is deleted while the daemon runs. With
    /// `wait`, jetsink reports that it is not ready, and continues when both exist again. On an
    /// interest stream it creates the durable again itself, if `mode` allows that. With `exit`,
    /// jetsink exits.
    pub on_gone: OnGone,
    /// The harms that you accept, such as `mask_lost:payload.email`. An entry permits only what it
    /// names, and one that matches nothing is ignored, so it can stay in the file. See docs/guides/changes.md.
    pub accept: Vec<String>,
    /// The subject filters of the durable. An empty list counts as not set: a durable that jetsink
    /// has created must then have no filter. The filters must not
    /// overlap or match `dead_letter.subject`. With `partitions`, leave out the subject token that
    /// holds the partition number.
    #[schemars(with = "Vec<SubjectPattern>")]
    pub filter_subjects: Vec<String>,
    /// Where in the stream a new durable starts. `last_per_subject` needs `filter_subjects`. The
    /// values `start_sequence` and `start_time` each need the key of the same name.
    /// Example: `"all"`.
    pub deliver_policy: Option<DeliverPolicy>,
    /// The first stream sequence to deliver. Only with `deliver_policy = "start_sequence"`.
    /// Example: `1`.
    #[schemars(range(min = 1))]
    pub start_sequence: Option<u64>,
    /// Deliver the messages stored at this time or later. Only with
    /// `deliver_policy = "start_time"`. Example: `"2026-12-31T23:59:59Z"`.
    pub start_time: Option<Timestamp>,
    /// How long the server waits for an acknowledgement before it redelivers. The server's default
    /// is `30s`. Example: `"30s"`.
    #[serde(with = "ConfigDuration")]
    pub ack_wait: Option<Duration>,
    /// With `explicit`, jetsink acknowledges each message. With `all`, one acknowledgement also
    /// settles all earlier messages, which saves the server work, but only one daemon can use the
    /// durable. `all` needs nats-server 2.14.
    /// See docs/guides/consumers.md#less-work-for-the-server.
    pub ack_policy: AckPolicy,
    /// The number of deliveries after which the server gives up on a message. A new durable gets -1
    /// (never), which is recommended. Example: `-1`.
    pub max_deliver: Option<i64>,
    /// How many messages may be delivered and not yet settled; -1 means no limit. Not set: a new
    /// durable gets 4/3 of `batch_size × max_in_flight_batches`, plus 5000 for messages that wait
    /// for a retry. With `strict` or `ack_policy = "all"` it gets only the 4/3, and at least 1000.
    /// With a `priority_group` and a `delivery.order` other than `any`, it gets 5/4 of the product,
    /// so that all unsettled messages fit in memory. Where batches grow, the product counts their
    /// first size, and jetsink adds room to grow: by default, PostgreSQL and MySQL get 37000, and the
    /// http sink 10134. It also raises the value if `delivery.max_parked` needs more room, and lowers
    /// it to the limits of the server, the account and the stream. Example: `1000`.
    pub max_ack_pending: Option<i64>,
    /// The ack wait for each delivery of a message: the first entry applies to the first delivery,
    /// and so on. The list must not have more entries than `max_deliver`. The first entry replaces
    /// `ack_wait`, so set only one of the two keys.
    #[serde(deserialize_with = "ConfigDuration::several")]
    #[schemars(with = "Vec<ConfigDuration>")]
    pub backoff: Vec<Duration>,
    /// How many pulls may wait at the server at once, from all daemons together. The limit cannot
    /// be changed after the durable is created. The server's default is 512. Example: `512`.
    #[schemars(range(min = 1))]
    pub max_waiting: Option<u64>,
    /// The name of a priority group with the policy `pinned_client`. The server then pins one
    /// daemon, which gets all messages while the others stand by. With `partitions` the default is
    /// `jetsink`. Needs nats-server 2.11. See docs/guides/scaling.md. Example: `"jetsink"`.
    pub priority_group: Option<String>,
    /// How long the pinned daemon may go without pulling before another daemon takes over; at least
    /// 1 s. With `partitions` the default is `15s`. Example: `"1m"`.
    #[serde(with = "ConfigDuration")]
    pub priority_timeout: Option<Duration>,
    /// The number of replicas of the durable. Example: `3`.
    #[schemars(range(min = 1, max = 5))]
    pub replicas: Option<usize>,
    /// Where the server keeps the position of a new durable. `file` uses the same storage as the
    /// stream. With `memory`, the position is lost when the server stops, unless a replica has it.
    /// Example: `"file"`.
    pub storage: Option<ConsumerStorage>,
    /// Metadata to set on the durable. The values must be strings. Other entries of the durable's
    /// metadata stay unchanged. Needs nats-server 2.10. Example: `'{"team": "billing"}'`.
    #[serde(
        deserialize_with = "JsonTexts::deserialize",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(with = "JsonTexts")]
    pub metadata: BTreeMap<String, String>,
    /// Whether the durable delivers only headers. With `refused`, jetsink does not use such a
    /// durable. With `expected`, jetsink requires such a durable and stores records without payloads.
    /// The sink must then write full records, and no rule may read the payload or require a signature.
    pub headers_only: HeadersOnly,
    /// How long one pull stays open. If a cluster loses the durable's leader, jetsink needs this
    /// time plus about 5 s to recover.
    #[serde(with = "ConfigDuration")]
    pub expires: Duration,
    /// Lets several daemons share a stream that has a `partition()` subject transform, and keeps
    /// the order within each partition. Needs nats-server 2.11. See docs/guides/scaling.md#partitions.
    pub partitions: PartitionSettings,
    /// The partition whose durable this is. Not a key.
    #[serde(skip)]
    pub partition: Option<u32>,
    /// For a durable with a derived name: the hash of the transform's filters, which a new durable
    /// records. Not a key.
    #[serde(skip)]
    pub filter_hash: Option<String>,
    /// The record of the pipeline, which a new durable gets in its metadata. Not a key.
    #[serde(skip)]
    pub record: Option<String>,
}

impl Default for ConsumerSettings {
    fn default() -> Self {
        Self {
            stream: String::new(),
            durable: String::new(),
            mode: BindMode::default(),
            apply: false,
            on_gone: OnGone::default(),
            accept: Vec::new(),
            filter_subjects: Vec::new(),
            deliver_policy: None,
            start_sequence: None,
            start_time: None,
            ack_wait: None,
            ack_policy: AckPolicy::default(),
            max_deliver: None,
            max_ack_pending: None,
            backoff: Vec::new(),
            max_waiting: None,
            priority_group: None,
            priority_timeout: None,
            replicas: None,
            storage: None,
            metadata: BTreeMap::new(),
            headers_only: HeadersOnly::default(),
            expires: Duration::from_secs(5),
            partitions: PartitionSettings::default(),
            partition: None,
            filter_hash: None,
            record: None,
        }
    }
}

/// What may happen to the durable at start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BindMode {
    /// Only bind it. A missing one stops the start.
    Bind,
    /// Create it if it is missing. An existing one is never changed.
    CreateIfMissing,
    /// The same for the first run only. This is the default: with a mistyped name or a new stream, everything could be delivered
    /// again.
    #[default]
    #[serde(skip)]
    CreateForFirstRun,
    /// Log what has to change. Create and change it where `consumer.apply` allows this.
    Reconcile,
    /// Leave it to its application, and make dead letters of the messages that the server gives up on.
    Watch,
}

impl BindMode {
    fn is_not_set(&self) -> bool {
        *self == Self::CreateForFirstRun
    }
}

/// What an acknowledgement settles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AckPolicy {
    /// One message.
    #[default]
    Explicit,
    /// The message and all before it.
    All,
}

impl AckPolicy {
    /// The word of the server.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Explicit => "explicit",
            Self::All => "all",
        }
    }
}

/// Where a durable keeps its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConsumerStorage {
    /// In the storage of its stream.
    File,
    /// In memory.
    Memory,
}

/// What to do when somebody deletes the stream or the durable while jetsink runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnGone {
    /// Wait until they exist again, and bind. The daemon is not ready meanwhile.
    #[default]
    Wait,
    /// Exit with an error.
    Exit,
}

/// Where a created durable starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeliverPolicy {
    /// From the first message.
    All,
    /// From the next new message.
    New,
    /// From the last message that it filters.
    Last,
    /// From the last message of each subject.
    LastPerSubject,
    /// From a stream sequence.
    StartSequence,
    /// From the first message that was stored at a time or later.
    StartTime,
}

/// Whether a durable that leaves payloads out is refused or expected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HeadersOnly {
    /// It is refused.
    #[default]
    Refused,
    /// It is expected, and one with payloads is refused.
    Expected,
}

impl ConsumerSettings {
    /// The daemon may create the durable.
    #[must_use]
    pub fn may_create(&self) -> bool {
        matches!(
            self.mode,
            BindMode::CreateIfMissing | BindMode::CreateForFirstRun
        ) || self.may_change()
    }

    /// Whether the daemon may also create a durable that has existed before.
    pub fn may_create_again(&self) -> bool {
        self.may_create() && self.mode != BindMode::CreateForFirstRun
    }

    /// Whether a running daemon replaces the deleted durable of an interest stream.
    pub fn replaces_deleted(&self) -> bool {
        self.may_create_again() && self.on_gone == OnGone::Wait
    }

    /// Whether the durable is an application's, so that the pipeline has no sink.
    pub fn watches(&self) -> bool {
        self.mode == BindMode::Watch
    }

    /// The daemon may change the durable, at its start.
    #[must_use]
    pub fn may_change(&self) -> bool {
        self.mode == BindMode::Reconcile && self.apply
    }

    /// Finds values that are wrong, or that the server would refuse together.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        for (key, name) in [("stream", &self.stream), ("durable", &self.durable)] {
            if name.is_empty() {
                checks.missing(
                    key,
                    "write the name as `nats stream ls` or `nats consumer ls` shows it",
                );
            }
        }
        // A durable on `$MQTT_msgs` makes the gateway keep every message of QoS 1 and 2 for it, and one on the others takes state
        // of the gateway away.
        checks.require(
            !is_of_the_mqtt_gateway(&self.stream),
            &["stream"],
            "belongs to the server's MQTT gateway: MQTT clients depend on its contents, and it never has QoS 0 messages",
            "create a stream of your own for the subjects of the topics (sens.> for sens/#), and name that stream here",
        );
        checks.require(
            !self.apply || self.mode == BindMode::Reconcile,
            &["apply", "mode"],
            "only mode = \"reconcile\" makes a plan to apply",
            "set consumer.mode = \"reconcile\", or remove consumer.apply",
        );
        checks.require(
            self.metadata
                .keys()
                .all(|name| !name.is_empty() && !name.starts_with("_nats")),
            &["metadata"],
            "has a key that is empty or begins with _nats, which the server reserves",
            "rename that key",
        );
        self.check_filters(checks);
        self.check_start(checks);
        self.check_deliveries(checks);
        self.check_priority_group(checks);
        self.check_partitions(checks);
        let allows_ack_all = self.priority_group.is_none()
            && self.max_deliver.is_none_or(|max_deliver| max_deliver == -1);
        checks.require(
            self.ack_policy == AckPolicy::Explicit || allows_ack_all || self.partitions.count.is_some(),
            &["ack_policy", "priority_group", "max_deliver"],
            "ack_policy = \"all\" works only with a single daemon and without a limit on deliveries",
            "remove consumer.priority_group and consumer.max_deliver, or set consumer.ack_policy = \"explicit\"",
        );
    }

    /// The server refuses filters that overlap (10138).
    fn check_filters(&self, checks: &mut Checks<'_>) {
        let filters = self
            .filter_subjects
            .iter()
            .filter_map(|text| SubjectPattern::parse(text).ok());
        let filters = filters.collect::<Vec<_>>();
        for (index, filter) in filters.iter().enumerate() {
            checks.require(
                !filters
                    .iter()
                    .take(index)
                    .any(|before| before.overlaps(filter)),
                &[&format!("filter_subjects[{index}]")],
                "overlaps an earlier filter, which the server refuses",
                "keep the wider of the two",
            );
        }
    }

    fn check_start(&self, checks: &mut Checks<'_>) {
        let policy = self.deliver_policy;
        for (name, is_selected, is_given) in [
            (
                "sequence",
                policy == Some(DeliverPolicy::StartSequence),
                self.start_sequence.is_some(),
            ),
            (
                "time",
                policy == Some(DeliverPolicy::StartTime),
                self.start_time.is_some(),
            ),
        ] {
            let key = format!("start_{name}");
            if is_given && !is_selected {
                checks.refuse_together(
                    &[&key, "deliver_policy"],
                    format!("{key} without deliver_policy = \"{key}\""),
                    format!("set consumer.deliver_policy = \"{key}\", or remove consumer.{key}"),
                );
            } else if is_selected && !is_given {
                checks.refuse_together(
                    &[&key, "deliver_policy"],
                    format!("deliver_policy = \"{key}\" without its {name}"),
                    format!("add consumer.{key}"),
                );
            }
        }
        checks.require(
            policy != Some(DeliverPolicy::LastPerSubject) || !self.filter_subjects.is_empty(),
            &["deliver_policy", "filter_subjects"],
            "last_per_subject without filter subjects, which the server refuses",
            "write the subjects: [\">\"] for all of them",
        );
    }

    fn check_deliveries(&self, checks: &mut Checks<'_>) {
        let second = Duration::from_secs(1);
        checks.at_least("expires", self.expires, second);
        checks.at_least("ack_wait", self.ack_wait.unwrap_or(second), second);
        for (index, wait) in self.backoff.iter().enumerate() {
            checks.at_least(&format!("backoff[{index}]"), *wait, second);
        }
        checks.require(
            self.ack_wait.is_none() || self.backoff.is_empty(),
            &["backoff", "ack_wait"],
            "the server would replace ack_wait with the first step of the backoff",
            "remove consumer.ack_wait and make the first backoff as long as a slow write may take, or remove the backoff",
        );
        for (key, limit) in [
            ("max_deliver", self.max_deliver),
            ("max_ack_pending", self.max_ack_pending),
        ] {
            checks.require(
                limit.is_none_or(|limit| limit == -1 || limit > 0),
                &[key],
                "is neither -1 nor at least 1",
                "write -1 for no limit",
            );
        }
        let steps = self.backoff.len();
        let max_deliver = self
            .max_deliver
            .and_then(|max_deliver| usize::try_from(max_deliver).ok())
            .filter(|max_deliver| *max_deliver > 0);
        if let Some(max_deliver) = max_deliver.filter(|max_deliver| steps > *max_deliver) {
            checks.refuse_together(
                &["backoff", "max_deliver"],
                format!("has {steps} steps for {max_deliver} deliveries, which the server refuses"),
                "shorten the list, or raise consumer.max_deliver",
            );
        }
    }

    /// The server takes 16 letters, digits and `-_/=` (NATS: ADR-42).
    fn check_priority_group(&self, checks: &mut Checks<'_>) {
        let is_plain =
            |character: char| character.is_ascii_alphanumeric() || "-_/=".contains(character);
        checks.require(
            self.priority_group
                .as_ref()
                .is_none_or(|group| group.len() <= 16 && group.chars().all(is_plain)),
            &["priority_group"],
            "is not a valid group name",
            "write 1 to 16 letters, digits, -, _, / or =",
        );
        let Some(timeout) = self.priority_timeout else {
            return;
        };
        checks.require(
            self.priority_group.is_some(),
            &["priority_timeout", "priority_group"],
            "a priority timeout needs a priority group",
            "name the durable's group in consumer.priority_group, or remove consumer.priority_timeout",
        );
        // jetsink pulls three times within this timeout.
        checks.require(
            timeout >= Duration::from_secs(1),
            &["priority_timeout"],
            "is so short that a busy network could move the pin although no daemon has failed",
            "make it at least 1s",
        );
    }
}

/// Whether a stream belongs to the server's MQTT gateway: `$MQTT_msgs`, `$MQTT_rmsgs`, `$MQTT_sess`, `$MQTT_qos2in`,
/// `$MQTT_out`, and whatever a later server adds.
fn is_of_the_mqtt_gateway(stream: &str) -> bool {
    stream.starts_with("$MQTT_")
}

/// Publishing dead letters (`[dead_letter]`).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PublisherSettings {
    /// The subject to which jetsink publishes dead letters. A stream other than `consumer.stream`
    /// must capture this subject. Required if the section is present. Example: `"dlq.orders"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(with = "SubjectPattern")]
    pub subject: String,
    /// Tokens to append to the subject, so that subscribers can filter. With `["stage", "reason"]`
    /// a dead letter goes to `dlq.orders.size.payload_too_large`, for instance.
    pub subject_tokens: Vec<SubjectToken>,
    /// The stream that must store the dead letters. Not set: at startup, jetsink looks up the
    /// stream that captures `subject`. Example: `"ORDERS_DLQ"`.
    #[schemars(with = "Name")]
    pub stream: Option<String>,
    /// How long jetsink waits for the stream to confirm a dead letter.
    #[serde(with = "ConfigDuration")]
    pub timeout: Duration,
    /// Messages that exceed `max_deliver`.
    #[serde(flatten)]
    pub advisories: AdvisorySettings,
    /// The content of a dead letter.
    #[serde(flatten)]
    pub record: RecordSettings,
    /// Whether `[transform]` has rules, whose dead letters can have further subjects. Not a key.
    #[serde(skip)]
    pub has_transform: bool,
    /// Whether a late message can replace a newer value in the sink. Not a key.
    #[serde(skip)]
    pub last_write_wins: bool,
}

/// Advisories: they name the messages that exceeded `max_deliver` (`[dead_letter]`).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AdvisorySettings {
    /// The stream that captures the server's advisories. They tell jetsink which messages exceeded
    /// `max_deliver` or were terminated by another client. `jetsink dlq init` creates this stream.
    /// Not set: at startup, jetsink looks up the stream that captures the advisories.
    /// Example: `"ORDERS_DLQ_ADVISORIES"`.
    #[serde(rename = "advisory_stream")]
    #[schemars(with = "Name")]
    pub stream: Option<String>,
    /// Settle a message that exceeded `max_deliver` once its dead letter is confirmed, so that a
    /// work queue removes the message.
    pub remove_exhausted: bool,
}

impl Default for PublisherSettings {
    fn default() -> Self {
        Self {
            subject: String::new(),
            subject_tokens: Vec::new(),
            stream: None,
            timeout: Duration::from_secs(5),
            advisories: AdvisorySettings::default(),
            record: RecordSettings::default(),
            has_transform: false,
            last_write_wins: false,
        }
    }
}

impl Default for AdvisorySettings {
    fn default() -> Self {
        Self {
            stream: None,
            remove_exhausted: true,
        }
    }
}

impl PublisherSettings {
    /// The pattern for all subjects of this durable's dead letters.
    ///
    /// # Errors
    /// The subject is not valid.
    pub fn pattern(&self, stream: &str, consumer: &str) -> Result<SubjectPattern, SubjectError> {
        LetterSubject::new(&self.subject, &self.subject_tokens, stream, consumer).pattern()
    }

    /// The subject that a stream must capture for the dead letters of any durable.
    pub fn captured_subjects(&self) -> String {
        if self.subject_tokens.is_empty() {
            self.subject.clone()
        } else {
            format!("{}.>", self.subject)
        }
    }

    /// All subjects of this durable's dead letters.
    #[must_use]
    pub fn all(&self, stream: &str, consumer: &str) -> Vec<String> {
        LetterSubject::new(&self.subject, &self.subject_tokens, stream, consumer)
            .with_transform(self.has_transform)
            .all()
    }

    /// Finds values that are wrong.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        checks.require(
            !self.subject.contains(['*', '>']),
            &["subject"],
            "contains a wildcard",
            "write one subject: dead letters are published to it",
        );
        checks.require(
            !self.subject.starts_with('$'),
            &["subject"],
            "begins with $, which the server reserves",
            "choose another subject, \"dlq.orders\" for instance",
        );
        for (index, token) in self.subject_tokens.iter().enumerate() {
            checks.require(
                !self
                    .subject_tokens
                    .iter()
                    .take(index)
                    .any(|before| before == token),
                &[&format!("subject_tokens[{index}]")],
                "is listed twice",
                "write each token once",
            );
        }
        checks.require(
            !self.stream.as_deref().is_some_and(is_of_the_mqtt_gateway),
            &["stream"],
            "belongs to the server's MQTT gateway, which manages its contents",
            "use a separate stream for dead letters",
        );
        checks.require(
            self.advisories.stream.is_none() || self.advisories.stream != self.stream,
            &["advisory_stream"],
            "is the dead-letter stream",
            "use a separate stream: jetsink dlq init creates one",
        );
        checks.at_least("timeout", self.timeout, Duration::from_millis(100));
        self.record.check_values(checks);
    }
}
