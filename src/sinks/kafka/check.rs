//! Inspects the topic and the journal, at startup and for `check --connect`. It creates nothing and
//! fences nobody.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jetsink_diagnostics::{Code, Finding};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::DestinationCheck;
use rdkafka::error::RDKafkaErrorCode;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::addresses;
use super::clients::{CLOSE_TIMEOUT, Clients, REQUEST_TIMEOUT, Role, off_runtime};
use super::error::{KafkaSinkError, is_missing_topic};
use super::journal::JournalTopic;
use super::limits::TopicConfig;
use super::producer::Producer;
use super::settings::{KafkaSettings, RecordTimestamp};

/// How long the check waits for a producer id, or for its refusal.
const PRODUCER_ID_TIMEOUT: Duration = Duration::from_secs(3);
const PRODUCER_ID_POLL_INTERVAL: Duration = Duration::from_millis(20);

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
    match check {
        Ok(check) => check,
        Err(error) => {
            let error = addresses::explain(error, clients.settings()).await;
            DestinationCheck::down(error.detail())
        }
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
        let producer = Producer::new(&self.clients, Role::Check)?;
        if self.settings.topic.is_fixed() {
            let topic = self.settings.topic.prefix().to_owned();
            let replicas = producer.replicas(&topic)?;
            self.reach_brokers(&producer)?;
            let config = self.read(&topic, replicas);
            self.assess_topic(&topic, &config);
            self.check.only_appends = !config.is_compacted();
            if producer.is_new(&topic) {
                self.check.past = DestinationHistory::New;
                self.check.to_be_created.push(format!("topic {topic}"));
            }
        } else {
            producer.brokers()?;
            self.reach_brokers(&producer)?;
        }
        self.check_write_permission(&producer);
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
                let config = self.read(&topic, replicas);
                self.assess_journal(&topic, &config);
                "is"
            }
            Err(KafkaSinkError::Topic { code, .. }) if is_missing_topic(code) => {
                if self.settings.oauth2.is_set() {
                    self.warn(
                        format!(
                            "the journal topic {topic} is missing, and {}",
                            KafkaSinkError::NoAdminClient
                        ),
                        "create it as docs/guides/kafka-sink.md says",
                    );
                }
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

    /// Fails if no broker can be reached at its advertised address, and warns of each that cannot.
    fn reach_brokers(&mut self, producer: &Producer) -> Result<(), KafkaSinkError> {
        let advertised = producer.advertised();
        let runtime = Handle::current();
        runtime.block_on(addresses::reach_advertised(&advertised))?;
        if advertised.len() > 1 {
            let each = advertised.chunks(1).map(addresses::reach_advertised);
            for error in runtime
                .block_on(join_all(each))
                .into_iter()
                .filter_map(Result::err)
            {
                self.note_down(&error);
            }
        }
        Ok(())
    }

    /// Kafka gives a producer id only to a user who may write to some topic. Nothing more can be
    /// learnt without a record.
    fn check_write_permission(&mut self, producer: &Producer) {
        if self.settings.properties.is_idempotence_disabled() {
            return;
        }
        let deadline = Instant::now() + PRODUCER_ID_TIMEOUT;
        while !producer.context().has_producer_id() && Instant::now() < deadline {
            if let Some((code, _)) = producer.fatal_error() {
                if code == RDKafkaErrorCode::ClusterAuthorizationFailed {
                    self.note_down(&KafkaSinkError::WriteDenied);
                }
                return;
            }
            std::thread::sleep(PRODUCER_ID_POLL_INTERVAL);
        }
    }

    fn note_down(&mut self, error: &KafkaSinkError) {
        let down = DestinationCheck::down(error.detail());
        self.check.findings.extend(down.findings);
    }

    /// Reads the settings of a topic, and assesses whether it keeps what it has confirmed.
    fn read(&mut self, topic: &str, replicas: usize) -> TopicConfig {
        let read = TopicConfig::read(&self.clients, std::iter::once(topic), REQUEST_TIMEOUT);
        let cause = read.as_ref().err().map_or_else(
            || "reading them needs the DescribeConfigs permission".to_owned(),
            ToString::to_string,
        );
        let config = read.ok().and_then(|mut configs| configs.remove(topic));
        let config = config.unwrap_or_default();
        if config.is_empty() {
            let seen = format!("the settings of topic {topic} are not checked: {cause}");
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
        config
    }

    fn assess_topic(&mut self, topic: &str, config: &TopicConfig) {
        if config.is_compacted() && self.settings.key.is_none() {
            self.check.findings.push(Finding::refusal(
                Code::SinkTopic,
                format!("topic {topic} is compacted, and so refuses every record without a key"),
                "set sink.kafka.key, such as \"{subject}\"",
            ));
        }
        if config.is_compacted() && self.settings.optional_key {
            self.warn(
                format!(
                    "topic {topic} is compacted, so a message without a key gets a dead letter"
                ),
                "remove sink.kafka.optional_key",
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
        } else if !config.is_empty() && bytes.is_none() {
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
