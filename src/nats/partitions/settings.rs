//! `[consumer.partitions]`, and the durable of each partition.

use jetsink_base::subject::without_partition;
use jetsink_base::value::Checks;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::settings::{AckPolicy, ConsumerSettings};

/// How many partitions and daemons there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartitionSettings {
    /// The number of partitions, which must equal the number in the stream's subject transform.
    /// Each partition has its own durable, such as `archive-7` for partition 7 with
    /// `durable = "archive"`. Changing the number later breaks the order of messages.
    /// Example: `12`.
    #[schemars(range(min = 1, max = 256))]
    pub count: Option<u32>,
    /// The number of daemons; needed with `count`. The daemons are numbered from 0. Each daemon
    /// reads its number from the end of `JETSINK_INSTANCE` or of its host name, so `jetsink-2` is
    /// daemon 2. Example: `3`.
    #[schemars(range(min = 1, max = 256))]
    pub daemons: Option<u32>,
}

impl ConsumerSettings {
    /// The name of a partition's durable.
    pub fn durable_of(&self, partition: u32) -> String {
        format!("{}-{partition}", self.durable)
    }

    /// The durable of one partition. Its filters match the subjects as the stream stores them.
    pub fn of_partition(&self, partition: u32) -> Self {
        let mut filter_subjects: Vec<_> = self
            .filter_subjects
            .iter()
            .map(|filter| format!("{partition}.{filter}"))
            .collect();
        if filter_subjects.is_empty() {
            filter_subjects.push(format!("{partition}.>"));
        }
        Self {
            durable: self.durable_of(partition),
            filter_subjects,
            partition: Some(partition),
            ..self.clone()
        }
    }

    /// The filters for the subjects as they were published, which is how the rules see them.
    pub fn published_filters(&self) -> Vec<String> {
        let filters = self.filter_subjects.iter().cloned();
        filters
            .map(|filter| without_partition(filter, self.partition))
            .collect()
    }

    /// Whether this is the durable, or that of one of its partitions.
    pub fn has_durable(&self, name: &str) -> bool {
        match self.partitions.count.filter(|_| self.partition.is_none()) {
            Some(count) => (0..count).any(|partition| self.durable_of(partition) == name),
            None => self.durable == name,
        }
    }

    pub(crate) fn check_partitions(&self, checks: &mut Checks<'_>) {
        match (self.partitions.count, self.partitions.daemons) {
            (None, None) => return,
            (None, Some(_)) => checks.missing(
                "partitions.count",
                "write the number of partitions of the stream's transform",
            ),
            (Some(_), None) => checks.missing(
                "partitions.daemons",
                "write how many daemons share the partitions",
            ),
            (Some(count), Some(daemons)) => checks.require(
                daemons <= count,
                &["partitions.daemons", "partitions.count"],
                "there are more daemons than partitions",
                "lower consumer.partitions.daemons; daemons with higher numbers run as spares",
            ),
        }
        checks.require(
            self.ack_policy == AckPolicy::Explicit,
            &["ack_policy", "partitions.count"],
            "ack_policy = \"all\" works only with a single daemon, but partitions move between daemons",
            "remove consumer.ack_policy",
        );
    }
}
