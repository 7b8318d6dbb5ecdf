//! Reads one message over a leaf link with direct gets.
//!
//! A response above `max_payload` closes the link. `STREAM.MSG.GET` enlarges a message by a third,
//! whereas a direct get does not encode it.

use async_nats::{Message, StatusCode};
use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::nanoseconds;
use serde_json::Value;

use super::{RESPONSE_OVERHEAD_BYTES, Read, Response, max_msg_get_bytes, request};
use crate::client::connect::Connection;
use crate::error::ApiError;
use crate::pulls::read_headers;
use crate::streams::stored::{Query, StreamMessage};

/// A stream stores no larger header block.
const MAX_HEADERS_BYTES: usize = 64 << 10;

/// Measures the payload first, and leaves a small message to `STREAM.MSG.GET`. Returns `None` if
/// direct gets are denied, or the message is too large for them.
pub(super) async fn read(
    connection: &Connection,
    stream: &str,
    query: Query<'_>,
) -> Result<Option<Read>, ApiError> {
    let operation = format!("DIRECT.GET.{stream}");
    // The payload alone always fits, and is never malformed. Servers below 2.12 send the headers
    // all the same.
    let mut without_headers = query.to_json();
    if let Value::Object(members) = &mut without_headers {
        members.insert("no_hdr".into(), true.into());
    }
    let Response::Message(response) = request(connection, &operation, &without_headers).await?
    else {
        return Ok(None);
    };
    match response.status {
        None => {}
        // Any replica responds, also one that is behind. Only the leader knows that a sequence is
        // gone.
        Some(StatusCode::NOT_FOUND) if matches!(query, Query::Sequence(_)) => {
            return Ok(Some(Read::UseMsgGet));
        }
        Some(StatusCode::NOT_FOUND) => return Err(ApiError::MessageNotFound),
        Some(_) => return Ok(None),
    }
    // No request tells the size of the headers. With a small `max_payload` they are assumed to take
    // at most an eighth of it.
    let size = response.payload.len() + MAX_HEADERS_BYTES.min(connection.max_payload() / 8);
    if size <= max_msg_get_bytes(connection) {
        return Ok(Some(Read::UseMsgGet));
    }
    if size + RESPONSE_OVERHEAD_BYTES > connection.max_payload() {
        return Ok(None);
    }
    match request(connection, &operation, &query.to_json()).await? {
        Response::Message(message) if message.status == Some(StatusCode::NOT_FOUND) => {
            Err(ApiError::MessageNotFound)
        }
        Response::Message(message) => Ok(stored(*message).map(Read::Done)),
        Response::Denied | Response::ConnectionLost => Ok(None),
    }
}

/// Takes out the headers that the server has appended. Earlier ones of the same names belong to the
/// message.
fn stored(message: Message) -> Option<StreamMessage> {
    let mut headers = read_headers(message.headers.as_ref()?);
    let mut take = |name| String::from_utf8(headers.remove_last(name)?.to_vec()).ok();
    take("Nats-Stream")?;
    let (subject, sequence) = (take("Nats-Subject")?, take("Nats-Sequence")?.parse().ok()?);
    let stored_at = Timestamp(nanoseconds(&take("Nats-Time-Stamp")?));
    let has_header_block = !headers.is_empty();
    Some(StreamMessage {
        sequence,
        stored_at,
        subject,
        headers,
        has_header_block,
        body: message.payload,
    })
}
