//! Gathers the evidence about the failures of one write, and carries out what
//! [`next_step`] decides (docs/internals/guarantees.md#blame).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::key_order::KeyOrder;
use super::refusals::{self, Failed};
use super::track_record::{Failure, TrackRecord};
use super::verdicts::{Exhaustion, Verdicts};
use super::writer::Writer;
use crate::delivery::{Admitted, Committed, Origin};
use crate::disposition::backpressure::Hindrance;
use crate::disposition::{
    Awaits, Cause, Company, Destination, DestinationState, Exemption, Fault, FirstTries, History,
    Rules, Step, Symptom, WaitLimits, next_step, step_after_hold_back,
};
use crate::message::envelope::Identity;
use crate::runner::dead_letters::Parking;
use crate::runner::delays::Delays;
use crate::runner::in_hand::InHand;
use crate::runner::settings::{DeliverySettings, TemporaryFailureAction};
use crate::runner::settlement::Settler;
use crate::runner::waiting::Wait;
use crate::runner::work::Tried;
use crate::telemetry::Metrics;

/// The log has at most one line about a failed write in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Decides what follows from failed writes. All rounds share it.
pub(in crate::runner) struct Blame {
    pub(super) track_record: Arc<Mutex<TrackRecord>>,
    pub(super) verdicts: Verdicts,
    /// `None` unless each key keeps its order.
    pub(super) key_order: Option<Arc<KeyOrder>>,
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
    /// The write had only one record.
    pub(super) is_single: bool,
}

/// What became of the records that are not stored, except those that are rejected.
#[derive(Debug, Default)]
pub(super) struct Assessment {
    pub(super) waiting: Vec<Tried>,
    pub(super) given_back: Vec<Tried>,
    /// Records that the sink has, although their writes failed.
    pub(super) remembered: Vec<Committed>,
    /// Why the sink cannot be reached, if it cannot.
    pub(super) hold: Option<String>,
    pub(super) has_failure: bool,
    /// Whether a failure concerns more than one partition, or a destination that is known to fail.
    pub(super) may_be_outage: bool,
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
            track_record: Arc::new(Mutex::new(TrackRecord::new(Instant::now()))),
            verdicts: Verdicts::new(writer, parking, in_hand),
            key_order: KeyOrder::new(writer.sink(), settings).map(Arc::new),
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

    /// The settings of the decision, with the limits that the bound stream allows.
    pub(super) fn rules(&self) -> Rules {
        let settings = &self.settings;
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

    /// Adds a write to the track record, and decides about each record that it has not stored.
    pub(super) async fn assess(
        &self,
        write: &Write<'_>,
        committed: &[Committed],
        failed: Failed,
        held_back: Vec<(Admitted, Hindrance)>,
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
                assessment.waiting.push(Tried {
                    record,
                    history,
                    due: shared.now,
                });
                continue;
            }
            let step = self.decide(write, &record, &fault, &mut shared);
            self.carry_out(record, step, &fault, &mut assessment).await;
        }
        for (record, hindrance) in held_back {
            let history = write.history(record.identity());
            self.hold_back(record, history, hindrance, &mut shared, &mut assessment);
        }
        assessment
    }

    fn is_follower(&self, record: &Admitted) -> bool {
        let key_order = self.key_order.as_ref();
        key_order.is_some_and(|key_order| key_order.is_follower(record))
    }

    /// Adds the write to the track record.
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
        let mut track_record = self.track_record.lock();
        track_record.add(&unclear_tries, !committed.is_empty());
        track_record
            .availability
            .observe(all_tries.as_ref().unwrap_or(&unclear_tries));
        if let Some(tries) = &all_tries {
            track_record.destinations.observe(tries);
        }
        if !track_record.destinations.is_empty() {
            for record in committed {
                track_record.destinations.forget(record.destination());
            }
        }
    }

    /// The failures that can concern the whole sink.
    fn general_failures<'a>(&self, failed: &'a Failed) -> Vec<&'a (Admitted, Fault)> {
        let track_record = self.track_record.lock();
        let is_general = |(record, fault): &&(Admitted, Fault)| {
            Cause::of(fault) != Cause::PartitionDown
                && !track_record.destinations.is_failing(record.destination())
        };
        failed.iter().filter(is_general).collect()
    }

    /// Notes a write that stored nothing. Messages that have failed alone before say nothing about
    /// the sink. After a restart the server delivers those first, so a redelivered message says
    /// nothing either if the sink has other destinations.
    fn note_outage(&self, write: &Write<'_>, failed: &[&(Admitted, Fault)]) {
        let now = Instant::now();
        let mut track_record = self.track_record.lock();
        let is_suspect = |history: &History| history.is_isolated || history.is_throttled_alone();
        let successes = track_record.successes;
        let has_failed_before = |record: &Admitted| {
            // The lock is on its row or partition, and not on the table.
            let is_still_locked = record.failure_origin() == Origin::Lock
                && write
                    .history(record.identity())
                    .has_failed_while_others_passed(successes);
            let may_have_waited = record.envelope().delivery_count > 1
                && record.destination() != Destination::default()
                && write.is_individual(record);
            may_have_waited || is_still_locked || write.has(record.identity(), is_suspect)
        };
        let weights = failed
            .iter()
            .filter(|(record, _)| !has_failed_before(record))
            .map(|(_, fault)| track_record.weight_of(Cause::of(fault), now));
        let weight = weights.max().unwrap_or(0);
        track_record.add_failed_write(weight, now);
        if let Some((_, fault)) = failed.first() {
            track_record.last_error = Some(fault.detail().into());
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
        let identity = record.identity();
        let cause = Cause::of(fault);
        let company = match (write.is_single, record.failed_individually()) {
            (true, _) => Company::OnlyRecord,
            (_, true) => Company::OwnResult,
            (_, false) => Company::Shared(shared.together),
        };
        let failure = Failure {
            cause,
            destination: record.destination(),
            company,
            is_reachable: shared.is_reachable || cause != Cause::SinkDown,
            all_throttle: shared.all_throttle,
        };
        let mut history = write.history(identity);
        let error = shared.share(fault.detail());
        let seen = {
            let mut track_record = self.track_record.lock();
            let seen = track_record.note_failure(&mut history, failure, &shared.rules, shared.now);
            track_record
                .destinations
                .note_error(failure.destination, &error);
            seen
        };
        let is_attempt = seen.is_counted && cause == Cause::Unclear;
        self.metrics.attempts_counted.add(usize::from(is_attempt));
        self.metrics
            .throttled
            .add(usize::from(cause == Cause::Throttled));

        if let Fault::PlaceDown { place, detail } = fault {
            self.in_hand.wait_for_place(&identity, place, detail);
        }
        let is_destination_down =
            seen.destination != DestinationState::Unsuspected || fault.retry_after().is_some();
        let wait = Wait::new(&history, error, shared.now);
        self.in_hand
            .note_waiting(identity, wait.for_destination(is_destination_down));

        let delays = &mut shared.delays;
        let delay_of = |step| {
            *delays
                .entry(step)
                .or_insert_with(|| self.delays.retry(step))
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
            Step::Refuse(refusal) => refusals::reject(&self.parking, &self.writer, record, refusal),
            Step::Exhausted(history) => {
                let attempts = history.case.counted();
                match self
                    .verdicts
                    .exhaust(record, attempts, fault.detail())
                    .await
                {
                    Exhaustion::Rejected => {}
                    Exhaustion::Stored(committed) => assessment.remembered.push(committed),
                    Exhaustion::Undecided(record) => assessment.waiting.push(Tried {
                        record,
                        history,
                        due: Instant::now() + self.delays.retry(history.backoff_step),
                    }),
                }
            }
            Step::DestinationFailed => self.destination_failed(record),
            Step::Hold(history) => {
                assessment
                    .hold
                    .get_or_insert_with(|| fault.detail().to_owned());
                assessment.waiting.push(Tried {
                    record,
                    history,
                    due: Instant::now(),
                });
            }
            Step::Retry { history, due } => {
                let stays = self.settings.temporary_failure_action
                    == TemporaryFailureAction::HoldBatch
                    || Cause::of(fault) == Cause::SinkDown
                    || history.awaits == Awaits::Destination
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

    /// Lets a record wait that was not sent. That is no failure of the record, but it can be one
    /// of its destination.
    fn hold_back(
        &self,
        record: Admitted,
        mut history: History,
        hindrance: Hindrance,
        shared: &mut Shared,
        assessment: &mut Assessment,
    ) {
        let destination = record.destination();
        let (symptom, detail) = match hindrance {
            Hindrance::Share(_) => (None, "its destination has reached its limit of requests"),
            Hindrance::Paused(_) => (Some(Symptom::Busy), "its destination has asked for a pause"),
            Hindrance::Unresponsive(requests) => (
                Some(Symptom::Unresponsive(requests)),
                "its destination does not respond to the requests that are in flight",
            ),
        };
        let mut detail = detail.to_owned();
        let state = {
            let mut track_record = self.track_record.lock();
            if let Some(error) = track_record.destinations.last_error(destination) {
                detail = format!("{detail}; the last error of that destination: {error}");
            }
            history.note_held_back(track_record.successes, shared.now);
            let is_excused = shared.all_throttle && symptom == Some(Symptom::Busy);
            match symptom {
                Some(symptom) => track_record.note_symptom(
                    destination,
                    symptom,
                    is_excused,
                    &shared.rules,
                    shared.now,
                ),
                None => track_record.destinations.state(destination),
            }
        };
        let is_destination_down = symptom.is_some() || state != DestinationState::Unsuspected;
        let wait = Wait::new(&history, shared.share(&detail), shared.now);
        self.in_hand.with_waiting(|waiting| {
            waiting.insert_unsent(record.identity(), wait.for_destination(is_destination_down));
        });
        match step_after_hold_back(history, shared.now + hindrance.delay(), state) {
            Some((history, due)) => assessment.waiting.push(Tried {
                record,
                history,
                due,
            }),
            None => self.destination_failed(record),
        }
    }

    fn destination_failed(&self, record: Admitted) {
        self.track_record.lock().note_limit_reached();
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
