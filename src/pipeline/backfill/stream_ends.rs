//! Gives all backfills of one stream the same end. With different ends, the rows of one table could
//! wait for parent rows that lie beyond the end of the parents' backfill.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_jetstream::api::StreamInfo;
use parking_lot::Mutex;

/// The last sequence of each stream of some servers, as the first backfill has found it.
#[derive(Clone, Debug, Default)]
pub struct StreamEnds {
    /// The key is the name and the creation time, since accounts can have streams of the same name.
    sequences: Arc<Mutex<BTreeMap<(String, String), u64>>>,
}

impl StreamEnds {
    pub(super) fn end_of(&self, stream: &StreamInfo) -> u64 {
        let identity = (stream.config.name.clone(), stream.created.clone());
        *self
            .sequences
            .lock()
            .entry(identity)
            .or_insert(stream.state.last_seq)
    }
}
