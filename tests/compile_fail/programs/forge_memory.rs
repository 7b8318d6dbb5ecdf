//! Only the response of a sink proves that a message was stored before.

use jetsink::delivery::{Committed, Received};

fn forge(delivery: Received) -> Committed {
    Committed::remembered(delivery) //~ E0624 E0308
}

fn main() {}
