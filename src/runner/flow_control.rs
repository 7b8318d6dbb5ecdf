//! Fits the pulls of the event loop to the memory, and reports why the pipeline is paused or not
//! ready.
//!
//! Each message in a batch takes one *permit*, and pulls ask for the free permits at most. If
//! failing messages have taken all permits, single messages are pulled into the *reserve*, the
//! memory for rejected messages. Once stored, such a *witness* shows that the sink works.

use std::sync::Arc;

use jetsink_delivery::Budget;
use jetsink_diagnostics::{Detail, NotReady};
use jetsink_telemetry::{Health, Metrics, Pause};
use tokio::time::Instant;
use tracing::{debug, info};

use super::dead_letters::DeadLetters;
use super::intake::Intake;
use super::modes::{ActiveModes, RejectionBreakerMode};
use super::monitor::Monitor;
use super::output::Output;
use super::retry::{RejectionBreaker, WitnessDemand};
use super::settlement::Settler;
use super::unacked::UnackedMessages;

const ACKS_UNCONFIRMED: &str = "the server does not confirm acknowledgements; check that jetsink can publish to $JS.ACK.>, \
                                and that its account imports this subject if another account owns the stream";
const HELD_FOR_LETTER: &str = "a newer message of the same URL or key waits for the dead letter, \
                               and with delivery.strict so do all messages behind it";

/// Decides how much the loop pulls, and reports why it does not.
#[derive(Debug)]
pub(super) struct FlowControl {
    /// Why the loop did not pull at the last update.
    pause: Option<Pause>,
    /// Why the loop was not ready at the last update.
    not_ready: Vec<(NotReady, Detail)>,
    updated_at: Instant,
    /// Why the graceful stop has begun.
    stopping: Option<Arc<str>>,
    metrics: Arc<Metrics>,
    health: Health,
}

/// The parts of the loop whose state decides about pulling.
pub(super) struct FlowInputs<'a> {
    pub(super) modes: &'a ActiveModes,
    pub(super) intake: &'a Intake,
    pub(super) output: &'a Output,
    pub(super) rejection_breaker: &'a RejectionBreaker,
    pub(super) dead_letters: &'a DeadLetters,
    pub(super) settler: &'a Settler,
    pub(super) monitor: &'a Monitor,
    pub(super) unacked: &'a UnackedMessages,
    /// The free memory that a pull needs.
    pub(super) pull_bytes: usize,
}

impl FlowInputs<'_> {
    const fn is_full(&self, free: Budget) -> bool {
        free.messages == 0 || free.bytes < self.pull_bytes
    }
}

impl FlowControl {
    pub(super) fn new(metrics: &Arc<Metrics>, health: Health) -> Self {
        Self {
            pause: None,
            not_ready: Vec::new(),
            updated_at: Instant::now(),
            stopping: None,
            metrics: Arc::clone(metrics),
            health,
        }
    }

    pub(super) const fn health(&self) -> &Health {
        &self.health
    }

    /// Ends all pulling. `why` is for readiness.
    pub(super) fn begin_stop(&mut self, why: &str) {
        self.stopping = Some(why.into());
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Returns whether pulling has stopped for a cause outside of the loop. Readiness names these
    /// causes.
    pub(super) const fn is_held_up(&self) -> bool {
        matches!(
            self.pause,
            Some(
                Pause::ProbingSink | Pause::Stopping | Pause::AcksUnconfirmed | Pause::ParkingFull
            )
        )
    }

    /// Tells `/livez` that the loop runs.
    pub(super) fn note_alive(&self) {
        self.health.progress();
    }

    /// Updates readiness, and returns how much can be pulled, up to `max_pull` messages.
    pub(super) fn update(&mut self, view: &FlowInputs<'_>, max_pull: usize) -> Budget {
        let is_past_limit = view.output.has_given_up();
        self.health.remedies().is_past_limit = is_past_limit;
        let not_ready = self.not_ready_reasons(view);
        self.health.replace(&self.not_ready, &not_ready);
        self.not_ready = not_ready;
        self.update_pause(view);
        if self.pause.is_some() {
            return Budget::default();
        }
        let free = view.unacked.free();
        // The older messages that a catch-up waits for can always use the reserve.
        let (room, uses_reserve) = match view.modes.catch_up {
            Some(_) => (usize::MAX, view.is_full(free)),
            None => (room(view, free.messages), Self::uses_reserve(view, free)),
        };
        let reserve = Budget {
            messages: 1,
            bytes: view.pull_bytes,
        };
        let memory = if uses_reserve { reserve } else { free };
        Budget {
            messages: memory.messages.min(room).min(max_pull),
            ..memory
        }
    }

    /// Updates the cause of the pause, adds the paused time to the metrics, and logs a change.
    fn update_pause(&mut self, view: &FlowInputs<'_>) {
        let now = Instant::now();
        if let Some(pause) = self.pause {
            self.metrics
                .not_pulling
                .add(pause, now.duration_since(self.updated_at));
        }
        self.updated_at = now;
        let pause = self.find_pause(view);
        if self.pause == pause {
            return;
        }
        self.pause = pause;
        match pause {
            Some(Pause::LaneFull) => info!(
                subject = view.output.subject_over_share(view.intake.permits()),
                "pulling stops until more messages of this subject are stored: they have used their share of the memory"
            ),
            Some(cause) => debug!(?cause, "jetsink stops pulling for now"),
            None => debug!("jetsink pulls again"),
        }
    }

    /// Returns whether jetsink pulls one message beyond its permits: the waiting messages have used
    /// them up, and only another message can show who is to blame.
    fn uses_reserve(view: &FlowInputs<'_>, free: Budget) -> bool {
        if !view.is_full(free) {
            return false;
        }
        match view.output.witness_demand() {
            _ if view.intake.catch_up().is_waiting() => view.unacked.has_reserve(),
            WitnessDemand::None => false,
            WitnessDemand::Useful => view.unacked.has_half_the_reserve(),
            WitnessDemand::Needed => view.unacked.has_reserve(),
        }
    }

    /// Returns the first cause that stops the pulls, in the order of [`Pause`], if there is any.
    fn find_pause(&self, view: &FlowInputs<'_>) -> Option<Pause> {
        let FlowInputs {
            modes,
            intake,
            output,
            dead_letters,
            ..
        } = view;
        let waits_for_trial = modes.rejection_breaker == RejectionBreakerMode::Waiting;
        let is_lane_full = output.subject_over_share(intake.permits()).is_some();
        let free = view.unacked.free();
        let is_memory_full = free.messages == 0 && !Self::uses_reserve(view, free);
        let causes = [
            (modes.waits_for_sink(), Pause::ProbingSink),
            (self.is_stopping(), Pause::Stopping),
            (view.settler.has_unconfirmed(), Pause::AcksUnconfirmed),
            (dead_letters.is_parking_full(), Pause::ParkingFull),
            (intake.is_ending(), Pause::BindingEnds),
            (waits_for_trial, Pause::TooManyRejections),
            (output.status().has_suspects, Pause::Suspect),
            (is_lane_full, Pause::LaneFull),
            (is_memory_full, Pause::InHandFull),
        ];
        causes
            .into_iter()
            .find_map(|(applies, pause)| applies.then_some(pause))
    }

    /// Returns why the loop is not ready, in words for operators.
    fn not_ready_reasons(&self, view: &FlowInputs<'_>) -> Vec<(NotReady, Detail)> {
        let FlowInputs {
            output,
            rejection_breaker,
            dead_letters,
            ..
        } = view;
        let partitions_down = view.unacked.describe_down_partitions();
        let unconfirmed = view
            .settler
            .has_unconfirmed()
            .then(|| ACKS_UNCONFIRMED.into());
        let problems = output.problems();
        let no_progress = problems.slow_writes.or_else(|| view.monitor.standstill());
        let breaker = || rejection_breaker.detail().as_deref().map(Detail::from);
        let of_sink = [
            (NotReady::SinkDown, problems.sink_down),
            (NotReady::MessagesWaiting, problems.waiting_messages),
            (NotReady::SinkPlaceDown, partitions_down),
            (
                NotReady::TooManyRejections,
                problems.refusals.or_else(breaker),
            ),
        ];
        let others = [
            (NotReady::AcksUnconfirmed, unconfirmed),
            (NotReady::CatchingUp, view.intake.catch_up().detail()),
            (NotReady::NoProgress, no_progress),
            (NotReady::Draining, self.stopping.clone()),
        ];
        let others = of_sink
            .into_iter()
            .chain(others.map(|(reason, text)| (reason, text.as_deref().map(Detail::from))))
            .filter_map(|(reason, detail)| Some((reason, detail?)));
        let mut letter_problems = dead_letters.problems();
        if let Some(detail) = letter_problems.get_mut(&NotReady::DeadLetterUnavailable)
            && output.is_held()
        {
            *detail = format!("{detail}; {HELD_FOR_LETTER}").into();
        }
        letter_problems
            .into_iter()
            .map(|(reason, text)| (reason, Detail::from(&*text)))
            .chain(others)
            .collect()
    }
}

/// Returns how many more messages can come, if `free` permits are left. Messages that are suspected
/// of crashing the process allow only a few.
fn room(view: &FlowInputs<'_>, free: usize) -> usize {
    let cap = view.intake.cap();
    if view.rejection_breaker.is_open() {
        // Messages that the breaker withholds hold permits too. Only those of the trial count.
        return cap;
    }
    let is_capped = cap < view.intake.permits();
    // Messages that have survived a write, or that use the extra memory for failed messages, do not
    // count against the cap.
    let attempted = if is_capped || free == 0 {
        view.output.attempted_count()
    } else {
        0
    };
    let beyond_permits = if is_capped {
        0
    } else {
        view.unacked.waiting_room_in_use()
    };
    view.intake.room(attempted.max(beyond_permits))
}

#[cfg(test)]
impl FlowControl {
    pub(super) const fn pause(&self) -> Option<Pause> {
        self.pause
    }
}
