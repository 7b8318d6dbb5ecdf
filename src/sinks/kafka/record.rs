//! The Kafka record of a message: topic, key, value, timestamp and headers.

use std::io::Write as _;
use std::sync::Arc;

use rdkafka::message::{Header, OwnedHeaders};

use super::context::Ticket;
use super::producer::Outgoing;
use super::settings::{KafkaSettings, RecordTimestamp};
use super::topic::Topics;
use crate::base::reason::ReasonCode;
use crate::disposition::Refusal;
use crate::message::envelope::Envelope;
use crate::message::record::time_text::TimeText;
use crate::message::record::{Record, Template};
use crate::sinks::kit::forwarding::{Forwarding, MESSAGE_ID, SEQUENCE, STREAM, TIMESTAMP};

const SUBJECT: &str = "Jetsink-Subject";

/// Where a message goes.
pub(super) struct Route {
    pub(super) topic: Arc<str>,
    key: Option<String>,
}

/// Turns messages into records.
pub(super) struct Encoder {
    topics: Topics,
    key: Option<Template>,
    forwarding: Forwarding,
    timestamp: RecordTimestamp,
    tombstones: bool,
}

/// Buffers that the records of a request share.
#[derive(Default)]
pub(super) struct Scratch {
    text: Vec<u8>,
    time: TimeText,
}

impl Encoder {
    pub(super) fn new(settings: &KafkaSettings) -> Self {
        Self {
            topics: Topics::new(settings),
            key: settings.key.clone(),
            forwarding: Forwarding::new(settings.forward_headers, &settings.omit_headers, SUBJECT),
            timestamp: settings.timestamp,
            tombstones: settings.tombstones,
        }
    }

    pub(super) const fn topics(&self) -> &Topics {
        &self.topics
    }

    pub(super) fn route(&self, record: &Record) -> Result<Route, Refusal> {
        let topic = self.topics.of(record).map_err(refusal)?;
        let Some(template) = &self.key else {
            return Ok(Route { topic, key: None });
        };
        let mut key = String::new();
        template
            .write_record(record, &mut key)
            .map_err(|missing| refusal(format!("{missing}, which sink.kafka.key needs")))?;
        Ok(Route {
            topic,
            key: Some(key),
        })
    }

    pub(super) fn record<'a>(
        &self,
        envelope: &'a Envelope,
        route: &'a Route,
        ticket: Box<Ticket>,
        scratch: &mut Scratch,
    ) -> Outgoing<'a> {
        let is_tombstone = self.tombstones && envelope.payload.is_empty();
        Outgoing {
            topic: &route.topic,
            partition: None,
            key: route.key.as_deref().map(str::as_bytes),
            payload: (!is_tombstone).then_some(&*envelope.payload),
            timestamp: match self.timestamp {
                RecordTimestamp::Sent => None,
                RecordTimestamp::Stored => Some(envelope.stored_at.0 / 1_000_000),
            },
            headers: Some(self.headers(envelope, scratch)),
            delivery_opaque: ticket,
        }
    }

    /// A reader that gets a message twice can recognize it by stream, sequence and time.
    fn headers(&self, envelope: &Envelope, Scratch { text, time }: &mut Scratch) -> OwnedHeaders {
        text.clear();
        write!(text, "{}", envelope.stream_sequence).ok();
        let digits = text.len();
        time.write_rfc3339(envelope.stored_at, text);
        let (sequence, timestamp) = text.split_at(digits);
        let identity = [
            (STREAM, envelope.source.stream.as_bytes()),
            (SEQUENCE, sequence),
            (TIMESTAMP, timestamp),
            (SUBJECT, envelope.subject.as_bytes()),
        ];
        let message_id = self.forwarding.message_id(envelope);
        let forwarded = self.forwarding.headers(envelope);
        let empty = OwnedHeaders::new_with_capacity(identity.len() + envelope.headers.len() + 1);
        identity
            .into_iter()
            .chain(message_id.map(|id| (MESSAGE_ID, id.as_bytes())))
            .chain(forwarded.map(|(name, value)| (name, &**value)))
            .fold(empty, |headers, (key, value)| {
                let value = Some(value);
                headers.insert(Header { key, value })
            })
    }
}

pub(super) const fn refusal(detail: String) -> Refusal {
    Refusal {
        reason: ReasonCode::SinkRefused,
        detail,
    }
}
