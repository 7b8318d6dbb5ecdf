//! The proof of a dead letter cannot be made by hand.

use jetsink::delivery::{DeadLettered, PublishReceipt};
use jetsink::base::reason::ReasonCode;

fn forge(receipt: PublishReceipt) -> DeadLettered {
    DeadLettered { handle: unreachable!(), reason: ReasonCode::SinkRefused, receipt, key_claim: None } //~ E0451
}

fn main() {}
