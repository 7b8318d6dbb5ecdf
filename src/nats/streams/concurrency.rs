//! Decides how many single reads may be in flight, so that their responses have a bounded size.
//!
//! A message's size is unknown until it arrives. It is at most `max_payload` and the stream's
//! `max_msg_size`, and different messages together are no larger than their stream.

use std::collections::BTreeSet;

use jetsink_jetstream::api::{StreamInfo, limit};

use crate::client::api::saturating_usize;

/// A server queues the requests of all its clients, and drops them if there are too many.
pub(super) const MAX_CONCURRENT_READS: usize = 250;
/// The responses in flight take 48 MiB, because base64 makes them a third longer.
const MAX_IN_FLIGHT_BYTES: usize = 36 << 20;

/// The limits for one stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Concurrency {
    /// The limit for any reads. Searches by subject can all find the same message.
    pub(super) any: usize,
    /// The messages up to this sequence fit into the bound all together.
    all_fit_up_to: u64,
}

impl Concurrency {
    pub(super) fn of(stream: &StreamInfo, max_payload: usize) -> Self {
        let largest = limit(stream.config.max_msg_size).map_or(usize::MAX, saturating_usize);
        let all_fit = saturating_usize(stream.state.bytes) <= MAX_IN_FLIGHT_BYTES;
        Self {
            all_fit_up_to: if all_fit { stream.state.last_seq } else { 0 },
            ..Self::for_largest(largest.min(max_payload))
        }
    }

    /// The limits if only the largest possible message is known.
    pub(super) fn for_largest(bytes: usize) -> Self {
        Self {
            any: (MAX_IN_FLIGHT_BYTES / bytes.max(1)).clamp(1, MAX_CONCURRENT_READS),
            all_fit_up_to: 0,
        }
    }

    /// The limit for reads of different sequences, of which `last` is the highest.
    pub(super) const fn up_to(self, last: u64) -> usize {
        if last <= self.all_fit_up_to {
            MAX_CONCURRENT_READS
        } else {
            self.any
        }
    }

    /// The limit for reads of these sequences in this order, which may repeat.
    pub(super) fn among(self, sequences: impl Iterator<Item = u64>) -> usize {
        let mut seen = BTreeSet::new();
        let fitting = sequences
            .take(MAX_CONCURRENT_READS)
            .take_while(|sequence| *sequence <= self.all_fit_up_to && seen.insert(*sequence));
        fitting.count().max(self.any)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_stream(bytes: u64, max_msg_size: i64) -> Concurrency {
        let mut stream = StreamInfo::default();
        stream.config.max_msg_size = max_msg_size;
        stream.state.bytes = bytes;
        stream.state.last_seq = 1000;
        Concurrency::of(&stream, 1 << 20)
    }

    #[test]
    fn a_response_from_a_large_stream_counts_as_the_largest_message() {
        assert_eq!(of_stream(37 << 20, -1).up_to(1000), 36);
        assert_eq!(of_stream(37 << 20, 256 << 10).up_to(1000), 144);
        assert_eq!(of_stream(37 << 20, 8 << 20).up_to(1000), 36);
        assert_eq!(Concurrency::for_largest(64 << 20).any, 1);
    }

    #[test]
    fn the_size_of_a_stream_bounds_only_different_messages_that_it_had() {
        let small = of_stream(36 << 20, -1);
        assert_eq!(small.up_to(1000), MAX_CONCURRENT_READS);
        assert_eq!(small.up_to(1001), 36);
        assert_eq!(small.among(1..), MAX_CONCURRENT_READS);
        assert_eq!(small.among(901..), 100);
        assert_eq!(small.among(std::iter::repeat(7)), 36);
    }
}
