//! The settings of topics, and the limits that they set for records and batches.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::admin::{AdminOptions, OwnedResourceSpecifier, ResourceSpecifier};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::clients::{Clients, off_runtime};
use super::error::KafkaSinkError;

/// A write goes on without the limits after this time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits of this age are read again before they keep a record out, and after Kafka has refused one.
const STALE_AFTER: Duration = Duration::from_secs(5);

/// The settings of a topic. Empty if the user may not read them.
#[derive(Default)]
pub(super) struct TopicConfig(HashMap<String, String>);

impl TopicConfig {
    /// Reads the settings of these topics. Blocks.
    pub(super) fn read<'a>(
        clients: &Clients,
        topics: impl Iterator<Item = &'a str>,
        limit: Duration,
    ) -> Result<HashMap<String, Self>, KafkaSinkError> {
        let admin = clients.admin()?;
        let options = AdminOptions::new().request_timeout(Some(limit));
        let resources: Vec<_> = topics.map(ResourceSpecifier::Topic).collect();
        let described = Handle::current()
            .block_on(admin.describe_configs(&resources, &options))
            .map_err(|error| admin.inner().context().failed("read them", &error))?;
        let mut configs = HashMap::new();
        for resource in described.into_iter().flatten() {
            if let OwnedResourceSpecifier::Topic(topic) = resource.specifier {
                let entries = resource.entries.into_iter();
                let values = entries.filter_map(|entry| Some((entry.name, entry.value?)));
                configs.insert(topic, Self(values.collect()));
            }
        }
        Ok(configs)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn number(&self, name: &str) -> Option<i64> {
        self.0.get(name)?.parse().ok()
    }

    /// A limit, unless it is switched off.
    pub(super) fn limit(&self, name: &str) -> Option<u64> {
        self.number(name)?.try_into().ok()
    }

    pub(super) fn is_compacted(&self) -> bool {
        let policy = self.0.get("cleanup.policy");
        policy.is_some_and(|policy| policy.contains("compact"))
    }

    fn limits(&self) -> Limits {
        let timestamp_type = self.0.get("message.timestamp.type");
        let checks_timestamps = timestamp_type.is_some_and(|kind| kind == "CreateTime");
        // Kafka before 3.6 has only the second setting, which sets the limit in both directions.
        let ages = [
            "message.timestamp.before.max.ms",
            "message.timestamp.difference.max.ms",
        ];
        let age = ages.into_iter().find_map(|name| self.limit(name));
        let bytes = self.limit("max.message.bytes");
        Limits {
            batch_bytes: bytes.and_then(|bytes| bytes.try_into().ok()),
            age: age.filter(|_| checks_timestamps).map(Duration::from_millis),
            only_appends: self.0.contains_key("cleanup.policy") && !self.is_compacted(),
        }
    }
}

/// What a topic accepts. `None`: anything, or jetsink does not know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    /// `max.message.bytes`, which applies to a whole batch after its compression.
    pub(super) batch_bytes: Option<usize>,
    /// How far a timestamp may lie in the past.
    pub(super) age: Option<Duration>,
    /// The topic is known to have no compaction, so its readers may not expect null values.
    pub(super) only_appends: bool,
}

/// The limits of the topics that the sink has written to.
pub(super) struct TopicLimits {
    clients: Arc<Clients>,
    known: Mutex<HashMap<Arc<str>, (Limits, Instant)>>,
}

impl TopicLimits {
    pub(super) fn new(clients: Arc<Clients>) -> Self {
        Self {
            clients,
            known: Mutex::default(),
        }
    }

    /// The limits of these existing topics. New producers respect them in their batches.
    pub(super) async fn of(&self, topics: &BTreeSet<Arc<str>>) -> BTreeMap<Arc<str>, Limits> {
        let mut limits = BTreeMap::new();
        let mut unknown = Vec::new();
        for topic in topics {
            match self.known.lock().get(topic) {
                Some((known, _)) => _ = limits.insert(Arc::clone(topic), *known),
                None => unknown.push(Arc::clone(topic)),
            }
        }
        if unknown.is_empty() {
            return limits;
        }
        let clients = Arc::clone(&self.clients);
        let names = unknown.clone();
        let lookup = off_runtime(move || {
            TopicConfig::read(&clients, names.iter().map(|name| &**name), LOOKUP_TIMEOUT)
        });
        // Without the limits, Kafka's refusals find the same records more slowly.
        let configs = timeout(LOOKUP_TIMEOUT, lookup).await.ok();
        let configs = configs.and_then(Result::ok).unwrap_or_default();
        for topic in unknown {
            let found = configs.get(&*topic).map(TopicConfig::limits);
            let found = found.unwrap_or_default();
            if let Some(bytes) = found.batch_bytes {
                self.clients.limit_batch_size(bytes);
            }
            self.known
                .lock()
                .insert(Arc::clone(&topic), (found, Instant::now()));
            limits.insert(topic, found);
        }
        limits
    }

    /// Makes the next call of [`of`](Self::of) read the limits again, unless they are fresh.
    pub(super) fn forget_stale(&self, topic: &str) {
        let mut known = self.known.lock();
        let read_at = known.get(topic).map(|(_, read_at)| *read_at);
        if read_at.is_some_and(|read_at| read_at.elapsed() >= STALE_AFTER) {
            known.remove(topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(settings: &[(&str, &str)]) -> Limits {
        let settings = settings.iter();
        let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        TopicConfig(settings.collect()).limits()
    }

    #[test]
    fn the_age_of_a_record_counts_only_where_the_topic_keeps_its_timestamp() {
        let age = ("message.timestamp.before.max.ms", "30000");
        let kept = limits(&[age, ("message.timestamp.type", "CreateTime")]);
        assert_eq!(kept.age, Some(Duration::from_secs(30)));
        let replaced = limits(&[age, ("message.timestamp.type", "LogAppendTime")]);
        assert_eq!(replaced, Limits::default());
    }
}
