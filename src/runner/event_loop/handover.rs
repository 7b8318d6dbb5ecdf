//! Gives messages that cannot be stored here back to the server, if other daemons pull.
//!
//! This *handover* has two steps. When messages have been stuck for an ack wait, jetsink requests
//! the state of the durable. If the response shows waiting pulls, it sends the naks.

use jetsink_delivery::ConsumerFacts;
use tokio::time::Instant;
use tracing::info;

use super::Runner;
use crate::monitor::PollReason;
use crate::retry::HoldReason;
use crate::standby::{Standby, TAKEOVER_TIME};

impl Runner {
    /// Returns why this daemon cannot store its messages, or `None` if it can.
    fn why_messages_wait(&self) -> Option<&'static str> {
        if self.output.status().hold == Some(HoldReason::Outage) {
            Some("the sink is down")
        } else if self.rejection_breaker.next_trial().is_some() {
            Some("too many messages are rejected")
        } else if self.output.nothing_succeeds() {
            Some("no write succeeds")
        } else {
            None
        }
    }

    /// Requests the state of the durable once messages have been stuck here for an ack wait.
    pub(super) fn ask_whether_others_pull(&mut self, now: Instant) {
        if self.why_messages_wait().is_none() || !self.output.handover().is_due(now) {
            return;
        }
        let has_stopped = self.output.status().hold.is_some() || self.rejection_breaker.is_open();
        if (!has_stopped && !self.output.has_work_to_hand_over()) || !self.may_hand_over() {
            self.output.handover().restart_timer(now);
        } else if self.intake.has_open_pulls() {
            // This daemon's own pulls would get the returned messages back, so they must end first.
            self.intake.withdraw_pulls();
        } else if self.standby.is_none() || self.output.handover().pause(now) >= TAKEOVER_TIME {
            self.output.handover().stop_timer();
            self.monitor.request(PollReason::Handover);
        }
    }

    /// The pause for a standby must delay no message that could be stored here. And a standby needs
    /// all messages: it writes none while this daemon keeps an older one, which could need the newer
    /// ones as witnesses.
    fn may_hand_over(&self) -> bool {
        if self.standby.is_none() {
            return true;
        }
        let unacked = &self.context.unacked;
        let is_all_blocked =
            self.context.settings.failure_blocks_all() || self.output.sink_down().is_some();
        is_all_blocked
            && unacked.usage().parked.messages == 0
            && unacked
                .not_stored()
                .iter()
                .all(|identity| self.settler.may_nak(identity))
    }

    /// Gives the stuck messages back if the response shows pulls of other clients.
    pub(super) fn hand_over_if_others_pull(&mut self, facts: Option<&ConsumerFacts>, now: Instant) {
        self.output.handover().restart_timer(now);
        let Some(why) = self.why_messages_wait() else {
            return;
        };
        // With a backlog, the pulls of a daemon that takes over never wait.
        let others_pull = facts.is_some_and(|facts| facts.waiting_pulls > 0)
            || self.standby.as_ref().is_some_and(Standby::is_awaited);
        if !others_pull || self.intake.has_open_pulls() || !self.may_hand_over() {
            return;
        }
        if let Some(standby) = &mut self.standby {
            standby.give_way(now);
        }
        let released = self.output.hand_over();
        if released > 0 {
            self.intake.catch_up_mut().expect_gap();
            info!(
                released,
                why,
                "jetsink cannot store its messages now and gives them back to the server, so that other daemons on the durable can store them"
            );
        }
    }
}
