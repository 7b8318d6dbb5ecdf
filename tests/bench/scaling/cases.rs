//! The cases that are measured.

use std::time::Duration;

/// `max_ack_pending` of the cases that do not measure this limit: more than three daemons have in memory.
const PLENTY: u64 = 10_000;
/// `delivery.max_in_flight_batches` of the cases that measure the limit: so many that no daemon waits for answers to its acks.
const ROUNDS_OVER_A_LINE: u32 = 32;

/// How the daemons share the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Split {
    /// One durable for all daemons.
    Shared,
    /// One durable for all daemons, with a priority group: only one daemon works.
    Pinned,
    /// A durable for each daemon, with filters that do not overlap.
    Filters,
    /// Like `Filters`, on a stream whose subject transform writes the partition into the subject.
    Partitions,
}

/// One set-up to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Case {
    pub(crate) group: &'static str,
    pub(crate) name: &'static str,
    /// The case whose rate is the 1 of the ratio.
    pub(crate) against: &'static str,
    pub(crate) split: Split,
    pub(crate) daemons: usize,
    pub(crate) max_ack_pending: u64,
    /// `delivery.batch_size` and `delivery.max_in_flight_batches`. `None`: the defaults.
    pub(crate) batches: Option<(u32, u32)>,
    /// The round trip between daemons and server. `None`: that of the loopback.
    pub(crate) round_trip: Option<Duration>,
    /// How many of the last messages of the stream the daemons carry. `None`: all.
    pub(crate) messages: Option<u64>,
}

impl Case {
    /// The messages a second that the limit allows: `max_ack_pending ÷ hold time`. The hold time is a round trip and a write.
    pub(crate) fn bound(&self, write_seconds: f64) -> Option<f64> {
        let round_trip = self
            .round_trip
            .filter(|_| self.group == LIMIT)?
            .as_secs_f64();
        Some(f64::from(u32::try_from(self.max_ack_pending).unwrap()) / (round_trip + write_seconds))
    }
}

const LIMIT: &str = "limit";

/// All cases, in the order of the report.
pub(crate) fn all() -> Vec<Case> {
    let local = [
        ("shared-1", Split::Shared, 1),
        ("shared-2", Split::Shared, 2),
        ("shared-3", Split::Shared, 3),
        ("filters-2", Split::Filters, 2),
        ("filters-3", Split::Filters, 3),
        ("partitions-2", Split::Partitions, 2),
        ("partitions-3", Split::Partitions, 3),
        ("pinned-1", Split::Pinned, 1),
        ("pinned-2", Split::Pinned, 2),
    ];
    let local = local.map(|(name, split, daemons)| Case {
        group: "local",
        name,
        against: "shared-1",
        split,
        daemons,
        max_ack_pending: PLENTY,
        batches: None,
        round_trip: None,
        messages: None,
    });
    let far = [
        ("far-1", Split::Shared, 1),
        ("far-2", Split::Shared, 2),
        ("far-3", Split::Shared, 3),
        ("far-filters-2", Split::Filters, 2),
        ("far-filters-3", Split::Filters, 3),
        ("far-partitions-2", Split::Partitions, 2),
        ("far-partitions-3", Split::Partitions, 3),
    ];
    let far = far.map(|(name, split, daemons)| Case {
        group: "far",
        name,
        against: "far-1",
        split,
        daemons,
        max_ack_pending: PLENTY,
        batches: Some((100, 4)),
        round_trip: Some(Duration::from_millis(100)),
        messages: Some(16_000 * u64::try_from(daemons).unwrap()),
    });
    let limit = [
        ("limit-100-100ms", 100, 100),
        ("limit-200-100ms", 200, 100),
        ("limit-400-100ms", 400, 100),
        ("limit-800-100ms", 800, 100),
        ("limit-400-50ms", 400, 50),
        ("limit-400-200ms", 400, 200),
    ];
    let limit = limit.map(|(name, max_ack_pending, round_trip)| Case {
        group: LIMIT,
        name,
        against: "limit-100-100ms",
        split: Split::Shared,
        daemons: 3,
        max_ack_pending,
        batches: Some((100, ROUNDS_OVER_A_LINE)),
        round_trip: Some(Duration::from_millis(round_trip)),
        // The daemons need eight seconds for them at the rate that the limit allows.
        messages: Some(8 * 1000 * max_ack_pending / round_trip),
    });
    local.into_iter().chain(far).chain(limit).collect()
}
