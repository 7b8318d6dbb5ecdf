//! Turns bytes into text. A byte order mark selects UTF-16; anything else must be UTF-8.

use encoding_rs::{DecoderResult, UTF_8};
use zeroize::Zeroizing;

use super::InputError;

/// Why bytes are not text. The message continues "line N ".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextFault {
    #[error("is not UTF-8 or UTF-16 text")]
    Malformed,
    #[error("has a NUL, as UTF-32 and UTF-16 without a byte order mark have")]
    Nul,
}

/// Decodes one input, piece by piece. It never replaces a character.
pub(super) struct Decoder(encoding_rs::Decoder);

impl Decoder {
    pub(super) fn new() -> Self {
        Self(UTF_8.new_decoder())
    }

    /// Returns the text of the next piece up to the first fault, and that fault.
    pub(super) fn decode(&mut self, piece: &[u8], is_last: bool) -> (String, Option<TextFault>) {
        // The library never grows the buffer, so it leaves no copy of a secret behind.
        let room = self.0.max_utf8_buffer_length(piece.len());
        let mut text = String::with_capacity(room.unwrap_or_default());
        let (result, _) = self
            .0
            .decode_to_string_without_replacement(piece, &mut text, is_last);
        if let Some(nul) = text.find('\0') {
            text.truncate(nul);
            return (text, Some(TextFault::Nul));
        }
        let is_complete = result == DecoderResult::InputEmpty;
        (text, (!is_complete).then_some(TextFault::Malformed))
    }
}

/// The text of a whole file, without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, InputError> {
    let (text, fault) = Decoder::new().decode(bytes, true);
    let text = Zeroizing::new(text);
    let Some(fault) = fault else {
        return Ok(text);
    };
    let line = text.split('\n').count() as u64;
    Err(InputError::NotText { line, fault })
}
