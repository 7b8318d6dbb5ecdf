//! Describes the messages that were delivered but not yet acknowledged when an earlier jetsink
//! process, or a NATS client in this process, ended. One of these messages may have caused the
//! crash, so the runner pulls them cautiously (adr/0016).

use std::time::Duration;

/// The deliveries that were unsettled when a process or a client began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    /// The highest stream sequence delivered.
    pub delivered: u64,
    /// What ended, and how often the messages had been delivered.
    pub death: Death,
    /// After this time the server has delivered them again, or another client has them.
    pub longest_ack_wait: Duration,
}

/// Whether a process or a NATS client ended while it held the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// An earlier process. The server knows how often the messages were delivered.
    OfProcess {
        /// How many of them were delivered more than once, according to the server.
        redelivered: usize,
    },
    /// A client or its connection, within this process.
    OfClient {
        /// The highest delivery count among these messages.
        deliveries: u64,
    },
}
