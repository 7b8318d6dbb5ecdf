//! The *ports* of a runner: the traits through which it reaches the outside, so that tests can
//! replace them.

use std::sync::Arc;

use jetsink_base::clock::Clock;
use jetsink_delivery::{Gate, Sink};
use jetsink_telemetry::Spans;

/// The ports that outlive a connection. [`Binding`](super::Binding) has the ports to NATS.
#[derive(Clone)]
pub struct Ports {
    /// The checks before the sink.
    pub gate: Arc<dyn Gate>,
    /// The destination.
    pub sink: Arc<dyn Sink>,
    /// Wall clock.
    pub clock: Arc<dyn Clock>,
    /// The recorder of trace spans. `None` without a collector of traces.
    pub spans: Option<Spans>,
}

impl std::fmt::Debug for Ports {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Ports")
            .field("sink", &self.sink.profile().name)
            .finish_non_exhaustive()
    }
}
