//! The set-ups that are measured on the cluster.

use std::time::Duration;

/// The partitions of each stream. One to four daemons get equal shares of them.
pub(super) const PARTITIONS: u32 = 12;
/// The round trip of a daemon's link.
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(10);
/// The bandwidth of a link in each direction. Four full links leave two cores partly idle.
pub(super) const BITS_PER_SECOND: u32 = 10_000_000;
/// The messages for each daemon behind a link, which carries them in two to three seconds.
const MESSAGES_PER_LINK: u64 = 5_000;

/// How the daemons divide the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Split {
    /// One durable for all daemons.
    Shared,
    /// `consumer.partitions`.
    Partitions,
}

/// Where the daemons connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// To the servers in turn, each daemon over its link. The cluster elects the durables' leaders.
    Links,
    /// To the server that leads the stream and all durables.
    Leader,
    /// To another server, which forwards every message and acknowledgement.
    Follower,
}

/// One set-up to measure.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) split: Split,
    pub(super) access: Access,
    /// Those of the stream and of its durables.
    pub(super) replicas: u32,
    pub(super) daemons: u32,
    /// How many of the last messages of the stream the daemons store.
    pub(super) messages: u64,
}

/// All cases for streams of this many messages, in the order of the report.
pub(super) fn all(messages: u64) -> Vec<Case> {
    let mut cases = Vec::new();
    for (name, split) in [("shared", Split::Shared), ("partitions", Split::Partitions)] {
        cases.extend((1..=4).map(|daemons| Case {
            name: format!("cluster-{name}-{daemons}"),
            split,
            access: Access::Links,
            replicas: 3,
            daemons,
            messages: MESSAGES_PER_LINK.min(messages / 4) * u64::from(daemons),
        }));
    }
    let costs = [
        ("shared-r1", Split::Shared, 1, Access::Leader),
        ("shared-r3", Split::Shared, 3, Access::Leader),
        ("partitions-r1", Split::Partitions, 1, Access::Leader),
        ("partitions-r3", Split::Partitions, 3, Access::Leader),
        ("forwarded-r3", Split::Partitions, 3, Access::Follower),
    ];
    cases.extend(costs.map(|(name, split, replicas, access)| Case {
        name: format!("cluster-cost-{name}"),
        split,
        access,
        replicas,
        daemons: 1,
        messages,
    }));
    cases
}
