//! Applies the rule of blame to the failures of one write (docs/internals/guarantees.md#blame).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tracing::{debug, warn};

use super::attempts::{Cause, History, LastFailure};
use super::core::Core;
use super::hold::probe;
use super::refusals;
use super::round::Tried;
use super::settings::TemporaryFailureAction;
use super::waiting::Wait;
use crate::delivery::{Admitted, Committed, Recollection, Rejection};
use crate::disposition::{
    Destination, Disposition, Evidence, Failure, Fault, FirstTries, Witness, decide,
};
use crate::envelope::Identity;
use crate::reason::{ErrorType, ReasonCode, Stage};

/// The longest wait that a destination can ask for.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// After this many failed writes of new messages in a row, jetsink suspects the sink.
pub(super) const FAILURES_OF_AN_OUTAGE: u32 = 3;
/// The log has at most one line about a failed write in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The delay of `delivery.retry` for a message that has had its attempts, while chance can still explain them. It can take
/// hundreds of tries, and each needs another stored message anyway.
const STEP_AFTER_ATTEMPTS: u32 = 2;

/// Records with their faults.
pub(super) type Failed = Vec<(Admitted, Fault)>;

/// What the sink has stored and failed lately.
#[derive(Debug, Default)]
pub(super) struct TrackRecord {
    /// Writes that stored something.
    pub(super) successes: u64,
    /// Failed writes of new messages since then. A sink that says it is down adds [`FAILURES_OF_AN_OUTAGE`] at once.
    pub(super) failures_in_a_row: u32,
    /// The last of these errors.
    pub(super) last_error: Option<Arc<str>>,
    evidence: Evidence,
    logged_at: Option<Instant>,
}

/// One write whose failures must be judged.
pub(super) struct Blame<'a> {
    pub(super) core: &'a Core,
    pub(super) histories: &'a HashMap<Identity, History>,
    /// How many records the write had.
    pub(super) size: usize,
}

/// What became of the records that failed, except those that are rejected.
#[derive(Debug, Default)]
pub(super) struct Judged {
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
    /// The delay of each step. With their own jitter the records of one batch would come back as many small batches.
    delays: BTreeMap<u32, Duration>,
    detail: Arc<str>,
}

impl Blame<'_> {
    pub(super) async fn judge_write(&self, committed: &[Committed], failed: Failed) -> Judged {
        self.observe(committed, &failed);
        let mut judged = Judged::default();
        if failed.is_empty() {
            return judged;
        }
        judged.has_failure = true;
        judged.may_be_outage = failed
            .iter()
            .any(|(_, fault)| cause_of(fault) != Cause::PartitionDown);
        let mut reachable = Witness::ProbePassed;
        if committed.is_empty() {
            if failed
                .iter()
                .any(|(_, fault)| cause_of(fault) == Cause::SinkDown)
                && probe(self.core).await.is_err()
            {
                reachable = Witness::None;
            } else {
                self.note_outage(&failed);
                self.rehearse_if_needed(&failed).await;
            }
        }
        self.log(&failed);
        let mut shared = Shared {
            now: Instant::now(),
            reachable,
            together: failed
                .iter()
                .filter(|(record, _)| !self.is_individual(record))
                .count(),
            delays: BTreeMap::new(),
            detail: Arc::default(),
        };
        for (record, fault) in failed {
            self.judge(record, fault, &mut shared, &mut judged).await;
        }
        judged
    }

    fn history(&self, identity: Identity) -> History {
        self.histories.get(&identity).copied().unwrap_or_default()
    }

    fn is_first_try(&self, identity: Identity) -> bool {
        self.histories.is_empty() || !self.history(identity).is_isolated
    }

    fn is_individual(&self, record: &Admitted) -> bool {
        self.size == 1 || record.failed_individually()
    }

    /// Adds the write to the track record.
    fn observe(&self, committed: &[Committed], failed: &Failed) {
        let mut tries = FirstTries::default();
        for record in committed
            .iter()
            .filter(|record| self.is_first_try(record.identity()))
        {
            if let Some(destination) = record.stored_anew_at() {
                tries.add(destination, true);
            }
        }
        for (record, fault) in failed {
            if fault.is_unclear() && self.is_first_try(record.identity()) {
                tries.add(record.destination(), false);
            }
        }
        self.core
            .track_record
            .lock()
            .add(&tries, !committed.is_empty());
    }

    /// Notes a write that stored nothing. Messages that have failed alone before say nothing about the sink.
    fn note_outage(&self, failed: &Failed) {
        let mut track_record = self.core.track_record.lock();
        let mut weight = 0;
        for (record, fault) in failed {
            let history = self.history(record.identity());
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

    /// Lets a known good record stand in for another message, if a failure would not count without one.
    async fn rehearse_if_needed(&self, failed: &Failed) {
        let core = self.core;
        let lacks_witness = |(record, fault): &(Admitted, Fault)| {
            let history = self.history(record.identity());
            fault.is_unclear()
                && history.is_isolated
                && !core
                    .track_record
                    .lock()
                    .evidence
                    .has_witness(&history.case, record.destination())
        };
        if core.settings.strict || !failed.iter().any(lacks_witness) {
            return;
        }
        if let Ok(Some(is_accepted)) =
            timeout(core.settings.write_timeout, core.ports.sink.rehearse()).await
        {
            let mut tries = FirstTries::default();
            tries.add(Destination::default(), is_accepted);
            core.track_record.lock().add(&tries, is_accepted);
        }
    }

    fn log(&self, failed: &Failed) {
        let Some((record, fault)) = failed.first() else {
            return;
        };
        let mut track_record = self.core.track_record.lock();
        if track_record
            .logged_at
            .is_some_and(|logged_at| logged_at.elapsed() < LOG_INTERVAL)
        {
            return;
        }
        track_record.logged_at = Some(Instant::now());
        drop(track_record);
        let (stream_sequence, count, error) =
            (record.identity().sequence, failed.len(), fault.detail());
        match cause_of(fault) {
            Cause::Throttled => {
                let requests_per_second = self.core.pacer.rate().map(f64::round);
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

    async fn judge(
        &self,
        record: Admitted,
        fault: Fault,
        shared: &mut Shared,
        judged: &mut Judged,
    ) {
        let core = self.core;
        let identity = record.identity();
        let mut history = self.history(identity);
        let attempts = history.case.counted();
        let (witness, others_pass) = self.note_failure(&record, &fault, &mut history, shared);
        let waiting_since = history.last.map_or(shared.now, |last| last.waiting_since);
        // The missing row may be on its way.
        let grace = matches!(fault, Fault::MissingReference { .. })
            .then(|| waiting_since + core.settings.retry.max);
        let is_conclusive = witness == Witness::AnotherCommitted && history.case.is_conclusive();
        let may_end = is_conclusive && grace.is_none_or(|grace| grace <= shared.now);
        let failure = Failure::new(fault, attempts, witness);
        let disposition = decide(
            &failure,
            if may_end {
                core.settings.max_attempts
            } else {
                u32::MAX
            },
        );
        let fault = failure.fault;
        debug!(
            stream_sequence = identity.sequence,
            ?disposition,
            detail = fault.detail(),
            "the record is not committed"
        );
        self.note_waiting(identity, &fault, &history, shared);
        match disposition {
            Disposition::Refuse(refusal) => refusals::reject(core, record, refusal),
            Disposition::Exhausted => {
                match record
                    .recall(&*core.ports.sink, core.settings.write_timeout)
                    .await
                {
                    Recollection::Stored(committed) => judged.remembered.push(committed),
                    Recollection::Absent(record) => {
                        exhaust(core, record, history.case.counted(), &fault)
                    }
                    Recollection::NoResponse(record) => {
                        judged.waiting.push(Tried {
                            record,
                            history,
                            due: Instant::now() + core.delay(history.backoff_step),
                        });
                    }
                }
            }
            Disposition::Hold => {
                judged.hold.get_or_insert_with(|| fault.detail().to_owned());
                judged.waiting.push(Tried {
                    record,
                    history,
                    due: shared.now,
                });
            }
            Disposition::Retry { counted, alone } => {
                let is_split = alone && !self.is_individual(&record);
                if is_split || (alone && self.size == 1) {
                    history.largest_batch = history
                        .largest_batch
                        .min(shared.together.div_ceil(2).max(1));
                }
                let step = match (
                    is_split,
                    counted && history.case.counted() >= core.settings.max_attempts,
                ) {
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
                        .or_insert_with(|| core.delay(step))
                });
                let delay = delay
                    .max(fault.retry_after())
                    .unwrap_or_default()
                    .min(LONGEST_WAIT);
                let due =
                    (shared.now + delay).max(grace.filter(|_| is_conclusive).unwrap_or(shared.now));
                let stays = core.settings.temporary_failure_action
                    == TemporaryFailureAction::HoldBatch
                    || cause_of(&fault) == Cause::SinkDown
                    || !core.may_give_back(&identity);
                let list = if stays {
                    &mut judged.waiting
                } else {
                    &mut judged.given_back
                };
                list.push(Tried {
                    record,
                    history,
                    due,
                });
            }
        }
    }

    /// Adds a failure to the history. Returns the witness for it, and whether the sink has stored anything since the previous try.
    fn note_failure(
        &self,
        record: &Admitted,
        fault: &Fault,
        history: &mut History,
        shared: &Shared,
    ) -> (Witness, bool) {
        let cause = cause_of(fault);
        let mut track_record = self.core.track_record.lock();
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
        let is_individual = self.is_individual(record);
        // A record that only met a busy or absent destination is still as good as a new one.
        history.is_isolated |= is_individual
            && (cause == Cause::Unclear
                || (cause == Cause::SinkDown && shared.reachable != Witness::None));
        let has_witness = match cause {
            Cause::SinkDown => return (shared.reachable, others_pass),
            Cause::Unclear => {
                is_individual
                    && !self.core.settings.strict
                    && track_record
                        .evidence
                        .assess(&mut history.case, record.destination())
            }
            Cause::Throttled => history.is_throttled_alone(),
            Cause::PartitionDown => false,
        };
        self.core
            .metrics
            .attempts_counted
            .add(usize::from(has_witness && cause == Cause::Unclear));
        self.core
            .metrics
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

    /// The next step of the backoff. While nothing succeeds the trials have the backoff, so that all records are due when an
    /// outage ends. A strict lane and a partition have no trials.
    fn next_step(&self, history: &mut History, others_pass: bool) -> u32 {
        if others_pass
            || self.core.settings.strict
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
        let in_hand = &self.core.in_hand;
        if let Fault::PlaceDown { place, detail } = fault {
            in_hand.wait_for_place(&identity, place, detail);
        }
        if *shared.detail != *fault.detail() {
            shared.detail = fault.detail().into();
        }
        in_hand.note_waiting(
            identity,
            Wait::new(history, Arc::clone(&shared.detail), shared.now),
        );
    }
}

impl TrackRecord {
    fn add(&mut self, tries: &FirstTries, has_stored: bool) {
        self.evidence.observe(tries);
        if has_stored {
            self.successes += 1;
            self.failures_in_a_row = 0;
            self.last_error = None;
        }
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

/// Rejects a record whose failures chance cannot explain.
fn exhaust(core: &Core, record: Admitted, attempts: u32, fault: &Fault) {
    warn!(
        stream_sequence = record.identity().sequence,
        subject = record.envelope().subject,
        attempts,
        error = fault.detail(),
        "the sink keeps failing for this message while it stores others, so it needs a dead letter"
    );
    core.reject(record.reject(Rejection {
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
