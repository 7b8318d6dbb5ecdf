//! Renews the lock in the background, and knows until when the redrive can rely on it.

use std::time::Duration;

use jetsink_nats::{LOCK_LIFETIME, LockConsumer, LockOwner};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// The redrive stops writing this long before the lock could expire, so that its last writes end
/// before another redrive begins.
const SAFETY_MARGIN: Duration = Duration::from_secs(5);
/// How long a write waits for a lease that has run out. This outlasts the election of a leader.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);

/// What the redrive knows about its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lease {
    /// The lock was this redrive's after a renewal that was sent at this time.
    RenewedAt(Instant),
    Lost,
}

impl Lease {
    /// Whether the redrive has the lock. `None`: the lock may have expired, and only the server
    /// can tell.
    pub(crate) fn is_held(self, now: Instant) -> Option<bool> {
        match self {
            Self::RenewedAt(time) => (now + SAFETY_MARGIN < time + LOCK_LIFETIME).then_some(true),
            Self::Lost => Some(false),
        }
    }
}

/// A lock that is renewed until this value is released or dropped.
pub(crate) struct HeldLock {
    consumer: LockConsumer,
    lease: watch::Receiver<Lease>,
    renewals: AbortOnDropHandle<()>,
}

impl HeldLock {
    pub(super) fn new(consumer: LockConsumer, renewed_at: Instant) -> Self {
        let (sender, lease) = watch::channel(Lease::RenewedAt(renewed_at));
        let renewals = tokio::spawn(keep_renewing(consumer.clone(), sender, renewed_at));
        Self {
            consumer,
            lease,
            renewals: AbortOnDropHandle::new(renewals),
        }
    }

    /// Returns at once while the lease lasts. Otherwise waits for the server's verdict.
    pub(super) async fn is_still_held(&mut self) -> bool {
        let verdict = self
            .lease
            .wait_for(|lease| lease.is_held(Instant::now()).is_some());
        let verdict = timeout(CONFIRMATION_TIMEOUT, verdict).await;
        matches!(verdict, Ok(Ok(lease)) if *lease != Lease::Lost)
    }

    pub(super) async fn release(self) {
        drop(self.renewals);
        self.consumer.release().await;
    }
}

/// A renewal does not say whose lock it has reached. So it extends the lease only when the next
/// round finds that the lock is still this redrive's.
async fn keep_renewing(
    consumer: LockConsumer,
    lease: watch::Sender<Lease>,
    mut renewed_at: Instant,
) {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        match consumer.owner().await {
            Ok(LockOwner::This) => lease.send_replace(Lease::RenewedAt(renewed_at)),
            Ok(LockOwner::Nobody | LockOwner::Other(_)) => break,
            // If the failures last, the lease runs out.
            Err(_) => continue,
        };
        let sent_at = Instant::now();
        if consumer.renew().await.is_ok() {
            renewed_at = sent_at;
        }
    }
    lease.send_replace(Lease::Lost);
}
