//! A sink responds with a report; it cannot make the proof of a commit itself.

use jetsink::delivery::{Committed, WriteBatch};

fn commit(batch: &WriteBatch) -> Vec<Committed> {
    batch.envelopes().map(|envelope| Committed::new(envelope)).collect() //~ E0599
}

fn main() {}
