//! What jetsink has read from the server about the stream, the durable and the dead-letter stream.

use super::permissions::Permission;
use super::plan::Plan;
use crate::api::{AccountInfo, ConsumerConfig, ConsumerInfo, StreamInfo};

/// The result of a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum FetchResult<T> {
    /// It exists.
    Found(T),
    /// It does not exist.
    Missing,
    /// The request failed, for this reason.
    Unseen(String),
    /// There was no request.
    #[default]
    NotAsked,
}

impl<T> FetchResult<T> {
    /// The response, if there is one.
    #[must_use]
    pub const fn found(&self) -> Option<&T> {
        match self {
            Self::Found(found) => Some(found),
            Self::Missing | Self::Unseen(_) | Self::NotAsked => None,
        }
    }
}

/// The settings and states of server, streams and consumers that the preflight checks judge.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The server.
    pub server: ServerFacts,
    /// Why JetStream does not work, if it does not.
    pub without_jetstream: Option<NoJetStream>,
    /// The usage of the account. Only `jetsink check` reads it.
    pub account: FetchResult<AccountInfo>,
    /// The API sends only the first response to each request. Only `jetsink check` tries this, and not every stream can show it.
    pub answers_once: bool,
    /// The stream.
    pub stream: FetchResult<StreamInfo>,
    /// The durable.
    pub durable: FetchResult<ConsumerInfo>,
    /// The daemon has just created the durable.
    pub created_now: bool,
    /// Where the durable differs from the configuration file, or cannot be used.
    pub differences: Vec<String>,
    /// The fields of the durable that the daemon will change at its start.
    pub planned: Vec<String>,
    /// The configuration of the durable after the daemon has created or changed it.
    pub wanted: Option<ConsumerConfig>,
    /// Why a server of this version cannot create the durable that the configuration file describes.
    pub cannot_make: Option<String>,
    /// Why the server has refused a dry run of the durable that is to be created or changed.
    pub refused: Option<String>,
    /// All consumers of the stream, with the durable.
    pub consumers: FetchResult<Vec<ConsumerInfo>>,
    /// Messages that are stored and will not be delivered again.
    pub exhausted: Exhausted,
    /// The sequence and the subject of the oldest message of a work queue, unless it is a schedule.
    pub oldest: Option<(u64, String)>,
    /// The sequence and the subject of a schedule that the durable would delete.
    pub schedule: Option<(u64, String)>,
    /// Filters that match no stored message, where the durable has delivered nothing.
    pub unmatched: Vec<String>,
    /// The connected server has another stream and durable with these names in its own domain.
    pub has_namesake: bool,
    /// The dead-letter stream.
    pub dead_letters: DeadLetterFacts,
    /// Streams that capture the advisories of the durable.
    pub advisory_streams: FetchResult<Vec<String>>,
    /// The durable on the advisory stream.
    pub advisory_durable: FetchResult<ConsumerInfo>,
    /// Permissions that were tried.
    pub trials: Vec<Trial>,
    /// The present time, in nanoseconds since 1970.
    pub now: i64,
}

/// Why JetStream does not work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoJetStream {
    /// The server says that it is disabled.
    Off(String),
    /// No response: it is disabled, in another domain, or its servers are down.
    Silent(String),
}

/// Facts about the connected server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerFacts {
    /// The version of nats-server.
    pub version: String,
    /// The size in bytes of the largest message that the server accepts.
    pub max_payload: usize,
}

/// Messages that a work-queue or interest stream keeps although the durable will not deliver them again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exhausted {
    /// There are at least this many.
    pub count: u64,
    /// The sequences of these messages. Some messages among them can be merely unsettled (`in_hand`).
    pub sequences: Vec<u64>,
    /// How many of these sequences are delivered and not settled yet.
    pub in_hand: u64,
}

/// Facts about the dead-letter stream.
#[derive(Clone, Debug, Default)]
pub struct DeadLetterFacts {
    /// Streams that capture the subject of dead letters.
    pub capturing: FetchResult<Vec<String>>,
    /// The stream itself.
    pub stream: FetchResult<StreamInfo>,
}

/// The test of one permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The permission.
    pub permission: Permission,
    /// The result.
    pub outcome: Outcome,
}

/// The result of testing a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is granted.
    Granted,
    /// It is denied.
    Denied,
    /// The server did not respond.
    NoAnswer,
}

impl Facts {
    /// The configuration of the durable: the planned one, else the present one.
    #[must_use]
    pub(crate) fn configuration(&self) -> Option<&ConsumerConfig> {
        self.wanted
            .as_ref()
            .or_else(|| self.durable.found().map(|durable| &durable.config))
    }

    /// Subjects that the durable filters or will filter; none for all.
    #[must_use]
    pub fn filters(&self, plan: &Plan) -> Vec<String> {
        self.configuration()
            .map_or_else(|| plan.filters.clone(), ConsumerConfig::filters)
    }
}

/// From this percentage on a limit is nearly full.
pub(super) const NEARLY_FULL_PERCENT: u64 = 80;

/// A share in percent, rounded down; 0 where `whole` is 0.
#[must_use]
pub fn percent(part: u64, whole: u64) -> u64 {
    let hundredths = u128::from(part)
        .saturating_mul(100)
        .checked_div(u128::from(whole))
        .unwrap_or(0);
    u64::try_from(hundredths).unwrap_or(u64::MAX)
}
