//! Remembers the messages that the sink has stored lately. A killed server forgets its last
//! acknowledgements and delivers those messages again, when a second write would set their keys back.

use std::collections::VecDeque;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Identity, Incarnation};
use roaring::RoaringTreemap;

use super::admitted::Committed;
use super::received::Received;

/// How many stream sequences are remembered, counted back from the newest. Each takes one bit.
const SEQUENCES: u64 = 1 << 24;
/// Each kill of the server can give the durable a new incarnation.
const INCARNATIONS: usize = 4;

/// The proofs of recent commits.
#[derive(Debug, Default)]
pub struct RecentCommits(VecDeque<Commits>);

/// The commits of one incarnation, within which no sequence is used twice.
#[derive(Debug)]
struct Commits {
    incarnation: Incarnation,
    sequences: RoaringTreemap,
    /// A later message has reused its sequence.
    newest: Timestamp,
}

impl RecentCommits {
    pub fn note(&mut self, committed: &[Committed]) {
        for record in committed {
            let (identity, incarnation) = (record.identity(), record.incarnation());
            if !self.0.iter().any(|known| known.incarnation == incarnation) {
                self.0.truncate(INCARNATIONS - 1);
                self.0.push_front(Commits {
                    incarnation,
                    sequences: RoaringTreemap::new(),
                    newest: identity.stored_at,
                });
            }
            if let Some(commits) = self
                .0
                .iter_mut()
                .find(|known| known.incarnation == incarnation)
            {
                commits.sequences.insert(identity.sequence);
                commits.newest = commits.newest.max(identity.stored_at);
            }
        }
        if let Some(Commits { sequences, .. }) = self.0.front_mut()
            && let Some((oldest, newest)) = sequences.min().zip(sequences.max())
            && newest - oldest > SEQUENCES
        {
            sequences.remove_range(..newest - SEQUENCES / 2);
        }
    }

    /// Forgets everything if this delivery shows that the durable was reset, recreated or restored
    /// from a backup. Older messages are then written again, so the newer ones must follow them.
    pub fn note_delivery(&mut self, received: &Received) {
        let envelope = received.envelope();
        let oldest = self
            .0
            .iter()
            .filter_map(|commits| commits.sequences.min())
            .min();
        let is_older = oldest.is_some_and(|oldest| envelope.stream_sequence < oldest);
        if envelope.consumer_sequence == 1 || (is_older && envelope.delivery_count == 1) {
            self.0.clear();
        }
    }

    pub fn has(&self, identity: Identity) -> bool {
        self.0.iter().any(|commits| {
            identity.stored_at <= commits.newest && commits.sequences.contains(identity.sequence)
        })
    }

    /// Uses an earlier commit for this delivery.
    ///
    /// # Errors
    /// The delivery itself, unless its message is remembered.
    pub fn share(&self, received: Received) -> Result<Committed, Box<Received>> {
        if self.has(received.identity()) {
            Ok(Committed::remembered(received.into_handle()))
        } else {
            Err(Box::new(received))
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use jetsink_message::envelope::builder;

    use super::*;

    /// A delivery of the message that the stream has stored with this sequence at this time.
    fn delivery(sequence: u64, time: i64, incarnation: i64) -> Received {
        let mut envelope = builder::envelope(sequence).build();
        envelope.stored_at = Timestamp(time);
        Received::new(envelope, Bytes::new(), Incarnation(incarnation))
    }

    fn with(deliveries: impl IntoIterator<Item = Received>) -> RecentCommits {
        let mut commits = RecentCommits::default();
        for received in deliveries {
            commits.note(&[Committed::remembered(received.into_handle())]);
        }
        commits
    }

    #[test]
    fn only_the_stored_messages_are_recognized() {
        // The stream has lost message 12, and has given its sequence to a later one.
        let commits = with([
            delivery(10, 10, 1),
            delivery(12, 12, 1),
            delivery(13, 51, 2),
        ]);
        for (sequence, time, expected) in [
            (10, 10, true),
            (11, 11, false),
            (12, 12, true),
            (12, 50, false),
            (13, 51, true),
        ] {
            let shared = commits.share(delivery(sequence, time, 2));
            assert_eq!(shared.is_ok(), expected, "{sequence} {time}");
        }
    }

    #[test]
    fn a_reset_or_a_restored_backup_writes_everything_again() {
        for (sequence, consumer_sequence, expected) in
            [(10, 7, true), (10, 1, false), (9, 7, false)]
        {
            let mut commits = with([delivery(10, 10, 1)]);
            let mut envelope = builder::envelope(sequence).build();
            envelope.consumer_sequence = consumer_sequence;
            commits.note_delivery(&Received::new(envelope, Bytes::new(), Incarnation(1)));
            assert_eq!(commits.has(delivery(10, 10, 1).identity()), expected);
        }
    }

    #[test]
    fn the_memory_is_bounded() {
        let sequences = [2, SEQUENCES, SEQUENCES + 3];
        let commits = with(sequences.map(|sequence| delivery(sequence, 1, 1)));
        let is_known = |sequence| commits.has(delivery(sequence, 1, 1).identity());
        assert_eq!(sequences.map(is_known), [false, true, true]);
        assert_eq!(
            with((1..9).map(|life| delivery(5, 1, life))).0.len(),
            INCARNATIONS
        );
    }
}
