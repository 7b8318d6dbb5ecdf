//! Only a source makes deliveries.

use jetsink::delivery::Received;
use jetsink::message::envelope::{Envelope, Incarnation};

fn forge(envelope: Envelope) -> Received {
    Received::new(envelope, Default::default(), Incarnation(1)) //~ E0624
}

fn main() {}
