//! The faults of one simulated run and their times. One seed decides all of them.

use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_doubles::Conduct;

use super::model_stream::{DeadLetterConduct, Network};

/// One fault, or its end.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Disturbance {
    /// The sink behaves like this from now on.
    Sink(Conduct),
    /// The dead-letter stream behaves like this from now on.
    DeadLetters(DeadLetterConduct),
    /// The network behaves like this from now on.
    Network(Network),
    /// A daemon has no connection for this time.
    Cut(Duration),
    /// The client of a daemon stops because of a message that it cannot read.
    BreakClient,
    /// The server is killed, and starts again after this time.
    KillServer(Duration),
    /// The server redelivers a message that a daemon still has in memory.
    RedeliverNow,
    /// A daemon is killed, and started again after this time.
    Crash(Duration),
    /// A daemon is asked to stop, and started again this long after its end.
    Stop(Duration),
    /// The durable is deleted and created anew.
    RecreateConsumer,
    /// The stream is purged.
    Purge,
    /// The stream is restored to an earlier state while no daemon runs.
    RollBack,
    /// The stream is restored to an earlier state while the daemons run.
    SetBack,
    /// The server loses its last so many messages in a power cut, and uses their sequences again.
    LoseWrites(u64),
    /// The durable is reset to so many messages before its first unsettled one.
    Reset(u64),
}

/// A disturbance and its time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PlannedFault {
    /// Since the start of the run.
    pub(crate) at: Duration,
    /// What happens then.
    pub(crate) disturbance: Disturbance,
}

/// Everything that goes wrong in one run, in order of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FaultPlan {
    /// The disturbances.
    pub(crate) faults: Vec<PlannedFault>,
}

impl FaultPlan {
    /// Makes `count` random faults, all before `horizon`. The caller must end the lasting faults at `horizon`.
    #[must_use]
    pub(crate) fn seeded(rng: &mut Rng, horizon: Duration, count: u64) -> Self {
        let mut faults: Vec<_> = (0..count)
            .map(|_| PlannedFault {
                at: horizon.mul_f64(rng.fraction()),
                disturbance: disturbance(rng),
            })
            .collect();
        faults.sort_by_key(|fault| fault.at);
        Self { faults }
    }

    /// Adds up to three faults after which the server goes backwards, all before `horizon`.
    pub(crate) fn add_rewinds(&mut self, rng: &mut Rng, horizon: Duration) {
        for _ in 0..=rng.below(3) {
            let disturbance = if rng.below(3) == 0 {
                Disturbance::LoseWrites(1 + rng.below(40))
            } else {
                Disturbance::Reset(rng.below(40))
            };
            let at = horizon.mul_f64(rng.fraction());
            self.faults.push(PlannedFault { at, disturbance });
        }
        self.faults.sort_by_key(|fault| fault.at);
    }
}

fn disturbance(rng: &mut Rng) -> Disturbance {
    match rng.below(100) {
        0..34 => Disturbance::Sink(conduct(rng)),
        34..46 => Disturbance::DeadLetters(dead_letters(rng)),
        46..60 => Disturbance::Network(network(rng)),
        60..68 => Disturbance::Cut(pause(rng)),
        68..71 => Disturbance::BreakClient,
        71..77 => Disturbance::KillServer(pause(rng)),
        77..81 => Disturbance::RedeliverNow,
        81..87 => Disturbance::Crash(pause(rng)),
        87..92 => Disturbance::Stop(pause(rng)),
        92..95 => Disturbance::RecreateConsumer,
        95..97 => Disturbance::Purge,
        97 => Disturbance::RollBack,
        _ => Disturbance::SetBack,
    }
}

fn conduct(rng: &mut Rng) -> Conduct {
    match rng.below(12) {
        0..5 => Conduct::Works,
        5 => Conduct::Transient { probe_passes: true },
        6 => Conduct::Transient {
            probe_passes: false,
        },
        7 => Conduct::Down,
        8 => Conduct::Hangs,
        9 => Conduct::StoresHalf,
        10 => Conduct::LosesAnswer,
        _ => Conduct::HangsAfterStoring,
    }
}

fn dead_letters(rng: &mut Rng) -> DeadLetterConduct {
    match rng.below(8) {
        0..4 => DeadLetterConduct::Works,
        4 => DeadLetterConduct::Missing,
        5 => DeadLetterConduct::Full,
        6 => DeadLetterConduct::Silent,
        _ => DeadLetterConduct::AnswerLost,
    }
}

fn network(rng: &mut Rng) -> Network {
    let mut network = Network::default();
    match rng.below(6) {
        0 => network.lost_settlements = 0.3,
        1 => network.lost_confirmations = 0.3,
        2 => network.lost_deliveries = 0.1,
        3 => {
            network.late_deliveries = 0.05;
            network.lateness = Duration::from_secs(8);
        }
        4 => network.settlement_latency = Duration::from_millis(1 + rng.below(1500)),
        _ => {}
    }
    network
}

fn pause(rng: &mut Rng) -> Duration {
    Duration::from_millis(1 + rng.below(12_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_plan_in_order_of_time() {
        let horizon = Duration::from_secs(60);
        let plan = FaultPlan::seeded(&mut Rng::seeded(7), horizon, 40);
        assert_eq!(plan, FaultPlan::seeded(&mut Rng::seeded(7), horizon, 40));
        assert_ne!(plan, FaultPlan::seeded(&mut Rng::seeded(8), horizon, 40));
        assert!(plan.faults.is_sorted_by_key(|fault| fault.at));
        assert!(plan.faults.iter().all(|fault| fault.at < horizon));
    }
}
