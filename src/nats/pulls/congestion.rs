//! Notices when the server sends more than the link carries. Does no I/O.
//!
//! The server closes such a connection as a "Slow Consumer", and does not tell the client why.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::link::Traffic;

/// The shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(400);
/// The link is congested when data has arrived for this long and one pull is still not served.
const MIN_BUSY_DURATION: Duration = Duration::from_millis(1500);
/// Congestion explains a lost connection for this time. It covers the reconnect.
const CONGESTION_LIFETIME: Duration = Duration::from_secs(15);

/// Samples the traffic of one connection.
#[derive(Debug)]
pub(super) struct Congestion {
    sample: (Instant, Traffic),
    /// Since this sample, data has arrived all the time and more was expected.
    busy_since: (Instant, Traffic),
    /// When the link was last congested, and its bytes per second.
    last_congestion: Option<(Instant, u64)>,
}

impl Congestion {
    pub(super) const fn new(now: Instant, traffic: Traffic) -> Self {
        Self {
            sample: (now, traffic),
            busy_since: (now, traffic),
            last_congestion: None,
        }
    }

    /// Takes a sample if one is due. `oldest_pull`: when the oldest open pull was sent. Returns
    /// true while one large message arrives.
    pub(super) fn sample(
        &mut self,
        now: Instant,
        traffic: Traffic,
        oldest_pull: Option<Instant>,
        has_backlog: bool,
    ) -> bool {
        let (sampled, before) = self.sample;
        if now < sampled + SAMPLE_INTERVAL {
            return false;
        }
        self.sample = (now, traffic);
        let is_within_message = traffic.is_within_message(before);
        let is_busy = is_within_message || (has_backlog && traffic.has_flowed(before));
        let Some(sent) = oldest_pull.filter(|_| is_busy) else {
            self.busy_since = self.sample;
            return false;
        };
        let (since, start) = self.busy_since;
        if now >= since.max(sent) + MIN_BUSY_DURATION {
            let milliseconds =
                u64::try_from(now.duration_since(since).as_millis()).unwrap_or(u64::MAX);
            let bytes = traffic.bytes.saturating_sub(start.bytes);
            self.last_congestion = Some((now, bytes.saturating_mul(1000) / milliseconds.max(1)));
        }
        is_within_message
    }

    /// Takes the link's bytes per second, if the link was congested a moment ago.
    pub(super) fn take_recent(&mut self, now: Instant) -> Option<u64> {
        self.last_congestion
            .take()
            .filter(|(at, _)| now < *at + CONGESTION_LIFETIME)
            .map(|(_, rate)| rate)
    }
}
