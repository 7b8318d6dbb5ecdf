//! The loop: waits for the next event of any part, passes it on, and starts what is due.
//!
//! Each pass starts the rounds that can start (a *round* checks, writes and settles one batch),
//! computes how much to pull, and handles one event. `modes.rs` says how outages, crashes and
//! backfills restrict that flow.

mod backfill_check;
mod bind;
mod handover;
mod other_clients;
mod stop;
#[cfg(test)]
mod tests;
mod upkeep;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use jetsink_delivery::{Budget, Received, Sink, SourceError};
use jetsink_message::envelope::Identity;
use jetsink_telemetry::{Health, Metrics};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::backfill::{Backfill, BackfillEnd};
use super::barrier::{Barrier, FindBarred};
use super::batch_log;
use super::context::{RunnerContext, Unstored};
use super::dead_letters::{DeadLetters, PublishQueue};
use super::flow_control::{FlowControl, FlowInputs};
use super::freeze::FreezeRecovery;
use super::intake::{CatchUpPoll, Intake, IntakeEvent};
use super::modes::{ActiveModes, AllowedWork, BackfillDemand};
use super::monitor::Monitor;
use super::outcome::{Ended, RunError};
use super::output::{Output, OutputEvent, RoundLimits};
use super::parts::RunnerParts;
use super::ports::Ports;
use super::retry::{RejectionBreaker, TrialResult};
use super::settings::DeliverySettings;
use super::settlement::Settler;
use super::standby::Standby;
use super::turns::{ProbationStep, ProbationTurn, Turns};
use super::unacked::MemoryLoad;

/// The loop wakes at least this often, so that liveness and metrics stay current.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// The same for a quiet pipeline. `/livez` allows 30 seconds.
const QUIET_TICK_INTERVAL: Duration = Duration::from_secs(15);

/// The loop. All its tasks end when it is dropped.
pub struct Runner {
    /// Pulls deliveries and routes them.
    intake: Intake,
    /// Forms batches, writes them, and retries failed records.
    output: Output,
    /// Pauses the flow while too many messages are rejected.
    rejection_breaker: RejectionBreaker,
    dead_letters: DeadLetters,
    settler: Arc<Settler>,
    /// Polls the state of the durable.
    monitor: Monitor,
    /// `None` unless this daemon must leave the work to any other client of the durable.
    standby: Option<Standby>,
    flow_control: FlowControl,
    /// This pipeline's position in the queue of the pipelines that are on probation.
    probation_turn: ProbationTurn,
    /// The range of messages after which the run ends. `None`: the run continues until a stop.
    backfill: Option<Box<Backfill>>,
    barrier: Option<Barrier>,
    /// The inputs of the background tasks, until the first binding starts them.
    unstarted: Option<Box<(PublishQueue, Arc<dyn Sink>)>>,
    /// Tasks that never end.
    background: JoinSet<()>,
    context: Arc<RunnerContext>,
}

impl Runner {
    /// A loop that waits for its first binding. `seed` is for jitter.
    #[must_use]
    pub fn new(
        ports: Ports,
        settings: DeliverySettings,
        telemetry: (Arc<Metrics>, Health),
        seed: u64,
    ) -> Self {
        let (metrics, health) = telemetry;
        let activity = health.activity().clone();
        let flow_control = FlowControl::new(&metrics, health);
        let parts = RunnerParts::new(&ports, settings, &metrics, activity, seed);
        Self {
            intake: parts.intake,
            output: parts.output,
            rejection_breaker: parts.rejection_breaker,
            dead_letters: parts.dead_letters,
            settler: parts.settler,
            monitor: Monitor::new(&parts.context),
            standby: None,
            flow_control,
            probation_turn: ProbationTurn::default(),
            backfill: None,
            barrier: None,
            unstarted: Some(Box::new((parts.publish_queue, ports.sink))),
            background: JoinSet::new(),
            context: parts.context,
        }
    }

    /// Follows the changes of `delivery.dead_letter_sequences`.
    pub fn follow_dead_letter_sequences(&mut self, sequences: watch::Receiver<Vec<u64>>) {
        self.output.follow_dead_letter_sequences(sequences);
    }

    /// A handle through which other tasks can list the unstored messages in memory.
    pub fn unstored(&self) -> Unstored {
        Unstored(Arc::clone(&self.context))
    }

    /// Joins the queue in which the pipelines of a process wait for each other on probation.
    pub fn take_turns(&mut self, turns: Turns) {
        self.probation_turn = ProbationTurn::among(turns);
    }

    /// Makes [`run`](Self::run) stop by itself when the messages up to `last` are settled. Later
    /// ones are not written. Call it before the first [`bind`](Self::bind).
    pub fn end_after(&mut self, last: Identity) {
        self.backfill = Some(Box::new(Backfill::new(last)));
        self.output.note_backfill();
    }

    /// Returns why the backfill of [`end_after`](Self::end_after) has ended, if it has.
    pub fn backfill_end(&self) -> Option<BackfillEnd> {
        self.backfill.as_deref().and_then(Backfill::end)
    }

    /// Returns whether jetsink has given up on a sink that refuses everything, and has stored
    /// nothing since.
    pub fn has_given_up(&self) -> bool {
        self.output.has_given_up()
    }

    /// Lets no message pass from the first one that `find` names.
    pub fn bar(&mut self, find: FindBarred) {
        self.barrier = Some(Barrier::new(find));
    }

    /// Gives back the barred messages and those beyond the backfill's range, and returns the number of
    /// the latter. Call this after the stop, when no open pull can get them again.
    pub async fn give_back_unwritten(&mut self) -> usize {
        let barrier = self.barrier.as_mut();
        let mut naks = barrier.map(Barrier::take_naks).unwrap_or_default();
        let backfill = self.backfill.as_deref_mut();
        let later = backfill.map(Backfill::take_naks).unwrap_or_default();
        let count = later.len();
        naks.extend(later);
        self.settler.release(naks).await;
        count
    }

    /// Moves the messages of the bound durable until `stop`, then stops gracefully.
    ///
    /// # Errors
    /// See [`RunError`]. Call [`work_unbound`](Self::work_unbound) until there is a new binding for
    /// [`bind`](Self::bind).
    pub async fn run(&mut self, stop: &CancellationToken) -> Result<Ended, RunError> {
        while self.backfill_end().is_none() {
            self.start_due_rounds();
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                step = self.step() => step?,
            }
        }
        self.stop("jetsink is stopping: it first finishes the messages in memory")
            .await
    }

    /// Writes the messages in memory while no durable is bound. Their settlements wait for the next
    /// binding. Returns only if there is a bug in jetsink. Cancel-safe.
    pub async fn work_unbound(&mut self) -> RunError {
        loop {
            self.start_due_rounds();
            if let Err(error) = self.step().await {
                return error;
            }
        }
    }

    /// Starts every round that can start now.
    fn start_due_rounds(&mut self) {
        self.follow_sink_speed();
        let readmitted = self.dead_letters.take_readmitted();
        if !readmitted.is_empty() {
            self.output.put_back(readmitted);
        }
        self.recover_from_freeze();
        let now = Instant::now();
        let modes = self.modes();
        let work = modes.limits().work;
        if work >= AllowedWork::ListedDeadLetters {
            self.output.dead_letter_configured_sequences();
        }
        if work >= AllowedWork::Verdicts {
            // Ask again about each message for which the sink did not say whether it is stored.
            self.intake.retry_sink_lookups(&mut self.output, now);
            self.output
                .update_failed_records(modes.is_end_of_backfill(), now);
            self.output.end_finished_recall();
            // These steps can have ended a mode, so the limits are derived again.
            self.output.start_rounds(self.round_limits(), now);
        }
        self.output.send_held_acks();
    }

    /// After a freeze, drops the messages in memory once all have left the socket and the sink.
    fn recover_from_freeze(&mut self) {
        let output = self.output.status();
        let now = Instant::now();
        let freeze = self.settler.freeze();
        match freeze.check(now) {
            Some(FreezeRecovery::Draining { until }) if until <= now && !output.is_writing => {
                self.intake.release_after_freeze(&mut self.output);
                let messages = self.output.drop_unsent();
                if messages > 0 {
                    warn!(
                        messages,
                        "jetsink was frozen or disconnected for longer than the ack wait, so another daemon may have stored newer messages: it drops the unsent messages that the stream still has, and catches up"
                    );
                }
                freeze.continue_with((messages > 0).then_some(FreezeRecovery::Dropping));
            }
            Some(FreezeRecovery::Dropping) if !output.is_giving_back => freeze.continue_with(None),
            Some(FreezeRecovery::Draining { .. } | FreezeRecovery::Dropping) | None => {}
        }
    }

    fn modes(&self) -> ActiveModes {
        let now = Instant::now();
        ActiveModes {
            freeze: self.settler.freeze().is_recovering() || self.settler.freeze().is_cut_off(now),
            standby: self.is_standing_by(),
            probation: self.intake.is_on_probation(),
            rejection_breaker: self.rejection_breaker.mode(self.output.status().is_writing),
            catch_up: self.intake.catch_up().wanted(now),
            backfill: self.backfill.as_ref().map(|backfill| BackfillDemand {
                wanted: backfill.wanted(),
                has_open_pulls: self.intake.has_open_pulls(),
            }),
            ..self.output.modes(now)
        }
    }

    fn round_limits(&self) -> RoundLimits {
        RoundLimits {
            of_modes: self.modes().limits(),
            intake_cap: self.intake.cap(),
        }
    }

    /// Returns whether records may be waiting behind a rejected message whose dead letter is
    /// stalled.
    fn has_keys_behind_dead_letters(&self) -> bool {
        self.output.has_followers() && self.dead_letters.stalled() > 0
    }

    fn messages_in_memory(&self) -> usize {
        let MemoryLoad { batches, parked } = self.context.unacked.usage();
        batches.messages + parked.messages
    }

    /// Waits for the next event and handles it. An error ends the binding. Cancel-safe.
    async fn step(&mut self) -> Result<(), RunError> {
        let ended = match self.handle_next_event().await {
            Ok(()) => self.intake.take_binding_end().map(RunError::Ended),
            // The durable still exists, so its open pulls can end first.
            Err(RunError::Ended(
                why @ (SourceError::Changed { .. } | SourceError::Refused { .. }),
            )) => {
                self.intake.end_after_open_pulls(why);
                self.intake.take_binding_end().map(RunError::Ended)
            }
            Err(error) => Some(error),
        };
        if let Some(error) = ended {
            self.unbind();
            if matches!(error, RunError::Ended(SourceError::Gone { .. })) {
                self.intake.catch_up_mut().forget_durable(&mut self.output);
                self.standby = None;
            }
            return Err(error);
        }
        self.tick();
        Ok(())
    }

    /// Pulls as much as is allowed, waits for the first event of any part, and handles it. It is
    /// cancel-safe, because its only await point is the select.
    async fn handle_next_event(&mut self) -> Result<(), RunError> {
        let normal_budget = self.update_flow();
        let budget = self.advance_probation(normal_budget);
        let is_quiet = self.context.activity.is_quiet();
        let limits = self.round_limits();
        let wake = self.next_wake(limits);
        let lingers_until = self.output.lingers_until(limits);
        // A pinned durable delivers to one daemon only, which should be a daemon that can write.
        self.intake
            .stay_pinned(self.output.status().can_write() || self.output.waits_after_refusals());
        tokio::select! {
            biased;
            event = self.output.next_event() => {
                if event? == OutputEvent::RoundEnded {
                    self.note_round();
                }
            }
            response = self.monitor.next_response() => {
                if let Some(response) = response? {
                    self.accept_response(response)?;
                }
            }
            Some(checked) = OptionFuture::from(self.backfill.as_deref_mut().map(Backfill::next_event)) => checked?,
            Some(ended) = self.background.join_next() => {
                ended.map_err(|error| RunError::task_failed(&error))?;
                return Err(RunError::Bug("a background task ended".into()));
            }
            () = self.context.wake_loop.notified() => {}
            () = self.context.activity.active(), if is_quiet => {}
            () = self.probation_turn.begins() => {}
            event = self.intake.next_event(budget, lingers_until) => match event? {
                IntakeEvent::Pulled(deliveries) => self.accept_deliveries(deliveries),
                IntakeEvent::SinkUnresponsive => {
                    let why = "the sink does not respond when asked whether it has a message";
                    self.output.begin_hold(why);
                }
                IntakeEvent::CatchUpResponse(response) => self.continue_catch_up(&response),
                IntakeEvent::PullFailed => self.note_interruption(),
                IntakeEvent::Handled => {}
            },
            () = sleep_until(wake) => {}
        }
        Ok(())
    }

    /// Updates readiness, and returns how much can be pulled.
    fn update_flow(&mut self) -> Budget {
        let modes = self.modes();
        let limits = modes.limits();
        let untried = if limits.may_fill_waiting_room {
            usize::MAX
        } else {
            self.output.followers_in_waiting_room() + self.output.window_growth(Instant::now())
        };
        self.context.unacked.allow_untried_in_waiting_room(untried);
        let inputs = FlowInputs {
            modes: &modes,
            intake: &self.intake,
            output: &self.output,
            rejection_breaker: &self.rejection_breaker,
            dead_letters: &self.dead_letters,
            settler: &self.settler,
            monitor: &self.monitor,
            unacked: &self.context.unacked,
            pull_bytes: self.context.pull_bytes(),
        };
        self.flow_control.update(&inputs, limits.max_pull)
    }

    /// On probation, lets pulls and writes alternate. Returns how much can be pulled now.
    fn advance_probation(&mut self, budget: Budget) -> Budget {
        if !self.intake.is_on_probation() {
            self.probation_turn.leave();
            return budget;
        }
        let is_urgent = !self.modes().limits().may_linger_in_intake;
        let workload = self.intake.workload(budget, is_urgent, &self.output);
        match self.probation_turn.next_step(workload, Instant::now()) {
            ProbationStep::Pull => budget,
            ProbationStep::Write => {
                self.intake.release_probation_batch(&mut self.output);
                self.context.wake_loop.notify_one();
                Budget::default()
            }
            ProbationStep::Wait => Budget::default(),
        }
    }

    /// Returns the earliest time at which a timer of any part is due.
    fn next_wake(&self, limits: RoundLimits) -> Instant {
        let now = Instant::now();
        let output_wake = self
            .output
            .next_wake(limits, self.rejection_breaker.next_trial(), now);
        let monitor_wake = self.monitor.next_wake().filter(|wake| *wake > now);
        let backfill_wake = match &self.backfill {
            Some(backfill) if self.context.binding.get().is_some() => {
                backfill.next_check(self.backfill_memory(), now)
            }
            Some(_) | None => None,
        };
        let tick = if self.context.activity.is_quiet() {
            QUIET_TICK_INTERVAL
        } else {
            TICK_INTERVAL
        };
        output_wake
            .into_iter()
            .chain(monitor_wake)
            .chain(backfill_wake)
            .chain(self.intake.catch_up().next_wake(now))
            .chain(self.standby.as_ref().and_then(Standby::next_request))
            .chain(self.probation_turn.next_wake(now))
            .chain(self.settler.freeze().next_check(now))
            .fold(now + tick, Instant::min)
    }

    /// Takes the result of a pull, which can be empty, and passes the messages to the intake.
    fn accept_deliveries(&mut self, mut deliveries: Vec<Received>) {
        let now = Instant::now();
        self.context.clean_stops.excuse(&mut deliveries);
        if deliveries.is_empty() {
            self.probation_turn.note_empty_pull(now);
        } else {
            batch_log::pulled(&deliveries, &*self.context.clock);
            self.context.activity.wake();
            self.monitor.note_progress(now);
        }
        self.intake.catch_up_mut().observe(&deliveries, now);
        if let Some(standby) = &mut self.standby {
            standby.note_pull(&deliveries, now);
        }
        // A backfill keeps the messages beyond its range, and returns the others.
        let deliveries = match &mut self.backfill {
            Some(backfill) => backfill.select(deliveries, now),
            None => deliveries,
        };
        let deliveries = match &mut self.barrier {
            Some(barrier) => barrier.select(deliveries),
            None => deliveries,
        };
        self.intake.accept(deliveries, &mut self.output, now);
    }

    /// Counts the end of a round as progress, and ends the breaker's trial if the round was that
    /// trial.
    fn note_round(&mut self) {
        let now = Instant::now();
        self.monitor.note_progress(now);
        if self.rejection_breaker.end_trial(now) == Some(TrialResult::Failed) {
            self.output.handover().restart_timer(now);
        }
    }

    fn continue_catch_up(&mut self, response: &CatchUpPoll) {
        self.look_for_other_clients(response.facts, response.requested_at);
        let backfill = self.backfill.as_deref();
        let beyond_range = backfill.map_or(0, Backfill::messages_beyond_range);
        self.intake
            .continue_catch_up(response, beyond_range, &mut self.output);
    }
}

impl std::fmt::Debug for Runner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Runner")
            .field("binding", &self.context.binding.get())
            .field("in_memory", &self.context.unacked.usage())
            .finish_non_exhaustive()
    }
}
