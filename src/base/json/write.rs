//! Writes JSON strings and numbers.
//! 0xC2 and 0xE2 are the first UTF-8 bytes of the line separators U+0085, U+2028 and U+2029.

/// Appends a JSON string with its quotes, for a record. Characters that some readers take for the end of a line are
/// escaped.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    write_string_content(text, out);
    out.push(b'"');
}

/// As [`write_string`], without the quotes.
pub fn write_string_content(text: &str, out: &mut Vec<u8>) {
    escape(
        text,
        |byte| matches!(byte, b'"' | b'\\' | 0..=0x1F | 0xC2 | 0xE2),
        out,
    );
}

/// Appends a JSON string with its quotes in the canonical spelling, which signatures cover. The only escapes are
/// `\b \f \n \r \t \" \\` and `\u00xx`.
pub fn write_canonical_string(text: &str, out: &mut Vec<u8>) {
    // Writing into memory cannot fail.
    let _written = serde_json::to_writer(out, text);
}

/// A text as a JSON string.
pub fn quoted(text: &str) -> String {
    // Writing into memory cannot fail.
    serde_json::to_string(text).unwrap_or_default()
}

/// Appends a JSON text as part of one line. Line breaks between its tokens become spaces. U+0085, U+2028 and U+2029, which some
/// readers take for the end of a line and which can only stand in strings, become escapes. Nothing else changes.
pub fn write_on_one_line(json: &str, out: &mut Vec<u8>) {
    if is_printable_ascii(json)
        || !has_byte(json, |byte| matches!(byte, b'\n' | b'\r' | 0xC2 | 0xE2))
    {
        out.extend_from_slice(json.as_bytes());
        return;
    }
    let start = out.len();
    escape(json, |byte| matches!(byte, 0xC2 | 0xE2), out);
    for byte in out.get_mut(start..).unwrap_or_default() {
        if matches!(*byte, b'\n' | b'\r') {
            *byte = b' ';
        }
    }
}

/// One minimum, which takes less than half the instructions of [`has_byte`]. Flipping the top bit
/// puts the bytes of other characters below the control characters.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes().map(|byte| byte ^ 0x80).fold(u8::MAX, u8::min) >= b' ' ^ 0x80
}

/// Whether the text has such a byte. The compiler turns this loop, which never ends early, into vector instructions.
fn has_byte(text: &str, is_wanted: impl Fn(u8) -> bool) -> bool {
    text.bytes()
        .fold(false, |found, byte| found | is_wanted(byte))
}

/// Appends the text with an escape for each character that begins with a `special` byte, if it has one.
fn escape(text: &str, special: impl Fn(u8) -> bool, out: &mut Vec<u8>) {
    let mut rest = text.as_bytes();
    if !has_byte(text, &special) {
        return out.extend_from_slice(rest);
    }
    while let Some(plain) = rest.iter().position(|byte| special(*byte)) {
        let (safe, tail) = rest.split_at(plain);
        out.extend_from_slice(safe);
        let (escaped, length): (&[u8], usize) = match tail {
            [b'"', ..] => (b"\\\"", 1),
            [b'\\', ..] => (b"\\\\", 1),
            [0x08, ..] => (b"\\b", 1),
            [0x0C, ..] => (b"\\f", 1),
            [b'\n', ..] => (b"\\n", 1),
            [b'\r', ..] => (b"\\r", 1),
            [b'\t', ..] => (b"\\t", 1),
            [0xC2, 0x85, ..] => (b"\\u0085", 2),
            [0xE2, 0x80, 0xA8, ..] => (b"\\u2028", 3),
            [0xE2, 0x80, 0xA9, ..] => (b"\\u2029", 3),
            [control @ 0..=0x1F, ..] => {
                out.extend_from_slice(b"\\u00");
                write_hex(&[*control], out);
                (b"", 1)
            }
            // Another character that begins with 0xC2 or 0xE2.
            _ => (tail.get(..1).unwrap_or_default(), 1),
        };
        out.extend_from_slice(escaped);
        rest = tail.get(length..).unwrap_or_default();
    }
    out.extend_from_slice(rest);
}

/// Appends lower-case hexadecimal digits.
pub fn write_hex(bytes: &[u8], out: &mut Vec<u8>) {
    let digit = |half: u8| {
        if half < 10 {
            b'0' + half
        } else {
            b'a' + half - 10
        }
    };
    out.extend(
        bytes
            .iter()
            .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]),
    );
}

/// Appends a decimal number.
pub fn write_number(number: u64, out: &mut Vec<u8>) {
    // Writing into memory cannot fail.
    let _written = serde_json::to_writer(out, &number);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    fn canonical(text: &str) -> String {
        let mut out = Vec::new();
        write_canonical_string(text, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn canonical_strings_have_the_escapes_of_formats_2_and_no_other() {
        assert_eq!(
            canonical("a\u{8}\u{c}\n\r\t\"\\b"),
            "\"a\\b\\f\\n\\r\\t\\\"\\\\b\""
        );
        assert_eq!(canonical("\0\u{1f}\u{b}"), "\"\\u0000\\u001f\\u000b\"");
        assert_eq!(
            canonical("/\u{7f}\u{85}\u{2028}\u{e9}\u{1f600}"),
            "\"/\u{7f}\u{85}\u{2028}\u{e9}\u{1f600}\""
        );
        assert_eq!(canonical(""), "\"\"");
    }

    proptest! {
        #[test]
        fn canonical_strings_read_back(text in any::<String>()) {
            prop_assert_eq!(serde_json::from_str::<String>(&canonical(&text)).unwrap(), text);
        }

        #[test]
        fn strings_read_back(text in any::<String>()) {
            let mut out = Vec::new();
            write_string(&text, &mut out);
            prop_assert_eq!(serde_json::from_slice::<String>(&out).unwrap(), text);
            let line = String::from_utf8(out).unwrap();
            prop_assert_eq!(line.contains(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']), false);
        }

        #[test]
        fn a_json_text_stays_on_one_line(text in "[a\u{85}\u{a0}\u{2026}\u{2028}\u{2029}]{0,20}") {
            let json = serde_json::to_string(&text).unwrap();
            let mut out = Vec::new();
            write_on_one_line(&json, &mut out);
            let line = String::from_utf8(out).unwrap();
            prop_assert_eq!(line.contains(['\u{85}', '\u{2028}', '\u{2029}']), false);
            prop_assert_eq!(serde_json::from_str::<String>(&line).unwrap(), text);
        }

        #[test]
        fn numbers_read_back(number in any::<u64>()) {
            let mut out = Vec::new();
            write_number(number, &mut out);
            prop_assert_eq!(String::from_utf8(out).unwrap(), number.to_string());
        }
    }
}
