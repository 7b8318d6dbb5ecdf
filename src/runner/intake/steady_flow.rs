//! Reads a steady flow once for each batch, instead of waking the loop for each message.
//!
//! A partial batch *lingers*: it waits a moment for more messages. Without a backlog, reading each
//! message as it arrives would cost CPU time and would not start that batch sooner.

use futures_util::FutureExt as _;
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::Envelope;
use tokio::time::{Instant, sleep_until};

use crate::queues::MIN_BATCH_INTERVAL;

/// Lets deliveries collect in the NATS client while their batch lingers.
#[derive(Debug, Default)]
pub(super) struct SteadyFlow {
    /// When the last pull returned, if it left no backlog.
    caught_up_at: Option<Instant>,
}

impl SteadyFlow {
    /// Notes from the last delivery of a pull whether the server has a backlog. A redelivery does
    /// not tell how many messages follow, so it counts as a backlog.
    pub(super) fn note(&mut self, newest: Option<&Envelope>, now: Instant) {
        let has_caught_up =
            newest.is_some_and(|newest| newest.pending == 0 && newest.delivery_count == 1);
        self.caught_up_at = has_caught_up.then_some(now);
    }

    /// Returns the result of `pull`. While a batch lingers, it first lets deliveries collect.
    /// Cancel-safe.
    pub(super) async fn read<T>(
        &self,
        mut pull: BoxFuture<'_, T>,
        lingers_until: Option<Instant>,
    ) -> T {
        if let Some(next_read) = self.next_read(lingers_until, Instant::now()) {
            // This poll sends the requests that are due. Its waker ignores the next deliveries.
            if let Some(pulled) = (&mut pull).now_or_never() {
                return pulled;
            }
            sleep_until(next_read).await;
        }
        pull.await
    }

    /// Returns the time at which to read the next delivery; `None` means at once. A batch can
    /// become full during a long linger, so no delivery waits for longer than
    /// [`MIN_BATCH_INTERVAL`].
    fn next_read(&self, lingers_until: Option<Instant>, now: Instant) -> Option<Instant> {
        let next_read = lingers_until?.min(self.caught_up_at? + MIN_BATCH_INTERVAL);
        (next_read > now).then_some(next_read)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jetsink_message::envelope::builder;

    use super::*;

    #[test]
    fn deliveries_collect_only_without_a_backlog_and_while_their_batch_lingers() {
        let now = Instant::now();
        let (soon, late) = (now + MIN_BATCH_INTERVAL / 2, now + Duration::from_secs(60));
        for (pending, delivery_count, lingers_until, expected) in [
            (0, 1, Some(soon), Some(soon)),
            (0, 1, Some(late), Some(now + MIN_BATCH_INTERVAL)),
            (0, 1, Some(now), None),
            (0, 1, None, None),
            (1, 1, Some(soon), None),
            (0, 2, Some(soon), None),
        ] {
            let newest = Envelope {
                pending,
                delivery_count,
                ..builder::envelope(1).build()
            };
            let mut flow = SteadyFlow::default();
            flow.note(Some(&newest), now);
            assert_eq!(flow.next_read(lingers_until, now), expected);
            flow.note(None, now);
            assert_eq!(flow.next_read(lingers_until, now), None);
        }
    }
}
