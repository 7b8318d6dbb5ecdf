//! Intake: pulls deliveries, takes them into memory, and decides where each goes.
//!
//! Most deliveries go straight to the output. During a *catch-up* they are held back until older,
//! unsettled messages have been redelivered. On *probation*, after repeated crashes, they are
//! pulled one at a time and gathered into batches. A message at the crash limit is settled without
//! being read.

mod catch_up;
mod crash_loop_guard;
mod probation_batch;
mod steady_flow;
mod unread;

use std::sync::Arc;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{Budget, Committed, ConsumerFacts, Marker, Received, Source, SourceError};
use jetsink_message::envelope::Body;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, info};

use self::catch_up::CatchUp;
pub(super) use self::catch_up::CatchUpPoll;
use self::crash_loop_guard::CrashLoopGuard;
use self::probation_batch::ProbationBatch;
use self::steady_flow::SteadyFlow;
pub(super) use self::unread::UnreadSettler;
use super::binding::{Durable, Unbound};
use super::context::RunnerContext;
use super::dead_letters::Parking;
use super::delivery_count::suspect_from;
use super::outcome::RunError;
use super::output::Output;
use super::settlement::{Redelivery, Settler};
use super::turns::{GatheredBatch, PULL_EXPIRY, ProbationWorkload};
use super::unacked::Arrival;
use super::work::Work;

/// The part of the loop that receives messages.
pub(super) struct Intake {
    source: Box<dyn Source>,
    /// Why the binding will end, once its open pulls have ended.
    ending: Option<SourceError>,
    crash_loop_guard: CrashLoopGuard,
    catch_up: CatchUp,
    probation_batch: ProbationBatch,
    steady_flow: SteadyFlow,
    /// How many messages the batches can have together.
    permits: usize,
    /// Whether the stream of the bound durable, or of the last one, makes deletion markers.
    stream_makes_markers: bool,
    sink_takes_markers: bool,
    /// Messages that are routed again: the sink did not say in time whether it has them, or they
    /// turned out to be below the crash limit.
    pending_lookups: Vec<Received>,
    /// The tasks that settle markers and unread messages. A task returns its message if it could
    /// not decide.
    tasks: JoinSet<Option<Box<Received>>>,
    unread_settler: Arc<UnreadSettler>,
    context: Arc<RunnerContext>,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
}

/// The event that has ended a call of [`Intake::next_event`].
#[derive(Debug)]
pub(super) enum IntakeEvent {
    /// A pull has returned these deliveries, perhaps none.
    Pulled(Vec<Received>),
    /// The sink does not say whether it has a message.
    SinkUnresponsive,
    /// The state of the durable, for [`Intake::continue_catch_up`].
    CatchUpResponse(CatchUpPoll),
    /// The connection or the durable does not work at the moment.
    PullFailed,
    /// Something that the intake has handled itself.
    Handled,
}

impl Intake {
    pub(super) fn new(
        unread_settler: UnreadSettler,
        context: &Arc<RunnerContext>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            source: Box::new(Unbound),
            ending: None,
            crash_loop_guard: CrashLoopGuard::new(0, context.binding.crash_limit()),
            catch_up: CatchUp::new(context),
            probation_batch: ProbationBatch::new(&context.settings),
            steady_flow: SteadyFlow::default(),
            permits: 0,
            stream_makes_markers: false,
            sink_takes_markers: unread_settler.sink_takes_markers(),
            pending_lookups: Vec::new(),
            tasks: JoinSet::new(),
            unread_settler: Arc::new(unread_settler),
            context: Arc::clone(context),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
        }
    }

    /// Continues with the source of a new binding.
    pub(super) fn bind(
        &mut self,
        mut source: Box<dyn Source>,
        durable: &Durable,
        permits: usize,
        crash_limit: u64,
        output: &mut Output,
    ) {
        self.flush_probation_batch(output);
        output.set_suspect_from(suspect_from(crash_limit));
        self.catch_up.bind(durable, crash_limit, output);
        self.permits = permits;
        self.stream_makes_markers = durable.stream_makes_markers;
        self.crash_loop_guard = CrashLoopGuard::new(permits, crash_limit);
        for left_behind in durable
            .left_behind
            .into_iter()
            .chain(source.take_left_behind())
        {
            self.crash_loop_guard
                .note_left_behind(left_behind, Instant::now());
        }
        self.source = source;
    }

    /// Drops the source. Returns the deliveries that it had not handed over yet.
    pub(super) fn unbind(&mut self) -> Vec<Received> {
        self.ending = None;
        std::mem::replace(&mut self.source, Box::new(Unbound)).take_rest()
    }

    /// Ends the binding when the open pulls have ended, so that their messages need no second
    /// delivery.
    pub(super) fn end_after_open_pulls(&mut self, why: SourceError) {
        self.ending.get_or_insert(why);
    }

    pub(super) const fn is_ending(&self) -> bool {
        self.ending.is_some()
    }

    /// Returns the reason for [ending the binding](Self::end_after_open_pulls) once no pull is
    /// open.
    pub(super) fn take_binding_end(&mut self) -> Option<SourceError> {
        self.ending.take_if(|_| self.source.open_pulls() == 0)
    }

    /// Pulls within `budget`, until something happens. Before `lingers_until` only a full batch can
    /// begin. Cancel-safe.
    pub(super) async fn next_event(
        &mut self,
        budget: Budget,
        lingers_until: Option<Instant>,
    ) -> Result<IntakeEvent, RunError> {
        self.source
            .limit_expiry(self.is_on_probation().then_some(PULL_EXPIRY));
        tokio::select! {
            biased;
            Some(result) = self.tasks.join_next() => {
                let Some(received) = result.map_err(|error| RunError::task_failed(&error))? else {
                    return Ok(IntakeEvent::Handled);
                };
                let event = if self.must_stay_unread(&received) {
                    IntakeEvent::SinkUnresponsive
                } else {
                    IntakeEvent::Handled
                };
                self.pending_lookups.push(*received);
                Ok(event)
            }
            response = self.catch_up.next_response() => {
                Ok(response?.map_or(IntakeEvent::Handled, IntakeEvent::CatchUpResponse))
            }
            pulled = self.steady_flow.read(self.source.pull(budget), lingers_until) => match pulled {
                Ok(deliveries) => Ok(IntakeEvent::Pulled(deliveries)),
                Err(SourceError::Again { detail }) => {
                    self.note_failed_pull(&detail);
                    Ok(IntakeEvent::PullFailed)
                }
                Err(error) => Err(error.into()),
            }
        }
    }

    fn note_failed_pull(&mut self, detail: &str) {
        debug!(detail, "the pull failed; jetsink pulls again soon");
        self.crash_loop_guard.restart();
        self.catch_up.note_interruption();
        if let Some(left_behind) = self.source.take_left_behind() {
            self.crash_loop_guard
                .note_left_behind(left_behind, Instant::now());
        }
    }

    /// Takes the deliveries of one pull into memory, and passes those to be written to `output`.
    pub(super) fn accept(&mut self, deliveries: Vec<Received>, output: &mut Output, now: Instant) {
        self.count(&deliveries, now);
        self.steady_flow
            .note(deliveries.last().map(Received::envelope), now);
        if !self.is_on_probation() || self.catch_up.is_waiting() {
            // The gathered messages came before these deliveries.
            self.flush_probation_batch(output);
        }
        let mut markers = Vec::new();
        let mut stored = Vec::new();
        let drops_markers = self.stream_makes_markers && !self.sink_takes_markers;
        for delivery in deliveries {
            // `into_marker` allocates for each message that is not a marker.
            if !drops_markers {
                self.accept_message(delivery, &mut stored, output, now);
                continue;
            }
            match delivery.into_marker(drops_markers) {
                Ok(marker) => markers.push(marker),
                Err(delivery) => self.accept_message(*delivery, &mut stored, output, now),
            }
        }
        if !markers.is_empty() {
            self.acknowledge_markers(markers);
        }
        if !stored.is_empty() {
            debug!(
                count = stored.len(),
                "jetsink has stored these redelivered messages already, and only acknowledges them"
            );
            let settler = Arc::clone(&self.settler);
            self.tasks.spawn(async move {
                settler.acknowledge(stored).await;
                None
            });
        }
    }

    /// Reports the deliveries to the crash loop guard and to the metrics.
    fn count(&mut self, deliveries: &[Received], now: Instant) {
        let metrics = &self.context.metrics;
        // Messages without a consumer sequence were read from the stream, not delivered.
        let delivered = deliveries
            .iter()
            .filter(|received| received.envelope().consumer_sequence > 0);
        let highest = delivered.clone().map(Received::counted_deliveries).max();
        self.crash_loop_guard.note_pull(highest.unwrap_or(0), now);
        metrics.messages_received.add(delivered.clone().count());
        let redeliveries = delivered.filter(|received| received.envelope().delivery_count > 1);
        metrics.redeliveries_received.add(redeliveries.count());
        // A delivery knows the backlog better than the last response to CONSUMER.INFO.
        let mut envelopes = deliveries.iter().map(Received::envelope);
        if let Some(newest) = envelopes.rfind(|envelope| envelope.consumer_sequence > 0) {
            metrics.consumer_pending.set(newest.pending);
        }
    }

    fn acknowledge_markers(&mut self, markers: Vec<Marker>) {
        info!(
            count = markers.len(),
            "jetsink acknowledges markers that the server has stored for deleted or expired messages, and does not write them to the sink"
        );
        self.context.metrics.markers_acknowledged.add(markers.len());
        let settler = Arc::clone(&self.settler);
        self.tasks.spawn(async move {
            settler.acknowledge_markers(markers).await;
            None
        });
    }

    /// Takes one delivery into memory, unless a copy of the message is there already. Moves it
    /// to `stored` if it only needs its acknowledgement again.
    fn accept_message(
        &mut self,
        received: Received,
        stored: &mut Vec<Committed>,
        output: &mut Output,
        now: Instant,
    ) {
        let envelope = received.envelope();
        if envelope.body == Body::Lost
            && self
                .context
                .unacked
                .holds_sequence(envelope.stream_sequence)
        {
            // This delivery reports a message as lost that is still in memory. The server delivers
            // the advisory again, and jetsink then checks again.
            return;
        }
        match self.context.unacked.arrive(received, now) {
            Arrival::First(received) => {
                if let Some(received) = self.settler.unless_stored(received, stored) {
                    self.route(received, output, now);
                }
            }
            Arrival::Copy { replaced } => {
                self.context.metrics.second_deliveries.increment();
                self.context
                    .metrics
                    .deliveries_dropped
                    .add(usize::from(replaced));
            }
        }
    }

    /// Passes a delivery on to the output, to the dead letters, or to a task that asks the sink
    /// whether it has the message. A catch-up or a probation holds the delivery back first.
    fn route(&mut self, received: Received, output: &mut Output, now: Instant) {
        // A verdict is a rejection that the source has attached, as for a message past
        // `max_deliver`.
        let reason = received.verdict().map(|verdict| verdict.reason);
        if reason == Some(ReasonCode::UndeliverableMessage) {
            // No client can receive it, so no sink has it.
            match received.into_rejected() {
                Ok(rejected) => self.parking.reject(rejected),
                Err(received) => output.push(*received, now),
            }
        } else if self.must_stay_unread(&received) {
            let unread_settler = Arc::clone(&self.unread_settler);
            self.tasks
                .spawn(async move { unread_settler.settle(received).await.err() });
        } else if let Some(received) = self.catch_up.hold(received, now) {
            let deliveries = received.counted_deliveries();
            if !self.is_on_probation() {
                output.push(received, now);
            } else if self.crash_loop_guard.is_suspect(deliveries) {
                self.probation_batch.push_suspect(received);
            } else {
                self.probation_batch.push(received, now);
            }
        }
    }

    fn must_stay_unread(&self, received: &Received) -> bool {
        received.verdict().is_some()
            || received.counted_deliveries() >= self.context.binding.crash_limit()
    }

    /// The state that decides on probation whether to pull or to write. `is_urgent`: the output
    /// cannot wait for a full batch.
    pub(super) fn workload(
        &self,
        budget: Budget,
        is_urgent: bool,
        output: &Output,
    ) -> ProbationWorkload {
        let mut batch = self.probation_batch.next_batch(Instant::now());
        // Messages cannot crash the process if they have survived a write, or are not read yet.
        let mut harmless = output.attempted_count() + self.probation_batch.len();
        if self.catch_up.has_suspect() {
            batch = GatheredBatch::Suspect;
        } else {
            harmless += self.catch_up.collected();
        }
        if is_urgent && matches!(batch, GatheredBatch::Lingering | GatheredBatch::Due) {
            batch = GatheredBatch::Full;
        }
        let in_flight = self.context.unacked.usage().batches.messages;
        let unwritten = in_flight.saturating_sub(harmless);
        ProbationWorkload {
            wants_to_pull: budget.messages > 0,
            has_open_pulls: self.has_open_pulls(),
            batch,
            unwritten: if output.status().hold.is_some() {
                0
            } else {
                unwritten
            },
        }
    }

    /// Passes the next batch of a probation to `output`.
    pub(super) fn release_probation_batch(&mut self, output: &mut Output) {
        self.probation_batch.release_next(output, Instant::now());
    }

    /// Passes everything to `output` that was gathered on probation.
    pub(super) fn flush_probation_batch(&mut self, output: &mut Output) {
        if self.probation_batch.len() > 0 {
            self.probation_batch.release_all(output, Instant::now());
        }
    }

    /// Passes all messages that are held back to `output`, which is about to drop them.
    pub(super) fn release_after_freeze(&mut self, output: &mut Output) {
        self.flush_probation_batch(output);
        self.catch_up.restart(output);
    }

    /// Routes `pending_lookups` again.
    pub(super) fn retry_sink_lookups(&mut self, output: &mut Output, now: Instant) {
        for received in std::mem::take(&mut self.pending_lookups) {
            self.route(received, output, now);
        }
    }

    /// Gives `pending_lookups` back to the server, for the stop. A message that must stay in memory
    /// stays in that list, since the output would read it.
    pub(super) fn give_back_pending_lookups(&mut self) {
        let redeliverable = self.pending_lookups.extract_if(.., |received| {
            self.settler.can_be_redelivered(&received.identity())
        });
        for received in redeliverable {
            let settler = Arc::clone(&self.settler);
            self.tasks.spawn(async move {
                let work = vec![Work::New(received)];
                match settler.give_back(work, Redelivery::Now).await.pop()? {
                    Work::New(kept) => Some(Box::new(kept)),
                    Work::Again(_) => None,
                }
            });
        }
    }

    pub(super) const fn catch_up(&self) -> &CatchUp {
        &self.catch_up
    }

    pub(super) const fn catch_up_mut(&mut self) -> &mut CatchUp {
        &mut self.catch_up
    }

    /// Passes the collected messages to `output` if the response shows that the wait is over.
    pub(super) fn continue_catch_up(
        &mut self,
        response: &CatchUpPoll,
        beyond_range: usize,
        output: &mut Output,
    ) {
        let is_standing_by = self.source.is_standing_by();
        let catch_up = &mut self.catch_up;
        if let Some(left_behind) = catch_up.accept(response, beyond_range, is_standing_by, output) {
            self.crash_loop_guard
                .note_left_behind(left_behind, Instant::now());
        }
    }

    /// Returns whether no pull is open, and no message is in the care of the intake.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_open_pulls() && self.tasks.is_empty() && self.pending_lookups.is_empty()
    }

    pub(super) fn open_pulls(&self) -> usize {
        self.source.open_pulls()
    }

    pub(super) fn has_open_pulls(&self) -> bool {
        self.open_pulls() > 0
    }

    pub(super) fn is_source_searching(&self) -> bool {
        self.source.is_searching()
    }

    /// Ends the open pulls, so that they take no messages from other daemons.
    pub(super) fn withdraw_pulls(&mut self) {
        self.source.withdraw();
    }

    /// Lets the source close its open pulls as soon as the durable is idle.
    pub(super) fn close_pulls_when_idle(&mut self) {
        self.source.close_when_idle();
    }

    /// Sets whether this daemon keeps the pin of a pinned durable while it pulls nothing.
    pub(super) fn stay_pinned(&mut self, stays: bool) {
        self.source.stay_pinned(stays);
    }

    /// Gives up the pin, if this daemon has it.
    pub(super) async fn unpin(&mut self) {
        self.source.unpin().await;
    }

    /// Tells the source during the stop that acks must no longer wait for redeliveries.
    pub(super) fn note_last_pull_ended(&mut self) {
        self.source.finish();
    }

    /// Ends a probation if the state of the durable allows it.
    pub(super) fn note_durable(&mut self, facts: &ConsumerFacts, output: &mut Output) {
        if !self.is_on_probation() {
            return;
        }
        let in_memory = self.context.unacked.unsettled(facts.incarnation);
        let redelivered_in_memory = in_memory.iter().filter(|(_, deliveries)| *deliveries > 1);
        let has_missing = facts.redelivered > redelivered_in_memory.count();
        self.crash_loop_guard
            .note_durable(facts.ack_floor, has_missing);
        if !self.is_on_probation() {
            self.flush_probation_batch(output);
        }
    }

    /// Returns whether jetsink pulls one message at a time after crashes.
    pub(super) const fn is_on_probation(&self) -> bool {
        self.crash_loop_guard.is_on_probation()
    }

    /// Returns how many messages the batches can have together.
    pub(super) const fn permits(&self) -> usize {
        self.permits
    }

    /// Returns how many messages can be in memory now: fewer than the permits after a start or a
    /// crash.
    pub(super) const fn cap(&self) -> usize {
        self.crash_loop_guard.cap()
    }

    /// Returns how many more messages the cap allows, if `attempted` of those in memory have been
    /// in a write.
    pub(super) fn room(&self, attempted: usize) -> usize {
        let in_flight = self.context.unacked.usage().batches.messages;
        let room = self
            .crash_loop_guard
            .room(in_flight, attempted, Instant::now());
        // New messages come with the pin, and must leave the memory to those of its last owner.
        if self.catch_up.keeps_order() && self.source.is_standing_by() {
            room.min(1)
        } else {
            room
        }
    }
}

#[cfg(test)]
impl Intake {
    /// An intake with these permits, after so many pulls that brought new messages.
    pub(super) fn pretend_pulls(&mut self, permits: usize, pulls: usize) {
        self.permits = permits;
        self.crash_loop_guard = CrashLoopGuard::new(permits, 10);
        for _ in 0..pulls {
            self.crash_loop_guard.note_pull(1, Instant::now());
        }
    }
}
