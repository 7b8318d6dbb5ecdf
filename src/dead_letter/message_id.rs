//! The `Nats-Msg-Id` of a dead letter.

use std::fmt::Write as _;

use jetsink_message::envelope::Identity;

/// Usual length of an id: two names of about twenty bytes, a sequence and a time.
const USUAL_LENGTH: usize = 112;

/// Which part of a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartNumber {
    /// The dead letter is one message.
    Whole,
    /// The dead letter is several messages.
    Part {
        /// Which of them, from 1.
        number: usize,
        /// How many there are.
        of: usize,
        /// Bytes of the data that they carry together.
        size: usize,
    },
}

/// The message id of a dead letter. It consists of the message's identity, its stream and the durable.
///
/// After a crash the letter is published again under the same id, so the dead-letter stream stores it once. Two durables, two
/// messages with the same id of their own, or a stream that was created again never share an id. The id of a part also has the
/// number of parts and the size of the data, which decide where the data is cut.
///
/// The id is printable ASCII. Dots, wildcards and other bytes of the names are written as `%XX`.
#[must_use]
pub fn message_id(identity: Identity, stream: &str, durable: &str, part: PartNumber) -> String {
    let mut id = String::with_capacity(USUAL_LENGTH);
    id.push_str("jetsink.dlq.");
    push_escaped(&mut id, stream);
    id.push('.');
    push_escaped(&mut id, durable);
    id.push('.');
    // Writing into a string cannot fail.
    let _written = write!(id, "{}.{}", identity.sequence, identity.stored_at.0);
    let _written = match part {
        PartNumber::Whole => Ok(()),
        PartNumber::Part { number, of, size } => write!(id, ".{number}of{of}.{size}"),
    };
    id
}

/// Writes a name as one token of a subject: printable ASCII without dots and wildcards, other bytes as `%XX`.
pub(super) fn push_escaped(id: &mut String, name: &str) {
    for byte in name.bytes() {
        if byte.is_ascii_graphic() && !matches!(byte, b'.' | b'%' | b'*' | b'>') {
            id.push(char::from(byte));
        } else {
            // Writing into a string cannot fail.
            let _written = write!(id, "%{byte:02X}");
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;

    use super::*;

    #[test]
    fn an_id_tells_stream_durable_message_and_part() {
        let identity = Identity {
            sequence: 7,
            stored_at: Timestamp(9),
        };
        assert_eq!(
            message_id(identity, "ORDERS", "sink", PartNumber::Whole),
            "jetsink.dlq.ORDERS.sink.7.9"
        );
        assert_eq!(
            message_id(
                identity,
                "ORDERS",
                "sink",
                PartNumber::Part {
                    number: 2,
                    of: 2,
                    size: 5
                }
            ),
            "jetsink.dlq.ORDERS.sink.7.9.2of2.5"
        );
    }

    #[test]
    fn everything_that_tells_messages_apart_tells_ids_apart() {
        let id = |sequence, stored_at, stream, durable, part| {
            message_id(
                Identity {
                    sequence,
                    stored_at: Timestamp(stored_at),
                },
                stream,
                durable,
                part,
            )
        };
        let ids = [
            id(1, 1, "A", "b", PartNumber::Whole),
            id(11, 1, "A", "b", PartNumber::Whole),
            id(1, 2, "A", "b", PartNumber::Whole),
            id(1, 1, "A.b", "", PartNumber::Whole),
            id(1, 1, "", "A.b", PartNumber::Whole),
            id(1, 1, "A", "c", PartNumber::Whole),
            id(1, 1, "A", "ü", PartNumber::Whole),
            id(
                1,
                1,
                "A",
                "b",
                PartNumber::Part {
                    number: 1,
                    of: 2,
                    size: 3,
                },
            ),
            id(
                1,
                1,
                "A",
                "b",
                PartNumber::Part {
                    number: 1,
                    of: 2,
                    size: 4,
                },
            ),
            id(
                1,
                1,
                "A",
                "b",
                PartNumber::Part {
                    number: 2,
                    of: 2,
                    size: 3,
                },
            ),
            id(
                1,
                1,
                "A",
                "b",
                PartNumber::Part {
                    number: 2,
                    of: 3,
                    size: 3,
                },
            ),
        ];
        for (index, id) in ids.iter().enumerate() {
            assert!(id.bytes().all(|byte| byte.is_ascii_graphic()), "{id}");
            assert_eq!(ids.iter().position(|other| other == id), Some(index));
        }
    }
}
