//! Builds the names of files and directories. They contain text that jetsink does not control, such
//! as subjects, so that text is escaped.

use std::fmt::Write as _;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use percent_encoding::percent_decode_str;

/// Longest name a file system takes, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// The directory of the lock and the indexes. No escaped name begins with a dot, so no subject can
/// name it.
pub const STATE_DIRECTORY: &str = ".jetsink";
/// Longest part of the stream's name in a file name; the rest of the name needs about 80 bytes.
const MAX_STREAM_BYTES: usize = 120;

/// Escapes a name losslessly to one path component: letters and digits of any script, `-`, `_`,
/// `=`, `+`, `@`, `,` and a dot that is not the first stay; every other character becomes `%XX` for
/// each of its bytes.
pub(crate) fn escape(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for (offset, character) in name.char_indices() {
        let is_safe = match character {
            '-' | '_' | '=' | '+' | '@' | ',' => true,
            '.' => offset > 0,
            other => other.is_alphanumeric(),
        };
        if is_safe {
            out.push(character);
        } else {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                // Writing to a string cannot fail.
                let _written = write!(out, "%{byte:02X}");
            }
        }
    }
    if out.is_empty() {
        // Only the empty name becomes a single %.
        out.push('%');
    }
    out
}

/// Reverses [`escape`].
pub(super) fn unescape(name: &str) -> String {
    if name == "%" {
        String::new()
    } else {
        percent_decode_str(name).decode_utf8_lossy().into_owned()
    }
}

/// Returns the name of a segment (a file of many records) without its extension. The name consists
/// of the stream, and the sequence and time of the `first` message. An `attempt` above 0 is
/// appended, for the case that the name is taken.
pub fn stem(stream: &str, first: Identity, attempt: u32) -> String {
    let stored_at = first
        .stored_at
        .strftime("%Y%m%dT%H%M%SZ")
        .unwrap_or_default();
    let mut stem = format!(
        "{}-{:020}-{stored_at}",
        stream_prefix(stream),
        first.sequence
    );
    if attempt > 0 {
        let _written = write!(stem, "-{attempt}");
    }
    stem
}

/// Reverses [`stem`] for a file with any extension. The time has only whole seconds.
pub fn first_of_segment(stream_prefix: &str, file_name: &str) -> Option<Identity> {
    let rest = file_name.strip_prefix(stream_prefix)?.strip_prefix('-')?;
    let (sequence, rest) = rest.split_once('-')?;
    let (time, _) = rest.split_once('Z')?;
    let time = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S", time).ok()?;
    let time = jiff::tz::Offset::UTC.to_timestamp(time).ok()?;
    Some(Identity {
        sequence: sequence.parse().ok().filter(|_| sequence.len() == 20)?,
        stored_at: Timestamp(time.as_nanosecond().try_into().ok()?),
    })
}

/// The name of the file of one message. It depends only on the identity of the message, so a second
/// delivery finds the file.
pub fn message_file(stream_prefix: &str, identity: Identity, extension: &str) -> String {
    format!(
        "{stream_prefix}-{:020}-{}.{extension}",
        identity.sequence, identity.stored_at.0
    )
}

/// The name of the stream as part of file names. A long name is cut and gets a checksum.
pub fn stream_prefix(stream: &str) -> String {
    let mut escaped = escape(stream);
    if escaped.len() > MAX_STREAM_BYTES {
        let checksum = crc32fast::hash(stream.as_bytes());
        let mut cut = MAX_STREAM_BYTES - 10;
        while !escaped.is_char_boundary(cut) {
            cut -= 1;
        }
        escaped.truncate(cut);
        let _written = write!(escaped, "~{checksum:08x}");
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn a_hostile_name_is_one_harmless_component() {
        for (name, escaped) in [
            ("orders.eu.created", "orders.eu.created"),
            ("..", "%2E."),
            (".", "%2E"),
            (".jetsink", "%2Ejetsink"),
            ("../../x", "%2E.%2F..%2Fx"),
            ("/etc/x", "%2Fetc%2Fx"),
            ("a\0b", "a%00b"),
            ("%2E", "%252E"),
            ("$MQTT.x y", "%24MQTT.x%20y"),
            ("größe.数", "größe.数"),
            ("a\u{202e}b", "a%E2%80%AEb"),
            ("", "%"),
        ] {
            assert_eq!(escape(name), escaped, "{name:?}");
        }
    }

    #[test]
    fn a_segment_says_where_it_begins() {
        let first = Identity {
            sequence: 42,
            stored_at: Timestamp(1_796_078_187_322_511_484),
        };
        assert_eq!(
            stem("ORDERS", first, 0),
            "ORDERS-00000000000000000042-20261130T223627Z"
        );
        assert_eq!(
            stem("ORDERS", first, 2),
            "ORDERS-00000000000000000042-20261130T223627Z-2"
        );
        assert!(stem(&"\u{1}".repeat(300), first, 0).len() < 180);
        assert_ne!(
            stream_prefix(&"a".repeat(300)),
            stream_prefix(&"a".repeat(301))
        );
        assert_eq!(
            message_file("ORDERS", first, "json"),
            "ORDERS-00000000000000000042-1796078187322511484.json"
        );
    }

    proptest! {
        #[test]
        fn escaping_is_lossless_and_safe(name in any::<String>()) {
            let escaped = escape(&name);
            prop_assert_eq!(unescape(&escaped), name);
            prop_assert!(!escaped.is_empty() && !escaped.starts_with('.'));
            prop_assert!(!escaped.contains(|c: char| c == '/' || c == '\\' || c.is_control()));
        }
    }

    #[test]
    fn the_name_of_a_segment_tells_its_first_message_to_its_own_stream_only() {
        let first = Identity {
            sequence: 21,
            stored_at: Timestamp(1_800_000_000_000_000_000),
        };
        for (attempt, extension) in [(0, "ndjson"), (2, "ndjson.open"), (0, "txt.gz")] {
            let name = format!("{}.{extension}", stem("A-1", first, attempt));
            assert_eq!(first_of_segment("A-1", &name), Some(first));
            assert_eq!(first_of_segment("A", &name), None);
        }
        assert_eq!(
            first_of_segment("A", &message_file("A", first, "json")),
            None
        );
    }
}
