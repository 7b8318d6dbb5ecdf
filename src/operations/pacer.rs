//! Keeps a command at its `--rate`.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A command pauses to read and to await confirmations. It makes up for this much of a pause, so a
/// long stall is not followed by a flood.
const MAX_CATCH_UP: Duration = Duration::from_millis(500);

/// Says when the next message may be sent.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// `None` without a limit.
    interval: Option<Duration>,
    /// `None` until the first message is sent.
    due: Option<Instant>,
}

impl Pacer {
    /// `rate` is in messages per second.
    pub(crate) fn new(rate: Option<u32>) -> Self {
        Self {
            interval: rate.map(|rate| Duration::from_secs(1) / rate.max(1)),
            due: None,
        }
    }

    /// When the next message may be sent; `None` if that is now.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due.filter(|due| *due > Instant::now())
    }

    pub(crate) async fn wait(&self) {
        // Even a timer that has just expired waits for the runtime's next tick.
        if let Some(due) = self.due() {
            sleep_until(due).await;
        }
    }

    /// Moves the due time forward by the time that these messages take at the rate.
    pub(crate) fn note_sent(&mut self, messages: u32) {
        if let Some(interval) = self.interval {
            let now = Instant::now();
            let earliest = now.checked_sub(MAX_CATCH_UP).unwrap_or(now);
            self.due = Some(self.due.unwrap_or(now).max(earliest) + interval * messages);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// The milliseconds that it takes to send messages.
    async fn send(pacer: &mut Pacer, messages: u32) -> u128 {
        let began = Instant::now();
        for _ in 0..messages {
            pacer.wait().await;
            pacer.note_sent(1);
        }
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_is_reached_and_not_exceeded() {
        assert_eq!(send(&mut Pacer::new(None), 1000).await, 0);
        for rate in [1, 100, 20_000] {
            assert_eq!(send(&mut Pacer::new(Some(rate)), rate + 1).await, 1000);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_short_pause_is_made_up_for() {
        let mut pacer = Pacer::new(Some(100));
        pacer.note_sent(1);
        sleep(Duration::from_millis(300)).await;
        assert_eq!(send(&mut pacer, 100).await, 700);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(send(&mut pacer, 101).await, 500);
    }
}
