//! A refused message gets its dead letter. But a sink that refuses nearly everything can be broken
//! itself: its table has a new column, or its endpoint another format. So the messages first wait
//! for a repair, as in an outage (adr/0015). `refusal_breaker.rs` decides which messages wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{Admitted, Committed, Origin};
use jetsink_disposition::{Fault, Refusal, WaitLimits};
use jetsink_message::envelope::REDRIVE_COUNT_HEADER;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::error;

use super::refusal_breaker::{RefusalBreaker, SuccessfulWrite};
use super::wait_report::{describe_no_limit, format_deadline};
use crate::context::RunnerContext;
use crate::dead_letters::{Parking, RejectionEvent};
use crate::writer::SinkWriter;

/// What readiness says once jetsink has given up on a sink that refuses everything.
const PAST_LIMIT_TEXT: &str = "the sink refuses nearly every message, and delivery.give_up_after has passed: \
    refused messages become dead letters at once, until the sink or the producer is repaired";

/// Records with their faults.
pub(crate) type FailedRecords = Vec<(Admitted, Fault)>;

/// Rejects refused records, or lets them wait. All rounds share it.
#[derive(Debug)]
pub(crate) struct Refusals {
    state: Mutex<RefusalBreaker>,
    /// Whether the sink has stored a message since the start, so that its settings fit some
    /// messages.
    has_stored: AtomicBool,
    /// Allows one line every 600 seconds.
    past_limit_log: LogThrottle<600>,
    context: Arc<RunnerContext>,
    writer: Arc<SinkWriter>,
    parking: Arc<Parking>,
}

/// The state that the writes of one batch, a *round*, share about their refusals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundRefusals {
    /// When the round began.
    began: Instant,
    /// Whether refused messages are rejected without a wait, for example because the sink has shown
    /// that it still accepts a known good record.
    are_final: bool,
    /// The breaker as it was when the latest write began.
    before_write: RefusalBreaker,
}

impl Refusals {
    pub(crate) fn new(
        context: &Arc<RunnerContext>,
        writer: &Arc<SinkWriter>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            state: Mutex::default(),
            has_stored: AtomicBool::new(false),
            past_limit_log: LogThrottle::default(),
            context: Arc::clone(context),
            writer: Arc::clone(writer),
            parking: Arc::clone(parking),
        }
    }

    pub(crate) fn begin_round(&self, are_final: bool) -> RoundRefusals {
        RoundRefusals {
            began: Instant::now(),
            are_final,
            before_write: *self.state.lock(),
        }
    }

    pub(crate) fn begin_write(&self, round: &mut RoundRefusals) {
        round.before_write = *self.state.lock();
    }

    pub(crate) fn note_new_binding(&self) {
        self.state.lock().forget_sequences();
    }

    /// Returns a function that says whether the refused message with a stream sequence still waits.
    pub(crate) fn still_waits(&self, now: Instant) -> impl Fn(u64) -> bool + use<> {
        let state = *self.state.lock();
        move |sequence| state.must_wait(sequence, now)
    }

    /// Returns whether the sink has stored nothing since a mass refusal.
    pub(crate) fn is_open(&self) -> bool {
        self.state.lock().is_open()
    }

    /// Returns whether newer messages may pass a refused message of their key to end a mass
    /// refusal. The refused message then needs its dead letter at once, so the earlier letters must
    /// be confirmed.
    pub(crate) fn may_be_overtaken(&self) -> bool {
        self.is_open() && self.context.unacked.usage().parked.messages == 0
    }

    /// Returns whether the limit has passed, and the sink has stored nothing since the mass
    /// refusal.
    pub(crate) fn has_given_up(&self) -> bool {
        let state = self.state.lock();
        state.is_open() && state.is_past_limit(Instant::now())
    }

    /// Returns the text for readiness after the limit, until the sink stores a message or the
    /// refusals end.
    pub(crate) fn past_limit(&self) -> Option<&'static str> {
        (self.has_given_up() && !self.state.lock().have_refusals_ceased(Instant::now()))
            .then_some(PAST_LIMIT_TEXT)
    }

    /// Rejects the refused records of one write that need not wait. Returns all other failures, in
    /// the order of the write.
    pub(crate) async fn sort_out(
        &self,
        committed: &[Committed],
        failed: FailedRecords,
        limits: &WaitLimits,
        round: &mut RoundRefusals,
    ) -> FailedRecords {
        self.state.lock().limit = limits.refused;
        self.note_stored(committed, &failed, round.began);
        if !round.are_final && self.would_wait(&failed) && self.writer.still_accepts().await {
            round.are_final = true;
            // `release` covers the waiting messages, and all messages up to a sequence. No message
            // has sequence 0, so later refusals wait again.
            self.state.lock().release(0);
        }
        let now = Instant::now();
        // In strict order, a refused message must not get another try behind a newer message.
        let stored = committed.iter().map(|record| record.identity().sequence);
        let overtaken_below = stored.max();
        let settings = &self.context.settings;
        // Concurrent requests never have the same key.
        let may_share_keys =
            settings.keeps_order_after_failures() && !settings.allows_concurrent_requests();
        let mut others = Vec::new();
        for (record, fault) in failed {
            let (Fault::Refused(refusal) | Fault::RefusedSomewhere(refusal)) = fault else {
                others.push((record, fault));
                continue;
            };
            let is_overtaken = overtaken_below.is_some_and(|end| record.identity().sequence < end);
            let is_final = round.are_final || (is_overtaken && settings.strict);
            let waits = !is_final && self.note_refused(&mut self.state.lock(), &record, now);
            // A repair that came after the refusal can have ended the wait during the write.
            let may_be_outdated = committed.is_empty()
                && self.may_wait(&record)
                && round
                    .before_write
                    .must_wait(record.identity().sequence, now);
            if waits || may_be_outdated {
                others.push((record, Fault::Refused(refusal)));
            } else if is_overtaken && may_share_keys {
                self.parking
                    .reject_overtaken(RejectionEvent::Refused, record.refuse(refusal));
            } else {
                reject(&self.parking, record, refusal);
            }
        }
        if self.past_limit().is_some() && self.past_limit_log.is_due() {
            error!(
                sink = self.writer.sink_name(),
                "{PAST_LIMIT_TEXT}; jetsink status shows how to redrive them"
            );
        }
        others
    }

    /// Notes the stored records of a write as evidence that the sink works.
    fn note_stored(&self, committed: &[Committed], failed: &FailedRecords, began: Instant) {
        let sequences = committed.iter().map(|record| record.identity().sequence);
        let Some(newest) = sequences.max() else {
            return;
        };
        self.has_stored.store(true, Ordering::Relaxed);
        let refused_after = refused(failed)
            .filter(|record| record.identity().sequence > newest && self.may_wait(record))
            .count();
        let stored = SuccessfulWrite {
            began,
            newest,
            refused_after,
        };
        self.state.lock().note_stored(stored, Instant::now());
    }

    /// Returns whether any refused record would have to wait, without changing the state.
    fn would_wait(&self, failed: &FailedRecords) -> bool {
        let mut state = *self.state.lock();
        refused(failed).any(|record| self.note_refused(&mut state, record, Instant::now()))
    }

    /// Counts the refusal in `state` if a repair could help, and returns whether the record must
    /// wait.
    fn note_refused(&self, state: &mut RefusalBreaker, record: &Admitted, now: Instant) -> bool {
        let headers = &record.envelope().headers;
        let is_redriven = headers.get(REDRIVE_COUNT_HEADER).is_some();
        self.may_wait(record) && state.note_refused(record.identity().sequence, is_redriven, now)
    }

    /// False if `dead_letter.breaker` decides instead, or if no repair of the destination would
    /// help: the sink cannot encode the record although its settings fit other messages, or the
    /// record's row can only come behind it.
    fn may_wait(&self, record: &Admitted) -> bool {
        let is_beyond_repair = match record.failure_origin() {
            Origin::Encoding => self.has_stored.load(Ordering::Relaxed),
            Origin::MissingRow | Origin::Absent(_) => true,
            Origin::Response | Origin::Lock | Origin::HeldBack(_) => false,
        };
        self.context.settings.breaker.is_none() && !is_beyond_repair
    }

    /// Converts a refusal into an outage of the sink, so that its record waits and is tried again.
    /// The text says when the wait ends.
    pub(crate) fn as_outage(&self, refusal: &Fault, limits: &WaitLimits) -> Fault {
        let deadline = self.state.lock().deadline();
        let end = match (deadline, limits.exemption) {
            (Some(deadline), _) => format!(
                "until {}, and then makes dead letters (delivery.give_up_after)",
                format_deadline(deadline, &*self.context.clock)
            ),
            (None, None) => describe_no_limit(None).to_owned(),
            (None, exemption) => format!(
                "{}; if the messages are wrong, set dead_letter.breaker",
                describe_no_limit(exemption)
            ),
        };
        Fault::sink_down(format!(
            "the sink refuses nearly every message, so jetsink waits for a repair {end}; the last \
             refusal: {}",
            refusal.detail()
        ))
    }
}

fn refused(failed: &FailedRecords) -> impl Iterator<Item = &Admitted> {
    failed
        .iter()
        .filter_map(|(record, fault)| fault.is_refusal().then_some(record))
}

/// Rejects a record that the sink refuses.
pub(super) fn reject(parking: &Parking, record: Admitted, refusal: Refusal) {
    parking.log_and_reject(RejectionEvent::Refused, record.refuse(refusal));
}
