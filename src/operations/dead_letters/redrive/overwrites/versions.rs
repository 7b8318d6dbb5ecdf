//! The newest message of each target, in the part of a stream that was read. Pure.
//!
//! The *version* of a message is its stream sequence. A redriven copy has that of its original.

use std::collections::HashMap;

use roaring::RoaringTreemap;

/// About 70 MiB.
const MAX_TARGETS: usize = 3_500_000;

/// Why a message must not be written again.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Conflict {
    #[error("message {0} is newer and has the same target")]
    Newer(u64),
    #[error("the stream has removed newer messages, which may have had the same target")]
    Removed,
    #[error("the newer messages have too many targets to compare")]
    TooManyTargets,
    #[error("newer messages cannot be ruled out: {0}")]
    Unknown(String),
}

#[derive(Debug, Default)]
pub(super) struct Versions {
    newest: HashMap<u64, u64>,
    /// The sequences whose messages are known.
    seen: RoaringTreemap,
}

impl Versions {
    /// Notes a message of the stream. Without a target it overwrites nothing.
    pub(super) fn add(&mut self, sequence: u64, version: u64, target: Option<u64>) {
        self.seen.insert(sequence);
        let is_tracked =
            |target: &u64| self.newest.len() < MAX_TARGETS || self.newest.contains_key(target);
        if let Some(target) = target.filter(is_tracked) {
            let newest = self.newest.entry(target).or_default();
            *newest = version.max(*newest);
        }
    }

    /// The stream must have been read from after `version` up to its `last` sequence.
    pub(super) fn check(&self, target: u64, version: u64, last: u64) -> Result<(), Conflict> {
        match self.newest.get(&target) {
            Some(newest) if *newest > version => Err(Conflict::Newer(*newest)),
            None if self.newest.len() >= MAX_TARGETS => Err(Conflict::TooManyTargets),
            _ if last < version
                || self.seen.rank(last) - self.seen.rank(version) < last - version =>
            {
                Err(Conflict::Removed)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_or_removed_message_conflicts_and_the_copy_of_an_older_one_does_not() {
        let mut versions = Versions::default();
        for (sequence, version, target) in [(5, 5, Some(70)), (6, 6, None), (7, 1, Some(80))] {
            versions.add(sequence, version, target);
        }
        assert_eq!(versions.check(70, 4, 7), Err(Conflict::Newer(5)));
        assert_eq!(versions.check(70, 5, 7), Ok(()));
        assert_eq!(versions.check(80, 4, 7), Ok(()));
        for (version, last) in [(3, 7), (4, 8), (9, 7)] {
            assert_eq!(versions.check(80, version, last), Err(Conflict::Removed));
        }
    }
}
