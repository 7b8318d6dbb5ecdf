//! Turns what arrives in the inbox of the pulls into deliveries for the runner, and passes the
//! server's statuses to their handler. A `Frame` is one such arrival. It is confirmed if the
//! durable's configuration was verified after it arrived. A `doomed` delivery can only be
//! dead-lettered.

use std::sync::Arc;

use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use jetsink_delivery::{Received, SourceError};
use jetsink_jetstream::preflight::removed_schedule;
use jetsink_message::envelope::{Body, Envelope, Headers, SharedMetadata};
use tokio::time::Instant;
use tracing::warn;

use super::inbox::Frame;
use super::pull::PullSource;
use crate::reply;
use crate::streams::stored::SCHEDULE;

/// The maximum number of deliveries that the runner gets at once.
const MAX_BATCH_MESSAGES: usize = 1024;

/// The meaning of a message in the inbox.
pub(super) enum InboxEvent {
    Delivery(Received),
    /// Nothing follows from it.
    Nothing,
    /// A pull has ended as it should.
    Ended,
    Failed(SourceError),
    /// A delivery that contradicts `headers_only`. It waits until the durable is verified again.
    HeadersOnlyMismatch(Frame),
    /// A message with `Nats-Schedule`, whose acknowledgement would delete the schedule.
    Schedule(Frame),
}

impl PullSource {
    /// Reads this message and all others that have arrived. Returns `None` if there is nothing to
    /// report to the runner.
    pub(super) fn read_batch(
        &mut self,
        first: Frame,
    ) -> Option<Result<Vec<Received>, SourceError>> {
        let (mut received, mut has_ended) = (Vec::new(), false);
        let mut next = Some(first);
        self.last_response_at = Instant::now();
        while let Some(frame) = next {
            match self.read(frame) {
                InboxEvent::Delivery(delivery) => received.push(delivery),
                InboxEvent::Nothing => {}
                InboxEvent::Ended => has_ended = true,
                // The runner gets the deliveries first. If the failure lasts, the next pull shows
                // it again.
                InboxEvent::Failed(_) if !received.is_empty() => break,
                InboxEvent::Failed(error) => return Some(Err(error)),
                InboxEvent::Schedule(frame) if received.is_empty() => {
                    return Some(Err(self.refuse_schedule(&frame.message)));
                }
                InboxEvent::Schedule(frame) => {
                    self.inbox.put_back(frame);
                    break;
                }
                InboxEvent::HeadersOnlyMismatch(frame) => {
                    self.inbox.put_back(frame);
                    self.needs_verification = true;
                    break;
                }
            }
            next = if received.len() < MAX_BATCH_MESSAGES {
                self.inbox.ready()
            } else {
                None
            };
        }
        (has_ended || !received.is_empty()).then_some(Ok(received))
    }

    /// Reads the deliveries that are still in the inbox. A delivery that contradicts `headers_only`
    /// is left out, because its payload may be missing.
    pub(super) fn drain_inbox(&mut self) -> Vec<Received> {
        let mut received = Vec::new();
        while let Some(frame) = self.inbox.ready() {
            if let InboxEvent::Delivery(delivery) = self.read(frame) {
                received.push(delivery);
            }
        }
        received
    }

    /// Whether a delivery does not fit the durable as it was bound: it has a payload although the
    /// durable leaves payloads out (`headers_only`), or the other way round. Only the configuration
    /// of the durable shows which is right. A publisher can forge the header that the server adds,
    /// and an operator may change the durable while the daemon runs.
    fn contradicts_headers_only(&self, message: &Message, headers: &Headers) -> bool {
        let looks_omitted = message.payload.is_empty() && headers.get("Nats-Msg-Size").is_some();
        looks_omitted != self.bound.info.config.headers_only
    }

    fn read(&mut self, frame: Frame) -> InboxEvent {
        if self.responses.note_response() {
            self.single_response_alarm.clear();
        }
        let message = &frame.message;
        // Only the server writes the reply subject of a delivery. A publisher can forge a status
        // line, since servers of 2.9 store it.
        let Some(facts) = frame.facts else {
            if let Some(status) = message.status {
                let description = message.description.as_deref().unwrap_or_default();
                let class = super::status::classify(status.as_u16(), description);
                return self.read_status(class, message, description);
            }
            warn!("ignored a message that is neither a delivery nor a status of the server");
            return InboxEvent::Nothing;
        };
        let headers = message
            .headers
            .as_ref()
            .map(read_headers)
            .unwrap_or_default();
        if !frame.is_confirmed && self.contradicts_headers_only(message, &headers) {
            return InboxEvent::HeadersOnlyMismatch(frame);
        }
        if headers.get(SCHEDULE).is_some() && self.removes_schedules() != Some(false) {
            return InboxEvent::Schedule(frame);
        }
        let message = frame.message;
        self.note_served();
        let was_pulled_alone = self.pulls.may_bring_any_size();
        self.pulls.arrived(message.length);
        self.throughput
            .arrived(message.length, facts.pending, self.last_response_at);
        let headers = self.take_pin(headers);
        let body = if self.bound.info.config.headers_only {
            omitted(&headers)
        } else {
            Body::Present
        };
        let envelope = Envelope {
            subject: self.bound.as_published(message.subject.into_string()),
            headers,
            payload: detached(message.payload),
            body,
            source: Arc::clone(&self.bound.names),
            stream_sequence: facts.stream_sequence,
            consumer_sequence: facts.consumer_sequence,
            delivery_count: facts.delivered,
            stored_at: facts.stored_at,
            pending: facts.pending,
            metadata: SharedMetadata::NONE,
        };
        let reply = message.reply.map(reply::into_bytes).unwrap_or_default();
        let incarnation = self.bound.guard.incarnation();
        InboxEvent::Delivery(
            match was_pulled_alone
                .then(|| self.too_large(message.length))
                .flatten()
            {
                Some(rejection) => Received::doomed(envelope, reply, incarnation, rejection),
                None => Received::new(envelope, reply, incarnation),
            },
        )
    }

    /// Whether an acknowledgement can delete a schedule; `None` where the stream may not be read.
    fn removes_schedules(&self) -> Option<bool> {
        self.bound
            .stream
            .as_ref()
            .map(|stream| stream.config.removes_schedules())
    }

    /// Where an acknowledgement would delete a schedule, jetsink stops pulling and checks the
    /// durable as at its start. This check refuses the durable while the schedule is there. An
    /// unsettled schedule would stop the ack floor for as long as it exists.
    fn refuse_schedule(&mut self, message: &Message) -> SourceError {
        self.pulls.arrived(message.length);
        let (stream, problem) = (
            &self.bound.names.stream,
            format!("a message on {} is a schedule", message.subject),
        );
        let detail = if self.removes_schedules().is_some() {
            removed_schedule(stream, &problem).text()
        } else {
            let info_subject = self
                .bound
                .connection
                .api
                .subject(&format!("STREAM.INFO.{stream}"));
            format!(
                "{problem}, and jetsink cannot see whether stream {stream} deletes acknowledged messages; permit {info_subject}"
            )
        };
        SourceError::Changed { detail }
    }
}

/// A payload is a slice of one of the client's read buffers, and keeps all 32 KiB of it in memory.
/// Small payloads fill their buffer together, but a large payload can leave half of it unused.
fn detached(payload: Bytes) -> Bytes {
    const LARGE_BYTES: usize = 4 << 10;
    if payload.len() < LARGE_BYTES {
        payload
    } else {
        Bytes::copy_from_slice(&payload)
    }
}

/// Reads headers. The client does not keep the order of different names, so they are sorted. The
/// values of one name keep theirs.
pub(crate) fn read_headers(map: &HeaderMap) -> Headers {
    let mut headers = Headers::new();
    for (name, values) in map.iter() {
        let name: &str = name.as_ref();
        for value in values {
            headers.append(name, Bytes::copy_from_slice(value.as_str().as_bytes()));
        }
    }
    headers.sort_by_name();
    headers
}

/// A payload that the durable leaves out, with the size that the server states.
fn omitted(headers: &Headers) -> Body {
    let stated = headers
        .get("Nats-Msg-Size")
        .map(|value| std::str::from_utf8(value).map(str::trim));
    let size = stated
        .and_then(Result::ok)
        .and_then(|text| text.parse().ok());
    Body::Omitted {
        original_size: size,
        malformed: stated.is_some() && size.is_none(),
    }
}
