//! The value of a journal record: the messages of one transaction.
//!
//! This is a stored format. A version byte is followed by two Protobuf varints for each message, in
//! the order of sequences: the difference to the previous sequence, and the difference to the
//! previous stored time in nanoseconds (zigzag). Both start from 0.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use prost_reflect::prost::encoding::{decode_varint, encode_varint};

const VERSION: u8 = 1;
const START: Identity = Identity {
    sequence: 0,
    stored_at: Timestamp(0),
};

/// A list of at least one message. It stays encoded, at about four bytes for each.
pub(crate) struct Entry {
    pub(super) lowest: u64,
    pub(super) highest: u64,
    bytes: Box<[u8]>,
}

impl Entry {
    /// `sorted`: in ascending order. `None` if there are none.
    pub(crate) fn listing(sorted: impl Iterator<Item = Identity>) -> Option<Self> {
        let mut sorted = sorted.peekable();
        let lowest = sorted.peek()?.sequence;
        let (mut bytes, mut previous) = (vec![VERSION], START);
        for identity in sorted {
            let elapsed = identity.stored_at.0.wrapping_sub(previous.stored_at.0);
            encode_varint(identity.sequence - previous.sequence, &mut bytes);
            encode_varint(
                ((elapsed << 1) ^ (elapsed >> 63)).cast_unsigned(),
                &mut bytes,
            );
            previous = identity;
        }
        Some(Self {
            lowest,
            highest: previous.sequence,
            bytes: bytes.into(),
        })
    }

    /// `None` if these bytes are not an entry of this version.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&[VERSION])?;
        let first = next_identity(&mut rest, START)?;
        let mut last = first;
        while !rest.is_empty() {
            last = next_identity(&mut rest, last)?;
        }
        Some(Self {
            lowest: first.sequence,
            highest: last.sequence,
            bytes: bytes.into(),
        })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) const fn sequences(&self) -> RangeInclusive<u64> {
        self.lowest..=self.highest
    }

    pub(super) fn identities(&self) -> impl Iterator<Item = Identity> {
        let (mut rest, mut previous) = (self.bytes.get(1..).unwrap_or_default(), START);
        std::iter::from_fn(move || {
            previous = next_identity(&mut rest, previous)?;
            Some(previous)
        })
    }
}

fn next_identity(rest: &mut &[u8], previous: Identity) -> Option<Identity> {
    let sequence = previous.sequence.checked_add(decode_varint(rest).ok()?)?;
    let zigzag = decode_varint(rest).ok()?;
    let elapsed = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
    Some(Identity {
        sequence,
        stored_at: Timestamp(previous.stored_at.0.wrapping_add(elapsed)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_keeps_its_bytes() {
        // The second message was stored one nanosecond before the first.
        let identities = [(300, 5), (302, 4)].map(|(sequence, time)| Identity {
            sequence,
            stored_at: Timestamp(time),
        });
        let bytes = [1, 0xAC, 0x02, 10, 2, 1];
        assert_eq!(
            Entry::listing(identities.into_iter()).unwrap().bytes(),
            bytes
        );
        assert!(Entry::parse(&bytes).unwrap().identities().eq(identities));
        assert!(Entry::parse(&[2, 1, 2]).is_none(), "a later version");
    }
}
