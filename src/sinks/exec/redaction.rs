//! Makes a text of the plug-in fit to be shown: one short line without the plug-in's secrets.

use std::cmp::Reverse;
use std::fmt;

use jetsink_base::secret::{REDACTED, Secret, kind_of};

/// How much of a text is read. It is far more than is shown, so that the cut does not hide a
/// secret from the search.
pub(super) const BYTES_READ: usize = 16 << 10;
const CHARACTERS_SHOWN: usize = 1000;
/// Shorter lines of a secret, such as the braces of a JSON key file, occur in any text.
const MIN_SECRET: usize = 4;

/// The lines of the secrets that one process has received.
#[derive(Clone)]
pub(super) struct Redaction(Vec<String>);

impl Redaction {
    pub(super) fn of(secrets: &[Secret]) -> Self {
        let mut lines: Vec<_> = secrets
            .iter()
            .flat_map(|secret| secret.expose().lines())
            .map(str::trim)
            .filter(|line| line.len() >= MIN_SECRET)
            .map(str::to_owned)
            .collect();
        // One secret can be a part of another.
        lines.sort_by_key(|line| Reverse(line.len()));
        Self(lines)
    }

    pub(super) fn apply(&self, text: &[u8]) -> String {
        let mut text = String::from_utf8_lossy(text.get(..BYTES_READ).unwrap_or(text)).into_owned();
        for secret in &self.0 {
            text = text.replace(secret, REDACTED);
        }
        let words: Vec<_> = text
            .trim_end()
            .split(|character: char| character.is_control() || character.is_whitespace())
            .map(|word| kind_of(word).map_or(word, |_| REDACTED))
            .collect();
        words.join(" ").chars().take(CHARACTERS_SHOWN).collect()
    }
}

impl fmt::Debug for Redaction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Redaction").finish_non_exhaustive()
    }
}
