//! The name that jetsink gives a durable if the user names none, such as `http-1c5f6ab32ed6`. It
//! tells a person little, so pages show what the pipeline does instead.

/// How much of the digest the name has.
const DIGEST_BYTES: usize = 6;

/// Returns the name for a sink and the digest of a pipeline's flags.
pub fn name(sink: &str, digest: &[u8]) -> String {
    let digest = digest.iter().take(DIGEST_BYTES);
    let digest: String = digest.map(|byte| format!("{byte:02x}")).collect();
    format!("{sink}-{digest}")
}

/// Whether a durable has such a name, alone or with the number of a partition. A dead letter has
/// only the name, so the form must decide.
pub fn is_derived(durable: &str) -> bool {
    let is_digest = |part: &str| {
        part.len() == 2 * DIGEST_BYTES && part.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    match durable.split('-').collect::<Vec<_>>()[..] {
        [_sink, digest] => is_digest(digest),
        [_sink, digest, partition] => is_digest(digest) && partition.parse::<u32>().is_ok(),
        _ => false,
    }
}

/// The sentence that follows the remedy for a refused line. It is a condition, because that name
/// would let a line that has never run deliver the whole stream without a check.
pub fn position_advice(durable: &str) -> String {
    format!(". If this very line has run before, --durable {durable} keeps its position")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_jetsink_makes_count_as_derived() {
        let derived = name("object_store", &[0x1c; 32]);
        assert_eq!(derived, "object_store-1c1c1c1c1c1c");
        assert!(is_derived(&derived) && is_derived(&format!("{derived}-7")));
        for chosen in [
            "archive",
            "orders-eu",
            "orders-2027",
            "billing-notification",
        ] {
            assert!(!is_derived(chosen), "{chosen}");
        }
    }
}
