//! The Kafka record of a message: topic, key, value, timestamp and headers.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::time_text::TimeText;
use jetsink_message::record::{BrokerRecord, FillError, Record, Template};
use jetsink_sinks_contract::SinkInput;
use jetsink_sinks_contract::deletes::BucketDeletes;
use jetsink_sinks_kit::forwarding::{Forwarding, MESSAGE_ID, SEQUENCE, STREAM, TIMESTAMP};
use rdkafka::message::{Header, Headers as _, OwnedHeaders};

use super::context::Ticket;
use super::limits::Limits;
use super::producer::Outgoing;
use super::settings::{KafkaSettings, RecordTimestamp};
use super::topic::Topics;

const SUBJECT: &str = "Jetsink-Subject";

/// What a batch takes besides its records.
const BATCH_HEADER_BYTES: usize = 61;
/// The attributes of a record, and the deltas of timestamp and offset for the first of a batch.
const RECORD_PREFIX_BYTES: usize = 3;
/// More than the headers of jetsink take besides the subject and the message id.
const IDENTITY_BYTES: usize = 1024;

/// Where a message goes.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Route {
    pub(super) topic: Arc<str>,
    pub(super) key: Option<String>,
}

/// Turns messages into records.
pub(super) struct Encoder {
    topics: Topics,
    key: Option<Template>,
    is_key_optional: bool,
    is_compressed: bool,
    forwarding: Forwarding,
    timestamp: RecordTimestamp,
    tombstones: bool,
    bucket_deletes: BucketDeletes,
    pub(super) content: BrokerRecord,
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
            is_key_optional: settings.optional_key,
            is_compressed: settings.properties.has_compression(),
            forwarding: Forwarding::new(settings.forward_headers, &settings.omit_headers, SUBJECT)
                .with_kept_headers(&settings.keep_headers),
            timestamp: settings.timestamp,
            tombstones: settings.tombstones,
            bucket_deletes: settings.bucket_deletes(),
            content: settings.record,
        }
    }

    pub(super) const fn topics(&self) -> &Topics {
        &self.topics
    }

    pub(super) fn route(&self, record: &Record) -> Result<Route, Refusal> {
        let topic = self.topics.of(record).map_err(Refusal::by_sink)?;
        let Some(template) = &self.key else {
            return Ok(Route { topic, key: None });
        };
        let mut key = String::new();
        let key = match template.fill(record, &mut key) {
            Ok(()) => Some(key),
            Err(FillError::Missing(_)) if self.is_key_optional => None,
            Err(failed @ FillError::Failed(..)) => {
                return Err(Refusal::by_sink(format!(
                    "{failed}, which sink.kafka.key needs"
                )));
            }
            Err(missing) => {
                return Err(Refusal::by_sink(format!(
                    "{missing}, which sink.kafka.key needs unless sink.kafka.optional_key is set"
                )));
            }
        };
        Ok(Route { topic, key })
    }

    /// See [`Sink::order_key`](jetsink_delivery::Sink::order_key).
    pub(super) fn order_key(&self, record: &Record) -> Option<u64> {
        let route = self
            .route(record)
            .ok()
            .filter(|route| route.key.is_some())?;
        let mut hasher = DefaultHasher::new();
        route.hash(&mut hasher);
        Some(hasher.finish())
    }

    /// The fault of a record that its topic would certainly not accept.
    pub(super) fn limit_violation(
        &self,
        limits: Limits,
        envelope: &Envelope,
        route: &Route,
        now: Timestamp,
    ) -> Option<Fault> {
        let key_bytes = route.key.as_ref().map_or(0, String::len);
        let size_upper_bound = || 2 * envelope.weight() + key_bytes + IDENTITY_BYTES;
        if let Some(limit) = limits.batch_bytes
            && !self.is_compressed
            && size_upper_bound() > limit
        {
            let bytes = self.batch_bytes(envelope, key_bytes);
            if bytes > limit {
                return Some(Fault::Refused(Refusal::by_sink(format!(
                    "the record takes {bytes} bytes with its key and headers, and the topic's \
                     max.message.bytes is {limit}"
                ))));
            }
        }
        let is_too_old = |age: Duration| envelope.stored_at.plus(age) < now;
        (self.timestamp == RecordTimestamp::Stored && limits.age.is_some_and(is_too_old))
            .then(|| self.topics.too_old(&route.topic))
    }

    /// The size of an uncompressed batch that has only this record.
    fn batch_bytes(&self, envelope: &Envelope, key_bytes: usize) -> usize {
        let field = |length: usize| varint_bytes(length) + length;
        let headers = self.headers(envelope, &mut Scratch::default());
        let header_bytes = headers
            .iter()
            .map(|header| field(header.key.len()) + field(header.value.map_or(0, <[u8]>::len)));
        let record_bytes = RECORD_PREFIX_BYTES
            + field(key_bytes)
            + field(envelope.payload.len())
            + varint_bytes(headers.count())
            + header_bytes.sum::<usize>();
        BATCH_HEADER_BYTES + field(record_bytes)
    }

    pub(super) fn record<'a>(
        &self,
        envelope: &'a Envelope,
        route: &'a Route,
        limits: Limits,
        ticket: Box<Ticket>,
        scratch: &mut Scratch,
    ) -> Outgoing<'a> {
        let is_tombstone = self.is_tombstone(envelope, route, limits);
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

    /// The parts of a message's record, for a topic whose limits are not known.
    pub(super) fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let route = self.route(record)?;
        let message = self.content.message(record);
        let mut input = SinkInput::default();
        input.add("topic", &*route.topic);
        if let Some(key) = &route.key {
            input.add("key", key);
        }
        for header in self.headers(&message, &mut Scratch::default()).iter() {
            input.add_header(header.key, header.value.unwrap_or_default());
        }
        if !self.is_tombstone(&message, &route, Limits::default()) {
            input.add("value", &message.payload);
        } else if self.tombstones {
            input.add_note("the value is null");
        } else {
            input.add_note("the value is null, or empty if the topic has no compaction");
        }
        Ok(input)
    }

    fn is_tombstone(&self, envelope: &Envelope, route: &Route, limits: Limits) -> bool {
        (self.tombstones && route.key.is_some() && envelope.payload.is_empty())
            || (self.bucket_deletes.applies(envelope) && !limits.only_appends)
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

/// The bytes of a length in Kafka's zigzag encoding.
const fn varint_bytes(length: usize) -> usize {
    let bits = usize::BITS - length.leading_zeros() + 1;
    bits.div_ceil(7) as usize
}
