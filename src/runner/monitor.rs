//! Reads the state of the durable regularly: for metrics, for the sink, and to notice a durable
//! that was replaced or a loop that stands still.

use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{ConsumerFacts, Sink, SourceError};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use super::binding::ActiveBinding;
use super::context::RunnerContext;
use super::outcome::RunError;
use super::standstill::{LoopState, StandstillDetector};

/// The part of the loop that asks the server about the durable.
#[derive(Debug)]
pub(super) struct Monitor {
    /// The requests in flight. A graceful stop does not wait for them.
    requests: JoinSet<DurablePoll>,
    /// When the next regular request is due; `None` while one is in flight or no durable is bound.
    next_request: Option<Instant>,
    /// When the last regular request was sent.
    last_request: Instant,
    /// `delivery.watch_interval`.
    interval: Duration,
    standstill: StandstillDetector,
    /// Everything up to this stream sequence is known to be settled.
    ack_floor: watch::Sender<u64>,
    context: Arc<RunnerContext>,
}

/// Why the state of the durable is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollReason {
    Regular,
    /// To see whether other daemons pull.
    Handover,
    /// To decide whether this daemon works or stands by.
    Standby,
}

/// The server's response to one request.
#[derive(Debug)]
pub(super) struct DurablePoll {
    pub(super) facts: Result<ConsumerFacts, SourceError>,
    pub(super) poll_reason: PollReason,
    pub(super) requested_at: Instant,
    /// The binding through which the request was sent.
    bound: Arc<ActiveBinding>,
}

impl Monitor {
    pub(super) fn new(context: &Arc<RunnerContext>) -> Self {
        let settings = &context.settings;
        // A write, its retry after the longest delay, and the time until the next check.
        let max_round_duration =
            2 * (settings.write_timeout + settings.retry.max) + settings.watch_interval;
        Self {
            requests: JoinSet::new(),
            next_request: None,
            last_request: Instant::now(),
            interval: settings.watch_interval,
            standstill: StandstillDetector::new(max_round_duration, Instant::now()),
            ack_floor: watch::Sender::new(0),
            context: Arc::clone(context),
        }
    }

    pub(super) fn bind(&mut self, max_ack_pending: Option<usize>, now: Instant) {
        self.standstill.begin(max_ack_pending, now);
        self.next_request = Some(now);
    }

    pub(super) const fn unbind(&mut self) {
        self.next_request = None;
    }

    /// Returns the time at which the next regular request is due. A pipeline that has long been
    /// idle asks less often.
    pub(super) fn next_wake(&self) -> Option<Instant> {
        let due = self.next_request?;
        let pace = self.context.activity.quiet_pace();
        Some(pace.map_or(due, |pace| due.max(self.last_request + pace.poll)))
    }

    pub(super) fn request_if_due(&mut self, now: Instant) {
        if self.next_wake().is_some_and(|due| due <= now) {
            self.next_request = None;
            self.last_request = now;
            self.request(PollReason::Regular);
        }
    }

    /// Asks for the state of the durable, if one is bound.
    pub(super) fn request(&mut self, poll_reason: PollReason) {
        let Some(bound) = self.context.binding.get() else {
            return;
        };
        let requested_at = Instant::now();
        self.requests.spawn(async move {
            let facts = bound.watch.facts().await;
            DurablePoll {
                facts,
                poll_reason,
                requested_at,
                bound,
            }
        });
    }

    /// Waits for a response. Returns `None` if it belongs to an earlier binding. Cancel-safe.
    pub(super) async fn next_response(&mut self) -> Result<Option<DurablePoll>, RunError> {
        let Some(response) = self.requests.join_next().await else {
            return std::future::pending().await;
        };
        let response = response.map_err(|error| RunError::task_failed(&error))?;
        let current = self.context.binding.get();
        let is_current = current.is_some_and(|bound| Arc::ptr_eq(&bound, &response.bound));
        Ok(is_current.then_some(response))
    }

    /// Returns the state in a response, and passes it to the metrics and the sink. `None`: the
    /// request has failed.
    ///
    /// # Errors
    /// The durable is gone or has changed, so its binding must end.
    pub(super) fn accept(
        &mut self,
        response: DurablePoll,
        now: Instant,
    ) -> Result<Option<ConsumerFacts>, SourceError> {
        let metrics = &self.context.metrics;
        if response.poll_reason == PollReason::Regular {
            self.next_request = Some(now + self.interval);
        }
        if response.facts.is_err() {
            metrics.note_backlog_known(false);
        }
        let facts = match response.facts {
            Ok(facts) => facts,
            Err(error @ (SourceError::Gone { .. } | SourceError::Changed { .. })) => {
                return Err(error);
            }
            // The regular request reports the failure.
            Err(_) if response.poll_reason == PollReason::Standby => return Ok(None),
            Err(error) => {
                warn!(%error, "jetsink cannot read the state of the durable; it still stores messages, and asks again later");
                return Ok(None);
            }
        };
        if facts.incarnation != response.bound.durable.incarnation {
            let detail = "the durable was replaced, or restored from a copy".into();
            return Err(SourceError::Gone { detail });
        }
        metrics.consumer_pending.set(facts.pending);
        metrics.consumer_ack_pending.set(facts.ack_pending);
        metrics.consumer_redelivered.set(facts.redelivered);
        metrics.consumer_ack_floor.set(facts.ack_floor);
        metrics.note_backlog_known(true);
        self.ack_floor.send_replace(facts.ack_floor);
        Ok(Some(facts))
    }

    /// Checks whether messages move. If that is in doubt, the next request comes sooner.
    pub(super) fn check_progress(
        &mut self,
        facts: ConsumerFacts,
        loop_state: LoopState,
        now: Instant,
    ) {
        self.standstill.check(facts, loop_state, now);
        let delay = self
            .standstill
            .next_check(self.interval, loop_state.in_flight);
        self.next_request = self.next_request.map(|_| now + delay);
    }

    /// Notes that messages are moving: deliveries have come, or a write has ended.
    pub(super) fn note_progress(&mut self, now: Instant) {
        self.standstill.note_progress(now);
    }

    /// Returns the text for readiness while nothing moves.
    pub(super) fn standstill(&self) -> Option<Arc<str>> {
        self.standstill.detail()
    }

    /// Tells the sink each new ack floor, so that it can forget older messages. Run it as a task of
    /// its own: if the sink hangs, neither the loop nor a stop must wait. Never ends.
    pub(super) fn forward_ack_floor(
        &self,
        sink: Arc<dyn Sink>,
    ) -> impl Future<Output = ()> + use<> {
        let ack_floor = self.ack_floor.clone();
        async move {
            let mut latest = ack_floor.subscribe();
            while latest.changed().await.is_ok() {
                let sequence = *latest.borrow_and_update();
                sink.memory().note_ack_floor(sequence).await;
            }
        }
    }
}
