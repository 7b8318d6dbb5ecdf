//! The proof of a commit cannot be made by hand.

use jetsink::delivery::Committed;

fn forge() -> Committed {
    Committed { handle: unreachable!(), stored_anew_at: None } //~ E0451
}

fn main() {}
