//! Output: forms batches, runs their rounds, and decides when failed records are tried again.
//!
//! Messages wait in ordered queues, the *lanes*. A *round* is a task that checks, writes and
//! settles one batch, and returns the records that failed. While no write succeeds, only *trials*
//! run: rounds that write single messages. If the sink cannot be reached, a *hold* stops all rounds
//! until a *probe*, a check that sends no message, passes.

mod admit;
mod blocked_keys;
mod handover;
mod round;
mod running;
mod status;
mod waits;
mod window;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{Committed, Received, Skipped};
use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use jetsink_telemetry::BatchEnd;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::info;

pub(super) use self::admit::Checker;
use self::handover::Handover;
pub(super) use self::round::RoundExecutor;
use self::round::{HeldAck, RoundOutcome, RoundPurpose};
use self::running::{OutputTask, RunningRounds};
pub(super) use self::window::Window;
use super::context::RunnerContext;
use super::modes::{AllowedWork, ModeLimits};
use super::outcome::RunError;
use super::queues::{Queues, ReadyBatch};
use super::retry::{Hold, HoldChange, RetryScheduler, RoundResult, WaitReport};
use super::settlement::Redelivery;
use super::unacked::MemoryLoad;
use super::work::Work;
use super::writer::LargeBatches;

/// The part of the loop that gets messages into the sink.
pub(super) struct Output {
    queues: Queues,
    hold: Hold,
    scheduler: RetryScheduler,
    held_acks: Vec<HeldAck>,
    /// The timer for giving stuck messages to other daemons.
    handover: Handover,
    wait_report: WaitReport,
    /// Allows one line every 600 seconds about a sink that jetsink has given up on.
    past_limit_log: LogThrottle<600>,
    /// `delivery.dead_letter_sequences`, as of the last reload.
    dead_letter_sequences: watch::Receiver<Vec<u64>>,
    phase: OutputPhase,
    /// When the messages that are given back come again.
    redelivery: Redelivery,
    /// Work on messages in memory. A graceful stop waits for these tasks.
    tasks: JoinSet<FinishedTask>,
    /// The running probes. A graceful stop does not wait for them.
    probes: JoinSet<FinishedTask>,
    running: RunningRounds,
    /// `None` unless the number of messages in memory follows the rate of the sink.
    window: Option<Window>,
    /// When the next trial of a failing destination is due.
    next_destination_trial: Option<Instant>,
    context: Arc<RunnerContext>,
    rounds: Arc<RoundExecutor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutputPhase {
    Running,
    Stopping,
    /// The stop writes no more: its time is up, or it has given older messages back.
    OutOfTime,
}

/// The result of a task of the output.
#[derive(Debug)]
enum FinishedTask {
    Round(RoundOutcome),
    /// A request has ended after its round.
    LateRequest(RoundOutcome),
    /// jetsink has given up on failing records, except for these. They stay, because the sink did
    /// not say whether it has stored them.
    Undecided(Vec<Work>),
    /// The stored messages of a round were acknowledged, which took this long.
    Acknowledged(Duration),
    /// Other settlements that belong to no round were sent.
    Settled,
    /// Messages were given back to the server, except these.
    Kept(Vec<Work>),
    /// A probe during a hold has ended.
    HoldProbe(Result<(), Fault>),
    /// A probe after writes that failed with an unclear error.
    OutageProbe(Result<(), Fault>),
}

/// The kind of event that [`Output::next_event`] has handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputEvent {
    RoundEnded,
    Other,
}

/// The limits that the other parts of the runner put on new rounds.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundLimits {
    pub(super) of_modes: ModeLimits,
    /// The intake pulls nothing while so many messages are in memory.
    pub(super) intake_cap: usize,
}

impl Output {
    pub(super) fn new(rounds: RoundExecutor, context: &Arc<RunnerContext>) -> Self {
        let settings = &context.settings;
        let writer = &rounds.writer;
        let write_stats = Arc::clone(&rounds.attribution.write_stats);
        Self {
            queues: Queues::new(
                settings,
                writer.sink_limits(),
                rounds.attribution.key_order.clone(),
            ),
            hold: Hold::new(writer, context),
            scheduler: RetryScheduler::new(writer.sink_name(), write_stats, context),
            held_acks: Vec::new(),
            handover: Handover::default(),
            wait_report: WaitReport::new(context, Instant::now()),
            past_limit_log: LogThrottle::default(),
            dead_letter_sequences: watch::channel(settings.dead_letter_sequences.clone()).1,
            phase: OutputPhase::Running,
            redelivery: Redelivery::Now,
            tasks: JoinSet::new(),
            probes: JoinSet::new(),
            running: RunningRounds::default(),
            window: None,
            next_destination_trial: None,
            context: Arc::clone(context),
            rounds: Arc::new(rounds),
        }
    }

    /// Returns the executor, for a caller that runs rounds without the event loop.
    pub(super) fn into_rounds(self) -> Arc<RoundExecutor> {
        self.rounds
    }

    /// Takes over the batch size that a new binding allows, and its ack wait.
    pub(super) fn bind(&mut self, batch_size: usize, ack_wait: Duration, now: Instant) {
        self.set_batch_size(batch_size);
        self.handover.bind(ack_wait, now);
        // Another durable can deliver the same sequences again.
        self.rounds.attribution.incidents.lock().forget_witnesses();
    }

    /// Takes over from a process that has left this many messages unsettled.
    pub(super) fn inherit(&self, unsettled: usize) {
        self.rounds
            .attribution
            .incidents
            .lock()
            .refusals
            .inherit(unsettled);
    }

    pub(super) fn set_batch_size(&mut self, batch_size: usize) {
        self.queues.lanes.set_batch_size(batch_size);
    }

    pub(super) const fn set_window(&mut self, window: Option<Window>) {
        self.window = window;
    }

    /// Returns how many more messages than usual may be in memory, because the sink is fast.
    pub(super) fn window_growth(&self, now: Instant) -> usize {
        self.window.as_ref().map_or(0, |window| window.growth(now))
    }

    pub(super) fn large_batches(&self) -> &LargeBatches {
        self.rounds.writer.large_batches()
    }

    pub(super) fn sink_takes_large_batches(&self) -> bool {
        self.rounds.writer.sink().profile().takes_large_batches
    }

    /// Follows the changes of `delivery.dead_letter_sequences`.
    pub(super) fn follow_dead_letter_sequences(&mut self, sequences: watch::Receiver<Vec<u64>>) {
        self.dead_letter_sequences = sequences;
    }

    /// Queues a new delivery for the sink.
    pub(super) fn push(&mut self, received: Received, now: Instant) {
        self.queues.push(received, now);
    }

    /// Queues messages ahead of all newer ones that wait.
    pub(super) fn put_back(&mut self, work: Vec<Work>) {
        self.queues.put_back(work);
    }

    /// Queues *suspects*: messages that may crash the process, and so are written alone.
    pub(super) fn push_suspects(&mut self, suspects: Vec<Received>) {
        self.queues.suspects.extend(suspects);
    }

    /// Sets the delivery count from which a message is written alone.
    pub(super) const fn set_suspect_from(&mut self, deliveries: u64) {
        self.queues.suspect_from = deliveries;
    }

    /// Sets whether newer messages wait for one that is written alone.
    pub(super) const fn keep_suspects_in_order(&mut self, keeps: bool) {
        self.queues.keeps_suspects_in_order = keeps;
    }

    // Starting rounds

    /// Makes the running rounds return the records that they have not sent.
    pub(super) fn recall_unsent(&self) {
        if let Some(key_order) = &self.queues.key_order {
            key_order.interrupt();
        }
    }

    /// Ends the recall that keeps the order of keys, once all unsent records are back in the queues.
    pub(super) fn end_finished_recall(&self) {
        if let Some(key_order) = &self.queues.key_order
            && key_order.is_interrupted()
            && !self.running.is_writing()
            && !self.running.is_giving_back()
        {
            key_order.resume();
        }
    }

    /// Starts every round that can start now.
    pub(super) fn start_rounds(&mut self, limits: RoundLimits, now: Instant) {
        let ModeLimits {
            work, max_rounds, ..
        } = limits.of_modes;
        if work < AllowedWork::Retries {
            return;
        }
        let max_rounds = max_rounds.min(self.context.settings.max_in_flight_batches);
        self.queues.release_followers(now);
        self.start_retries(max_rounds, limits, now);
        if work == AllowedWork::Batches {
            self.start_batches(max_rounds, limits, now);
        }
        self.start_suspect(limits);
        self.start_trial(max_rounds, limits, now);
    }

    /// Starts the trials of failing destinations, and the retries that are due.
    fn start_retries(&mut self, max_rounds: usize, limits: RoundLimits, now: Instant) {
        let mut free_rounds = self.running.free_for_retries(max_rounds);
        if free_rounds > 0
            && let Some(work) = self.take_destination_trials(now)
        {
            self.start(ReadyBatch::out_of_turn(work), RoundPurpose::Retry, limits);
            free_rounds -= 1;
        }
        for work in self
            .scheduler
            .take_retries(&mut self.queues, free_rounds, now)
        {
            self.start(ReadyBatch::out_of_turn(work), RoundPurpose::Retry, limits);
        }
    }

    /// Starts the batches that are ready in the lanes.
    fn start_batches(&mut self, max_rounds: usize, limits: RoundLimits, now: Instant) {
        let max_records = limits.of_modes.max_batch_size;
        while self.running.free(max_rounds) > 0 {
            let linger = self.linger(limits);
            let Some(batch) = self.queues.lanes.next_batch(now, linger, max_records) else {
                break;
            };
            self.start(batch, RoundPurpose::Store, limits);
        }
    }

    /// Writes the next message that may crash the process, alone and after all batches.
    fn start_suspect(&mut self, limits: RoundLimits) {
        if !self.running.is_writing()
            && self.queues.lanes.is_empty()
            && let Some(suspect) = self.queues.suspects.pop_front()
        {
            if self.queues.keeps_suspects_in_order {
                self.running.make_exclusive();
            }
            self.start(
                ReadyBatch::out_of_turn(vec![Work::New(suspect)]),
                RoundPurpose::Store,
                limits,
            );
        }
    }

    /// Starts a trial of the sink, if a trial is due.
    fn start_trial(&mut self, max_rounds: usize, limits: RoundLimits, now: Instant) {
        // If only trials run, they take messages from the lanes. Where keys keep their order, a
        // trial must not overtake earlier batches.
        let is_exclusive = self.queues.keeps_key_order() && self.scheduler.health().is_trials_only;
        let may_start =
            self.running.free(max_rounds) > 0 && !(is_exclusive && self.running.is_writing());
        if let Some(work) = self.scheduler.take_trial(&mut self.queues, may_start, now) {
            if is_exclusive {
                self.running.make_exclusive();
            }
            self.start(ReadyBatch::out_of_turn(work), RoundPurpose::Trial, limits);
        }
    }

    /// Returns how long a partial batch waits for more messages, or `None` if no more can come.
    fn linger(&self, limits: RoundLimits) -> Option<Duration> {
        let in_flight = self.context.unacked.permits_in_use();
        let can_pull_more = limits.of_modes.may_linger && in_flight < limits.intake_cap;
        let may_come =
            self.phase == OutputPhase::Running && (self.running.is_writing() || can_pull_more);
        may_come.then_some(self.context.settings.linger)
    }

    /// Returns the time until which partial batches wait for more messages.
    pub(super) fn lingers_until(&self, limits: RoundLimits) -> Option<Instant> {
        self.queues.lanes.lingers_until(self.linger(limits))
    }

    /// Spawns the round of a batch, and counts the reason why the batch was closed.
    fn start(&mut self, mut batch: ReadyBatch, purpose: RoundPurpose, limits: RoundLimits) {
        self.context.metrics.batches.increment(match batch.limit {
            Some(limit) => limit,
            None if self.phase != OutputPhase::Running => BatchEnd::Stopping,
            None if self.linger(limits).is_none() => BatchEnd::Recovery,
            None => BatchEnd::Linger,
        });
        self.running.begin(OutputTask::Round(purpose));
        if let Some(window) = &mut self.window {
            window.begin_round(Instant::now());
        }
        let bypass = self.take_bypass(&mut batch.work);
        let rounds = Arc::clone(&self.rounds);
        self.tasks
            .spawn(async move { FinishedTask::Round(rounds.run(batch, purpose, bypass).await) });
    }

    /// Returns the time at which the output next has work, unless a task ends first. While the
    /// breaker is open after too many rejections, no round starts before its `next_trial`.
    pub(super) fn next_wake(
        &self,
        limits: RoundLimits,
        next_trial: Option<Instant>,
        now: Instant,
    ) -> Option<Instant> {
        // What is due but could not start waits for other work, whose end wakes the loop.
        let is_in_future = |wake: &Instant| *wake > now;
        if self.hold.is_active() || next_trial.is_some() {
            let end = if self.hold.is_active() {
                self.hold.next_probe()
            } else {
                next_trial
            };
            return end
                .into_iter()
                .chain(self.handover.due())
                .filter(is_in_future)
                .min();
        }
        let retries = self.queues.retries.iter().map(|retry| retry.due);
        retries
            .chain(self.scheduler.wake_times())
            .chain(self.next_destination_trial)
            .chain(self.queues.has_failed().then(|| self.next_witness()))
            .chain(self.queues.lanes.next_wake(now, self.linger(limits)))
            .filter(is_in_future)
            .min()
    }

    // The results of tasks

    /// Waits until a task ends, and handles its result. Cancel-safe.
    pub(super) async fn next_event(&mut self) -> Result<OutputEvent, RunError> {
        let finished = tokio::select! {
            biased;
            Some(finished) = self.tasks.join_next() => finished,
            Some(finished) = self.probes.join_next() => finished,
            else => std::future::pending().await,
        };
        match finished.map_err(|error| RunError::task_failed(&error))? {
            FinishedTask::Round(outcome) => {
                self.running.end(OutputTask::Round(outcome.purpose));
                if let Some(window) = &mut self.window {
                    let stored = outcome.unacknowledged.len();
                    window.end_round(stored, self.running.is_writing(), Instant::now());
                }
                self.handle_outcome(outcome);
                return Ok(OutputEvent::RoundEnded);
            }
            FinishedTask::LateRequest(outcome) => {
                self.running.end(OutputTask::LateRequest);
                self.handle_outcome(outcome);
            }
            FinishedTask::Undecided(work) => self.queues.put_back(work),
            FinishedTask::Acknowledged(elapsed) => {
                if let Some(window) = &mut self.window {
                    window.note_confirmation(elapsed);
                }
            }
            FinishedTask::Settled => {}
            FinishedTask::Kept(work) => {
                self.running.end(OutputTask::GiveBack);
                self.queues.put_back(work);
            }
            FinishedTask::HoldProbe(result) => {
                let change = self.hold.note_probe(result);
                self.apply_hold_change(change);
            }
            FinishedTask::OutageProbe(result) => {
                self.scheduler.end_probe();
                if let Err(fault) = result
                    && self.scheduler.health().seems_down
                {
                    self.begin_hold(&fault);
                }
            }
        }
        Ok(OutputEvent::Other)
    }

    /// Applies the outcome of a round: schedules retries, sends the remaining acknowledgements, and
    /// begins a hold if the sink is down.
    fn handle_outcome(&mut self, mut outcome: RoundOutcome) {
        let now = Instant::now();
        for (request, histories) in outcome.in_flight.drain(..) {
            self.running.begin(OutputTask::LateRequest);
            let rounds = Arc::clone(&self.rounds);
            self.tasks.spawn(async move {
                FinishedTask::LateRequest(rounds.finish_late_request(request, histories).await)
            });
        }
        if outcome.committed {
            self.hold.note_commit();
        }
        self.held_acks.extend(outcome.bypassed_by);
        if outcome.is_cut_short {
            self.phase = OutputPhase::OutOfTime;
        }
        let follow_up = self.scheduler.note_round(
            RoundResult {
                was_trial: outcome.purpose == RoundPurpose::Trial,
                has_failed: outcome.failed && outcome.hold.is_none(),
                is_unclear: outcome.is_unclear,
            },
            now,
        );
        if follow_up.postpones_handover {
            self.handover.restart_timer(now);
        }
        if follow_up.needs_probe {
            self.probe(FinishedTask::OutageProbe);
        }
        self.start_acknowledging(outcome.unacknowledged, outcome.skipped);
        self.queues.put_back(outcome.retries);
        if let Some(detail) = outcome.hold {
            self.begin_hold(detail);
        } else if outcome.committed || outcome.failed || !self.may_fail_again() {
            // If writes still fail, readiness now has their error.
            self.hold.clear_sink_down();
        }
    }

    /// Sends the acknowledgements that a round has left to the loop, in separate tasks.
    fn start_acknowledging(&mut self, committed: Vec<Committed>, skipped: Vec<Skipped>) {
        if !committed.is_empty() {
            let settler = Arc::clone(&self.rounds.settler);
            self.tasks.spawn(async move {
                let began = Instant::now();
                settler.acknowledge(committed).await;
                FinishedTask::Acknowledged(began.elapsed())
            });
        }
        if !skipped.is_empty() {
            let settler = Arc::clone(&self.rounds.settler);
            self.tasks.spawn(async move {
                settler.acknowledge_skipped(skipped).await;
                FinishedTask::Settled
            });
        }
    }

    /// Returns whether a record in memory has perhaps failed at the sink, and can fail again.
    fn may_fail_again(&self) -> bool {
        self.running.is_writing()
            || self.running.late_requests() > 0
            || self.queues.has_sink_wide_failure()
    }

    // Holds and probes

    /// Stops writing until a probe of the sink passes.
    pub(super) fn begin_hold(&mut self, detail: impl Into<Detail>) {
        let change = self.hold.begin_outage(detail.into());
        self.apply_hold_change(change);
    }

    fn apply_hold_change(&mut self, change: HoldChange) {
        let now = Instant::now();
        match change {
            HoldChange::None => {}
            HoldChange::OutageBegan => {
                self.rounds.attribution.write_stats.lock().note_outage(now);
                self.handover.restart_timer(now);
            }
            HoldChange::OutageEnded => {
                self.scheduler.retry_after_hold(&mut self.queues, now);
                // A probe does not always see the outage, and readiness would then change with
                // every hold. So while failed records wait, only a write clears the reason.
                if !self.may_fail_again() {
                    self.hold.clear_sink_down();
                }
            }
        }
    }

    /// Frees the room that a burst has left in the queues.
    pub(super) fn shrink_queues(&mut self) {
        self.queues.lanes.shrink();
    }

    /// Probes the sink before anything more is pulled.
    pub(super) fn begin_routine_probe(&mut self, now: Instant) {
        self.hold.begin_routine_probe(now);
    }

    /// Starts the probe of a hold if it is due, or that of a sink that has been idle.
    pub(super) fn start_due_probe(&mut self, is_breaker_open: bool, now: Instant) {
        let is_idle = !self.hold.is_active()
            && !is_breaker_open
            && self.context.unacked.usage() == MemoryLoad::default();
        if is_idle && self.phase == OutputPhase::Running && self.rounds.writer.needs_idle_probe(now)
        {
            self.begin_routine_probe(now);
        }
        if self.hold.take_due_probe(now) {
            self.probe(FinishedTask::HoldProbe);
        }
    }

    fn probe(&mut self, finished: fn(Result<(), Fault>) -> FinishedTask) {
        let writer = Arc::clone(&self.rounds.writer);
        self.probes
            .spawn(async move { finished(writer.probe().await) });
    }

    // Giving messages back

    pub(super) const fn handover(&mut self) -> &mut Handover {
        &mut self.handover
    }

    /// Returns whether a waiting message could go to another daemon.
    pub(super) fn has_work_to_hand_over(&self) -> bool {
        let mut retries = self.queues.failed();
        retries.any(|retry| self.rounds.settler.may_nak(&retry.record.identity()))
            || !self.queues.lanes.is_empty()
    }

    /// Gives the waiting messages back for other daemons, as far as their delivery counts allow.
    /// Returns their number.
    pub(super) fn hand_over(&mut self) -> usize {
        self.scheduler.reset_lookahead();
        let settler = &self.rounds.settler;
        let work = self
            .queues
            .take_if(|work| settler.may_nak(&work.envelope().identity()));
        let count = work.len();
        self.give_back_in_order(work);
        count
    }

    /// Begins the graceful stop. Batches that need several writes are continued until
    /// `sending_ends`, and writes that still run at `deadline` are abandoned.
    pub(super) fn begin_stop(&mut self, sending_ends: Instant, deadline: Instant) {
        self.rounds.writer.stop_deadline().begin_stop(deadline);
        self.rounds.stop_sending_at(sending_ends);
        self.large_batches().begin_stop();
        self.hold.begin_stop(Instant::now());
        if self.phase == OutputPhase::Running {
            self.phase = OutputPhase::Stopping;
        }
    }

    /// Returns whether the stop writes only the messages that it cannot give back.
    pub(super) fn is_writing_over(&self, now: Instant) -> bool {
        self.rounds.writer.max_write(now) == 0
    }

    /// Stops waiting for the probe of an idle sink, so that queued messages are written at once.
    pub(super) fn skip_routine_probe(&mut self) {
        self.hold.skip_routine_probe();
    }

    /// Returns whether the stop can write no more: the sink is down or too slow, or a strict lane
    /// or a key waits.
    pub(super) fn is_blocked(&self) -> bool {
        // A wide window takes too long if its sink has turned slow.
        let may_take_long = self.window.is_some() || !self.queues.followers.is_empty();
        self.hold.is_active()
            || self.scheduler.health().is_trials_only
            || self.queues.lanes.is_blocked()
            || (self.queues.keeps_key_order() && self.queues.has_failed())
            || !self.queues.doubted_deletes.is_empty()
            || (may_take_long && self.rounds.is_out_of_time())
            || self.phase == OutputPhase::OutOfTime
    }

    /// Gives back all waiting messages, for the stop.
    pub(super) fn give_back_all(&mut self) {
        let settler = &self.rounds.settler;
        let work = self
            .queues
            .take_if(|work| settler.can_be_redelivered(&work.envelope().identity()));
        if self.queues.key_order.is_some() && !work.is_empty() {
            self.phase = OutputPhase::OutOfTime;
        }
        self.give_back_in_order(work);
    }

    /// Gives messages back. If keys keep their order, it also interrupts the running rounds, which
    /// could otherwise send newer messages of the same keys.
    fn give_back_in_order(&mut self, work: Vec<Work>) {
        if !work.is_empty() {
            self.recall_unsent();
        }
        self.give_back(work);
    }

    /// Gives back the records that wait for a retry, for the stop.
    pub(super) fn give_back_failed(&mut self) {
        let settler = &self.rounds.settler;
        let failed = self
            .queues
            .take_failed_if(|retry| settler.can_be_redelivered(&retry.record.identity()));
        let work = failed.into_iter().map(Work::from).collect();
        self.give_back(work);
    }

    /// Gives messages back to the server. A message that the stream may have removed is queued
    /// again.
    pub(super) fn give_back(&mut self, work: Vec<Work>) {
        self.start_giving_back(work, self.redelivery);
    }

    /// Makes all messages that are given back from now on come again after the rejected messages,
    /// which the stop leaves to the ack wait. Otherwise the next daemon would get them first, and
    /// only its catch-up would keep them from overtaking a rejected message of their key.
    pub(super) fn give_back_behind_rejected(&mut self) {
        if self.queues.key_order.is_some() {
            self.context.unacked.let_rejected_expire();
            self.redelivery = Redelivery::AfterFullAckWait;
        }
    }

    /// Drops the waiting messages that the stream still has. A nak would take them from a daemon
    /// that is writing them. Returns how many it tries to drop.
    pub(super) fn drop_unsent(&mut self) -> usize {
        let settler = &self.rounds.settler;
        let work = self
            .queues
            .take_if(|work| settler.may_drop(&work.envelope().identity()));
        let count = work.len();
        self.start_giving_back(work, Redelivery::Silently);
        // These messages have crashed nothing. Near the crash limit they would lose their order.
        if count > 0 {
            let context = Arc::clone(&self.context);
            self.tasks.spawn(async move {
                context.clean_stops.write().await;
                FinishedTask::Settled
            });
        }
        count
    }

    pub(super) fn start_giving_back(&mut self, work: Vec<Work>, redelivery: Redelivery) {
        if work.is_empty() {
            return;
        }
        if self.phase != OutputPhase::Running {
            let sequences = work.iter().map(|work| work.envelope().stream_sequence);
            info!(
                count = work.len(),
                first_sequence = sequences.clone().min(),
                last_sequence = sequences.max(),
                "jetsink stops and returns unstored messages to the server; no alarm follows if the stream removes them before the next start"
            );
        }
        self.running.begin(OutputTask::GiveBack);
        let settler = Arc::clone(&self.rounds.settler);
        self.tasks
            .spawn(async move { FinishedTask::Kept(settler.give_back(work, redelivery).await) });
    }
}

#[cfg(test)]
impl Output {
    /// Ends a hold as a passed probe does while failed records wait.
    pub(super) fn pretend_probe_passed(&mut self) {
        let _outage_ended = self.hold.note_probe(Ok(()));
    }
}
