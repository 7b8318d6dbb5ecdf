//! Only the gate can decide that a delivery is skipped.

use jetsink::delivery::Skipped;

fn forge() -> Skipped {
    Skipped::new(unreachable!()) //~ E0624
}

fn main() {}
