//! One round of one batch: gate → write → settle.
//!
//! After a round each record is acknowledged, rejected, given back, or returned to the loop for
//! another try. A batch never sleeps for a record that failed (adr/0009).
//!
//! A round can need several writes, each with one *group* of records: it halves a group to find a
//! refused or locked record, and continues with the records that a write did not reach. If the sink
//! keeps the order of each key, an unstored record *claims* its key, so that newer records of that
//! key, its *followers*, are not sent before it.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::admit::{Admission, CheckThreads, Checker};
use crate::delivery::{
    Admitted, Committed, InFlight, Origin, Received, Skipped, Turn, WriteOutcome,
};
use crate::disposition::backpressure::{DeferReason, Isolation};
use crate::disposition::{Destination, Fault, RetryClass, RetryHistory};
use crate::message::envelope::Identity;
use crate::runner::context::RunnerContext;
use crate::runner::dead_letters::Parking;
use crate::runner::queues::{FirstTry, KeyOrder, ReadyBatch};
use crate::runner::retry::{
    AssessedWrite, FailedRecords, FailureAssessment, FailureAttribution, ParentWaits, Refusals,
    RoundRefusals, trial_width,
};
use crate::runner::settings::TemporaryFailureAction;
use crate::runner::settlement::{Redelivery, Settler};
use crate::runner::work::{PendingRetry, Work};
use crate::runner::writer::{SinkWriter, WRITE_TIME_SLICE, WriteEnd};

/// Why a round runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RoundPurpose {
    #[default]
    Store,
    /// To try records again that have failed while others were stored.
    Retry,
    /// To find out whether the sink works: each record is written alone, and the round ends at the
    /// first success.
    Trial,
    /// To store records that belong to no durable, so that none is acknowledged. They were rejected
    /// once before, so even many refusals say nothing against the sink.
    Replay,
}

/// What a round leaves to its caller.
#[derive(Debug, Default)]
pub(super) struct RoundOutcome {
    pub(super) purpose: RoundPurpose,
    /// Records for another round.
    pub(super) retries: Vec<Work>,
    /// Records whose requests are still in flight, for [`RoundExecutor::finish`].
    pub(super) in_flight: Vec<(InFlight, HashMap<Identity, RetryHistory>)>,
    /// Committed messages of a replay, or whose acknowledgement must wait for earlier ones. The
    /// next round does not wait for it.
    pub(super) unacknowledged: Vec<Committed>,
    /// Messages that the transform has skipped. No round waits for their acknowledgement.
    pub(super) skipped: Vec<Skipped>,
    /// Why the sink cannot be reached, if it cannot.
    pub(super) hold: Option<String>,
    /// Whether the sink committed anything.
    pub(super) committed: bool,
    /// Whether the last write failed in a way that can mean an outage.
    pub(super) failed: bool,
    /// Whether the last write had an unclear error.
    pub(super) is_unclear: bool,
    /// Whether records were left unsent because jetsink stops.
    pub(super) is_cut_short: bool,
    /// A guard that delays the lane's next batch until the loop has put `retries` back. With
    /// `delivery.strict`, no later record may overtake a failed record.
    _first_try: Option<FirstTry>,
}

/// Runs the rounds of one runner, several at once.
pub(in crate::runner) struct RoundExecutor {
    checker: Checker,
    pub(super) writer: Arc<SinkWriter>,
    pub(super) refusals: Refusals,
    parent_waits: ParentWaits,
    pub(super) attribution: FailureAttribution,
    pub(super) settler: Arc<Settler>,
    /// `delivery.strict`.
    strict: bool,
    overtakes_slow_batches: bool,
    /// How a failed record comes again, if it does not stay in memory.
    redelivery: Redelivery,
    /// When the graceful stop gives up sending the messages of a slow destination.
    sending_ends: OnceLock<Instant>,
}

/// A round between its checks and its settlements.
struct Round<'a> {
    rounds: &'a RoundExecutor,
    /// The claims on keys. `None` unless each key keeps its order; a replay has no order to keep.
    key_order: Option<&'a KeyOrder>,
    /// With concurrent requests, these keep the claims of written records until the round has
    /// acknowledged them. After a crash, a record would otherwise return behind a newer one.
    claim_guards: Vec<Arc<u64>>,
    /// Whether the round only takes the response to a request of an earlier round.
    is_late: bool,
    began: Instant,
    histories: HashMap<Identity, RetryHistory>,
    /// The records of the next writes.
    groups: VecDeque<Vec<Admitted>>,
    /// The messages behind `groups`. They are transformed only when those are written, to limit
    /// memory.
    postponed: Vec<Work>,
    committed: Vec<Committed>,
    given_back: Vec<Work>,
    refusals: RoundRefusals,
    outcome: RoundOutcome,
}

impl RoundExecutor {
    pub(in crate::runner) fn new(
        checker: Checker,
        context: &Arc<RunnerContext>,
        writer: Arc<SinkWriter>,
        attribution: FailureAttribution,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        let settings = &context.settings;
        let redelivery = match settings.temporary_failure_action {
            TemporaryFailureAction::LeaveUnacked => Redelivery::Silently,
            TemporaryFailureAction::HoldBatch | TemporaryFailureAction::Nak => Redelivery::WhenDue,
        };
        Self {
            checker,
            refusals: Refusals::new(context, &writer, parking),
            parent_waits: ParentWaits::new(parking),
            writer,
            attribution,
            settler: Arc::clone(settler),
            strict: settings.strict,
            overtakes_slow_batches: settings.overtakes_slow_batches,
            redelivery,
            sending_ends: OnceLock::new(),
        }
    }

    /// Checks a batch, writes it, and settles what is decided.
    pub(super) async fn run(&self, batch: ReadyBatch, purpose: RoundPurpose) -> RoundOutcome {
        let ReadyBatch {
            work,
            turn,
            mut first_try,
            ..
        } = batch;
        let work = self.settler.keep_owned(work).await;
        let mut admission = self.checker.admit(work, CheckThreads::All).await;
        let mut round = Round::new(self, purpose);
        // The turn comes when the earlier batches of the lane have ended. Only the first write
        // waits for it.
        let mut first_turn = Some((turn, first_try.batches_ahead));
        if round.key_order.is_some() {
            // Which records may be sent depends on how the earlier batches have ended.
            if let Some((turn, _)) = first_turn.take() {
                turn.wait().await;
            }
            round.choose_for_trial(&mut admission);
        }
        round.queue(admission);
        // The keys of postponed messages are not known yet, so the next batch must wait for them.
        if round.key_order.is_some_and(KeyOrder::is_concurrent) && round.postponed.is_empty() {
            first_try.end_turn();
        }
        while let Some(group) = round.next_group().await {
            let (turn, batches_ahead) = first_turn.take().unwrap_or((Turn::now(), 0));
            round.store(group, turn, batches_ahead).await;
        }
        // Nothing was written, but the next batch must still wait for the earlier batches.
        if let Some((turn, _)) = first_turn {
            turn.wait().await;
            return round.outcome;
        }
        round.outcome._first_try = self.strict.then_some(first_try);
        round.settle().await
    }

    /// Waits for a request that has outlasted its round, and settles what is decided.
    pub(super) async fn finish(
        &self,
        mut request: InFlight,
        histories: HashMap<Identity, RetryHistory>,
    ) -> RoundOutcome {
        let mut round = Round::new(self, RoundPurpose::Store);
        round.is_late = true;
        round.histories = histories;
        round.claim_guards.extend(
            request
                .records_mut()
                .filter_map(|record| record.claim_guard()),
        );
        let written = self.writer.finish(request).await;
        let is_single = false;
        round.decide(written, is_single).await;
        round.settle().await
    }

    /// Runs only the checks of a round. `None`: the message is skipped, or rejected and parked.
    pub(in crate::runner) async fn check(&self, received: Received) -> Option<Admitted> {
        let work = vec![Work::New(received)];
        let mut admission = self.checker.admit(work, CheckThreads::One).await;
        admission.records.pop()
    }

    /// Runs a round for [`RoundPurpose::Replay`]. Returns the stored records and the failed ones;
    /// refused ones are parked.
    pub(in crate::runner) async fn replay(
        &self,
        records: Vec<Admitted>,
    ) -> (Vec<Committed>, Vec<PendingRetry>) {
        let batch = ReadyBatch::out_of_turn(records.into_iter().map(Work::untried).collect());
        let outcome = self.run(batch, RoundPurpose::Replay).await;
        let failed = outcome.retries.into_iter().filter_map(Work::into_retry);
        (outcome.unacknowledged, failed.collect())
    }

    /// After this time no round continues a batch that needs several writes.
    pub(super) fn stop_sending_at(&self, end: Instant) {
        self.sending_ends.get_or_init(|| end);
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.sending_ends
            .get()
            .is_some_and(|end| *end <= Instant::now())
    }
}

/// Divides the records into writes, so that none is in a batch that its history does not allow.
fn split_into_writes(
    mut records: Vec<Admitted>,
    histories: &HashMap<Identity, RetryHistory>,
    purpose: RoundPurpose,
    strict: bool,
) -> VecDeque<Vec<Admitted>> {
    if histories.is_empty() && purpose != RoundPurpose::Trial {
        return VecDeque::from([records]);
    }
    let separate_destination = |record: &Admitted| {
        let history = histories.get(&record.identity());
        let is_split = !strict && history.is_some_and(|history| history.is_split_by_destination);
        Some(record.destination())
            .filter(|destination| is_split && *destination != Destination::default())
    };
    if purpose != RoundPurpose::Trial {
        // The sort is stable, and the records that have waited go first.
        records.sort_by_cached_key(|record| Reverse(separate_destination(record)));
    }
    let mut groups: VecDeque<Vec<Admitted>> = VecDeque::new();
    let mut limit = 0;
    let mut destination = None;
    for record in records {
        let max_batch_size = match purpose {
            RoundPurpose::Store | RoundPurpose::Retry | RoundPurpose::Replay => histories
                .get(&record.identity())
                .map_or(usize::MAX, |history| history.max_batch_size),
            RoundPurpose::Trial => 1,
        };
        limit = limit.min(max_batch_size);
        let previous = std::mem::replace(&mut destination, separate_destination(&record));
        let has_room = |group: &&mut Vec<Admitted>| group.len() < limit && previous == destination;
        match groups.back_mut().filter(has_room) {
            Some(group) => group.push(record),
            None => {
                limit = max_batch_size;
                groups.push_back(vec![record]);
            }
        }
    }
    groups
}

impl<'a> Round<'a> {
    fn new(rounds: &'a RoundExecutor, purpose: RoundPurpose) -> Self {
        let key_order = rounds.attribution.key_order.as_deref();
        Self {
            rounds,
            key_order: key_order.filter(|_| purpose != RoundPurpose::Replay),
            claim_guards: Vec::new(),
            is_late: false,
            began: Instant::now(),
            groups: VecDeque::new(),
            postponed: Vec::new(),
            histories: HashMap::new(),
            committed: Vec::new(),
            given_back: Vec::new(),
            refusals: RoundRefusals {
                began: Instant::now(),
                are_final: purpose == RoundPurpose::Replay,
            },
            outcome: RoundOutcome {
                purpose,
                ..RoundOutcome::default()
            },
        }
    }

    fn queue(&mut self, mut admission: Admission) {
        self.outcome.skipped.append(&mut admission.skipped);
        self.postponed = admission.postponed;
        self.histories = admission.histories;
        if let Some(key_order) = self.key_order.filter(|key_order| key_order.is_concurrent()) {
            admission
                .records
                .iter_mut()
                .for_each(|record| key_order.claim(record));
        }
        if !admission.records.is_empty() {
            self.groups = split_into_writes(
                admission.records,
                &self.histories,
                self.outcome.purpose,
                self.rounds.strict,
            );
        }
    }

    /// Reduces a trial to the first and the last few records that follow no older record of their
    /// key. Returns the others to the loop.
    fn choose_for_trial(&mut self, admission: &mut Admission) {
        let is_trial = self.outcome.purpose == RoundPurpose::Trial;
        let Some(key_order) = self
            .key_order
            .filter(|order| is_trial && order.survives_failures())
        else {
            return;
        };
        let records = &mut admission.records;
        for record in records.iter_mut() {
            key_order.claim(record);
        }
        let mut oldest = records
            .iter()
            .filter(|record| !key_order.is_follower(record))
            .map(Admitted::identity);
        let first = oldest.next();
        let width = trial_width(admission.histories.values());
        let chosen: Vec<_> = oldest.rev().take(width).chain(first).collect();
        let others = records.extract_if(.., |record| !chosen.contains(&record.identity()));
        self.histories.clone_from(&admission.histories);
        self.return_untried(others);
        // A trial with unchecked messages runs alone, so they need no interruption.
        let postponed = std::mem::take(&mut admission.postponed);
        self.return_postponed(postponed);
    }

    /// The records of the next write.
    async fn next_group(&mut self) -> Option<Vec<Admitted>> {
        loop {
            if self.key_order.is_some_and(KeyOrder::is_interrupted) {
                self.return_unwritten();
                return None;
            }
            if let Some(mut group) = self.groups.pop_front() {
                if let Some(key_order) = self.key_order {
                    self.return_untried(key_order.take_overtaking(&mut group).into_iter());
                }
                if !group.is_empty() {
                    return Some(group);
                }
            } else if self.postponed.is_empty() {
                return None;
            } else {
                let postponed = std::mem::take(&mut self.postponed);
                let admission = self
                    .rounds
                    .checker
                    .admit(postponed, CheckThreads::One)
                    .await;
                self.queue(admission);
            }
        }
    }

    /// Writes one group, and decides about each of its records.
    async fn store(&mut self, group: Vec<Admitted>, turn: Turn, batches_ahead: u32) {
        let is_single = group.len() == 1;
        let isolation = self.isolation(&group);
        if self.key_order.is_some_and(KeyOrder::is_concurrent) {
            self.claim_guards
                .extend(group.iter().filter_map(Admitted::claim_guard));
        }
        let writer = &self.rounds.writer;
        match writer.write(group, turn, batches_ahead, isolation).await {
            WriteEnd::Reported(written, in_flight) => {
                for request in in_flight {
                    self.leave_in_flight(request);
                }
                self.decide(written, is_single).await;
            }
            // Only a new round checks which messages this daemon still owns.
            WriteEnd::OwnershipLost(records) => {
                self.return_untried(records.into_iter());
                self.return_unwritten();
            }
        }
    }

    /// Passes a slow request to the loop. Newer records of its destination wait for the response.
    fn leave_in_flight(&mut self, mut request: InFlight) {
        let mut histories = HashMap::new();
        for record in request.records_mut() {
            if let Some(key_order) = self.key_order {
                key_order.claim(record);
            }
            histories.extend(self.histories.remove_entry(&record.identity()));
        }
        self.outcome.in_flight.push((request, histories));
    }

    /// How the sink keeps the records of this write that fail from delaying the others.
    fn isolation(&self, group: &[Admitted]) -> Isolation {
        let purpose = self.outcome.purpose;
        let write_stats = self.rounds.attribution.write_stats.lock();
        let retry_class = |record: &Admitted| {
            let history = self.histories.get(&record.identity());
            let is_untried = history.is_none_or(|history| history.failures == 0);
            if is_untried
                && write_stats.probably_failed_before_restart(record.envelope().delivery_count)
            {
                return RetryClass::Persistent;
            }
            history.map_or(RetryClass::New, |history| {
                history.retry_class(write_stats.successes)
            })
        };
        let are_all_new =
            self.histories.is_empty() && !write_stats.redeliveries_fail_despite_successes();
        let with_history = if are_all_new { &[] } else { group };
        let failing = write_stats.destinations.failing();
        Isolation {
            retry_classes: with_history.iter().map(retry_class).collect(),
            failing: (!failing.is_empty()).then(|| Arc::clone(failing)),
            may_hold_back: !self.rounds.strict && purpose != RoundPurpose::Replay,
            may_leave_requests: matches!(purpose, RoundPurpose::Store | RoundPurpose::Retry),
            may_leave_batches: self.rounds.overtakes_slow_batches,
        }
    }

    /// Decides about each record of a write. `is_single`: the write had only one.
    async fn decide(&mut self, written: WriteOutcome, is_single: bool) {
        let rounds = self.rounds;
        let WriteOutcome {
            mut committed,
            failed: unstored,
        } = written;
        let (mut failed, deferred, held_back) = self.split_unstored(unstored);
        let mut to_bisect = take_shared(&mut failed, |_, fault| {
            matches!(fault, Fault::RefusedSomewhere(_))
        });
        if self.parent_limit().is_some() {
            // The limit must not end the wait of a row that only shares a batch with an orphan.
            to_bisect.extend(take_shared(&mut failed, |record, fault| {
                fault.is_missing_reference() && !record.failed_individually()
            }));
        }
        let mut failed = self.sort_out_refusals(&committed, failed).await;
        to_bisect.extend(self.take_locked(&mut failed));
        if rounds.strict && failed.len() > 1 {
            // Only the first failure stops the lane, and the records behind it wait with it.
            self.return_untried(failed.drain(1..).map(|(record, _)| record));
        }
        self.outcome.is_unclear = failed.iter().any(|(_, fault)| fault.is_unclear());
        let write = AssessedWrite {
            histories: &self.histories,
            is_single,
        };
        let assessment = rounds
            .attribution
            .assess(&write, &committed, failed, held_back)
            .await;
        let has_stored = !committed.is_empty();
        let has_failed = assessment.has_failure;
        self.outcome.committed |= has_stored;
        self.outcome.failed = assessment.may_be_outage && !has_stored;
        self.committed.append(&mut committed);
        self.apply_assessment(assessment);

        let has_deferred = !deferred.is_empty();
        if self.is_late {
            // Later rounds write the halves.
            for record in &to_bisect {
                let history = self.histories.entry(record.identity()).or_default();
                history.max_batch_size = to_bisect.len().div_ceil(2);
            }
        }
        let [first_half, second_half] = halves(to_bisect);
        // Each group goes to the front, so they are written in the reverse of this order.
        for group in [deferred, second_half, first_half] {
            if !group.is_empty() {
                self.groups.push_front(group);
            }
        }
        let has_more = has_deferred || !self.postponed.is_empty();
        self.outcome.is_cut_short = has_more && rounds.is_out_of_time();
        if self.must_end(has_failed, has_more) {
            self.return_unwritten();
        } else if has_more && !self.leaves_acks_to_caller() {
            rounds
                .settler
                .acknowledge(std::mem::take(&mut self.committed))
                .await;
        }
    }

    /// Splits the unstored records into those that failed, those that the write did not reach, and
    /// those that a limit held back. Each record that must not be overtaken claims its key.
    fn split_unstored(
        &self,
        unstored: FailedRecords,
    ) -> (FailedRecords, Vec<Admitted>, Vec<(Admitted, DeferReason)>) {
        let mut failed = FailedRecords::new();
        let mut deferred = Vec::new();
        let mut held_back = Vec::new();
        for (mut record, fault) in unstored {
            if let Some(key_order) = self.key_order {
                let is_next = matches!(fault, Fault::Deferred | Fault::RefusedSomewhere(_))
                    && !matches!(record.failure_origin(), Origin::HeldBack(_));
                if key_order.survives_failures() || self.is_late || is_next {
                    key_order.claim(&mut record);
                } else {
                    record.release_key();
                }
            }
            match (fault, record.failure_origin()) {
                (Fault::Deferred, Origin::HeldBack(defer_reason)) => {
                    held_back.push((record, defer_reason))
                }
                (Fault::Deferred, _) => deferred.push(record),
                (fault, _) => failed.push((record, fault)),
            }
        }
        (failed, deferred, held_back)
    }

    /// How long rows wait for their parents. A replay leaves waiting to its caller.
    fn parent_limit(&self) -> Option<Duration> {
        let limit = self.rounds.attribution.rules().limits.missing_parent;
        limit.filter(|_| self.outcome.purpose != RoundPurpose::Replay)
    }

    /// Rejects refused records and rows without parents, or lets them wait. Returns the remaining
    /// failures.
    async fn sort_out_refusals(
        &mut self,
        committed: &[Committed],
        failed: FailedRecords,
    ) -> FailedRecords {
        let refusals = &self.rounds.refusals;
        let attribution = &self.rounds.attribution;
        let limits = attribution.rules().limits;
        let has_response = failed
            .iter()
            .any(|(record, _)| record.failure_origin() == Origin::Response);
        let parent_limit = self.parent_limit();
        let parent_waits = &self.rounds.parent_waits;
        let failed = parent_waits.sort_out(
            committed,
            failed,
            &mut self.histories,
            parent_limit,
            limits.missing_parent_setting(),
        );
        let mut failed = refusals
            .sort_out(committed, failed, &limits, &mut self.refusals)
            .await;
        if has_response && failed.is_empty() {
            // The sink has decided about each record, so it is not down.
            attribution.write_stats.lock().failures_in_a_row = 0;
        }
        for (record, fault) in &mut failed {
            let history = self.histories.entry(record.identity()).or_default();
            history.was_refused = fault.is_refusal();
            if history.was_refused {
                *fault = refusals.as_outage(fault, &limits);
            }
        }
        failed
    }

    /// Takes the records that failed together at a lock, so that halving finds the locked records
    /// at once. A destination that is known to store nothing needs no search.
    fn take_locked(&self, failed: &mut FailedRecords) -> Vec<Admitted> {
        if failed.len() < 2 || self.rounds.strict {
            return Vec::new();
        }
        let write_stats = self.rounds.attribution.write_stats.lock();
        let needs_bisection = |(record, _): &mut (Admitted, Fault)| {
            record.failure_origin() == Origin::Lock
                && !record.failed_individually()
                && !write_stats.destinations.is_failing(record.destination())
        };
        let locked = failed.extract_if(.., needs_bisection);
        locked.map(|(record, _)| record).collect()
    }

    /// See [`RoundOutcome::unacknowledged`].
    fn leaves_acks_to_caller(&self) -> bool {
        self.outcome.purpose == RoundPurpose::Replay || self.rounds.settler.is_ack_all()
    }

    /// Whether the remaining records go back to the loop.
    fn must_end(&self, has_failed: bool, has_more: bool) -> bool {
        let outcome = &self.outcome;
        let seems_down = outcome.failed && (has_more || self.began.elapsed() > WRITE_TIME_SLICE);
        let is_decided = match outcome.purpose {
            RoundPurpose::Store | RoundPurpose::Retry | RoundPurpose::Replay => seems_down,
            RoundPurpose::Trial => outcome.committed,
        };
        // Only the loop can wait for the requests in flight.
        is_decided
            || self.is_late
            || !outcome.in_flight.is_empty()
            || outcome.is_cut_short
            || outcome.hold.is_some()
            || (has_failed && self.rounds.strict)
    }

    fn apply_assessment(&mut self, mut assessment: FailureAssessment) {
        self.committed.append(&mut assessment.already_stored);
        self.given_back
            .extend(assessment.given_back.into_iter().map(Work::from));
        self.outcome
            .retries
            .extend(assessment.waiting.into_iter().map(Work::from));
        self.outcome.hold = self.outcome.hold.take().or(assessment.hold);
    }

    /// Returns all messages to the loop that this round has not written yet.
    fn return_unwritten(&mut self) {
        let unwritten = std::mem::take(&mut self.groups);
        self.return_untried(unwritten.into_iter().flatten());
        let postponed = std::mem::take(&mut self.postponed);
        if let Some(key_order) = self.key_order.filter(|_| !postponed.is_empty()) {
            key_order.interrupt();
        }
        self.return_postponed(postponed);
    }

    fn return_postponed(&mut self, mut postponed: Vec<Work>) {
        if let Some(key_order) = self.key_order {
            for work in &mut postponed {
                if let Work::Again(retry) = work {
                    key_order.claim(&mut retry.record);
                }
            }
        }
        self.outcome.retries.append(&mut postponed);
    }

    /// Returns records to the loop that this round has not tried.
    fn return_untried(&mut self, records: impl Iterator<Item = Admitted>) {
        let due = Instant::now();
        for mut record in records {
            if let Some(key_order) = self.key_order {
                key_order.claim(&mut record);
            }
            let history = self
                .histories
                .get(&record.identity())
                .copied()
                .unwrap_or_default();
            self.outcome.retries.push(Work::from(PendingRetry {
                record,
                history,
                due,
            }));
        }
    }

    async fn settle(mut self) -> RoundOutcome {
        let rounds = self.rounds;
        if !self.given_back.is_empty() {
            let given_back = std::mem::take(&mut self.given_back);
            let kept = rounds
                .settler
                .give_back(given_back, rounds.redelivery)
                .await;
            self.outcome.retries.extend(kept);
        }
        if self.leaves_acks_to_caller() {
            self.outcome.unacknowledged = self.committed;
        } else {
            rounds.settler.acknowledge(self.committed).await;
        }
        self.outcome
    }
}

/// Takes the records that share a failure which only some of them have caused.
fn take_shared(
    failed: &mut FailedRecords,
    is_shared: fn(&Admitted, &Fault) -> bool,
) -> Vec<Admitted> {
    let shared = failed
        .iter()
        .filter(|(record, fault)| is_shared(record, fault));
    if shared.count() < 2 {
        return Vec::new();
    }
    let together = failed.extract_if(.., |(record, fault)| is_shared(record, fault));
    together.map(|(record, _)| record).collect()
}

/// Splits records among which the sink refuses one, to find it.
fn halves(mut records: Vec<Admitted>) -> [Vec<Admitted>; 2] {
    let second = records.split_off(records.len() / 2);
    [records, second]
}
