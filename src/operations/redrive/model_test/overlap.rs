//! A second redrive that starts while the first one is frozen before a write.

use std::time::Duration;

use jetsink_nats::LOCK_LIFETIME;
use tokio::time::Instant;

use super::redrive::RunPlan;
use super::world::ModelWorld;
use crate::redrive::lock::lease::Lease;

#[derive(Clone, Copy)]
pub(super) struct Overlap {
    pub(super) second: RunPlan,
    /// How many letters the first redrive sends before it freezes.
    pub(super) after_letters: usize,
    /// The time for which the first redrive does not renew its lock.
    frozen_for: Duration,
}

impl Overlap {
    pub(super) fn draw(world: &mut ModelWorld) -> Option<Self> {
        let second = RunPlan::draw(world);
        let overlap = Self {
            second,
            after_letters: world.pick(&[0, 1, 5]),
            frozen_for: LOCK_LIFETIME * world.pick(&[0, 9, 10, 40]) / 10,
        };
        world.chance(40).then_some(overlap)
    }

    /// Whether the server lets the lock expire, so that the second redrive need not wait.
    pub(super) fn second_takes_over(self) -> bool {
        self.frozen_for >= LOCK_LIFETIME
    }

    /// Whether the first redrive goes on. It asks the server only if its lease says so.
    pub(super) fn first_continues(self) -> bool {
        let renewed_at = Instant::now();
        Lease::RenewedAt(renewed_at)
            .is_held(renewed_at + self.frozen_for)
            .unwrap_or_else(|| !self.second_takes_over())
    }
}
