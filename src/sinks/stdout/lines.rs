//! The encoded messages of one write.

use jetsink_message::envelope::Identity;

/// One line for each message. A raw payload can have further line breaks, and still counts as one.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) bytes: Vec<u8>,
    /// Where each line ends in `bytes`.
    ends: Vec<usize>,
    identities: Vec<Identity>,
}

impl Lines {
    /// Makes the bytes after the last line the line of this message.
    pub(super) fn end_line(&mut self, identity: Identity) {
        self.ends.push(self.bytes.len());
        self.identities.push(identity);
    }

    /// The number of whole lines within so many bytes.
    pub(super) fn count_within(&self, bytes: u64) -> usize {
        self.ends.partition_point(|end| *end as u64 <= bytes)
    }

    /// The whole lines from the offset `start` that fit into `limit` bytes, but at least one.
    pub(super) fn piece(&self, start: usize, limit: usize) -> &[u8] {
        let first = self.count_within(start as u64);
        let fitting = self.count_within(start.saturating_add(limit) as u64);
        let end = self.ends.get(first.max(fitting.saturating_sub(1)));
        end.and_then(|end| self.bytes.get(start..*end))
            .unwrap_or_default()
    }

    /// Leaves out the bytes of some messages. Their lines become empty, and keep their positions.
    pub(super) fn without(&self, is_left_out: impl Fn(&Identity) -> bool) -> Self {
        let mut rest = Self::default();
        let mut start = 0;
        for (end, identity) in self.ends.iter().zip(&self.identities) {
            if !is_left_out(identity) {
                let line = self.bytes.get(start..*end).unwrap_or_default();
                rest.bytes.extend_from_slice(line);
            }
            rest.end_line(*identity);
            start = *end;
        }
        rest
    }

    /// The messages of the whole lines within so many bytes.
    pub(super) fn into_identities_within(mut self, bytes: u64) -> Vec<Identity> {
        self.identities.truncate(self.count_within(bytes));
        self.identities
    }
}
