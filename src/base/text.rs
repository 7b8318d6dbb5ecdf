//! Words for texts that people read.

use std::fmt::Display;

/// A number of things in words: `1 message`, `2 messages`.
pub(crate) fn counted(count: impl Copy + Display, thing: &str) -> String {
    let plural = if count.to_string() == "1" { "" } else { "s" };
    format!("{count} {thing}{plural}")
}
