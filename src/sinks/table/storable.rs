//! Makes JSON acceptable to every database, by handling NUL characters and huge numbers. jetsink's
//! default table must take every message; otherwise any publisher could cause refusals.

use jetsink_base::json::StringTracker;
use jetsink_disposition::Refusal;
use jetsink_message::record::payload::PayloadWriter;
use jetsink_message::record::{JsonBody, PayloadMode};

/// The most digits of a JSON number. No double needs as many.
const MAX_DIGITS: usize = 1000;
/// A NUL character in JSON. No database can store it in JSON, and most cannot store it in a text.
const ESCAPED_NUL: &[u8] = b"\\u0000";

/// Appends a payload as JSON. A payload that a database would refuse or misread is encoded as bytes
/// in a JSON envelope.
///
/// # Errors
/// The mode of the writer does not allow this payload.
pub(super) fn write_storable_payload(
    writer: &mut PayloadWriter,
    body: &JsonBody<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Refusal> {
    let start = out.len();
    writer.write_body(body, out)?;
    let json = out.get(start..).unwrap_or_default();
    if has_escaped_nul(json) || has_oversized_number(json) {
        out.truncate(start);
        PayloadWriter::new(PayloadMode::BytesEnvelope).write_body(body, out)?;
    }
    Ok(())
}

/// Replaces the NUL characters in the JSON from `start` on by U+FFFD.
pub(super) fn replace_escaped_nul(text: &mut Vec<u8>, start: usize) {
    let json = text.get(start..).unwrap_or_default();
    if !has_escaped_nul(json) {
        return;
    }
    // A backslash that is escaped itself does not begin an escape.
    let parts: Vec<_> = String::from_utf8_lossy(json)
        .split("\\\\")
        .map(|part| part.replace("\\u0000", "\\ufffd"))
        .collect();
    text.truncate(start);
    text.extend_from_slice(parts.join("\\\\").as_bytes());
}

/// Returns whether a number has an exponent of four digits, or thousands of digits. Most readers of
/// JSON take such a number for 0, and PostgreSQL refuses it.
fn has_oversized_number(json: &[u8]) -> bool {
    let has_exponent = json
        .windows(2)
        .any(|pair| matches!(pair, [b'0'..=b'9', b'e' | b'E']));
    if !has_exponent && json.len() < MAX_DIGITS {
        return false;
    }
    let (mut is_exponent, mut digits) = (false, 0);
    let mut strings = StringTracker::default();
    for byte in json.iter().filter(|byte| !strings.is_inside(**byte)) {
        match byte {
            b'0'..=b'9' => digits += 1,
            b'e' | b'E' => (is_exponent, digits) = (true, 0),
            b'+' | b'-' | b'.' => {}
            _ => (is_exponent, digits) = (false, 0),
        }
        if digits > MAX_DIGITS || (is_exponent && digits > 3) {
            return true;
        }
    }
    false
}

/// Returns whether JSON has the escape of NUL. A backslash that is escaped itself does not begin
/// one.
pub(super) fn has_escaped_nul(json: &[u8]) -> bool {
    let mut remainder = json;
    while let Some(at) = remainder.iter().position(|byte| *byte == b'\\') {
        remainder = remainder.get(at..).unwrap_or_default();
        if remainder.starts_with(ESCAPED_NUL) {
            return true;
        }
        remainder = remainder.get(2..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_no_database_keeps_are_found() {
        let long = format!("[0.{}]", "1".repeat(1001));
        for json in ["1e-131072", "{\"a\\\"\":[1E+1000]}", &long] {
            assert!(has_oversized_number(json.as_bytes()), "{json}");
        }
        let text = format!(
            "{{\"1e9999\":\"\\\"1e9999\",\"b\":[1e300,12,true,1.5e-7],\"c\":\"{}\"}}",
            "1".repeat(1001)
        );
        assert!(!has_oversized_number(text.as_bytes()));
    }

    #[test]
    fn only_true_nul_characters_are_replaced() {
        for (value, expected) in [
            (r#"["\u0000","\\u0000"]"#, r#"["\ufffd","\\u0000"]"#),
            (r#"["\\u0000"]"#, r#"["\\u0000"]"#),
        ] {
            let mut text = value.as_bytes().to_vec();
            replace_escaped_nul(&mut text, 0);
            assert_eq!(String::from_utf8(text).unwrap(), expected);
        }
    }
}
