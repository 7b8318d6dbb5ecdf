//! The delay before each attempt to connect.
//!
//! The client counts its attempts from 1 after each success. So a server or a proxy that accepts
//! every connection and closes it at once would get several a second. Here such a connection counts
//! as a failed attempt.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use parking_lot::Mutex;
use tokio::time::Instant;

const BACKOFF: Backoff = Backoff {
    initial: Duration::from_millis(400),
    max: Duration::from_secs(4),
    multiplier: 2.0,
    jitter: 0.5,
    limit: None,
};
/// A connection that has lasted this long was a success.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(5);

/// The delays of one client.
#[derive(Debug)]
pub(super) struct ReconnectDelay(Mutex<State>);

#[derive(Debug)]
struct State {
    is_first: bool,
    /// When the present connection was made.
    connected: Option<Instant>,
    /// Connections in a row that were lost soon.
    short_lived: u32,
    rng: Rng,
}

impl Default for ReconnectDelay {
    fn default() -> Self {
        Self(Mutex::new(State {
            is_first: true,
            connected: None,
            short_lived: 0,
            rng: Rng::random(),
        }))
    }
}

impl ReconnectDelay {
    /// The delay before this attempt since the last connection.
    pub(super) fn before(&self, attempt: usize) -> Duration {
        let mut state = self.0.lock();
        // The client asks before its first connection too.
        if std::mem::take(&mut state.is_first) {
            return Duration::ZERO;
        }
        if let Some(connected) = state.connected.take() {
            let was_stable = connected.elapsed() >= MIN_STABLE_LIFETIME;
            state.short_lived = if was_stable {
                0
            } else {
                state.short_lived.saturating_add(1)
            };
        }
        let attempt = u32::try_from(attempt).unwrap_or(u32::MAX);
        let failures = attempt.saturating_add(state.short_lived.saturating_sub(1));
        BACKOFF.delay(failures, &mut state.rng)
    }

    pub(super) fn connected(&self) {
        self.0.lock().connected = Some(Instant::now());
    }

    /// Forgets the connections that were lost soon.
    pub(super) fn reset(&self) {
        self.0.lock().short_lived = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_that_are_lost_at_once_back_off_until_one_lasts() {
        let delay = ReconnectDelay::default();
        assert_eq!(delay.before(1), Duration::ZERO);
        for nominal in [400, 800, 1600, 3200, 4000, 4000].map(Duration::from_millis) {
            delay.connected();
            assert!(
                (nominal / 2..=nominal).contains(&delay.before(1)),
                "{nominal:?}"
            );
        }
        delay.connected();
        tokio::time::advance(MIN_STABLE_LIFETIME).await;
        assert!(delay.before(1) <= BACKOFF.initial);
    }
}
