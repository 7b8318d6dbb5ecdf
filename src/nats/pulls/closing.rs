//! Closes the pulls of an idle durable at a stop, so that the stop need not wait until they expire.
//!
//! NATS has no request that cancels a pull. The server drops a pull whose inbox has no
//! subscription, and a message that it sends at that moment reaches nobody. So jetsink unsubscribes
//! only from a durable that has been idle for a while, and then asks the server whether it has
//! delivered anything since.

use std::future::pending;
use std::time::Duration;

use jetsink_delivery::{BoxFuture, SourceError};
use jetsink_jetstream::api::ConsumerInfo;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::pull::PullSource;
use crate::durable::bind::BoundConsumer;

/// How long the durable must have been idle.
const MIN_IDLE_DURATION: Duration = Duration::from_millis(250);
/// Pulls that expire within this time are not worth closing.
const SHORT_PULL_LIFETIME: Duration = Duration::from_secs(1);

/// How far the closing has come. Each number is a consumer sequence. The futures are kept here, so
/// that a cancelled pull does not restart them.
pub(super) enum Closing {
    /// The pulls stay open until they expire.
    Inactive,
    /// Waits until the durable is idle.
    Watching(BoxFuture<'static, u64>),
    /// The durable is idle, and has delivered up to here.
    Idle(u64),
    /// The subscription has ended. The server is asked how much it has delivered by now.
    Confirming {
        before: u64,
        after: BoxFuture<'static, Option<u64>>,
    },
    /// The server has responded, or the request has failed.
    Closed { before: u64, after: Option<u64> },
}

impl Closing {
    /// Waits for the server, and moves to the next state. Cancel-safe.
    pub(super) async fn advance(&mut self) {
        *self = match self {
            Self::Watching(idle) => Self::Idle(idle.await),
            Self::Confirming { before, after } => Self::Closed {
                before: *before,
                after: after.await,
            },
            Self::Inactive | Self::Idle(_) | Self::Closed { .. } => pending().await,
        };
    }
}

impl PullSource {
    /// Begins to watch for an idle durable. Closing can cost a message one delivery, so the pulls
    /// stay open if the crash limit would dead-letter a second delivery.
    pub(super) fn begin_closing(&mut self) {
        let is_second_delivery_written = self.settings.crash_limit > 2;
        if is_second_delivery_written
            && self.settings.expires > SHORT_PULL_LIFETIME
            && self.pulls.count() > 0
        {
            self.closing = Closing::Watching(Box::pin(until_idle(self.bound.clone())));
        }
    }

    /// Does what the state of the closing asks for. Returns whether the pulls are closed now.
    pub(super) async fn continue_closing(&mut self) -> Result<bool, SourceError> {
        match self.closing {
            Closing::Idle(before) => {
                self.inbox.resubscribe().await?;
                // The new inbox gets no heartbeats, so the response must arrive before the
                // heartbeat timeout.
                self.last_response_at = Instant::now();
                let after = Box::pin(delivered(self.bound.clone(), self.heartbeat_timeout() / 2));
                self.closing = Closing::Confirming { before, after };
                Ok(false)
            }
            Closing::Closed { before, after } => {
                report_missed(before.max(self.inbox.last_delivery()), after);
                self.pulls.forget();
                self.closing = Closing::Inactive;
                Ok(true)
            }
            Closing::Inactive | Closing::Watching(_) | Closing::Confirming { .. } => Ok(false),
        }
    }
}

/// Returns the durable's consumer sequence once it has been idle for [`MIN_IDLE_DURATION`].
async fn until_idle(bound: BoundConsumer) -> u64 {
    let mut earlier = None;
    loop {
        let info = bound.guard.fetch_info().await.ok().filter(is_idle);
        let now = info.map(|info| info.delivered.consumer_seq);
        if let Some(sequence) = now.filter(|_| now == earlier) {
            return sequence;
        }
        earlier = now;
        sleep(MIN_IDLE_DURATION).await;
    }
}

/// Whether the durable has nothing to deliver, and no delivery is on its way.
fn is_idle(info: &ConsumerInfo) -> bool {
    (info.num_pending == 0 || info.paused) && info.num_ack_pending == 0
}

async fn delivered(bound: BoundConsumer, limit: Duration) -> Option<u64> {
    let info = timeout(limit, bound.guard.fetch_info()).await.ok()?.ok()?;
    Some(info.delivered.consumer_seq)
}

fn report_missed(known: u64, delivered: Option<u64>) {
    match delivered.map(|delivered| delivered.saturating_sub(known)) {
        Some(0) => {}
        Some(deliveries) => warn!(
            deliveries,
            "the server delivered messages while jetsink closed its pulls. Unless another daemon \
             received them, they are redelivered after the ack wait"
        ),
        None => warn!(
            "the server did not confirm that it delivered nothing while jetsink closed its pulls. \
             Such a message is redelivered after the ack wait"
        ),
    }
}
