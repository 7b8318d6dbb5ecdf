//! Decides which texts of a configuration a preview may show. People write tokens into URLs, headers
//! and arguments, so a text is shown only if it reads like ordinary words.

use jetsink_base::secret::{kind_of, names_credential};
use regex::Regex;

/// `orders`, `postMessage`, `UTF`, `v2` or `2026`.
const ORDINARY_WORD: &str = "^([A-Z]{1,4}|[A-Z]?[a-z]{1,15}([A-Z][a-z]{2,15})*)?[0-9]{0,4}$";
/// Too common to keep a message's header from its destination, but a preview loses little by them.
const CREDENTIAL_HINTS: [&str; 8] = [
    "auth",
    "bearer",
    "code",
    "credential",
    "key",
    "pass",
    "pwd",
    "sig",
];

/// Whether the text has only words and small numbers, and nothing that looks like a token.
pub fn is_ordinary(text: &str) -> bool {
    let mut words = text.split(|sign: char| !sign.is_ascii_alphanumeric());
    kind_of(text).is_none()
        && Regex::new(ORDINARY_WORD).is_ok_and(|word| words.all(|text| word.is_match(text)))
}

/// Whether a value under this name can be a credential, however ordinary it looks.
pub fn hints_at_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    names_credential(&name) || CREDENTIAL_HINTS.iter().any(|hint| name.contains(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_ordinary_and_tokens_are_not() {
        for text in [
            "",
            "chat.postMessage",
            "v2",
            "2010-04-01",
            "application/x-www-form-urlencoded; charset=UTF-8",
            "Heiß in der Küche",
        ] {
            assert!(is_ordinary(text), "{text}");
        }
        for text in [
            "CANARY",
            "B07KQ2M9X",
            "bot123456:AAHdqTcv",
            "3f2a9c1e-7b4d-4e8a-9c3b-5d6e7f8a9b0c",
            "qwhzkdlrmvnbxcpsy",
            "https://ada:open@example.org",
        ] {
            assert!(!is_ordinary(text), "{text}");
        }
    }
}
