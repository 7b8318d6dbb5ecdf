//! Which daemon owns each partition (its *home*), and the order in which the others take it over. A
//! *spare* is a daemon that owns no partition. Pure.

use jetsink_config::Settings;

/// Spares beyond this number share the last rank, so that a high number does not delay them.
const SPARE_RANKS: u32 = 3;

/// The name of the daemon does not say which one it is.
#[derive(Debug, thiserror::Error)]
#[error(
    "consumer.partitions needs the number of this daemon, and its name does not end with one; set JETSINK_INSTANCE to a name such as jetsink-0"
)]
pub(crate) struct NoNumber;

/// This daemon among those that share the partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Placement {
    pub(super) daemon: u32,
    /// At least 1.
    pub(super) daemons: u32,
    partitions: u32,
}

impl Placement {
    pub(super) fn of(settings: &Settings) -> Result<Self, NoNumber> {
        let partitioned = settings.partitioned.as_ref().ok_or(NoNumber)?;
        Ok(Self {
            daemon: partitioned.daemon.ok_or(NoNumber)?,
            daemons: partitioned.daemons.max(1),
            partitions: settings.consumer.partitions.count.unwrap_or_default(),
        })
    }

    /// Whether this daemon is the home of no partition.
    pub(super) const fn is_spare(self) -> bool {
        self.daemon >= self.daemons
    }

    pub(super) const fn home_of(self, partition: u32) -> u32 {
        partition % self.daemons
    }

    /// The partitions whose home this daemon is.
    pub(super) fn homes(self) -> impl Iterator<Item = u32> {
        (0..self.partitions).filter(move |partition| self.home_of(*partition) == self.daemon)
    }

    /// How many daemons step in for a partition before this one; `None` for its home. The order
    /// rotates over the partitions of a home, so that the others share its load.
    pub(super) fn rank(self, partition: u32) -> Option<u32> {
        let (home, others) = (self.home_of(partition), self.daemons - 1);
        if self.is_spare() {
            return Some(others + (self.daemon - self.daemons).min(SPARE_RANKS - 1));
        }
        let distance = (self.daemon + self.daemons - home) % self.daemons;
        let daemons_between = distance.checked_sub(1)?;
        let rotation = partition / self.daemons;
        Some((daemons_between + rotation) % others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_has_one_home_and_the_others_share_its_load() {
        let ranks = |partition| {
            [0, 1, 2, 3].map(|daemon| {
                let placement = Placement {
                    daemon,
                    daemons: 3,
                    partitions: 12,
                };
                placement.rank(partition)
            })
        };
        assert_eq!(ranks(1), [Some(1), None, Some(0), Some(2)]);
        assert_eq!(ranks(4), [Some(0), None, Some(1), Some(2)]);
        assert_eq!(ranks(11), [Some(1), Some(0), None, Some(2)]);
    }
}
