//! How much the loop can pull, and why it is not ready.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::Instant;
use tracing::{debug, info};

use super::Runner;
use super::breaker::TRIAL;
use crate::delivery::Budget;
use crate::telemetry::{NotReady, Pause};

const ACKS_UNCONFIRMED: &str = "the server does not confirm acknowledgements; check that jetsink can publish to $JS.ACK.>, \
                                and that its account imports this subject if another account owns the stream";

/// Whether the cause is outside of the loop. Readiness names these causes.
pub(super) const fn is_outside(pause: Pause) -> bool {
    matches!(
        pause,
        Pause::ProbingSink | Pause::Stopping | Pause::AcksUnconfirmed | Pause::ParkingFull
    )
}

impl Runner {
    /// Updates readiness, and returns how much can be pulled.
    pub(super) fn look_around(&mut self) -> Budget {
        let not_ready = self.reasons();
        self.core.health.replace(&self.not_ready, &not_ready);
        self.not_ready = not_ready;
        let now = Instant::now();
        if let Some(pause) = self.pause {
            self.core
                .metrics
                .not_pulling
                .add(pause, now.duration_since(self.looked_at));
        }
        self.looked_at = now;
        let pause = self.find_pause();
        if self.pause != pause {
            self.pause = pause;
            match pause {
                Some(Pause::LaneFull) => info!(
                    subject = self.lanes.subject_over_share(self.permits),
                    "pulling stops until more messages of this subject are stored: they have used their share of the memory"
                ),
                Some(cause) => debug!(?cause, "jetsink stops pulling for now"),
                None => debug!("jetsink pulls again"),
            }
        }
        if pause.is_some() {
            return Budget::default();
        }
        let free = self.core.in_hand.free();
        if self.uses_reserve(free) {
            return Budget {
                messages: self.room(free.messages).min(1),
                bytes: self.core.settings.batch_bytes,
            };
        }
        let most = self.wanted_for_trial().unwrap_or(usize::MAX);
        Budget {
            messages: free.messages.min(self.room(free.messages)).min(most),
            ..free
        }
    }

    /// Whether jetsink pulls one message beyond its permits: the waiting messages have used them up, and only another message can
    /// show who is to blame.
    fn uses_reserve(&self, free: Budget) -> bool {
        let is_full = free.messages == 0 || free.bytes < self.core.settings.batch_bytes;
        is_full && self.needs_witness() && self.core.in_hand.has_reserve()
    }

    /// Why jetsink pulls nothing: the first cause in the order of [`Pause`].
    fn find_pause(&self) -> Option<Pause> {
        let waits_for_trial = self.breaker_hold.is_some() && self.is_waiting_for_trial();
        let free = self.core.in_hand.free();
        let causes = [
            (
                self.hold.is_some() || self.has_enough_for_trial(),
                Pause::ProbingSink,
            ),
            (self.stopping.is_some(), Pause::Stopping),
            (self.are_acks_unconfirmed(), Pause::AcksUnconfirmed),
            (self.core.parking.lock().unparked > 0, Pause::ParkingFull),
            (self.ending.is_some(), Pause::BindingEnds),
            (waits_for_trial, Pause::TooManyRejections),
            (!self.suspects.is_empty(), Pause::Suspect),
            (
                self.lanes.subject_over_share(self.permits).is_some(),
                Pause::LaneFull,
            ),
            (
                free.messages == 0 && !self.uses_reserve(free),
                Pause::InHandFull,
            ),
        ];
        causes
            .into_iter()
            .find_map(|(holds, pause)| holds.then_some(pause))
    }

    /// Why the loop is not ready, in words for operators.
    fn reasons(&self) -> Vec<(NotReady, Arc<str>)> {
        let core = &self.core;
        let troubles = core.parking.lock().troubles.clone();
        let others = [
            (
                NotReady::SinkDown,
                self.sink_down.clone().or_else(|| self.outage()),
            ),
            (NotReady::MessagesWaiting, self.wait_report.text()),
            (
                NotReady::SinkPlaceDown,
                core.in_hand.places_in_words().map(Into::into),
            ),
            (
                NotReady::TooManyRejections,
                self.breaker_hold
                    .as_ref()
                    .map(|hold| Arc::clone(&hold.detail)),
            ),
            (
                NotReady::AcksUnconfirmed,
                self.are_acks_unconfirmed().then(|| ACKS_UNCONFIRMED.into()),
            ),
            (
                NotReady::NoProgress,
                core.writes.slow().or_else(|| self.standstill.detail()),
            ),
            (NotReady::Draining, self.stopping.clone()),
        ];
        let others = others
            .into_iter()
            .filter_map(|(reason, detail)| Some((reason, detail?)));
        troubles.into_iter().chain(others).collect()
    }

    fn are_acks_unconfirmed(&self) -> bool {
        self.core.unconfirmed.load(Ordering::Acquire) > 0
    }

    /// How many more messages can come, if `free` permits are left. Messages that are suspected of crashing the
    /// process, or the trial of an open breaker, allow only a few.
    fn room(&self, free: usize) -> usize {
        let cap = self.suspicion.cap();
        if self.breaker_hold.is_some() {
            // Messages that the breaker withholds hold permits too. Only those of the trial count.
            return cap.min(TRIAL);
        }
        let is_tight = cap < self.permits || free == 0;
        let tried = if is_tight {
            self.retries.len() + self.lanes.tried().count()
        } else {
            0
        };
        self.suspicion.room(
            self.core.in_hand.usage().batches.messages,
            tried,
            Instant::now(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::{Gate, GateSettings};
    use crate::delivery::Guarantee;
    use crate::runner::breaker::BreakerHold;
    use crate::runner::in_hand::Load;
    use crate::runner::suspicion::Suspicion;
    use crate::runner::{DeliverySettings, Order, Ports, RunError};
    use crate::telemetry::{Health, Metrics};
    use crate::testing::{Journal, ModelClock, Warehouse, builders};

    const FREE: Budget = Budget {
        messages: 100,
        bytes: 1000,
    };

    /// A loop with permits for 100 messages. It can take one message at the start, and 64 after 6 `arrivals`.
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
        runner.core.health.clear(NotReady::Starting);
        runner.core.in_hand.set_bounds(
            Load {
                batches: FREE,
                parked: Budget::default(),
            },
            false,
            None,
        );
        runner.permits = FREE.messages;
        runner.suspicion = Suspicion::new(FREE.messages, 10);
        (0..arrivals).for_each(|_| runner.suspicion.arrived(1, Instant::now()));
        runner
    }

    fn reasons(runner: &Runner) -> Vec<NotReady> {
        runner
            .core
            .health
            .reasons()
            .into_iter()
            .map(|(reason, _)| reason)
            .collect()
    }

    fn breaker_hold(next_trial: Option<Instant>) -> Option<BreakerHold> {
        Some(BreakerHold {
            detail: "why".into(),
            next_trial,
            is_starved: false,
            next_room: Instant::now(),
        })
    }

    #[tokio::test]
    async fn a_pull_takes_what_permits_and_suspicion_allow() {
        assert_eq!(
            runner(6).look_around(),
            Budget {
                messages: 64,
                ..FREE
            }
        );
        let mut runner = runner(10);
        assert_eq!(runner.look_around(), FREE);
        assert_eq!(reasons(&runner), []);
    }

    #[tokio::test]
    async fn each_cause_stops_the_pulls_and_says_so_where_an_operator_can_help() {
        type Cause = fn(&mut Runner);
        let cases: [(Cause, Pause, Option<NotReady>); 9] = [
            (
                |own| own.stopping = Some("why".into()),
                Pause::Stopping,
                Some(NotReady::Draining),
            ),
            (
                |own| own.begin_routine_probe(Instant::now()),
                Pause::ProbingSink,
                None,
            ),
            (
                |own| own.begin_hold("why"),
                Pause::ProbingSink,
                Some(NotReady::SinkDown),
            ),
            (
                |own| own.core.unconfirmed.store(1, Ordering::Release),
                Pause::AcksUnconfirmed,
                Some(NotReady::AcksUnconfirmed),
            ),
            (
                |own| {
                    let mut parking = own.core.parking.lock();
                    parking.unparked = 1;
                    parking
                        .troubles
                        .insert(NotReady::DeadLetterUnavailable, "why".into());
                },
                Pause::ParkingFull,
                Some(NotReady::DeadLetterUnavailable),
            ),
            (
                |own| own.breaker_hold = breaker_hold(Some(Instant::now())),
                Pause::TooManyRejections,
                Some(NotReady::TooManyRejections),
            ),
            (
                |own| own.ending = Some(RunError::Bug("why".into())),
                Pause::BindingEnds,
                None,
            ),
            (
                |own| own.suspects.push_back(builders::envelope(1).received()),
                Pause::Suspect,
                None,
            ),
            (
                |own| {
                    let all = (1..=25).map(|sequence| builders::envelope(sequence).received());
                    all.for_each(|received| own.lanes.push(received, Instant::now()));
                },
                Pause::LaneFull,
                None,
            ),
        ];
        for (cause, pause, reason) in cases {
            let mut runner = runner(10);
            cause(&mut runner);
            assert_eq!(
                (runner.look_around(), runner.pause),
                (Budget::default(), Some(pause))
            );
            assert_eq!(reasons(&runner), Vec::from_iter(reason));
        }
    }

    #[tokio::test]
    async fn a_trial_pulls_a_few_messages_and_the_reason_stays() {
        let mut runner = runner(10);
        runner.breaker_hold = breaker_hold(None);
        assert_eq!(runner.look_around().messages, TRIAL);
        assert_eq!(reasons(&runner), [NotReady::TooManyRejections]);
    }

    #[tokio::test]
    async fn an_outage_is_named_until_a_write_succeeds() {
        let mut runner = runner(10);
        runner.sink_down = Some("why".into());
        assert_eq!((runner.look_around(), runner.pause), (FREE, None));
        assert_eq!(reasons(&runner), [NotReady::SinkDown]);
    }
}
