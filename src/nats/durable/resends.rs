//! Limits how often a request about the durable is sent again while its response is missing.
//!
//! A leader election loses requests, so a resend finds the new leader sooner. But an overloaded
//! server is only late. Unlimited resends from many pipelines would keep that server overloaded.

use std::time::Duration;

use tokio::time::Instant;

/// The shortest time between a request and a resend.
pub(super) const RESEND_INTERVAL: Duration = Duration::from_secs(1);
/// The resends in one outage. They outlast an election, which takes up to nine seconds.
const MAX_RESENDS: u32 = 10;

/// The resends that all tasks of one binding share.
#[derive(Debug, Default)]
pub(super) struct ResendBudget {
    last_request: Option<Instant>,
    resends: u32,
}

impl ResendBudget {
    pub(super) const fn note_request(&mut self, now: Instant) {
        self.last_request = Some(now);
    }

    /// Only a prompt response ends the outage, since an overloaded server sends late responses.
    pub(super) fn note_response(&mut self, latency: Duration) {
        if latency < RESEND_INTERVAL {
            self.resends = 0;
        }
    }

    /// Takes a resend from the budget. Returns false if the caller must not resend now.
    pub(super) fn try_take(&mut self, now: Instant) -> bool {
        let is_early = self
            .last_request
            .is_some_and(|last| now < last + RESEND_INTERVAL);
        if is_early || self.resends >= MAX_RESENDS {
            return false;
        }
        self.resends += 1;
        self.note_request(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_share_one_resend_per_interval() {
        let now = Instant::now();
        let mut budget = ResendBudget::default();
        budget.note_request(now);
        assert!(!budget.try_take(now + RESEND_INTERVAL / 2));
        assert!(budget.try_take(now + RESEND_INTERVAL));
        assert!(!budget.try_take(now + RESEND_INTERVAL));
    }

    #[test]
    fn only_a_prompt_response_refills_the_budget() {
        let mut now = Instant::now();
        let mut budget = ResendBudget::default();
        for (latency_ms, expected) in [(3000, MAX_RESENDS), (3000, 0), (5, MAX_RESENDS)] {
            budget.note_response(Duration::from_millis(latency_ms));
            let mut resends = 0;
            for _ in 0..60 {
                now += RESEND_INTERVAL;
                resends += u32::from(budget.try_take(now));
            }
            assert_eq!(resends, expected);
        }
    }
}
