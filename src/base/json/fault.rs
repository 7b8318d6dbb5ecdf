//! Why bytes are not the JSON that jetsink needs: the cause and its position. No text here quotes the input.

use super::strict::check;

/// What a payload is instead of JSON, by its first bytes.
const SIGNATURES: [(&[u8], &str); 5] = [
    (b"\xef\xbb\xbf", "it begins with a byte order mark"),
    (b"\xff\xfe", "it begins with the byte order mark of UTF-16"),
    (b"\xfe\xff", "it begins with the byte order mark of UTF-16"),
    (b"\x1f\x8b", "it is compressed with gzip"),
    (b"\x28\xb5\x2f\xfd", "it is compressed with zstd"),
];

/// Why [`strict`](super::strict) has refused these bytes. It parses them again, so that accepted payloads pay nothing for it.
pub fn why_not_strict(bytes: &[u8]) -> String {
    if let Some((_, cause)) = SIGNATURES
        .iter()
        .find(|(signature, _)| bytes.starts_with(signature))
    {
        return (*cause).to_owned();
    }
    match std::str::from_utf8(bytes) {
        Err(error) => format!("invalid UTF-8 at byte {}", error.valid_up_to() + 1),
        Ok(text) if text.trim_ascii().is_empty() => "it is empty".to_owned(),
        Ok(text) => check(text)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default(),
    }
}

/// The offset of the byte at which [`strict`](super::strict) has stopped. `None` for strict JSON,
/// and for bytes that are in another format altogether.
pub fn fault_offset(bytes: &[u8]) -> Option<usize> {
    let mut signatures = SIGNATURES.iter();
    if bytes.trim_ascii().is_empty()
        || signatures.any(|(signature, _)| bytes.starts_with(signature))
    {
        return None;
    }
    let error = match std::str::from_utf8(bytes) {
        Ok(text) => check(text).err()?,
        Err(error) => return Some(error.valid_up_to()),
    };
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let before: usize = lines
        .take(error.line().checked_sub(1)?)
        .map(<[u8]>::len)
        .sum();
    Some((before + error.column()).saturating_sub(1))
}

/// The cause and position of an error of `serde_json`, whose own text can quote a key or a value.
pub fn describe(error: &serde_json::Error) -> String {
    let text = error.to_string();
    // These quote only names that jetsink has declared.
    if !error.is_data() || text.starts_with("missing field") || text.starts_with("duplicate field")
    {
        return text;
    }
    let cause = if text.starts_with("unknown field") {
        "unknown field"
    } else {
        "unexpected type or value"
    };
    format!("{cause} at line {} column {}", error.line(), error.column())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_and_position_are_named_and_nothing_is_quoted() {
        let deep = "[".repeat(100_000);
        for (bytes, expected) in [
            (&b" \n"[..], "it is empty"),
            (b"\xef\xbb\xbf{}", "it begins with a byte order mark"),
            (b"\x1f\x8b\x08", "it is compressed with gzip"),
            (b"\"CANARY\xff\"", "invalid UTF-8 at byte 8"),
            (b"{}\n{}", "trailing characters at line 2 column 1"),
            (
                b"{\n\"CANARY\": CANARY}",
                "expected value at line 2 column 11",
            ),
            (
                br#"{"CANARY":1,"CANARY":2}"#,
                "an object has a key twice at line 1 column 23",
            ),
            (b"[1e400]", "number out of range at line 1 column 6"),
        ] {
            assert_eq!(why_not_strict(bytes), expected);
        }
        let cause = why_not_strict(deep.as_bytes());
        assert!(
            cause.starts_with("more than 126 levels of nesting at line 1 column 12"),
            "{cause}"
        );
    }

    #[test]
    fn an_error_of_a_typed_read_quotes_nothing() {
        #[derive(Debug, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Typed {
            #[serde(rename = "count")]
            _count: u8,
        }
        for (text, expected) in [
            (
                r#"{"count":"CANARY"}"#,
                "unexpected type or value at line 1 column 17",
            ),
            (r#"{"CANARY":1}"#, "unknown field at line 1 column 9"),
            ("{}", "missing field `count` at line 1 column 2"),
            (r#"{"count":1,}"#, "trailing comma at line 1 column 12"),
        ] {
            assert_eq!(
                describe(&serde_json::from_str::<Typed>(text).unwrap_err()),
                expected
            );
        }
    }
}
