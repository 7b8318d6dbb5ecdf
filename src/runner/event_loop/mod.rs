//! The loop: waits for the next event of any part, passes it on, and starts what is due.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::backfill::Backfill;
use super::binding::{Binding, Bound, CurrentBinding};
use super::dead_letters::{DeadLetters, PublishQueue, TrialResult};
use super::flow_control::{FlowControl, View};
use super::freeze::Recovery;
use super::in_hand::{InHand, Load};
use super::intake::{Intake, IntakeEvent, Situation};
use super::limits::{fit_crash_limit, fit_memory};
use super::monitor::{Monitor, Occasion, Response};
use super::outcome::{Ended, RunError};
use super::output::{Output, OutputEvent, RoundLimits};
use super::parts::Parts;
use super::ports::Ports;
use super::settings::DeliverySettings;
use super::settlement::Settler;
use super::standstill::Position;
use super::turns::{Step, Turn, Turns};
use super::unfinished::Unfinished;
use crate::delivery::{Budget, ConsumerFacts, Received, Sink, SourceError};
use crate::message::envelope::Identity;
use crate::telemetry::{Health, Metrics};

/// The loop wakes at least this often, so that liveness and metrics stay current.
const TICK: Duration = Duration::from_secs(1);
/// How long the stop asks the stream whether it still has the unfinished messages. At most a
/// quarter of `delivery.shutdown_timeout`.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the stop tries to give up the pin, within `delivery.shutdown_timeout`.
const UNPIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The loop. All its tasks end when it is dropped.
pub struct Runner {
    intake: Intake,
    output: Output,
    dead_letters: DeadLetters,
    settler: Arc<Settler>,
    monitor: Monitor,
    flow_control: FlowControl,
    turn: Turn,
    /// `None`: the run has no end of its own.
    backfill: Option<Box<Backfill>>,
    /// What the background tasks need; `None` once they run.
    unstarted: Option<Box<(PublishQueue, Arc<dyn Sink>)>>,
    /// Tasks that never end.
    background: JoinSet<()>,
    binding: Arc<CurrentBinding>,
    in_hand: Arc<InHand>,
    wake_loop: Arc<Notify>,
    settings: Arc<DeliverySettings>,
    metrics: Arc<Metrics>,
}

/// What the stop does about rejected messages while the dead-letter stream does not confirm.
#[derive(Clone, Copy, Debug)]
enum Rejections {
    /// jetsink does not wait for them. They stay on their stream.
    MayStay,
    /// jetsink waits for them, since their stream may have removed them.
    AreAwaited,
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
        let settings = Arc::new(settings);
        let parts = Parts::new(&ports, &settings, &metrics, seed);
        Self {
            intake: parts.intake,
            output: parts.output,
            dead_letters: parts.dead_letters,
            settler: parts.settler,
            monitor: Monitor::new(&settings, &parts.binding, &metrics),
            flow_control: FlowControl::new(settings.batch_bytes, &metrics, health),
            turn: Turn::default(),
            backfill: None,
            unstarted: Some(Box::new((parts.publish_queue, ports.sink))),
            background: JoinSet::new(),
            binding: parts.binding,
            in_hand: parts.in_hand,
            wake_loop: parts.wake_loop,
            settings,
            metrics,
        }
    }

    /// Follows the changes of `delivery.dead_letter_sequences`.
    pub(crate) fn follow_dead_letter_sequences(&mut self, sequences: watch::Receiver<Vec<u64>>) {
        self.output.follow_dead_letter_sequences(sequences);
    }

    /// On probation after crashes, pulls only when it is this pipeline's turn.
    pub(crate) fn take_turns(&mut self, turns: Turns) {
        self.turn = Turn::among(turns);
    }

    /// Makes [`run`](Self::run) stop by itself when the messages up to `last` are settled. Later
    /// ones are not written. Call it before the first [`bind`](Self::bind).
    pub(crate) fn end_after(&mut self, last: Identity) {
        self.backfill = Some(Box::new(Backfill::new(last)));
    }

    /// Whether the server has confirmed the messages of [`end_after`](Self::end_after) as settled.
    pub(crate) fn has_reached_end(&self) -> bool {
        self.backfill.as_deref().is_some_and(Backfill::is_complete)
    }

    /// Gives back the messages that came after the end, and returns their number. Call it after
    /// the stop, when no open pull can get them again.
    pub(crate) async fn give_back_later(&mut self) -> usize {
        let backfill = self.backfill.as_deref_mut();
        let naks = backfill.map(Backfill::take_later).unwrap_or_default();
        let count = naks.len();
        self.settler.release(naks).await;
        count
    }

    /// Continues with this binding of the durable. Lowers limits to what the durable allows.
    pub fn bind(&mut self, binding: Binding) {
        let Binding {
            source,
            publisher,
            acker,
            watch,
            durable,
        } = binding;
        let now = Instant::now();
        let crash_limit = fit_crash_limit(self.settings.crash_limit, durable.max_deliver);
        let (batch_size, bounds) = fit_memory(&self.settings, durable.max_ack_pending);
        self.in_hand
            .set_bounds(bounds, durable.settles_together, durable.max_ack_pending);
        let permits = bounds.batches.messages;
        self.intake
            .bind(source, &durable, permits, crash_limit, &mut self.output);
        self.output.bind(batch_size, durable.ack_wait, now);
        let keeps_order = self.intake.catch_up().keeps_order();
        self.settler
            .freeze()
            .watch(keeps_order.then_some(durable.ack_wait), now);
        self.dead_letters.note_new_binding();
        self.monitor.bind(durable.max_ack_pending, now);
        if let Some(backfill) = &mut self.backfill {
            backfill.bind(&durable);
        }
        let bound = Bound {
            publisher,
            acker,
            watch,
            durable,
        };
        self.binding.set(bound, crash_limit);
        if let Some(unstarted) = self.unstarted.take() {
            let (publish_queue, sink) = *unstarted;
            self.start_background_tasks(publish_queue, sink);
            self.output.begin_routine_probe(now);
        }
        self.start_due_requests();
    }

    fn start_background_tasks(&mut self, publish_queue: PublishQueue, sink: Arc<dyn Sink>) {
        self.background
            .spawn(publish_queue.run(Arc::clone(&self.settler)));
        self.background.spawn(self.monitor.forward_ack_floor(sink));
        if self.settings.in_progress {
            self.background
                .spawn(Arc::clone(&self.settler).extend_leases());
        }
    }

    fn unbind(&mut self) {
        self.binding.clear();
        self.monitor.unbind();
        self.settler.freeze().watch(None, Instant::now());
        let rest = self.intake.unbind();
        self.accept_deliveries(rest);
    }

    /// Moves the messages of the bound durable until `stop`, then stops gracefully.
    ///
    /// # Errors
    /// See [`RunError`]. Call [`work_unbound`](Self::work_unbound) until there is a new binding for
    /// [`bind`](Self::bind).
    pub async fn run(&mut self, stop: &CancellationToken) -> Result<Ended, RunError> {
        while !self.has_reached_end() {
            self.dispatch();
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
            self.dispatch();
            if let Err(error) = self.step().await {
                return error;
            }
        }
    }

    // One turn of the loop

    /// Starts every round that can start now.
    fn dispatch(&mut self) {
        self.recover_from_freeze();
        if self.settler.freeze().is_recovering() || self.output.is_held() {
            return;
        }
        self.output.abandon_listed();
        if self
            .dead_letters
            .is_waiting_for_trial(self.output.is_writing())
        {
            return;
        }
        let now = Instant::now();
        self.intake.route_undecided(&mut self.output, now);
        let limits = self.round_limits();
        self.output.end_waits(limits, now);
        self.output.start_rounds(limits, now);
    }

    /// After a freeze, drops the messages in memory once all have left the socket and the sink.
    fn recover_from_freeze(&mut self) {
        let now = Instant::now();
        let freeze = self.settler.freeze();
        match freeze.check(now) {
            Some(Recovery::Draining { until }) if until <= now && !self.output.is_writing() => {
                self.intake.release_after_freeze(&mut self.output);
                let messages = self.output.drop_unsent();
                if messages > 0 {
                    warn!(
                        messages,
                        "jetsink was frozen for longer than the ack wait, so another daemon may have stored newer messages: it drops the unsent messages that the stream still has, and catches up"
                    );
                }
                freeze.continue_with((messages > 0).then_some(Recovery::Dropping));
            }
            Some(Recovery::Dropping) if !self.output.is_giving_back() => freeze.continue_with(None),
            Some(Recovery::Draining { .. } | Recovery::Dropping) | None => {}
        }
    }

    fn round_limits(&self) -> RoundLimits {
        // The last batch of a backfill must not wait for messages that nobody pulls.
        let has_all = self.most_wanted() == 0 && !self.intake.has_open_pulls();
        // On probation a batch has lingered in the intake.
        let is_complete = has_all || self.intake.is_on_probation();
        RoundLimits {
            is_breaker_open: self.dead_letters.is_breaker_open(),
            is_end_of_backfill: has_all,
            intake_cap: if is_complete { 0 } else { self.intake.cap() },
        }
    }

    /// How many more messages the end of a backfill allows.
    fn most_wanted(&self) -> usize {
        let backfill = self.backfill.as_deref();
        backfill.map_or(usize::MAX, Backfill::wanted)
    }

    fn messages_in_memory(&self) -> usize {
        let Load { batches, parked } = self.in_hand.usage();
        batches.messages + parked.messages
    }

    /// Waits for the next event and handles it. Cancel-safe.
    async fn step(&mut self) -> Result<(), RunError> {
        let ended = match self.handle_next_event().await {
            Ok(()) => self.intake.take_end().map(RunError::Ended),
            // The durable still exists, so its open pulls can end first.
            Err(RunError::Ended(
                why @ (SourceError::Changed { .. } | SourceError::Refused { .. }),
            )) => {
                self.intake.end_after_open_pulls(why);
                self.intake.take_end().map(RunError::Ended)
            }
            Err(error) => Some(error),
        };
        if let Some(error) = ended {
            self.unbind();
            if matches!(error, RunError::Ended(SourceError::Gone { .. })) {
                self.intake.catch_up_mut().forget_durable(&mut self.output);
            }
            return Err(error);
        }
        self.tick();
        Ok(())
    }

    /// Cancel-safe: its only await point is the select.
    async fn handle_next_event(&mut self) -> Result<(), RunError> {
        let budget = self.update_flow();
        let budget = self.take_turn(budget);
        let wake = self.next_wake();
        let output = &self.output;
        let can_write = output.is_routine_probe() || !(output.is_held() || output.is_narrowed());
        self.intake.stay_pinned(can_write);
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
            () = self.wake_loop.notified() => {}
            () = self.turn.begins() => {}
            event = self.intake.next_event(budget) => match event? {
                IntakeEvent::Pulled(deliveries) => self.accept_deliveries(deliveries),
                IntakeEvent::SinkUnresponsive => {
                    let why = "the sink does not answer whether it has a message";
                    self.output.begin_hold(why);
                }
                IntakeEvent::Counted(response) => {
                    self.intake.continue_catch_up(&response, self.situation(), &mut self.output);
                }
                IntakeEvent::Handled => {}
            },
            () = sleep_until(wake) => {}
        }
        Ok(())
    }

    /// Updates readiness, and returns how much can be pulled.
    fn update_flow(&mut self) -> Budget {
        let budget = self.flow_control.update(&View {
            intake: &self.intake,
            output: &self.output,
            dead_letters: &self.dead_letters,
            settler: &self.settler,
            monitor: &self.monitor,
            in_hand: &self.in_hand,
        });
        if self.settler.freeze().is_recovering() {
            return Budget::default();
        }
        Budget {
            messages: budget.messages.min(self.most_wanted()),
            ..budget
        }
    }

    /// On probation, lets pulls and writes alternate. Returns how much can be pulled now.
    fn take_turn(&mut self, budget: Budget) -> Budget {
        if !self.intake.is_on_probation() {
            self.turn.leave();
            return budget;
        }
        // A trial needs its few messages at once.
        let is_urgent = self.dead_letters.is_breaker_open() || self.output.is_narrowed();
        let workload = self.intake.workload(budget, is_urgent, &self.output);
        match self.turn.next_step(workload, Instant::now()) {
            // A catch-up limits its own pulls by the delivery counts.
            Step::Pull if self.intake.catch_up().is_waiting() => budget,
            Step::Pull => Budget {
                messages: 1,
                ..budget
            },
            Step::Write => {
                self.intake.release_batch(&mut self.output);
                self.wake_loop.notify_one();
                Budget::default()
            }
            Step::Wait => Budget::default(),
        }
    }

    /// When the loop must wake without an event.
    fn next_wake(&self) -> Instant {
        let now = Instant::now();
        let of_output =
            self.output
                .next_wake(self.round_limits(), self.dead_letters.next_trial(), now);
        let of_monitor = self.monitor.next_wake().filter(|wake| *wake > now);
        let of_backfill = self
            .backfill
            .as_ref()
            .filter(|_| self.binding.get().is_some())
            .and_then(|backfill| backfill.next_check(self.messages_in_memory(), now));
        of_output
            .into_iter()
            .chain(of_monitor)
            .chain(of_backfill)
            .chain(self.intake.catch_up().next_wake(now))
            .chain(self.turn.next_wake(now))
            .chain(self.settler.freeze().next_check(now))
            .fold(now + TICK, Instant::min)
    }

    fn accept_deliveries(&mut self, deliveries: Vec<Received>) {
        let now = Instant::now();
        if deliveries.is_empty() {
            self.turn.note_empty_pull(now);
        } else {
            self.monitor.note_progress(now);
        }
        self.intake.catch_up_mut().observe(&deliveries, now);
        let deliveries = match &mut self.backfill {
            Some(backfill) => backfill.select(deliveries, now),
            None => deliveries,
        };
        self.intake.accept(deliveries, &mut self.output, now);
    }

    fn note_round(&mut self) {
        let now = Instant::now();
        self.monitor.note_progress(now);
        if self.dead_letters.end_trial() == Some(TrialResult::Failed) {
            self.output.handover().postpone(now);
        }
    }

    fn accept_response(&mut self, response: Response) -> Result<(), SourceError> {
        let now = Instant::now();
        if response.occasion == Occasion::Handover {
            self.hand_over_if_others_pull(response.facts.as_ref().ok(), now);
        }
        let Some(facts) = self.monitor.accept(response, now)? else {
            return Ok(());
        };
        self.intake.note_durable(&facts, &mut self.output);
        let gets_nothing = !self.output.has_batches() && !self.output.has_suspects();
        let could_get = facts.pending > 0 && !facts.paused && !self.flow_control.is_held_up();
        self.dead_letters
            .make_room_for_trial(gets_nothing && could_get);
        self.monitor.check_progress(facts, self.position(), now);
        Ok(())
    }

    fn situation(&self) -> Situation {
        Situation {
            may_pull: !self.flow_control.is_paused() && !self.turn.is_held_up(Instant::now()),
            set_aside: self.backfill.as_deref().map_or(0, Backfill::set_aside),
        }
    }

    fn position(&self) -> Position {
        let usage = self.in_hand.usage();
        // A message without its dead letter holds up the acknowledgements of those after it.
        let waits_for_dead_letter = self.binding.settles_together() && usage.parked.messages > 0;
        Position {
            in_flight: usage.batches.messages,
            waits: self.flow_control.is_held_up()
                || self.dead_letters.is_breaker_open()
                || waits_for_dead_letter
                || self.turn.is_held_up(Instant::now())
                || self.intake.catch_up().is_waiting()
                || self.output.waits_for_destination(),
            open_pulls: self.intake.open_pulls(),
        }
    }

    /// Runs after each event: updates health and metrics, and starts what is due.
    fn tick(&mut self) {
        #[cfg(feature = "testing")]
        crate::base::failpoint::hit("runner.tick");
        self.flow_control.note_alive();
        self.measure_memory();
        self.output.report();
        self.follow_breaker();
        if !self.flow_control.is_held_up() || self.output.is_routine_probe() {
            self.output.check_write_speed();
        }
        self.dead_letters.log_suppressed();
        self.start_due_requests();
    }

    fn measure_memory(&self) {
        let Load { batches, parked } = self.in_hand.usage();
        self.metrics
            .in_hand_messages
            .set(batches.messages + parked.messages);
        self.metrics.in_hand_bytes.set(batches.bytes + parked.bytes);
        self.metrics.parked_messages.set(parked.messages);
        self.metrics.parked_bytes.set(parked.bytes);
        let pull_cap = if self.intake.is_on_probation() {
            1
        } else {
            self.intake.cap()
        };
        self.metrics.suspicion_pull_cap.set(pull_cap);
    }

    fn follow_breaker(&mut self) {
        let now = Instant::now();
        if self.dead_letters.notice_open_breaker() {
            self.output.handover().postpone(now);
        }
        if !self.output.is_writing() && !self.output.is_held() && !self.flow_control.is_stopping() {
            self.dead_letters.begin_trial_if_due(now);
        }
    }

    /// Starts the probes of the sink and the requests to the server that are due.
    fn start_due_requests(&mut self) {
        let now = Instant::now();
        self.output
            .start_due_probe(self.dead_letters.is_breaker_open(), now);
        self.ask_whether_others_pull(now);
        self.monitor.request_if_due(now);
        self.intake.catch_up_mut().request_if_due(&self.output, now);
        if self.backfill.is_some() {
            self.check_backfill();
        }
    }

    fn check_backfill(&mut self) {
        let (in_memory, open_pulls) = (self.messages_in_memory(), self.intake.open_pulls());
        if let (Some(backfill), Some(bound)) = (&mut self.backfill, self.binding.get()) {
            backfill.check_if_due(bound, in_memory, open_pulls);
        }
    }

    // Handing messages over to other daemons

    /// Why messages wait here that another daemon could write.
    fn why_messages_wait(&self) -> Option<&'static str> {
        if self.output.is_outage() {
            Some("the sink is down")
        } else if self.dead_letters.next_trial().is_some() {
            Some("too many messages are rejected")
        } else if self.output.nothing_succeeds() {
            Some("no write succeeds")
        } else {
            None
        }
    }

    fn ask_whether_others_pull(&mut self, now: Instant) {
        if self.why_messages_wait().is_none() || !self.output.handover().is_due(now) {
            return;
        }
        let has_stopped = self.output.is_held() || self.dead_letters.is_breaker_open();
        if !has_stopped && !self.output.has_work_to_hand_over() {
            self.output.handover().postpone(now);
        } else if self.intake.has_open_pulls() {
            // They would get the returned messages back, so they must end first.
            self.intake.withdraw_pulls();
        } else {
            self.output.handover().begin();
            self.monitor.request(Occasion::Handover);
        }
    }

    fn hand_over_if_others_pull(&mut self, facts: Option<&ConsumerFacts>, now: Instant) {
        self.output.handover().postpone(now);
        let Some(why) = self.why_messages_wait() else {
            return;
        };
        if facts.is_none_or(|facts| facts.waiting_pulls == 0) || self.intake.has_open_pulls() {
            return;
        }
        let released = self.output.hand_over();
        if released > 0 {
            self.intake.catch_up_mut().note_given_back();
            info!(
                released,
                why,
                "jetsink cannot store its messages now and gives them back to the server, so that other daemons on the durable can store them"
            );
        }
    }

    // The graceful stop

    /// Stores or gives back the messages in memory, for `shutdown_timeout` at the most.
    ///
    /// It sends no new pulls, but still receives the messages of open ones. It gives back only the
    /// messages that it cannot write, and counts and logs what remains at the deadline.
    ///
    /// # Errors
    /// Only [`RunError::Bug`].
    pub async fn stop(&mut self, why: &str) -> Result<Ended, RunError> {
        let now = Instant::now();
        let shutdown_timeout = self.settings.shutdown_timeout;
        let presence_timeout = PRESENCE_TIMEOUT.min(shutdown_timeout / 4);
        let deadline = now + shutdown_timeout - presence_timeout;
        self.output.begin_stop(now + shutdown_timeout / 3);
        self.binding.make_final();
        self.flow_control.begin_stop(why);
        self.update_flow();
        debug!(open_pulls = self.intake.open_pulls(), "{why}");
        // A redelivery would come after newer messages.
        if !self.settings.strict {
            self.intake.close_pulls_when_idle();
        }
        self.output.skip_routine_probe();

        let mut drained = self.drain(deadline, Rejections::MayStay).await?;
        let mut unfinished = Unfinished::find(&self.in_hand, &self.binding, presence_timeout).await;
        if drained && !unfinished.are_on_the_stream() {
            // A rejected message can be the only copy, so jetsink waits for its dead letter.
            drained = self.drain(deadline, Rejections::AreAwaited).await?;
            unfinished = Unfinished::find(&self.in_hand, &self.binding, presence_timeout).await;
        }
        if !drained && unfinished.count() == 0 {
            // Everything in memory is stored, so jetsink need not ask the stream. It uses that time
            // to wait for the open pulls.
            drained = self
                .drain(deadline + presence_timeout, Rejections::MayStay)
                .await?;
            unfinished = Unfinished::find(&self.in_hand, &self.binding, Duration::ZERO).await;
        }
        unfinished.report(&self.metrics);
        let unpinned_by = (Instant::now() + UNPIN_TIMEOUT).min(now + shutdown_timeout);
        // Otherwise the pin ends after `priority_timeout`.
        let _timed_out = timeout_at(unpinned_by, self.intake.unpin()).await;
        Ok(Ended {
            drained,
            unfinished: unfinished.count(),
        })
    }

    /// Returns whether everything has left the memory before the deadline.
    async fn drain(&mut self, deadline: Instant, rejections: Rejections) -> Result<bool, RunError> {
        let drained = timeout_at(deadline, async {
            loop {
                // Through an open pull the returned messages would come back again and again, until
                // good messages reach their crash limit.
                if !self.intake.has_open_pulls() {
                    self.intake.finish();
                    self.intake.release_gathered(&mut self.output);
                    self.intake.catch_up_mut().give_back(&mut self.output);
                    self.give_back_what_cannot_be_written();
                }
                self.dispatch();
                if self.has_drained(rejections) {
                    return Ok(true);
                }
                // The binding can end meanwhile. The messages are written all the same.
                if let Err(error @ RunError::Bug(_)) = self.step().await {
                    return Err(error);
                }
            }
        });
        drained.await.unwrap_or(Ok(false))
    }

    fn give_back_what_cannot_be_written(&mut self) {
        if self.binding.get().is_none() {
            return;
        }
        if self.output.is_blocked() || self.dead_letters.is_breaker_open() {
            self.intake.give_back_undecided();
            self.output.give_back_all();
        } else {
            self.output.give_back_failed();
        }
    }

    fn has_drained(&self, rejections: Rejections) -> bool {
        let Load { batches, parked } = self.in_hand.usage();
        let may_stay = match rejections {
            Rejections::MayStay => self.dead_letters.stalled(),
            Rejections::AreAwaited => 0,
        };
        // A rejected message that stays also keeps those after it from being acknowledged.
        if may_stay > 0 && self.binding.settles_together() && !self.output.is_writing() {
            return !self.intake.has_open_pulls()
                && !self.output.has_batches()
                && self.in_hand.not_stored().len() <= may_stay;
        }
        self.intake.is_idle()
            && self.output.is_idle()
            && batches.messages + parked.messages <= may_stay
    }
}

impl std::fmt::Debug for Runner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Runner")
            .field("binding", &self.binding.get())
            .field("in_memory", &self.in_hand.usage())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::Guarantee;
    use crate::runner::dead_letters::TRIAL;
    use crate::runner::settings::Order;
    use crate::stages::{Gate, GateSettings};
    use crate::telemetry::{NotReady, Pause};
    use crate::testing::{Journal, ModelClock, Warehouse, builders};

    const FREE: Budget = Budget {
        messages: 100,
        bytes: 1000,
    };

    /// A loop with permits for 100 messages. It can take one message at the start, and 64 after 6
    /// `arrivals`.
    fn runner(arrivals: usize) -> Runner {
        let clock = ModelClock::start();
        let ports = Ports {
            gate: Arc::new(Gate::open(GateSettings::default()).unwrap()),
            sink: Warehouse::new(Journal::open(), Guarantee::AtLeastOnce).open(),
            clock: Arc::new(clock),
            spans: None,
        };
        let settings = DeliverySettings {
            order: Order::Subject,
            ..DeliverySettings::default()
        };
        let telemetry = (Arc::new(Metrics::new().unwrap()), Health::new());
        let mut runner = Runner::new(ports, settings, telemetry, 1);
        runner.flow_control.health().clear(NotReady::Starting);
        runner.in_hand.set_bounds(
            Load {
                batches: FREE,
                parked: Budget::default(),
            },
            false,
            None,
        );
        runner.intake.pretend_pulls(FREE.messages, arrivals);
        runner
    }

    fn reasons(runner: &Runner) -> Vec<NotReady> {
        runner
            .flow_control
            .health()
            .reasons()
            .into_iter()
            .map(|(reason, _)| reason)
            .collect()
    }

    #[tokio::test]
    async fn a_pull_takes_what_permits_and_suspicion_allow() {
        assert_eq!(
            runner(6).update_flow(),
            Budget {
                messages: 64,
                ..FREE
            }
        );
        let mut runner = runner(10);
        assert_eq!(runner.update_flow(), FREE);
        assert_eq!(reasons(&runner), []);
    }

    #[tokio::test]
    async fn each_cause_stops_the_pulls_and_says_so_where_an_operator_can_help() {
        type Cause = fn(&mut Runner);
        let cases: [(Cause, Pause, Option<NotReady>); 9] = [
            (
                |runner| runner.flow_control.begin_stop("why"),
                Pause::Stopping,
                Some(NotReady::Draining),
            ),
            (
                |runner| runner.output.begin_routine_probe(Instant::now()),
                Pause::ProbingSink,
                None,
            ),
            (
                |runner| runner.output.begin_hold("why"),
                Pause::ProbingSink,
                Some(NotReady::SinkDown),
            ),
            (
                |runner| runner.settler.pretend_unconfirmed(),
                Pause::AcksUnconfirmed,
                Some(NotReady::AcksUnconfirmed),
            ),
            (
                |runner| runner.dead_letters.pretend_parking_full(),
                Pause::ParkingFull,
                Some(NotReady::DeadLetterUnavailable),
            ),
            (
                |runner| {
                    runner
                        .dead_letters
                        .pretend_breaker_open(Some(Instant::now()))
                },
                Pause::TooManyRejections,
                Some(NotReady::TooManyRejections),
            ),
            (
                |runner| {
                    runner.intake.end_after_open_pulls(SourceError::Changed {
                        detail: "why".into(),
                    })
                },
                Pause::BindingEnds,
                None,
            ),
            (
                |runner| {
                    let suspect = builders::envelope(1).delivery_count(7).received();
                    runner.output.push(suspect, Instant::now());
                },
                Pause::Suspect,
                None,
            ),
            (
                |runner| {
                    let all = (1..=25).map(|sequence| builders::envelope(sequence).received());
                    all.for_each(|received| runner.output.push(received, Instant::now()));
                },
                Pause::LaneFull,
                None,
            ),
        ];
        for (cause, pause, reason) in cases {
            let mut runner = runner(10);
            cause(&mut runner);
            assert_eq!(
                (runner.update_flow(), runner.flow_control.pause()),
                (Budget::default(), Some(pause))
            );
            assert_eq!(reasons(&runner), Vec::from_iter(reason));
        }
    }

    #[tokio::test]
    async fn a_trial_pulls_a_few_messages_and_the_reason_stays() {
        let mut runner = runner(10);
        runner.dead_letters.pretend_breaker_open(None);
        assert_eq!(runner.update_flow().messages, TRIAL);
        assert_eq!(reasons(&runner), [NotReady::TooManyRejections]);
    }

    #[tokio::test]
    async fn an_outage_is_named_until_a_write_succeeds() {
        let mut runner = runner(10);
        runner.output.begin_hold("why");
        runner.output.pretend_probe_passed();
        assert_eq!(
            (runner.update_flow(), runner.flow_control.pause()),
            (FREE, None)
        );
        assert_eq!(reasons(&runner), [NotReady::SinkDown]);
    }
}
