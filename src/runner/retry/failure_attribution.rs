//! Gathers the evidence about the failures of one write, and carries out what
//! [`next_step`] decides (docs/internals/guarantees.md#failed-writes).
//!
//! A failure can lie with the record, its destination or the whole sink. It counts against the
//! record only if it has a *witness*: another message that was stored since the previous try. The
//! *first tries* of other messages show how often a good message fails by chance.
//! [`FailureAttribution::assess`] is the entry point.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{Admitted, Committed, Origin, WeakKeyClaim};
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::backpressure::DeferReason;
use jetsink_disposition::{
    Absence, Awaits, Destination, DestinationState, Exemption, FailureScope, Fault, FirstTries,
    Ground, RetryCause, RetryDecision, RetryHistory, RetryRules, Symptom, Verdict, next_step,
    step_after_attempt, step_after_hold_back,
};
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::incidents::{FailedRecords, Incidents};
use super::verdicts::{Exhaustion, Verdicts};
use super::write_stats::{OUTAGE_THRESHOLD, RecordFailure, WriteStats};
use crate::context::RunnerContext;
use crate::dead_letters::Parking;
use crate::queues::KeyOrder;
use crate::settings::TemporaryFailureAction;
use crate::settlement::Settler;
use crate::waiting::RetryWait;
use crate::work::PendingRetry;
use crate::writer::SinkWriter;

/// Decides what follows from failed writes. All rounds share it.
pub(crate) struct FailureAttribution {
    pub(crate) write_stats: Arc<Mutex<WriteStats>>,
    pub(crate) incidents: Mutex<Incidents>,
    pub(crate) is_backfill: AtomicBool,
    /// Makes dead letters of the records that jetsink gives up on.
    pub(crate) verdicts: Verdicts,
    /// The keys whose newer records must wait. `None` unless each key keeps its order.
    pub(crate) key_order: Option<Arc<KeyOrder>>,
    /// Allows one line about a failed write every 10 seconds.
    log_throttle: LogThrottle<10>,
    context: Arc<RunnerContext>,
    writer: Arc<SinkWriter>,
    settler: Arc<Settler>,
}

/// The facts about a write that are needed to assess its failures.
pub(crate) struct AssessedWrite<'a> {
    pub(crate) histories: &'a HashMap<Identity, RetryHistory>,
    /// The write had only one record.
    pub(crate) is_single: bool,
    pub(crate) began: Instant,
}

/// The decisions about the unstored records of a write, without the rejected records.
#[derive(Debug, Default)]
pub(crate) struct FailureAssessment {
    pub(crate) waiting: Vec<PendingRetry>,
    pub(crate) given_back: Vec<PendingRetry>,
    /// Records that the sink has, although their writes failed.
    pub(crate) already_stored: Vec<Committed>,
    /// Why the sink cannot be reached, if it cannot.
    pub(crate) hold: Option<Detail>,
    pub(crate) has_failure: bool,
    /// Whether a failure may concern the whole sink, and not only one partition or a destination
    /// that is known to fail.
    pub(crate) may_be_outage: bool,
}

/// The values that all failures of one write share.
struct WriteContext {
    now: Instant,
    rules: RetryRules,
    /// The sink has stored something in this write, or its probe has not failed.
    is_reachable: bool,
    /// Whether all destinations throttle, so that none of them is at fault.
    all_throttle: bool,
    /// How many records failed together.
    shared_failures: usize,
    /// The delay of each step. With their own jitter the records of one batch would come back as
    /// many small batches.
    delays: BTreeMap<u32, Duration>,
    /// The text of the latest error.
    detail: Detail,
}

impl AssessedWrite<'_> {
    fn history(&self, identity: Identity) -> RetryHistory {
        self.histories.get(&identity).copied().unwrap_or_default()
    }

    /// Returns whether the record's history has this property.
    fn history_matches(
        &self,
        identity: Identity,
        property: impl Fn(&RetryHistory) -> bool,
    ) -> bool {
        !self.histories.is_empty() && self.histories.get(&identity).is_some_and(property)
    }

    /// Returns whether no other record had a part in this record's failure.
    fn is_individual(&self, record: &Admitted) -> bool {
        self.is_single || record.failed_individually()
    }

    /// Returns whether the record failed by itself, or as one of `shared_failures` records.
    fn scope_of(&self, record: &Admitted, shared_failures: usize) -> FailureScope {
        match (self.is_single, record.failed_individually()) {
            (true, _) => FailureScope::OnlyRecord,
            (_, true) => FailureScope::OwnResult,
            (_, false) => FailureScope::Shared(shared_failures),
        }
    }

    /// Counts the stored records that were first tries: first deliveries whose history does not
    /// match `is_retry`.
    fn stored_first_tries(
        &self,
        committed: &[Committed],
        is_retry: impl Fn(&RetryHistory) -> bool,
    ) -> FirstTries {
        let mut tries = FirstTries::default();
        for record in committed {
            if let Some(destination) = record.first_delivery_destination()
                && !self.history_matches(record.identity(), &is_retry)
            {
                tries.add(destination, true);
            }
        }
        tries
    }
}

impl FailureAttribution {
    pub(crate) fn new(
        context: &Arc<RunnerContext>,
        writer: &Arc<SinkWriter>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            write_stats: Arc::new(Mutex::new(WriteStats::new(Instant::now()))),
            incidents: Mutex::default(),
            is_backfill: AtomicBool::new(false),
            verdicts: Verdicts::new(writer, parking, context),
            key_order: KeyOrder::new(writer.sink(), &context.settings).map(Arc::new),
            log_throttle: LogThrottle::default(),
            context: Arc::clone(context),
            writer: Arc::clone(writer),
            settler: Arc::clone(settler),
        }
    }

    /// The settings of the decision, with the limits that the bound stream allows.
    pub(crate) fn rules(&self) -> RetryRules {
        let settings = &self.context.settings;
        let preserves_messages = self.settler.dead_letters_preserve_messages();
        let exemption = if settings.strict {
            Some(Exemption::Strict)
        } else {
            (!preserves_messages).then_some(Exemption::WouldLosePayload)
        };
        RetryRules {
            max_attempts: settings.max_attempts,
            max_delay: settings.retry.max,
            strict: settings.strict,
            give_up_after: settings.give_up_after,
            sink: settings.partial_outages,
            exemption,
            is_backfill: self.is_backfill.load(Ordering::Relaxed),
        }
    }

    /// Lets a delete wait that has not found its document. That is no failure, so jetsink stays ready.
    pub(crate) fn doubt_absence(
        &self,
        record: Admitted,
        detail: &str,
        since: Instant,
    ) -> PendingRetry {
        let history = RetryHistory {
            absence: Some(Absence::Doubted(since)),
            ..RetryHistory::default()
        };
        let wait = RetryWait::new(&history, detail.into(), since);
        self.context.unacked.note_waiting(record.identity(), wait);
        PendingRetry {
            record,
            history,
            due: Instant::now() + self.context.settings.retry.max,
        }
    }

    /// Returns whether `delivery.retry.limit` decides about this failure. Missing parent rows have
    /// their own wait.
    fn counts_attempts(&self, fault: &Fault) -> bool {
        self.context.settings.retry.limit.is_some()
            && fault.is_unclear()
            && !fault.is_missing_reference()
            && self.settler.dead_letters_preserve_messages()
    }

    /// Adds a write to the write statistics, and decides about each record that it has not stored.
    pub(crate) async fn assess(
        &self,
        write: &AssessedWrite<'_>,
        committed: &[Committed],
        failed: FailedRecords,
        held_back: Vec<(Admitted, DeferReason)>,
    ) -> FailureAssessment {
        self.observe(write, committed, &failed);
        let mut assessment = FailureAssessment::default();
        if failed.is_empty() && held_back.is_empty() {
            return assessment;
        }
        let mut sink_wide = self.sink_wide_failures(&failed);
        sink_wide.retain(|(_, fault)| !self.counts_attempts(fault));
        assessment.has_failure = !failed.is_empty();
        assessment.may_be_outage = !sink_wide.is_empty();
        let mut is_reachable = true;
        if committed.is_empty() && !sink_wide.is_empty() {
            let says_down = sink_wide
                .iter()
                .any(|(_, fault)| RetryCause::of(fault) == RetryCause::SinkDown);
            is_reachable = !says_down || self.writer.probe().await.is_ok();
            if is_reachable {
                self.note_outage(write, &sink_wide);
                self.rehearse_if_needed(write, &sink_wide).await;
            }
        }
        self.log(&failed);
        let mut write_context = WriteContext {
            now: Instant::now(),
            rules: self.rules(),
            is_reachable,
            all_throttle: self.writer.pacer().all_destinations_throttle(),
            shared_failures: failed
                .iter()
                .filter(|(record, _)| !write.is_individual(record))
                .count(),
            delays: BTreeMap::new(),
            detail: Detail::default(),
        };
        for (record, fault) in failed {
            if self.is_follower(&record) {
                let history = follower_history(write, &record, &fault, &write_context);
                assessment.waiting.push(PendingRetry {
                    record,
                    history,
                    due: write_context.now,
                });
                continue;
            }
            let step = if self.counts_attempts(&fault) {
                self.count_attempt(write, &record, &fault, &mut write_context)
            } else {
                self.decide(write, &record, &fault, &mut write_context)
            };
            self.carry_out(record, step, &fault, &mut assessment).await;
        }
        for (record, defer_reason) in held_back {
            let history = write.history(record.identity());
            let step = self.hold_back(&record, history, defer_reason, &mut write_context);
            self.carry_out(record, step, &Fault::Deferred, &mut assessment)
                .await;
        }
        assessment
    }

    /// Returns whether the record waits behind an older, unstored record of its key.
    fn is_follower(&self, record: &Admitted) -> bool {
        let claim = self.key_order.as_ref().zip(record.claimed_key());
        claim.is_some_and(|(key_order, key)| {
            key_order.has_older_claim(key, record.identity(), WeakKeyClaim::is_unstored)
        })
    }

    /// Adds the write's first tries to two statistics: `unclear_tries` counts only unclear errors
    /// as failures, and `all_tries` counts every error.
    fn observe(&self, write: &AssessedWrite<'_>, committed: &[Committed], failed: &FailedRecords) {
        let may_be_bad = |history: &RetryHistory| history.may_be_bad;
        let has_failed_alone = |history: &RetryHistory| history.has_failed_alone();
        let mut unclear_tries = write.stored_first_tries(committed, may_be_bad);
        let has_only_new_successes = failed.is_empty() && write.histories.is_empty();
        // If only new messages were written and all were stored, both counts are the same.
        let mut all_tries = (!has_only_new_successes)
            .then(|| write.stored_first_tries(committed, has_failed_alone));
        for (record, fault) in failed {
            let identity = record.identity();
            if fault.is_unclear() && !write.history_matches(identity, may_be_bad) {
                unclear_tries.add(record.destination(), false);
            }
            let is_first = record.envelope().delivery_count <= 1
                && !write.history_matches(identity, has_failed_alone);
            if is_first && let Some(tries) = &mut all_tries {
                tries.add(record.destination(), false);
            }
        }
        let mut write_stats = self.write_stats.lock();
        note_redeliveries(&mut write_stats, write, committed, failed);
        write_stats.add(&unclear_tries, !committed.is_empty());
        if !committed.is_empty() {
            write_stats.success_began = write_stats.success_began.max(Some(write.began));
        }
        write_stats
            .availability_stats
            .observe(all_tries.as_ref().unwrap_or(&unclear_tries));
        if let Some(tries) = &all_tries {
            write_stats.destinations.observe(tries);
        }
        if !write_stats.destinations.is_empty() {
            for record in committed {
                write_stats.destinations.forget(record.destination());
            }
        }
    }

    /// The failures that can concern the whole sink.
    fn sink_wide_failures<'a>(&self, failed: &'a FailedRecords) -> Vec<&'a (Admitted, Fault)> {
        let write_stats = self.write_stats.lock();
        let is_sink_wide = |(record, fault): &&(Admitted, Fault)| {
            RetryCause::of(fault) != RetryCause::PartitionDown
                && !write_stats.destinations.is_failing(record.destination())
        };
        failed.iter().filter(is_sink_wide).collect()
    }

    /// Notes a write that stored nothing. Messages that have failed alone before say nothing about
    /// the sink. After a restart the server delivers those first, so a redelivered message says
    /// nothing either if the sink has other destinations, or has stored other messages.
    fn note_outage(&self, write: &AssessedWrite<'_>, failed: &[&(Admitted, Fault)]) {
        let (rules, now) = (self.rules(), Instant::now());
        let mut write_stats = self.write_stats.lock();
        let explains_failure =
            |history: &RetryHistory| history.may_be_bad || history.is_throttled_alone();
        let successes = write_stats.successes;
        let has_failed_before = |record: &Admitted| {
            // The lock is on its row or partition, and not on the table.
            let is_still_locked = record.failure_origin() == Origin::Lock
                && write
                    .history(record.identity())
                    .has_failed_while_others_passed(successes);
            let deliveries = record.envelope().delivery_count;
            let has_own_destination = record.destination() != Destination::default();
            let may_have_waited = write.is_individual(record)
                && (write_stats.probably_failed_before_restart(deliveries)
                    || (deliveries > 1 && has_own_destination));
            may_have_waited
                || is_still_locked
                || write.history_matches(record.identity(), explains_failure)
        };
        let weights = failed
            .iter()
            .filter(|(record, _)| !has_failed_before(record))
            .map(|(_, fault)| write_stats.weight_of(RetryCause::of(fault), now));
        let weight = weights.max().unwrap_or(0);
        write_stats.add_failed_write(weight, now);
        if let Some((record, fault)) = failed.first() {
            let history = write.history(record.identity());
            write_stats.last_error = Some(fault.into());
            write_stats.is_last_error_clear =
                history.was_refused || history.parent_deadline(&rules).is_some();
        }
    }

    /// If a failure lacks a witness, has the sink write a known good record and undo the write. A
    /// success serves as the witness.
    async fn rehearse_if_needed(&self, write: &AssessedWrite<'_>, failed: &[&(Admitted, Fault)]) {
        let lacks_witness = |(record, fault): &&(Admitted, Fault)| {
            let history = write.history(record.identity());
            fault.is_unclear()
                && history.may_be_bad
                && history.parent_deadline(&self.rules()).is_none()
                && !self
                    .write_stats
                    .lock()
                    .unclear_stats
                    .has_witness(&history.evidence, record.destination())
        };
        if self.context.settings.strict || !failed.iter().any(lacks_witness) {
            return;
        }
        if let Some(is_accepted) = self.writer.rehearse().await {
            let mut tries = FirstTries::default();
            tries.add(Destination::default(), is_accepted);
            self.write_stats.lock().add(&tries, is_accepted);
        }
    }

    /// Logs the first failure of a write, unless a failure was logged recently.
    fn log(&self, failed: &FailedRecords) {
        let Some((record, fault)) = failed.first() else {
            return;
        };
        if !self.log_throttle.is_due() {
            return;
        }
        let stream_sequence = record.identity().sequence;
        let count = failed.len();
        let error = fault.detail();
        match RetryCause::of(fault) {
            RetryCause::Throttled => {
                let requests_per_second = self.writer.pacer().rate().map(f64::round);
                warn!(
                    stream_sequence,
                    count,
                    error,
                    requests_per_second,
                    "the destination is busy: jetsink slows down and tries again"
                );
            }
            // An outage has a warning of its own.
            RetryCause::Unclear
                if self.write_stats.lock().failures_in_a_row >= OUTAGE_THRESHOLD =>
            {
                info!(
                    stream_sequence,
                    count, error, "a write failed: jetsink tries again"
                )
            }
            RetryCause::Unclear => warn!(
                stream_sequence,
                count, error, "a write failed: jetsink tries again"
            ),
            // These failures are logged elsewhere.
            RetryCause::SinkDown | RetryCause::PartitionDown => {}
        }
    }

    /// Decides about a failure under `delivery.retry.limit`. Such a failure is no evidence against
    /// the record's destination, whose other messages keep their own attempts.
    fn count_attempt(
        &self,
        write: &AssessedWrite<'_>,
        record: &Admitted,
        fault: &Fault,
        write_context: &mut WriteContext,
    ) -> RetryDecision {
        let now = write_context.now;
        let is_alone = write.is_individual(record);
        let successes = self.write_stats.lock().successes;
        let mut history = write.history(record.identity());
        history.note_failure(RetryCause::Unclear, is_alone, successes, now);
        let is_stopping = self.context.binding.is_rebinding_forbidden();
        let is_counting = !is_stopping && !self.settler.freeze().is_recovering();
        let limit = self.context.settings.retry.limit.filter(|_| is_counting);
        let is_attempt = is_alone && is_counting;
        self.context
            .metrics
            .attempts_counted
            .add(usize::from(is_attempt));
        let wait = RetryWait::new(
            &history,
            write_context.intern(fault.detail(), fault.cause()),
            now,
        );
        self.context.unacked.note_waiting(record.identity(), wait);
        let scope = write.scope_of(record, write_context.shared_failures);
        let rules = write_context.rules;
        step_after_attempt(history, scope, limit, &rules, now, |step| {
            write_context.delay(step, &self.context)
        })
    }

    /// Notes a failure, and decides what follows from it.
    fn decide(
        &self,
        write: &AssessedWrite<'_>,
        record: &Admitted,
        fault: &Fault,
        write_context: &mut WriteContext,
    ) -> RetryDecision {
        let metrics = &self.context.metrics;
        let identity = record.identity();
        let cause = RetryCause::of(fault);
        let scope = write.scope_of(record, write_context.shared_failures);
        let failure = RecordFailure {
            cause,
            destination: record.destination(),
            scope,
            is_reachable: write_context.is_reachable || cause != RetryCause::SinkDown,
            all_throttle: write_context.all_throttle,
        };
        let mut history = write.history(identity);
        let error = write_context.intern(fault.detail(), fault.cause());
        let observation = {
            let mut write_stats = self.write_stats.lock();
            let observation = write_stats.note_failure(
                &mut history,
                failure,
                &write_context.rules,
                write_context.now,
            );
            write_stats
                .destinations
                .note_error(failure.destination, &error);
            observation
        };
        let is_attempt = observation.is_counted && cause == RetryCause::Unclear;
        metrics.attempts_counted.add(usize::from(is_attempt));
        metrics
            .throttled
            .add(usize::from(cause == RetryCause::Throttled));

        if let Fault::PlaceDown { place, detail } = fault {
            self.context
                .unacked
                .wait_for_partition(&identity, place, detail);
        }
        let is_destination_down = observation.destination != DestinationState::Unsuspected
            || fault.retry_after().is_some();
        let wait = RetryWait::new(&history, error, write_context.now);
        self.context
            .unacked
            .note_waiting(identity, wait.for_destination(is_destination_down));

        let is_own_failure = failure.is_reachable && !matches!(scope, FailureScope::Shared(_));
        if is_own_failure
            && history.failures == 1
            && let Some(verdict) = self.verdict_while_queued(record, cause, &write_context.rules)
        {
            return RetryDecision::DeadLetter(verdict, history);
        }
        let rules = write_context.rules;
        let delay_of = |step| write_context.delay(step, &self.context);
        next_step(history, fault, &observation, &rules, delay_of)
    }

    /// Returns the verdict if jetsink has given up on the record's destination while the record was
    /// queued behind older ones. Such a record gets a single try, so that the limit does not begin
    /// again for each.
    fn verdict_while_queued(
        &self,
        record: &Admitted,
        cause: RetryCause,
        rules: &RetryRules,
    ) -> Option<Verdict> {
        let has_limit = cause == RetryCause::Unclear || rules.limit(Ground::Busy).is_some();
        if !has_limit || !self.context.settings.has_key_queues() {
            return None;
        }
        let queued_since = self.key_order.as_ref()?.claimed_since(record)?;
        let destinations = &mut self.write_stats.lock().destinations;
        destinations.confirm_given_up(record.destination(), queued_since)
    }

    /// Carries out the decision about a record: rejects the record, or adds it to the assessment.
    async fn carry_out(
        &self,
        record: Admitted,
        step: RetryDecision,
        fault: &Fault,
        assessment: &mut FailureAssessment,
    ) {
        let identity = record.identity();
        debug!(
            stream_sequence = identity.sequence,
            detail = fault.detail(),
            "the record is not committed"
        );
        match step {
            RetryDecision::DeadLetter(verdict, history) => {
                if matches!(verdict.ground(), Ground::Destination | Ground::Busy) {
                    self.write_stats.lock().note_limit_reached();
                }
                let error = self.verdicts.last_error(&record);
                match self
                    .verdicts
                    .carry_out(record, verdict, &history, &error)
                    .await
                {
                    Exhaustion::Rejected => {}
                    Exhaustion::Stored(committed) => assessment.already_stored.push(committed),
                    Exhaustion::Undecided(record) => assessment.waiting.push(PendingRetry {
                        record,
                        history,
                        due: Instant::now() + self.context.delays.retry(history.backoff_step),
                    }),
                }
            }
            RetryDecision::Hold(history) => {
                assessment.hold.get_or_insert_with(|| fault.into());
                assessment.waiting.push(PendingRetry {
                    record,
                    history,
                    due: Instant::now(),
                });
            }
            RetryDecision::Retry { history, due } => {
                let stays = self.context.settings.temporary_failure_action
                    == TemporaryFailureAction::HoldBatch
                    || matches!(fault, Fault::SinkDown { .. } | Fault::Deferred)
                    || history.awaits == Awaits::Destination
                    || !self.settler.may_nak(&identity);
                let list = if stays {
                    &mut assessment.waiting
                } else {
                    &mut assessment.given_back
                };
                list.push(PendingRetry {
                    record,
                    history,
                    due,
                });
            }
        }
    }

    /// Lets a record wait that was not sent. That is no failure of the record, but it can be one
    /// of its destination.
    fn hold_back(
        &self,
        record: &Admitted,
        mut history: RetryHistory,
        defer_reason: DeferReason,
        write_context: &mut WriteContext,
    ) -> RetryDecision {
        let destination = record.destination();
        let (symptom, detail) = match defer_reason {
            DeferReason::Share(_) => (None, "its destination has reached its limit of requests"),
            DeferReason::Paused(_) => {
                (Some(Symptom::Busy), "its destination has asked for a pause")
            }
            DeferReason::Unresponsive(requests) => (
                Some(Symptom::Unresponsive(requests)),
                "its destination does not respond to the requests that are in flight",
            ),
        };
        let mut detail = detail.to_owned();
        let mut cause = None;
        let state = {
            let mut write_stats = self.write_stats.lock();
            if let Some(error) = write_stats.destinations.last_error(destination) {
                detail = format!("{detail}; the last error of that destination: {error}");
                cause = error.cause();
            }
            history.note_held_back(write_stats.successes, write_context.now);
            let affects_all = write_context.all_throttle && symptom == Some(Symptom::Busy);
            match symptom {
                Some(symptom) => write_stats.note_symptom(
                    destination,
                    symptom,
                    affects_all,
                    &write_context.rules,
                    write_context.now,
                ),
                None => write_stats.destinations.state(destination),
            }
        };
        let is_destination_down = symptom.is_some() || state != DestinationState::Unsuspected;
        let wait = RetryWait::new(
            &history,
            write_context.intern(&detail, cause),
            write_context.now,
        );
        self.context.unacked.with_waiting(|waiting| {
            waiting.insert_unsent(record.identity(), wait.for_destination(is_destination_down));
        });
        step_after_hold_back(history, write_context.now + defer_reason.delay(), state)
    }
}

/// Notes whether redelivered messages fail at their first try in this process, which suggests that
/// they were failing before a restart.
fn note_redeliveries(
    write_stats: &mut WriteStats,
    write: &AssessedWrite<'_>,
    committed: &[Committed],
    failed: &FailedRecords,
) {
    let first_redelivery = |(record, fault): &(Admitted, Fault)| {
        record.envelope().delivery_count > 1
            && write.is_individual(record)
            && fault.retry_after().is_none()
            && write.history(record.identity()).failures == 0
    };
    if failed.iter().any(first_redelivery) {
        write_stats.redeliveries_fail = true;
    } else if write_stats.redeliveries_fail {
        write_stats.redeliveries_fail = committed
            .iter()
            .all(|record| record.first_delivery_destination().is_some());
    }
}

/// Returns the history of a failed record that waits behind an older record of its key. The failure
/// does not count against the record. But the record may have caused a shared failure, so its next
/// batch is halved.
fn follower_history(
    write: &AssessedWrite<'_>,
    record: &Admitted,
    fault: &Fault,
    write_context: &WriteContext,
) -> RetryHistory {
    let mut history = write.history(record.identity());
    let may_be_cause = matches!(
        RetryCause::of(fault),
        RetryCause::Unclear | RetryCause::SinkDown
    );
    if may_be_cause && write_context.is_reachable && !write.is_individual(record) {
        history.max_batch_size = history
            .max_batch_size
            .min(write_context.shared_failures.div_ceil(2).max(1));
    }
    history
}

impl WriteContext {
    fn delay(&mut self, step: u32, context: &RunnerContext) -> Duration {
        *self
            .delays
            .entry(step)
            .or_insert_with(|| context.delays.retry(step))
    }

    /// Returns the text of an error, without a copy for each record.
    fn intern(&mut self, text: &str, cause: Option<KnownCause>) -> Detail {
        if self.detail.as_str() != text {
            self.detail = Detail::new(text, cause);
        }
        self.detail.clone()
    }
}
