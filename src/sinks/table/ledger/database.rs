//! Implements [`Database`] for a sink with a ledger, and divides each write into transactions.
//!
//! The *ledger* is a table in which jetsink records the applied messages, in the same transaction
//! as their statements in the application's tables. Storing a message runs those statements,
//! whereas queries about stored messages read the ledger. A [`Call`] names the messages of one
//! write by position, and collects their results.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jetsink_base::clock::Timestamp;
use jetsink_delivery::{SinkNotice, StreamHistory};
use jetsink_disposition::Fault;
use jetsink_sinks_kit::driver::Call;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::absent_fields::Lacks;
use super::connection::{ConnectionPurpose, FailureCause, TextRows};
use super::parameters::RunMode;
use super::plan::BoundMessage;
use super::prune::Pruning;
use super::replica::{Misfit, warn_of_own_defaults, with_varying_default};
use super::session::{LedgerContext, LedgerSession};
use super::tables::integers;
use super::target::TargetTable;
use super::transaction::{PositionedMessage, TransactionOutcome};
use super::waits::WaitingMessages;
use crate::locks::LockContention;
use crate::{
    BatchRows, Database, IntegerRows, Literals, RefusalSearch, RowVersion, SessionSlot,
    TakenSession, TestRow, quoted,
};

/// After this time a call leaves its other messages to the next call, so that slow statements never
/// reach the write timeout.
const MAX_CALL_DURATION: Duration = Duration::from_secs(1);
/// The most messages in a transaction after a deadlock or a lock timeout. This limit applies only
/// if the database cannot make the user's statements fail at once at a lock.
const CONTENDED_MESSAGES: usize = 10;
/// The time for which [`CONTENDED_MESSAGES`] applies after such a conflict.
const CONTENTION_LIFETIME: Duration = Duration::from_secs(60);

/// Why a whole transaction has failed.
enum TransactionFailure {
    /// One of its messages is the cause, and smaller transactions can find it.
    SomeMessage(Fault, FailureCause),
    Database(Fault),
}

/// The application's tables and their ledger, presented to the table sink as a single table.
pub(super) struct Ledger {
    pub(super) context: Arc<LedgerContext>,
    /// A cancelled or failed use drops the session, and with it the transaction.
    slot: SessionSlot<LedgerSession>,
    pruning: Mutex<Pruning>,
    locks: LockContention,
    waiting: parking_lot::Mutex<WaitingMessages>,
    /// Until when [`CONTENDED_MESSAGES`] applies.
    contended_until: parking_lot::Mutex<Option<Instant>>,
    /// With `follow_source`: the table that a message does not fit, and the fault that says why.
    /// The probe fails until the table changes, so the pipeline holds as for an outage.
    unmigrated: parking_lot::Mutex<Option<(Arc<TargetTable>, Fault)>>,
    /// jetsink has just created the ledger.
    is_new: bool,
}

impl Ledger {
    pub(super) fn new(context: LedgerContext, session: LedgerSession, is_new: bool) -> Self {
        let max_retry_delay = context.settings.table().mapping.ledger.max_retry_delay;
        let context = Arc::new(context);
        let shared = Arc::clone(&context);
        Self {
            waiting: WaitingMessages::new(max_retry_delay, context.tables.has_key()).into(),
            context,
            contended_until: None.into(),
            unmigrated: None.into(),
            slot: SessionSlot::new(
                session,
                Box::new(move || Box::pin(reconnect(Arc::clone(&shared)))),
            ),
            pruning: Mutex::default(),
            locks: LockContention::default(),
            is_new,
        }
    }

    /// Begins a transaction and locks the ledger. Returns the session, and the time up to which old
    /// entries have been pruned.
    pub(super) async fn lock(
        &self,
    ) -> Result<(TakenSession<'_, LedgerSession>, Option<Timestamp>), Fault> {
        let tables = &self.context.tables;
        let locking = self.slot.run(
            |taken| Box::pin(taken.session.lock(tables, !self.locks.are_contended())),
            |fault| !fault.is_throttling(),
        );
        let (taken, pruned_until) = locking.await?;
        Ok((taken, pruned_until?))
    }

    /// Runs a query in the idle session, or else in a new one.
    pub(super) async fn select(&self, sql: &str) -> Result<TextRows, Fault> {
        let query = self
            .slot
            .run(|taken| Box::pin(taken.session.select(sql)), |_| true);
        let (taken, rows) = query.await?;
        taken.put_back_if(rows.is_ok());
        rows
    }

    /// Applies at least the first of these messages in one transaction. Also records lock
    /// conflicts, and keeps the session if it is still usable.
    async fn run_transaction(
        &self,
        rows: &BatchRows,
        messages: &[PositionedMessage<'_>],
        call: &Call<'_>,
    ) -> Result<TransactionOutcome, TransactionFailure> {
        let (mut taken, pruned_until) = self.lock().await.map_err(TransactionFailure::Database)?;
        let session = &mut taken.session;
        let began = Instant::now();
        let awaited = self.unmigrated.lock().clone();
        let result = self
            .apply_and_commit(session, rows, messages, pruned_until, call)
            .await;
        let message_fault = match &result {
            Ok(outcome) => outcome.last_fault(),
            Err(TransactionFailure::SomeMessage(fault, _)) => Some(fault),
            Err(TransactionFailure::Database(_)) => None,
        };
        if let Some(fault) = message_fault {
            self.locks.note_failure(call, fault, began);
        }
        let has_met_lock = message_fault.is_some_and(Fault::is_throttling)
            || result.as_ref().is_ok_and(|outcome| outcome.has_yielded);
        if has_met_lock
            && self.context.settings.table().has_sql()
            && !session.connection.has_short_lock_timeout()
        {
            *self.contended_until.lock() = Some(Instant::now() + CONTENTION_LIFETIME);
        }
        let is_reusable = match &result {
            Ok(_) => true,
            // After an outage, a new session checks everything again and names what is missing.
            Err(TransactionFailure::Database(Fault::SinkDown { .. })) => false,
            Err(_) => session.connection.roll_back().await.is_ok(),
        };
        let table = session.target().cloned();
        taken.put_back_if(is_reusable);
        // A retry can meet the migrated table before a probe does.
        if let Some(((old, _), new)) = awaited.zip(table).filter(|_| result.is_ok())
            && old != new
        {
            Box::pin(self.end_migration(&old, &new)).await;
        }
        result
    }

    /// Runs the messages' statements in the open transaction and commits. A failure says whether a
    /// message or the database is the cause.
    async fn apply_and_commit(
        &self,
        session: &mut LedgerSession,
        rows: &BatchRows,
        messages: &[PositionedMessage<'_>],
        pruned_until: Option<Timestamp>,
        call: &Call<'_>,
    ) -> Result<TransactionOutcome, TransactionFailure> {
        let messages = session.reachable(messages);
        let events = self.context.source_events(rows, messages.iter().copied());
        let plan = session
            .prepare(&self.context, events)
            .await
            .map_err(TransactionFailure::Database)?;
        let outcome = match session
            .apply(&self.context, &plan, rows, messages, pruned_until)
            .await
        {
            Ok(outcome) => outcome,
            Err(fault) if blames_message(&fault) => {
                return Err(TransactionFailure::SomeMessage(fault, FailureCause::Other));
            }
            Err(fault) => return Err(TransactionFailure::Database(fault)),
        };
        let Err(fault) = session.connection.commit().await else {
            self.note_commit(session, messages, &outcome);
            return Ok(outcome);
        };
        if blames_message(&fault) {
            // Of the constraints that refuse a row, those of a unique index can be deferred.
            let cause = if fault.is_refusal() {
                FailureCause::Conflict
            } else {
                FailureCause::Other
            };
            return Err(TransactionFailure::SomeMessage(
                fault.with_prefix("the commit"),
                cause,
            ));
        }
        // The commit may have succeeded, and a refused message must not get another try behind
        // newer messages.
        for message in messages {
            if let Some(failure) = outcome
                .faults
                .get(&message.0)
                .filter(|(fault, _)| fault.is_refusal())
            {
                self.report(rows, *message, Some(failure.clone()), call);
            }
        }
        Err(TransactionFailure::Database(fault))
    }

    /// Updates what outlives a transaction, which has committed with this outcome.
    fn note_commit(
        &self,
        session: &LedgerSession,
        messages: &[PositionedMessage<'_>],
        outcome: &TransactionOutcome,
    ) {
        let context = &*self.context;
        let handled = messages
            .iter()
            .take(outcome.handled)
            .map(|(_, record)| *record);
        if let Some(entry) = outcome.written_entry {
            let sequences = handled.clone().map(|record| record.stream_sequence);
            context.commits.note_commit(entry, sequences);
        }
        let Some(table) = session.target().filter(|table| table.is_replica) else {
            return;
        };
        context.replica_warnings.note_commit(
            context,
            table,
            handled,
            outcome.replacing_snapshot_row,
        );
        if let Some(fault) = &outcome.awaits_migration {
            *self.unmigrated.lock() = Some((Arc::clone(table), fault.clone()));
        }
    }

    /// Fails while a message waits for a migration, and the table has not changed.
    async fn check_migration(&self) -> Result<(), Fault> {
        let Some((unmigrated, fault)) = self.unmigrated.lock().clone() else {
            return Ok(());
        };
        let context = &self.context;
        let reading = self.slot.run(
            |taken| Box::pin(taken.session.read_target(context)),
            |_| true,
        );
        let (taken, table) = reading.await?;
        taken.put_back_if(table.is_ok());
        let table = table?;
        if table == unmigrated {
            return Err(fault);
        }
        self.end_migration(&unmigrated, &table).await;
        Ok(())
    }

    /// Ends the wait for a migration of `old`. A message may already wait for the next migration.
    async fn end_migration(&self, old: &TargetTable, new: &TargetTable) {
        self.check_added_columns(old, new).await;
        self.unmigrated.lock().take_if(|(table, _)| **table == *old);
    }

    /// Warns if the migration from `old` to `new` has given existing rows values of the copy's own.
    async fn check_added_columns(&self, old: &TargetTable, new: &TargetTable) {
        let mut filled = Vec::new();
        for column in with_varying_default(&old.schema, &new.schema, new.grammar) {
            // A default that is set after its column was added fills no row, so one row tells.
            let sql = format!(
                "SELECT 1 FROM (SELECT {} AS added FROM {} LIMIT 1) AS one_row WHERE added IS NOT NULL",
                quoted(column),
                new.name_in_sql
            );
            if !self.select(&sql).await.is_ok_and(|rows| rows.is_empty()) {
                filled.push(column);
            }
        }
        if !filled.is_empty() {
            warn_of_own_defaults(&self.context, new, &filled);
        }
    }

    /// Notes the result of a message, and reports a failure to the call.
    fn report(
        &self,
        rows: &BatchRows,
        (position, record): PositionedMessage<'_>,
        failure: Option<(Fault, FailureCause)>,
        call: &Call<'_>,
    ) {
        let sequence = record.stream_sequence;
        let mut waiting = self.waiting.lock();
        let Some((fault, cause)) = failure else {
            return waiting.note_applied(sequence, Instant::now());
        };
        if cause == FailureCause::MissingRow {
            call.note_missing_row(position);
        }
        let fault = waiting.note_failure(sequence, fault, cause, rows.is_strict, Instant::now());
        call.report(position, Err(fault));
    }

    /// Returns the first few messages after a recent lock conflict, and otherwise all messages.
    fn limit_during_contention<'a>(
        &self,
        messages: &'a [PositionedMessage<'a>],
    ) -> &'a [PositionedMessage<'a>] {
        let is_contended = self
            .contended_until
            .lock()
            .is_some_and(|end| Instant::now() < end);
        if is_contended {
            messages.get(..CONTENDED_MESSAGES).unwrap_or(messages)
        } else {
            messages
        }
    }

    /// Runs transactions until each message has a result or is deferred to the next write. Returns
    /// the stored versions because of which messages were skipped as old.
    ///
    /// A deferred constraint or a deadlock fails a whole transaction without naming a message, so
    /// ever smaller transactions search for that message.
    async fn apply(&self, rows: &BatchRows, call: &Call<'_>) -> Result<Vec<RowVersion>, Fault> {
        let mut messages: Vec<_> = call
            .positions()
            .zip(call.messages().iter().copied())
            .collect();
        messages.retain(|(position, _)| {
            !rows.of_message(*position).is_empty() && !call.has_failed(*position)
        });
        let deadline = Instant::now() + MAX_CALL_DURATION;
        let mut search = RefusalSearch::new(0..messages.len(), messages.len());
        let mut superseding = Vec::new();
        let mut handled = 0;
        let mut repeated = None;
        while let Some(part) = search.part().and_then(|part| messages.get(part)) {
            let mut outcome = match self
                .run_transaction(rows, self.limit_during_contention(part), call)
                .await
            {
                Ok(outcome) => {
                    search.note_first_stored(outcome.handled);
                    outcome
                }
                // A deferred unique index reports a race with an insert only at the commit.
                Err(TransactionFailure::SomeMessage(_, FailureCause::Conflict))
                    if part.len() == 1
                        && self.context.tables.has_key()
                        && repeated != Some(handled) =>
                {
                    repeated = Some(handled);
                    continue;
                }
                Err(TransactionFailure::SomeMessage(fault, cause)) => {
                    let Some((position, _)) =
                        search.note_failed().and_then(|index| messages.get(index))
                    else {
                        continue;
                    };
                    TransactionOutcome {
                        handled: 1,
                        faults: [(*position, (fault, cause))].into(),
                        ..TransactionOutcome::default()
                    }
                }
                Err(TransactionFailure::Database(fault)) if handled == 0 => {
                    if fault.is_throttling() {
                        for (_, record) in &messages {
                            self.waiting
                                .lock()
                                .note_locked(record.stream_sequence, Instant::now());
                        }
                    }
                    return Err(fault);
                }
                // The next call meets the failure again, without the committed messages.
                Err(_) => break,
            };
            let is_blocked = outcome.is_blocked(rows);
            handled += outcome.handled;
            superseding.extend(outcome.superseding);
            for message in part.iter().take(outcome.handled) {
                self.report(rows, *message, outcome.faults.remove(&message.0), call);
            }
            if handled == 0
                && let Some(fault) = outcome.awaits_migration
            {
                return Err(fault);
            }
            if is_blocked || outcome.awaits_migration.is_some() || Instant::now() >= deadline {
                break;
            }
        }
        for (position, _) in messages.iter().skip(handled) {
            call.report(*position, Err(Fault::Deferred));
        }
        Ok(superseding)
    }

    /// Tests whether the tables still accept messages: runs the statements of a message that was
    /// applied before, and rolls back. Returns `None` if the failure proves nothing.
    async fn rehearse(&self, row: &BatchRows) -> Result<Option<TestRow>, Fault> {
        let (mut taken, _) = self.lock().await?;
        let session = &mut taken.session;
        let record = row.message.as_deref();
        let events = self
            .context
            .source_events(row, record.into_iter().enumerate());
        let plan = session.prepare(&self.context, events).await?;
        let bound = plan.bind_single(record, row);
        // A message from before a migration says nothing about the table.
        let mut result = matches!(bound, Err(Misfit::Refused(_))).then_some(TestRow::Refused);
        if let Ok(BoundMessage {
            program, values, ..
        }) = bound
        {
            let mode = RunMode {
                is_delete: false,
                may_wait: true,
                is_last_try: true,
            };
            // Newer messages can have filled the columns that this one lacks, and nothing is committed.
            let lacks = Lacks::default();
            let executions: Vec<_> = program.executions(&values, &[], &lacks, mode).collect();
            result = match session.connection.run(&executions).await {
                Ok(()) => Some(TestRow::Accepted),
                // The first run can have removed the row that the message needs.
                Err(failure)
                    if matches!(
                        failure.cause,
                        FailureCause::Conflict | FailureCause::MissingRow
                    ) || failure.fault.is_missing_reference() =>
                {
                    Some(TestRow::Duplicate)
                }
                // It can also have used up what a CHECK guards, such as a stock.
                Err(failure)
                    if failure.cause == FailureCause::Check
                        && self.context.settings.table().has_sql() =>
                {
                    Some(TestRow::Duplicate)
                }
                Err(failure) => (failure.fault.is_refusal() || failure.fault.is_unclear())
                    .then_some(TestRow::Refused),
            };
        }
        session.connection.roll_back().await?;
        taken.put_back();
        Ok(result)
    }
}

#[async_trait]
impl Database for Ledger {
    async fn store(
        &self,
        rows: &Arc<BatchRows>,
        call: &Call<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        self.apply(rows, call).await
    }

    fn table(&self) -> String {
        self.context.tables.entries.clone()
    }

    fn is_new(&self) -> bool {
        self.is_new
    }

    async fn test_row(&self, row: &Arc<BatchRows>) -> Option<TestRow> {
        // A delete says nothing about the rows that the table accepts.
        if self.context.layout.is_delete(row, 0) {
            return None;
        }
        self.rehearse(row).await.ok().flatten()
    }

    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault> {
        Ok(self
            .select(&sql)
            .await?
            .iter()
            .map(|row| integers(row))
            .collect())
    }

    async fn change(&self, _sql: String) -> Result<(), Fault> {
        Err(no_parent_key())
    }

    async fn literals(&self, _rows: &Arc<BatchRows>) -> Result<Literals, Fault> {
        Err(no_parent_key())
    }

    fn note_stream(&self, began: Timestamp) {
        self.context.commits.note_stream(began);
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        self.context.commits.notices.take()
    }

    async fn maintain(&self, stream: Arc<dyn StreamHistory>) {
        self.pruning.lock().await.run_if_due(self, &*stream).await
    }

    async fn probe(&self) -> Result<(), Fault> {
        self.check_migration().await?;
        let tables = &self.context.tables;
        let state = self.select(&tables.select_state()).await?;
        let pruned_until = tables
            .read_state(&state)
            .map_err(|refusal| Fault::sink_down(refusal.text()))?;
        if let Some(mut taken) = self.slot.take_idle().await {
            let session = &mut taken.session;
            session.verify(&self.context).await?;
            // An idle pipeline has no transaction that would notice a lost commit.
            session.connection.begin().await?;
            session
                .read_entries(&self.context, Vec::new(), pruned_until)
                .await?;
            session.connection.roll_back().await?;
            taken.put_back();
        }
        Ok(())
    }

    async fn close(&self) {
        if let Some(taken) = self.slot.take_idle().await {
            taken.session.connection.close().await;
        }
    }
}

async fn reconnect(context: Arc<LedgerContext>) -> Result<LedgerSession, Fault> {
    let connecting = context.settings.open_ledger(ConnectionPurpose::Write);
    let mut session = LedgerSession::new(connecting.await?);
    session.verify(&context).await?;
    session.verify_ledger(&context.tables).await?;
    Ok(session)
}

const fn blames_message(fault: &Fault) -> bool {
    fault.is_refusal() || fault.is_missing_reference() || fault.is_throttling()
}

/// Returns the fault for methods that only `parent_key` uses. The checks of the settings refuse
/// `parent_key` with a ledger, so these methods are never called.
fn no_parent_key() -> Fault {
    Fault::sink_down("parent_key does not work with ledger")
}
