//! A stream: its configuration, its contents, its servers.

use std::collections::BTreeMap;

use jetsink_message::envelope::bucket_of;
use serde::Deserialize;
use serde_json::Value;

use super::{limit, nanoseconds};

/// The clocks of the servers in a cluster are assumed to differ by less than this, in nanoseconds.
const CLOCK_SKEW: i64 = 500_000_000;

/// The response to `STREAM.INFO`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct StreamInfo {
    /// When the stream was created. Some servers move this time forward when they restart.
    pub created: String,
    /// The configuration of the stream.
    pub config: StreamConfig,
    /// What the stream contains.
    #[serde(default)]
    pub state: StreamState,
    /// The servers that hold the stream.
    pub cluster: Option<ClusterInfo>,
    /// The JetStream domain, if the server has one.
    pub domain: Option<String>,
    /// The number of subjects on all pages of the response.
    #[serde(default)]
    pub total: usize,
    /// The time of the server at this response. Empty before version 2.10.
    #[serde(default)]
    pub ts: String,
}

/// The servers that hold a stream or a consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ClusterInfo {
    /// The name of the leader.
    pub leader: String,
    /// The followers of the leader.
    pub replicas: Vec<PeerInfo>,
}

/// A follower, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PeerInfo {
    /// The name of the server.
    pub name: String,
    /// The time since the leader last heard from it.
    pub active: u64,
    /// The cluster has lost contact with this server.
    pub offline: bool,
}

/// The configuration of a stream. For limits, -1 and 0 mean none.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct StreamConfig {
    pub name: String,
    pub subjects: Vec<String>,
    pub retention: String,
    pub storage: String,
    pub persist_mode: String,
    pub discard: String,
    pub num_replicas: usize,
    pub duplicate_window: u64,
    pub max_msgs: i64,
    pub max_bytes: i64,
    pub max_msg_size: i64,
    pub max_msgs_per_subject: i64,
    pub discard_new_per_subject: bool,
    pub max_age: u64,
    pub max_consumers: i64,
    pub consumer_limits: ConsumerLimits,
    pub mirror: Option<StreamSource>,
    pub sources: Vec<StreamSource>,
    pub subject_transform: Option<Value>,
    pub no_ack: bool,
    pub sealed: bool,
    pub deny_delete: bool,
    pub allow_direct: bool,
    pub allow_msg_ttl: bool,
    pub allow_rollup_hdrs: bool,
    pub subject_delete_marker_ttl: u64,
    pub allow_msg_schedules: bool,
    pub metadata: BTreeMap<String, String>,
}

/// What a stream prescribes for its consumers; 0 for nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct ConsumerLimits {
    pub inactive_threshold: u64,
    pub(crate) max_ack_pending: i64,
}

/// A stream that another one takes messages from.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct StreamSource {
    pub name: String,
    pub filter_subject: String,
    pub subject_transforms: Vec<Value>,
    pub external: Option<Value>,
}

/// The contents of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the names are the server's")]
pub struct StreamState {
    pub messages: u64,
    pub bytes: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    /// When the first message was stored.
    pub first_ts: String,
    /// When the last message was stored.
    pub last_ts: String,
    pub num_deleted: u64,
    pub consumer_count: usize,
    /// The sequences that are gone; only when the request asks for them.
    pub deleted: Option<Vec<u64>>,
    /// The number of messages of each subject; only when the request asks for them.
    pub subjects: Option<BTreeMap<String, u64>>,
}

impl StreamInfo {
    /// How long ago the first message was stored, in nanoseconds.
    pub fn age(&self) -> Option<u64> {
        let is_known = self.state.messages > 0 && !self.ts.is_empty();
        let age = nanoseconds(&self.ts).saturating_sub(nanoseconds(&self.state.first_ts));
        is_known.then(|| u64::try_from(age).unwrap_or(0))
    }

    /// When it was created, in nanoseconds since 1970.
    #[must_use]
    pub fn created_at(&self) -> i64 {
        nanoseconds(&self.created)
    }

    /// When the stream received its first message. The messages of a mirror have the times of their origin.
    pub fn first_received_at(&self) -> Option<i64> {
        (self.state.messages > 0 && self.config.mirror.is_none())
            .then(|| nanoseconds(&self.state.first_ts))
    }

    /// The earliest time at which it is known to have existed. After a restart, an edit and another restart some servers state a
    /// later `created`. The first message then shows that the stream is older. A mirror has the times of another stream.
    pub fn exists_since(&self) -> i64 {
        let created = self.created_at();
        // A time of 0 could not be parsed.
        let is_older = |first: &i64| (1..created.saturating_sub(CLOCK_SKEW)).contains(first);
        self.first_received_at().filter(is_older).unwrap_or(created)
    }

    /// Whether this is the stream that had this `created` earlier, and not a new one of the same name.
    pub fn is_same_as(&self, created: i64) -> bool {
        let now = self.created_at();
        now == created || (created < now && self.exists_since() < now)
    }

    /// For each limit: its name, its value if there is one, and how much is stored.
    #[must_use]
    pub fn fills(&self) -> [(&'static str, Option<u64>, u64); 2] {
        [
            ("max_msgs", limit(self.config.max_msgs), self.state.messages),
            ("max_bytes", limit(self.config.max_bytes), self.state.bytes),
        ]
    }

    /// The limit at which the stream refuses new messages, in words: `1000 of max_msgs 1000`. The next message is assumed to have the
    /// average size, and at least `min_bytes` bytes.
    #[must_use]
    pub fn full(&self, min_bytes: u64) -> Option<String> {
        if self.config.discard != "new" {
            return None;
        }
        let state = &self.state;
        // What the next message adds to each limit, in the order of `fills`: messages, then bytes.
        let needed = [
            1,
            state
                .bytes
                .checked_div(state.messages)
                .unwrap_or(0)
                .max(min_bytes),
        ];
        self.fills()
            .into_iter()
            .zip(needed)
            .find_map(|((name, limit, stored), needed)| {
                let limit = limit.filter(|limit| stored.saturating_add(needed) > *limit)?;
                Some(format!("{stored} of {name} {limit}"))
            })
    }
}

impl StreamConfig {
    /// Whether a limit of count or size removes the oldest messages.
    pub fn evicts_when_full(&self) -> bool {
        self.discard != "new" && (self.max_msgs > 0 || self.max_bytes > 0)
    }

    /// Whether a new message can remove an older message of its subject.
    pub const fn evicts_per_subject(&self) -> bool {
        self.max_msgs_per_subject > 0 && !self.discard_new_per_subject
    }

    /// Whether a new message can remove an older one, by any limit.
    pub fn evicts(&self) -> bool {
        self.evicts_when_full() || self.evicts_per_subject()
    }

    /// Whether it is meant to keep only the last values of each key.
    pub fn keeps_last_values(&self) -> bool {
        self.max_msgs_per_subject == 1 || bucket_of(&self.name).is_some()
    }

    /// Whether it keeps last values, and no limit removes a value unless its key has a newer one.
    pub fn only_overwrites(&self) -> bool {
        let expires = self.max_age > 0 || self.allow_msg_ttl;
        self.keeps_last_values()
            && self.evicts_per_subject()
            && !expires
            && !self.evicts_when_full()
    }

    /// Whether messages stay after they are settled.
    #[must_use]
    pub fn keeps_what_is_settled(&self) -> bool {
        self.retention == "limits"
    }

    pub fn deletes_settled_from_disk(&self) -> bool {
        !self.keeps_what_is_settled() && !self.is_in_memory()
    }

    pub fn is_in_memory(&self) -> bool {
        self.storage == "memory"
    }

    /// Whether a command may add a consumer for a while. A work queue refuses a further consumer,
    /// and on an interest stream it changes which messages are kept. With `max_consumers`, a daemon
    /// could then not create its durable.
    pub fn tolerates_temporary_consumers(&self) -> bool {
        self.keeps_what_is_settled() && limit(self.max_consumers).is_none()
    }

    /// Whether it deletes a message after one settlement.
    #[must_use]
    pub fn is_work_queue(&self) -> bool {
        self.retention == "workqueue"
    }

    /// Whether it removes messages from its middle by design.
    pub fn makes_gaps(&self) -> bool {
        let replaces_messages =
            limit(self.max_msgs_per_subject).is_some() && !self.discard_new_per_subject;
        replaces_messages || self.allow_rollup_hdrs || self.allow_msg_ttl
    }

    /// Whether there can be deletion markers among its messages.
    #[must_use]
    pub const fn makes_markers(&self) -> bool {
        self.allow_msg_ttl || self.subject_delete_marker_ttl > 0
    }

    /// Whether a limit can remove a message that is delivered and not settled.
    #[must_use]
    pub fn removes_unsettled(&self) -> bool {
        let discards_old = self.discard != "new";
        let by_size = discards_old && (self.max_msgs > 0 || self.max_bytes > 0);
        let by_subject =
            self.max_msgs_per_subject > 0 && (discards_old || !self.discard_new_per_subject);
        by_size || by_subject || self.max_age > 0 || self.allow_msg_ttl
    }

    /// Whether an acknowledgement can delete a schedule.
    #[must_use]
    pub fn removes_schedules(&self) -> bool {
        self.allow_msg_schedules && !self.keeps_what_is_settled()
    }

    /// The streams of the same account that it takes messages from, each with the subject filter (empty for everything).
    #[must_use]
    pub fn fed_by(&self) -> Vec<(String, String)> {
        let feeds = self
            .mirror
            .iter()
            .chain(&self.sources)
            .filter(|feed| feed.external.is_none());
        feeds
            .map(|feed| (feed.name.clone(), feed.filter_subject.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_only_overwrites_if_nothing_else_removes_its_values() {
        for (config, expected) in [
            (r#"{"name":"S","max_msgs_per_subject":1}"#, true),
            (r#"{"name":"KV_a","max_msgs_per_subject":5}"#, true),
            (
                r#"{"max_msgs_per_subject":1,"max_bytes":9,"discard":"new"}"#,
                true,
            ),
            (r#"{"name":"S","max_msgs_per_subject":5}"#, false),
            (r#"{"name":"KV_a"}"#, false),
            (r#"{"max_msgs_per_subject":1,"max_age":9}"#, false),
            (r#"{"max_msgs_per_subject":1,"allow_msg_ttl":true}"#, false),
            (r#"{"max_msgs_per_subject":1,"max_msgs":9}"#, false),
            (r#"{"max_msgs_per_subject":1,"max_bytes":9}"#, false),
            (
                r#"{"max_msgs_per_subject":1,"discard_new_per_subject":true}"#,
                false,
            ),
        ] {
            let stream: StreamConfig = serde_json::from_str(config).unwrap();
            assert_eq!(stream.only_overwrites(), expected, "{config}");
        }
    }
}
