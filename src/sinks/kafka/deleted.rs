//! Notices a topic that was deleted while records for it wait. librdkafka would keep them for half
//! a minute or more, and the other topics of their batch would wait as long.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::Backoff;
use rdkafka::error::RDKafkaErrorCode as Code;
use tokio::time::sleep;

use super::clients::{Clients, Role, off_runtime};
use super::context::Reports;
use super::error::{KafkaSinkError, is_missing_topic};
use super::producer::SharedProducer;

/// The wait for delivery reports before each lookup.
const LOOKUP_BACKOFF: Backoff = Backoff::between(Duration::from_secs(1), Duration::from_secs(8));

/// Looks up the topics of records that get no report.
pub(super) struct DeletedTopics {
    /// Created at the first lookup. A lookup that hangs keeps its client alive, so it must not
    /// use a client whose records have to be dropped.
    client: SharedProducer,
}

impl DeletedTopics {
    pub(super) fn new(clients: Arc<Clients>) -> Self {
        Self {
            client: SharedProducer::new(clients, Role::Plain),
        }
    }

    /// Reports the records of missing topics as failed, until it is dropped. `topic_of` gives the
    /// topic of a position.
    pub(super) async fn fail_their_records<'a>(
        &self,
        reports: &Reports,
        topic_of: impl Fn(usize) -> Option<&'a Arc<str>> + Send + Sync,
    ) -> Infallible {
        let mut lookups: u32 = 0;
        loop {
            lookups = lookups.saturating_add(1);
            sleep(LOOKUP_BACKOFF.delay_without_jitter(lookups)).await;
            let positions = reports.outstanding().into_iter();
            let topics = positions.filter_map(&topic_of).cloned().collect();
            // The wait for the reports notices brokers that do not respond.
            if let Ok(missing) = self.missing(topics).await {
                let is_missing =
                    |position| topic_of(position).is_some_and(|topic| missing.contains(topic));
                reports.fail(is_missing, Code::UnknownTopicOrPartition);
            }
        }
    }

    async fn missing(
        &self,
        topics: BTreeSet<Arc<str>>,
    ) -> Result<BTreeSet<Arc<str>>, KafkaSinkError> {
        let lease = self.client.lease().await?;
        let client = Arc::clone(lease.producer());
        let unusable = off_runtime(move || client.unusable_topics(topics)).await?;
        lease.keep();
        let missing = unusable.into_iter();
        let missing = missing.filter_map(|(topic, code)| is_missing_topic(code).then_some(topic));
        Ok(missing.collect())
    }

    pub(super) fn disconnect(&self) {
        self.client.discard();
    }
}
