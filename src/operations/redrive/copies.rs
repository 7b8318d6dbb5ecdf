//! Remembers which rejected messages (*originals*) a redrive has published again. If several
//! pipelines have rejected one original, a single copy then serves all their dead letters.
//!
//! The stream's deduplication is not enough. It works only within the duplicate window, and a
//! stream that removes acknowledged messages cannot show afterwards that it had the copy.

use std::collections::HashMap;

use jetsink_message::envelope::Origin;
use jetsink_nats::Confirmed;
use sha2::{Digest as _, Sha256};

use crate::message::OperationMessage;

/// The most copies to remember, which take about 50 MiB. Beyond that, only the stream detects
/// duplicates.
const MAX_COPIES: usize = 400_000;

/// A digest of an original's position in its stream and of its content. The content is included
/// because a dead letter may be deleted only for a copy of exactly the message that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct OriginalId([u8; 16]);

impl OriginalId {
    pub(super) fn of(origin: Origin<'_>, original: &OperationMessage) -> Self {
        // One format of dead letters sorts the headers by name.
        let mut headers: Vec<_> = original.headers.iter().collect();
        headers.sort_by_key(|(name, _)| *name);
        let mut digest = Sha256::new();
        let mut add = |bytes: &[u8]| {
            digest.update(bytes.len().to_le_bytes());
            digest.update(bytes);
        };
        add(origin.stream.as_bytes());
        add(&origin.sequence.to_le_bytes());
        add(&origin.stored_at.0.to_le_bytes());
        add(original.subject.as_bytes());
        add(&original.payload);
        for (name, value) in headers {
            add(name.as_bytes());
            add(value);
        }
        Self(digest.finalize().first_chunk().copied().unwrap_or_default())
    }
}

/// The copy of an original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KnownCopy {
    /// A stream has confirmed that it stores the copy.
    Confirmed(Confirmed),
    /// A dry run would send it, to this stream if that is known.
    Planned(Option<String>),
}

impl KnownCopy {
    pub(super) fn stream(&self) -> Option<&str> {
        match self {
            Self::Confirmed(copy) => Some(copy.stream()),
            Self::Planned(stream) => stream.as_deref(),
        }
    }
}

/// The copies that this redrive has published or planned.
#[derive(Debug, Default)]
pub(super) struct PublishedCopies {
    by_original: HashMap<OriginalId, KnownCopy>,
}

impl PublishedCopies {
    pub(super) fn insert(&mut self, original: OriginalId, copy: KnownCopy) {
        if self.by_original.len() < MAX_COPIES {
            self.by_original.insert(original, copy);
        }
    }

    pub(super) fn find(&self, original: OriginalId) -> Option<&KnownCopy> {
        self.by_original.get(&original)
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_message::envelope::Headers;

    use super::*;

    fn id(sequence: u64, stored_at: i64, body: &'static str, names: &[&str]) -> OriginalId {
        let mut headers = Headers::new();
        for name in names {
            headers.append(*name, "1");
        }
        let stored_at = Timestamp(stored_at);
        let original = OperationMessage {
            subject: "orders.new".into(),
            headers,
            payload: body.into(),
            stored_at,
            stream_sequence: sequence,
        };
        OriginalId::of(
            Origin {
                stream: "S",
                sequence,
                stored_at,
            },
            &original,
        )
    }

    #[test]
    fn only_the_same_message_from_the_same_place_has_a_copy() {
        let mut copies = PublishedCopies::default();
        let copy = KnownCopy::Planned(Some("S".into()));
        copies.insert(id(1, 1, "a", &["A", "B"]), copy.clone());
        assert_eq!(copies.find(id(1, 1, "a", &["B", "A"])), Some(&copy));
        for other in [
            id(2, 1, "a", &["A", "B"]),
            id(1, 2, "a", &["A", "B"]),
            id(1, 1, "b", &["A", "B"]),
            id(1, 1, "a", &["A"]),
        ] {
            assert_eq!(copies.find(other), None);
        }
    }
}
