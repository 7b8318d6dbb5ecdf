//! How messages flow through the loop: it takes deliveries in, and forms batches for the sink.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::breaker::TRIAL;
use super::hold::probe;
use super::in_hand::{Arrival, Load};
use super::lanes::{FirstTry, Ready};
use super::round::{self, Purpose, Work};
use super::settle::end_unread;
use super::suspicion::Suspicion;
use super::{Runner, TaskResult};
use crate::delivery::{Received, Turn};
use crate::envelope::Body;
use crate::reason::ReasonCode;
use crate::telemetry::BatchEnd;

/// The loop wakes at least this often, so that liveness and metrics stay current.
const TICK: Duration = Duration::from_secs(1);

impl Runner {
    /// Takes one delivery into memory, unless a copy of the message is there already.
    pub(super) fn take_in(&mut self, received: Received, now: Instant) {
        let (metrics, envelope) = (&self.core.metrics, received.envelope());
        if envelope.body == Body::Lost && self.core.in_hand.holds_sequence(envelope.stream_sequence)
        {
            // This delivery reports a lost message. But the message is still in memory, so jetsink drops the report. The
            // server delivers the advisory again, and jetsink then checks again.
            return;
        }
        match self.core.in_hand.arrive(received, now) {
            Arrival::First(received) => self.route(received, now),
            Arrival::Copy { replaced } => {
                metrics.second_deliveries.increment();
                metrics.deliveries_dropped.add(usize::from(replaced));
            }
        }
    }

    /// Decides where a delivery goes: to the sink, to the dead-letter stream, or first to the question whether the
    /// sink has it already.
    fn route(&mut self, received: Received, now: Instant) {
        let count = received.envelope().delivery_count;
        let verdict = received.verdict().map(|verdict| verdict.reason);
        if verdict == Some(ReasonCode::UndeliverableMessage) {
            // No client can receive it, so no sink has it.
            match received.into_rejected() {
                Ok(rejected) => self.core.reject(rejected),
                Err(received) => self.lanes.push(*received, now),
            }
        } else if verdict.is_some() || count >= self.core.crash_limit.load(Ordering::Acquire) {
            let core = Arc::clone(&self.core);
            self.tasks
                .spawn(async move { TaskResult::Unread(end_unread(&core, received).await) });
        } else if Suspicion::is_suspect(count) {
            self.suspects.push_back(received);
        } else {
            self.lanes.push(received, now);
        }
    }

    /// Starts every round that can start now.
    pub(super) fn dispatch(&mut self) {
        if self.hold.is_some() {
            return;
        }
        self.abandon_listed();
        if self.is_waiting_for_trial() {
            return;
        }
        let now = Instant::now();
        for received in std::mem::take(&mut self.unanswered) {
            self.route(received, now);
        }
        self.start_retries(now);
        let most = if self.breaker_hold.is_some() {
            TRIAL
        } else {
            usize::MAX
        };
        while self.may_start_round() && !self.is_narrowed() {
            let Some(ready) = self.lanes.next_batch(now, self.linger(), most) else {
                break;
            };
            self.start(ready, Purpose::Store);
        }
        if self.running == 0
            && self.lanes.is_empty()
            && let Some(suspect) = self.suspects.pop_front()
        {
            self.start_out_of_turn(vec![Work::New(suspect)], Purpose::Store);
        }
        self.start_trial(now);
    }

    /// How long a batch that is not full waits for more messages. `None`: it does not wait, since no more can come.
    fn linger(&self) -> Option<Duration> {
        let in_hand = self.core.in_hand.usage().batches.messages;
        let may_come =
            !self.core.is_draining() && (self.running > 0 || in_hand < self.suspicion.cap());
        may_come.then_some(self.core.settings.linger)
    }

    /// Whether another round can run. The trial of an open breaker is one round, and a second must wait for its result.
    pub(super) fn may_start_round(&self) -> bool {
        let most = if self.breaker_hold.is_some() {
            1
        } else {
            self.core.settings.max_in_flight_batches
        };
        self.running < most
    }

    pub(super) fn start_out_of_turn(&mut self, work: Vec<Work>, purpose: Purpose) {
        let limit = Some(BatchEnd::Recovery);
        self.start(
            Ready {
                work,
                turn: Turn::now(),
                first_try: FirstTry::default(),
                limit,
            },
            purpose,
        );
    }

    fn start(&mut self, ready: Ready, purpose: Purpose) {
        self.core.metrics.batches.increment(match ready.limit {
            Some(limit) => limit,
            None if self.core.is_draining() => BatchEnd::Stopping,
            None if self.linger().is_none() => BatchEnd::Recovery,
            None => BatchEnd::Linger,
        });
        self.running += 1;
        let core = Arc::clone(&self.core);
        self.tasks.spawn(async move {
            TaskResult::Round(
                round::run_round(core, ready.work, ready.turn, ready.first_try, purpose).await,
            )
        });
    }

    /// Starts the probes and server requests that are due.
    pub(super) fn ask_what_is_due(&mut self) {
        let now = Instant::now();
        let is_idle = self.hold.is_none()
            && self.breaker_hold.is_none()
            && self.core.in_hand.usage() == Load::default();
        if is_idle && !self.core.is_draining() && self.core.writes.needs_probe(now) {
            self.begin_routine_probe(now);
        }
        if let Some(hold) = self.hold.as_mut()
            && hold.next_probe.take_if(|due| *due <= now).is_some()
        {
            let core = Arc::clone(&self.core);
            self.questions
                .spawn(async move { TaskResult::Probed(probe(&core).await) });
        }
        self.ask_whether_others_pull(now);
        if self.next_watch.take_if(|due| *due <= now).is_some() {
            self.ask_facts(false);
        }
    }

    /// Asks for the state of the durable. `for_release`: to see whether other daemons pull.
    pub(super) fn ask_facts(&mut self, for_release: bool) {
        let Some(bound) = self.core.bound() else {
            return;
        };
        self.questions.spawn(async move {
            let facts = bound.watch.facts().await;
            TaskResult::Facts {
                facts,
                for_release,
                bound,
            }
        });
    }

    /// When the loop must wake without an event.
    pub(super) fn next_wake(&self) -> Instant {
        let now = Instant::now();
        let mut wakes = vec![self.next_watch];
        match (&self.hold, &self.breaker_hold) {
            (Some(hold), _) => wakes.extend([hold.next_probe, self.next_release]),
            (None, Some(hold)) if !hold.is_on_trial() => {
                wakes.extend([hold.next_trial, self.next_release])
            }
            (None, Some(_) | None) => {
                wakes.push(
                    self.retries
                        .iter()
                        .map(|tried| tried.due)
                        .filter(|due| *due > now)
                        .min(),
                );
                wakes.extend(self.experiment.wakes());
                wakes.push(self.lanes.next_wake(now, self.linger()));
            }
        }
        // A record that is due but could not start waits for other work. The end of that work wakes the loop.
        let next = wakes.into_iter().flatten().filter(|wake| *wake > now).min();
        next.unwrap_or(now + TICK).min(now + TICK)
    }
}
