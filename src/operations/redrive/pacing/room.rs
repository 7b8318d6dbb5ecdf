//! Interprets the limits of a stream, so that a redrive can avoid publishing so much that they
//! remove an unread message. Does no I/O.

use std::time::Duration;

use jetsink_jetstream::api::{StreamConfig, StreamInfo, limit};

use crate::redrive::destinations::keeps_current_values;

/// With a `max_age` below this, a redrive publishes only as fast as the durables acknowledge.
const SHORT_AGE: Duration = Duration::from_secs(3600);
/// Bounds for the bytes that the server counts for a message besides its subject, headers and
/// payload.
pub(super) const MIN_OVERHEAD_BYTES: u64 = 16;
pub(super) const MAX_OVERHEAD_BYTES: u64 = 40;

/// A number of messages and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl Amount {
    pub(super) const UNLIMITED: Self = Self {
        messages: u64::MAX,
        bytes: u64::MAX,
    };

    pub(super) const fn can_hold(self, other: Self) -> bool {
        self.messages >= other.messages && self.bytes >= other.bytes
    }

    pub(super) const fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(super) const fn half(self) -> Self {
        Self {
            messages: self.messages.div_ceil(2),
            bytes: self.bytes.div_ceil(2),
        }
    }
}

/// Returns the limit per subject, if it evicts messages. That of a key-value bucket is ignored,
/// because a bucket is meant to replace its values.
pub(super) fn subject_capacity(config: &StreamConfig) -> Option<u64> {
    if config.evicts_per_subject() && !keeps_current_values(config) {
        limit(config.max_msgs_per_subject)
    } else {
        None
    }
}

/// Returns the limits `max_msgs` and `max_bytes` that a redrive must stay within.
pub(super) fn capacity(config: &StreamConfig) -> Amount {
    // A full stream of this kind removes nothing and refuses new messages. Waiting for its
    // consumers would not help.
    let stays_full = config.keeps_what_is_settled() && config.discard == "new";
    if stays_full {
        return Amount::UNLIMITED;
    }
    let of_stream = |value| limit(value).unwrap_or(u64::MAX);
    Amount {
        messages: of_stream(config.max_msgs),
        bytes: of_stream(config.max_bytes),
    }
}

/// Whether the next few messages could make a limit of count or size remove older ones.
pub(super) fn is_full(stream: &StreamInfo) -> bool {
    let (messages, bytes) = (stream.state.messages, stream.state.bytes);
    let margin = (2 * bytes / messages.max(1)).max(bytes / 100);
    let may_fill_subject = subject_capacity(&stream.config).is_some_and(|limit| messages >= limit);
    may_fill_subject
        || !capacity(&stream.config).can_hold(Amount {
            messages: messages + 1,
            bytes: bytes + margin,
        })
}

/// Returns the stream's `max_age` if it is set and below [`SHORT_AGE`].
pub(super) fn short_age(config: &StreamConfig) -> Option<Duration> {
    Some(Duration::from_nanos(config.max_age)).filter(|age| !age.is_zero() && *age < SHORT_AGE)
}

/// An upper bound for what the stream must keep: everything from the sequence `first_unread` on.
pub(super) fn backlog(stream: &StreamInfo, first_unread: u64) -> Amount {
    let state = &stream.state;
    let messages = (state.last_seq + 1)
        .saturating_sub(first_unread)
        .min(state.messages);
    if messages == 0 {
        return Amount::default();
    }
    Amount {
        messages,
        bytes: state
            .bytes
            .saturating_sub((state.messages - messages) * MIN_OVERHEAD_BYTES),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_limits_that_reading_relieves_count() {
        for (config, messages) in [
            (json!({ "retention": "limits", "max_msgs": 9 }), 9),
            (
                json!({ "retention": "limits", "max_msgs": 9, "discard": "new" }),
                u64::MAX,
            ),
            (
                json!({ "retention": "workqueue", "max_msgs": 9, "discard": "new" }),
                9,
            ),
            (json!({ "max_msgs": 900, "max_msgs_per_subject": 100 }), 900),
            (json!({ "max_msgs_per_subject": 1 }), u64::MAX),
        ] {
            assert_eq!(capacity(&from_value(config).unwrap()).messages, messages);
        }
    }

    #[test]
    fn the_backlog_assumes_that_the_unread_messages_are_the_large_ones() {
        let state = from_value(json!({ "last_seq": 100, "messages": 10, "bytes": 5000 })).unwrap();
        let stream = StreamInfo {
            state,
            ..StreamInfo::default()
        };
        for (first_unread, messages, bytes) in [(1, 10, 5000), (100, 1, 4856), (101, 0, 0)] {
            assert_eq!(backlog(&stream, first_unread), Amount { messages, bytes });
        }
    }
}
