//! Deliveries that `jetsink dlq redrive` makes from dead letters, to write them straight into the
//! sink.

use bytes::Bytes;
use jetsink_delivery::Received;
use jetsink_message::envelope::{Envelope, Incarnation};

/// A delivery that can be checked and written, and not settled: its reply subject is empty, and it
/// belongs to no durable.
pub fn replayed(envelope: Envelope) -> Received {
    Received::new(envelope, Bytes::new(), Incarnation(0))
}
