//! Reads single messages of a stream: `STREAM.MSG.GET`.
//!
//! The response has headers and payload in base64, so messages that the client cannot receive are
//! readable too. Only the subject is text: the server writes U+FFFD for each byte that is not
//! UTF-8. Over a leaf link large messages are read in another way (`leaf`).

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{Failure, nanoseconds};
use jetsink_message::envelope::{
    Body, Envelope, HeaderBlockError, Headers, SharedMetadata, SourceNames,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::leaf::Read;
use crate::client::connect::Connection;
use crate::error::ApiError;

/// A message with this header tells the server to publish other messages. The server knows only
/// this spelling.
pub(crate) const SCHEDULE: &str = "Nats-Schedule";

/// One message as a stream stores it.
#[derive(Clone, PartialEq, Eq)]
pub struct StreamMessage {
    /// Its sequence in the stream.
    pub sequence: u64,
    /// When the stream stored it; 0 when the server's time cannot be read.
    pub stored_at: Timestamp,
    /// Its subject. U+FFFD stands for bytes that are not UTF-8, see
    /// [`StreamReader::is_subject_exact`].
    pub subject: String,
    /// Its headers. A malformed header block is kept [as raw bytes](Headers::raw_block).
    pub headers: Headers,
    /// Whether it has a header block. A block can be there without any header in it.
    pub has_header_block: bool,
    /// Its payload.
    pub body: Bytes,
}

/// Reads messages of one stream. Needs the permission to publish to
/// `$JS.API.STREAM.MSG.GET.<stream>`.
#[derive(Clone, Debug)]
pub struct StreamReader {
    pub(super) connection: Arc<Connection>,
    pub(super) stream: Arc<str>,
}

/// Which message to read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Query<'a> {
    Sequence(u64),
    /// The first one from this sequence on whose subject matches the filter.
    Next(u64, &'a str),
    /// The newest one of this subject.
    Last(&'a str),
}

impl Query<'_> {
    /// The payload of the request. A direct get has the same.
    pub(super) fn to_json(self) -> Value {
        match self {
            Self::Sequence(sequence) => json!({ "seq": sequence }),
            Self::Next(sequence, filter) => json!({ "seq": sequence, "next_by_subj": filter }),
            Self::Last(subject) => json!({ "last_by_subj": subject }),
        }
    }
}

/// The response of the server. It borrows the texts, since a payload can be large.
#[derive(Deserialize)]
struct GetResponse<'a> {
    error: Option<Failure>,
    #[serde(borrow)]
    message: Option<Message<'a>>,
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(default)]
    subject: String,
    #[serde(default)]
    seq: u64,
    #[serde(borrow, default)]
    hdrs: Option<&'a str>,
    #[serde(borrow, default)]
    data: Option<&'a str>,
    #[serde(default)]
    time: String,
}

impl StreamMessage {
    /// Its headers, as a client reads them.
    ///
    /// # Errors
    /// The header block is malformed, so no client can receive the message.
    pub fn readable_headers(&self) -> Result<Headers, HeaderBlockError> {
        self.headers.raw_block().map_or_else(
            || Ok(self.headers.clone()),
            |block| Headers::parse_block(block),
        )
    }

    /// The first value of a header, if it is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .get(name)
            .and_then(|value| std::str::from_utf8(value).ok())
    }

    /// Its size in memory, in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.subject.len() + self.headers.total_bytes() + self.body.len()
    }

    /// The same message as a delivery with this count.
    pub fn into_envelope(self, source: &Arc<SourceNames>, delivery_count: u64) -> Envelope {
        Envelope {
            subject: self.subject,
            headers: self.headers,
            payload: self.body,
            body: Body::Present,
            source: Arc::clone(source),
            stream_sequence: self.sequence,
            consumer_sequence: 0,
            delivery_count,
            stored_at: self.stored_at,
            pending: 0,
            metadata: SharedMetadata::NONE,
        }
    }
}

impl StreamReader {
    /// A reader of this stream.
    #[must_use]
    pub fn new(connection: &Connection, stream: &str) -> Self {
        Self {
            connection: Arc::new(connection.clone()),
            stream: stream.into(),
        }
    }

    /// The message with this sequence.
    ///
    /// # Errors
    /// [`ApiError::MessageNotFound`] when the stream does not have it. [`ApiError::Denied`] without
    /// the permission. Also every other error of the request.
    pub async fn get(&self, sequence: u64) -> Result<StreamMessage, ApiError> {
        self.fetch(Query::Sequence(sequence)).await
    }

    /// The first message with this sequence or a higher one whose subject matches the filter (`>`
    /// for all).
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn next(&self, sequence: u64, filter: &str) -> Result<StreamMessage, ApiError> {
        self.fetch(Query::Next(sequence, filter)).await
    }

    /// The newest message of a subject.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn last(&self, subject: &str) -> Result<StreamMessage, ApiError> {
        self.fetch(Query::Last(subject)).await
    }

    /// The messages of a range in their order, `concurrency` of them read at a time. Gaps are
    /// skipped, however long they are.
    pub(crate) fn range(
        &self,
        range: RangeInclusive<u64>,
        concurrency: usize,
    ) -> impl Stream<Item = Result<StreamMessage, ApiError>> + Send + use<> {
        let (reader, up_to) = (self.clone(), *range.end());
        let more = u64::try_from(concurrency)
            .unwrap_or(u64::MAX)
            .saturating_sub(1);
        stream::try_unfold(Some(*range.start()), move |next| {
            let reader = reader.clone();
            async move {
                let Some(from) = next.filter(|from| *from <= up_to) else {
                    return Ok(None);
                };
                let last = up_to.min(from.saturating_add(more));
                let responses: Vec<_> =
                    (from..=last).map(|sequence| reader.get(sequence)).collect();
                let responses: Vec<_> = stream::iter(responses)
                    .buffered(concurrency)
                    .collect()
                    .await;
                let messages = responses
                    .into_iter()
                    .filter_map(|response| found(response).transpose());
                let messages = messages.collect::<Result<Vec<_>, _>>()?;
                let next = match last.checked_add(1) {
                    // One request finds the end of a gap.
                    Some(next) if messages.is_empty() => {
                        found(reader.next(next, ">").await)?.map(|message| message.sequence)
                    }
                    next => next,
                };
                Ok::<_, ApiError>(Some((stream::iter(messages).map(Ok), next)))
            }
        })
        .try_flatten()
    }

    /// The messages of a range whose subjects match one of the filters (none: all), filter by
    /// filter.
    pub(crate) fn matching(
        &self,
        filters: Vec<String>,
        range: RangeInclusive<u64>,
    ) -> impl Stream<Item = Result<StreamMessage, ApiError>> + Send + use<> {
        let filters = if filters.is_empty() {
            vec![">".to_owned()]
        } else {
            filters
        };
        let (reader, up_to) = (self.clone(), *range.end());
        stream::iter(filters).flat_map(move |filter| {
            let first = (reader.clone(), filter, *range.start());
            stream::try_unfold(first, move |(reader, filter, from)| async move {
                let message = found(reader.next(from, &filter).await)?;
                let message = message.filter(|message| message.sequence <= up_to);
                Ok(message.map(|message| {
                    let next = message.sequence.saturating_add(1);
                    (message, (reader, filter, next))
                }))
            })
        })
    }

    /// Whether the subject is exactly what the publisher sent. A subject with U+FFFD needs a
    /// request: the server finds the message by this subject only if the publisher sent U+FFFD.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn is_subject_exact(&self, message: &StreamMessage) -> Result<bool, ApiError> {
        if !message.subject.contains(char::REPLACEMENT_CHARACTER) {
            return Ok(true);
        }
        let same = found(self.next(message.sequence, &message.subject).await)?;
        Ok(same.is_some_and(|same| same.sequence == message.sequence))
    }

    /// The subject that a user must be permitted to publish to.
    pub(crate) fn subject(&self) -> String {
        self.connection
            .api
            .subject(&format!("STREAM.MSG.GET.{}", self.stream))
    }

    async fn fetch(&self, query: Query<'_>) -> Result<StreamMessage, ApiError> {
        let (connection, leaf) = (&*self.connection, &self.connection.leaf_reads);
        if leaf.may_cross_leaf(connection)
            && let Read::Done(message) =
                Box::pin(leaf.read(connection, &self.stream, query)).await?
        {
            return Ok(message);
        }
        let operation = format!("STREAM.MSG.GET.{}", self.stream);
        let response = connection
            .api
            .call_raw(&operation, &query.to_json())
            .await?;
        let malformed = |source| ApiError::Malformed {
            subject: self.subject(),
            source,
        };
        let response: GetResponse<'_> = serde_json::from_slice(&response).map_err(malformed)?;
        match response {
            GetResponse {
                error: Some(failure),
                ..
            } => Err(failure.into()),
            GetResponse {
                message: Some(message),
                ..
            } => read(message).map_err(malformed),
            GetResponse { message: None, .. } => Err(ApiError::MessageNotFound),
        }
    }
}

/// `None` where the stream does not have the message.
pub fn found(response: Result<StreamMessage, ApiError>) -> Result<Option<StreamMessage>, ApiError> {
    match response {
        Ok(message) => Ok(Some(message)),
        Err(ApiError::MessageNotFound) => Ok(None),
        Err(error) => Err(error),
    }
}

fn read(message: Message<'_>) -> Result<StreamMessage, serde_json::Error> {
    let decoded = |text: Option<&str>| {
        let bytes = STANDARD.decode(text.unwrap_or_default());
        bytes
            .map(Bytes::from)
            .map_err(<serde_json::Error as serde::de::Error>::custom)
    };
    let block = decoded(message.hdrs)?;
    let has_header_block = !block.is_empty();
    let headers = if has_header_block {
        Headers::parse_block(&block).unwrap_or_else(|_| Headers::unread(block))
    } else {
        Headers::new()
    };
    Ok(StreamMessage {
        headers,
        has_header_block,
        body: decoded(message.data)?,
        subject: message.subject,
        sequence: message.seq,
        stored_at: Timestamp(nanoseconds(&message.time)),
    })
}

/// Shows where the message is, never its content.
impl fmt::Debug for StreamMessage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("StreamMessage")
            .field("sequence", &self.sequence)
            .field("body_bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> StreamMessage {
        let response: GetResponse<'_> = serde_json::from_str(text).unwrap();
        read(response.message.unwrap()).unwrap()
    }

    #[test]
    fn an_answer_is_read() {
        let message = parsed(
            r#"{"type":"io.nats.jetstream.api.v1.stream_msg_get_response","message":{"subject":"src.a","seq":7,
                "hdrs":"TkFUUy8xLjANClg6IP/+DQoNCg==","data":"aGk=","time":"2026-12-01T00:00:00.000000009Z"}}"#,
        );
        assert_eq!(
            message.headers.raw_block().unwrap(),
            &b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n"[..]
        );
        assert!(message.readable_headers().is_err());
        assert_eq!((message.body.as_ref(), message.sequence), (&b"hi"[..], 7));
        assert_eq!(message.stored_at.0 % 1_000_000_000, 9);
    }

    #[test]
    fn missing_value_is_empty() {
        let message = parsed(r#"{"message":{"subject":"s","seq":1,"time":"x"}}"#);
        assert!(message.readable_headers().unwrap().is_empty() && message.body.is_empty());
        assert_eq!(message.stored_at.0, 0);
    }

    #[test]
    fn debug_shows_no_content() {
        let message = parsed(
            r#"{"message":{"subject":"CANARY","seq":1,"data":"Q0FOQVJZ","hdrs":"Q0FOQVJZ"}}"#,
        );
        assert!(!format!("{message:?}").contains("CANARY"));
    }
}
