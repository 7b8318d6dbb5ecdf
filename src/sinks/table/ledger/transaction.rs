//! Applies messages in one database transaction, exactly once each.
//!
//! The *ledger* is a table with an *entry* for each applied message, or with the setting `key` for
//! each key. A transaction holds the ledger's lock, reads the entries of its messages, runs the
//! statements of the new messages in order, and adds their entries.
//!
//! The statements go to the database in [`SavepointBatch`]es, each with one round trip and one
//! savepoint. If a message fails, its batch is rolled back, and the messages before it run again as
//! a smaller batch.
//!
//! Only the first message waits for a row lock. A later message that meets a lock ends the
//! transaction, and is the first message of the next. So jetsink does not wait while it holds the
//! locks of other messages.
//!
//! With `follow_source`, a message that does not fit the table ends the transaction too. The
//! messages before it are committed, because they may no longer fit after the migration.

use std::collections::BTreeMap;
use std::ops::Range;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::{ChangeKind, Record};
use tokio::time::Instant;

use super::absent_fields::Lacks;
use super::connection::{Execution, FailureCause};
use super::entries::{
    EntryId, LedgerDecision, LedgerIdentity, TRUNCATE_KEY, TransactionEntries, stored_identity,
};
use super::merge::{MergeParameters, RowChange, RowWriters};
use super::merge_table::{self, MergeTable};
use super::parameters::RunMode;
use super::plan::{BoundMessage, TransactionPlan};
use super::replica::Misfit;
use super::session::{LedgerContext, LedgerSession};
use super::tables::ENTRIES_PER_STATEMENT;
use crate::layout::original_of;
use crate::{BatchRows, RowVersion, TimePrecision};

/// With more than 64 savepoints, a transaction slows down all sessions of PostgreSQL.
const MAX_SAVEPOINTS: usize = 50;
/// PostgreSQL logs an error for each statement behind a failed statement, so batches stay small.
const MAX_MESSAGES_PER_SAVEPOINT: usize = 256;
/// With `key`: the number of immediate retries for a message whose insert may have raced with an
/// insert of the application.
const MAX_REPEATS: u8 = 2;

/// A message, and its position among the messages in [`BatchRows`].
pub(super) type PositionedMessage<'a> = (usize, &'a Record);

/// The results of a transaction. They become final when the caller commits.
#[derive(Debug, Default)]
pub(super) struct TransactionOutcome {
    /// The number of messages, from the first, that have a result.
    pub(super) handled: usize,
    /// The faults of the messages that were not applied, by position. A fault that blocks later
    /// messages ends the transaction, so it can only be the last.
    pub(super) faults: BTreeMap<usize, (Fault, FailureCause)>,
    /// The next message has met a lock, for which it may not wait in this transaction.
    pub(super) has_yielded: bool,
    /// The next message waits for a migration of the table, for this reason.
    pub(super) awaits_migration: Option<Fault>,
    /// The sequence of the first row of a snapshot that has replaced an older entry.
    pub(super) replacing_snapshot_row: Option<u64>,
    /// One of the entries that the transaction has written. If that entry is missing later, the
    /// database has lost the commit.
    pub(super) written_entry: Option<(EntryId, Option<RowVersion>)>,
    /// With `key`: the stored versions because of which messages were skipped as old.
    pub(super) superseding: Vec<RowVersion>,
}

/// A message whose values are converted to the types of the statements' parameters.
struct ConvertedMessage<'a> {
    position: usize,
    record: &'a Record,
    /// `None` if the ledger has an entry for each key, and the failed conversion has given no key.
    identity: Option<LedgerIdentity>,
    bound: Result<BoundMessage<'a>, Misfit>,
    /// With `merge_key`, unless the conversion has failed.
    change: Option<RowChange<'a>>,
    is_delete: bool,
    lacks: Lacks,
    repeats_left: u8,
}

/// The statements of consecutive messages, which run under one savepoint.
#[derive(Default)]
struct SavepointBatch<'a> {
    executions: Vec<Execution<'a>>,
    /// For each execution, the index of its message.
    messages: Vec<usize>,
    /// The messages that are refused without running a statement, each with its position.
    refused: Vec<(usize, (Fault, FailureCause))>,
    superseding: Vec<RowVersion>,
    replacing_snapshot_row: Option<u64>,
    /// The index and the failure of a message that waits for a migration. The batch ends before it.
    unfit: Option<(usize, (Fault, FailureCause))>,
}

impl LedgerSession {
    /// Returns the first of these messages that one transaction can reach.
    pub(super) fn reachable<'a>(
        &self,
        messages: &'a [PositionedMessage<'a>],
    ) -> &'a [PositionedMessage<'a>] {
        messages
            .get(..self.savepoint_batch_size * MAX_SAVEPOINTS)
            .unwrap_or(messages)
    }

    /// Applies as many messages as the limits allow, at least the first, in the open transaction.
    /// The caller commits. Entries up to the time `pruned_until` may have been deleted as old.
    pub(super) async fn apply(
        &mut self,
        context: &LedgerContext,
        plan: &TransactionPlan<'_>,
        rows: &BatchRows,
        messages: &[PositionedMessage<'_>],
        pruned_until: Option<Timestamp>,
    ) -> Result<TransactionOutcome, Fault> {
        let planned = messages
            .iter()
            .take(plan.message_limit().unwrap_or(usize::MAX));
        let mut converted: Vec<_> = planned
            .enumerate()
            .map(|(index, message)| ConvertedMessage::new(context, plan, rows, index, *message))
            .collect();
        if let [message] = converted.as_mut_slice()
            && message.record.is_truncate()
        {
            self.refuse_late_truncate(context, message).await?;
        }
        let identities = converted.iter().filter_map(|message| message.identity);
        let ids = identities.flat_map(LedgerIdentity::entry_ids).collect();
        let mut entries = self.read_entries(context, ids, pruned_until).await?;
        if !context.settings.table().mapping.ledger.apply_pruned {
            entries.pruned_until = pruned_until;
        }
        if let Some(table) = &context.tables.merge {
            let names = context.parameters.names();
            let merge_key = &context.settings.table().mapping.ledger.merge_key;
            let parameters = MergeParameters::new(&plan.configured, names, merge_key);
            let precision = context.settings.dialect().time_precision;
            for message in &mut converted {
                message.describe_change(&parameters, precision);
            }
            entries.writers.stored = self.read_writers(table, &converted).await?;
        }
        let mut outcome = self
            .run_savepoint_batches(context, rows, &mut converted, &mut entries)
            .await?;
        outcome.written_entry = entries
            .added
            .last_key_value()
            .map(|(id, version)| (*id, *version));
        for chunk in Vec::from_iter(entries.added).chunks(ENTRIES_PER_STATEMENT) {
            self.connection
                .query(&context.tables.write_entries(chunk, SystemClock.now()))
                .await?;
        }
        if let Some(table) = &context.tables.merge {
            for query in table.write_rows(&entries.writers) {
                self.connection.query(&query).await?;
            }
        }
        Ok(outcome)
    }

    /// Reads the writers of the rows that these messages change.
    async fn read_writers(
        &mut self,
        table: &MergeTable,
        messages: &[ConvertedMessage<'_>],
    ) -> Result<BTreeMap<u128, RowWriters>, Fault> {
        let changes = messages
            .iter()
            .filter_map(|message| message.change.as_ref());
        let mut hashes: Vec<_> = changes.map(|change| change.key_hash).collect();
        hashes.sort_unstable();
        hashes.dedup();
        let mut writers = BTreeMap::new();
        for hashes in hashes.chunks(ENTRIES_PER_STATEMENT) {
            for row in self.connection.query(&table.select_rows(hashes)).await? {
                let (hash, of_row) = merge_table::read_row(&row)
                    .ok_or_else(|| foreign_row(&format!("table {}", table.name_in_sql)))?;
                writers.insert(hash, of_row);
            }
        }
        Ok(writers)
    }

    /// Refuses a truncate that would delete the rows of newer messages.
    async fn refuse_late_truncate(
        &mut self,
        context: &LedgerContext,
        message: &mut ConvertedMessage<'_>,
    ) -> Result<(), Fault> {
        let Some(LedgerIdentity::Key { version, .. }) = message.identity else {
            return Ok(());
        };
        let newer = self
            .connection
            .query(&context.tables.select_newer(version))
            .await?;
        if !newer.is_empty() {
            message.bound = Err(Misfit::Refused(Refusal::by_sink(
                "the source table was truncated, but jetsink has applied newer messages already, whose \
                 rows must stay; reload the table, and then remove its surplus rows with a new TRUNCATE and a \
                 second snapshot, see docs/guides/replica.md#reloading-a-table",
            )));
        }
        Ok(())
    }

    /// Reads the entries with these IDs. Also notifies the operator if the database has lost this
    /// process's previous commit.
    pub(super) async fn read_entries(
        &mut self,
        context: &LedgerContext,
        mut ids: Vec<EntryId>,
        pruned_until: Option<Timestamp>,
    ) -> Result<TransactionEntries, Fault> {
        ids.extend(context.commits.entry_id());
        ids.sort_unstable();
        ids.dedup();
        let mut entries = TransactionEntries::default();
        let unreadable = || foreign_row(&format!("ledger {}", context.tables.name));
        for ids in ids.chunks(ENTRIES_PER_STATEMENT) {
            for row in self
                .connection
                .query(&context.tables.select_entries(ids))
                .await?
            {
                let (id, version) = context.tables.read_entry(&row).ok_or_else(unreadable)?;
                entries.stored.insert(id, version);
            }
        }
        self.compare_with_last_commit(context, &entries.stored, pruned_until)
            .await?;
        Ok(entries)
    }

    /// Runs batches until all messages have a result, a message must wait, or the transaction has
    /// reached its limit of time or savepoints.
    async fn run_savepoint_batches(
        &mut self,
        context: &LedgerContext,
        rows: &BatchRows,
        converted: &mut [ConvertedMessage<'_>],
        entries: &mut TransactionEntries,
    ) -> Result<TransactionOutcome, Fault> {
        let deadline = Instant::now() + context.dialect.max_transaction_duration;
        let mut outcome = TransactionOutcome::default();
        for _ in 0..MAX_SAVEPOINTS {
            self.run_next_batch(context, converted, entries, &mut outcome)
                .await?;
            if outcome.handled == converted.len()
                || outcome.has_yielded
                || outcome.awaits_migration.is_some()
                || outcome.is_blocked(rows)
                || Instant::now() >= deadline
            {
                break;
            }
        }
        Ok(outcome)
    }

    /// Runs the next messages, up to and including the first that fails, and adds their results to
    /// `outcome`. Halves the batch size after a failed or slow batch, and otherwise lets it grow.
    async fn run_next_batch(
        &mut self,
        context: &LedgerContext,
        converted: &mut [ConvertedMessage<'_>],
        entries: &mut TransactionEntries,
        outcome: &mut TransactionOutcome,
    ) -> Result<(), Fault> {
        let began = Instant::now();
        let mut range = outcome.handled
            ..converted
                .len()
                .min(outcome.handled + self.savepoint_batch_size);
        // The fault of the message that follows `range`.
        let mut next_fault = None;
        let mut has_failed = false;
        // Each failure rolls the batch back and cuts `range` at the failed message, until the
        // remaining messages succeed.
        let batch = loop {
            let mut batch = SavepointBatch::new(converted, range.clone(), entries);
            if let Some((index, fault)) = batch.unfit.take() {
                range.end = index;
                next_fault = Some(fault);
            }
            if batch.executions.is_empty() {
                break batch;
            }
            let Err(failure) = self.connection.run(&batch.executions).await else {
                break batch;
            };
            let Some((execution, &index)) = batch
                .executions
                .iter()
                .zip(&batch.messages)
                .nth(failure.execution)
            else {
                return Err(failure.fault);
            };
            let awaits_migration = failure.cause == FailureCause::AwaitsMigration;
            let fault = if awaits_migration {
                failure.fault
            } else if failure.cause == FailureCause::Erasure
                && let Some(message) = converted.get(index)
            {
                Fault::Refused(message.lacks.erasure_refusal(&context.parameters))
            } else {
                failure.fault.with_prefix(&execution.statement.name)
            };
            if !failure.is_undone || (matches!(fault, Fault::SinkDown { .. }) && !awaits_migration)
            {
                return Err(fault);
            }
            has_failed = true;
            if converted
                .get_mut(index)
                .is_some_and(|message| message.take_repeat(failure.cause))
            {
                range.end = index + 1;
                next_fault = None;
            } else {
                range.end = index;
                next_fault = Some((fault, failure.cause));
            }
        };
        let is_too_large = has_failed || began.elapsed() > context.dialect.max_transaction_duration;
        self.savepoint_batch_size = if is_too_large {
            self.savepoint_batch_size.div_ceil(2)
        } else {
            self.savepoint_batch_size
                .max(2 * range.len())
                .min(MAX_MESSAGES_PER_SAVEPOINT)
        };
        entries.keep_tentative();
        outcome.faults.extend(batch.refused);
        outcome.superseding.extend(batch.superseding);
        outcome.replacing_snapshot_row = outcome
            .replacing_snapshot_row
            .or(batch.replacing_snapshot_row);
        outcome.handled = range.end;
        if let Some((message, failure)) = converted.get(range.end).zip(next_fault) {
            outcome.note_failure_of_next(message, failure);
        }
        Ok(())
    }
}

impl TransactionOutcome {
    /// Notes the failure of the message that follows the handled messages.
    fn note_failure_of_next(
        &mut self,
        message: &ConvertedMessage<'_>,
        (mut fault, cause): (Fault, FailureCause),
    ) {
        if fault.is_throttling() && self.handled > 0 {
            self.has_yielded = true;
            return;
        }
        if cause == FailureCause::AwaitsMigration {
            let record = message.record;
            // A redriven copy is out of order. Its migration is over, so its wait would never end.
            let is_delivered_copy = record.consumer_sequence != 0 && original_of(record).is_some();
            if !is_delivered_copy {
                let message = format!("message {}", record.stream_sequence);
                self.awaits_migration = Some(fault.with_prefix(&message));
                return;
            }
            fault = Fault::Refused(Refusal::by_sink(fault.detail()));
        }
        self.faults.insert(message.position, (fault, cause));
        self.handled += 1;
    }

    /// Returns whether the later messages must wait for the next write.
    pub(super) fn is_blocked(&self, rows: &BatchRows) -> bool {
        self.last_fault()
            .is_some_and(|fault| !rows.can_leave_out(fault))
    }

    pub(super) fn last_fault(&self) -> Option<&Fault> {
        self.faults.values().next_back().map(|(fault, _)| fault)
    }
}

impl<'a> ConvertedMessage<'a> {
    fn new(
        context: &LedgerContext,
        plan: &'a TransactionPlan<'a>,
        rows: &'a BatchRows,
        index: usize,
        (position, record): PositionedMessage<'a>,
    ) -> Self {
        let row = rows.of_message(position).start;
        let program = &plan.configured;
        let values = program.convert(rows, row);
        // Only rows with the setting `key` have a rank.
        let identity = match context.layout.rank_of(rows, row) {
            None => Some(LedgerIdentity::of_message(record)),
            Some((created, sequence)) => values.as_ref().ok().map(|values| LedgerIdentity::Key {
                hash: if record.is_truncate() {
                    TRUNCATE_KEY
                } else {
                    program.key_hash(values, context.settings.dialect().time_precision)
                },
                version: RowVersion {
                    created,
                    sequence,
                    stored_at: Some(stored_identity(sequence, record.stored_at).stored_at),
                },
            }),
        };
        Self {
            position,
            record,
            identity,
            bound: values.and_then(|values| plan.bind(index, record, (rows, row), values)),
            change: None,
            is_delete: context.layout.is_delete(rows, row),
            lacks: Lacks::of(&context.parameters, rows, row),
            repeats_left: if context.tables.has_key() {
                MAX_REPEATS
            } else {
                0
            },
        }
    }

    fn describe_change(&mut self, parameters: &MergeParameters<'a>, precision: TimePrecision) {
        if let (Some(LedgerIdentity::Message { own, original }), Ok(bound)) =
            (self.identity, &self.bound)
        {
            // No durable has delivered a message that a command writes.
            let is_late = own != original || self.record.consumer_sequence == 0;
            self.change = Some(parameters.change(original, is_late, &bound.values, precision));
        }
    }

    /// Returns whether the message is a row of a snapshot, and the ledger knows its key already.
    fn repeats_snapshot(&self, entries: &TransactionEntries) -> bool {
        self.record
            .change()
            .is_some_and(|change| change.kind == ChangeKind::SnapshotRow)
            && self
                .identity
                .is_some_and(|identity| entries.knows_key(identity))
    }

    /// Uses up one retry and returns true, if a race can explain the failure and a retry is left.
    const fn take_repeat(&mut self, cause: FailureCause) -> bool {
        let is_repeated = self.repeats_left > 0
            && matches!(cause, FailureCause::Conflict | FailureCause::Unchanged);
        if is_repeated {
            self.repeats_left -= 1;
        }
        is_repeated
    }
}

impl<'a> SavepointBatch<'a> {
    /// Collects the statements of the messages in `range` that are not applied yet. Their ledger
    /// entries replace `entries.tentative`.
    fn new(
        converted: &'a [ConvertedMessage<'_>],
        range: Range<usize>,
        entries: &mut TransactionEntries,
    ) -> Self {
        entries.discard_tentative();
        let mut batch = Self::default();
        for (index, message) in converted
            .iter()
            .enumerate()
            .take(range.end)
            .skip(range.start)
        {
            let decision = message
                .identity
                .map_or(LedgerDecision::Apply, |identity| entries.decide(identity));
            let repeats_snapshot = message.repeats_snapshot(entries);
            let mut refuse = |refusal| {
                batch.refused.push((
                    message.position,
                    (Fault::Refused(refusal), FailureCause::Other),
                ))
            };
            let record = |entries: &mut TransactionEntries| {
                message
                    .identity
                    .into_iter()
                    .for_each(|identity| entries.record(identity))
            };
            match (decision, &message.bound) {
                (
                    LedgerDecision::Apply,
                    Ok(BoundMessage {
                        event_guard,
                        program,
                        values,
                    }),
                ) => {
                    let mode = RunMode {
                        is_delete: message.is_delete,
                        may_wait: index == 0,
                        is_last_try: message.repeats_left == 0,
                    };
                    if let Some(guard) = event_guard {
                        let executions =
                            guard
                                .program
                                .executions(&guard.values, &[], &message.lacks, mode);
                        batch.executions.extend(executions);
                    }
                    let outdated = (message.change.as_ref())
                        .map_or_else(Vec::new, |change| entries.writers.merge(change));
                    let executions = program.executions(values, &outdated, &message.lacks, mode);
                    batch.executions.extend(executions);
                    batch.messages.resize(batch.executions.len(), index);
                    if repeats_snapshot {
                        batch
                            .replacing_snapshot_row
                            .get_or_insert(message.record.stream_sequence);
                    }
                    record(entries);
                }
                (LedgerDecision::Apply, Err(Misfit::Refused(refusal))) => refuse(refusal.clone()),
                (LedgerDecision::Apply, Err(misfit @ Misfit::AwaitsMigration(_))) => {
                    batch.unfit = Some((index, misfit.clone().into_failure()));
                    break;
                }
                (LedgerDecision::Applied, _) => record(entries),
                (LedgerDecision::Superseded(version), _) => batch.superseding.push(version),
                (LedgerDecision::Unknown(pruned_until), _) => refuse(pruned_refusal(pruned_until)),
            }
        }
        batch
    }
}

fn foreign_row(place: &str) -> Fault {
    Fault::sink_down(format!("{place} has a row that jetsink has not written"))
}

fn pruned_refusal(pruned_until: Timestamp) -> Refusal {
    Refusal::by_sink(format!(
        "the ledger has pruned messages up to {}, so jetsink cannot tell whether this one was applied; \
         to apply it anyway, set apply_pruned = true in the sink",
        pruned_until.rfc3339_seconds()
    ))
}
