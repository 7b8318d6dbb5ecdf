//! The field `payload_spelling` of an archived record, from which `restore` rebuilds the exact bytes
//! of a JSON payload (docs/reference/formats.md#payload-spelling).
//!
//! The field has only white space, line separators, offsets and a checksum of the payload that the
//! record holds. So it reveals nothing that a transform or encryption has hidden.

use jetsink_base::json;

const WHITE_SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// How a record writes a character that would break its line. `None` for other characters.
const fn replacement(original: char) -> Option<&'static str> {
    match original {
        '\n' | '\r' => Some(" "),
        '\u{85}' => Some("\\u0085"),
        '\u{2028}' => Some("\\u2028"),
        '\u{2029}' => Some("\\u2029"),
        _ => None,
    }
}

/// Whether this is the subject of a chunk in a NATS object store: `$O.<bucket>.C.<id>`.
pub fn is_object_chunk(subject: &str) -> bool {
    subject.starts_with("$O.") && subject.split('.').nth(2) == Some("C")
}

/// Whether a reader could take this JSON for the envelope in which a record keeps other payloads.
pub fn resembles_envelope(value: &str) -> bool {
    let fields = value
        .strip_prefix('{')
        .unwrap_or_default()
        .trim_ascii_start();
    // Another program can have reordered the two fields of an envelope.
    fields.starts_with("\"_nats_sinks\"")
        || (fields.starts_with("\"payload\"") && json::field(value, "_nats_sinks").is_some())
}

/// The spelling of a JSON payload: `CHECKSUM;BEFORE;CHANGES;AFTER`.
pub(super) fn describe(payload: &str) -> String {
    let from_value = payload.trim_start_matches(WHITE_SPACE);
    let value = from_value.trim_end_matches(WHITE_SPACE);
    let before = payload.strip_suffix(from_value).unwrap_or_default();
    let after = from_value.strip_prefix(value).unwrap_or_default();
    let mut changes = String::new();
    let mut end_of_last = 0;
    for (offset, original) in value.match_indices(|sign| replacement(sign).is_some()) {
        changes.push_str(&(offset - end_of_last).to_string());
        changes.push_str(original);
        end_of_last = offset + original.len();
    }
    let checksum = crc32fast::hash(payload.as_bytes());
    format!("{checksum:08x};{before};{changes};{after}")
}

/// The original payload. `None` if the spelling does not fit, because another program has rewritten
/// the stored value.
pub fn rebuild(stored: &str, spelling: &str) -> Option<String> {
    let [checksum, before, changes, after] = spelling.splitn(4, ';').collect::<Vec<_>>()[..] else {
        return None;
    };
    let mut payload = before.to_owned();
    let mut rest = stored;
    for change in changes.split_inclusive(|sign: char| !sign.is_ascii_digit()) {
        let original = change.chars().next_back()?;
        let distance = change.strip_suffix(original)?.parse().ok()?;
        let (unchanged, changed) = rest.split_at_checked(distance)?;
        payload.push_str(unchanged);
        payload.push(original);
        rest = changed.strip_prefix(replacement(original)?)?;
    }
    payload.extend([rest, after]);
    let checksum = u32::from_str_radix(checksum, 16).ok()?;
    (crc32fast::hash(payload.as_bytes()) == checksum).then_some(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spelling_fits_only_the_value_that_it_was_made_for() {
        let spelling = "c2bf3c0e;;1\n8\n;\n";
        assert_eq!(describe("{\n  \"a\": 1\n}\n"), spelling);
        assert_eq!(
            rebuild("{   \"a\": 1 }", spelling).unwrap(),
            "{\n  \"a\": 1\n}\n"
        );
        for rewritten in ["{\"a\":1}", "{   \"a\": 2 }", "é"] {
            assert_eq!(rebuild(rewritten, spelling), None);
        }
    }
}
