//! The state of a daemon with partitions, as `/status` shows it.
//!
//! Each partition has a *home* daemon. Other daemons *stand by*, and run it as a *guest* while its
//! home does not. A *spare* daemon is the home of no partition.

use std::collections::BTreeMap;

use jetsink_base::text::counted;
use jetsink_telemetry::{Holder, Role};
use serde::{Deserialize, Serialize};

use super::directory_status::listed;
use super::status::{Pipeline, Reason, Status};

/// What a daemon does for one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PartitionRole {
    /// The role of this daemon.
    pub(crate) role: Role,
    /// Whether this daemon has the pin. The server gives it with the first message.
    pub(crate) pinned: bool,
    /// The number of the partition's home daemon.
    pub(crate) home: u32,
    /// Who uses the durable.
    pub(crate) holder: Holder,
}

/// One daemon among those that share the partitions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fleet {
    /// The names as the configuration has them.
    pub pipeline: Pipeline,
    /// The number of this daemon.
    pub daemon: u32,
    /// `consumer.partitions.daemons`.
    pub daemons: u32,
}

/// The response of `/status` when the daemon runs partitions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionedStatus {
    /// Whether the daemon's home partitions are ready.
    pub ready: bool,
    /// The state in a sentence.
    pub verdict: String,
    /// Which daemon this is.
    #[serde(flatten)]
    pub fleet: Fleet,
    /// The state of each partition, by its number.
    pub(crate) partitions: BTreeMap<String, Status>,
}

impl Fleet {
    /// Whether a partition counts for the readiness of the daemon. Those of other daemons do not:
    /// a rolling update would stall on a guest that starts or stops. A spare has only those.
    pub(super) fn affects_readiness(&self, role: Option<Role>) -> bool {
        let is_spare = self.daemon >= self.daemons;
        role == Some(if is_spare { Role::Standby } else { Role::Home })
    }
}

impl PartitionedStatus {
    pub(super) fn new(fleet: Fleet, partitions: BTreeMap<String, Status>) -> Self {
        let mut status = Self {
            ready: false,
            verdict: String::new(),
            fleet,
            partitions,
        };
        let not_ready = status.affected(|one| {
            let affects_readiness = status.fleet.affects_readiness(one.role());
            one.reasons.first().filter(|_| affects_readiness)
        });
        status.ready = !status.partitions.is_empty() && not_ready.is_empty();
        status.verdict = status.in_a_sentence(&not_ready);
        status
    }

    /// The partitions in the order of their numbers.
    pub fn in_order(&self) -> Vec<(&str, &Status)> {
        let all = self.partitions.iter();
        let mut all: Vec<_> = all.map(|(name, status)| (name.as_str(), status)).collect();
        // The map is in text order, so a stable sort by length gives numeric order.
        all.sort_by_key(|(name, _)| name.len());
        all
    }

    fn in_a_sentence(&self, not_ready: &[String]) -> String {
        let daemon = self.fleet.daemon;
        if self.partitions.is_empty() {
            return format!("Not ready: daemon {daemon} is starting.");
        }
        let count_with_role = |role| {
            let all = self.partitions.values();
            all.filter(|one| one.role() == Some(role)).count()
        };
        let mut share = format!(
            "daemon {daemon} is the home of {} of {}",
            count_with_role(Role::Home),
            counted(self.partitions.len(), "partition")
        );
        if let guests @ 1.. = count_with_role(Role::Guest) {
            share += &format!(", and a guest on {guests}");
        }
        if !not_ready.is_empty() {
            return format!("Not ready: partition {}; {share}.", listed(not_ready));
        }
        let warned = self.affected(|one| one.reasons.first().or_else(|| one.warnings.first()));
        if warned.is_empty() {
            format!("Ready: {share}.")
        } else {
            format!("Ready: {share}; see partition {}.", listed(&warned))
        }
    }

    /// The partitions that have such a reason, each with it.
    fn affected(&self, reason_of: impl Fn(&Status) -> Option<&Reason>) -> Vec<String> {
        let describe = |(name, status)| Some(format!("{name} ({})", reason_of(status)?.reason));
        self.in_order().into_iter().filter_map(describe).collect()
    }
}

impl Status {
    /// `None` if this is not the status of a partition.
    pub(crate) fn role(&self) -> Option<Role> {
        self.partition.map(|partition| partition.role)
    }
}

impl PartitionRole {
    /// `guest for daemon 2, pinned`
    pub(crate) fn in_words(&self) -> String {
        let role = match self.role {
            Role::Home => "home".to_owned(),
            Role::Guest | Role::Standby => {
                format!("{} for daemon {}", self.role.as_str(), self.home)
            }
        };
        let holder = match self.holder {
            _ if self.pinned => "pinned",
            Holder::ThisDaemon => "waiting for messages",
            Holder::AnotherDaemon => "runs elsewhere",
            Holder::Nobody => "vacant",
            Holder::Unknown => return role,
        };
        format!("{role}, {holder}")
    }
}
