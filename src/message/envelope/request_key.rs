//! Lets a redriven copy keep the `Idempotency-Key` of an earlier request, so that an endpoint
//! recognizes the repeat (docs/reference/http.md#the-key-of-a-redriven-message).
//!
//! A key names a message by its [`Identity`]. The header of a copy has the form
//! `CHECKSUM[.SEQUENCE.TIMESTAMP[.DURABLE]]`. The checksum covers the copy's stream and
//! `Nats-Msg-Id`, so the header has no effect in another message to which somebody forwards it.

use bytes::Bytes;
use jetsink_base::clock::Timestamp;

use super::{Headers, Identity};

/// The header in which a redrive stores a [`RequestKey`].
pub const REQUEST_KEY_HEADER: &str = "Jetsink-Request-Key";
/// No value that jetsink writes is longer.
const MAX_VALUE_BYTES: usize = 64;

/// The key with which a copy is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKey {
    /// The copy is edited, so it has its own key.
    Own,
    /// A request with the key of this message may have been delivered, so all copies keep that key.
    Kept(Identity),
    /// One durable uses the copy's own key, since its endpoint may remember a refusal or an error.
    /// The other durables of the stream may have delivered the message.
    KeptByOthers(Identity, DurableHash),
}

/// Stands for the name of a durable, so that the header stays short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurableHash(u32);

impl DurableHash {
    fn of(durable: &str) -> Self {
        Self(crc32fast::hash(durable.as_bytes()))
    }
}

/// A message that a durable has rejected.
#[derive(Clone, Copy, Debug)]
pub struct RejectedRequest<'a> {
    pub identity: Identity,
    /// The key in the message's header, if the message is itself a copy.
    pub key: Option<RequestKey>,
    pub durable: &'a str,
    pub may_be_delivered: bool,
}

impl RequestKey {
    /// Chooses the key for an unedited copy of a rejected message.
    pub fn of_copy(rejected: RejectedRequest<'_>) -> Self {
        let durable = DurableHash::of(rejected.durable);
        match rejected.key.unwrap_or(Self::Own) {
            key @ Self::Kept(_) => key,
            key if rejected.may_be_delivered => {
                Self::Kept(key.kept_for(rejected.durable).unwrap_or(rejected.identity))
            }
            Self::KeptByOthers(earlier, _) => Self::KeptByOthers(earlier, durable),
            Self::Own => Self::KeptByOthers(rejected.identity, durable),
        }
    }

    /// Chooses a key that is new for the rejecting durable, even if that may have delivered the
    /// message. The other durables keep theirs.
    pub fn renewed(rejected: RejectedRequest<'_>) -> Self {
        let of_others = match rejected.key.unwrap_or(Self::Own) {
            Self::Own => rejected.identity,
            Self::Kept(earlier) | Self::KeptByOthers(earlier, _) => earlier,
        };
        Self::KeptByOthers(of_others, DurableHash::of(rejected.durable))
    }

    /// Returns the message whose key this durable sends, or `None` for the copy's own key.
    pub fn kept_for(self, durable: &str) -> Option<Identity> {
        match self {
            Self::Own => None,
            Self::Kept(earlier) => Some(earlier),
            Self::KeptByOthers(earlier, excepted) => {
                (excepted != DurableHash::of(durable)).then_some(earlier)
            }
        }
    }

    /// Reads the header of a message in `stream`. Returns `None` unless the header was written for
    /// this message.
    pub fn read(headers: &Headers, stream: &str) -> Option<Self> {
        let mut parts = std::str::from_utf8(value(headers)?).ok()?.split('.');
        if parts.next()? != checksum(headers, stream)? {
            return None;
        }
        let Some(sequence) = parts.next() else {
            return Some(Self::Own);
        };
        let earlier = Identity {
            sequence: sequence.parse().ok()?,
            stored_at: Timestamp(parts.next()?.parse().ok()?),
        };
        let Some(durable) = parts.next() else {
            return Some(Self::Kept(earlier));
        };
        let durable = DurableHash(u32::from_str_radix(durable, 16).ok()?);
        Some(Self::KeptByOthers(earlier, durable))
    }

    /// Returns the header's value for the copy with these headers, or `None` if it has no id.
    pub fn header_value(self, headers: &Headers, stream: &str) -> Option<String> {
        let checksum = checksum(headers, stream)?;
        let of_kept =
            |earlier: Identity| format!("{checksum}.{}.{}", earlier.sequence, earlier.stored_at.0);
        Some(match self {
            Self::Own => checksum,
            Self::Kept(earlier) => of_kept(earlier),
            Self::KeptByOthers(earlier, DurableHash(durable)) => {
                format!("{}.{durable:08x}", of_kept(earlier))
            }
        })
    }

    /// Returns the bytes of the header's name and value, if the message has the header.
    pub fn header_bytes(headers: &Headers) -> Option<usize> {
        value(headers).map(|value| REQUEST_KEY_HEADER.len() + value.len())
    }
}

fn value(headers: &Headers) -> Option<&Bytes> {
    let value = headers.get(REQUEST_KEY_HEADER)?;
    (value.len() <= MAX_VALUE_BYTES).then_some(value)
}

fn checksum(headers: &Headers, stream: &str) -> Option<String> {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(stream.as_bytes());
    checksum.update(b".");
    checksum.update(headers.get("Nats-Msg-Id")?.trim_ascii());
    Some(format!("{:08x}", checksum.finalize()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(i64::MIN),
        }
    }

    /// Redrives message 1, then its copy 2, and so on, each after a rejection by durable `a`.
    /// Returns the sequences in the keys with which the durables `a` and `b` send the last copy.
    fn keys_after(may_be_delivered: &[bool]) -> [u64; 2] {
        let mut key = None;
        let mut sequence = 1;
        for &may_be_delivered in may_be_delivered {
            key = Some(RequestKey::of_copy(RejectedRequest {
                identity: identity(sequence),
                key,
                durable: "a",
                may_be_delivered,
            }));
            sequence += 1;
        }
        ["a", "b"].map(|durable| {
            let kept = key.unwrap().kept_for(durable);
            kept.map_or(sequence, |earlier| earlier.sequence)
        })
    }

    #[test]
    fn a_copy_keeps_the_key_of_the_last_request_that_may_have_been_delivered() {
        for (may_be_delivered, expected) in [
            (&[true][..], [1, 1]),
            (&[true, true], [1, 1]),
            (&[true, false, false], [1, 1]),
            (&[false], [2, 1]),
            (&[false, false], [3, 1]),
            (&[false, true], [2, 2]),
            (&[false, true, false], [2, 2]),
        ] {
            assert_eq!(
                keys_after(may_be_delivered),
                expected,
                "{may_be_delivered:?}"
            );
        }
    }

    #[test]
    fn a_renewed_key_is_new_only_for_the_rejecting_durable() {
        let first = identity(1);
        for (key, of_others) in [
            (None, identity(2)),
            (Some(RequestKey::Kept(first)), first),
            (
                Some(RequestKey::KeptByOthers(first, DurableHash::of("a"))),
                first,
            ),
        ] {
            let renewed = RequestKey::renewed(RejectedRequest {
                identity: identity(2),
                key,
                durable: "a",
                may_be_delivered: true,
            });
            let kept = ["a", "b"].map(|durable| renewed.kept_for(durable));
            assert_eq!(kept, [None, Some(of_others)], "{key:?}");
        }
    }

    fn headers(id: &'static str, value: Option<String>) -> Headers {
        let mut headers = Headers::new();
        headers.append("Nats-Msg-Id", id);
        if let Some(value) = value {
            headers.append(REQUEST_KEY_HEADER, value);
        }
        headers
    }

    #[test]
    fn the_header_counts_only_in_the_message_for_which_it_was_written() {
        let earlier = identity(u64::MAX);
        for key in [
            RequestKey::Own,
            RequestKey::Kept(earlier),
            RequestKey::KeptByOthers(earlier, DurableHash::of("a")),
        ] {
            let value = key.header_value(&headers("copy", None), "S");
            let read = |id, stream| RequestKey::read(&headers(id, value.clone()), stream);
            assert_eq!(read("copy", "S"), Some(key));
            assert_eq!([read("other", "S"), read("copy", "T")], [None, None]);
        }
    }

    #[test]
    fn a_malformed_header_is_ignored() {
        let checksum = checksum(&headers("copy", None), "S").unwrap();
        let padded = format!(".{:0>64}.2", 1);
        for rest in [".", ".1", ".1.x", ".-1.2", ".1.2.durable", &padded] {
            let headers = headers("copy", Some(format!("{checksum}{rest}")));
            assert_eq!(RequestKey::read(&headers, "S"), None, "{rest}");
        }
    }
}
