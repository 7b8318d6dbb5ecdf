//! The event loop's routine work: it updates health and metrics, probes the sink, and reads the
//! state of the durable.
//!
//! It also drives the *rejection breaker* (`dead_letter.breaker`), which stops the pulls and
//! withholds dead letters after too many rejections. A *trial* of a few new messages can close it
//! again.

use jetsink_delivery::{ConsumerFacts, SourceError};
use tokio::time::Instant;

use super::Runner;
use crate::monitor::{DurablePoll, PollReason};
use crate::retry::HoldReason;
use crate::standstill::LoopState;
use crate::unacked::MemoryLoad;

impl Runner {
    /// Passes the state of the durable, which the monitor has read, to the parts that use it.
    pub(super) fn accept_response(&mut self, response: DurablePoll) -> Result<(), SourceError> {
        let now = Instant::now();
        let poll_reason = response.poll_reason;
        match response.facts {
            Ok(facts) => self.look_for_other_clients(facts, response.requested_at),
            Err(_) => self.note_interruption(),
        }
        if poll_reason == PollReason::Handover {
            self.hand_over_if_others_pull(response.facts.as_ref().ok(), now);
        }
        let Some(facts) = self.monitor.accept(response, now)? else {
            self.context.activity.wake();
            return Ok(());
        };
        self.context.clean_stops.note_ack_floor(facts.ack_floor);
        self.intake.note_durable(&facts, &mut self.output);
        self.note_activity(&facts, now);
        self.make_room_if_starved(&facts, now);
        // The other requests follow each other too quickly to show a standstill.
        if poll_reason != PollReason::Standby {
            self.monitor.check_progress(facts, self.loop_state(), now);
        }
        Ok(())
    }

    /// Notes whether the pipeline is idle, so that its timers can slow down. It counts as idle only
    /// if a new message would reach it.
    fn note_activity(&self, facts: &ConsumerFacts, now: Instant) {
        let health = self.flow_control.health();
        let has_work = facts.pending > 0 || facts.ack_pending > 0 || self.messages_in_memory() > 0;
        if has_work || !health.is_ready() {
            self.context.activity.wake();
        } else if facts.waiting_pulls > 0 || health.is_watcher() {
            self.context.activity.note_idle(now);
        }
    }

    /// Publishes the oldest dead letters that the breaker withholds, if their messages leave no
    /// room for its trial.
    fn make_room_if_starved(&mut self, facts: &ConsumerFacts, now: Instant) {
        let output = self.output.status();
        let could_receive = facts.pending > 0 && !facts.paused && !self.flow_control.is_held_up();
        if could_receive && !output.has_batches && !output.has_suspects {
            self.rejection_breaker.make_room(now);
        }
    }

    /// Returns the facts that the monitor needs to tell a deliberate wait from a standstill.
    fn loop_state(&self) -> LoopState {
        let usage = self.context.unacked.usage();
        // A message without its dead letter holds up the acknowledgements of those after it.
        let waits_for_dead_letter = self.context.binding.is_ack_all() && usage.parked.messages > 0;
        LoopState {
            in_flight: usage.batches.messages,
            waits: self.flow_control.is_held_up()
                || self.rejection_breaker.is_open()
                || waits_for_dead_letter
                || self.has_keys_behind_dead_letters()
                || self.probation_turn.is_held_up(Instant::now())
                || self.intake.catch_up().is_waiting()
                || self.is_standing_by()
                || self.intake.is_source_searching()
                || self.output.waits_for_destination(),
            open_pulls: self.intake.open_pulls(),
        }
    }

    /// Runs after each event: updates health and metrics, and starts what is due.
    pub(super) fn tick(&mut self) {
        jetsink_base::failpoint::hit("runner.tick");
        self.flow_control.note_alive();
        self.measure_memory();
        if self.messages_in_memory() == 0 {
            self.output.shrink_queues();
        }
        self.output.report();
        self.update_rejection_breaker();
        let is_probing = self.output.status().hold == Some(HoldReason::RoutineProbe);
        // Other pauses have their own reason in readiness, but a probe can hang like a write.
        if !self.flow_control.is_held_up() || is_probing {
            self.output.check_write_speed();
        }
        self.dead_letters.log_suppressed();
        self.start_due_requests();
    }

    fn measure_memory(&self) {
        let metrics = &self.context.metrics;
        let MemoryLoad { batches, parked } = self.context.unacked.usage();
        metrics
            .in_hand_messages
            .set(batches.messages + parked.messages);
        metrics.in_hand_bytes.set(batches.bytes + parked.bytes);
        metrics.parked_messages.set(parked.messages);
        metrics.parked_bytes.set(parked.bytes);
        let pull_cap = if self.intake.is_on_probation() {
            1
        } else {
            self.intake.cap()
        };
        metrics.suspicion_pull_cap.set(pull_cap);
    }

    /// Opens the breaker if it has tripped, and begins its next trial when that is due.
    fn update_rejection_breaker(&mut self) {
        let output = self.output.status();
        let now = Instant::now();
        if self.rejection_breaker.open_if_tripped(now) {
            self.output.handover().restart_timer(now);
        }
        if !output.is_writing && output.hold.is_none() && !self.flow_control.is_stopping() {
            self.rejection_breaker.begin_trial_if_due(now);
        }
    }

    /// Starts the probes of the sink and the requests to the server that are due.
    pub(super) fn start_due_requests(&mut self) {
        let now = Instant::now();
        self.output
            .start_due_probe(self.rejection_breaker.is_open(), now);
        self.ask_whether_others_pull(now);
        self.keep_standby(now);
        self.monitor.request_if_due(now);
        self.intake.catch_up_mut().request_if_due(&self.output, now);
        if self.backfill.is_some() {
            self.check_backfill();
        }
    }
}
