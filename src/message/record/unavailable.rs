//! Recognizes what Debezium sends in place of a long value that an update has not changed.
//! PostgreSQL leaves such a value out of its log.

use jetsink_base::json::{self, Members};

const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// No shorter value is the placeholder.
pub const MIN_BYTES: usize = PLACEHOLDER.len();

/// The placeholder in the types that Debezium writes as strings.
const SPELLINGS: [&str; 7] = [
    PLACEHOLDER,
    // Bytes, in base64 and in hexadecimal.
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    // The only element of an array of UUIDs.
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
    // An hstore.
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
    // The `wkb` of a geometry, and of a geography.
    "AQEAACDmEAAAAAAA/IPXl8EAAAD8g9eXwQ==",
    "AQEAACDmEAAADCHn/f9/ZkAYQs77/39WQA==",
];

/// The end of the error about a value that is the placeholder.
pub const EXPLANATION: &str = "is Debezium's placeholder for a long value that the update has \
    not changed; run ALTER TABLE ... REPLICA IDENTITY FULL at the source, then update that row again";

/// Whether the content of a string is the placeholder.
pub fn is_text(text: &[u8]) -> bool {
    SPELLINGS.iter().any(|spelling| spelling.as_bytes() == text)
}

/// Whether a value of strict JSON is the placeholder, or has it as a member at any depth.
pub fn is_within(json: &str) -> bool {
    if json.len() < MIN_BYTES {
        return false;
    }
    match json::string(json) {
        Some(text) => is_text(text.as_bytes()),
        None => is_in_numbers(json) || Members::of(json).any(|member| is_within(member.value)),
    }
}

/// An array of numbers has one item for each byte of the placeholder.
fn is_in_numbers(json: &str) -> bool {
    let numbers = Members::of(json).map(|item| item.value.parse::<f64>().ok());
    json.starts_with('[') && numbers.eq(PLACEHOLDER.bytes().map(|byte| Some(f64::from(byte))))
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_placeholder_is_recognized_in_each_type() {
        let bytes = PLACEHOLDER.as_bytes();
        let mut hex = Vec::new();
        json::write_hex(bytes, &mut hex);
        let floats: Vec<_> = bytes.iter().copied().map(f64::from).collect();
        for value in [
            json!(PLACEHOLDER),
            json!([PLACEHOLDER]),
            json!(BASE64_STANDARD.encode(bytes)),
            json!(String::from_utf8(hex).unwrap()),
            json!(bytes),
            json!(floats),
            json!({ PLACEHOLDER: PLACEHOLDER }),
            json!(json!({ PLACEHOLDER: PLACEHOLDER }).to_string()),
            json!({ "id": 1, "bio": PLACEHOLDER }),
        ] {
            assert!(is_within(&value.to_string()), "{value}");
        }
    }

    #[test]
    fn a_value_that_only_resembles_the_placeholder_is_data() {
        let longer = [PLACEHOLDER.as_bytes(), b"s"].concat();
        for value in [json!(format!("What is {PLACEHOLDER}?")), json!(longer)] {
            assert!(!is_within(&value.to_string()), "{value}");
        }
    }
}
