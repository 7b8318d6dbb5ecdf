//! A copy as the server sees it: its size, and whether the server finds its id.

use jetsink_message::envelope::Headers;

use super::MESSAGE_ID;
use crate::message::OperationMessage;

/// The bytes of a message as the server counts them; without headers there is no block.
pub(in crate::redrive) fn wire_bytes(headers: &Headers, payload: &[u8]) -> usize {
    let block = if headers.is_empty() {
        0
    } else {
        "NATS/1.0\r\n\r\n".len()
    };
    block + headers.total_bytes() + headers.len() * ": \r\n".len() + payload.len()
}

impl OperationMessage {
    pub(in crate::redrive) fn wire_bytes(&self) -> usize {
        wire_bytes(&self.headers, &self.payload)
    }

    /// Adds a header. Returns false and changes nothing if that would exceed `max_payload`.
    pub(in crate::redrive) fn append_if_fits(
        &mut self,
        name: &str,
        value: String,
        max_payload: usize,
    ) -> bool {
        self.headers.append(name, value);
        let fits = self.wire_bytes() <= max_payload;
        if !fits {
            drop(self.headers.remove_last(name));
        }
        fits
    }

    /// Whether the copy had no room for an id, so that the server cannot recognise a duplicate.
    pub(in crate::redrive) fn is_bare(&self) -> bool {
        self.headers.get(MESSAGE_ID).is_none()
    }

    /// Whether a header other than the id has the text `Nats-Msg-Id`. An old server may miss the id
    /// then.
    pub(in crate::redrive) fn hides_id(&self) -> bool {
        let holds = |bytes: &[u8]| {
            bytes
                .windows(MESSAGE_ID.len())
                .any(|part| part == MESSAGE_ID.as_bytes())
        };
        let mut headers = self.headers.iter();
        headers.any(|(name, value)| (name != MESSAGE_ID && holds(name.as_bytes())) || holds(value))
    }
}
