//! The original place of a message that jetsink has published again. Records repeat it.

use jetsink_base::clock::Timestamp;

use super::{
    COPY_ID, Headers, Identity, REDRIVE_COUNT_HEADER, REDRIVE_ID, RequestKey, is_id_of_jetsink,
};

/// The headers with the stream, sequence and time of the original.
pub const ORIGIN_HEADERS: [&str; 3] = [
    "Jetsink-Original-Stream",
    "Jetsink-Original-Stream-Sequence",
    "Jetsink-Original-Timestamp",
];

/// Stream, sequence and time of the original of a redriven or copied message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a> {
    /// The stream that stored the original.
    pub stream: &'a str,
    /// The sequence of the original in that stream.
    pub sequence: u64,
    /// When that stream stored the original.
    pub stored_at: Timestamp,
}

impl Identity {
    /// The first original of a restored message, before all restores and redrives. `None` unless it
    /// is from before `stream_began`, and has a sequence that a table can hold.
    pub fn before_restores(
        headers: &Headers,
        stream: &str,
        stream_began: Timestamp,
    ) -> Option<Self> {
        let archived = Origin::of_restored(headers, stream)?;
        let first = Origin::of(headers).filter(|first| first.stream == stream);
        let Origin {
            sequence,
            stored_at,
            ..
        } = first.unwrap_or(archived);
        (stored_at < stream_began && i64::try_from(sequence).is_ok()).then_some(Self {
            sequence,
            stored_at,
        })
    }

    /// The identity of the first original if the headers mark a redriven copy, and otherwise this one.
    pub fn before_redrives(self, headers: &Headers, stream: &str) -> Self {
        Origin::of_redriven(headers, stream).map_or(self, Origin::identity)
    }
}

impl<'a> Origin<'a> {
    /// Reads the headers of a message. A copy that the NATS sink has made names its original in its message id.
    ///
    /// A service can pass the headers on to another message. So they count only with an id that jetsink
    /// has made, or that the request key confirms.
    #[must_use]
    pub fn of(headers: &'a Headers) -> Option<Self> {
        let text = |name| {
            headers
                .get(name)
                .and_then(|value| std::str::from_utf8(value).ok())
        };
        let [stream, sequence, stored_at] = ORIGIN_HEADERS;
        let id = text("Nats-Msg-Id")?;
        let Some(stream) = text(stream) else {
            return Self::of_copy(id);
        };
        if !is_id_of_jetsink(id.as_bytes()) && RequestKey::read(headers, stream).is_none() {
            return None;
        }
        Some(Self {
            stream,
            sequence: text(sequence)?.parse().ok()?,
            stored_at: Timestamp::from_rfc3339(text(stored_at)?)?,
        })
    }

    /// The original of a message that an operator has published again into this stream. A copy of such a message in another stream is a
    /// message of its own.
    #[must_use]
    pub fn of_redriven(headers: &'a Headers, stream: &str) -> Option<Self> {
        let id = headers.get("Nats-Msg-Id")?;
        // With `--keep-message-id`, the count marks a copy.
        let has_kept_id =
            || headers.get(REDRIVE_COUNT_HEADER).is_some() && !id.starts_with(COPY_ID.as_bytes());
        if !id.starts_with(REDRIVE_ID.as_bytes()) && !has_kept_id() {
            return None;
        }
        let origin =
            Self::of(headers).or_else(|| Self::of_redrive_id(std::str::from_utf8(id).ok()?));
        origin.filter(|origin| origin.stream == stream)
    }

    /// The first original of a message that was redriven, restored, or both.
    pub fn of_repeated(headers: &'a Headers, stream: &str) -> Option<Self> {
        let Some(restored) = Self::of_restored(headers, stream) else {
            return Self::of_redriven(headers, stream);
        };
        let redriven = headers
            .get(REDRIVE_COUNT_HEADER)
            .and_then(|_| Self::of(headers));
        redriven
            .filter(|origin| origin.stream == stream)
            .or(Some(restored))
    }

    /// A copy near `max_payload` has no room for the headers of its origin, but its id has the same.
    fn of_redrive_id(id: &'a str) -> Option<Self> {
        let mut parts = id.strip_prefix(REDRIVE_ID)?.split('.');
        Some(Self {
            stream: parts.next()?,
            sequence: parts.next()?.parse().ok()?,
            stored_at: Timestamp(parts.next()?.parse().ok()?),
        })
    }

    /// The original of a message that `jetsink restore` has put back into a stream of its name.
    pub fn of_restored(headers: &'a Headers, stream: &str) -> Option<Self> {
        let (id, durable) = copy_id_and_durable(headers)?;
        Self::of_copy(id)
            .filter(|origin| origin.stream == stream && durable.starts_with(Self::RESTORE_PREFIX))
    }

    /// Whether a nats sink has published the message.
    pub(super) fn is_copy_of_sink(headers: &Headers) -> bool {
        copy_id_and_durable(headers)
            .is_some_and(|(_, durable)| !durable.starts_with(Self::RESTORE_PREFIX))
    }

    /// The message id of a restored message has this in place of the name of a durable.
    pub const RESTORE_PREFIX: &'static str = "restore-";

    /// Reads a message id that [`copy_id`](Self::copy_id) has made.
    pub fn of_copy(id: &'a str) -> Option<Self> {
        // No name of a stream or a durable has a dot.
        let parts: Vec<_> = id.strip_prefix(COPY_ID)?.split('.').collect();
        let [stream, _durable, sequence, stored_at] = *parts else {
            return None;
        };
        Some(Self {
            stream,
            sequence: sequence.parse().ok()?,
            stored_at: Timestamp(stored_at.parse().ok()?),
        })
    }

    /// The message id of a copy. Two durables may copy one message to the same stream, with different subjects.
    #[must_use]
    pub fn copy_id(&self, durable: &str) -> String {
        format!(
            "{COPY_ID}{}.{durable}.{}.{}",
            self.stream, self.sequence, self.stored_at.0
        )
    }

    /// The original within its stream.
    #[must_use]
    pub const fn identity(self) -> Identity {
        Identity {
            sequence: self.sequence,
            stored_at: self.stored_at,
        }
    }

    /// The headers for this origin.
    #[must_use]
    pub fn lines(&self) -> [(&'static str, String); 3] {
        let [stream, sequence, stored_at] = ORIGIN_HEADERS;
        [
            (stream, self.stream.to_owned()),
            (sequence, self.sequence.to_string()),
            (stored_at, self.stored_at.rfc3339()),
        ]
    }
}

/// The message id of a copy, and the name of the durable in it.
fn copy_id_and_durable(headers: &Headers) -> Option<(&str, &str)> {
    let id = std::str::from_utf8(headers.get("Nats-Msg-Id")?).ok()?;
    Some((id, id.strip_prefix(COPY_ID)?.split('.').nth(1)?))
}
