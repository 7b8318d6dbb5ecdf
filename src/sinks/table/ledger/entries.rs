//! Decides whether the statements of a message must run, without any I/O.
//!
//! The *ledger* is a table with an *entry* for each applied message. With the setting `key`, it
//! instead has an entry for each key, with the version of the key's newest message. A *copy* is a
//! message that a redrive or a restore has published again; its headers name its *original*. Old
//! entries of messages are eventually deleted (*pruned*).

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Envelope, Identity, Origin};

use super::merge::TransactionWriters;
use crate::RowVersion;

/// Clock errors can make an original seem this much newer than its copy.
const MAX_CLOCK_ERROR: Duration = Duration::from_secs(24 * 3600);

/// The reserved `key_hash` whose entry has the version of the last `TRUNCATE`. This is a stored
/// format (docs/reference/formats.md#ledger).
pub(crate) const TRUNCATE_KEY: u128 = 0;

/// The primary key of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EntryId {
    /// The time has whole microseconds.
    Message(Identity),
    KeyHash(u128),
}

/// Entries of the ledger. Only the entries of keys have a version.
pub(super) type Entries = BTreeMap<EntryId, Option<RowVersion>>;

/// The values by which a message is looked up in the ledger.
#[derive(Clone, Copy, Debug)]
pub(super) enum LedgerIdentity {
    /// The two identities differ for a redriven or restored copy.
    Message {
        own: Identity,
        original: Identity,
    },
    Key {
        hash: u128,
        version: RowVersion,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LedgerDecision {
    Apply,
    /// The message, its original or another copy is applied.
    Applied,
    /// The key or a `TRUNCATE` already has this version, which is at least as new as the message.
    Superseded(RowVersion),
    /// Entries up to this time are pruned, so the ledger cannot tell whether the message is
    /// applied.
    Unknown(Timestamp),
}

/// The entries that one transaction has read and added.
#[derive(Debug, Default)]
pub(super) struct TransactionEntries {
    pub(super) stored: Entries,
    /// The new entries of the messages whose statements have succeeded.
    pub(super) added: Entries,
    /// The new entries since the last savepoint, which can still be rolled back.
    pub(super) tentative: Entries,
    pub(super) pruned_until: Option<Timestamp>,
    /// Empty without the setting `merge_key`.
    pub(super) writers: TransactionWriters,
}

/// Returns an identity as the ledger stores it, with the time cut to microseconds.
pub(super) const fn stored_identity(sequence: u64, stored_at: Timestamp) -> Identity {
    Identity {
        sequence,
        stored_at: Timestamp(stored_at.0 / 1000 * 1000),
    }
}

impl LedgerIdentity {
    pub(super) fn of_message(envelope: &Envelope) -> Self {
        let own = stored_identity(envelope.stream_sequence, envelope.stored_at);
        let origin = Origin::of_repeated(&envelope.headers, &envelope.source.stream);
        // Any publisher can write these headers. The ledger's columns must hold their values, and a
        // late time would eventually move `pruned_until` past new messages.
        let plausible_times = Timestamp(0)..=own.stored_at.plus(MAX_CLOCK_ERROR);
        let origin = origin.filter(|origin| {
            i64::try_from(origin.sequence).is_ok() && plausible_times.contains(&origin.stored_at)
        });
        let original = origin.map_or(own, |origin| {
            stored_identity(origin.sequence, origin.stored_at)
        });
        Self::Message { own, original }
    }

    /// Returns the IDs of the entries on which the decision depends. Both IDs can be equal.
    pub(super) const fn entry_ids(self) -> [EntryId; 2] {
        match self {
            Self::Message { own, original } => [EntryId::Message(own), EntryId::Message(original)],
            Self::Key { hash, .. } => [EntryId::KeyHash(hash), EntryId::KeyHash(TRUNCATE_KEY)],
        }
    }
}

impl TransactionEntries {
    pub(super) fn decide(&self, identity: LedgerIdentity) -> LedgerDecision {
        let mut entries = identity
            .entry_ids()
            .into_iter()
            .filter_map(|id| self.get(id));
        match identity {
            LedgerIdentity::Message { .. } if entries.next().is_some() => LedgerDecision::Applied,
            LedgerIdentity::Message { original, .. } => {
                let mark = self.pruned_until.filter(|mark| original.stored_at <= *mark);
                mark.map_or(LedgerDecision::Apply, LedgerDecision::Unknown)
            }
            LedgerIdentity::Key { version, .. } => {
                let newer = entries
                    .flatten()
                    .find(|stored| stored.rank() >= version.rank());
                newer.map_or(LedgerDecision::Apply, |stored| {
                    LedgerDecision::Superseded(*stored)
                })
            }
        }
    }

    /// Returns whether a message of this key has been applied since the last `TRUNCATE`.
    pub(super) fn knows_key(&self, identity: LedgerIdentity) -> bool {
        let rank = |id| self.get(id).copied().flatten().map(RowVersion::rank);
        let [of_key, of_truncate] = identity.entry_ids().map(rank);
        of_key > of_truncate
    }

    /// Adds tentative entries for an applied message. A copy whose original is already applied
    /// needs an entry too, or an audit would report the copy as missing.
    pub(super) fn record(&mut self, identity: LedgerIdentity) {
        if let LedgerIdentity::Key { hash, version } = identity {
            self.tentative.insert(EntryId::KeyHash(hash), Some(version));
            return;
        }
        for id in identity.entry_ids() {
            if self.get(id).is_none() {
                self.tentative.insert(id, None);
            }
        }
    }

    /// Keeps what is tentative, since its statements have succeeded.
    pub(super) fn keep_tentative(&mut self) {
        self.added.extend(std::mem::take(&mut self.tentative));
        let writers = &mut self.writers;
        writers
            .changed
            .extend(std::mem::take(&mut writers.tentative));
    }

    pub(super) fn discard_tentative(&mut self) {
        self.tentative.clear();
        self.writers.tentative.clear();
    }

    fn get(&self, id: EntryId) -> Option<&Option<RowVersion>> {
        [&self.tentative, &self.added, &self.stored]
            .into_iter()
            .find_map(|entries| entries.get(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(own: u32, original: u32) -> LedgerIdentity {
        let [own, original] = [own, original]
            .map(|number| stored_identity(number.into(), Timestamp(i64::from(number) * 1000)));
        LedgerIdentity::Message { own, original }
    }

    #[test]
    fn an_original_and_its_copies_are_applied_once_in_any_order() {
        let identities = [copy(1, 1), copy(5, 1), copy(9, 1)];
        for first in identities {
            let mut entries = TransactionEntries::default();
            assert_eq!(entries.decide(first), LedgerDecision::Apply);
            entries.record(first);
            assert_eq!(
                identities.map(|identity| entries.decide(identity)),
                [LedgerDecision::Applied; 3]
            );
            assert_eq!(entries.decide(copy(2, 2)), LedgerDecision::Apply);
        }
    }

    #[test]
    fn a_message_from_before_the_mark_is_unknown_unless_it_has_an_entry() {
        let mark = Timestamp(3000);
        let mut entries = TransactionEntries {
            pruned_until: Some(mark),
            ..TransactionEntries::default()
        };
        entries.record(copy(2, 2));
        assert_eq!(entries.decide(copy(9, 2)), LedgerDecision::Applied);
        assert_eq!(entries.decide(copy(9, 3)), LedgerDecision::Unknown(mark));
        assert_eq!(entries.decide(copy(3, 3)), LedgerDecision::Unknown(mark));
        assert_eq!(entries.decide(copy(9, 4)), LedgerDecision::Apply);
    }

    #[test]
    fn only_a_newer_message_of_a_key_is_applied() {
        let version = |created, sequence| RowVersion {
            created: Timestamp(created),
            sequence,
            stored_at: None,
        };
        let key = |hash, version| LedgerIdentity::Key { hash, version };
        let mut entries = TransactionEntries::default();
        entries.record(key(7, version(1, 5)));
        for older in [version(1, 5), version(1, 4), version(0, 9)] {
            assert_eq!(
                entries.decide(key(7, older)),
                LedgerDecision::Superseded(version(1, 5))
            );
            assert_eq!(entries.decide(key(8, older)), LedgerDecision::Apply);
        }
        for newer in [version(1, 6), version(2, 1)] {
            assert_eq!(entries.decide(key(7, newer)), LedgerDecision::Apply);
        }
    }

    #[test]
    fn a_truncate_supersedes_the_older_messages_of_all_keys() {
        let version = |sequence| RowVersion {
            created: Timestamp(1),
            sequence,
            stored_at: None,
        };
        let key = |hash, sequence| LedgerIdentity::Key {
            hash,
            version: version(sequence),
        };
        let mut entries = TransactionEntries::default();
        entries.record(key(7, 2));
        assert!(entries.knows_key(key(7, 3)) && !entries.knows_key(key(8, 3)));
        entries.record(key(TRUNCATE_KEY, 5));
        for older in [key(7, 4), key(8, 4), key(TRUNCATE_KEY, 5)] {
            assert_eq!(
                entries.decide(older),
                LedgerDecision::Superseded(version(5))
            );
        }
        assert_eq!(entries.decide(key(7, 6)), LedgerDecision::Apply);
        assert!(!entries.knows_key(key(7, 6)));
    }
}
