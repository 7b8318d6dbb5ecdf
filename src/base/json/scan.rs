//! Recognises usual strict JSON with about half the instructions that serde_json needs, since it
//! converts neither numbers nor strings.
//!
//! It only ever accepts. What is rare, such as an escape in a key or a surrogate pair, is left to
//! [`check`](super::strict::check), as is everything invalid. Each function takes the text from
//! where it begins, and returns what follows.

use super::strict::{MAX_DEPTH, USUAL_KEYS, has_duplicate};

/// With at most so many digits before the point and in the exponent, a number fits a double.
const MAX_WHOLE_DIGITS: usize = 200;
const MAX_EXPONENT_DIGITS: usize = 2;

/// Most strings end within so many words of eight bytes.
const SHORT_WORDS: usize = 5;

/// `true`: the text is strict JSON. `false` says nothing.
pub(super) fn is_surely_strict(text: &str) -> bool {
    let mut scanner = Scanner {
        keys: Vec::with_capacity(USUAL_KEYS),
    };
    scanner
        .value(text.as_bytes(), 0)
        .is_some_and(<[u8]>::is_empty)
}

struct Scanner<'json> {
    /// The keys of the objects that are open.
    keys: Vec<&'json [u8]>,
}

impl<'json> Scanner<'json> {
    /// A value with the white space around it, within `depth` objects and arrays.
    fn value(&mut self, text: &'json [u8], depth: usize) -> Option<&'json [u8]> {
        let rest = match skip_space(text) {
            [b'"', rest @ ..] => string(rest),
            [b'{', rest @ ..] if depth < MAX_DEPTH => self.fields(rest, depth + 1),
            [b'[', rest @ ..] if depth < MAX_DEPTH => self.items(rest, depth + 1),
            [b't', b'r', b'u', b'e', rest @ ..]
            | [b'f', b'a', b'l', b's', b'e', rest @ ..]
            | [b'n', b'u', b'l', b'l', rest @ ..] => Some(rest),
            [b'-', unsigned @ ..] | unsigned => number(unsigned),
        };
        rest.map(skip_space)
    }

    fn fields(&mut self, mut text: &'json [u8], depth: usize) -> Option<&'json [u8]> {
        if let [b'}', rest @ ..] = skip_space(text) {
            return Some(rest);
        }
        let first = self.keys.len();
        loop {
            let quoted = skip_space(text).strip_prefix(b"\"")?;
            let (key, rest) = quoted.split_at_checked(plain_length(quoted))?;
            self.keys.push(key);
            let value = skip_space(rest.strip_prefix(b"\"")?).strip_prefix(b":")?;
            match self.value(value, depth)? {
                [b',', rest @ ..] => text = rest,
                [b'}', rest @ ..] if !has_duplicate(self.keys.get_mut(first..)?) => {
                    self.keys.truncate(first);
                    return Some(rest);
                }
                _ => return None,
            }
        }
    }

    fn items(&mut self, mut text: &'json [u8], depth: usize) -> Option<&'json [u8]> {
        if let [b']', rest @ ..] = skip_space(text) {
            return Some(rest);
        }
        loop {
            match self.value(text, depth)? {
                [b',', rest @ ..] => text = rest,
                [b']', rest @ ..] => return Some(rest),
                _ => return None,
            }
        }
    }
}

/// A string, after its opening quote.
fn string(mut text: &[u8]) -> Option<&[u8]> {
    loop {
        text = match text.get(plain_length(text)..)? {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'u', rest @ ..] => code_unit(rest)?,
            [b'\\', escaped, rest @ ..] if br#""\/bfnrt"#.contains(escaped) => rest,
            _ => return None,
        };
    }
}

/// Four hexadecimal digits that are no surrogate.
fn code_unit(text: &[u8]) -> Option<&[u8]> {
    let (digits, rest) = text.split_first_chunk::<4>()?;
    let is_surrogate = matches!(digits, [b'd' | b'D', b'8'..=u8::MAX, ..]);
    (digits.iter().all(u8::is_ascii_hexdigit) && !is_surrogate).then_some(rest)
}

/// A number, after its sign.
fn number(text: &[u8]) -> Option<&[u8]> {
    let mut rest = match text {
        [b'0', rest @ ..] => rest,
        _ => digits(text, MAX_WHOLE_DIGITS)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = digits(fraction, usize::MAX)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
            digits(exponent, MAX_EXPONENT_DIGITS)
        }
        _ => Some(rest),
    }
}

/// From one to `most` digits.
fn digits(text: &[u8], most: usize) -> Option<&[u8]> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text.get(count..).filter(|_| (1..=most).contains(&count))
}

fn skip_space(mut text: &[u8]) -> &[u8] {
    while let [b' ' | b'\n' | b'\t' | b'\r', rest @ ..] = text {
        text = rest;
    }
    text
}

/// The number of bytes before the first quote, backslash or control character.
///
/// It begins with eight bytes at once, since a search with vector instructions takes longer to
/// start than most strings take to read.
#[inline]
pub(super) fn plain_length(text: &[u8]) -> usize {
    const fn repeated(byte: u8) -> u64 {
        u64::from_le_bytes([byte; 8])
    }
    // Sets the top bit of the first byte that is below the limit, and of no byte before it.
    let below = |word: u64, limit: u8| word.wrapping_sub(repeated(limit)) & !word & repeated(0x80);
    let equal = |word: u64, byte: u8| below(word ^ repeated(byte), 1);

    let mut length = 0;
    for bytes in text.as_chunks().0.iter().take(SHORT_WORDS) {
        let word = u64::from_le_bytes(*bytes);
        let found = equal(word, b'"') | equal(word, b'\\') | below(word, b' ');
        if found != 0 {
            return length + (found.trailing_zeros() / 8) as usize;
        }
        length += 8;
    }
    length + long_plain_length(text.split_at(length).1)
}

fn long_plain_length(text: &[u8]) -> usize {
    let end = memchr::memchr2(b'"', b'\\', text).unwrap_or(text.len());
    let run = text.split_at(end).0.iter().copied();
    // The compiler turns the minimum into vector instructions.
    if run.clone().fold(u8::MAX, u8::min) >= b' ' {
        end
    } else {
        run.take_while(|byte| *byte >= b' ').count()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{ProptestConfig, any, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::json::strict::check;

    const USUAL: &str =
        r#" {"a":[1,-0.5e+3,true,false,null,{}],"é":{"a":"\"\\\/\b\n\u00e9"},"":[ ] } "#;

    #[test]
    fn usual_json_needs_no_second_parse() {
        let deepest = "[".repeat(MAX_DEPTH) + &"]".repeat(MAX_DEPTH);
        let largest = "9".repeat(MAX_WHOLE_DIGITS) + "e99";
        for text in [USUAL, "0", "-0", "\"\"", &deepest, &largest] {
            assert!(is_surely_strict(text), "{text}");
            assert!(check(text).is_ok(), "{text}");
        }
        assert!(!is_surely_strict(&format!("[{deepest}]")));
    }

    /// Every text that differs from a valid one in one character.
    #[test]
    fn no_small_change_makes_it_accept_what_is_not_strict() {
        for (position, old) in USUAL.char_indices() {
            let (before, rest) = USUAL.split_at(position);
            let (_, after) = rest.split_at(old.len_utf8());
            let mut changed = vec![format!("{before}{after}"), before.to_owned()];
            for new in ('\0'..='\x7f').chain(['é']) {
                changed.push(format!("{before}{new}{after}"));
                changed.push(format!("{before}{new}{rest}"));
            }
            for text in changed {
                assert!(!is_surely_strict(&text) || check(&text).is_ok(), "{text}");
            }
        }
    }

    #[test]
    fn no_surrogate_passes() {
        for unit in 0..=u16::MAX {
            for text in [format!(r#""\u{unit:04x}""#), format!(r#""\u{unit:04X}""#)] {
                assert_eq!(is_surely_strict(&text), check(&text).is_ok(), "{text}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn it_accepts_only_what_is_strict(
            text in r#"(\{|\}|\[|\]|,|:| |"a":|"\\u0061":|"b"|0|1|-|\.|e|e400|null){1,9}"#,
        ) {
            prop_assert!(!is_surely_strict(&text) || check(&text).is_ok());
        }

        #[test]
        fn words_find_what_single_bytes_find(
            plain in "[a-zé]{0,60}",
            rest in prop::collection::vec(any::<u8>(), 0..30),
        ) {
            let text = [plain.as_bytes(), &rest].concat();
            let special = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0..=0x1f));
            prop_assert_eq!(plain_length(&text), special.unwrap_or(text.len()));
        }
    }
}
