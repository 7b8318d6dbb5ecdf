//! The names of objects.

use std::fmt;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use sha2::{Digest as _, Sha256};

/// A hash of a stream's name and creation time, which distinguishes a recreated stream. Objects
/// with the same tag are from the same stream. Those with another tag can be too, since some
/// servers change the creation time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StreamTag(u32);

impl StreamTag {
    /// `created`: when the stream was created, in nanoseconds since 1970; 0 = not known.
    pub(super) fn of(stream: &str, created: i64) -> Self {
        let digest = Sha256::new()
            .chain_update(created.to_be_bytes())
            .chain_update(stream)
            .finalize();
        Self(
            digest
                .iter()
                .take(4)
                .fold(0, |number, byte| number << 8 | u32::from(*byte)),
        )
    }
}

/// `00000000000000001500-00000000000000001001-6a3b12c4-1f0e9d8c7b6a5948`: the last and the first
/// sequence of the messages, their stream, and a digest of their identities. So one name always
/// means the same messages: a second upload of them replaces the first one with equal content.
///
/// The last sequence comes first, since stores list names in order and can begin the list in the
/// middle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Name {
    last: u64,
    first: u64,
    stream: StreamTag,
    digest: u64,
}

impl Name {
    /// The name for these messages. `None` without a message.
    pub(super) fn of(stream: StreamTag, messages: &[Identity]) -> Option<Self> {
        let sequences = || messages.iter().map(|message| message.sequence);
        let mut digest = Sha256::new();
        for Identity {
            sequence,
            stored_at: Timestamp(stored_at),
        } in messages
        {
            digest.update(sequence.to_be_bytes());
            digest.update(stored_at.to_be_bytes());
        }
        let digest = digest
            .finalize()
            .iter()
            .take(8)
            .fold(0, |number, byte| number << 8 | u64::from(*byte));
        Some(Self {
            last: sequences().max()?,
            first: sequences().min()?,
            stream,
            digest,
        })
    }

    /// Reads the name of an object, with or without its extension. `None`: the object is not from
    /// jetsink.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let stem = text.split('.').next()?;
        let mut parts = stem.split('-');
        let name = Self {
            last: parts.next()?.parse().ok()?,
            first: parts.next()?.parse().ok()?,
            stream: StreamTag(u32::from_str_radix(parts.next()?, 16).ok()?),
            digest: u64::from_str_radix(parts.next()?, 16).ok()?,
        };
        (name.to_string() == stem).then_some(name)
    }

    /// Whether the object can have messages between these sequences.
    pub(super) const fn overlaps(&self, first: u64, last: u64) -> bool {
        self.first <= last && first <= self.last
    }

    pub(super) const fn stream(&self) -> StreamTag {
        self.stream
    }

    /// The offset for a listing: every object with this sequence or a later one sorts after it.
    pub(super) fn before(sequence: u64) -> String {
        format!("{sequence:020}")
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            last,
            first,
            stream: StreamTag(stream),
            digest,
        } = self;
        write!(
            formatter,
            "{last:020}-{first:020}-{stream:08x}-{digest:016x}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(sequences: &[u64], stored_at: i64) -> Vec<Identity> {
        sequences
            .iter()
            .map(|sequence| Identity {
                sequence: *sequence,
                stored_at: Timestamp(stored_at),
            })
            .collect()
    }

    #[test]
    fn a_name_means_the_same_messages_always() {
        let stream = StreamTag::of("ORDERS", 7);
        let name = |sequences: &[u64], time| Name::of(stream, &messages(sequences, time)).unwrap();
        let own = name(&[5, 7, 9], 1);
        assert_eq!(own, name(&[5, 7, 9], 1));
        for other in [name(&[5, 8, 9], 1), name(&[5, 7, 9], 2)] {
            assert_ne!(own.to_string(), other.to_string());
        }
        assert_ne!(stream, StreamTag::of("ORDERS", 8));
        assert_eq!(Name::parse(&format!("{own}.ndjson.zst")), Some(own));
        assert_eq!(Name::parse("part-0000.parquet"), None);
        assert_eq!(Name::of(stream, &[]), None);
    }

    #[test]
    fn a_list_can_begin_with_the_first_object_that_matters() {
        let stream = StreamTag::of("ORDERS", 7);
        let name = Name::of(stream, &messages(&[5, 9], 1)).unwrap();
        assert!(name.to_string() > Name::before(9) && name.to_string() < Name::before(10));
        let overlaps = |first, last| name.overlaps(first, last);
        assert_eq!(
            [
                overlaps(1, 4),
                overlaps(1, 5),
                overlaps(9, 20),
                overlaps(10, 20)
            ],
            [false, true, true, false]
        );
    }
}
