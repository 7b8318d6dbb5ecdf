//! The subjects of advisories, and the names of the stream and the durable for them. Does no I/O.

use sha2::{Digest as _, Sha256};

const PREFIX: &str = "$JS.EVENT.ADVISORY.CONSUMER";
/// The server accepts names of 255 bytes, but the names of some of its files are longer.
const MAX_NAME_BYTES: usize = 200;

/// The subjects of the two advisories: a message exceeded `max_deliver`, and a message was
/// terminated.
#[must_use]
pub fn advisory_subjects(stream: &str, durable: &str) -> [String; 2] {
    ["MAX_DELIVERIES", "MSG_TERMINATED"].map(|kind| format!("{PREFIX}.{kind}.{stream}.{durable}"))
}

/// The filter of the advisory durable. It is one pattern, since servers below 2.10 know no list.
#[must_use]
pub(crate) fn advisory_filter(stream: &str, durable: &str) -> String {
    format!("{PREFIX}.*.{stream}.{durable}")
}

/// The name of the advisory durable.
#[must_use]
pub fn advisory_durable(stream: &str, durable: &str) -> String {
    unique("jetsink", stream, durable)
}

/// The default name of the advisory stream.
#[must_use]
pub fn advisory_stream(stream: &str, durable: &str) -> String {
    unique("advisories", stream, durable)
}

/// A name for a stream and its durable. Names with a hyphen, and long ones, get a hash, so that no
/// two pairs have the same name.
fn unique(kind: &str, stream: &str, durable: &str) -> String {
    let plain = format!("{kind}-{stream}-{durable}");
    if !stream.contains('-') && !durable.contains('-') && plain.len() <= MAX_NAME_BYTES {
        return plain;
    }
    let digest = Sha256::digest(format!("{stream}.{durable}"));
    let digest: String = digest
        .iter()
        .take(6)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let mut name = String::new();
    for letter in plain.chars() {
        if name.len() + letter.len_utf8() > MAX_NAME_BYTES {
            break;
        }
        name.push(letter);
    }
    format!("{name}-{digest}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_tell_pairs_apart_and_fit() {
        assert_eq!(
            advisory_durable("ORDERS", "archive"),
            "jetsink-ORDERS-archive"
        );
        assert_eq!(
            advisory_stream("ORDERS", "archive"),
            "advisories-ORDERS-archive"
        );
        let long = "x".repeat(255);
        let names = [
            advisory_durable("A-B", "C"),
            advisory_durable("A", "B-C"),
            advisory_durable(&long, "a"),
            advisory_durable(&long, "b"),
            advisory_durable(&"ü".repeat(127), "b"),
        ];
        for (index, name) in names.iter().enumerate() {
            assert!(
                name.len() <= 255 && !name.contains(['.', '*', '>', '/', ' ']),
                "{name}"
            );
            assert_eq!(names.iter().position(|other| other == name), Some(index));
        }
    }

    #[test]
    fn the_filter_covers_the_subjects() {
        let filter =
            jetsink_base::subject::SubjectPattern::parse(&advisory_filter("S", "c")).unwrap();
        for subject in advisory_subjects("S", "c") {
            assert!(filter.matches(&subject));
        }
    }
}
