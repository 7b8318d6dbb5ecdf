//! Words for texts that people read, and forms of text that several modules recognize.

use std::fmt::Display;

use sha2::{Digest as _, Sha256};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// A number of things in words: `1 message`, `2 messages`.
pub fn counted(count: impl Display, thing: &str) -> String {
    let plural = if count.to_string() == "1" { "" } else { "s" };
    format!("{count} {thing}{plural}")
}

/// How many typing errors make one name of the other.
pub fn typos(one: &str, other: &str) -> usize {
    strsim::damerau_levenshtein(one, other)
}

/// The candidate that a misspelt name probably means. Of equally near candidates, the first wins.
pub fn nearest<T: AsRef<str>>(
    name: &str,
    candidates: impl IntoIterator<Item = T>,
    most_typos: usize,
) -> Option<T> {
    let measured = candidates
        .into_iter()
        .map(|one| (typos(name, one.as_ref()), one));
    let (distance, nearest) = measured.min_by_key(|(distance, _)| *distance)?;
    (distance <= most_typos).then_some(nearest)
}

/// Whether the text is a UUID in the usual five groups.
pub fn is_uuid(text: &str) -> bool {
    text.len() == Hyphenated::LENGTH && Uuid::try_parse(text).is_ok()
}

/// The SHA-256 digest in lower-case hex.
pub fn sha256_hex(bytes: &[u8]) -> String {
    format!("{:x}", Sha256::digest(bytes))
}

/// The first bytes of the SHA-256 digest, in lower-case hex.
pub fn short_digest(text: &str, bytes: usize) -> String {
    let mut digest = sha256_hex(text.as_bytes());
    digest.truncate(2 * bytes);
    digest
}

/// Stands for a name where there is no room for it, as in `#1c5f6a`.
pub fn digested_name(name: &str) -> String {
    format!("#{}", short_digest(name, 3))
}

/// Whether `recorded` is this name, or its [`digested_name`].
pub fn names_match(recorded: &str, name: &str) -> bool {
    recorded == name || (recorded.starts_with('#') && recorded == digested_name(name))
}

/// Puts a text on one line of a terminal, with escapes for control and invisible characters.
pub fn on_one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || is_invisible(character) {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

/// As [`on_one_line`], but keeps line feeds and tabs. Bytes that are not UTF-8 are escaped too.
pub fn lines_for_terminal(bytes: &[u8]) -> String {
    const KEPT: [char; 2] = ['\n', '\t'];
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for part in chunk.valid().split_inclusive(KEPT) {
            let (content, separator) = part.split_at(part.trim_end_matches(KEPT).len());
            text.push_str(&on_one_line(content));
            text.push_str(separator);
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Line breaks, characters that change the direction of the text, and those without width.
const fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{feff}' | '\u{e0000}'..='\u{e007f}'
    )
}

/// Escapes the characters in JSON that control a terminal. Serializers escape only those below U+0020.
pub fn json_for_terminal(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if !character.is_ascii() && (character.is_control() || is_invisible(character))
            || character == '\u{7f}'
        {
            for unit in character.encode_utf16(&mut [0; 2]) {
                line.push_str(&format!("\\u{unit:04x}"));
            }
        } else {
            line.push(character);
        }
    }
    line
}

/// Quotes a text, so that a POSIX shell or xargs takes it as one word.
pub fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Quotes a text only if a shell needs it.
pub fn shell_word(text: &str) -> String {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-_./:,".contains(sign);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        quoted(text)
    }
}

/// Formats ascending sequences as ranges, such as `5-24, 30`.
pub fn sequence_ranges(sequences: &[u64]) -> String {
    let mut text = String::new();
    for run in sequences.chunk_by(|previous, next| previous + 1 == *next) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else {
            continue;
        };
        let comma = if text.is_empty() { "" } else { ", " };
        let run = if first == last {
            format!("{comma}{first}")
        } else {
            format!("{comma}{first}-{last}")
        };
        text.push_str(&run);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_named_in_ranges() {
        assert_eq!(sequence_ranges(&[5, 6, 7, 9, 11, 12]), "5-7, 9, 11-12");
    }

    #[test]
    fn a_digest_is_lower_hex() {
        assert_eq!(
            sha256_hex(b""),
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
        assert_eq!(
            sha256_hex(b"abc"),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }

    #[test]
    fn a_terminal_is_told_no_commands() {
        assert_eq!(
            on_one_line("a\u{1b}[2J\nb\u{2028}ü"),
            "a\\u{1b}[2J\\nb\\u{2028}ü"
        );
        let json = json_for_terminal("{\"a\":\"\u{9b}2J\u{7f}ü\u{e0001}\"}\n");
        assert_eq!(json, "{\"a\":\"\\u009b2J\\u007fü\\udb40\\udc01\"}\n");
        assert_eq!(
            on_one_line("a\u{202e}b\u{200b}größe 注文"),
            "a\\u{202e}b\\u{200b}größe 注文"
        );
    }
}
