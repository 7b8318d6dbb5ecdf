//! Carries out what `standby.rs` decides: whether this daemon works, or leaves the durable to another.

use std::time::Duration;

use jetsink_delivery::ConsumerFacts;
use tokio::time::Instant;
use tracing::info;

use super::Runner;
use crate::binding::Durable;
use crate::monitor::PollReason;
use crate::standby::{Change, Sighting, Standby};

/// The most by which a takeover is delayed at random.
const MAX_JITTER: Duration = Duration::from_millis(500);

impl Runner {
    pub(super) fn bind_standby(&mut self, durable: &Durable, now: Instant) {
        if !durable.needs_standby(&self.context.settings) {
            self.standby = None;
        } else if let Some(standby) = &mut self.standby {
            standby.note_interruption(now);
        } else {
            self.standby = Some(Standby::new(durable, now));
        }
    }

    pub(super) fn note_interruption(&mut self) {
        if let Some(standby) = &mut self.standby {
            standby.note_interruption(Instant::now());
        }
    }

    pub(super) fn is_standing_by(&self) -> bool {
        self.standby.as_ref().is_some_and(Standby::is_standing_by)
    }

    /// Ends the standby for the stop. After a long time without NATS, the stop writes only the
    /// messages that the stream may have lost.
    pub(super) fn end_standby(&mut self, now: Instant) {
        self.settler.freeze().end_cut_off(now);
        self.standby = None;
    }

    /// Requests the state of the durable if that is due, and returns the messages of a standby.
    pub(super) fn keep_standby(&mut self, now: Instant) {
        if self.settler.freeze().is_cut_off(now) {
            self.output.recall_unsent();
            self.note_interruption();
        }
        let has_seen_client = self.standby.as_ref().is_some_and(Standby::has_seen_client);
        self.context
            .metrics
            .standing_by
            .set(i64::from(has_seen_client));
        let Some(standby) = &mut self.standby else {
            return;
        };
        if standby.take_due_request(now) {
            self.monitor.request(PollReason::Standby);
        }
        // An open pull of this daemon would get the messages back.
        if standby.is_standing_by() && !self.intake.has_open_pulls() {
            self.intake.catch_up_mut().give_back(&mut self.output);
            // A handover has left the records behind that were being written.
            if self.output.attempted_count() > 0 {
                self.output.hand_over();
            }
        }
    }

    pub(super) fn look_for_other_clients(&mut self, facts: ConsumerFacts, requested_at: Instant) {
        let (in_memory, now) = (self.messages_in_memory(), Instant::now());
        self.settler.freeze().end_cut_off(now);
        let Some(standby) = &mut self.standby else {
            return;
        };
        let catch_up = self.intake.catch_up();
        let sighting = Sighting {
            facts,
            requested_at,
            own_pulls: self.intake.open_pulls(),
            is_catching_up: catch_up.is_waiting(),
            // What the catch-up has let pass is older than all that others have.
            has_oldest: in_memory > catch_up.collected() || catch_up.has_oldest(&facts, now),
            jitter: self
                .context
                .delays
                .draw(|rng| MAX_JITTER.mul_f64(rng.fraction())),
        };
        let had_seen_client = standby.has_seen_client();
        match standby.note(&sighting, now) {
            Change::None => {}
            Change::StandsBy => info!(
                "another client uses the durable: to keep the order, this daemon stands by until that one stops"
            ),
            Change::TakesOver => {
                if had_seen_client {
                    info!("no other client uses the durable any more: this daemon takes over");
                }
                self.output.inherit(facts.ack_pending);
            }
        }
        if standby.is_standing_by() || standby.is_awaited() {
            self.intake
                .catch_up_mut()
                .drop_settled(&facts, &mut self.output);
        }
        if standby.is_standing_by() {
            // A delivery that comes now must wait for the older ones, or go back.
            self.intake.catch_up_mut().expect_gap();
            // The pulls of a busy durable end by themselves, and a delivery could be on its way.
            if facts.pending == 0 && facts.ack_pending == 0 {
                self.intake.withdraw_pulls();
            }
        }
    }
}
