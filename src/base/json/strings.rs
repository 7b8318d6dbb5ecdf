//! Tells the strings of valid JSON from the rest, byte by byte.

/// Follows the quotes and escapes of one text.
#[derive(Debug, Default)]
pub struct StringTracker {
    is_in_string: bool,
    is_escaped: bool,
}

impl StringTracker {
    /// Whether the next byte follows the opening quote of a string, up to its closing quote.
    pub const fn is_inside(&mut self, byte: u8) -> bool {
        let is_inside = self.is_in_string;
        self.is_in_string ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = byte == b'\\' && !self.is_escaped;
        is_inside
    }
}
