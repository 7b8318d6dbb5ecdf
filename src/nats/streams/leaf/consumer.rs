//! Reads one message over a leaf link with a temporary consumer.
//!
//! A response above `max_payload` closes the link, and `STREAM.MSG.GET` enlarges a message by a
//! third. A delivery is exactly as large as the stored message, but this method is slow.

use async_nats::Message;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_telemetry::PullStatus;
use serde_json::{Value, json};

use super::{Read, Response, max_msg_get_bytes, request};
use crate::client::connect::Connection;
use crate::error::ApiError;
use crate::pulls::read_headers;
use crate::reply;
use crate::streams::stored::{Query, StreamMessage};

/// The server deletes the consumer after this time if jetsink does not, in nanoseconds.
const INACTIVE_THRESHOLD_NANOS: u64 = 5_000_000_000;
/// The message is stored, so a pull waits only if it was removed meanwhile. In nanoseconds.
const PULL_LIFETIME_NANOS: u64 = 1_000_000_000;

/// Creates the consumer, pulls the message, and deletes the consumer. Returns `None` if the user
/// may not use such a consumer, or the message is large and malformed.
pub(super) async fn read(
    connection: &Connection,
    stream: &str,
    query: Query<'_>,
) -> Result<Option<Read>, ApiError> {
    let api = &connection.api;
    if connection
        .denied
        .has_since(0, &[&api.subject(&format!("CONSUMER.CREATE.{stream}."))])
    {
        return Ok(None);
    }
    let inbox = connection.client.new_inbox();
    let name = format!(
        "jetsink_read_{}",
        inbox.rsplit('.').next().unwrap_or_default()
    );
    let arguments = json!({ "stream_name": stream, "config": configuration(&name, query) });
    let created: ConsumerInfo = match api
        .call(&format!("CONSUMER.CREATE.{stream}.{name}"), &arguments)
        .await
    {
        Err(ApiError::Denied(_) | ApiError::Refused(_)) => return Ok(None),
        created => created?,
    };
    let read = if created.num_pending == 0 {
        Err(ApiError::MessageNotFound)
    } else {
        pull(connection, &format!("CONSUMER.MSG.NEXT.{stream}.{name}")).await
    };
    if connection.is_connected() {
        let _expires_anyway = api
            .call_raw(&format!("CONSUMER.DELETE.{stream}.{name}"), &Value::Null)
            .await;
    }
    match (read?, query) {
        // The consumer has skipped a gap.
        (Some(Read::Done(message)), Query::Sequence(wanted)) if message.sequence != wanted => {
            Err(ApiError::MessageNotFound)
        }
        (read, _) => Ok(read),
    }
}

fn configuration(name: &str, query: Query<'_>) -> Value {
    let (start, filter) = match query {
        Query::Sequence(sequence) => (Some(sequence.max(1)), ">"),
        Query::Next(sequence, filter) => (Some(sequence.max(1)), filter),
        Query::Last(subject) => (None, subject),
    };
    json!({
        "name": name,
        "deliver_policy": if start.is_some() { "by_start_sequence" } else { "last" },
        "opt_start_seq": start,
        "filter_subject": if filter == ">" { "" } else { filter },
        "ack_policy": "none",
        "inactive_threshold": INACTIVE_THRESHOLD_NANOS,
        "mem_storage": true,
        "num_replicas": 1,
    })
}

/// The first pull is limited to what `STREAM.MSG.GET` can bring. If its message ends the
/// connection, that request can read it.
async fn pull(connection: &Connection, operation: &str) -> Result<Option<Read>, ApiError> {
    for max_bytes in [max_msg_get_bytes(connection), 0] {
        let arguments =
            json!({ "batch": 1, "expires": PULL_LIFETIME_NANOS, "max_bytes": max_bytes });
        let message = match request(connection, operation, &arguments).await? {
            Response::Message(message) => *message,
            Response::ConnectionLost if max_bytes > 0 => return Ok(Some(Read::UseMsgGet)),
            Response::ConnectionLost | Response::Denied => return Ok(None),
        };
        let description = message.description.as_deref().unwrap_or_default();
        let status = message
            .status
            .map(|status| crate::pulls::status::classify(status.as_u16(), description));
        if let Some(stored) = stored(message) {
            return Ok(Some(Read::Done(stored)));
        }
        if status != Some(PullStatus::MessageTooLarge) {
            break;
        }
    }
    Err(ApiError::TimedOut(connection.api.subject(operation)))
}

/// Converts a delivery. Returns `None` for a status.
pub(in crate::streams) fn stored(message: Message) -> Option<StreamMessage> {
    let facts = reply::parse(message.reply.as_ref()?)?;
    Some(StreamMessage {
        sequence: facts.stream_sequence,
        stored_at: facts.stored_at,
        subject: message.subject.into_string(),
        has_header_block: message.headers.is_some(),
        headers: message
            .headers
            .as_ref()
            .map(read_headers)
            .unwrap_or_default(),
        body: message.payload,
    })
}
