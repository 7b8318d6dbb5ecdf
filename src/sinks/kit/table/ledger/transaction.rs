//! One transaction under the ledger's lock: read the entries of some messages, run the statements
//! of the new messages in order, and add their entries.
//!
//! The statements go to the database in parts, each with one round trip and one savepoint. If a
//! message fails, its part is undone, and the messages before it run again as a part of their own.
//!
//! Only the first message waits for a lock. A later message that meets one ends the transaction, and
//! is the first of the next. So jetsink does not wait while it holds the locks of other messages.

use std::collections::BTreeMap;
use std::ops::Range;

use tokio::time::Instant;

use super::connection::{Connect, Execution, FailureCause, LedgerConnection as _};
use super::entries::{Claim, Decision, EntryId, View, recorded};
use super::parameters::{Program, RunMode};
use super::session::{Plan, Session};
use super::tables::ENTRIES_PER_STATEMENT;
use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::disposition::{Fault, Refusal};
use crate::message::record::Record;
use crate::sinks::kit::table::{Rows, Value, Version};

/// With more than 64 savepoints, a transaction slows down all sessions of PostgreSQL.
const MAX_PARTS: usize = 50;
/// PostgreSQL logs an error for each statement behind a failed one, so parts stay small.
const MAX_PART_SIZE: usize = 256;
/// How often a mirror repeats a message that may have raced with an insert of the application.
const MAX_REPEATS: u8 = 2;

/// A message of the call, and its position there.
pub(super) type Message<'a> = (usize, &'a Record);

/// What a transaction has done, if its commit succeeds.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// How many messages have a result.
    pub(super) handled: usize,
    /// The messages that are left out, by position. Only the last can have a fault that no later
    /// message may overtake.
    pub(super) faults: BTreeMap<usize, (Fault, FailureCause)>,
    /// The next message has met a lock, for which it may not wait in this transaction.
    pub(super) has_yielded: bool,
    /// One of the entries that the transaction has written.
    pub(super) written_entry: Option<(EntryId, Option<Version>)>,
    /// The versions of the keys that are at least as new as one of their messages.
    pub(super) superseding: Vec<Version>,
}

/// A message whose values are converted.
struct Candidate<'a> {
    position: usize,
    /// `None` with `key` if the values are refused.
    claim: Option<Claim>,
    values: Result<Vec<Value<'a>>, Refusal>,
    is_delete: bool,
    repeats_left: u8,
}

/// The statements of some messages.
#[derive(Default)]
struct Part<'a> {
    executions: Vec<Execution<'a>>,
    /// For each execution, the index of its message.
    messages: Vec<usize>,
    refused: Vec<(usize, (Fault, FailureCause))>,
    superseding: Vec<Version>,
}

impl<S: Connect> Session<S> {
    /// Applies at least the first message in the open transaction, and leaves the commit to the
    /// caller.
    pub(super) async fn apply(
        &mut self,
        plan: &Plan<S>,
        program: &Program,
        rows: &Rows,
        messages: &[Message<'_>],
        pruned_until: Option<Timestamp>,
    ) -> Result<Outcome, Fault> {
        let reachable = messages.iter().take(self.part_size * MAX_PARTS);
        let mut candidates: Vec<_> = reachable
            .map(|message| Candidate::new(plan, program, rows, *message))
            .collect();
        let claims = candidates.iter().filter_map(|candidate| candidate.claim);
        let ids = claims.flat_map(Claim::entry_ids).collect();
        let mut view = self.read_entries(plan, ids, pruned_until).await?;
        view.pruned_until =
            pruned_until.filter(|_| !plan.settings.table().mapping.ledger.apply_pruned);
        let mut outcome = self
            .run_parts(program, rows, &mut candidates, &mut view)
            .await?;
        outcome.written_entry = view
            .added
            .last_key_value()
            .map(|(id, version)| (*id, *version));
        for entries in Vec::from_iter(view.added).chunks(ENTRIES_PER_STATEMENT) {
            self.connection
                .query(&plan.tables.write_entries(entries, SystemClock.now()))
                .await?;
        }
        Ok(outcome)
    }

    /// Reads these entries, and checks that the ledger still has the last commit.
    pub(super) async fn read_entries(
        &mut self,
        plan: &Plan<S>,
        mut ids: Vec<EntryId>,
        pruned_until: Option<Timestamp>,
    ) -> Result<View, Fault> {
        ids.extend(plan.commits.entry_id());
        ids.sort_unstable();
        ids.dedup();
        let mut view = View::default();
        let unreadable = || {
            Fault::sink_down(format!(
                "ledger {} has a row that jetsink has not written",
                plan.tables.name
            ))
        };
        for ids in ids.chunks(ENTRIES_PER_STATEMENT) {
            for row in self
                .connection
                .query(&plan.tables.select_entries(ids))
                .await?
            {
                let (id, version) = plan.tables.read_entry(&row).ok_or_else(unreadable)?;
                view.stored.insert(id, version);
            }
        }
        self.compare_with_last_commit(plan, &view.stored, pruned_until)
            .await?;
        Ok(view)
    }

    async fn run_parts(
        &mut self,
        program: &Program,
        rows: &Rows,
        candidates: &mut [Candidate<'_>],
        view: &mut View,
    ) -> Result<Outcome, Fault> {
        let deadline = Instant::now() + S::MAX_TRANSACTION_DURATION;
        let mut outcome = Outcome::default();
        for _ in 0..MAX_PARTS {
            self.run_next_part(program, candidates, view, &mut outcome)
                .await?;
            if outcome.handled == candidates.len()
                || outcome.has_yielded
                || outcome.is_blocked(rows)
                || Instant::now() >= deadline
            {
                break;
            }
        }
        Ok(outcome)
    }

    /// Runs the next messages, up to and including the first that fails.
    async fn run_next_part(
        &mut self,
        program: &Program,
        candidates: &mut [Candidate<'_>],
        view: &mut View,
        outcome: &mut Outcome,
    ) -> Result<(), Fault> {
        let began = Instant::now();
        let mut range = outcome.handled..candidates.len().min(outcome.handled + self.part_size);
        // The fault of the message that follows `range`.
        let mut next_fault = None;
        let mut has_failed = false;
        let (refused, superseding) = loop {
            let part = Part::new(program, candidates, range.clone(), view);
            if part.executions.is_empty() {
                break (part.refused, part.superseding);
            }
            let Err(failure) = self.connection.run(&part.executions).await else {
                break (part.refused, part.superseding);
            };
            let Some((execution, &index)) = part
                .executions
                .iter()
                .zip(&part.messages)
                .nth(failure.execution)
            else {
                return Err(failure.fault);
            };
            let fault = failure.fault.with_prefix(&execution.statement.name);
            if !failure.is_undone || matches!(fault, Fault::SinkDown { .. }) {
                return Err(fault);
            }
            has_failed = true;
            if candidates
                .get_mut(index)
                .is_some_and(|candidate| candidate.take_repeat(failure.cause))
            {
                range.end = index + 1;
                next_fault = None;
            } else {
                range.end = index;
                next_fault = Some((fault, failure.cause));
            }
        };
        let is_too_large = has_failed || began.elapsed() > S::MAX_TRANSACTION_DURATION;
        self.part_size = if is_too_large {
            self.part_size.div_ceil(2)
        } else {
            self.part_size.max(2 * range.len()).min(MAX_PART_SIZE)
        };
        view.added.extend(std::mem::take(&mut view.tentative));
        outcome.faults.extend(refused);
        outcome.superseding.extend(superseding);
        outcome.handled = range.end;
        match candidates.get(range.end).zip(next_fault) {
            Some((_, (fault, _))) if fault.is_throttling() && range.end > 0 => {
                outcome.has_yielded = true
            }
            Some((candidate, fault)) => {
                outcome.faults.insert(candidate.position, fault);
                outcome.handled += 1;
            }
            None => {}
        }
        Ok(())
    }
}

impl Outcome {
    /// Whether the later messages must wait for the next write.
    pub(super) fn is_blocked(&self, rows: &Rows) -> bool {
        self.last_fault()
            .is_some_and(|fault| !rows.can_leave_out(fault))
    }

    pub(super) fn last_fault(&self) -> Option<&Fault> {
        self.faults.values().next_back().map(|(fault, _)| fault)
    }
}

impl<'a> Candidate<'a> {
    fn new<S: Connect>(
        plan: &Plan<S>,
        program: &Program,
        rows: &'a Rows,
        (position, record): Message<'_>,
    ) -> Self {
        let row = rows.of_message(position).start;
        let values = program.convert(rows, row);
        let claim = match plan.layout.rank_of(rows, row) {
            None => Some(Claim::of_message(record)),
            Some((created, sequence)) => values.as_ref().ok().map(|values| Claim::Key {
                hash: program.key_hash(values, S::TIME_PRECISION),
                version: Version {
                    created,
                    sequence,
                    stored_at: Some(recorded(sequence, record.stored_at).stored_at),
                },
            }),
        };
        Self {
            position,
            claim,
            values,
            is_delete: plan.layout.is_delete(rows, row),
            repeats_left: if plan.tables.has_key() {
                MAX_REPEATS
            } else {
                0
            },
        }
    }

    /// Whether the message runs again after a failure with this cause.
    const fn take_repeat(&mut self, cause: FailureCause) -> bool {
        let is_repeated = self.repeats_left > 0
            && matches!(cause, FailureCause::Conflict | FailureCause::Unchanged);
        if is_repeated {
            self.repeats_left -= 1;
        }
        is_repeated
    }
}

impl<'a> Part<'a> {
    /// Decides about the messages in the range, and makes their entries the tentative ones.
    fn new(
        program: &'a Program,
        candidates: &'a [Candidate<'_>],
        range: Range<usize>,
        view: &mut View,
    ) -> Self {
        view.tentative.clear();
        let mut part = Self::default();
        for (index, candidate) in candidates
            .iter()
            .enumerate()
            .take(range.end)
            .skip(range.start)
        {
            let decision = candidate
                .claim
                .map_or(Decision::Apply, |claim| view.decide(claim));
            let mut refuse = |refusal| {
                part.refused.push((
                    candidate.position,
                    (Fault::Refused(refusal), FailureCause::Other),
                ))
            };
            let mut record = || {
                candidate
                    .claim
                    .into_iter()
                    .for_each(|claim| view.record(claim))
            };
            match (decision, &candidate.values) {
                (Decision::Apply, Ok(values)) => {
                    let mode = RunMode {
                        is_delete: candidate.is_delete,
                        may_wait: index == 0,
                        is_last_try: candidate.repeats_left == 0,
                    };
                    part.executions.extend(program.executions(values, mode));
                    part.messages.resize(part.executions.len(), index);
                    record();
                }
                (Decision::Apply, Err(refusal)) => refuse(refusal.clone()),
                (Decision::Applied, _) => record(),
                (Decision::Superseded(version), _) => part.superseding.push(version),
                (Decision::Unknown(mark), _) => refuse(pruned(mark)),
            }
        }
        part
    }
}

fn pruned(mark: Timestamp) -> Refusal {
    Refusal::by_sink(format!(
        "the ledger has pruned messages up to {}, so jetsink cannot tell whether this one was applied; \
         to apply it anyway, set apply_pruned = true in the sink",
        mark.rfc3339_seconds()
    ))
}
