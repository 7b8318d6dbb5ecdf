//! Applies the rule of blame to the failures of one write (docs/internals/guarantees.md#blame).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::refusals::{self, Failed};
use super::track_record::{FAILURES_OF_AN_OUTAGE, TrackRecord};
use super::writer::Writer;
use crate::base::reason::{ErrorType, ReasonCode, Stage};
use crate::delivery::{Admitted, Committed, Recollection, Rejection};
use crate::disposition::{Destination, Disposition, Failure, Fault, FirstTries, Witness, decide};
use crate::message::envelope::Identity;
use crate::runner::attempts::{Cause, History, LastFailure};
use crate::runner::dead_letters::Parking;
use crate::runner::delays::Delays;
use crate::runner::in_hand::InHand;
use crate::runner::settings::{DeliverySettings, TemporaryFailureAction};
use crate::runner::settlement::Settler;
use crate::runner::waiting::Wait;
use crate::runner::work::Tried;
use crate::telemetry::Metrics;

/// The longest wait that a destination can ask for.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// The log has at most one line about a failed write in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The delay of `delivery.retry` for a message that has had its attempts, while chance can still
/// explain them. It can take hundreds of tries, and each needs another stored message anyway.
const STEP_AFTER_ATTEMPTS: u32 = 2;

/// Decides what follows from failed writes. All rounds share it.
pub(in crate::runner) struct Blame {
    track_record: Arc<Mutex<TrackRecord>>,
    /// When the log last named a failed write.
    logged_at: Mutex<Option<Instant>>,
    settings: Arc<DeliverySettings>,
    writer: Arc<Writer>,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
    in_hand: Arc<InHand>,
    delays: Arc<Delays>,
    metrics: Arc<Metrics>,
}

/// The records of one write.
pub(super) struct Write<'a> {
    pub(super) histories: &'a HashMap<Identity, History>,
    /// How many there were.
    pub(super) size: usize,
}

/// What became of the records that failed, except those that are rejected.
#[derive(Debug, Default)]
pub(super) struct Assessment {
    pub(super) waiting: Vec<Tried>,
    pub(super) given_back: Vec<Tried>,
    /// Records that the sink has, although their writes failed.
    pub(super) remembered: Vec<Committed>,
    /// Why the sink cannot be reached, if it cannot.
    pub(super) hold: Option<String>,
    pub(super) has_failure: bool,
    /// Whether a failure concerns more than one partition.
    pub(super) may_be_outage: bool,
}

/// What the failures of one write have in common.
struct Shared {
    now: Instant,
    /// What is known about a sink that says it is down.
    reachable: Witness,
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

    fn is_first_try(&self, identity: Identity) -> bool {
        self.histories.is_empty() || !self.history(identity).is_isolated
    }

    fn is_individual(&self, record: &Admitted) -> bool {
        self.size == 1 || record.failed_individually()
    }
}

impl Blame {
    pub(in crate::runner) fn new(
        settings: &Arc<DeliverySettings>,
        writer: &Arc<Writer>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
        in_hand: &Arc<InHand>,
        delays: &Arc<Delays>,
        metrics: &Arc<Metrics>,
    ) -> Self {
        Self {
            track_record: Arc::default(),
            logged_at: Mutex::default(),
            settings: Arc::clone(settings),
            writer: Arc::clone(writer),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
            in_hand: Arc::clone(in_hand),
            delays: Arc::clone(delays),
            metrics: Arc::clone(metrics),
        }
    }

    pub(super) fn track_record(&self) -> Arc<Mutex<TrackRecord>> {
        Arc::clone(&self.track_record)
    }

    /// Adds a write to the track record, and decides about each of its failed records.
    pub(super) async fn assess(
        &self,
        write: &Write<'_>,
        committed: &[Committed],
        failed: Failed,
    ) -> Assessment {
        self.observe(write, committed, &failed);
        let mut assessment = Assessment::default();
        if failed.is_empty() {
            return assessment;
        }
        assessment.has_failure = true;
        assessment.may_be_outage = failed
            .iter()
            .any(|(_, fault)| cause_of(fault) != Cause::PartitionDown);
        let mut reachable = Witness::ProbePassed;
        if committed.is_empty() {
            if failed
                .iter()
                .any(|(_, fault)| cause_of(fault) == Cause::SinkDown)
                && self.writer.probe().await.is_err()
            {
                reachable = Witness::None;
            } else {
                self.note_outage(write, &failed);
                self.rehearse_if_needed(write, &failed).await;
            }
        }
        self.log(&failed);
        let mut shared = Shared {
            now: Instant::now(),
            reachable,
            together: failed
                .iter()
                .filter(|(record, _)| !write.is_individual(record))
                .count(),
            delays: BTreeMap::new(),
            detail: Arc::default(),
        };
        for (record, fault) in failed {
            self.assess_record(write, record, fault, &mut shared, &mut assessment)
                .await;
        }
        assessment
    }

    /// Adds the write to the track record.
    fn observe(&self, write: &Write<'_>, committed: &[Committed], failed: &Failed) {
        let mut tries = FirstTries::default();
        for record in committed
            .iter()
            .filter(|record| write.is_first_try(record.identity()))
        {
            if let Some(destination) = record.stored_anew_at() {
                tries.add(destination, true);
            }
        }
        for (record, fault) in failed {
            if fault.is_unclear() && write.is_first_try(record.identity()) {
                tries.add(record.destination(), false);
            }
        }
        self.track_record.lock().add(&tries, !committed.is_empty());
    }

    /// Notes a write that stored nothing. Messages that have failed alone before say nothing about
    /// the sink.
    fn note_outage(&self, write: &Write<'_>, failed: &Failed) {
        let mut track_record = self.track_record.lock();
        let mut weight = 0;
        for (record, fault) in failed {
            let history = write.history(record.identity());
            weight = weight.max(match cause_of(fault) {
                Cause::PartitionDown => continue,
                _ if history.is_isolated || history.is_throttled_alone() => 0,
                Cause::SinkDown => FAILURES_OF_AN_OUTAGE,
                Cause::Unclear | Cause::Throttled => 1,
            });
        }
        track_record.failures_in_a_row = track_record.failures_in_a_row.saturating_add(weight);
        if let Some((_, fault)) = failed
            .iter()
            .find(|(_, fault)| cause_of(fault) != Cause::PartitionDown)
        {
            track_record.last_error = Some(fault.detail().into());
        }
    }

    /// Lets a known good record stand in for another message, if a failure would not count without
    /// one.
    async fn rehearse_if_needed(&self, write: &Write<'_>, failed: &Failed) {
        let lacks_witness = |(record, fault): &(Admitted, Fault)| {
            let history = write.history(record.identity());
            fault.is_unclear()
                && history.is_isolated
                && !self
                    .track_record
                    .lock()
                    .evidence
                    .has_witness(&history.case, record.destination())
        };
        if self.settings.strict || !failed.iter().any(lacks_witness) {
            return;
        }
        if let Some(is_accepted) = self.writer.rehearse().await {
            let mut tries = FirstTries::default();
            tries.add(Destination::default(), is_accepted);
            self.track_record.lock().add(&tries, is_accepted);
        }
    }

    fn log(&self, failed: &Failed) {
        let Some((record, fault)) = failed.first() else {
            return;
        };
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL) {
            return;
        }
        *logged_at = Some(Instant::now());
        drop(logged_at);
        let stream_sequence = record.identity().sequence;
        let count = failed.len();
        let error = fault.detail();
        match cause_of(fault) {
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

    async fn assess_record(
        &self,
        write: &Write<'_>,
        record: Admitted,
        fault: Fault,
        shared: &mut Shared,
        assessment: &mut Assessment,
    ) {
        let identity = record.identity();
        let mut history = write.history(identity);
        let attempts = history.case.counted();
        let (witness, others_pass) =
            self.note_failure(write, &record, &fault, &mut history, shared);
        let waiting_since = history.last.map_or(shared.now, |last| last.waiting_since);
        // The missing row may be on its way.
        let grace = matches!(fault, Fault::MissingReference { .. })
            .then(|| waiting_since + self.settings.retry.max);
        let is_conclusive = witness == Witness::AnotherCommitted && history.case.is_conclusive();
        let may_end = is_conclusive && grace.is_none_or(|grace| grace <= shared.now);
        let failure = Failure::new(fault, attempts, witness);
        let max_attempts = if may_end {
            self.settings.max_attempts
        } else {
            u32::MAX
        };
        let disposition = decide(&failure, max_attempts);
        let fault = failure.fault;
        debug!(
            stream_sequence = identity.sequence,
            ?disposition,
            detail = fault.detail(),
            "the record is not committed"
        );
        self.note_waiting(identity, &fault, &history, shared);
        match disposition {
            Disposition::Refuse(refusal) => {
                refusals::reject(&self.parking, &self.writer, record, refusal)
            }
            Disposition::Exhausted => match self.writer.recall(record).await {
                Recollection::Stored(committed) => assessment.remembered.push(committed),
                Recollection::Absent(record) => {
                    self.exhaust(record, history.case.counted(), &fault)
                }
                Recollection::NoResponse(record) => {
                    assessment.waiting.push(Tried {
                        record,
                        history,
                        due: Instant::now() + self.delays.retry(history.backoff_step),
                    });
                }
            },
            Disposition::Hold => {
                assessment
                    .hold
                    .get_or_insert_with(|| fault.detail().to_owned());
                assessment.waiting.push(Tried {
                    record,
                    history,
                    due: shared.now,
                });
            }
            Disposition::Retry { counted, alone } => {
                let is_split = alone && !write.is_individual(&record);
                if is_split || (alone && write.size == 1) {
                    history.largest_batch = history
                        .largest_batch
                        .min(shared.together.div_ceil(2).max(1));
                }
                let has_used_attempts =
                    counted && history.case.counted() >= self.settings.max_attempts;
                let step = match (is_split, has_used_attempts) {
                    // The sink works, so the search for the cause need not wait.
                    (true, _) if others_pass => None,
                    (true, _) => Some(1),
                    (false, true) => Some(STEP_AFTER_ATTEMPTS),
                    (false, false) => Some(self.next_step(&mut history, others_pass)),
                };
                let delay = step.map(|step| {
                    *shared
                        .delays
                        .entry(step)
                        .or_insert_with(|| self.delays.retry(step))
                });
                let delay = delay
                    .max(fault.retry_after())
                    .unwrap_or_default()
                    .min(LONGEST_WAIT);
                let due =
                    (shared.now + delay).max(grace.filter(|_| is_conclusive).unwrap_or(shared.now));
                let stays = self.settings.temporary_failure_action
                    == TemporaryFailureAction::HoldBatch
                    || cause_of(&fault) == Cause::SinkDown
                    || !self.settler.may_give_back(&identity);
                let list = if stays {
                    &mut assessment.waiting
                } else {
                    &mut assessment.given_back
                };
                list.push(Tried {
                    record,
                    history,
                    due,
                });
            }
        }
    }

    /// Adds a failure to the history. Returns the witness for it, and whether the sink has stored
    /// anything since the previous try.
    fn note_failure(
        &self,
        write: &Write<'_>,
        record: &Admitted,
        fault: &Fault,
        history: &mut History,
        shared: &Shared,
    ) -> (Witness, bool) {
        let cause = cause_of(fault);
        let mut track_record = self.track_record.lock();
        let others_pass = history.has_seen_success(track_record.successes);
        history.failures = history.failures.saturating_add(1);
        history.failures_among_successes = history
            .failures_among_successes
            .saturating_add(others_pass.into());
        history.last = Some(LastFailure {
            cause,
            at: shared.now,
            waiting_since: history.last.map_or(shared.now, |last| last.waiting_since),
            successes: track_record.successes,
        });
        let is_individual = write.is_individual(record);
        // A record that only met a busy or absent destination is still as good as a new one.
        history.is_isolated |= is_individual
            && (cause == Cause::Unclear
                || (cause == Cause::SinkDown && shared.reachable != Witness::None));
        let has_witness = match cause {
            Cause::SinkDown => return (shared.reachable, others_pass),
            Cause::Unclear => {
                is_individual
                    && !self.settings.strict
                    && track_record
                        .evidence
                        .assess(&mut history.case, record.destination())
            }
            Cause::Throttled => history.is_throttled_alone(),
            Cause::PartitionDown => false,
        };
        self.metrics
            .attempts_counted
            .add(usize::from(has_witness && cause == Cause::Unclear));
        self.metrics
            .throttled
            .add(usize::from(cause == Cause::Throttled));
        (
            if has_witness {
                Witness::AnotherCommitted
            } else {
                Witness::None
            },
            others_pass,
        )
    }

    /// The next step of the backoff. While nothing succeeds the trials have the backoff, so that
    /// all records are due when an outage ends. A strict lane and a partition have no trials.
    fn next_step(&self, history: &mut History, others_pass: bool) -> u32 {
        if others_pass
            || self.settings.strict
            || history.cause() == Some(Cause::PartitionDown)
            || history.backoff_step == 0
        {
            history.backoff_step = history.backoff_step.saturating_add(1);
        }
        history.backoff_step
    }

    /// Tells readiness why the record waits.
    fn note_waiting(
        &self,
        identity: Identity,
        fault: &Fault,
        history: &History,
        shared: &mut Shared,
    ) {
        let in_hand = &self.in_hand;
        if let Fault::PlaceDown {
            place: partition,
            detail,
        } = fault
        {
            in_hand.wait_for_place(&identity, partition, detail);
        }
        if *shared.detail != *fault.detail() {
            shared.detail = fault.detail().into();
        }
        in_hand.note_waiting(
            identity,
            Wait::new(history, Arc::clone(&shared.detail), shared.now),
        );
    }

    /// Rejects a record whose failures chance cannot explain.
    fn exhaust(&self, record: Admitted, attempts: u32, fault: &Fault) {
        warn!(
            stream_sequence = record.identity().sequence,
            subject = record.envelope().subject,
            attempts,
            error = fault.detail(),
            "the sink keeps failing for this message while it stores others, so it needs a dead letter"
        );
        self.parking.reject(record.reject(Rejection {
            stage: Stage::Delivery,
            reason: ReasonCode::AttemptsExhausted,
            error_type: ErrorType::AttemptsExhausted,
            detail: format!(
                "{attempts} attempts failed while the sink worked for others; the last: {}",
                fault.detail()
            ),
            quote: None,
        }));
    }

    /// Gives up on a record that the operator has listed in `delivery.dead_letter_sequences`.
    pub(super) async fn abandon(&self, record: Admitted) {
        let record = match self.writer.recall(record).await {
            Recollection::Stored(committed) => {
                return self.settler.acknowledge(vec![committed]).await;
            }
            // The operator has decided. At worst the message is in the sink too.
            Recollection::Absent(record) | Recollection::NoResponse(record) => record,
        };
        let identity = record.identity();
        let error = self
            .in_hand
            .with_waiting(|waiting| waiting.error_of(&identity))
            .unwrap_or_default();
        warn!(
            stream_sequence = identity.sequence,
            subject = record.envelope().subject,
            error = &*error,
            "the message is listed in delivery.dead_letter_sequences, so it needs a dead letter"
        );
        self.parking.reject(record.reject(Rejection {
            stage: Stage::Delivery,
            reason: ReasonCode::Abandoned,
            error_type: ErrorType::AttemptsExhausted,
            detail: format!("listed in delivery.dead_letter_sequences; the last error: {error}"),
            quote: None,
        }));
    }
}

const fn cause_of(fault: &Fault) -> Cause {
    if fault.is_throttling() {
        Cause::Throttled
    } else if matches!(fault, Fault::SinkDown { .. }) {
        Cause::SinkDown
    } else if matches!(fault, Fault::PlaceDown { .. }) {
        Cause::PartitionDown
    } else {
        Cause::Unclear
    }
}
