//! Tells a distant server from one nearby, where the ordinary way costs the least.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// From this round trip on, the saved waits outweigh the extra work of an optimistic insert.
const DISTANT: Duration = Duration::from_millis(3);

/// The shortest exchange of a session. A busy server can only make an exchange longer.
#[derive(Default)]
pub struct Distance(Mutex<Option<Duration>>);

impl Distance {
    /// Times an exchange that takes at least one round trip.
    pub async fn measure<T>(&self, exchange: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let response = exchange.await;
        let elapsed = began.elapsed();
        let mut shortest = self.0.lock();
        *shortest = Some(shortest.map_or(elapsed, |shortest| shortest.min(elapsed)));
        response
    }

    pub fn is_far(&self) -> bool {
        self.0.lock().is_some_and(|shortest| shortest >= DISTANT)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_quick_exchange_shows_that_the_server_is_near() {
        let distance = Distance::default();
        assert!(!distance.is_far());
        for (milliseconds, is_far) in [(30, true), (1, false), (30, false)] {
            let exchange = sleep(Duration::from_millis(milliseconds));
            distance.measure(exchange).await;
            assert_eq!(distance.is_far(), is_far);
        }
    }
}
