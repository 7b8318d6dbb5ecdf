//! Stores messages in a table that can have triggers, so that each message ends up either stored or
//! refused, never both.
//!
//! A `BEFORE` trigger runs before the database notices that it has a row already. The trigger can
//! then count a redelivered message twice, or refuse it because of its own earlier row. So messages
//! that may be stored are looked up before the insert, and refused messages are looked up after it.
//!
//! A [`Call`] names the messages of one write by *position*, and collects their results. With the
//! setting `key`, a [`RowVersion`] says which message has written a stored row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::SinkLimits;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::driver::Call;
use parking_lot::Mutex;

use super::Database;
use crate::lookup::StoredMessage;
use crate::rows::BatchRows;
use crate::version::RowVersion;

/// The state that attempts at one table leave for later attempts.
#[derive(Default)]
pub(super) struct EarlierAttempts {
    /// Even first deliveries may be stored already, as after a reset of the durable. Attaching to
    /// the durable sets this flag, and a batch of mostly new messages clears it.
    pub(super) may_be_replay: bool,
    /// The time of the newest message of any attempt that may have stored more than it reported.
    unknown_until: Option<Timestamp>,
    /// The refusals of attempts that ended before their lookup. These messages are not inserted
    /// again, since a trigger could now accept them behind newer messages.
    refusals: BTreeMap<Identity, Refusal>,
}

/// One attempt to store the messages of a call in one table. It can fail or be cancelled at any
/// point, so `Drop` saves what is unresolved in [`EarlierAttempts`].
pub(super) struct StoreAttempt<'a> {
    pub(super) call: &'a Call<'a>,
    earlier: &'a Mutex<EarlierAttempts>,
    /// Whether a transaction has, or may have, committed rows of this call.
    may_have_committed: bool,
    /// Whether the database has left some messages to the next call.
    is_cut_short: bool,
    is_finished: bool,
    /// During an insert: how many results the call had before it.
    results_before_insert: Option<usize>,
    /// The faults of the messages that the insert has left out, by position. They are reported only
    /// after a lookup has shown that the table lacks the message.
    left_out: BTreeMap<usize, Fault>,
}

impl<'a> StoreAttempt<'a> {
    pub(super) const fn new(call: &'a Call<'a>, earlier: &'a Mutex<EarlierAttempts>) -> Self {
        Self {
            call,
            earlier,
            may_have_committed: false,
            is_cut_short: false,
            is_finished: false,
            results_before_insert: None,
            left_out: BTreeMap::new(),
        }
    }

    /// Stores the call's messages. A message that the table has already counts as stored. Returns
    /// the versions of the stored rows that a message has not replaced.
    pub(super) async fn store(
        &mut self,
        database: &dyn Database,
        rows: &Arc<BatchRows>,
    ) -> Result<Vec<RowVersion>, Fault> {
        if !database.has_triggers() {
            return database.store(rows, self.call).await;
        }
        let mut pending: Vec<_> = self.call.positions().collect();
        pending.retain(|&position| {
            !rows.of_message(position).is_empty() && !self.call.has_failed(position)
        });
        let mut versions = Vec::new();
        if self.may_be_stored(rows) {
            versions = self.remove_stored(database, rows, &mut pending).await?;
        }
        self.remove_refused(&mut pending);
        // If an already stored message makes the whole insert fail, insert again without it.
        loop {
            let fault = match self.insert(database, rows, &pending).await {
                Ok(conflicting) => break versions.extend(conflicting),
                Err(fault) => fault,
            };
            let Some(stored) = self
                .stored_culprit(database, rows, &pending, &fault)
                .await?
            else {
                return Err(fault);
            };
            pending.retain(|position| *position != stored.position);
            versions.extend(stored.versions);
            versions.extend(self.remove_stored(database, rows, &mut pending).await?);
        }
        versions.extend(self.report_left_out(database, rows, pending).await?);
        Ok(versions)
    }

    /// Ends an attempt whose call succeeds.
    pub(super) fn finish(mut self) {
        self.is_finished = true;
    }

    /// Returns whether the table may have some of the messages already, so that a lookup must
    /// precede the insert.
    fn may_be_stored(&self, rows: &BatchRows) -> bool {
        let earlier = self.earlier.lock();
        let mut messages = self.call.messages().iter();
        let follows_unknown_outcome = earlier
            .unknown_until
            .is_some_and(|time| messages.any(|record| record.identity().stored_at <= time));
        rows.may_be_stored()
            || earlier.may_be_replay
            || self.may_have_committed
            || follows_unknown_outcome
    }

    /// Removes the messages that the table has from `pending`. Returns the versions of their rows.
    async fn remove_stored(
        &self,
        database: &dyn Database,
        rows: &Arc<BatchRows>,
        pending: &mut Vec<usize>,
    ) -> Result<Vec<RowVersion>, Fault> {
        let stored = database.look_up(rows, pending, self.call).await?;
        self.earlier.lock().may_be_replay = stored.len() * 2 >= pending.len();
        let positions: BTreeSet<_> = stored.iter().map(|message| message.position).collect();
        pending.retain(|position| !positions.contains(position));
        Ok(versions_of(stored))
    }

    /// Moves the messages that an earlier attempt has seen refused from `pending` to `left_out`.
    fn remove_refused(&mut self, pending: &mut Vec<usize>) {
        let refusals = &mut self.earlier.lock().refusals;
        if refusals.is_empty() {
            return;
        }
        for (position, record) in self.call.positions().zip(self.call.messages()) {
            if let Some(refusal) = refusals.remove(&record.identity()) {
                self.left_out.insert(position, Fault::Refused(refusal));
            }
        }
        pending.retain(|position| !self.left_out.contains_key(position));
    }

    /// Inserts the messages at these positions, and holds their faults back in `left_out`.
    async fn insert(
        &mut self,
        database: &dyn Database,
        rows: &Arc<BatchRows>,
        positions: &[usize],
    ) -> Result<Vec<RowVersion>, Fault> {
        let row_counts = positions
            .iter()
            .map(|position| rows.of_message(*position).len());
        let rows = match row_counts.sum::<usize>() {
            0 => return Ok(Vec::new()),
            count if count == rows.of_messages(self.call.positions()).len() => Arc::clone(rows),
            _ => Arc::new(rows.only_messages(positions.iter().copied())),
        };
        let had_committed = std::mem::replace(&mut self.may_have_committed, true);
        self.results_before_insert = Some(self.call.result_count());
        let result = database.store(&rows, self.call).await;
        self.withhold_faults();
        if result.as_ref().is_err_and(is_rolled_back) {
            self.may_have_committed = had_committed;
        }
        result
    }

    /// Moves the faults that the insert has reported from the call to `left_out`.
    fn withhold_faults(&mut self) {
        let Some(count) = self.results_before_insert.take() else {
            return;
        };
        for (position, fault) in self.call.take_faults_after(count) {
            if fault == Fault::Deferred {
                self.is_cut_short = true;
                self.call.report(position, Err(fault));
            } else {
                self.left_out.insert(position, fault);
            }
        }
    }

    /// Returns the message that has made an insert fail, if that message is known and the table has
    /// it.
    async fn stored_culprit(
        &self,
        database: &dyn Database,
        rows: &Arc<BatchRows>,
        inserted: &[usize],
        fault: &Fault,
    ) -> Result<Option<StoredMessage>, Fault> {
        if !needs_lookup(fault) {
            return Ok(None);
        }
        let only_message = match inserted {
            [position] => Some(*position),
            _ => None,
        };
        let Some(culprit) = self.call.take_aborted_by().or(only_message) else {
            return Ok(None);
        };
        let stored = database.look_up(rows, &[culprit], self.call).await?.pop();
        if stored.is_none() {
            self.call.aborted_by(culprit);
        }
        Ok(stored)
    }

    /// Looks up the messages in `left_out`, and reports the faults only of those that the table
    /// lacks. `committed` has the positions that were sent to the insert. Returns the versions of
    /// the rows found.
    async fn report_left_out(
        &mut self,
        database: &dyn Database,
        rows: &Arc<BatchRows>,
        mut committed: Vec<usize>,
    ) -> Result<Vec<RowVersion>, Fault> {
        if self.left_out.is_empty() && !self.is_cut_short {
            return Ok(Vec::new());
        }
        let call = self.call;
        committed.retain(|&position| {
            !self.left_out.contains_key(&position) && !call.has_failed(position)
        });
        // A deferred message keeps its refusal for the next call.
        let mut failed: Vec<_> = self.left_out.keys().copied().collect();
        failed.retain(|position| !call.has_failed(*position));
        let mut stored = database.look_up(rows, &failed, call).await?;
        // With `key`, a later message of this call does not hide the refusal of an earlier message.
        let is_from_this_call = |version: &RowVersion| {
            let mut identities = committed
                .iter()
                .filter_map(|position| self.identity(*position));
            identities.any(|identity| identity.sequence == version.sequence)
        };
        stored.retain(|message| !message.versions.iter().any(is_from_this_call));
        self.earlier.lock().may_be_replay |= !stored.is_empty();
        for message in &stored {
            self.left_out.remove(&message.position);
        }
        if self.is_cut_short {
            // The database has stopped before it read the conflicting versions.
            stored.extend(database.look_up(rows, &committed, call).await?);
        }
        for position in failed {
            if let Some(fault) = self.left_out.remove(&position) {
                call.report(position, Err(fault));
            }
        }
        Ok(versions_of(stored))
    }

    fn identity(&self, position: usize) -> Option<Identity> {
        let index = position.checked_sub(self.call.positions().start)?;
        Some(self.call.messages().get(index)?.identity())
    }
}

impl Drop for StoreAttempt<'_> {
    fn drop(&mut self) {
        self.withhold_faults();
        let mut earlier = self.earlier.lock();
        if self.may_have_committed && (self.is_cut_short || !self.is_finished) {
            let messages = self.call.messages().iter();
            let newest = messages.map(|record| record.identity().stored_at).max();
            earlier.unknown_until = earlier.unknown_until.max(newest);
        }
        for (position, fault) in std::mem::take(&mut self.left_out) {
            if let (Some(identity), Fault::Refused(refusal)) = (self.identity(position), fault) {
                earlier.refusals.insert(identity, refusal);
            }
        }
        // The refusals of messages that have gone to other daemons are never asked for.
        while earlier.refusals.len() > SinkLimits::USUAL.max_records {
            earlier.refusals.pop_first();
        }
    }
}

/// Returns whether this fault can lead directly to a dead letter, which a stored message must not
/// get.
const fn needs_lookup(fault: &Fault) -> bool {
    matches!(fault, Fault::Refused(_) | Fault::MissingReference { .. })
}

/// Returns whether a transaction that has failed with this fault has certainly stored nothing.
const fn is_rolled_back(fault: &Fault) -> bool {
    !matches!(fault, Fault::Transient { .. } | Fault::SinkDown { .. })
}

fn versions_of(stored: Vec<StoredMessage>) -> Vec<RowVersion> {
    let versions = stored.into_iter().flat_map(|message| message.versions);
    versions.collect()
}
