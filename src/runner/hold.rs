//! The hold: the sink cannot be reached. jetsink pulls nothing, keeps its messages or gives them back, and probes the sink
//! until it works (docs/internals/guarantees.md#hold).

use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::Runner;
use super::core::Core;
use crate::delivery::ConsumerFacts;
use crate::disposition::Fault;

#[derive(Debug)]
pub(super) struct Hold {
    /// When the next probe is due; `None` while one is under way.
    pub(super) next_probe: Option<Instant>,
    failed_probes: u32,
    /// Nothing has failed. jetsink has just started, or has written nothing for a while, and probes the sink before
    /// it pulls. Each useless pull raises the delivery counts, and during a long outage with many restarts the
    /// messages would reach their crash limit.
    is_routine_probe: bool,
}

/// Probes the sink, with the deadline of a write.
pub(super) async fn probe(core: &Core) -> Result<(), Fault> {
    let deadline = core.settings.write_timeout;
    let probed = timeout(deadline, core.ports.sink.probe()).await;
    probed.unwrap_or_else(|_| {
        Err(Fault::transient(format!(
            "the probe did not end within {deadline:?}"
        )))
    })
}

impl Runner {
    pub(super) fn begin_hold(&mut self, detail: &str) {
        if self.hold.is_some() {
            return;
        }
        self.holds_without_commit = self.holds_without_commit.saturating_add(1);
        self.core.metrics.holds.increment();
        self.sink_down = Some(detail.into());
        warn!(
            sink = self.core.ports.sink.name(),
            detail, "the sink is down: jetsink stops pulling and probes the sink until it works"
        );
        let now = Instant::now();
        let next_probe = Some(now + self.core.delay(self.holds_without_commit));
        self.hold = Some(Hold {
            next_probe,
            failed_probes: 0,
            is_routine_probe: false,
        });
        self.next_release = Some(now + self.ack_wait);
    }

    /// Probes the sink before pulling more. A probe can hang like a write, so it is timed like one.
    pub(super) fn begin_routine_probe(&mut self, now: Instant) {
        self.hold = Some(Hold {
            next_probe: Some(now),
            failed_probes: 0,
            is_routine_probe: true,
        });
        self.core.writes.began(now);
    }

    /// Whether jetsink probes the sink although no write has failed: at start, or after the sink was idle.
    pub(super) fn is_routine_probe(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.is_routine_probe)
    }

    pub(super) fn take_probe(&mut self, probed: Result<(), Fault>) {
        let now = Instant::now();
        let Some(hold) = self.hold.as_mut() else {
            return;
        };
        match probed {
            probed if hold.is_routine_probe => {
                self.hold = None;
                if let Err(fault) = probed {
                    self.begin_hold(fault.detail());
                }
                self.core.end_write(false);
            }
            Err(fault) => {
                let failures = hold.failed_probes.saturating_add(self.holds_without_commit);
                hold.failed_probes = hold.failed_probes.saturating_add(1);
                hold.next_probe = Some(now + self.core.delay(failures));
                self.sink_down = Some(fault.detail().into());
            }
            Ok(()) => {
                self.hold = None;
                self.resume(now);
            }
        }
    }

    /// Ends the hold after a passed probe. The records that failed are tried before all newer ones, so an outage does not change
    /// the order.
    fn resume(&mut self, now: Instant) {
        info!(
            sink = self.core.ports.sink.name(),
            "the sink works again: pulling starts again"
        );
        self.retry_after_hold(now);
        if !self.has_failed_before() {
            self.end_sink_down();
        }
    }

    /// Clears the reason `sink_down`. A passed probe alone does not clear it while failed records wait for their
    /// next try. The probe does not always see the outage, and readiness would then change with every hold.
    pub(super) fn end_sink_down(&mut self) {
        if self.hold.is_none() {
            self.sink_down = None;
        }
    }

    /// Why messages wait in the loop that another daemon could write.
    fn why_messages_wait(&self) -> Option<&'static str> {
        if self.hold.is_some() && !self.is_routine_probe() {
            Some("the sink is down")
        } else if self
            .breaker_hold
            .as_ref()
            .is_some_and(|hold| !hold.is_on_trial())
        {
            Some("too many messages are rejected")
        } else if self.nothing_succeeds() {
            Some("no write succeeds")
        } else {
            None
        }
    }

    /// Whether pulls must wait, because jetsink is about to ask whether other daemons pull.
    pub(super) fn is_about_to_release(&self) -> bool {
        self.nothing_succeeds() && self.next_release.is_none_or(|due| due <= Instant::now())
    }

    /// Asks whether other daemons pull. First the open pulls of jetsink must end, since they would get the returned
    /// messages back.
    pub(super) fn ask_whether_others_pull(&mut self, now: Instant) {
        if self.why_messages_wait().is_none() || self.next_release.is_none_or(|due| due > now) {
            return;
        }
        if self.hold.is_none() && self.breaker_hold.is_none() && !self.may_release_any() {
            self.next_release = Some(now + self.ack_wait);
        } else if self.source.open_pulls() > 0 {
            self.source.withdraw();
        } else {
            self.next_release = None;
            self.ask_facts(true);
        }
    }

    fn may_release_any(&self) -> bool {
        self.retries
            .iter()
            .any(|tried| self.core.may_give_back(&tried.record.identity()))
            || !self.lanes.is_empty()
    }

    /// Gives the waiting messages back if other daemons pull on the durable, so that a full disk here does not delay
    /// them. If there are no other daemons, jetsink keeps the messages: naks would only raise their delivery counts.
    pub(super) fn release_if_others_pull(&mut self, facts: Option<&ConsumerFacts>) {
        self.next_release = Some(Instant::now() + self.ack_wait);
        let Some(why) = self.why_messages_wait() else {
            return;
        };
        if facts.is_some_and(|facts| facts.waiting_pulls > 0) && self.source.open_pulls() == 0 {
            self.experiment.reset_lookahead();
            let released = self.give_back_where(|core, identity| core.may_give_back(identity));
            if released > 0 {
                info!(
                    released,
                    why,
                    "jetsink cannot store its messages now and gives them back to the server, so that other daemons on the durable can store them"
                );
            }
        }
    }
}
