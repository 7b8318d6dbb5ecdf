//! Only a rejected delivery can be dead-lettered.

use jetsink::base::clock::Timestamp;
use jetsink::delivery::{Admitted, DeadLetterPublisher};

async fn publish(delivery: Admitted, publisher: &dyn DeadLetterPublisher) {
    let _published = delivery.dead_letter(publisher, Timestamp(0)).await; //~ E0599
}

fn main() {}
