//! Indents JSON by changing only the white space between its tokens. Parsing it and writing it
//! again would change numbers and escapes.

use std::ops::Range;

use jetsink_base::json;

/// A larger body is shown as it is stored.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Deeper levels are not indented further, which also bounds the size of the result.
const MAX_LEVELS: usize = 16;

/// A body with line breaks, and where some of its bytes are now.
pub(super) struct Indented {
    pub(super) text: Vec<u8>,
    pub(super) marked: Range<usize>,
}

/// `None` if the body is not strict JSON, or is too large.
pub(super) fn indent(body: &[u8], marked: &Range<usize>) -> Option<Indented> {
    if body.len() > MAX_BODY_BYTES {
        return None;
    }
    json::strict(body)?;
    let mut text = Vec::new();
    let mut moved = 0..0;
    let mut level = 0_usize;
    let mut strings = json::StringTracker::default();
    for (offset, byte) in body.iter().copied().enumerate() {
        let is_in_string = strings.is_inside(byte);
        let is_kept = is_in_string || !byte.is_ascii_whitespace();
        if is_kept && !is_in_string {
            let closes = matches!(byte, b'}' | b']');
            level = level.saturating_sub(usize::from(closes));
            separate(&mut text, closes, level);
            level += usize::from(matches!(byte, b'{' | b'['));
        }
        if offset == marked.start {
            moved = text.len()..text.len();
        }
        if is_kept {
            text.push(byte);
        }
        if marked.contains(&offset) {
            moved.end = text.len();
        }
    }
    Some(Indented {
        text,
        marked: moved,
    })
}

/// Writes the white space between the previous token and the next one.
fn separate(text: &mut Vec<u8>, next_closes: bool, level: usize) {
    let breaks_line = match text.last() {
        Some(b'{' | b'[') => !next_closes,
        Some(b',') => true,
        Some(b':') => {
            text.push(b' ');
            false
        }
        Some(_) | None => next_closes,
    };
    if breaks_line {
        text.push(b'\n');
        text.resize(text.len() + 2 * level.min(MAX_LEVELS), b' ');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_white_space_changes_and_the_mark_stays_on_its_value() {
        let body = br#" {"b":1.50, "a":[{},"x\",{ \\"]}"#;
        let indented = indent(body, &(6..10)).unwrap();
        let expected = "{\n  \"b\": 1.50,\n  \"a\": [\n    {},\n    \"x\\\",{ \\\\\"\n  ]\n}";
        assert_eq!(String::from_utf8_lossy(&indented.text), expected);
        assert_eq!(&indented.text[indented.marked], b"1.50");
    }

    #[test]
    fn body_that_is_not_strict_json_is_left_alone() {
        for body in [r#"{"a":1,"a":2}"#, "{\"a\":", "text", ""] {
            assert!(indent(body.as_bytes(), &(0..0)).is_none(), "{body}");
        }
    }
}
