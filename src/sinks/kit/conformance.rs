//! The messages and cases that the conformance suite of the sinks shares with `jetsink plugin
//! test`. The suite itself is in `tests/conformance`.

use std::time::Duration;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Body, Envelope, Headers, SharedMetadata, SourceNames};

/// When the message of sequence 0 was stored. Each next message is 50 µs later.
pub const EPOCH: i64 = 1_796_078_187_322_511_484;

/// A message of stream `ORDERS` with a JSON payload that contains its sequence: `{"n":7}`.
#[must_use]
pub fn message(sequence: u64) -> Envelope {
    Envelope {
        subject: format!("orders.{}", sequence % 3),
        headers: Headers::new(),
        payload: Bytes::from(format!("{{\"n\":{sequence}}}")),
        body: Body::Present,
        source: SourceNames::shared("ORDERS", "sink"),
        stream_sequence: sequence,
        consumer_sequence: sequence,
        delivery_count: 1,
        stored_at: Timestamp(EPOCH + sequence.cast_signed() * 50_000),
        pending: 0,
        metadata: SharedMetadata::NONE,
    }
}

/// Messages of stream `ORDERS` with these sequences.
pub fn messages(sequences: impl IntoIterator<Item = u64>) -> Vec<Envelope> {
    sequences.into_iter().map(message).collect()
}

/// A message with a JSON payload of a little more than this size.
#[must_use]
pub fn large_message(sequence: u64, bytes: usize) -> Envelope {
    let payload = format!("{{\"n\":{sequence},\"text\":\"{}\"}}", "x".repeat(bytes));
    Envelope {
        payload: payload.into(),
        ..message(sequence)
    }
}

/// Batches that repeat sequences. A sink must report every record of them as stored.
pub struct Redelivery {
    pub name: &'static str,
    pub batches: fn() -> Vec<Vec<Envelope>>,
}

pub static REDELIVERIES: [Redelivery; 3] = [
    Redelivery {
        name: "messages that come again",
        batches: || vec![messages([1, 2]), messages([2, 3, 3]), messages([1, 2, 3])],
    },
    Redelivery {
        name: "a replay in other batches",
        batches: replay_in_other_batches,
    },
    Redelivery {
        name: "a recreated stream",
        batches: recreated_stream,
    },
];

/// After a crash the server delivers the same messages again, in batches with other limits, among
/// new messages.
fn replay_in_other_batches() -> Vec<Vec<Envelope>> {
    let mut batches = Vec::new();
    for (end, size) in [(30, 7), (40, 11), (50, 4)] {
        batches.extend(messages(1..=end).chunks(size).map(<[_]>::to_vec));
    }
    batches
}

/// A stream that was deleted and created again counts from 1. Its messages are new ones.
fn recreated_stream() -> Vec<Vec<Envelope>> {
    let original = messages(1..=10);
    let mut recreated = original.clone();
    for message in &mut recreated {
        message.stored_at = message.stored_at.plus(Duration::from_secs(60));
    }
    vec![original.clone(), recreated.clone(), original, recreated]
}
