//! Detects that the database has lost the last commit of this process, as in a failover to a
//! replica that was behind.
//!
//! Each commit adds *entries* to the ledger, the table that records the applied messages. jetsink
//! remembers one entry of the last commit, and each transaction checks that this entry still
//! exists. A check after reconnects would not do, since a pooler can change the server silently.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{SinkNotice, SinkNotices};
use jetsink_diagnostics::{LEDGER_BEHIND, advise_on_lost_commits};
use jetsink_disposition::Fault;
use parking_lot::Mutex;

use super::entries::{Entries, EntryId};
use super::session::{LedgerContext, LedgerSession};
use crate::RowVersion;

/// Remembers the last commit of this process, and collects the notices of lost commits.
#[derive(Debug, Default)]
pub(super) struct CommitWatch {
    last: Mutex<Option<LastCommit>>,
    /// Older entries are from an earlier stream of the same name.
    stream_began: Mutex<Timestamp>,
    pub(super) notices: SinkNotices,
}

#[derive(Clone, Debug)]
struct LastCommit {
    entry: (EntryId, Option<RowVersion>),
    /// The lowest and the highest stream sequence of all commits so far.
    sequences: RangeInclusive<u64>,
}

impl CommitWatch {
    /// Records when the stream began. Forgets the last commit if it belongs to another stream.
    pub(super) fn note_stream(&self, began: Timestamp) {
        if std::mem::replace(&mut *self.stream_began.lock(), began) != began {
            *self.last.lock() = None;
        }
    }

    /// Notes a commit that has written this entry, for messages with these sequences.
    pub(super) fn note_commit(
        &self,
        entry: (EntryId, Option<RowVersion>),
        sequences: impl Iterator<Item = u64> + Clone,
    ) {
        let mut last = self.last.lock();
        let earlier = last
            .take()
            .map(|last| [*last.sequences.start(), *last.sequences.end()]);
        let all = sequences.chain(earlier.into_iter().flatten());
        let bounds = all.clone().min().zip(all.max());
        *last = bounds.map(|(lowest, highest)| LastCommit {
            entry,
            sequences: lowest..=highest,
        });
    }

    /// Returns the entry that [`LedgerSession::compare_with_last_commit`] needs.
    pub(super) fn entry_id(&self) -> Option<EntryId> {
        self.last.lock().as_ref().map(|last| last.entry.0)
    }
}

impl LastCommit {
    /// Returns whether the commit's entry has an older version in `stored`, or is missing although
    /// it is too new to have been deleted by pruning.
    fn is_lost(&self, stored: &Entries, pruned_until: Option<Timestamp>) -> bool {
        let (id, version) = self.entry;
        match (stored.get(&id), id) {
            (Some(found), _) => found.map(RowVersion::rank) < version.map(RowVersion::rank),
            (None, EntryId::Message(message)) => Some(message.stored_at) > pruned_until,
            (None, EntryId::KeyHash(_)) => true,
        }
    }
}

impl LedgerSession {
    /// Fails if the `stored` entries show that the last commit is lost, since a later commit would hide
    /// the gap. The error names the range of sequences that may be affected.
    pub(super) async fn compare_with_last_commit(
        &mut self,
        context: &LedgerContext,
        stored: &Entries,
        pruned_until: Option<Timestamp>,
    ) -> Result<(), Fault> {
        let watch = &context.commits;
        let commit = watch.last.lock().clone();
        let Some(lost) = commit.filter(|commit| commit.is_lost(stored, pruned_until)) else {
            return Ok(());
        };
        let (lowest, highest) = lost.sequences.into_inner();
        let sql = context
            .tables
            .select_newest(highest, *watch.stream_began.lock());
        let rows = self.connection.query(&sql).await?;
        let newest = rows
            .iter()
            .flatten()
            .flatten()
            .find_map(|text| text.parse::<u64>().ok());
        // If the highest sequence has survived, the lost commit was that of a retry.
        let first = newest
            .filter(|newest| *newest < highest)
            .map_or(lowest, |newest| newest + 1);
        let settings = context.settings.table();
        let can_set_rows_back = settings.can_set_rows_back(context.dialect.grammar);
        let advice = advise_on_lost_commits("FILE", first, highest, can_set_rows_back);
        let detail = format!("{LEDGER_BEHIND}; {}", advice.replace("\n  ", " "));
        let fault = Fault::sink_down(detail.clone());
        watch.notices.add(SinkNotice::LostCommits { detail });
        Err(fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::entries::stored_identity;

    #[test]
    fn a_pruned_or_replaced_entry_is_not_lost() {
        let commit = |entry| LastCommit {
            entry,
            sequences: 1..=5,
        };
        let message = (EntryId::Message(stored_identity(5, Timestamp(5000))), None);
        assert!(!commit(message).is_lost(&[message].into(), None));
        assert!(commit(message).is_lost(&Entries::new(), Some(Timestamp(4000))));
        assert!(!commit(message).is_lost(&Entries::new(), Some(Timestamp(5000))));

        let key = |sequence| {
            (
                EntryId::KeyHash(1),
                RowVersion::read(&[Some(1), Some(sequence)]),
            )
        };
        let are_lost = [4, 5, 6].map(|stored| commit(key(5)).is_lost(&[key(stored)].into(), None));
        assert_eq!(are_lost, [true, false, false]);
    }
}
