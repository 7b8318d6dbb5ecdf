//! How a pipeline keeps its speed in a backlog if its server or its sink is far away.

/// A way to lose less time to round trips. The sink's settings choose the strategy, which applies
/// only to the default batches (docs/internals/performance.md#at-a-distance).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BacklogStrategy {
    /// The limits in `[delivery]` apply as they are.
    #[default]
    Ordinary,
    /// For a sink that needs several round trips for each batch. A batch takes up to 10,000 waiting
    /// messages, if the durable has room, the writes are fast, and the open sink agrees
    /// ([`Sink::takes_large_batches`](super::Sink::takes_large_batches)).
    LargeBatches,
    /// For a sink with few messages in memory. A stored message makes room for the next message at
    /// once, and not only when the server has confirmed its acknowledgement.
    EarlyPulls,
}
