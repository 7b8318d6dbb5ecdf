//! Other crates cannot make a delivery that can only be dead-lettered.

use jetsink::delivery::{Received, Rejection};
use jetsink::message::envelope::{Envelope, Incarnation};

fn forge(envelope: Envelope, verdict: Rejection) -> Received {
    Received::doomed(envelope, Default::default(), Incarnation(1), verdict) //~ E0624
}

fn main() {}
