//! What an account uses of its limits.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{StreamConfig, limit};

/// The response to `INFO`: the usage and the limits of an account, or of one of its tiers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct AccountInfo {
    pub(crate) memory: u64,
    pub(crate) storage: u64,
    /// The sum of the `max_bytes` of its streams on disk.
    pub reserved_storage: u64,
    pub(crate) streams: u64,
    pub(crate) consumers: u64,
    pub limits: AccountLimits,
    pub tiers: BTreeMap<String, Self>,
}

/// The limits of an account; -1 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct AccountLimits {
    pub(crate) max_memory: i64,
    pub(crate) max_storage: i64,
    pub(crate) max_streams: i64,
    pub max_consumers: i64,
}

impl AccountInfo {
    /// For each limit: its name, its value if there is one, how much is used, and what happens when it is reached. `tier`: its name,
    /// if this is one.
    #[must_use]
    pub(crate) fn fills(&self, tier: &str) -> [(&'static str, Option<u64>, u64, &'static str); 4] {
        let (limits, refused) = (
            &self.limits,
            "publishes are refused, including dead letters",
        );
        // In tier R3 each message counts three times as used, and once against the limit.
        let copies = tier
            .strip_prefix('R')
            .and_then(|copies| copies.parse().ok())
            .unwrap_or(1);
        let bytes = |value| limit(value).map(|limit| limit.saturating_mul(copies));
        [
            (
                "max_storage",
                bytes(limits.max_storage),
                self.storage,
                refused,
            ),
            ("max_memory", bytes(limits.max_memory), self.memory, refused),
            (
                "max_streams",
                limit(limits.max_streams),
                self.streams,
                "no stream can be created",
            ),
            (
                "max_consumers",
                // The server applies this limit to each stream, and not to their sum.
                None,
                self.consumers,
                "no consumer can be created",
            ),
        ]
    }

    /// The limit that a stream shares with the others of its kind: its name, its value if there is one, and how much is used.
    #[must_use]
    pub fn fill_for(&self, stream: &StreamConfig) -> (&'static str, Option<u64>, u64) {
        let tier = format!("R{}", stream.num_replicas.max(1));
        let [storage, memory, ..] = self
            .tiers
            .get(&tier)
            .map_or_else(|| self.fills(""), |account| account.fills(&tier));
        let (name, limit, used, _) = if stream.storage == "memory" {
            memory
        } else {
            storage
        };
        (name, limit, used)
    }
}
