//! Decides from the ledger's entries whether the statements of a message run. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::clock::Timestamp;
use crate::message::envelope::{Envelope, Identity, Origin};
use crate::sinks::kit::table::Version;

/// An original can seem this much newer than its copy.
const MAX_CLOCK_ERROR: Duration = Duration::from_secs(24 * 3600);

/// The primary key of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EntryId {
    /// The time has whole microseconds.
    Message(Identity),
    KeyHash(u128),
}

/// Entries of the ledger. Only those of keys have a version.
pub(super) type Entries = BTreeMap<EntryId, Option<Version>>;

/// How the ledger knows a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Claim {
    /// The two identities differ for a redriven or restored copy.
    Message {
        own: Identity,
        original: Identity,
    },
    Key {
        hash: u128,
        version: Version,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Apply,
    /// The message, its original or another copy is applied.
    Applied,
    /// The key has this version, which is at least as new.
    Superseded(Version),
    /// The ledger has pruned up to this time, and so cannot tell.
    Unknown(Timestamp),
}

/// The entries that one transaction has read and added.
#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) stored: Entries,
    /// The entries of the parts that have succeeded.
    pub(super) added: Entries,
    /// The entries of the current part, which can still be undone.
    pub(super) tentative: Entries,
    pub(super) pruned_until: Option<Timestamp>,
}

/// An identity as the ledger stores it.
pub(super) const fn recorded(sequence: u64, stored_at: Timestamp) -> Identity {
    Identity {
        sequence,
        stored_at: Timestamp(stored_at.0 / 1000 * 1000),
    }
}

impl Claim {
    pub(super) fn of_message(envelope: &Envelope) -> Self {
        let own = recorded(envelope.stream_sequence, envelope.stored_at);
        let origin = Origin::of_repeated(&envelope.headers, &envelope.source.stream);
        // Any publisher can write these headers. The ledger's columns must hold their values, and a
        // late time would eventually move the mark of pruning past new messages.
        let plausible_times = Timestamp(0)..=own.stored_at.plus(MAX_CLOCK_ERROR);
        let origin = origin.filter(|origin| {
            i64::try_from(origin.sequence).is_ok() && plausible_times.contains(&origin.stored_at)
        });
        let original = origin.map_or(own, |origin| recorded(origin.sequence, origin.stored_at));
        Self::Message { own, original }
    }

    /// The entries on which the decision depends. They can be equal.
    pub(super) const fn entry_ids(self) -> [EntryId; 2] {
        match self {
            Self::Message { own, original } => [EntryId::Message(own), EntryId::Message(original)],
            Self::Key { hash, .. } => [EntryId::KeyHash(hash); 2],
        }
    }
}

impl View {
    pub(super) fn decide(&self, claim: Claim) -> Decision {
        let entry = claim.entry_ids().into_iter().find_map(|id| self.get(id));
        match (claim, entry) {
            (Claim::Message { .. }, Some(_)) => Decision::Applied,
            (Claim::Message { original, .. }, None) => {
                let mark = self.pruned_until.filter(|mark| original.stored_at <= *mark);
                mark.map_or(Decision::Apply, Decision::Unknown)
            }
            (Claim::Key { version, .. }, Some(Some(stored))) if stored.rank() >= version.rank() => {
                Decision::Superseded(*stored)
            }
            (Claim::Key { .. }, _) => Decision::Apply,
        }
    }

    /// Adds the entries of an applied message to the current part. A copy whose original is applied
    /// needs an entry too, or an audit would miss it.
    pub(super) fn record(&mut self, claim: Claim) {
        for id in claim.entry_ids() {
            if let Claim::Key { version, .. } = claim {
                self.tentative.insert(id, Some(version));
            } else if self.get(id).is_none() {
                self.tentative.insert(id, None);
            }
        }
    }

    fn get(&self, id: EntryId) -> Option<&Option<Version>> {
        [&self.tentative, &self.added, &self.stored]
            .into_iter()
            .find_map(|entries| entries.get(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(own: u32, original: u32) -> Claim {
        let [own, original] = [own, original]
            .map(|number| recorded(number.into(), Timestamp(i64::from(number) * 1000)));
        Claim::Message { own, original }
    }

    #[test]
    fn an_original_and_its_copies_are_applied_once_in_any_order() {
        let claims = [copy(1, 1), copy(5, 1), copy(9, 1)];
        for first in claims {
            let mut view = View::default();
            assert_eq!(view.decide(first), Decision::Apply);
            view.record(first);
            assert_eq!(
                claims.map(|claim| view.decide(claim)),
                [Decision::Applied; 3]
            );
            assert_eq!(view.decide(copy(2, 2)), Decision::Apply);
        }
    }

    #[test]
    fn a_message_from_before_the_mark_is_unknown_unless_it_has_an_entry() {
        let mark = Timestamp(3000);
        let mut view = View {
            pruned_until: Some(mark),
            ..View::default()
        };
        view.record(copy(2, 2));
        assert_eq!(view.decide(copy(9, 2)), Decision::Applied);
        assert_eq!(view.decide(copy(9, 3)), Decision::Unknown(mark));
        assert_eq!(view.decide(copy(3, 3)), Decision::Unknown(mark));
        assert_eq!(view.decide(copy(9, 4)), Decision::Apply);
    }

    #[test]
    fn only_a_newer_message_of_a_key_is_applied() {
        let version = |created, sequence| Version {
            created: Timestamp(created),
            sequence,
            stored_at: None,
        };
        let key = |hash, version| Claim::Key { hash, version };
        let mut view = View::default();
        view.record(key(7, version(1, 5)));
        for older in [version(1, 5), version(1, 4), version(0, 9)] {
            assert_eq!(
                view.decide(key(7, older)),
                Decision::Superseded(version(1, 5))
            );
            assert_eq!(view.decide(key(8, older)), Decision::Apply);
        }
        for newer in [version(1, 6), version(2, 1)] {
            assert_eq!(view.decide(key(7, newer)), Decision::Apply);
        }
    }
}
