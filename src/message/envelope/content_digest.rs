//! Tells whether a redriven copy is equal to its original (docs/reference/redrives.md#later-readers).

use sha2::{Digest as _, Sha256};

use super::{
    EDITED_HEADER, Headers, ORIGINAL_SUBJECT_HEADER, REDRIVE_COUNT_HEADER, REQUEST_KEY_HEADER,
    is_command,
};

/// What a redrive puts before the names of the headers that it renames or adds.
pub const ORIGINAL_PREFIX: &str = "Jetsink-Original-";

/// Stands for the subject, the payload and the publisher's own headers of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContentDigest([u8; 32]);

impl ContentDigest {
    pub fn of(subject: &str, headers: &Headers, payload: &[u8]) -> Self {
        let mut own = Vec::from_iter(headers.iter().filter(|(name, _)| is_own(name)));
        // A delivery has sorted headers.
        own.sort_by_key(|(name, _)| *name);
        let lines = own
            .iter()
            .flat_map(|(name, value)| [name.as_bytes(), value]);
        let unread = headers.raw_block().map_or(&[][..], |block| block);
        let mut digest = Sha256::new();
        for part in [subject.as_bytes(), payload, unread]
            .into_iter()
            .chain(lines)
        {
            digest.update(part.len().to_le_bytes());
            digest.update(part);
        }
        Self(digest.finalize().into())
    }
}

/// Whether a redrive has marked this copy as edited, or as sent to another subject. It helps where the
/// original is no longer there to compare.
pub fn is_changed_copy(headers: &Headers) -> bool {
    let marks = [EDITED_HEADER, ORIGINAL_SUBJECT_HEADER];
    marks.iter().any(|name| headers.get(name).is_some())
}

/// Whether a redrive repeats the header as it is.
fn is_own(name: &str) -> bool {
    !(is_command(name)
        || name.starts_with(ORIGINAL_PREFIX)
        || [REDRIVE_COUNT_HEADER, REQUEST_KEY_HEADER].contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::ORIGINAL_ID_HEADER;

    fn digest(subject: &str, lines: &[(&str, &'static str)], payload: &str) -> ContentDigest {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(*name, *value);
        }
        ContentDigest::of(subject, &headers, payload.as_bytes())
    }

    #[test]
    fn only_what_a_redrive_adds_or_renames_does_not_count() {
        let own = [("A", "1"), ("B", "2")];
        let original = digest("a", &[own[1], ("Nats-Msg-Id", "7"), own[0]], "x");
        let added = [(ORIGINAL_ID_HEADER, "7"), (REDRIVE_COUNT_HEADER, "1")];
        assert_eq!(digest("a", &[own, added].concat(), "x"), original);
        for other in [
            digest("b", &own, "x"),
            digest("a", &own, "y"),
            digest("a", &own[..1], "x"),
            digest("a", &[own[0], ("B", "3")], "x"),
            digest("a", &[own[0], own[1], (EDITED_HEADER, "true")], "x"),
        ] {
            assert_ne!(other, original);
        }
    }
}
