//! Finds the redriven copies that are equal to their originals. An export skips such a copy if it has
//! written the original.

use std::collections::BTreeMap;

use jetsink_message::envelope::Identity;
use jetsink_nats::{Connection, StreamMessage, StreamReader};

pub(super) struct CopyFinder {
    reader: StreamReader,
    stream: String,
    /// The export has no message below this sequence.
    first: u64,
}

impl CopyFinder {
    pub(super) fn new(connection: &Connection, stream: &str, first: u64) -> Self {
        Self {
            reader: StreamReader::new(connection, stream),
            stream: stream.to_owned(),
            first,
        }
    }

    /// Maps the sequence of each equal copy to that of its original.
    pub(super) async fn originals_of(&self, messages: &[StreamMessage]) -> BTreeMap<u64, u64> {
        let copies: Vec<(_, Identity)> = Vec::from_iter(messages.iter().filter_map(|copy| {
            let original = copy.identity().before_redrives(&copy.headers, &self.stream);
            let is_in_export = (self.first..copy.sequence).contains(&original.sequence);
            is_in_export.then_some((copy, original))
        }));
        let originals = copies.iter().map(|(_, original)| *original).collect();
        let reading = (self.reader).examine_each(originals, |original| Some(original.digest()));
        let digests = reading.await;
        let equal = copies.iter().zip(digests);
        equal
            .filter(|((copy, _), digest)| *digest == Some(copy.digest()))
            .map(|((copy, original), _)| (copy.sequence, original.sequence))
            .collect()
    }
}
