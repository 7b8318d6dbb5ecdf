//! The reply subject of a delivery (`$JS.ACK.…`): the server writes the facts of the delivery into
//! it, and settles what it names.

use std::time::Duration;

use async_nats::Subject;
use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::SourceNames;

pub(super) const ACK: Bytes = Bytes::from_static(b"+ACK");
pub(super) const IN_PROGRESS: Bytes = Bytes::from_static(b"+WPI");

/// The payload of a nak: the server delivers the message again after the delay.
pub(super) fn nak(delay: Duration) -> Bytes {
    Bytes::from(format!("-NAK {{\"delay\":{}}}", delay.as_nanos()))
}

/// A reply subject as bytes, without a copy. They can be cloned without an allocation.
pub(super) fn into_bytes(reply: Subject) -> Bytes {
    struct Owner(Subject);

    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            self.0.as_bytes()
        }
    }

    Bytes::from_owner(Owner(reply))
}

/// The facts in a reply subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeliveryFacts {
    pub(crate) delivered: u64,
    pub(crate) stream_sequence: u64,
    pub(crate) consumer_sequence: u64,
    pub(crate) stored_at: Timestamp,
    pub(crate) pending: u64,
}

/// Reads a reply subject of either form:
/// `$JS.ACK.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ns>.<pending>`, or with domain and
/// account hash before the stream and optional tokens after the number of pending messages.
pub(super) fn parse(reply: &str) -> Option<DeliveryFacts> {
    // Bytes: for tokens as short as these, `str::split` takes several times as long.
    let mut unparsed = reply.strip_prefix("$JS.ACK.")?.as_bytes();
    let name_tokens = match memchr::memchr_iter(b'.', unparsed).count() {
        6 => 2,
        8.. => 4,
        _ => return None,
    };
    for _ in 0..name_tokens {
        unparsed = unparsed.get(unparsed.iter().position(|byte| *byte == b'.')? + 1..)?;
    }
    let mut number = || take_number(&mut unparsed);
    let (delivered, stream_sequence, consumer_sequence) = (number()?, number()?, number()?);
    let stored_at = Timestamp(i64::try_from(number()?).ok()?);
    let pending = number()?;
    Some(DeliveryFacts {
        delivered,
        stream_sequence,
        consumer_sequence,
        stored_at,
        pending,
    })
}

/// Takes a token that is a decimal number, and the dot after it.
fn take_number(unparsed: &mut &[u8]) -> Option<u64> {
    let (mut number, mut length) = (0_u64, 0);
    for digit in unparsed.iter().take_while(|byte| byte.is_ascii_digit()) {
        number = number.wrapping_mul(10).wrapping_add((digit - b'0').into());
        length += 1;
    }
    let (digits, after) = unparsed.split_at(length);
    *unparsed = match after {
        [b'.', after @ ..] | after @ [] => after,
        _ => return None,
    };
    match length {
        // So few digits cannot overflow.
        1..=19 => Some(number),
        _ => std::str::from_utf8(digits).ok()?.parse().ok(),
    }
}

/// The reply subject of a message, from its stream sequence and the consumer sequence of its
/// delivery. Every server knows this form. With explicit acknowledgements the server ignores the
/// consumer sequence.
pub(super) fn rebuilt(source: &SourceNames, sequence: u64, delivery: u64) -> Bytes {
    Bytes::from(format!(
        "$JS.ACK.{}.{}.1.{sequence}.{delivery}.1.0",
        source.stream, source.consumer
    ))
}

/// Joins the reply subject of a message and that of the advisory that named it, so that both are
/// settled together. The first one is empty when the message must not be settled.
pub(super) fn with_advisory(message: &[u8], advisory: &[u8]) -> Bytes {
    [message, b" ", advisory].concat().into()
}

/// Whether the message must be settled.
pub(super) fn has_message(reply: &Bytes) -> bool {
    !matches!(reply.first(), None | Some(b' '))
}

/// The reply subject of the message; empty when the message must not be settled.
pub(super) fn of_message(reply: &Bytes) -> Bytes {
    space(reply).map_or_else(|| reply.clone(), |space| reply.slice(..space))
}

/// The reply subject of the advisory that named the message, if one did.
pub(super) fn of_advisory(reply: &Bytes) -> Option<Bytes> {
    space(reply).map(|space| reply.slice(space + 1..))
}

fn space(reply: &[u8]) -> Option<usize> {
    memchr::memchr(b' ', reply)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    const FACTS: DeliveryFacts = DeliveryFacts {
        delivered: 1,
        stream_sequence: 2,
        consumer_sequence: 3,
        stored_at: Timestamp(1_796_078_187_322_511_484),
        pending: 4,
    };

    #[test]
    fn both_forms_are_read() {
        assert_eq!(
            parse("$JS.ACK.S.C.1.2.3.1796078187322511484.4"),
            Some(FACTS)
        );
        assert_eq!(
            parse("$JS.ACK._.NUmM6cRx.S.C.1.2.3.1796078187322511484.4"),
            Some(FACTS)
        );
        assert_eq!(
            parse("$JS.ACK.hub.NUmM6cRx.S.C.1.2.3.1796078187322511484.4.token"),
            Some(FACTS)
        );
    }

    #[test]
    fn numbers_have_all_64_bits_and_no_more() {
        let pending =
            |number| parse(&format!("$JS.ACK.S.C.1.2.3.4.{number}")).map(|facts| facts.pending);
        assert_eq!(pending("18446744073709551615"), Some(u64::MAX));
        for wrong in ["18446744073709551616", "", "+1", "1x"] {
            assert_eq!(pending(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn anything_else_is_not() {
        for text in [
            "",
            "_INBOX.x",
            "$JS.ACK.S.C.1.2.3.4",
            "$JS.ACK.a.S.C.1.2.3.4.5",
            "$JS.ACK.S.C.1.x.3.4.5",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_advisory_goes_with_the_message_that_it_names() {
        let split = |reply: Bytes| (of_message(&reply), of_advisory(&reply));
        let both = with_advisory(b"$JS.ACK.S.C.1.2.1.1.0", b"$JS.ACK.A.D.1.1.1.1.0");
        let expected = (
            Bytes::from("$JS.ACK.S.C.1.2.1.1.0"),
            Some(Bytes::from("$JS.ACK.A.D.1.1.1.1.0")),
        );
        assert_eq!(split(both), expected);
        assert_eq!(
            split(with_advisory(b"", b"a")),
            (Bytes::new(), Some(Bytes::from("a")))
        );
        assert_eq!(split(Bytes::from("a")), (Bytes::from("a"), None));
    }

    proptest! {
        #[test]
        fn parsing_is_total(text in any::<String>()) {
            let _facts = parse(&text);
            let _facts = parse(&format!("$JS.ACK.{text}"));
        }
    }
}
