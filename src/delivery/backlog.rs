//! How a pipeline keeps its speed in a backlog if its server or its sink is far away.

/// A way to lose less time to round trips. A pipeline begins with the sink's *ordinary* batches,
/// and the strategy says what grows while the sink is fast. `delivery.batch_size` is the ceiling of
/// that growth (docs/internals/performance.md#at-a-distance).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BacklogStrategy {
    /// Nothing grows.
    #[default]
    Ordinary,
    /// For a sink that needs several round trips for each batch. Batches grow if the durable has
    /// room, the writes are fast, and the open sink agrees
    /// ([`SinkProfile::takes_large_batches`](super::SinkProfile::takes_large_batches)).
    LargeBatches,
    /// For a sink with a request for each message. Its batches stay small, so each message is
    /// acknowledged soon, but more messages wait in memory.
    Window,
}

impl BacklogStrategy {
    /// The default of `delivery.batch_size` where the strategy applies.
    pub const fn default_ceiling(self) -> Option<u64> {
        match self {
            Self::Ordinary => None,
            Self::LargeBatches => Some(10_000),
            Self::Window => Some(2500),
        }
    }
}
