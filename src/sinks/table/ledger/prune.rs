//! Keeps the ledger small. The ledger is a table with an *entry* for each applied message; this
//! file deletes the entries of messages that were applied 30 days ago and have left the stream.
//!
//! Most streams remove their oldest messages first, so a first pass begins at the ledger's first
//! entry and ends at a message that the stream still has. A stream can also have gaps behind an old
//! message. A second pass finds those gaps, and resumes where it ended the last time.

use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_delivery::{StreamHistory, StreamUnavailable};
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::database::Ledger;
use super::entries::stored_identity;
use super::tables::{AppliedMessage, ENTRIES_PER_STATEMENT, read_applied};

const RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);
const INTERVAL: Duration = Duration::from_secs(600);
/// The timeout for one page of entries, during which writes can have to wait.
const PAGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The second pass ends after this many messages that the stream still has. Each costs a request.
const MAX_KEPT: usize = 100;

/// The schedule and the progress of pruning.
#[derive(Debug, Default)]
pub(super) struct Pruning {
    last_run: Option<Instant>,
    /// The sequence at which the second pass continues.
    cursor: u64,
}

/// A walk through the entries, in the order of their sequences.
struct PruningPass<'a> {
    stream: &'a dyn StreamHistory,
    now: Timestamp,
    /// The sequence of the next entry to read.
    next: u64,
    /// The pass ends after finding this many more messages that the stream still has.
    budget: usize,
}

impl Pruning {
    /// Prunes at most once per [`INTERVAL`], and logs a failure. A ledger with an entry for each
    /// key is never pruned.
    pub(super) async fn run_if_due(&mut self, ledger: &Ledger, stream: &dyn StreamHistory) {
        let tables = &ledger.context.tables;
        if tables.has_key() || self.last_run.is_some_and(|time| time.elapsed() < INTERVAL) {
            return;
        }
        self.last_run = Some(Instant::now());
        if let Err(fault) = self.run(ledger, stream).await {
            warn!(
                ledger = tables.name,
                cause = fault.detail(),
                "jetsink cannot prune the ledger, and tries again later"
            );
        }
    }

    async fn run(&mut self, ledger: &Ledger, stream: &dyn StreamHistory) -> Result<(), Fault> {
        let pass = |next, budget| PruningPass {
            stream,
            now: SystemClock.now(),
            next,
            budget,
        };
        if let Some(end) = pass(0, 1).run(ledger).await? {
            self.cursor = pass(self.cursor.max(end), MAX_KEPT)
                .run(ledger)
                .await?
                .unwrap_or(0);
        }
        Ok(())
    }
}

impl PruningPass<'_> {
    /// Prunes page after page until the budget is used up. Returns the sequence at which to resume,
    /// or `None` if no old entries follow.
    async fn run(mut self, ledger: &Ledger) -> Result<Option<u64>, Fault> {
        while self.budget > 0 {
            let pruned = timeout(PAGE_TIMEOUT, Box::pin(self.prune_page(ledger))).await;
            let has_old_entries = pruned
                .map_err(|_| Fault::transient(format!("no response within {PAGE_TIMEOUT:?}")))??;
            if !has_old_entries {
                return Ok(None);
            }
        }
        Ok(Some(self.next))
    }

    /// Reads the next page of entries, and deletes the old entries whose messages have left the
    /// stream. Returns whether the page had any old entries.
    async fn prune_page(&mut self, ledger: &Ledger) -> Result<bool, Fault> {
        let tables = &ledger.context.tables;
        let page = ledger
            .select(&tables.select_applied(self.next, ENTRIES_PER_STATEMENT))
            .await?;
        let entries = page.iter().filter_map(|row| read_applied(row));
        let old: Vec<_> = entries
            .filter(|entry| is_old(entry, self.now))
            .map(|entry| entry.identity)
            .collect();
        let removed = self
            .find_removed(&old)
            .await
            .map_err(|error| Fault::transient(error.detail))?;
        if !removed.is_empty() {
            let (mut taken, _) = ledger.lock().await?;
            let session = &mut taken.session;
            for sql in tables.prune(&removed) {
                session.connection.query(&sql).await?;
            }
            session.connection.commit().await?;
            taken.put_back();
        }
        Ok(!old.is_empty())
    }

    /// Returns the `messages` that the stream no longer has. Advances `next`, and stops when the
    /// budget is used up.
    async fn find_removed(
        &mut self,
        messages: &[Identity],
    ) -> Result<Vec<Identity>, StreamUnavailable> {
        const END: Identity = stored_identity(u64::MAX, Timestamp(0));
        let mut removed = Vec::new();
        // The stream's first message at or after the sequence last asked for. One request thus
        // covers a whole gap.
        let mut following: Option<Identity> = None;
        for message in messages {
            if following.is_none_or(|following| following.sequence < message.sequence) {
                if self.budget == 0 {
                    break;
                }
                let found = self.stream.first_from(message.sequence).await?;
                following = Some(found.map_or(END, |found| {
                    stored_identity(found.sequence, found.stored_at)
                }));
            }
            if following.is_some_and(|following| following.sequence == message.sequence) {
                self.budget = self.budget.saturating_sub(1);
            }
            if following != Some(*message) {
                removed.push(*message);
            }
            self.next = message.sequence.saturating_add(1);
        }
        Ok(removed)
    }
}

/// Returns whether the entry is old enough to prune. A message time in the future, from a wrong
/// clock, is excluded: the ledger would then refuse all messages up to that time as pruned.
fn is_old(entry: &AppliedMessage, now: Timestamp) -> bool {
    entry.applied_at.plus(RETENTION) <= now && entry.identity.stored_at < now
}

#[cfg(test)]
mod tests {
    use jetsink_delivery::BoxFuture;

    use super::*;

    struct Stream(Vec<Identity>);

    impl StreamHistory for Stream {
        fn connects(&self) -> u64 {
            0
        }

        fn last_sequence(&self) -> BoxFuture<'_, Result<Option<u64>, StreamUnavailable>> {
            Box::pin(async { Ok(None) })
        }

        fn stored_at(&self, _: u64) -> BoxFuture<'_, Result<Option<Timestamp>, StreamUnavailable>> {
            Box::pin(async { Ok(None) })
        }

        fn first_from(
            &self,
            sequence: u64,
        ) -> BoxFuture<'_, Result<Option<Identity>, StreamUnavailable>> {
            Box::pin(async move {
                Ok(self
                    .0
                    .iter()
                    .copied()
                    .find(|message| message.sequence >= sequence))
            })
        }
    }

    #[tokio::test]
    async fn a_pass_finds_gaps_and_reused_sequences_within_its_budget() {
        let message = |sequence| stored_identity(sequence, Timestamp(1000));
        let stream = Stream(vec![
            message(3),
            message(4),
            stored_identity(6, Timestamp(9000)),
        ]);
        let entries: Vec<_> = (1..=8).map(message).collect();
        for (budget, expected, next) in [(1, vec![1, 2], 4), (9, vec![1, 2, 5, 6, 7, 8], 9)] {
            let mut pass = PruningPass {
                stream: &stream,
                now: Timestamp(0),
                next: 0,
                budget,
            };
            let removed = pass.find_removed(&entries).await.unwrap();
            assert_eq!(
                removed,
                expected.into_iter().map(message).collect::<Vec<_>>()
            );
            assert_eq!(pass.next, next);
        }
    }

    #[test]
    fn an_entry_is_old_after_thirty_days_unless_its_time_is_in_the_future() {
        let entry = |stored_at| AppliedMessage {
            identity: stored_identity(1, stored_at),
            applied_at: Timestamp(1),
        };
        let due = Timestamp(1).plus(RETENTION);
        assert!(is_old(&entry(Timestamp(0)), due));
        assert!(!is_old(&entry(Timestamp(0)), Timestamp(due.0 - 1)));
        assert!(!is_old(&entry(due.plus(RETENTION)), due));
    }
}
