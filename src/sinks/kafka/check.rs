//! Inspects the topic and the journal, at startup and for `check --connect`. It creates nothing and
//! fences nobody.

use std::collections::HashMap;
use std::sync::Arc;

use rdkafka::admin::{AdminOptions, ResourceSpecifier};
use tokio::runtime::Handle;

use super::clients::{CLOSE_TIMEOUT, Clients, REQUEST_TIMEOUT, off_runtime};
use super::error::{KafkaSinkError, is_missing_topic};
use super::journal::JournalTopic;
use super::producer::Producer;
use super::settings::{KafkaSettings, RecordTimestamp};
use crate::jetstream::preflight::{Code, Finding};
use crate::message::envelope::SourceNames;
use crate::sinks::DestinationCheck;

/// librdkafka's default of `batch.size`.
const DEFAULT_BATCH_SIZE: i64 = 1_000_000;

pub(super) async fn destination(
    settings: &KafkaSettings,
    source: &SourceNames,
) -> DestinationCheck {
    let mut settings = settings.clone();
    settings.properties.remove("allow.auto.create.topics");
    let clients = Arc::new(Clients::new(&settings));
    let inspection = Inspection {
        journal: JournalTopic::new(&settings, source),
        clients: Arc::clone(&clients),
        settings,
        check: DestinationCheck::default(),
    };
    let check = off_runtime(move || inspection.run()).await;
    clients.wait_until_destroyed(CLOSE_TIMEOUT).await;
    check.unwrap_or_else(|error| DestinationCheck::down(&error.to_string()))
}

/// The settings of a topic. Empty if the user may not read them.
#[derive(Default)]
struct TopicConfig(HashMap<String, String>);

impl TopicConfig {
    fn number(&self, name: &str) -> Option<i64> {
        self.0.get(name)?.parse().ok()
    }

    /// A limit of retention, unless it is switched off.
    fn limit(&self, name: &str) -> Option<u64> {
        self.number(name)?.try_into().ok()
    }

    fn is_compacted(&self) -> bool {
        let policy = self.0.get("cleanup.policy");
        policy.is_some_and(|policy| policy.contains("compact"))
    }
}

/// Its methods block.
struct Inspection {
    settings: KafkaSettings,
    journal: JournalTopic,
    clients: Arc<Clients>,
    check: DestinationCheck,
}

impl Inspection {
    fn run(mut self) -> Result<DestinationCheck, KafkaSinkError> {
        let producer = Producer::new(&self.clients, None)?;
        if self.settings.topic.is_fixed() {
            let topic = self.settings.topic.prefix().to_owned();
            let config = self.read(&topic, producer.replicas(&topic)?)?;
            self.assess_topic(&topic, &config);
            if producer.is_new(&topic) {
                self.check.to_be_created.push(format!("topic {topic}"));
            }
        } else {
            producer.brokers()?;
        }
        if !self.settings.transactional {
            let seen = "Kafka gets each message at least once: a redelivery is stored again, unless \
                        sink.kafka.transactional = true";
            self.check
                .findings
                .push(Finding::info(Code::SinkGuarantee, seen));
            return Ok(self.check);
        }
        let topic = self.journal.names.topic.clone();
        let state = match producer.replicas(&topic) {
            Ok(replicas) => {
                let config = self.read(&topic, replicas)?;
                self.assess_journal(&topic, &config);
                "is"
            }
            Err(KafkaSinkError::Topic { code, .. }) if is_missing_topic(code) => {
                "will be created with the first batch, as"
            }
            Err(error) => return Err(error),
        };
        let seen = format!(
            "Kafka's readers get each message once if they set isolation.level=read_committed, \
             which is not the Java client's default; the journal {state} topic {topic}"
        );
        self.check
            .findings
            .push(Finding::info(Code::SinkGuarantee, seen));
        Ok(self.check)
    }

    /// Reads the settings of a topic, and assesses whether it keeps what it has confirmed.
    fn read(&mut self, topic: &str, replicas: usize) -> Result<TopicConfig, KafkaSinkError> {
        let admin = self.clients.admin()?;
        let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT));
        let resource = ResourceSpecifier::Topic(topic);
        let described = Handle::current().block_on(admin.describe_configs([&resource], &options));
        let resources = described.into_iter().flatten().flatten();
        let entries = resources.flat_map(|resource| resource.entries);
        let values = entries.filter_map(|entry| Some((entry.name, entry.value?)));
        let config = TopicConfig(values.collect());
        if config.0.is_empty() {
            let seen = format!(
                "the settings of topic {topic} are not checked: that needs the DescribeConfigs \
                 permission"
            );
            self.check.findings.push(Finding::info(Code::NotSeen, seen));
        }
        let is_synced = config.number("flush.messages") == Some(1);
        if replicas == 1 && !is_synced {
            self.warn(
                format!(
                    "topic {topic} has one replica, and Kafka confirms records before they are on \
                     disk: a power cut can lose acknowledged messages"
                ),
                "give it three replicas, or set its flush.messages=1",
            );
        } else if config.number("min.insync.replicas") == Some(1) && !is_synced {
            self.warn(
                format!(
                    "topic {topic} has min.insync.replicas=1, so a lone leader can confirm records \
                     and then lose them"
                ),
                "set its min.insync.replicas=2, with three replicas",
            );
        }
        Ok(config)
    }

    fn assess_topic(&mut self, topic: &str, config: &TopicConfig) {
        if config.is_compacted() && self.settings.key.is_none() {
            self.check.findings.push(Finding::refusal(
                Code::SinkTopic,
                format!("topic {topic} is compacted, and so refuses every record without a key"),
                "set sink.kafka.key, such as \"{subject}\"",
            ));
        }
        let written = self.settings.properties.get("batch.size");
        let batch_size = written.and_then(|size| size.parse().ok());
        if let Some(limit) = config.number("max.message.bytes")
            && limit < batch_size.unwrap_or(DEFAULT_BATCH_SIZE)
        {
            self.warn(
                format!(
                    "topic {topic} has max.message.bytes={limit}, which also limits batches: \
                     larger ones are refused, and jetsink must split them"
                ),
                format!("set \"batch.size\" = {limit} in sink.kafka.properties"),
            );
        }
        if self.settings.timestamp == RecordTimestamp::Stored
            && !config.is_compacted()
            && let Some(milliseconds) = config.limit("retention.ms")
        {
            let seen = format!(
                "with sink.kafka.timestamp = \"stored\", topic {topic} can delete a message at once \
                 if it is older than its retention.ms={milliseconds}"
            );
            self.check
                .findings
                .push(Finding::info(Code::SinkTopic, seen));
        }
    }

    fn assess_journal(&mut self, topic: &str, config: &TopicConfig) {
        let needed = self.journal.retention_bytes();
        let remedy =
            format!("set its cleanup.policy=delete, retention.ms=-1 and retention.bytes={needed}");
        let bytes = config.limit("retention.bytes");
        if config.is_compacted() {
            let seen = format!("the journal topic {topic} is compacted, which removes its entries");
            self.check
                .findings
                .push(Finding::refusal(Code::SinkTopic, seen, remedy));
        } else if config.limit("retention.ms").is_some()
            || bytes.is_some_and(|bytes| bytes < needed)
        {
            let seen = format!(
                "the journal topic {topic} can delete entries too soon, so a redelivered message \
                 may be stored twice"
            );
            self.warn(seen, remedy);
        } else if !config.0.is_empty() && bytes.is_none() {
            self.warn(
                format!("the journal topic {topic} grows without a limit"),
                remedy,
            );
        }
    }

    fn warn(&mut self, seen: String, remedy: impl Into<String>) {
        self.check
            .findings
            .push(Finding::warning(Code::SinkTopic, seen, remedy));
    }
}
