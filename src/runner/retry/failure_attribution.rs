//! Gathers the evidence about the failures of one write, and carries out what
//! [`next_step`] decides (docs/internals/guarantees.md#blame).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::refusals::{self, Failed};
use super::verdicts::{Exhaustion, Verdicts};
use super::write_stats::{Failure, WriteStats};
use crate::base::log_throttle::LogThrottle;
use crate::delivery::{Admitted, Committed, Origin};
use crate::disposition::backpressure::DeferReason;
use crate::disposition::{
    Awaits, Cause, Destination, DestinationState, Exemption, FailureScope, Fault, FirstTries,
    History, Rules, Step, Symptom, WaitLimits, next_step, step_after_hold_back,
};
use crate::message::envelope::Identity;
use crate::runner::context::Context;
use crate::runner::dead_letters::Parking;
use crate::runner::queues::KeyOrder;
use crate::runner::settings::TemporaryFailureAction;
use crate::runner::settlement::Settler;
use crate::runner::waiting::Wait;
use crate::runner::work::PendingRetry;
use crate::runner::writer::Writer;

/// Decides what follows from failed writes. All rounds share it.
pub(in crate::runner) struct FailureAttribution {
    pub(in crate::runner) write_stats: Arc<Mutex<WriteStats>>,
    pub(in crate::runner) verdicts: Verdicts,
    /// `None` unless each key keeps its order.
    pub(in crate::runner) key_order: Option<Arc<KeyOrder>>,
    /// When the log last named a failed write.
    log_throttle: LogThrottle<10>,
    context: Arc<Context>,
    writer: Arc<Writer>,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
}

/// The records of one write.
pub(in crate::runner) struct Write<'a> {
    pub(in crate::runner) histories: &'a HashMap<Identity, History>,
    /// The write had only one record.
    pub(in crate::runner) is_single: bool,
}

/// What became of the records that are not stored, except those that are rejected.
#[derive(Debug, Default)]
pub(in crate::runner) struct Assessment {
    pub(in crate::runner) waiting: Vec<PendingRetry>,
    pub(in crate::runner) given_back: Vec<PendingRetry>,
    /// Records that the sink has, although their writes failed.
    pub(in crate::runner) remembered: Vec<Committed>,
    /// Why the sink cannot be reached, if it cannot.
    pub(in crate::runner) hold: Option<String>,
    pub(in crate::runner) has_failure: bool,
    /// Whether a failure concerns more than one partition, or a destination that is known to fail.
    pub(in crate::runner) may_be_outage: bool,
}

/// What the failures of one write have in common.
struct Shared {
    now: Instant,
    rules: Rules,
    /// The sink has stored something in this write, or its probe has not failed.
    is_reachable: bool,
    all_throttle: bool,
    /// How many records failed together.
    together: usize,
    /// The delay of each step. With their own jitter the records of one batch would come back as
    /// many small batches.
    delays: BTreeMap<u32, Duration>,
    detail: Arc<str>,
}

impl Write<'_> {
    fn history(&self, identity: Identity) -> History {
        self.histories.get(&identity).copied().unwrap_or_default()
    }

    /// Whether the record's history has this property.
    fn has(&self, identity: Identity, property: impl Fn(&History) -> bool) -> bool {
        !self.histories.is_empty() && self.histories.get(&identity).is_some_and(property)
    }

    fn is_individual(&self, record: &Admitted) -> bool {
        self.is_single || record.failed_individually()
    }

    /// The first tries that the write has stored: those of records without `is_retry`.
    fn stored(&self, committed: &[Committed], is_retry: impl Fn(&History) -> bool) -> FirstTries {
        let mut tries = FirstTries::default();
        for record in committed {
            if let Some(destination) = record.stored_anew_at()
                && !self.has(record.identity(), &is_retry)
            {
                tries.add(destination, true);
            }
        }
        tries
    }
}

impl FailureAttribution {
    pub(in crate::runner) fn new(
        context: &Arc<Context>,
        writer: &Arc<Writer>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            write_stats: Arc::new(Mutex::new(WriteStats::new(Instant::now()))),
            verdicts: Verdicts::new(writer, parking, context),
            key_order: KeyOrder::new(writer.sink(), &context.settings).map(Arc::new),
            log_throttle: LogThrottle::default(),
            context: Arc::clone(context),
            writer: Arc::clone(writer),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
        }
    }

    /// The settings of the decision, with the limits that the bound stream allows.
    pub(in crate::runner) fn rules(&self) -> Rules {
        let settings = &self.context.settings;
        let exemption = if settings.strict {
            Some(Exemption::Strict)
        } else {
            (!self.settler.dead_letters_preserve_messages()).then_some(Exemption::WouldLoseBody)
        };
        Rules {
            max_attempts: settings.max_attempts,
            longest_delay: settings.retry.max,
            strict: settings.strict,
            limits: WaitLimits::new(settings.give_up_after, settings.partial_outages, exemption),
        }
    }

    /// Adds a write to the write statistics, and decides about each record that it has not stored.
    pub(in crate::runner) async fn assess(
        &self,
        write: &Write<'_>,
        committed: &[Committed],
        failed: Failed,
        held_back: Vec<(Admitted, DeferReason)>,
    ) -> Assessment {
        self.observe(write, committed, &failed);
        let mut assessment = Assessment::default();
        if failed.is_empty() && held_back.is_empty() {
            return assessment;
        }
        let general = self.general_failures(&failed);
        assessment.has_failure = !failed.is_empty();
        assessment.may_be_outage = !general.is_empty();
        let mut is_reachable = true;
        if committed.is_empty() && !general.is_empty() {
            let says_down = general
                .iter()
                .any(|(_, fault)| Cause::of(fault) == Cause::SinkDown);
            is_reachable = !says_down || self.writer.probe().await.is_ok();
            if is_reachable {
                self.note_outage(write, &general);
                self.rehearse_if_needed(write, &general).await;
            }
        }
        self.log(&failed);
        let mut shared = Shared {
            now: Instant::now(),
            rules: self.rules(),
            is_reachable,
            all_throttle: self.writer.pacer().all_destinations_throttle(),
            together: failed
                .iter()
                .filter(|(record, _)| !write.is_individual(record))
                .count(),
            delays: BTreeMap::new(),
            detail: Arc::default(),
        };
        for (record, fault) in failed {
            if self.is_follower(&record) {
                let history = follower_history(write, &record, &fault, &shared);
                assessment.waiting.push(PendingRetry {
                    record,
                    history,
                    due: shared.now,
                });
                continue;
            }
            let step = self.decide(write, &record, &fault, &mut shared);
            self.carry_out(record, step, &fault, &mut assessment).await;
        }
        for (record, defer_reason) in held_back {
            let history = write.history(record.identity());
            self.hold_back(record, history, defer_reason, &mut shared, &mut assessment);
        }
        assessment
    }

    fn is_follower(&self, record: &Admitted) -> bool {
        let key_order = self.key_order.as_ref();
        key_order.is_some_and(|key_order| key_order.is_follower(record))
    }

    /// Adds the write to the write statistics.
    fn observe(&self, write: &Write<'_>, committed: &[Committed], failed: &Failed) {
        let is_isolated = |history: &History| history.is_isolated;
        let has_failed_alone = |history: &History| history.has_failed_alone();
        let mut unclear_tries = write.stored(committed, is_isolated);
        let is_plain = failed.is_empty() && write.histories.is_empty();
        let mut all_tries = (!is_plain).then(|| write.stored(committed, has_failed_alone));
        for (record, fault) in failed {
            let identity = record.identity();
            if fault.is_unclear() && !write.has(identity, is_isolated) {
                unclear_tries.add(record.destination(), false);
            }
            let is_first =
                record.envelope().delivery_count <= 1 && !write.has(identity, has_failed_alone);
            if let Some(tries) = all_tries.as_mut().filter(|_| is_first) {
                tries.add(record.destination(), false);
            }
        }
        let mut write_stats = self.write_stats.lock();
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
                .all(|record| record.stored_anew_at().is_some());
        }
        write_stats.add(&unclear_tries, !committed.is_empty());
        write_stats
            .availability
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
    fn general_failures<'a>(&self, failed: &'a Failed) -> Vec<&'a (Admitted, Fault)> {
        let write_stats = self.write_stats.lock();
        let is_general = |(record, fault): &&(Admitted, Fault)| {
            Cause::of(fault) != Cause::PartitionDown
                && !write_stats.destinations.is_failing(record.destination())
        };
        failed.iter().filter(is_general).collect()
    }

    /// Notes a write that stored nothing. Messages that have failed alone before say nothing about
    /// the sink. After a restart the server delivers those first, so a redelivered message says
    /// nothing either if the sink has other destinations, or has stored other messages.
    fn note_outage(&self, write: &Write<'_>, failed: &[&(Admitted, Fault)]) {
        let now = Instant::now();
        let mut write_stats = self.write_stats.lock();
        let is_suspect = |history: &History| history.is_isolated || history.is_throttled_alone();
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
                && (write_stats.has_waited_before(deliveries)
                    || (deliveries > 1 && has_own_destination));
            may_have_waited || is_still_locked || write.has(record.identity(), is_suspect)
        };
        let weights = failed
            .iter()
            .filter(|(record, _)| !has_failed_before(record))
            .map(|(_, fault)| write_stats.weight_of(Cause::of(fault), now));
        let weight = weights.max().unwrap_or(0);
        write_stats.add_failed_write(weight, now);
        if let Some((_, fault)) = failed.first() {
            write_stats.last_error = Some(fault.detail().into());
        }
    }

    /// Lets a known good record stand in for another message, if a failure would not count without
    /// one.
    async fn rehearse_if_needed(&self, write: &Write<'_>, failed: &[&(Admitted, Fault)]) {
        let lacks_witness = |(record, fault): &&(Admitted, Fault)| {
            let history = write.history(record.identity());
            fault.is_unclear()
                && history.is_isolated
                && !self
                    .write_stats
                    .lock()
                    .evidence
                    .has_witness(&history.case, record.destination())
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

    fn log(&self, failed: &Failed) {
        let Some((record, fault)) = failed.first() else {
            return;
        };
        if !self.log_throttle.is_due() {
            return;
        }
        let stream_sequence = record.identity().sequence;
        let count = failed.len();
        let error = fault.detail();
        match Cause::of(fault) {
            Cause::Throttled => {
                let requests_per_second = self.writer.pacer().rate().map(f64::round);
                warn!(
                    stream_sequence,
                    count,
                    error,
                    requests_per_second,
                    "the destination is busy: jetsink slows down and tries again"
                );
            }
            Cause::Unclear => warn!(
                stream_sequence,
                count, error, "a write failed: jetsink tries again"
            ),
            // These have their own lines.
            Cause::SinkDown | Cause::PartitionDown => {}
        }
    }

    /// Notes a failure, and decides what follows from it.
    fn decide(
        &self,
        write: &Write<'_>,
        record: &Admitted,
        fault: &Fault,
        shared: &mut Shared,
    ) -> Step {
        let metrics = &self.context.metrics;
        let identity = record.identity();
        let cause = Cause::of(fault);
        let scope = match (write.is_single, record.failed_individually()) {
            (true, _) => FailureScope::OnlyRecord,
            (_, true) => FailureScope::OwnResult,
            (_, false) => FailureScope::Shared(shared.together),
        };
        let failure = Failure {
            cause,
            destination: record.destination(),
            scope,
            is_reachable: shared.is_reachable || cause != Cause::SinkDown,
            all_throttle: shared.all_throttle,
        };
        let mut history = write.history(identity);
        let error = shared.share(fault.detail());
        let seen = {
            let mut write_stats = self.write_stats.lock();
            let seen = write_stats.note_failure(&mut history, failure, &shared.rules, shared.now);
            write_stats
                .destinations
                .note_error(failure.destination, &error);
            seen
        };
        let is_attempt = seen.is_counted && cause == Cause::Unclear;
        metrics.attempts_counted.add(usize::from(is_attempt));
        metrics
            .throttled
            .add(usize::from(cause == Cause::Throttled));

        if let Fault::PlaceDown { place, detail } = fault {
            self.context
                .unacked
                .wait_for_partition(&identity, place, detail);
        }
        let is_destination_down =
            seen.destination != DestinationState::Unsuspected || fault.retry_after().is_some();
        let wait = Wait::new(&history, error, shared.now);
        self.context
            .unacked
            .note_waiting(identity, wait.for_destination(is_destination_down));

        let delays = &mut shared.delays;
        let delay_of = |step| {
            *delays
                .entry(step)
                .or_insert_with(|| self.context.delays.retry(step))
        };
        next_step(history, fault, &seen, &shared.rules, delay_of)
    }

    async fn carry_out(
        &self,
        record: Admitted,
        step: Step,
        fault: &Fault,
        assessment: &mut Assessment,
    ) {
        let identity = record.identity();
        debug!(
            stream_sequence = identity.sequence,
            detail = fault.detail(),
            "the record is not committed"
        );
        match step {
            Step::Refuse(refusal) => refusals::reject(&self.parking, record, refusal),
            Step::Exhausted(history) => {
                let attempts = history.case.counted();
                match self
                    .verdicts
                    .exhaust(record, attempts, fault.detail())
                    .await
                {
                    Exhaustion::Rejected => {}
                    Exhaustion::Stored(committed) => assessment.remembered.push(committed),
                    Exhaustion::Undecided(record) => assessment.waiting.push(PendingRetry {
                        record,
                        history,
                        due: Instant::now() + self.context.delays.retry(history.backoff_step),
                    }),
                }
            }
            Step::DestinationFailed => self.destination_failed(record),
            Step::Hold(history) => {
                assessment
                    .hold
                    .get_or_insert_with(|| fault.detail().to_owned());
                assessment.waiting.push(PendingRetry {
                    record,
                    history,
                    due: Instant::now(),
                });
            }
            Step::Retry { history, due } => {
                let stays = self.context.settings.temporary_failure_action
                    == TemporaryFailureAction::HoldBatch
                    || Cause::of(fault) == Cause::SinkDown
                    || history.awaits == Awaits::Destination
                    || !self.settler.may_give_back(&identity);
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
        record: Admitted,
        mut history: History,
        defer_reason: DeferReason,
        shared: &mut Shared,
        assessment: &mut Assessment,
    ) {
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
        let state = {
            let mut write_stats = self.write_stats.lock();
            if let Some(error) = write_stats.destinations.last_error(destination) {
                detail = format!("{detail}; the last error of that destination: {error}");
            }
            history.note_held_back(write_stats.successes, shared.now);
            let is_excused = shared.all_throttle && symptom == Some(Symptom::Busy);
            match symptom {
                Some(symptom) => write_stats.note_symptom(
                    destination,
                    symptom,
                    is_excused,
                    &shared.rules,
                    shared.now,
                ),
                None => write_stats.destinations.state(destination),
            }
        };
        let is_destination_down = symptom.is_some() || state != DestinationState::Unsuspected;
        let wait = Wait::new(&history, shared.share(&detail), shared.now);
        self.context.unacked.with_waiting(|waiting| {
            waiting.insert_unsent(record.identity(), wait.for_destination(is_destination_down));
        });
        match step_after_hold_back(history, shared.now + defer_reason.delay(), state) {
            Some((history, due)) => assessment.waiting.push(PendingRetry {
                record,
                history,
                due,
            }),
            None => self.destination_failed(record),
        }
    }

    fn destination_failed(&self, record: Admitted) {
        self.write_stats.lock().note_limit_reached();
        self.verdicts.destination_failed(record);
    }
}

/// A record behind an older one of its key gathers no failures. It can still be the cause of a
/// shared failure, so it takes part in the halving of its batch.
fn follower_history(
    write: &Write<'_>,
    record: &Admitted,
    fault: &Fault,
    shared: &Shared,
) -> History {
    let mut history = write.history(record.identity());
    let may_be_cause = matches!(Cause::of(fault), Cause::Unclear | Cause::SinkDown);
    if may_be_cause && shared.is_reachable && !write.is_individual(record) {
        history.largest_batch = history
            .largest_batch
            .min(shared.together.div_ceil(2).max(1));
    }
    history
}

impl Shared {
    /// The text of an error, without a copy for each record.
    fn share(&mut self, detail: &str) -> Arc<str> {
        if *self.detail != *detail {
            self.detail = detail.into();
        }
        Arc::clone(&self.detail)
    }
}
