//! Shows a pipeline as `stopped` while it is tried again. Each try passes through other reasons for
//! a moment, and any of them would restart the wait of an alert.

use std::collections::BTreeMap;

use jetsink_diagnostics::NotReady;

use super::{ActiveCondition, Health};

/// The reasons for which a try waits instead of ending.
const LASTING: [NotReady; 6] = [
    NotReady::ConsumerUnbound,
    NotReady::Disconnected,
    NotReady::DurableAhead,
    NotReady::Held,
    NotReady::SinkDown,
    NotReady::SinkLocked,
];

impl Health {
    /// The health for the next try of this stopped pipeline.
    pub fn for_retry(&self) -> Self {
        let retry = Self::starting(self.active_reasons().remove(&NotReady::Stopped));
        *retry.shared.since.lock() = self.since();
        retry
    }

    /// Replaces the reasons of a try by the earlier stop, unless the try has bound the durable or
    /// waits for something else.
    pub(super) fn show_earlier_stop(&self, reasons: &mut BTreeMap<NotReady, ActiveCondition>) {
        let Some(stop) = self.earlier_stop(reasons) else {
            return;
        };
        let has_lasting_reason = LASTING.iter().any(|reason| reasons.contains_key(reason));
        let waits = has_lasting_reason && self.fatal().is_none();
        if !waits {
            *reasons = BTreeMap::from([(NotReady::Stopped, stop)]);
        }
    }

    /// Lets the stop of a try that has failed too count from the earlier stop.
    pub(super) fn continue_earlier_stop(&self) {
        let mut reasons = self.lock_reasons();
        if let Some(stop) = self.earlier_stop(&reasons) {
            reasons.insert(NotReady::Stopped, stop);
        }
    }

    /// The earlier stop counts for as long as the try is starting.
    fn earlier_stop(
        &self,
        reasons: &BTreeMap<NotReady, ActiveCondition>,
    ) -> Option<ActiveCondition> {
        let stop = self.shared.earlier_stop.lock().clone();
        stop.filter(|_| reasons.contains_key(&NotReady::Starting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stopped() -> Health {
        let health = Health::new();
        health.stopped("no stream".into());
        health
    }

    fn codes(health: &Health) -> Vec<NotReady> {
        health.active_reasons().into_keys().collect()
    }

    #[test]
    fn a_try_that_fails_is_stopped_throughout() {
        for last_reason in [NotReady::ConsumerGone, NotReady::ConsumerUnbound] {
            let first = stopped();
            let retry = first.for_retry();
            assert_eq!(retry.reasons(), first.reasons());
            retry.note_fatal("no durable".into());
            retry.not_ready(last_reason, "no durable");
            assert_eq!(retry.reasons(), first.reasons());
            retry.stopped("no durable".into());
            assert_eq!(retry.reasons(), [(NotReady::Stopped, "no durable".into())]);
            let since = |health: &Health| health.active_reasons()[&NotReady::Stopped].since;
            assert_eq!(since(&retry), since(&first));
            assert_eq!(retry.since(), first.since());
        }
    }

    #[test]
    fn a_try_shows_what_it_waits_for_and_is_ready_when_it_binds() {
        let retry = stopped().for_retry();
        for reason in LASTING {
            retry.not_ready(reason, "why");
            assert_eq!(codes(&retry), [NotReady::Starting, reason]);
            retry.clear(reason);
            assert_eq!(codes(&retry), [NotReady::Stopped]);
        }
        retry.clear(NotReady::Starting);
        assert!(retry.is_ready());
    }
}
