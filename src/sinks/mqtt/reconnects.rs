//! When jetsink may connect again. Without backoff, two clients with one client id would disconnect each other many times a second.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_disposition::Fault;
use tokio::time::{Instant, sleep_until};

/// The least time between two connects, also while jetsink isolates a message.
const MIN_CONNECT_INTERVAL: Duration = Duration::from_millis(10);
/// The longest pause after a connect that failed.
const MAX_PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// The longest pause after a lost connection. Each new connection may disconnect another client.
const MAX_PAUSE_AFTER_LOSS: Duration = Duration::from_secs(8);
/// After so many unexplained losses jetsink still connects again at once.
const TOLERATED_LOSSES: u32 = 2;
/// Losses are forgotten after this time without one.
const LOSS_LIFETIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Reconnects {
    last_connect: Option<Instant>,
    /// The end of the pause, and the fault that caused it.
    pause: Option<(Instant, Fault)>,
    /// Failures since the broker last worked.
    failures: u32,
    /// Lost connections that no message explains.
    losses: u32,
    last_loss: Instant,
    rng: Rng,
}

impl Reconnects {
    pub(super) fn new() -> Self {
        Self {
            last_connect: None,
            pause: None,
            failures: 0,
            losses: 0,
            last_loss: Instant::now(),
            rng: Rng::random(),
        }
    }

    /// Must precede each connect.
    ///
    /// # Errors
    /// During a pause: the fault that caused it.
    pub(super) async fn admit(&mut self) -> Result<(), Fault> {
        if let Some(fault) = self.pausing_fault() {
            return Err(fault);
        }
        if let Some(last) = self.last_connect {
            sleep_until(last + MIN_CONNECT_INTERVAL).await;
        }
        self.last_connect = Some(Instant::now());
        Ok(())
    }

    fn pausing_fault(&self) -> Option<Fault> {
        let (end, fault) = self
            .pause
            .as_ref()
            .filter(|(end, _)| *end > Instant::now())?;
        let mut fault = fault.clone();
        if let Fault::Throttled { retry_after, .. } = &mut fault {
            *retry_after = Some(end.duration_since(Instant::now()));
        }
        Some(fault)
    }

    /// The broker has stored a message.
    pub(super) const fn note_success(&mut self) {
        self.failures = 0;
    }

    /// Pauses after the broker was unreachable, or refused or ended the connection with a reason. Returns the fault to report.
    pub(super) fn pause_after_failure(&mut self, fault: Fault) -> Fault {
        if self.failures == 0 {
            // The outage explains the loss before it.
            self.losses = self.losses.saturating_sub(1);
        }
        self.failures = self.failures.saturating_add(1);
        self.pause(self.failures, MAX_PAUSE_AFTER_FAILURE, fault)
    }

    /// Counts a lost connection that no message explains.
    pub(super) fn note_loss(&mut self) {
        self.losses = self.recent_losses().saturating_add(1);
        self.last_loss = Instant::now();
    }

    /// Whether the next loss must be followed by a pause.
    pub(super) fn is_unstable(&self) -> bool {
        self.recent_losses() >= TOLERATED_LOSSES
    }

    /// Pauses for longer with each recent loss. Returns the fault to report.
    pub(super) fn pause_after_loss(&mut self, fault: Fault) -> Fault {
        self.pause(self.recent_losses(), MAX_PAUSE_AFTER_LOSS, fault)
    }

    fn recent_losses(&self) -> u32 {
        if self.last_loss.elapsed() < LOSS_LIFETIME {
            self.losses
        } else {
            0
        }
    }

    fn pause(&mut self, count: u32, max: Duration, fault: Fault) -> Fault {
        let delay = Backoff {
            max,
            ..Backoff::default()
        }
        .delay(count.max(1), &mut self.rng);
        self.pause = Some((Instant::now() + delay, fault.clone()));
        self.pausing_fault().unwrap_or(fault)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_loses_every_connection_connects_seldom_and_recovers() {
        let mut reconnects = Reconnects::new();
        let mut connects = 0;
        for _ in 0..3000 {
            if reconnects.admit().await.is_ok() {
                connects += 1;
                reconnects.note_success();
                reconnects.note_loss();
                reconnects.pause_after_loss(Fault::sink_down("taken over"));
            }
            advance(Duration::from_millis(10)).await;
        }
        assert!((7..=13).contains(&connects), "{connects} connects in 30 s");
        advance(LOSS_LIFETIME).await;
        assert!(!reconnects.is_unstable());
        assert_eq!(reconnects.admit().await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_connect_tells_the_rest_of_its_pause() {
        let mut reconnects = Reconnects::new();
        let pause = reconnects
            .pause_after_failure(Fault::throttled("busy"))
            .retry_after()
            .unwrap();
        advance(pause / 2).await;
        assert_eq!(
            reconnects.admit().await.unwrap_err().retry_after(),
            pause.checked_sub(pause / 2)
        );
    }
}
