//! The journal's topic: its name, its creation, and reading it. Every request here blocks.

use std::time::Duration;

use jetsink_base::value::ByteSize;
use jetsink_message::envelope::SourceNames;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::Producer as _;
use rdkafka::{Message as _, Offset, TopicPartitionList};
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Entry, Journal};
use crate::clients::{Clients, REQUEST_TIMEOUT, Role};
use crate::context::Context;
use crate::error::{Cause, KafkaSinkError, is_missing_topic};
use crate::producer::Producer;
use crate::settings::KafkaSettings;
use crate::topic::is_allowed;

const SUFFIX: &str = ".journal";
/// Stream and durable get this much each of a topic name's 249 characters.
const MAX_PART_CHARS: usize = 80;
/// A hyphen and 16 hexadecimal digits.
const HASH_SUFFIX_CHARS: usize = 17;
const MAX_REPLICAS: usize = 3;
/// Confluent Cloud accepts no smaller segment.
const MIN_SEGMENT_BYTES: u64 = 50 << 20;
/// A read that takes longer fails, and the next one continues where it ended.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The names that belong to one durable. A release that changed them would lose the journal.
pub(crate) struct Names {
    pub(crate) transactional_id: String,
    pub(crate) topic: String,
}

impl Names {
    pub(crate) fn new(prefix: &str, source: &SourceNames) -> Self {
        let (stream, durable) = (name_part(&source.stream), name_part(&source.consumer));
        let transactional_id = format!("{prefix}.{stream}.{durable}");
        Self {
            topic: format!("{transactional_id}{SUFFIX}"),
            transactional_id,
        }
    }

    /// Whether this can be the journal of any durable.
    pub(crate) fn is_topic(prefix: &str, name: &str) -> bool {
        let rest = name.strip_prefix(prefix);
        rest.is_some_and(|rest| rest.starts_with('.') && rest.ends_with(SUFFIX))
    }
}

/// The name itself if a topic can contain it. Otherwise a hash keeps it apart from similar names.
fn name_part(name: &str) -> String {
    if name.len() <= MAX_PART_CHARS && name.chars().all(is_allowed) {
        return name.to_owned();
    }
    let allowed = name.chars().filter(|character| is_allowed(*character));
    let start: String = allowed.take(MAX_PART_CHARS - HASH_SUFFIX_CHARS).collect();
    let digest = Sha256::digest(name);
    let hash = (digest.iter().take(8)).fold(0, |hash, byte| hash << 8 | u64::from(*byte));
    format!("{start}-{hash:016x}")
}

/// The topic of one durable's journal. Only its partition 0 is used.
pub(crate) struct JournalTopic {
    pub(crate) names: Names,
    /// The key of the entries is `sink.kafka.topic`: what was stored elsewhere does not count.
    key: String,
    size: ByteSize,
}

impl JournalTopic {
    pub(crate) fn new(settings: &KafkaSettings, source: &SourceNames) -> Self {
        Self {
            names: Names::new(&settings.transactional_prefix, source),
            key: settings.topic.to_string(),
            size: settings.journal_size,
        }
    }

    pub(crate) const fn key(&self) -> &[u8] {
        self.key.as_bytes()
    }

    /// Twice the journal's size, since aborted entries take room too.
    pub(crate) const fn retention_bytes(&self) -> u64 {
        self.size.0.saturating_mul(2)
    }

    /// The error, if this code of an entry's delivery report is about the journal.
    pub(crate) fn refusal(&self, code: Code) -> Option<KafkaSinkError> {
        let is_about_journal = matches!(Cause::of(code), Cause::Topic | Cause::Record);
        is_about_journal.then(|| self.failed("write", code.to_string()))
    }

    fn failed(&self, verb: &str, cause: String) -> KafkaSinkError {
        KafkaSinkError::Request {
            action: self.action(verb),
            cause,
        }
    }

    fn action(&self, verb: &str) -> String {
        format!("{verb} the journal topic {}", self.names.topic)
    }

    fn exists(&self, producer: &Producer) -> Result<bool, KafkaSinkError> {
        match producer.replicas(&self.names.topic) {
            Ok(_) => Ok(true),
            Err(KafkaSinkError::Topic { code, .. }) if is_missing_topic(code) => Ok(false),
            Err(KafkaSinkError::Topic { code, .. }) => Err(self.failed("use", code.to_string())),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn create_if_missing(
        &self,
        clients: &Clients,
        producer: &Producer,
    ) -> Result<(), KafkaSinkError> {
        if self.exists(producer)? {
            return Ok(());
        }
        let replicas = i32::try_from(producer.brokers()?.min(MAX_REPLICAS)).unwrap_or(1);
        let segment = (self.size.0 / 2).max(MIN_SEGMENT_BYTES).to_string();
        let not_created = |cause: String| {
            let remedy = "create it as docs/guides/kafka-sink.md says";
            self.failed("create", format!("{cause}; {remedy}"))
        };
        let admin = clients
            .admin()
            .map_err(|error| not_created(error.to_string()))?;
        let mut refusal = self.create(&admin, replicas, Some(&segment))?;
        // A hosted service may keep the size of segments to itself.
        if matches!(refusal, Some(Code::PolicyViolation | Code::InvalidConfig)) {
            refusal = self.create(&admin, replicas, None)?;
        }
        if let Some(code) = refusal {
            return Err(not_created(code.to_string()));
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while !self.exists(producer)? {
            self.pause(deadline, "the brokers do not list it yet")?;
        }
        Ok(())
    }

    /// Asks for the topic. Returns the broker's error, unless the topic exists now.
    fn create(
        &self,
        admin: &AdminClient<Context>,
        replicas: i32,
        segment_bytes: Option<&str>,
    ) -> Result<Option<Code>, KafkaSinkError> {
        let retention = self.retention_bytes().to_string();
        // No limit by time: a daemon can be down for any time before it gets its redeliveries.
        let mut topic = NewTopic::new(&self.names.topic, 1, TopicReplication::Fixed(replicas))
            .set("cleanup.policy", "delete")
            .set("retention.ms", "-1")
            .set("retention.bytes", &retention);
        if let Some(bytes) = segment_bytes {
            topic = topic.set("segment.bytes", bytes);
        }
        let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT));
        let results = Handle::current()
            .block_on(admin.create_topics([&topic], &options))
            .map_err(|error| {
                admin
                    .inner()
                    .context()
                    .failed(self.action("create"), &error)
            })?;
        let error = results.into_iter().find_map(Result::err);
        let code = error.map(|(_, code)| code);
        Ok(code.filter(|code| *code != Code::TopicAlreadyExists))
    }

    /// Reads what is committed now, beside a producer that may be writing.
    pub(crate) fn read_committed(
        &self,
        clients: &Clients,
        journal: &mut Journal,
    ) -> Result<(), KafkaSinkError> {
        let producer = Producer::new(clients, Role::Transactional(&self.names.transactional_id))?;
        if !self.exists(&producer)? {
            return Ok(());
        }
        self.read(&*clients.consumer(&self.names.transactional_id)?, journal)
    }

    /// Reads everything. `producer` must have fenced all others.
    pub(crate) fn read_to_end(
        &self,
        clients: &Clients,
        producer: &Producer,
        journal: &mut Journal,
    ) -> Result<(), KafkaSinkError> {
        let (name, deadline) = (&self.names.topic, Instant::now() + REQUEST_TIMEOUT);
        let end = loop {
            let client = producer.client().client();
            match client.fetch_watermarks(name, 0, REQUEST_TIMEOUT) {
                Ok((_, end)) => break end,
                // A new topic, or one of a restarted broker, has no leader for a moment.
                Err(error) => self.pause(deadline, &error.to_string())?,
            }
        };
        if end < journal.next_offset {
            // The topic was deleted and created again, which tells jetsink to forget.
            *journal = Journal::new(self.size);
        }
        if end == journal.next_offset {
            return Ok(());
        }
        // A reader sees nothing behind an open transaction, and would take that for the end.
        let consumer = clients.consumer(&self.names.transactional_id)?;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match consumer.fetch_watermarks(name, 0, REQUEST_TIMEOUT) {
                Ok((_, stable)) if stable >= end => return self.read(&consumer, journal),
                Ok(_) => self.pause(deadline, "another producer has an open transaction there")?,
                Err(error) => self.pause(deadline, &error.to_string())?,
            }
        }
    }

    fn read(
        &self,
        consumer: &BaseConsumer<Context>,
        journal: &mut Journal,
    ) -> Result<(), KafkaSinkError> {
        let failed = |error: &KafkaError| consumer.context().failed(self.action("read"), error);
        let mut partition = TopicPartitionList::new();
        partition
            .add_partition_offset(&self.names.topic, 0, Offset::Offset(journal.next_offset))
            .and_then(|()| consumer.assign(&partition))
            .map_err(|error| failed(&error))?;
        let deadline = Instant::now() + READ_TIMEOUT;
        while Instant::now() < deadline {
            match consumer.poll(RETRY_DELAY) {
                Some(Ok(record)) if record.key() == Some(self.key()) => {
                    let entry = record.payload().and_then(Entry::parse);
                    let entry = entry.ok_or_else(|| KafkaSinkError::JournalEntry {
                        topic: self.names.topic.clone(),
                        offset: record.offset(),
                    })?;
                    journal.add(entry, record.offset());
                }
                Some(Ok(record)) => journal.next_offset = record.offset() + 1,
                Some(Err(KafkaError::PartitionEOF(_))) => return Ok(()),
                Some(Err(error)) if !is_harmless(&error) => return Err(failed(&error)),
                Some(Err(_)) | None => {}
            }
        }
        let offset = journal.next_offset;
        Err(self.failed(
            "read",
            format!("jetsink has reached only offset {offset} so far"),
        ))
    }

    /// Waits before another try, or fails with `cause` after the deadline.
    fn pause(&self, deadline: Instant, cause: &str) -> Result<(), KafkaSinkError> {
        if Instant::now() >= deadline {
            return Err(self.failed("read", cause.to_owned()));
        }
        std::thread::sleep(RETRY_DELAY);
        Ok(())
    }
}

/// Whether the read goes on after this error, without a gap.
fn is_harmless(error: &KafkaError) -> bool {
    let harmless = [
        // The reader needs nothing of its group.
        Code::GroupAuthorizationFailed,
        Code::BrokerTransportFailure,
        Code::AllBrokersDown,
        Code::Resolve,
    ];
    let code = error.rdkafka_error_code();
    code.is_some_and(|code| harmless.contains(&code))
}
