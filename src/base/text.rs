//! Words for texts that people read, and forms of text that several modules recognize.

use std::fmt::Display;

/// A number of things in words: `1 message`, `2 messages`.
pub(crate) fn counted(count: impl Copy + Display, thing: &str) -> String {
    let plural = if count.to_string() == "1" { "" } else { "s" };
    format!("{count} {thing}{plural}")
}

/// Whether the text is a UUID in the usual five groups.
pub(crate) fn is_uuid(text: &str) -> bool {
    text.len() == 36
        && text.bytes().enumerate().all(|(position, sign)| {
            if matches!(position, 8 | 13 | 18 | 23) {
                sign == b'-'
            } else {
                sign.is_ascii_hexdigit()
            }
        })
}
